//! Describes the anomaly of transactions that have no valid order.

use super::PolygraphModel;
use super::core;
use super::known::{Known, Why};
use super::problem::{INIT, Problem};
use super::solver::{Cycle, Found, LITERAL, READ, Solver};
use super::witness::Witness;
use crate::history::Relation;
use crate::history::sentence::Mark::Detail;
use crate::transactions::txn::{Describer, NONE, title};
use crate::{Anomaly, Budget, Sentence, sentence};

/// The maximum numbers of cases and of reasons that a proof shows.
const CASES: usize = 6;
const REASONS: usize = 40;

/// A dependency edge: one transaction must precede another.
#[derive(Clone, Debug)]
struct Arrow {
    from: u32,
    to: u32,
    kind: Relation,
    key: u32,
    text: Sentence,
}

/// The anomaly for a witness whose transactions have no valid order.
pub(super) fn disorder(
    describer: &Describer,
    problem: &Problem,
    model: PolygraphModel,
    witness: &Witness,
    budget: &Budget,
) -> Anomaly {
    let Ok(part) = problem.only(&witness.txns, budget) else {
        let ids: Vec<u32> = witness.txns.iter().map(|&txn| problem.entries[txn as usize].id).collect();
        return describer.anomaly("no-version-order", NONE, unexplained(ids.len()), &ids);
    };
    let proof = Proof { describer, problem: &part, model };
    let (kind, sentence, arrows, steps) =
        proof.lost_update().or_else(|| proof.find(budget)).unwrap_or_else(|| {
            ("no-version-order".to_owned(), unexplained(part.len() - 1), Vec::new(), Vec::new())
        });
    let ids: Vec<u32> = part.entries.iter().map(|entry| entry.id).filter(|&id| id != NONE).collect();
    let key = arrows.iter().map(|arrow| arrow.key).find(|&key| key != NONE).unwrap_or(NONE);
    let name = if key == NONE { NONE } else { part.names[key as usize] };
    let mut anomaly = describer.anomaly(&kind, name, sentence, &ids);
    anomaly.steps = steps;
    if !witness.minimal {
        anomaly.steps.push(sentence!("the budget ran out before the witness was fully minimized"));
    }
    anomaly.edges = arrows
        .iter()
        .map(|arrow| {
            let from = describer.event(part.entries[arrow.from as usize].id);
            let to = describer.event(part.entries[arrow.to as usize].id);
            arrow.kind.edge(from, to)
        })
        .collect();
    anomaly
}

fn unexplained(txns: usize) -> Sentence {
    sentence!("{txns} transactions have no order that explains their reads")
}

/// The texts of these edges in one sentence.
fn chain(arrows: &[Arrow]) -> Sentence {
    Sentence::join(arrows.iter().map(|arrow| &arrow.text), "; ")
}

/// The kind of an anomaly, its sentence, its edges and its steps.
type Explanation = (String, Sentence, Vec<Arrow>, Vec<Sentence>);

/// Builds the proof that a small set of transactions has no valid order.
struct Proof<'a> {
    describer: &'a Describer<'a>,
    problem: &'a Problem,
    model: PolygraphModel,
}

