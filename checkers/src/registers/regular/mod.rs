//! Regular and safe registers (Lamport, *On interprocess communication*, 1986, part II), for any number of writers.
//!
//! Lamport assumes one writer. A read of a *regular* register returns the last value written before it, or one that is
//! being written concurrently. A *safe* register guarantees this only if no write is concurrent, and may return
//! anything otherwise. With many writers, "regular" here means *MWRegWeak* of Shao, Welch, Pierce and Lee, *Multiwriter
//! consistency conditions for shared memory registers*, SIAM J. Comput. 40(1), 2011: for each read separately, some
//! order of that read and all writes respects real time, and the read returns the value of the write just before it.
//! That holds if and only if the write it saw began before the read ended, and no other write falls entirely between
//! the two. Two reads may see two writes in different orders. With one writer, both definitions match Lamport's. A
//! linearizable register is regular, and a regular one is safe.
//!
//! A write with an unknown outcome never ends. A successful cas is a read and a write. If a value was written to a key
//! several times, a read may have seen any of those writes. Each key is one register.
//!
//! The check is one pass over the events: O(operations), except for values that were written several times.

#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::mem::discriminant;

use crate::checker::without_real_time;
use crate::entry::{CheckerEntry, Object, Order};
use crate::history::Quota;
use crate::history::Relation;
use crate::intern::FastBuild;
use crate::registers::{self, Describer, Kv, KvOp, NONE, Source};
use crate::{
    Anomaly, Budget, Checker, Count, Division, History, Properties, Sentence, Spent, Verdict, sentence,
};

/// The maximum number of anomalies that a verdict describes. Its counts include all of them.
const SHOWN: usize = 10;

/// The built-in checkers of this family.
pub(crate) const CHECKERS: &[CheckerEntry] = &[
    CheckerEntry {
        name: "regular-register",
        about: "a read returns the last value written, or one that is being written",
        order: Order::RealTime,
        on: Object::Single,
        build: |_| Box::new(LamportRegister::Regular),
    },
    CheckerEntry {
        name: "safe-register",
        about: "a read during which nothing is written returns the last value written",
        order: Order::RealTime,
        on: Object::Single,
        build: |_| Box::new(LamportRegister::Safe),
    },
];

/// Checks that each key is a regular or a safe register. See the [module](self) for the definitions.
///
/// ```
/// use squall_checkers::{Checker, History, LamportRegister, Op, Process, Type, Valid};
///
/// let by = |process, f, value| Op::new(f).process(Process::Client(process)).value(value);
/// let history: History = [
///     by(0, "write", 1),
///     by(0, "write", 1).kind(Type::Ok),
///     by(0, "write", 2),
///     by(1, "read", 2),
///     by(1, "read", 2).kind(Type::Ok),
///     by(1, "read", 1),
///     by(1, "read", 1).kind(Type::Ok),
///     by(0, "write", 2).kind(Type::Ok),
/// ]
/// .into_iter()
/// .collect();
/// // New, then old, while the write goes on: not linearizable, but regular.
/// assert_eq!(LamportRegister::Regular.check(&history).valid, Valid::True);
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LamportRegister {
    /// A read sees the last write before it, or one that overlaps it.
    Regular,
    /// A read that overlaps no write sees the last one before it.
    Safe,
}

impl Checker for LamportRegister {
    fn name(&self) -> &str {
        match self {
            LamportRegister::Regular => "regular-register",
            LamportRegister::Safe => "safe-register",
        }
    }

    fn properties(&self) -> Properties {
        Properties::default().divided(Division::Keys).spanning_parts(true)
    }

    fn judges_prefixes(&self) -> bool {
        true
    }

    fn check_within(&self, history: &History, budget: &Budget) -> Verdict {
        if let Some(unknown) = without_real_time(self.name(), history) {
            return unknown;
        }
        registers::judge(self, history, budget, |kv| {
            let misreads = Sweep::new(kv).misreads(*self, budget)?;
            let mut quota = Quota::new(SHOWN);
            let shown = misreads.iter().filter(|misread| quota.admits(discriminant(&misread.why)));
            let anomalies: Vec<Anomaly> = shown.map(|misread| misread.explain(kv)).collect();
            let reads = kv.ops.iter().filter(|op| op.read != NONE).count();
            let verdict = match anomalies.first() {
                None => Verdict::valid(self.name(), format!("{reads} reads of {} keys", kv.keys)),
                Some(first) => Verdict::invalid(self.name(), first.sentence.clone(), anomalies),
            };
            Ok(verdict
                .stat("reads", reads)
                .count(Count::Anomalies, misreads.len())
                .stat("steps", 2 * kv.ops.len()))
        })
    }
}

