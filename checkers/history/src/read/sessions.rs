//! Converts the sessions of the AWDIT, Plume and dbcop formats into `txn` operations on registers.
//!
//! These files have no timestamps. Each session becomes a client, and each transaction becomes an invocation directly
//! followed by its completion. The history has no real-time order.
//!
//! In formats without null, a read of an unwritten key returns 0. PolySI, Plume and dbcop treat 0 as the initial value
//! of every key. AWDIT instead adds a transaction that writes 0 to all keys, and includes it in the files that it
//! converts. So a read of 0 is a read of the initial value, unless a transaction in the file writes 0 to that key.

use std::borrow::Cow;
use std::collections::HashSet;

use serde_json::Value;

use super::loader::Loader;
use crate::store::steps::{Step, write_steps};
use crate::store::value::PackedValue;
use crate::syntax::cursor::Cursor;
use crate::syntax::error::{Parse, ParseError};
use crate::syntax::json::{small_integer, write_integer};
use crate::{EVENTS_MAX, Process, Raw, Type};

/// A transaction under construction.
#[derive(Default)]
pub(crate) struct Txn {
    /// The micro-operations, as long as all of them fit. After that they are text.
    steps: Vec<Step>,
    /// The micro-operations as invoked: JSON text without the outer brackets. Reads are null.
    asked: Vec<u8>,
    /// The micro-operations as completed, with the results of the reads.
    told: Vec<u8>,
    /// Whether a read of 0 is stored as null.
    reads_zero: bool,
}

impl Txn {
    pub(crate) fn is_empty(&self) -> bool {
        self.steps.is_empty() && self.told.is_empty()
    }

    /// Adds a write. `key` and `value` are JSON text.
    pub(crate) fn write(&mut self, key: &[u8], value: &[u8]) {
        self.convert_to_text();
        push(&mut self.asked, b"[\"w\",", key, value);
        push(&mut self.told, b"[\"w\",", key, value);
    }

    /// Adds a read. `key` and `value` are JSON text; null stands for the initial value.
    pub(crate) fn read(&mut self, key: &[u8], value: &[u8]) {
        self.convert_to_text();
        push(&mut self.asked, b"[\"r\",", key, b"null");
        push(&mut self.told, b"[\"r\",", key, value);
    }

    /// Adds a micro-operation, unless it must be added as text.
    #[inline]
    pub(crate) fn add(&mut self, writes: bool, key: Integer, value: Option<Integer>) -> Option<()> {
        let value = value.map_or(Some(None), |value| value.unsigned().map(Some))?;
        let step = Step::new(writes, key.unsigned()?, value).filter(|_| self.told.is_empty())?;
        self.steps.push(step);
        Some(())
    }

    fn convert_to_text(&mut self) {
        write_steps(&self.steps, false, &mut self.asked);
        write_steps(&self.steps, true, &mut self.told);
        self.steps.clear();
    }
}

fn push(out: &mut Vec<u8>, head: &[u8], key: &[u8], value: &[u8]) {
    out.extend_from_slice(if out.is_empty() { b"" } else { b"," });
    for part in [head, key, b",", value, b"]"] {
        out.extend_from_slice(part);
    }
}

/// Puts transactions into a history.
pub(crate) struct Sessions<'l> {
    pub(crate) loader: &'l mut Loader,
    zeros_read: HashSet<Integer>,
    zeros_written: HashSet<Integer>,
    /// The completions in which a read of 0 is stored as null.
    zero_readers: Vec<usize>,
    /// Scratch buffers for a key and a value as JSON text.
    text: (Vec<u8>, Vec<u8>),
}

impl Sessions<'_> {
    pub(crate) fn new(loader: &mut Loader) -> Sessions<'_> {
        loader.history.set_real_time(false);
        loader.history.about.has_derived_invocations = true;
        Sessions {
            loader,
            zeros_read: HashSet::new(),
            zeros_written: HashSet::new(),
            zero_readers: Vec::new(),
            text: Default::default(),
        }
    }

    /// Adds a micro-operation on integers to a transaction, in a format where 0 may be the initial value.
    pub(crate) fn mop(&mut self, txn: &mut Txn, writes: bool, key: Integer, value: Integer) {
        let is_zero = value == Integer::ZERO;
        if is_zero {
            (if writes { &mut self.zeros_written } else { &mut self.zeros_read }).insert(key);
            txn.reads_zero |= !writes;
        }
        // Store a read of 0 as null for now. `null` is longer than `0`, so `finish` can restore the 0 in place if a
        // transaction turns out to write 0 to this key.
        let value = Some(value).filter(|_| writes || !is_zero);
        if txn.add(writes, key, value).is_some() {
            return;
        }
        let (k, v) = &mut self.text;
        k.clear();
        v.clear();
        key.write(k);
        match value {
            Some(value) => value.write(v),
            None => v.extend_from_slice(b"null"),
        }
        if writes { txn.write(k, v) } else { txn.read(k, v) }
    }

    /// Appends a session's transaction and clears `txn`. Empty transactions are skipped.
    pub(crate) fn push(&mut self, session: u32, txn: &mut Txn, committed: bool, at: usize) -> Parse<()> {
        if txn.is_empty() {
            return Ok(());
        }
        let history = &mut self.loader.history;
        if history.len() + 2 > EVENTS_MAX {
            return Err(ParseError::new(at, format!("at most {EVENTS_MAX} events"), "one more"));
        }
        let [asked, told] = match txn.told.is_empty() {
            true => history.arena.store_steps(&txn.steps),
            false => [&txn.asked, &txn.told].map(|mops| array(history, mops)),
        };
        for (kind, value) in
            [(Type::Invoke, asked), if committed { (Type::Ok, told) } else { (Type::Fail, asked) }]
        {
            let label = history.labels.intern(kind, "txn", || Cow::Borrowed("txn"), None);
            history.push_record(history.len() as u64, Process::Client(session), label, value);
        }
        if std::mem::take(&mut txn.reads_zero) && committed {
            self.zero_readers.push(history.len() - 1);
        }
        txn.asked.clear();
        txn.told.clear();
        txn.steps.clear();
        Ok(())
    }

    /// After the whole file is read, restores the reads of 0 for keys to which a transaction wrote 0.
    pub(crate) fn finish(&mut self) {
        let written: HashSet<Integer> = self.zeros_read.intersection(&self.zeros_written).copied().collect();
        if written.is_empty() {
            return;
        }
        let history = &mut self.loader.history;
        let mut text = Vec::new();
        for value in self.zero_readers.iter().map(|&at| history.records[at].value) {
            if history.arena.read_zeros(value, |key| written.contains(&key.into())).is_none() {
                text.clear();
                with_zeros(history.arena.raw(value), &written, &mut text);
                history.arena.shorten(value, &text);
            }
        }
    }
}

