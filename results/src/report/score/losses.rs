//! Counts stale reads, and acknowledged writes that are missing at the end of the run. These are measurements, not
//! violations: an eventually consistent store may do either.
//!
//! **Stale reads** of registers are measured by age: a lower bound on how long before the read began its value had been
//! overwritten. A value is overwritten once a later write is acknowledged, where "later" means that the write began
//! after the value's own write was acknowledged.
//!
//! **Lost writes** are detected by the reads after the last recovery. They are checked for the last write of each key,
//! if it began after all other acknowledged writes had ended, and for each element that was added to a set.

use std::collections::{HashMap, HashSet};

use serde::Serialize;
use serde_json::Value;
use squall_history::{History, Kind, OpRef, Raw, Type, adds, split_input, split_output};

use super::super::blame::recovered;
use crate::stats::operations::client_operations;

/// The measurement for one operation.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Measurement {
    /// A read. Its value had been overwritten at least `age_ns` before it began; 0 if the read is not stale.
    Read { age_ns: u64 },
    /// An acknowledged write, and whether it was lost.
    Write { lost: bool },
}

/// Counts of stale reads and lost writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Losses {
    /// Acknowledged reads of registers.
    pub reads: u64,
    /// The reads whose value had already been overwritten when they began.
    pub stale: u64,
    /// The greatest age of a stale read: the time from the overwrite to the start of the read.
    pub oldest_ns: u64,
    /// The acknowledged writes whose survival the reads after the last recovery can verify: the last write of each
    /// register, and the elements of a set.
    pub writes: u64,
    /// The number of those writes that were lost.
    pub lost: u64,
}

impl Losses {
    pub(crate) fn of(history: &History) -> Losses {
        Losses::sum(&of(history))
    }

    pub(super) fn sum(fates: &Measurements) -> Losses {
        let mut losses = Losses::default();
        fates.values().for_each(|fate| losses.add(*fate));
        losses
    }

    pub(super) fn add(&mut self, fate: Measurement) {
        match fate {
            Measurement::Read { age_ns } => {
                self.reads += 1;
                self.stale += u64::from(age_ns > 0);
                self.oldest_ns = self.oldest_ns.max(age_ns);
            }
            Measurement::Write { lost } => {
                self.writes += 1;
                self.lost += u64::from(lost);
            }
        }
    }
}

/// The measurement for each operation, keyed by the index of its invocation.
pub(super) type Measurements = HashMap<usize, Measurement>;

pub(super) fn of(history: &History) -> Measurements {
    let is_any = |wanted: &dyn Fn(&str) -> bool| history.labels().any(|label| wanted(label.f));
    if history.has_own_operations() {
        Measurements::new()
    } else if is_any(&|f| matches!(Kind::of(f), Some(kind) if kind != Kind::Read)) {
        Registers::of(history).fates(history)
    } else if is_any(&adds) && !is_any(&|f| f == "remove") {
        elements(history)
    } else {
        Measurements::new()
    }
}

/// The end of an operation that never completed or whose outcome is unknown.
const OPEN: usize = usize::MAX;

/// The writes and reads of one register. Events are numbered from 1, so that the initial value is written at 0.
#[derive(Default)]
struct Register<'h> {
    /// For each value, its writes in order of invocation: the start of each, and the latest end up to that write.
    versions: HashMap<Raw<'h>, Vec<(usize, usize)>>,
    /// Acknowledged writes in order, each with its end.
    acknowledged: Vec<(usize, usize)>,
    /// Acknowledged reads: begin, end, value.
    reads: Vec<(usize, usize, Raw<'h>)>,
    /// The last acknowledged write and its value.
    last: Option<(usize, Raw<'h>)>,
}

#[derive(Default)]
struct Registers<'h> {
    keys: HashMap<Option<Raw<'h>>, Register<'h>>,
}

