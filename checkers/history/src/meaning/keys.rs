//! The key of an operation, and a history split by keys.

use std::collections::HashMap;

use super::keying::takes_no_argument;
use crate::store::intern::Interner;
use crate::{History, Op, OpenOps, Process, Raw, Type};

/// Splits the value of an invocation into its key, if any, and its argument.
#[inline(always)]
#[doc(hidden)]
pub fn split_input<'h>(keyed: bool, f: &str, value: Raw<'h>) -> (Option<Raw<'h>>, Raw<'h>) {
    match value {
        _ if !keyed => (None, value),
        Raw::Null => (None, value),
        _ => match value.pair() {
            Some((key, value)) => (Some(key), value),
            None if takes_no_argument(f) => (Some(value), Raw::Null),
            None => (None, value),
        },
    }
}

/// Splits the value of a completion into its key (only if the invocation named none) and its result.
#[inline(always)]
#[doc(hidden)]
pub fn split_output<'h>(keyed: bool, key: Option<Raw<'h>>, value: Raw<'h>) -> (Option<Raw<'h>>, Raw<'h>) {
    match if keyed { value.pair() } else { None } {
        Some((late, value)) if key.is_none() => (Some(late), value),
        Some((again, value)) if key == Some(again) => (None, value),
        _ => (None, value),
    }
}

impl History {
    /// The events of the operations on each key, in the order in which keys appear. Operations without a key are left
    /// out.
    #[doc(hidden)]
    pub fn by_key(&self) -> Vec<(Raw<'_>, Vec<usize>)> {
        let (pairs, mut numbers, mut keys) = (self.pairs(), Interner::default(), Vec::new());
        for event in self.iter().filter(|event| event.is_client() && event.kind() == Type::Invoke) {
            let end = pairs.of(event.index());
            let late = || split_output(event.raw() == Raw::Null, None, self.get(end?).raw()).0;
            let Some(key) = split_input(true, event.f(), event.raw()).0.or_else(late) else { continue };
            let number = numbers.intern_raw(key) as usize;
            if number == keys.len() {
                keys.push((key, Vec::new()));
            }
            keys[number].1.extend([event.index()].into_iter().chain(end));
        }
        keys.iter_mut().for_each(|(_, events)| events.sort_unstable());
        keys
    }

    /// Builds the history of one object from these ascending events, removing their key if they are `keyed`. Messages
    /// keep the original event numbers; [`Verdict::renumbered`](crate::Verdict::renumbered) maps witnesses back.
    #[doc(hidden)]
    pub fn object_of(&self, events: &[usize], keyed: bool) -> History {
        let (mut object, mut keys) = (self.empty_part(events), HashMap::new());
        (object.about.keyed, object.about.origin) = (Some(false), None);
        for event in events.iter().map(|&at| self.get(at)) {
            let (key, value) = match event.kind() {
                Type::Invoke => split_input(keyed, event.f(), event.raw()),
                _ => split_output(keyed, keys.remove(&event.process()), event.raw()),
            };
            keys.extend(key.filter(|_| event.kind() == Type::Invoke).map(|key| (event.process(), key)));
            object.push(&Op { value: value.to_value(), ..event.to_op() });
        }
        object
    }
}

/// The number of `ok` operations on each key, in no particular order. Empty if the history has no keys.
pub fn oks_by_key(history: &History) -> Vec<u64> {
    let (mut numbers, mut open, mut oks) = (Interner::default(), OpenOps::default(), Vec::new());
    let keyed = history.is_keyed();
    for event in history.iter().take_while(|_| keyed) {
        let Process::Client(process) = event.process() else { continue };
        let number = |key| numbers.intern_raw(key);
        if event.kind() == Type::Invoke {
            open.insert(process, split_input(true, event.f(), event.raw()).0.map(number));
        } else if let Some(key) =
            open.remove(process).flatten().or_else(|| split_output(true, None, event.raw()).0.map(number))
        {
            oks.resize(numbers.len(), 0);
            oks[key as usize] += u64::from(event.kind() == Type::Ok);
        }
    }
    oks.resize(numbers.len(), 0);
    oks
}