impl Proof<'_> {
    /// Looks for a lost update: two transactions that read the same version and both overwrote it.
    fn lost_update(&self) -> Option<Explanation> {
        if self.model == PolygraphModel::PrefixConsistency {
            return None;
        }
        let problem = self.problem;
        let updates: Vec<(u32, u32)> = (0u32..)
            .zip(&problem.reads)
            .filter(|(_, read)| {
                problem.version(read.txn, problem.versions[read.version as usize].key).is_some()
            })
            .map(|(at, _)| at)
            .map(|at| (problem.reads[at as usize].version, at))
            .collect();
        let mut pairs = updates.iter().flat_map(|a| updates.iter().map(move |b| (a, b)));
        let (&(version, a), &(_, b)) = pairs.find(|(a, b)| a.0 == b.0 && a.1 < b.1)?;
        let [a, b] = [a, b].map(|read| problem.reads[read as usize].txn);
        let sentence = sentence!(
            "{} and {} both read {}, and both overwrote it{Detail}one of the two updates is lost",
            self.name(a),
            self.name(b),
            self.version(version)
        );
        let arrows = vec![self.anti_dependency(a, b, version), self.anti_dependency(b, a, version)];
        let steps = arrows.iter().map(|arrow| arrow.text.clone()).collect();
        Some(("lost-update".to_owned(), sentence, arrows, steps))
    }

    /// A proof by a cycle of known edges, or else by case analysis.
    fn find(&self, budget: &Budget) -> Option<Explanation> {
        let mut known = Known::new(self.problem, self.model, budget).ok()?;
        if !known.grow(budget).ok()? {
            return Some(self.by_cycle(&known, &core::plainest(&known)));
        }
        let mut lease = budget.lease(Solver::bytes(&known)).ok()?;
        let mut solver = Solver::new(&known, budget).ok()?;
        match solver.search(u64::MAX, budget, &mut lease).ok()? {
            Found::Nothing(cycles) => Some(self.by_cases(&known, &solver, &cycles)),
            _ => None,
        }
    }

    fn by_cycle(&self, known: &Known, cycle: &Cycle) -> Explanation {
        let cycle = self.unrolled(known, cycle);
        let arrows = self.arrows(known, &cycle, &|_| unreachable!("nothing is assumed"));
        let kind = class(&arrows, |txn| !self.problem.entries[txn as usize].writes.is_empty());

        let sentence =
            sentence!("{}{Detail}{}; no order satisfies all of this", title(&kind), chain(&arrows));
        let mut steps: Vec<Sentence> = arrows.iter().map(|arrow| arrow.text.clone()).collect();
        steps.extend(self.reasons(known, cycle));
        (kind, sentence, arrows, steps)
    }

    fn by_cases(&self, known: &Known, solver: &Solver, cycles: &[Cycle]) -> Explanation {
        let mut keys: Vec<u32> = Vec::new();
        let mut steps = Vec::new();
        for cycle in cycles.iter().take(CASES) {
            let mut literals: Vec<u32> =
                cycle.iter().filter(|edge| edge.2 & LITERAL != 0).map(|edge| edge.2 & !LITERAL).collect();
            literals.sort_unstable();
            literals.dedup();
            let assumed: Vec<Sentence> = literals
                .iter()
                .map(|&literal| {
                    let (a, b) = solver.pair(literal);
                    let key = self.problem.common(a, b).next().map(|(version, _)| version);
                    let key = key.map_or(NONE, |version| self.problem.versions[version as usize].key);
                    keys.push(key);
                    sentence!("{} wrote {} before {}", self.name(a), self.object(key), self.name(b))
                })
                .collect();
            let arrows = self.arrows(known, cycle, &|literal| solver.pair(literal));
            steps.push(sentence!("if {}: {}", Sentence::join(&assumed, " and "), chain(&arrows)));
        }
        if cycles.len() > CASES {
            steps.push(sentence!("and likewise for {} more cases", cycles.len() - CASES));
        }
        let first = cycles
            .first()
            .map(|cycle| self.arrows(known, cycle, &|literal| solver.pair(literal)))
            .unwrap_or_default();
        steps.extend(self.reasons(known, cycles.iter().take(CASES).flatten().copied().collect()));
        keys.sort_unstable();
        keys.dedup();
        let names: Vec<Sentence> = keys.iter().map(|&key| self.object(key)).collect();
        let sentence = sentence!(
            "no order of the versions of {} explains what {} transactions read{Detail}{}",
            Sentence::join(&names, " and "),
            self.problem.len() - 1,
            steps.first().cloned().unwrap_or_default()
        );
        ("no-version-order".to_owned(), sentence, first, steps)
    }

    /// Rewrites a cycle so that it avoids the initial transaction and, in models where anti-dependencies are not edges,
    /// shows one. An edge that points back to the writer of a read's version, because another writer preceded the read,
    /// is replaced by an anti-dependency from the read to that other writer.
    fn unrolled(&self, known: &Known, cycle: &Cycle) -> Cycle {
        let mut found = Vec::new();
        for &(_, _, tag) in cycle {
            if let Why::Overwritten(read) = known.edges[tag as usize].why {
                found.push((tag, read));
            }
        }
        let one = match found.as_slice() {
            [one] if self.model == PolygraphModel::ParallelSnapshotIsolation => Some(one),
            _ => found.iter().find(|&&(tag, _)| known.layout.txn(known.edges[tag as usize].to) == Some(INIT)),
        };
        let Some(&(tag, read)) = one else { return cycle.clone() };
        let begin = known.layout.begin(self.problem.reads[read as usize].txn);
        let writer = known.edges[tag as usize].from;
        let mut cycle = core::path(known, writer, begin, tag);
        cycle.push((begin, writer, READ | read));
        cycle
    }

    /// The edges of a cycle, as edges between transactions. `pair` gives the two transactions of an assumption.
    fn arrows(&self, known: &Known, cycle: &Cycle, pair: &dyn Fn(u32) -> (u32, u32)) -> Vec<Arrow> {
        let mut arrows: Vec<Arrow> = Vec::new();
        let mut late: Option<u32> = None;
        // Rotate the cycle so that it starts at a transaction, not at an auxiliary node.
        let start = cycle.iter().position(|edge| known.layout.txn(edge.0).is_some()).unwrap_or(0);
        for &(from, to, tag) in cycle.iter().cycle().skip(start).take(cycle.len()) {
            let from = late.take().or_else(|| known.layout.txn(from)).unwrap_or(INIT);
            let Some(to_txn) = known.layout.txn(to) else {
                late = Some(from);
                continue;
            };
            if from != to_txn {
                arrows.push(self.arrow(known, from, to_txn, tag, pair));
            }
        }
        arrows
    }

    fn arrow(&self, known: &Known, from: u32, to: u32, tag: u32, pair: &dyn Fn(u32) -> (u32, u32)) -> Arrow {
        let a = self.name(from);
        let b = self.name(to);
        if tag & LITERAL != 0 {
            let (first, second) = pair(tag & !LITERAL);
            let mut common = self.problem.common(first, second).map(|(version, _)| version);
            if first == from {
                let key = common.next().map_or(NONE, |version| self.key_of(version));
                let text = sentence!("{a} wrote {} before {b}", self.object(key));
                return Arrow { from, to, kind: Relation::Ww, key, text };
            }
            for version in common {
                if self.problem.readers(version).iter().any(|&read| self.reader(read) == from) {
                    return self.anti_dependency(from, to, version);
                }
            }
            let text = sentence!("{a} read before {b} wrote");
            return Arrow { from, to, kind: Relation::Rw, key: NONE, text };
        }
        if tag & READ != 0 {
            return self.anti_dependency(from, to, self.version_of(tag & !READ));
        }
        let (kind, key, text) = match known.edges[tag as usize].why {
            Why::Read(read) => {
                let version = self.version_of(read);
                let text = sentence!("{b} read {}, which {a} wrote", self.version(version));
                (Relation::Wr, self.key_of(version), text)
            }
            Why::Overwritten(read) => {
                let version = self.version_of(read);
                let key = self.key_of(version);
                let reader = self.name(self.reader(read));
                let text = sentence!(
                    "{a} wrote {} before {b}, for {reader} read {} after it",
                    self.object(key),
                    self.version(version)
                );
                (Relation::Ww, key, text)
            }
            Why::Unread(read) => return self.anti_dependency(from, to, self.version_of(read)),
            Why::Overlap(version) => {
                let key = self.key_of(version);
                let text =
                    sentence!("{a} wrote {} before {b}, for it began before {b} committed", self.object(key));
                (Relation::Ww, key, text)
            }
            Why::RealTime | Why::Link => {
                (Relation::RealTime, NONE, sentence!("{a} had completed before {b} began"))
            }
            Why::Own | Why::Session => {
                (Relation::Session, NONE, sentence!("{a} came before {b} in the same process"))
            }
        };
        Arrow { from, to, kind, key, text }
    }

    /// The edge from a reader of `version` to a transaction that overwrote it.
    fn anti_dependency(&self, from: u32, to: u32, version: u32) -> Arrow {
        let reader = self.name(from);
        let writer = self.name(to);
        let text = sentence!("{reader} read {}, which {writer} overwrote", self.version(version));
        Arrow { from, to, kind: Relation::Rw, key: self.key_of(version), text }
    }

    /// Explains each inferred edge by the path that implies it, recursively.
    fn reasons(&self, known: &Known, mut open: Cycle) -> Vec<Sentence> {
        let mut told: Vec<Sentence> = Vec::new();
        let mut seen: Cycle = Vec::new();
        while let Some(edge) = open.pop() {
            if told.len() >= REASONS || seen.contains(&edge) {
                continue;
            }
            seen.push(edge);
            let Some((from, to, before)) = core::ground(known, edge) else { continue };
            let path = core::path(known, from, to, before);
            let arrows = self.arrows(known, &path, &|_| unreachable!("nothing is assumed"));
            if !arrows.is_empty() && !arrows.iter().any(|arrow| arrow.from == INIT || arrow.to == INIT) {
                let [from, to] = [from, to].map(|node| known.layout.txn(node).unwrap_or(INIT));
                told.push(sentence!(
                    "{} comes before {}: {}",
                    self.name(from),
                    self.name(to),
                    chain(&arrows)
                ));
            }
            open.extend(path);
        }
        told
    }

    fn reader(&self, read: u32) -> u32 {
        self.problem.reads[read as usize].txn
    }

    fn version_of(&self, read: u32) -> u32 {
        self.problem.reads[read as usize].version
    }

    fn key_of(&self, version: u32) -> u32 {
        self.problem.versions[version as usize].key
    }

    fn name(&self, txn: u32) -> Sentence {
        match self.problem.entries[txn as usize].id {
            NONE => sentence!("the initial state"),
            id => self.describer.name(id),
        }
    }

    fn object(&self, key: u32) -> Sentence {
        let name = self.problem.names.get(key as usize);
        name.map_or_else(|| sentence!("a key"), |&name| self.describer.txns.object(name))
    }

    /// Describes a version, such as `7 of key 2` or `the initial value of key 2`.
    fn version(&self, version: u32) -> Sentence {
        let version = self.problem.versions[version as usize];
        let id = self.problem.entries[version.txn as usize].id;
        let last = match id {
            NONE => None,
            id => self.describer.txns.written(id, self.problem.names[version.key as usize]).last(),
        };
        match last {
            Some(element) => self.describer.element(element),
            None => sentence!("the initial value of {}", self.object(version.key)),
        }
    }
}