impl<'h> Registers<'h> {
    fn of(history: &'h History) -> Registers<'h> {
        let keyed = history.is_keyed();
        let mut registers = Registers::default();
        for op in client_operations(history) {
            let (begun, ended, outcome) = (op.begun, op.ended, op.outcome());
            let Some(kind) = Kind::of(begun.f()) else { continue };

            let (key, value) = split_input(keyed, begun.f(), begun.raw());
            let begin = begun.index() + 1;
            let end = op.ok().map_or(OPEN, |ended| ended.index() + 1);
            let register = registers.keys.entry(key).or_default();
            match (kind, outcome) {
                (_, Type::Fail) | (Kind::Read, Type::Info) => {}
                (Kind::Read, _) => {
                    let told = ended.map_or(Raw::Null, OpRef::raw);
                    let told = split_output(key.is_some(), key, told).1;
                    register.reads.push((begin, end, told));
                }
                (Kind::Cas, _) => register.write(begin, end, value.pair().map_or(Raw::Null, |cas| cas.1)),
                (Kind::Write, _) => register.write(begin, end, value),
                (Kind::Delete, _) => register.write(begin, end, Raw::Null),
            }
        }
        registers
    }

    fn fates(&self, history: &History) -> Measurements {
        let recovered = recovered(history);
        let mut fates = Measurements::new();
        for register in self.keys.values() {
            register.ages(history, &mut fates);
            if let Some((at, lost)) = register.last_write(recovered) {
                fates.insert(at - 1, Measurement::Write { lost });
            }
        }
        fates
    }
}

impl<'h> Register<'h> {
    fn write(&mut self, begin: usize, end: usize, value: Raw<'h>) {
        let same = self.versions.entry(value).or_default();
        same.push((begin, same.last().map_or(end, |last| last.1.max(end))));
        if end != OPEN {
            self.acknowledged.push((begin, end));
            self.last = Some((begin, value));
        }
    }

    fn ages(&self, history: &History, fates: &mut Measurements) {
        let mut first_end: Vec<usize> = self.acknowledged.iter().map(|write| write.1).collect();
        for at in (1..first_end.len()).rev() {
            first_end[at - 1] = first_end[at - 1].min(first_end[at]);
        }
        let initial = history.initial().unwrap_or(&Value::Null);
        for &(begin, end, value) in &self.reads {
            let writes = self.versions.get(&value).map_or(&[][..], Vec::as_slice);
            let in_place = match writes.partition_point(|write| write.0 < end) {
                0 if value.to_value() == *initial => 0,
                // The value was never written. That is worse than stale, and has no age.
                0 => continue,
                before => writes[before - 1].1,
            };
            let next = self.acknowledged.partition_point(|write| write.0 <= in_place);
            let overwritten = first_end.get(next).copied().filter(|end| *end < begin);
            let ns = |event: usize| history.get(event - 1).time_ns();
            let age_ns = overwritten.map_or(0, |overwritten| ns(begin).saturating_sub(ns(overwritten)));
            fates.insert(begin - 1, Measurement::Read { age_ns });
        }
    }

