//! The fast path for maps of strings with appends: applies each key's updates in the order of their completions.
//!
//! That order respects real time. If every get returns a value that its key had between the get's invocation and its
//! completion, the key is linearizable. An update with an unknown outcome is taken to have had no effect. This decides
//! most keys of a large map, since few operations on one key overlap. The other keys are left to the search.

use super::clusters::NONE;
use super::meter::{Limit, growing};
use super::split::{Direct, Objects, says_nothing};
use crate::history::Raw;
use crate::model::{Outcome, RawCall};
use crate::operations::operation;
use crate::{Budget, History, Type};

/// The number of events between two budget checks.
const INTERVAL: usize = 1024;

/// The state of a key. Its strings are JSON text without the quotes, and a missing key has the empty string.
#[derive(Clone, Default)]
struct Key {
    /// The value before the last update, followed by the value since then. After an append the two overlap.
    text: Vec<u8>,
    previous_end: usize,
    current_start: usize,
    /// The index of the last update's completion.
    updated: usize,
    ops: usize,
    is_undecided: bool,
}

impl Key {
    /// Applies an operation that has these events. Returns `None` if the key must be searched.
    fn apply(&mut self, call: &RawCall<'_>, invocation: usize, completion: usize) -> Option<()> {
        let (added, is_append) = match (call.f, call.outcome) {
            ("get" | "put" | "append" | "delete", Outcome::Fail(_)) | ("get", Outcome::Unknown) => {
                return Some(());
            }
            ("get", Outcome::Ok(value)) => {
                let value = string(value)?;
                let is_previous = || invocation < self.updated && *value == self.text[..self.previous_end];
                self.ops += 1;
                return (*value == self.text[self.current_start..] || is_previous()).then_some(());
            }
            ("put", _) => (string(call.input)?, false),
            ("delete", _) => (&[][..], false),
            ("append", _) if call.input != Raw::Null => (string(call.input)?, true),
            _ => return None,
        };
        self.ops += 1;
        if matches!(call.outcome, Outcome::Ok(_)) {
            self.text.drain(..self.current_start);
            self.previous_end = self.text.len();
            self.current_start = if is_append { 0 } else { self.text.len() };
            self.text.extend_from_slice(added);
            self.updated = completion;
        }
        Some(())
    }
}

/// The text between the quotes of a string, or no text for null.
fn string(value: Raw<'_>) -> Option<&[u8]> {
    match value {
        Raw::Text([b'"', text @ .., b'"']) => Some(text),
        Raw::Null => Some(&[]),
        _ => None,
    }
}

/// Checks the keys of a map that is empty at first. Returns `None` if the whole history is left to the search.
pub(super) fn judge(
    history: &History,
    objects: &mut Objects,
    budget: &Budget,
) -> Result<Option<Direct>, Limit> {
    let _per_event = budget.lease(2 * history.len() * size_of::<u32>())?;
    let (pairs, mut object_of) = (history.pairs(), vec![NONE; history.len()]);
    let (mut keys, mut text_bytes, mut lease) = (Vec::<Key>::new(), 0, budget.lease(0)?);
    for event in history.iter() {
        if event.index() % INTERVAL == 0 {
            let ahead = INTERVAL * size_of::<Key>();
            lease.resize(2 * (text_bytes + objects.memory_bytes()) + growing(&keys) + ahead)?;
            budget.ask()?;
        }
        let (invocation, completion) = match (event.kind(), pairs.of(event.index())) {
            _ if !event.is_client() => continue,
            (Type::Invoke, Some(_)) => continue,
            (Type::Invoke, None) => (event, None),
            (_, Some(invocation)) => (history.get(invocation), Some(event)),
            (_, None) => return Ok(None),
        };
        let (name, call) = operation(true, invocation, completion);
        match name {
            None if says_nothing(&call) => continue,
            None => return Ok(None),
            Some(_) => {}
        }
        let object = objects.number(name);
        (object_of[invocation.index()], object_of[event.index()]) = (object as u32, object as u32);
        if object >= keys.len() {
            keys.resize(object + 1, Key::default());
        }
        let key = &mut keys[object];
        if !key.is_undecided {
            let before = key.text.capacity();
            key.is_undecided = key.apply(&call, invocation.index(), event.index()).is_none();
            text_bytes += key.text.capacity() - before;
        }
    }
    Ok(Some(Direct {
        decided: keys.iter().map(|key| !key.is_undecided).collect(),
        object_of,
        keys: keys.len().saturating_sub(1),
        ops: keys.iter().filter(|key| !key.is_undecided).map(|key| key.ops).sum(),
        memory_bytes: text_bytes + size_of_val(&*keys),
    }))
}
