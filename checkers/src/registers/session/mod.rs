//! The session guarantees of Terry, Demers, Petersen, Spreitzer, Theimer and Welch, *Session guarantees for weakly
//! consistent replicated data*, PDIS 1994, for key-value histories as [`causal`](crate::registers::causal) takes them:
//! sessions, outcomes and values that were written twice are treated in the same way.
//!
//! **Version order.** A history does not record the order in which the store applied its writes, so only the order that
//! follows from the sessions is used. For versions `u` and `v` of one key, `u ≺ v` (`v` is *newer*) if `u` is the
//! initial one, or a session wrote `u` and later `v`, or a session read `u` and later wrote `v` (a cas does both), and
//! so on transitively.
//!
//! **The checks**, for a session B that reads version `u` of key x:
//! - *read your writes*: B had not written a newer version of x.
//! - *monotonic reads*: B had not read a newer version of x.
//! - *monotonic writes*: no other session A had written a newer version of x and then a version, of any key, that B had
//!   read.
//! - *writes follow reads*: no other session A had read a newer version of x and then written a version, of any
//!   key, that B had read. Also, `≺` has no cycle.
//!
//! Each also requires that a value which is read was written.
//!
//! **No false alarms.** If all four guarantees hold, nothing is reported. In that case B's reads reflect everything
//! that B wrote or read before, and with each write everything that the writer's session had written or read before it,
//! in an order that all servers share and that contains `≺`. So the version of x that B reads is not older than any of
//! these. By the same argument, a causally consistent history (CC, and so CCv and CM) has no violation. A violation is
//! attributed to a guarantee by the operations that show it: two reads of one session count against monotonic reads,
//! even if the cause was two writes applied in the wrong order.

//! **Checking one guarantee.** A checker of a single guarantee reports the reads attributed to it, using the same `≺`,
//! which assumes all four. So it shows which guarantee is broken in a system that promises all four, not whether a
//! system that promises only one keeps it. A single guarantee is hard to refute from outside:
//! - With only monotonic writes, two reads of a session may go to two servers, one of which lacks a write that the
//!   other had. No history of single reads breaks it.
//! - With only read your writes, a server may apply two writes of the session in the wrong order, so a read of the
//!   first proves nothing.
//! - Writes follow reads alone shows up only as a cycle.
//!
//! The axioms of Viotti and Vukolić (*Consistency in non-transactional distributed storage systems*, ACM Computing
//! Surveys 49(1), 2016) agree: monotonic reads and read your writes constrain visibility, the other two only the order
//! of writes. For such a system, the conclusive finding is a read of the initial value after a write or a read of
//! another value.

mod find;
mod order;

#[cfg(test)]
mod tests;

use find::{Finder, How, Violation};

use crate::entry::{CheckerEntry, Object, Order};
use crate::history::Relation;
use crate::history::sentence::Mark::Detail;
use crate::registers::{self, Describer, Kv};
use crate::shrink::minimal;
use crate::{Anomaly, Budget, Checker, Count, Division, History, Properties, Sentence, Verdict, sentence};

/// The maximum number of anomalies that a verdict describes per guarantee.
const SHOWN: usize = 5;

/// The maximum size of a witness that is minimized operation by operation.
const TRIED: usize = 500;

/// The built-in checkers of this family.
pub(crate) const CHECKERS: &[CheckerEntry] = &[
    CheckerEntry {
        name: "session",
        about: "registers keep the four session guarantees",
        order: Order::Sessions,
        on: Object::Single,
        build: |_| Box::new(Session::default()),
    },
    CheckerEntry {
        name: "read-your-writes",
        about: "a session of registers reads nothing older than what it wrote",
        order: Order::Sessions,
        on: Object::Single,
        build: |_| Box::new(Session::new(&[Guarantee::ReadYourWrites])),
    },
    CheckerEntry {
        name: "monotonic-reads",
        about: "a session of registers reads nothing older than what it read",
        order: Order::Sessions,
        on: Object::Single,
        build: |_| Box::new(Session::new(&[Guarantee::MonotonicReads])),
    },
    CheckerEntry {
        name: "monotonic-writes",
        about: "a session that sees a write to a register also sees the writer's earlier writes",
        order: Order::Sessions,
        on: Object::Single,
        build: |_| Box::new(Session::new(&[Guarantee::MonotonicWrites])),
    },
    CheckerEntry {
        name: "writes-follow-reads",
        about: "a session that sees a write to a register also sees what the writer had read before",
        order: Order::Sessions,
        on: Object::Single,
        build: |_| Box::new(Session::new(&[Guarantee::WritesFollowReads])),
    },
];

