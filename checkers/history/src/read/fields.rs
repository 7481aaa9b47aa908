//! The fields of one event, collected while it is parsed.

use std::borrow::Cow;

use serde_json::Value;

use crate::store::value::PackedValue;
use crate::syntax::date;
use crate::{Process, Type};

/// The fields of one event as a reader found them.
#[derive(Clone, Debug)]
pub(crate) struct Fields<'a> {
    /// Where the event begins in the text.
    pub(crate) at: usize,
    pub(crate) index: Option<u64>,
    pub(crate) time: Option<Stamp>,
    /// Whether the record is a whole operation, invoked at `time` with the value `input` and completed at `end`.
    pub(crate) is_whole: bool,
    pub(crate) input: PackedValue,
    pub(crate) end: Option<Stamp>,
    /// Whether the recording tool marked the event as a final read.
    pub(crate) is_final: bool,
    pub(crate) process: Option<Process>,
    /// The name of the process, if it has a name instead of a number.
    pub(crate) named: Option<Cow<'a, str>>,
    pub(crate) kind: Option<Type>,
    pub(crate) f: Option<Cow<'a, str>>,
    pub(crate) value: PackedValue,
    /// Whether the event had a separate key field, which has been merged into `value`.
    pub(crate) keyed: bool,
    pub(crate) error: Option<Cow<'a, str>>,
    /// Whether the next event of the same shape must also go through the full parser, because of nonstandard field
    /// names.
    pub(crate) needs_parser: bool,
}

impl<'a> Fields<'a> {
    pub(crate) fn new(at: usize) -> Fields<'a> {
        Fields {
            at,
            index: None,
            time: None,
            is_whole: false,
            input: PackedValue::NULL,
            end: None,
            is_final: false,
            process: None,
            named: None,
            kind: None,
            f: None,
            value: PackedValue::NULL,
            keyed: false,
            error: None,
            needs_parser: false,
        }
    }

    pub(super) fn mark_final(&mut self) {
        (self.is_final, self.needs_parser) = (true, true);
    }

    /// Sets a field other than `value`. On failure, returns a description of the values that the field accepts.
    pub(crate) fn set(&mut self, field: Field, value: Value) -> Result<(), &'static str> {
        if value.is_null() {
            return Ok(());
        }
        match field {
            // jepsen.history writes -1 for an event without an index.
            Field::Index if value == -1 => {}
            Field::Index => self.index = Some(value.as_u64().ok_or("an integer from 0")?),
            Field::Time => self.time = Stamp::of(&value)?,
            Field::Process => match (process(&value), value) {
                (Some(process), _) => self.process = Some(process),
                (None, Value::String(name)) if !name.is_empty() => self.named = Some(name.into()),
                _ => return Err("an integer from 0 to 4294967294, a name, or nemesis"),
            },
            Field::Type => {
                let kind = value.as_str().and_then(|name| Type::from_name(&name.trim().to_ascii_lowercase()));
                self.kind = Some(kind.ok_or("invoke, ok, fail or info")?);
            }
            Field::F => self.f = Some(Cow::Owned(text(value))),
            Field::Error => self.error = Some(Cow::Owned(text(value))),
            Field::Value | Field::Key => unreachable!("the readers take values and keys themselves"),
        }
        Ok(())
    }
}

/// Returns a string unchanged, and any other value as JSON.
fn text(value: Value) -> String {
    match value {
        Value::String(text) => text,
        other => other.to_string(),
    }
}

/// A timestamp as written in a file.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Stamp {
    /// An integer in the file's time unit.
    Number(u64),
    /// A whole number that is written as a fraction, such as `2.0` or `1E9`.
    Decimal(u64),
    Fraction(f64),
    /// Nanoseconds since 1970.
    Date(u64),
}

impl Stamp {
    /// Parses a timestamp. `None` for null and for -1, which jepsen.history writes for a missing time.
    pub(super) fn of(value: &Value) -> Result<Option<Stamp>, &'static str> {
        let number = |number: f64| match number {
            0.0..1e19 if number.fract() == 0.0 => Some(Stamp::Decimal(number as u64)),
            0.0..1e19 => Some(Stamp::Fraction(number)),
            _ => None,
        };
        let stamp = match value {
            Value::Null => return Ok(None),
            Value::Number(n) if n.as_i64() == Some(-1) => return Ok(None),
            Value::Number(n) => n.as_u64().map(Stamp::Number).or_else(|| number(n.as_f64()?)),
            // JavaScript and Protocol Buffers write large integers as JSON strings.
            Value::String(text) => {
                text.parse().ok().map(Stamp::Number).or_else(|| date::nanoseconds(text).map(Stamp::Date))
            }
            _ => None,
        };
        stamp.map(Some).ok_or("a number from 0, or a date with a time")
    }
}

fn process(value: &Value) -> Option<Process> {
    if value.as_str() == Some("nemesis") {
        return Some(Process::Nemesis);
    }
    let id = value.as_u64().and_then(|id| u32::try_from(id).ok());
    id.filter(|&id| id != u32::MAX).map(Process::Client)
}

/// The fields that are read; others are skipped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Field {
    Index,
    Time,
    Process,
    Type,
    F,
    Value,
    Error,
    /// A separate key field, as in Porcupine's key-value test data.
    Key,
}

impl Field {
    /// The field's bit in a bit set of fields.
    pub(crate) fn bit(self) -> u32 {
        1 << self as u32
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Field::Index => "index",
            Field::Time => "time",
            Field::Process => "process",
            Field::Type => "type",
            Field::F => "f",
            Field::Value => "value",
            Field::Error => "error",
            Field::Key => "key",
        }
    }

    pub(crate) fn from_name(name: &str) -> Option<Field> {
        const ALL: [Field; 8] = [
            Field::Index,
            Field::Time,
            Field::Process,
            Field::Type,
            Field::F,
            Field::Value,
            Field::Error,
            Field::Key,
        ];
        ALL.into_iter().find(|field| field.name() == name)
    }
}
