//! The key of an operation, and a history split by keys.

use std::collections::HashMap;

use super::keying::takes_no_argument;
use crate::parallel::in_parallel;
use crate::store::intern::Interner;
use crate::{History, Op, OpRef, OpenOps, Process, Raw, Type};

/// Splits the value of an invocation into its key, if any, and its argument.
#[inline(always)]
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
    if history.is_keyed() { oks_in_ranges(history, history.threads()) } else { Vec::new() }
}

/// Counts each range of events on its own thread, and then the operations that reach from one range into another.
fn oks_in_ranges(history: &History, ranges: usize) -> Vec<u64> {
    let mut parts = in_parallel(&history.ranges(ranges), |range| {
        let mut oks = Oks::default();
        let unpaired = oks.count(history.between(range.clone()));
        (oks, unpaired)
    });
    let (mut all, mut unpaired) = parts.remove(0);
    for (part, more) in parts {
        part.of_keys.into_iter().for_each(|(key, oks)| _ = all.add(key, oks));
        unpaired.extend(more);
    }
    unpaired.sort_unstable();
    for event in
        all.count(unpaired.into_iter().map(|at| history.get(at))).into_iter().map(|at| history.get(at))
    {
        if event.kind() != Type::Invoke {
            all.add_to_own_key(event);
        }
    }
    all.of_keys.into_iter().map(|(_, oks)| oks).collect()
}

/// Keys, each with its number of `ok` operations.
#[derive(Default)]
struct Oks<'h> {
    numbers: Interner,
    of_keys: Vec<(Raw<'h>, u64)>,
}

impl<'h> Oks<'h> {
    /// Adds to the count of a key, and returns the key's position.
    #[inline(always)]
    fn add(&mut self, key: Raw<'h>, oks: u64) -> usize {
        let at = self.numbers.intern_raw(key) as usize;
        if at == self.of_keys.len() {
            self.of_keys.push((key, 0));
        }
        self.of_keys[at].1 += oks;
        at
    }

    /// Counts a completion whose invocation names no key.
    fn add_to_own_key(&mut self, end: OpRef<'h>) {
        if let Some(key) = split_output(true, None, end.raw()).0 {
            self.add(key, u64::from(end.kind() == Type::Ok));
        }
    }

    /// Counts the operations that begin and end among these events. Returns the indices of the unpaired events.
    fn count(&mut self, events: impl Iterator<Item = OpRef<'h>>) -> Vec<usize> {
        let (mut open, mut unpaired) = (OpenOps::default(), Vec::new());
        for event in events {
            let Process::Client(process) = event.process() else { continue };
            if event.kind() == Type::Invoke {
                let key = split_input(true, event.f(), event.raw()).0.map(|key| self.add(key, 0));
                open.insert(process, (event.index(), key));
                continue;
            }
            match open.remove(process) {
                Some((_, Some(key))) => self.of_keys[key].1 += u64::from(event.kind() == Type::Ok),
                Some((_, None)) => self.add_to_own_key(event),
                None => unpaired.push(event.index()),
            }
        }
        unpaired.extend(open.into_ops().map(|(invocation, _)| invocation));
        unpaired
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use squall_testkit::Random;

    use super::*;

    #[test]
    fn oks_are_counted_alike_in_any_number_of_ranges() {
        let mut rng = Random::of(1);
        for _ in 0..500 {
            let (mut history, mut open, mut expected) = (History::new(), [None; 4], [None::<u64>; 5]);
            for _ in 0..rng.below(40) {
                // The last process records only completions. A late read names its key only in the completion.
                let (process, fresh) = (rng.below(4), (rng.below(5), rng.below(3) == 0));
                let event = Op::new("read").process(Process::Client(process as u32));
                let (key, is_late) = match open[process].take() {
                    None if process < 3 => {
                        let (key, is_late) = *open[process].insert(fresh);
                        history.push(&event.value(if is_late { json!(null) } else { json!([key, null]) }));
                        expected[key] = expected[key].or((!is_late).then_some(0));
                        continue;
                    }
                    invoked => invoked.unwrap_or((fresh.0, true)),
                };
                let kind = [Type::Ok, Type::Ok, Type::Fail][rng.below(3)];
                history.push(&event.kind(kind).value(if is_late { json!([key, 9]) } else { json!(9) }));
                *expected[key].get_or_insert(0) += u64::from(kind == Type::Ok);
            }
            let mut expected = Vec::from_iter(expected.into_iter().flatten());
            expected.sort_unstable();
            for ranges in 1..5 {
                let mut oks = oks_in_ranges(&history, ranges);
                oks.sort_unstable();
                assert_eq!(oks, expected, "{ranges} ranges");
            }
        }
    }
}