fn array(history: &mut crate::History, mops: &[u8]) -> PackedValue {
    history.arena.store(|bytes| {
        bytes.push(b'[');
        bytes.extend_from_slice(mops);
        bytes.push(b']');
    })
}

/// Appends `txn` to `out`, replacing reads of null with reads of 0 for the keys in `written`.
fn with_zeros(txn: Raw<'_>, written: &HashSet<Integer>, out: &mut Vec<u8>) {
    let mut new = Txn::default();
    for mop in txn.items().into_iter().flatten() {
        let mut parts = mop.items().into_iter().flatten();
        let (Some(f), Some(key), Some(value)) = (parts.next(), parts.next(), parts.next()) else { continue };
        let zero = value == Raw::Null && Integer::of(key).is_some_and(|key| written.contains(&key));
        let (mut k, mut v) = (Vec::new(), Vec::new());
        key.write_json(&mut k);
        if zero {
            v.push(b'0')
        } else {
            value.write_json(&mut v)
        }
        if f.plain_str() == Some("w") { new.write(&k, &v) } else { new.read(&k, &v) }
    }
    out.push(b'[');
    out.extend_from_slice(&new.told);
    out.push(b']');
}

/// An integer of 64 bits, with or without a sign.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Integer(i128);

impl Integer {
    pub(crate) const ZERO: Integer = Integer(0);

    fn of(raw: Raw<'_>) -> Option<Integer> {
        match raw {
            Raw::Int(n) => Some(n.into()),
            Raw::Text(text) => str::from_utf8(text).ok()?.parse::<u64>().ok().map(Integer::from),
            _ => None,
        }
    }

    /// The integer under the cursor.
    #[inline(always)]
    pub(crate) fn read(c: &mut Cursor<'_>, expected: &'static str) -> Parse<Integer> {
        let Some((n, len)) = small_integer(&c.text[c.at..]) else {
            return Integer::read_unusual(c, expected);
        };
        c.at += len;
        Ok(n.into())
    }

    #[cold]
    fn read_unusual(c: &mut Cursor<'_>, expected: &'static str) -> Parse<Integer> {
        let start = c.at;
        let negative = c.eat(b'-');
        if c.skip_digits() == 0 {
            c.at = start;
            return Err(c.misread(expected));
        }
        let digits = str::from_utf8(&c.text[start..c.at]).expect("digits are ASCII");
        let n = digits.parse::<i128>().ok().map(Integer);
        let fits = |n: &Integer| i64::try_from(n.0).is_ok() || (!negative && u64::try_from(n.0).is_ok());
        n.filter(fits).ok_or_else(|| c.misread_since(start, "an integer of 64 bits"))
    }

    /// Converts to a client id, if in range.
    pub(crate) fn client(self) -> Option<u32> {
        u32::try_from(self.0).ok().filter(|&id| id != u32::MAX)
    }

    /// Converts to a time or another non-negative number, if in range.
    pub(crate) fn unsigned(self) -> Option<u64> {
        u64::try_from(self.0).ok()
    }

    pub(crate) fn to_value(self) -> Value {
        match i64::try_from(self.0) {
            Ok(n) => n.into(),
            Err(_) => (self.0 as u64).into(),
        }
    }

    /// Appends the integer to `out` as JSON.
    pub(crate) fn write(self, out: &mut Vec<u8>) {
        match i64::try_from(self.0) {
            Ok(n) => write_integer(out, n),
            Err(_) => write_integer(out, self.0 as u64),
        }
    }
}

impl From<i64> for Integer {
    fn from(n: i64) -> Integer {
        Integer(n.into())
    }
}

impl From<u64> for Integer {
    fn from(n: u64) -> Integer {
        Integer(n.into())
    }
}
