//! Operations as binary columns of variable-length integers (LEB128), which a browser decodes in one pass.
//!
//! A million register operations take about 18 MB of page text, or 18 bytes each, where JSON would take 150. `data.js`
//! is the decoder, and must agree with this file on the order and meaning of the columns.

use std::collections::HashMap;

use serde::Serialize;
use serde_json::Value;
use squall_history::text::shortened;
use squall_history::{History, OpRef, Process, Type};

use super::ops::{OpRow, Ops, split};

/// Values with longer JSON are truncated to keep the report readable. The history has the full values.
const TEXT_CHARS: usize = 2_000;
/// Once a report's strings total this many bytes, further ones are truncated to [`TEXT_CHARS_FULL`].
const TEXTS_BYTES: usize = 32 << 20;
const TEXT_CHARS_FULL: usize = 120;

const NULL: u8 = 0;
const INT: u8 = 1;
const TRUE: u8 = 2;
const FALSE: u8 = 3;
const TEXT: u8 = 4;
const PAIR: u8 = 5;
/// The tag for a completion that has the same value as its invocation.
const SAME: u8 = 6;
/// The tag for an operation that never completed.
const NONE: u8 = 7;
const HAS_ERROR: u8 = 64;
const ALONE: u64 = 4;

/// Differences of integers up to this magnitude, zigzag-coded, are exact as JavaScript numbers, which have 53 bits.
const EXACT: i64 = 1 << 51;

/// The metadata that the page needs to decode the columns.
#[derive(Debug, Serialize)]
pub(crate) struct Layout {
    /// Number of operations.
    ops: usize,
    /// Number of events.
    events: usize,
    /// Bytes of each column, in order.
    columns: Vec<usize>,
    /// The function names, indexed by their number in the columns.
    functions: Vec<String>,
    /// Whether operations carry `[key, value]`.
    pub(crate) keyed: bool,
    /// The number of keys. They come first among the texts, and are numbered from 1.
    keys: usize,
}

/// A history, encoded.
pub(crate) struct Columns {
    pub(crate) layout: Layout,
    pub(crate) bytes: Vec<u8>,
    /// JSON texts: the keys, then values and errors.
    pub(crate) texts: Vec<String>,
}

pub(crate) fn encode(history: &History, ops: &Ops) -> Columns {
    let mut encoder =
        Encoder { keyed: history.is_keyed() && !history.has_own_operations(), ..Encoder::default() };
    for row in &ops.rows {
        encoder.push(history, row);
    }
    encoder.finish(history.len(), ops.rows.len())
}

#[derive(Default)]
struct Texts {
    number: HashMap<String, u64>,
    texts: Vec<String>,
    bytes: usize,
}

impl Texts {
    fn intern(&mut self, text: &str) -> u64 {
        let chars = if self.bytes < TEXTS_BYTES { TEXT_CHARS } else { TEXT_CHARS_FULL };
        let text = if text.len() > chars { &shortened(text, chars) } else { text };
        if let Some(&number) = self.number.get(text) {
            return number;
        }
        let number = self.texts.len() as u64;
        self.bytes += text.len();
        self.number.insert(text.to_owned(), number);
        self.texts.push(text.to_owned());
        number
    }
}

#[derive(Default)]
struct Encoder {
    keyed: bool,
    functions: Texts,
    keys: Texts,
    texts: Texts,
    starts: Vec<u8>,
    spans: Vec<u8>,
    firsts: Vec<u8>,
    lasts: Vec<u8>,
    processes: Vec<u8>,
    kinds: Vec<u8>,
    tags: Vec<u8>,
    key_numbers: Vec<u8>,
    errors: Vec<u8>,
    values: Vec<u8>,
    last_start: u64,
    last_first: i64,
    /// The last integer seen for each key. The next one is usually close, so it is encoded as a difference.
    near: Vec<i64>,
}