/// A session guarantee.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Guarantee {
    /// A session reads nothing older than what it wrote.
    ReadYourWrites,
    /// A session reads nothing older than what it read.
    MonotonicReads,
    /// A session that sees a write also sees the writer's earlier writes.
    MonotonicWrites,
    /// A session that sees a write also sees everything that the writer had read before it.
    WritesFollowReads,
}

impl Guarantee {
    /// All four.
    pub const ALL: [Guarantee; 4] = [
        Guarantee::ReadYourWrites,
        Guarantee::MonotonicReads,
        Guarantee::MonotonicWrites,
        Guarantee::WritesFollowReads,
    ];

    /// Its name, as in anomalies and verdicts.
    pub fn name(self) -> &'static str {
        match self {
            Guarantee::ReadYourWrites => "read-your-writes",
            Guarantee::MonotonicReads => "monotonic-reads",
            Guarantee::MonotonicWrites => "monotonic-writes",
            Guarantee::WritesFollowReads => "writes-follow-reads",
        }
    }
}

/// Checks session guarantees; the verdict has a part for each. See the [module](self) for what exactly is checked.
///
/// For n operations in k sessions, a causally consistent history takes O(n k) time. Only keys that violate causal
/// consistency take longer.
///
/// ```
/// use squall_checkers::{Checker, Guarantee, History, Op, Session, Type, Valid};
///
/// let history: History = [
///     Op::new("write").value(1),
///     Op::new("write").value(1).kind(Type::Ok),
///     Op::new("read"),
///     Op::new("read").kind(Type::Ok),
/// ]
/// .into_iter()
/// .collect();
/// let verdict = Session::new(&[Guarantee::ReadYourWrites]).check(&history);
/// assert_eq!(verdict.valid, Valid::False);
/// ```
#[derive(Clone, Debug)]
pub struct Session {
    guarantees: Vec<Guarantee>,
}

impl Default for Session {
    fn default() -> Session {
        Session::new(&Guarantee::ALL)
    }
}

impl Session {
    /// A checker of these guarantees.
    pub fn new(guarantees: &[Guarantee]) -> Session {
        Session { guarantees: guarantees.to_vec() }
    }

    fn part(&self, guarantee: Guarantee, kv: &Kv, finder: &Finder, budget: &Budget) -> Verdict {
        let name = guarantee.name();
        let violations: Vec<&Violation> =
            finder.violations.iter().filter(|violation| violation.guarantee == guarantee).collect();
        let anomalies: Vec<Anomaly> = violations.iter().take(SHOWN).map(|v| explain(kv, v, budget)).collect();
        let verdict = match (anomalies.first(), &kv.ambiguous) {
            (Some(first), _) => {
                let summary = first.sentence.clone();
                Verdict::invalid(name, summary, anomalies)
            }
            (None, Some(reason)) => Verdict::unknown(name, reason.clone()),
            (None, None) => Verdict::valid(name, format!("{} sessions", kv.sessions())),
        };
        verdict.count(Count::Anomalies, violations.len())
    }
}

impl Checker for Session {
    fn name(&self) -> &str {
        match self.guarantees.as_slice() {
            [one] => one.name(),
            _ => "session",
        }
    }

    fn properties(&self) -> Properties {
        Properties::default().divided(Division::Keys).spanning_parts(true)
    }

    fn judges_live_prefixes(&self) -> bool {
        true
    }

    fn check_within(&self, history: &History, budget: &Budget) -> Verdict {
        registers::judge(self, history, budget, |kv| {
            let finder = Finder::run(kv, budget)?;
            let mut parts: Vec<Verdict> =
                self.guarantees.iter().map(|&g| self.part(g, kv, &finder, budget)).collect();
            parts.extend(
                Describer { kv, within: None }.unwritten_read().map(|read| Verdict::of("reads", vec![read])),
            );
            Ok(Verdict::compose(self.name(), parts).stat("steps", finder.work))
        })
    }
}

