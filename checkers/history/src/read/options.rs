//! Options that describe a history file and override what the reader would infer.

use super::fields::Field;
use crate::{FileFormat, Unknown};

/// How to read a history file. By default everything is inferred from the content.
///
/// ```
/// use squall_history::{ReadOptions, read_with};
///
/// let text = r#"{"process":0,"type":"invoke","f":"store","payload":7}"#;
/// let options = ReadOptions::default().field("value", "payload")?.function("store", "write");
/// let history = read_with(text.as_bytes(), "own.jsonl", &options)?.history;
/// assert_eq!((history.get(0).f(), history.get(0).value()), ("write", 7.into()));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ReadOptions {
    pub(super) format: Option<FileFormat>,
    pub(super) roles: Vec<(Role, String)>,
    pub(super) functions: Vec<(String, String)>,
    pub(super) unit_ns: Option<u64>,
}

impl ReadOptions {
    /// Sets the file's format. With `None`, the format is detected from the content.
    pub fn format(self, format: Option<FileFormat>) -> ReadOptions {
        ReadOptions { format, ..self }
    }

    /// Reads `field` only from the field that the file calls `name`. The name `a.b` means the entry `b` of the field
    /// `a`, and an empty name means that the file has no such field.
    ///
    /// The fields are `process`, `type`, `f`, `key`, `value`, `input`, `output`, `error`, `index`, `time`, `start` and
    /// `end`.
    ///
    /// # Errors
    /// If there is no such field.
    pub fn field(mut self, field: &str, name: &str) -> Result<ReadOptions, Unknown> {
        let known = || ROLES.iter().map(|(_, names)| names[0]);
        let role = ROLES.iter().find(|(_, names)| names[0] == field);
        let (role, _) = role.ok_or_else(|| Unknown::new("field", field, known()))?;
        self.roles.push((*role, name.to_owned()));
        Ok(self)
    }

    /// Reads the function that the file calls `name` as `function`.
    pub fn function(mut self, name: &str, function: &str) -> ReadOptions {
        self.functions.push((name.to_owned(), function.to_owned()));
        self
    }

    /// Sets the unit of the file's timestamps, in nanoseconds.
    pub fn time_unit_ns(self, unit_ns: u64) -> ReadOptions {
        ReadOptions { unit_ns: Some(unit_ns.max(1)), ..self }
    }

    /// Whether the user has specified which of the file's fields holds `field`.
    pub(super) fn is_stated(&self, field: Field) -> bool {
        self.roles
            .iter()
            .any(|(role, _)| role.field() == field && !matches!(role, Role::Input | Role::Output))
    }

    /// The field that this name denotes in every event; `None` if the name is unknown or depends on the event.
    #[inline]
    pub(super) fn field_of(&self, name: &str) -> Option<Field> {
        match self.roles.iter().find(|(_, own)| own == name) {
            Some((role, _)) => role.is_whole_field().then(|| role.field()),
            None => Field::from_name(name).filter(|&field| !self.is_stated(field)),
        }
    }

    /// The role of an alternative field name, used if an event lacks the standard one. Ignores case, `_` and `-`.
    pub(super) fn role_of(&self, name: &str) -> Option<Role> {
        if let Some((role, _)) = self.roles.iter().find(|(_, own)| own == name) {
            return Some(*role);
        }
        let is_same = |known: &&str| {
            let letters = name.bytes().filter(|byte| !b"_-".contains(byte));
            letters.map(|byte| byte.to_ascii_lowercase()).eq(known.bytes())
        };
        let (role, _) = ROLES.iter().find(|(_, names)| names.iter().any(is_same))?;
        let is_taken = self.roles.iter().any(|(stated, _)| stated == role)
            || (self.is_stated(role.field()) && !matches!(role, Role::Start | Role::End));
        (!is_taken).then_some(*role)
    }

    /// Whether the user has mentioned this field name in the options.
    pub(super) fn names(&self, name: &str) -> bool {
        self.roles.iter().any(|(_, own)| own == name)
    }

    /// Maps a function name in the file to the function that the user assigned to it, if any.
    #[inline]
    pub(super) fn function_of<'a>(&'a self, name: &'a str) -> &'a str {
        self.functions.iter().find(|(own, _)| own == name).map_or(name, |(_, function)| function)
    }
}

/// The meaning of a field. A completion takes its value from `Output`, or else `Value`, or else `Input`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    Index,
    Process,
    Type,
    F,
    Error,
    Start,
    End,
    Time,
    Key,
    Input,
    Value,
    Output,
}

/// The names of a time, each also with a unit.
#[rustfmt::skip]
const TIME_NAMES: [&str; 16] = [
    "time", "timens", "timeus", "timems", "t", "tns", "tus", "tms", "ts", "tsns", "tsus", "tsms",
    "timestamp", "timestampns", "timestampus", "timestampms",
];

/// The accepted names of each role, with the standard name first.
const ROLES: [(Role, &[&str]); 12] = [
    (
        Role::Process,
        &["process", "processid", "client", "clientid", "thread", "threadid", "worker", "workerid"],
    ),
    (Role::Type, &["type", "status", "phase", "event"]),
    (Role::F, &["f", "op", "operation", "function", "method", "action"]),
    (Role::Key, &["key", "k", "register"]),
    (Role::Value, &["value", "val"]),
    (Role::Input, &["input", "arg", "args"]),
    (Role::Output, &["output", "result", "ret", "return", "response"]),
    (Role::Error, &["error"]),
    (Role::Index, &["index"]),
    (Role::Time, &TIME_NAMES),
    (Role::Start, &["start", "starttime", "startns", "startus", "startms", "begin", "call", "calltime"]),
    (Role::End, &["end", "endtime", "endns", "endus", "endms", "finish", "returntime"]),
];

impl Role {
    /// The event field that this role fills.
    pub(super) fn field(self) -> Field {
        match self {
            Role::Index => Field::Index,
            Role::Process => Field::Process,
            Role::Type => Field::Type,
            Role::F => Field::F,
            Role::Error => Field::Error,
            Role::Start | Role::End | Role::Time => Field::Time,
            Role::Key => Field::Key,
            Role::Input | Role::Value | Role::Output => Field::Value,
        }
    }

    /// Whether this role fills its field in every event, rather than only in invocations or only in completions.
    pub(super) fn is_whole_field(self) -> bool {
        !matches!(self, Role::Start | Role::End | Role::Input | Role::Output)
    }
}
