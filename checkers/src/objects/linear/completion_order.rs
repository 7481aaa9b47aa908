//! The fast path for maps of strings with appends: applies each key's updates in the order of their completions.
//!
//! That order respects real time. If every get returns a value that its key had between the get's invocation and its
//! completion, the key is linearizable. An update with an unknown outcome is taken to have had no effect. This decides
//! most keys of a large map, since few operations on one key overlap. The other keys are left to the search.

use super::meter::{Limit, growing};
use super::problem::NEVER;
use super::split::{Direct, Left, Objects, Passed, says_nothing};
use crate::history::{OpRef, OpenOps, Raw, split_input};
use crate::model::{Outcome, RawCall};
use crate::objects::shard::{Selection, Shard};
use crate::operations::operation;
use crate::{Budget, History, Process, Type};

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

/// Checks the keys of a map that is empty at first, on this many threads. Returns `None` if the whole history is left
/// to the search.
pub(super) fn judge(
    shards: usize,
    history: &History,
    objects: &mut Objects,
    budget: &Budget,
) -> Result<Option<Direct>, Limit> {
    Direct::of_shards(shards, history, objects, &|shard, objects| {
        let (keys, firsts) = (vec![Key::default()], vec![0]);
        Pass { objects, keys, firsts, ops: Vec::new(), text_bytes: 0 }.run(shard, history, budget)
    })
}

/// An invocation, and its object if it names a key.
type Open<'h> = (OpRef<'h>, Option<usize>);

struct Pass<'o> {
    objects: &'o mut Objects,
    /// The state of each object. Object 0 stands for the operations without a key.
    keys: Vec<Key>,
    /// The time at which each object first appears.
    firsts: Vec<u32>,
    /// Every operation so far, with its object.
    ops: Vec<(Left, u32)>,
    text_bytes: usize,
}

impl Pass<'_> {
    fn run(mut self, shard: Shard, history: &History, budget: &Budget) -> Result<Option<Passed>, Limit> {
        let (mut selection, mut open) = (Selection::new(shard), OpenOps::default());
        let _selection = budget.lease(selection.bytes_max(history, INTERVAL))?;
        let expected = (history.len() / 2 / shard.count * 9 / 8).min(history.len() / 2) + INTERVAL;
        let mut lease = budget.lease(expected * size_of::<(Left, u32)>())?;
        self.ops.reserve_exact(expected);
        for start in (0..history.len()).step_by(INTERVAL) {
            lease.resize(self.bytes_after(INTERVAL))?;
            budget.ask()?;
            let range = start..history.len().min(start + INTERVAL);
            let Some(events) = selection.of(history, range) else { return Ok(None) };
            for &at in events {
                if self.take(history.get(at as usize), &mut open).is_none() {
                    return Ok(None);
                }
            }
        }
        let open = Vec::from_iter(open.into_ops());
        lease.resize(self.bytes_after(open.len()) + size_of_val(&*open))?;
        if open.into_iter().any(|open| self.end(open, None).is_none()) {
            return Ok(None);
        }
        let Pass { keys, firsts, mut ops, text_bytes, .. } = self;
        let decided: Vec<bool> = keys.iter().map(|key| !key.is_undecided).collect();
        ops.retain(|&(_, object)| !decided[object as usize]);
        let _left = budget.lease(ops.len() * size_of::<Left>())?;
        let mut left: Vec<Left> = ops.iter().map(|&(events, _)| events).collect();
        left.sort_unstable();
        let direct = Direct {
            decided,
            left: Some(left),
            keys: keys.len() - 1,
            ops: keys.iter().filter(|key| !key.is_undecided).map(|key| key.ops).sum(),
            memory_bytes: text_bytes + size_of_val(&keys[1..]),
        };
        Ok(Some((direct, firsts)))
    }

    /// An upper bound on the memory while this many further operations are added.
    fn bytes_after(&self, more: usize) -> usize {
        let (capacity, needed) = (self.ops.capacity(), self.ops.len() + more);
        let ops = if needed > capacity { 3 * needed } else { capacity };
        let keys = growing(&self.keys) + growing(&self.firsts) + INTERVAL * size_of::<Key>();
        2 * (self.text_bytes + self.objects.memory_bytes()) + keys + ops * size_of::<(Left, u32)>()
    }

    /// Takes the next event. Like [`end`](Pass::end), it returns `None` if the whole history is left to the search.
    #[inline(always)]
    fn take<'h>(&mut self, event: OpRef<'h>, open: &mut OpenOps<Open<'h>>) -> Option<()> {
        let Process::Client(process) = event.process() else { return Some(()) };
        if event.kind() != Type::Invoke {
            return self.end(open.remove(process)?, Some(event));
        }
        let object = split_input(true, event.f(), event.raw()).0.map(|key| self.object(key, event));
        open.insert(process, (event, object)).map_or(Some(()), |abandoned| self.end(abandoned, None))
    }

    #[inline(always)]
    fn object(&mut self, key: Raw<'_>, invocation: OpRef<'_>) -> usize {
        let object = self.objects.number(Some(key));
        if object == self.keys.len() {
            self.keys.push(Key::default());
            self.firsts.push(invocation.index() as u32 + 1);
        }
        object
    }

    fn end(&mut self, (invocation, object): Open<'_>, completion: Option<OpRef<'_>>) -> Option<()> {
        let (name, call) = operation(true, invocation, completion);
        let Some(name) = name else { return says_nothing(&call).then_some(()) };
        let object = object.unwrap_or_else(|| self.object(name, invocation));
        let end = completion.map_or(NEVER, |end| end.index() as u32);
        self.ops.push(((invocation.index() as u32, end), object as u32));
        let key = &mut self.keys[object];
        if !key.is_undecided {
            let before = key.text.capacity();
            key.is_undecided = key.apply(&call, invocation.index(), end as usize).is_none();
            self.text_bytes += key.text.capacity() - before;
        }
        Some(())
    }
}