fn explain(kv: &Kv, violation: &Violation, budget: &Budget) -> Anomaly {
    let describer = Describer { kv, within: Some(kv.ops[violation.read as usize].key) };
    let (mut anomaly, ops) = match violation.how {
        How::Own { newer } => stale(&describer, violation, newer, None),
        How::Other { newer, write, reader } => stale(&describer, violation, newer, Some((write, reader))),
        How::Circle(ref circle) => circular(&describer, violation, circle),
    };
    let fails = |ops: &[u32]| {
        let cut = kv.cut(&kv.with_sources(ops));
        let same = |found: &Violation| found.guarantee == violation.guarantee;
        Finder::run(&cut, budget).is_ok_and(|finder| finder.violations.iter().any(same))
    };
    let mut ops = kv.with_sources(&ops);
    if ops.len() <= TRIED && fails(&ops) {
        ops = kv.with_sources(&minimal(&ops, fails));
    }
    anomaly.witness = ops.iter().map(|&op| describer.event(op)).collect();
    anomaly.witness.sort_unstable();
    anomaly
}

fn stale(
    describer: &Describer,
    violation: &Violation,
    newer: u32,
    seen: Option<(u32, u32)>,
) -> (Anomaly, Vec<u32>) {
    let Violation { guarantee, read, .. } = *violation;
    let (how, version, value) = match guarantee {
        Guarantee::ReadYourWrites | Guarantee::MonotonicWrites => {
            ("written", Some(newer), describer.wrote(newer))
        }
        Guarantee::MonotonicReads | Guarantee::WritesFollowReads => {
            ("read", describer.kv.source(newer), describer.read(newer))
        }
    };
    let sentence = match seen {
        None => sentence!("{} after it had {how} {value}, which is newer", describer.did_read(read)),
        Some((write, _)) => sentence!(
            "{} after it had seen the {}, which had {how} {value}, a newer one, before that",
            describer.did_read(read),
            describer.name(write)
        ),
    };
    let old = describer.kv.source(read);
    let mut witness = vec![newer, read];
    witness.extend(seen.iter().flat_map(|&(write, reader)| [write, reader]));
    witness.extend(old.into_iter().chain(version));
    let mut anomaly = describer.anomaly(guarantee.name(), read, sentence, &witness);
    if let (Some(old), Some(version)) = (old, version) {
        describer.causal(&mut anomaly, old, version);
        witness.extend(describer.path(old, version).iter().map(|&(op, _)| op));
    }
    let mut way = vec![(newer, read, Relation::Session)];
    if let Some((write, reader)) = seen {
        way = vec![
            (newer, write, Relation::Session),
            (write, reader, Relation::ReadsFrom),
            (reader, read, Relation::Session),
        ];
    }
    way.extend(old.map(|old| (old, read, Relation::ReadsFrom)));
    add(describer, &mut anomaly, &way);
    (anomaly, witness)
}

fn circular(describer: &Describer, violation: &Violation, circle: &[(u32, u32)]) -> (Anomaly, Vec<u32>) {
    let mut edges = Vec::new();
    for (at, &(read, write)) in circle.iter().enumerate() {
        let (next, _) = circle[(at + 1) % circle.len()];
        edges.push((write, read, Relation::ReadsFrom));
        edges.extend((next != write).then_some((next, write, Relation::Session)));
    }
    let names: Vec<Sentence> = edges.iter().map(|&(_, to, _)| describer.name(to)).collect();
    let sentence = sentence!(
        "versions of one key were written in a cyclic order{Detail}{}",
        Sentence::join(&names, "; ")
    );
    let witness: Vec<u32> = edges.iter().flat_map(|&(from, to, _)| [from, to]).collect();
    let mut anomaly = describer.anomaly(violation.guarantee.name(), violation.read, sentence, &witness);
    add(describer, &mut anomaly, &edges);
    (anomaly, witness)
}

fn add(describer: &Describer, anomaly: &mut Anomaly, edges: &[(u32, u32, Relation)]) {
    anomaly
        .edges
        .extend(edges.iter().map(|&(from, to, kind)| kind.edge(describer.event(from), describer.event(to))));
}