/// A read that no order explains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct BadRead {
    read: u32,
    why: Why,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Why {
    /// The value was never written.
    ThinAir,
    /// Only a failed operation, at this event, wrote the value.
    Aborted(u32),
    /// The write began after the read had ended.
    Future(u32),
    /// `newer` falls entirely between `write` (`None` for the initial value) and the read.
    Stale { newer: u32, write: Option<u32> },
}

/// The state of a key during the sweep.
#[derive(Clone, Copy)]
struct Key {
    /// Of the writes that have ended, the one that began last.
    last: u32,
    /// The number of writes in progress, and when the latest write began.
    open: u32,
    begun: u32,
}

/// The pass over the events.
struct Sweep<'a> {
    kv: &'a Kv<'a>,
    keys: Vec<Key>,
    /// For each read: the last write that had ended when the read began, and whether a write was in progress then.
    before: Vec<(u32, bool)>,
    /// Writes of versions that were written several times.
    several: HashMap<(u32, u32), Vec<KvOp>, FastBuild>,
}

impl<'a> Sweep<'a> {
    fn new(kv: &'a Kv) -> Sweep<'a> {
        let mut several: HashMap<(u32, u32), Vec<KvOp>, FastBuild> = HashMap::default();
        for op in kv.ops.iter().filter(|op| op.source == Source::Several) {
            several.entry((op.key, op.read)).or_default();
        }
        if !several.is_empty() {
            for op in kv.ops.iter().chain(&kv.unknown_writes).filter(|op| op.is_write()) {
                if let Some(writes) = several.get_mut(&(op.key, op.wrote)) {
                    writes.push(*op);
                }
            }
        }
        let key = Key { last: NONE, open: 0, begun: 0 };
        Sweep { kv, keys: vec![key; kv.keys], before: vec![(NONE, false); kv.ops.len()], several }
    }

    fn misreads(mut self, model: LamportRegister, budget: &Budget) -> Result<Vec<BadRead>, Spent> {
        let kv = self.kv;
        // For each event, twice the number of its operation, plus 1 for a completion. Unread writes with unknown
        // outcomes (`kv.unknown_writes`) are numbered after `kv.ops`.
        let _lease = budget.lease(kv.history.len() * 8 + self.before.len() * 8)?;
        let mut at = vec![u64::MAX; kv.history.len()];
        for (id, op) in kv.ops.iter().chain(&kv.unknown_writes).enumerate() {
            at[op.invoke as usize] = 2 * id as u64;
            if op.complete != NONE {
                at[op.complete as usize] = 2 * id as u64 + 1;
            }
        }
        let mut found = Vec::new();
        for (event, &code) in at.iter().enumerate() {
            if event % (1 << 16) == 0 {
                budget.ask()?;
            }
            if code == u64::MAX {
                continue;
            }
            let id = (code / 2) as usize;
            let op = match kv.ops.get(id) {
                Some(op) => op,
                None => &kv.unknown_writes[id - kv.ops.len()],
            };
            if code % 2 == 0 {
                self.begin(id, op);
            } else {
                found.extend(self.end(id, op, model));
            }
        }
        // A cas with an unknown outcome that took effect is a read that never ends. Only writes that ended before it
        // began count.
        for (id, op) in kv.ops.iter().enumerate().filter(|(_, op)| op.complete == NONE && op.read != NONE) {
            found.extend(self.judge(id, op, model, true));
        }
        Ok(found)
    }

    fn begin(&mut self, id: usize, op: &KvOp) {
        let key = &mut self.keys[op.key as usize];
        if let Some(before) = self.before.get_mut(id) {
            *before = (key.last, key.open > 0);
        }
        if op.is_write() {
            (key.open, key.begun) = (key.open + 1, op.invoke);
        }
    }

    fn end(&mut self, id: usize, op: &KvOp, model: LamportRegister) -> Option<BadRead> {
        let key = self.keys[op.key as usize];
        let misread = match op.read {
            NONE => None,
            _ => self.judge(id, op, model, key.begun > op.invoke),
        };
        if op.is_write() {
            let key = &mut self.keys[op.key as usize];
            key.open -= 1;
            if key.last == NONE || self.kv.ops[key.last as usize].invoke < op.invoke {
                key.last = id as u32;
            }
        }
        misread
    }

    /// Checks a read. `overlapped` is whether a write began while the read was pending.
    fn judge(&self, id: usize, op: &KvOp, model: LamportRegister, overlapped: bool) -> Option<BadRead> {
        let (last, open) = self.before[id];
        if model == LamportRegister::Safe && (overlapped || open) {
            return None;
        }
        let newer = self.kv.ops.get(last as usize);
        let old = |write: &KvOp| newer.is_some_and(|newer| write.complete < newer.invoke);
        let why = match op.source {
            Source::Nothing => None,
            Source::ThinAir => Some(Why::ThinAir),
            Source::Aborted(event) => Some(Why::Aborted(event)),
            Source::Initial => newer.map(|_| Why::Stale { newer: last, write: None }),
            Source::Write(write) => match &self.kv.ops[write as usize] {
                writer if writer.invoke > op.complete => Some(Why::Future(write)),
                writer if old(writer) => Some(Why::Stale { newer: last, write: Some(write) }),
                _ => None,
            },
            Source::Several => {
                let writes = &self.several[&(op.key, op.read)];
                let others =
                    writes.iter().filter(|write| write.invoke != op.invoke && write.invoke < op.complete);
                let initial = op.read == self.kv.registers.initial && newer.is_none();
                let fits = initial || others.clone().any(|write| !old(write));
                (!fits).then_some(Why::Stale { newer: last, write: None })
            }
        };
        why.map(|why| BadRead { read: id as u32, why })
    }
}

impl BadRead {
    fn explain(self, kv: &Kv) -> Anomaly {
        let describer = Describer { kv, within: None };
        let read = self.read;
        let did = describer.did_read(read);
        let (kind, sentence, ops) = match self.why {
            Why::ThinAir => ("thin-air-read", sentence!("{did}, a value that was never written"), vec![read]),
            Why::Aborted(_) => {
                ("aborted-read", sentence!("{did}, which only a failed operation wrote"), vec![read])
            }
            Why::Future(write) => (
                "future-read",
                sentence!("{did}, before the {} had begun", describer.name(write)),
                vec![read, write],
            ),
            Why::Stale { newer, write } => {
                let since = match write {
                    Some(write) => sentence!("after the {} had ended and ", describer.name(write)),
                    None => Sentence::default(),
                };
                let sentence = sentence!(
                    "{did}, although the {} began {since}ended before that read",
                    describer.name(newer)
                );
                let sentence = if write.is_none() {
                    sentence!("{did}, although the {} had ended before that read", describer.name(newer))
                } else {
                    sentence
                };
                ("stale-read", sentence, [Some(newer), write, Some(read)].into_iter().flatten().collect())
            }
        };
        // Include the write that each read saw. For a value that was written several times, include all of its writes.
        let mut ops = kv.with_sources(&ops);
        let saw = kv.ops[read as usize];
        if saw.source == Source::Several {
            let same =
                |op: &u32| (kv.ops[*op as usize].key, kv.ops[*op as usize].wrote) == (saw.key, saw.read);
            ops.extend((0..kv.ops.len() as u32).filter(same));
        }
        let mut anomaly = describer.anomaly(kind, read, sentence, &ops);
        match self.why {
            Why::Aborted(event) => anomaly.witness.insert(0, event as usize),
            Why::Future(write) => describer.reads_from(&mut anomaly, write, read),
            Why::Stale { newer, write } => {
                if let Some(write) = write {
                    describer.edge(&mut anomaly, write, newer, Relation::RealTime);
                    describer.reads_from(&mut anomaly, write, read);
                }
                describer.edge(&mut anomaly, newer, read, Relation::RealTime);
                anomaly.steps.push(sentence!(
                    "the {} ended before the {} began",
                    describer.name(newer),
                    describer.name(read)
                ));
            }
            Why::ThinAir => {}
        }
        anomaly.witness.sort_unstable();
        anomaly
    }
}