/// Names a cycle after the kinds of its edges, as Elle does, or after its shape if that has a standard name.
fn class(arrows: &[Arrow], writes: impl Fn(u32) -> bool) -> String {
    let kinds: Vec<Relation> = arrows.iter().map(|arrow| arrow.kind).collect();
    let fork = [
        [Relation::Wr, Relation::Rw, Relation::Wr, Relation::Rw],
        [Relation::Rw, Relation::Wr, Relation::Rw, Relation::Wr],
    ];
    if kinds == [Relation::Rw, Relation::Rw] && arrows.iter().all(|arrow| writes(arrow.from)) {
        return "write-skew".to_owned();
    }
    if fork.iter().any(|fork| kinds == fork) {
        return "long-fork".to_owned();
    }
    let anti_dependencies = kinds.iter().filter(|&&kind| kind == Relation::Rw).count();
    let adjacent =
        (0..kinds.len()).any(|at| kinds[at] == Relation::Rw && kinds[(at + 1) % kinds.len()] == Relation::Rw);
    let class = match anti_dependencies {
        0 if kinds.contains(&Relation::Wr) => "G1c",
        0 => "G0",
        1 => "G-single",
        _ if adjacent => "G2-item",
        _ => "G-nonadjacent",
    };
    let suffix = if kinds.contains(&Relation::RealTime) {
        "-realtime"
    } else if kinds.contains(&Relation::Session) {
        "-process"
    } else {
        ""
    };
    format!("{class}{suffix}")
}