impl Encoder {
    fn push(&mut self, history: &History, row: &OpRow) {
        let (first, last) = (history.get(row.first as usize), history.get(row.last as usize));
        push_unsigned(&mut self.starts, row.start_ns - self.last_start);
        push_unsigned(&mut self.spans, row.end_ns - row.start_ns);
        push_signed(&mut self.firsts, i64::from(row.first) - self.last_first);
        push_unsigned(&mut self.lasts, u64::from(row.last - row.first));
        (self.last_start, self.last_first) = (row.start_ns, i64::from(row.first));
        let process = match first.process() {
            Process::Nemesis => 0,
            Process::Client(id) => 1 + u64::from(id),
        };
        push_unsigned(&mut self.processes, process);
        let alone = if first.kind() == Type::Invoke { 0 } else { ALONE };
        let function = self.functions.intern(first.f());
        push_unsigned(&mut self.kinds, function << 3 | alone | row.outcome as u64);
        self.push_values(first, (row.first != row.last).then_some(last));
        let error = last.error().or(first.error());
        if let Some(error) = error {
            *self.tags.last_mut().expect("push_values pushes a tag") |= HAS_ERROR;
            let number = self.texts.intern(&Value::from(error).to_string());
            push_unsigned(&mut self.errors, number);
        }
    }

    fn push_values(&mut self, first: OpRef<'_>, last: Option<OpRef<'_>>) {
        let (argument, result) = (first.value(), last.map(OpRef::value));
        let keyed = self.keyed && first.is_client();
        let (argument_key, argument_value) = keyed.then(|| split(&argument)).flatten().unzip();
        let (result_key, result_value) = match (&result, keyed) {
            (Some(result), true) => split(result).unzip(),
            _ => (None, None),
        };
        let key = match (argument_key, result_key) {
            (Some(a), Some(b)) if a != b => None,
            (a, b) => a.or(b),
        };
        let number = key.map_or(0, |key| 1 + self.keys.intern(&key.to_string()));
        push_unsigned(&mut self.key_numbers, number);
        let slot = number as usize;
        self.near.resize(self.near.len().max(slot + 1), 0);
        let (argument_value, result_value) = match key {
            Some(_) => (argument_value.unwrap_or(&argument), result_value.or(result.as_ref())),
            None => (&argument, result.as_ref()),
        };
        let argument_tag = self.push_value(argument_value, slot);
        let result_tag = match result_value {
            None => NONE,
            Some(value) if value == argument_value => SAME,
            Some(value) => self.push_value(value, slot),
        };
        self.tags.push(argument_tag | result_tag << 3);
    }

    fn push_value(&mut self, value: &Value, slot: usize) -> u8 {
        let near = self.near[slot];
        match value {
            Value::Null => NULL,
            Value::Bool(true) => TRUE,
            Value::Bool(false) => FALSE,
            _ => match (exact(value), value.as_array().map(Vec::as_slice)) {
                (Some(n), _) => {
                    push_signed(&mut self.values, n - near);
                    self.near[slot] = n;
                    INT
                }
                (None, Some([a, b])) if exact(a).is_some() && exact(b).is_some() => {
                    for n in [a, b].into_iter().filter_map(exact) {
                        push_signed(&mut self.values, n - near);
                    }
                    PAIR
                }
                _ => {
                    let number = self.texts.intern(&value.to_string());
                    push_unsigned(&mut self.values, number);
                    TEXT
                }
            },
        }
    }

    fn finish(self, events: usize, ops: usize) -> Columns {
        let columns = [
            self.starts,
            self.spans,
            self.firsts,
            self.lasts,
            self.processes,
            self.kinds,
            self.tags,
            self.key_numbers,
            self.errors,
            self.values,
        ];
        let layout = Layout {
            ops,
            events,
            columns: columns.iter().map(Vec::len).collect(),
            functions: self.functions.texts,
            keyed: self.keyed,
            keys: self.keys.texts.len(),
        };
        let mut texts = self.keys.texts;
        texts.extend(self.texts.texts);
        Columns { layout, bytes: columns.concat(), texts }
    }
}

fn exact(value: &Value) -> Option<i64> {
    value.as_i64().filter(|n| (-EXACT..=EXACT).contains(n))
}

fn push_unsigned(out: &mut Vec<u8>, mut n: u64) {
    while n >= 0x80 {
        out.push(n as u8 | 0x80);
        n >>= 7;
    }
    out.push(n as u8);
}

fn push_signed(out: &mut Vec<u8>, n: i64) {
    push_unsigned(out, (n << 1 ^ n >> 63) as u64);
}