    /// The last write and whether it was lost. `None` unless it came after all other acknowledged writes and the
    /// register was read after the last recovery.
    fn last_write(&self, recovered: usize) -> Option<(usize, bool)> {
        let (last, written) = self.last?;
        let others = self.acknowledged.iter().filter(|write| write.0 != last);
        let (.., read) = self.reads.iter().rfind(|read| read.0 > recovered)?;
        let alone = others.map(|write| write.1).all(|end| end < last);
        // A write of unknown outcome may have come later.
        let explained =
            self.versions.get(read).is_some_and(|writes| writes.iter().any(|write| write.1 == OPEN));
        (alone && (!explained || *read == written)).then_some((last, *read != written))
    }
}

/// Checks each acknowledged element of a grow-only set against the final read.
fn elements(history: &History) -> Measurements {
    let recovered = recovered(history);
    let reads =
        client_operations(history).filter(|op| op.begun.f() == "read" && op.begun.index() >= recovered);
    let read = reads.filter_map(|op| op.ok()).last();
    let Some(items) = read.and_then(|read| read.raw().items()) else { return Measurements::new() };
    let present: HashSet<Raw<'_>> = items.collect();
    client_operations(history)
        .filter(|op| adds(op.begun.f()) && op.ok().is_some())
        .map(|op| (op.begun.index(), Measurement::Write { lost: !present.contains(&op.begun.raw()) }))
        .collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use squall_history::{Op, Process};

    use super::*;

    fn done(f: &'static str, value: Value, kind: Type) -> [Op; 2] {
        [Op::new(f).value(value.clone()), Op::new(f).value(value).kind(kind)]
    }

    fn recover() -> Op {
        Op::new("recover").process(Process::Nemesis).kind(Type::Info)
    }

    /// The losses in a history of these events, spaced one second apart.
    fn totals(events: Vec<Op>) -> Losses {
        let history: History =
            events.into_iter().enumerate().map(|(at, op)| op.at(at as u64 * 1_000_000_000)).collect();
        Losses::of(&history)
    }

    #[test]
    fn a_read_is_as_old_as_the_oldest_acknowledged_write_that_replaced_its_value() {
        let events = [
            done("write", json!(["x", 1]), Type::Ok),
            done("write", json!(["x", 2]), Type::Ok),
            done("cas", json!(["x", [2, 3]]), Type::Ok),
            done("write", json!(["y", 1]), Type::Ok),
            // This read is stale: the value 1 was overwritten at 3 s.
            done("read", json!(["x", 1]), Type::Ok),
            done("read", json!(["x", 3]), Type::Ok),
            // This read is stale too: the initial null was overwritten at 1 s.
            done("read", json!(["x", null]), Type::Ok),
            done("write", json!(["x", 4]), Type::Info),
            done("read", json!(["x", 4]), Type::Ok),
            done("read", json!(["x", 5]), Type::Ok),
        ];
        let losses = totals(events.concat());
        let expected = Losses { reads: 4, stale: 2, oldest_ns: 11_000_000_000, writes: 0, lost: 0 };
        assert_eq!(losses, expected, "nobody wrote 5, and nothing had recovered");
    }

    #[test]
    fn a_last_write_is_lost_if_its_key_holds_another_value() {
        let mut events = [
            done("write", json!([1, 1]), Type::Ok),
            done("write", json!([1, 2]), Type::Ok),
            done("write", json!([2, 3]), Type::Ok),
            done("write", json!([2, 4]), Type::Info),
            done("write", json!([3, 5]), Type::Ok),
            done("delete", json!(4), Type::Ok),
        ]
        .concat();
        events.push(recover());
        let read = |key: i32, value: Value| done("read", json!([key, value]), Type::Ok);
        events
            .extend([read(1, json!(1)), read(2, json!(4)), read(3, json!(5)), read(4, json!(null))].concat());
        let losses = totals(events);
        assert_eq!((losses.writes, losses.lost), (3, 1), "4 may have been written to key 2 after 3");
    }

    #[test]
    fn an_element_is_lost_if_the_last_read_lacks_it() {
        let adds = [
            done("add", json!(1), Type::Ok),
            done("add", json!(2), Type::Ok),
            done("add", json!(3), Type::Info),
        ];
        let read = |elements: Value| done("read", elements, Type::Ok);
        let events = |last: Value| {
            let mut events = [adds.concat(), read(json!([1])).to_vec()].concat();
            events.push(recover());
            events.extend(read(last));
            events
        };
        let lost = |events| {
            let losses = totals(events);
            (losses.writes, losses.lost)
        };
        assert_eq!(lost(events(json!([2, 3]))), (2, 1));
        assert_eq!(lost(events(json!([1, 2]))), (2, 0));
        assert_eq!(lost(events(json!(6))), (0, 0), "a counter");
        assert_eq!(lost(adds.concat()), (0, 0));
    }
}
