//! Orders the writers of each key where the known graph does not: a search with clause learning that keeps the graph
//! acyclic.
//!
//! A literal orders two transactions that wrote a common key: the first precedes the second, and so do the readers of
//! the first's versions. The search maintains an order of all events ([`Order`]) that respects all edges so far, and
//! looks for a version that is overwritten before it is read. Only such a pair of writers becomes a variable. So a
//! history that its recorded order explains needs no decisions, and the pairs are never enumerated.
//!
//! Each cycle yields a clause that forbids the combination of its literals. Conflicts are analysed to the first unique
//! implication point (Marques-Silva and Sakallah, *GRASP*, 1996), and each clause has two watched literals (Moskewicz
//! et al., *Chaff*, 2001).

mod violations;

use std::collections::{HashMap, HashSet, VecDeque};

use super::PolygraphModel;
use super::known::{Known, Layout};
use super::order::Order;
use super::problem::Problem;
use crate::intern::FastBuild;
use crate::transactions::txn::NONE;
use crate::{Budget, Lease, Spent};

/// An edge whose tag has this bit was added for a literal.
pub(super) const LITERAL: u32 = 1 << 31;
/// An edge whose tag has this bit comes from a read of a version that the edge's target is known to have overwritten.
/// Tags with neither bit refer to edges of the known graph.
pub(super) const READ: u32 = 1 << 30;

/// The number of edges between two budget checks.
const CHECK_INTERVAL: u32 = 1 << 14;

/// The edges of a cycle, as `(from, to, tag)`.
pub(super) type Cycle = Vec<(u32, u32, u32)>;

/// How a search ended.
#[derive(Debug)]
pub(super) enum Found {
    /// This order of all nodes explains every read.
    Order,
    /// There is no order. Each of these cycles rules out some choices, and together they rule out all.
    Nothing(Vec<Cycle>),
    /// The cap on steps was reached.
    Capped,
}

pub(super) struct Solver<'a> {
    known: &'a Known<'a>,
    problem: &'a Problem,
    layout: Layout,
    order: Order,
    /// The versions of each key that has several writers, in commit order as of the last check.
    contended: Vec<Vec<u32>>,
    /// The queue of keys to check, and whether each key is in it.
    open: VecDeque<u32>,
    is_open: Vec<bool>,
    /// The key being checked, and the position reached.
    current: Option<(u32, usize)>,
    numbers: HashMap<(u32, u32), u32, FastBuild>,
    /// The two transactions of each variable, ascending.
    pairs: Vec<(u32, u32)>,
    values: Vec<Option<bool>>,
    levels: Vec<u32>,
    reasons: Vec<u32>,
    trail: Vec<u32>,
    head: usize,
    /// For each decision level, the lengths of the trail and of the order's edge list when the level began.
    marks: Vec<(usize, usize)>,
    clauses: Vec<Vec<u32>>,
    /// For each literal the clauses that watch it.
    watches: Vec<Vec<u32>>,
    cycles: Vec<Cycle>,
    /// The memory of `clauses` and `cycles`.
    learned_bytes: usize,
    pub(super) decisions: u64,
    steps: u64,
}

impl<'a> Solver<'a> {
    /// Creates a search that starts from an acyclic known graph.
    pub(super) fn new(known: &'a Known<'a>, budget: &Budget) -> Result<Solver<'a>, Spent> {
        let problem = known.problem;
        let mut order = Order::new(&known.order);
        for (tag, edge) in (0u32..).zip(&known.edges) {
            if tag.is_multiple_of(CHECK_INTERVAL) {
                budget.ask()?;
            }
            order.insert(edge.from, edge.to, tag).expect("the known graph has no cycle");
        }
        // A lane holds one session's writes to a key, and the initial version has its own. A key that only one session
        // writes matters only under parallel snapshot isolation, where the order of writes is not an order of all
        // events.
        let few = if known.model == PolygraphModel::ParallelSnapshotIsolation { 1 } else { 2 };
        let written = &problem.written;
        let contended = written.keys.iter().map(|lanes| {
            let versions = lanes.iter().filter(|_| lanes.len() > few).flat_map(|lane| lane.versions.clone());
            let mut versions: Vec<u32> = versions.map(|at| written.versions[at as usize]).collect();
            let commit = |version: u32| known.layout.commit(problem.versions[version as usize].txn);
            versions.sort_by_cached_key(|&version| order.place(commit(version)));
            versions
        });
        let contended: Vec<Vec<u32>> = contended.collect();
        budget.ask()?;
        Ok(Solver {
            known,
            problem,
            layout: known.layout,
            order,
            open: (0..contended.len() as u32).collect(),
            is_open: vec![true; contended.len()],
            current: None,
            contended,
            numbers: HashMap::default(),
            pairs: Vec::new(),
            values: Vec::new(),
            levels: Vec::new(),
            reasons: Vec::new(),
            trail: Vec::new(),
            head: 0,
            marks: Vec::new(),
            clauses: Vec::new(),
            watches: Vec::new(),
            cycles: Vec::new(),
            learned_bytes: 0,
            decisions: 0,
            steps: 0,
        })
    }

    /// The initial memory use of a search on this graph, in bytes.
    pub(super) fn bytes(known: &Known) -> usize {
        Order::bytes(known.nodes(), known.edges.len()) + 4 * known.problem.versions.len()
    }

    /// The steps so far: edges and literals examined.
    pub(super) fn steps(&self) -> u64 {
        self.steps + self.order.steps
    }

    fn parallel(&self) -> bool {
        self.known.model == PolygraphModel::ParallelSnapshotIsolation
    }

    /// Searches until there is an answer, or for `cap` steps.
    pub(super) fn search(&mut self, cap: u64, budget: &Budget, lease: &mut Lease) -> Result<Found, Spent> {
        let base = Solver::bytes(self.known);
        let stop = self.steps().saturating_add(cap);
        let mut rounds = 0u64;
        loop {
            if rounds.is_multiple_of(16) {
                budget.ask()?;
                lease.resize(base + self.grown())?;
            }
            rounds += 1;
            if let Some(conflict) = self.propagate() {
                if !self.learn(conflict) {
                    return Ok(Found::Nothing(std::mem::take(&mut self.cycles)));
                }
                continue;
            }
            if self.steps() > stop {
                return Ok(Found::Capped);
            }
            if let Some((a, b)) = self.violation() {
                self.decide(a, b);
                continue;
            }
            let torn = if self.parallel() { self.torn() } else { Vec::new() };
            if torn.is_empty() {
                return Ok(Found::Order);
            }
            if !self.learn_all(torn) {
                return Ok(Found::Nothing(std::mem::take(&mut self.cycles)));
            }
        }
    }

    /// The bytes used beyond the initial memory.
    fn grown(&self) -> usize {
        80 * self.pairs.len() + self.learned_bytes + 40 * (self.order.edges() - self.known.edges.len())
    }

    /// The literal that `a` comes before `b`.
    fn literal(&mut self, a: u32, b: u32) -> u32 {
        let pair = (a.min(b), a.max(b));
        let next = self.pairs.len() as u32;
        let var = *self.numbers.entry(pair).or_insert(next);
        if var == next {
            self.pairs.push(pair);
            self.values.push(None);
            self.levels.push(0);
            self.reasons.push(NONE);
            self.watches.extend([Vec::new(), Vec::new()]);
        }
        2 * var + u32::from(a > b)
    }

    /// The earlier and the later transaction of a literal.
    pub(super) fn pair(&self, literal: u32) -> (u32, u32) {
        let (a, b) = self.pairs[(literal / 2) as usize];
        if literal.is_multiple_of(2) { (a, b) } else { (b, a) }
    }

    fn value(&self, literal: u32) -> Option<bool> {
        self.values[(literal / 2) as usize].map(|value| value == (literal.is_multiple_of(2)))
    }

    fn undecided(&self, (a, b): (u32, u32)) -> bool {
        let var = self.numbers.get(&(a.min(b), a.max(b)));
        var.is_none_or(|&var| self.values[var as usize].is_none())
    }

    fn level(&self) -> u32 {
        self.marks.len() as u32
    }

    /// Makes a decision: assumes that the two transactions commit in their current order.
    fn decide(&mut self, a: u32, b: u32) {
        let place = |txn| self.order.place(self.layout.commit(txn));
        let (first, second) = if place(a) < place(b) { (a, b) } else { (b, a) };
        let literal = self.literal(first, second);
        self.marks.push((self.trail.len(), self.order.edges()));
        self.decisions += 1;
        self.assign(literal, NONE);
    }

    fn assign(&mut self, literal: u32, reason: u32) {
        let var = (literal / 2) as usize;
        self.values[var] = Some(literal.is_multiple_of(2));
        self.levels[var] = self.level();
        self.reasons[var] = reason;
        self.trail.push(literal);
    }

    fn backtrack(&mut self, level: u32) {
        if self.level() <= level {
            return;
        }
        let (trail, edges) = self.marks[level as usize];
        for at in trail..self.trail.len() {
            let literal = self.trail[at];
            self.values[(literal / 2) as usize] = None;
            if self.parallel() {
                self.touch(self.pair(literal).0);
            }
        }
        self.trail.truncate(trail);
        self.order.shrink(edges);
        self.head = trail;
        self.marks.truncate(level as usize);
    }

    /// Adds the edges of all assigned literals and performs unit propagation. Returns a falsified clause if there is a
    /// conflict.
    fn propagate(&mut self) -> Option<Vec<u32>> {
        while let Some(&literal) = self.trail.get(self.head) {
            self.head += 1;
            if let Err(cycle) = self.enact(literal) {
                return Some(self.rule_out(cycle));
            }
            if let Some(conflict) = self.watch(literal ^ 1) {
                return Some(conflict);
            }
        }
        None
    }

    /// Adds the edges that a literal implies.
    fn enact(&mut self, literal: u32) -> Result<(), Cycle> {
        let (a, b) = self.pair(literal);
        let (layout, problem, tag) = (self.layout, self.problem, literal | LITERAL);
        self.order.insert(layout.commit(a), self.known.model.written(layout, b), tag)?;
        if self.parallel() {
            return Ok(());
        }
        for (version, _) in problem.common(a, b) {
            for &read in problem.readers(version) {
                let reader = problem.reads[read as usize].txn;
                if reader != b {
                    self.order.insert(layout.begin(reader), layout.commit(b), tag)?;
                }
            }
        }
        Ok(())
    }

    /// Goes through the clauses that watch a literal which has become false.
    fn watch(&mut self, gone: u32) -> Option<Vec<u32>> {
        let mut watching = std::mem::take(&mut self.watches[gone as usize]);
        let mut conflict = None;
        let mut at = 0;
        while at < watching.len() && conflict.is_none() {
            let number = watching[at];
            self.steps += 1;
            let mut clause = std::mem::take(&mut self.clauses[number as usize]);
            if clause[0] == gone {
                clause.swap(0, 1);
            }
            let free = match self.value(clause[0]) {
                Some(true) => None,
                _ => (2..clause.len()).find(|&i| self.value(clause[i]) != Some(false)),
            };
            if let Some(free) = free {
                clause.swap(1, free);
                self.watches[clause[1] as usize].push(number);
                watching.swap_remove(at);
            } else {
                at += 1;
                match self.value(clause[0]) {
                    Some(true) => {}
                    Some(false) => conflict = Some(clause.clone()),
                    None => self.assign(clause[0], number),
                }
            }
            self.clauses[number as usize] = clause;
        }
        self.watches[gone as usize] = watching;
        conflict
    }

    /// Learns a clause from a conflict and backjumps. Returns `false` if the conflict is at level 0, so that there is
    /// no solution.
    fn learn(&mut self, conflict: Vec<u32>) -> bool {
        let level_of = |solver: &Solver, literal: &u32| solver.levels[(literal / 2) as usize];
        let level = conflict.iter().map(|literal| level_of(self, literal)).max().unwrap_or(0);
        if level == 0 {
            return false;
        }
        self.backtrack(level);
        let (mut learned, mut seen) = (vec![NONE], HashSet::<u32, FastBuild>::default());
        let (mut open, mut at, mut clause) = (0, self.trail.len(), conflict);
        loop {
            for &literal in &clause {
                let var = (literal / 2) as usize;
                if seen.insert(literal / 2) && self.levels[var] > 0 {
                    if self.levels[var] == level { open += 1 } else { learned.push(literal) }
                }
            }
            self.steps += clause.len() as u64;
            let literal = loop {
                at -= 1;
                let literal = self.trail[at];
                if seen.contains(&(literal / 2)) {
                    break literal;
                }
            };
            open -= 1;
            if open == 0 {
                learned[0] = literal ^ 1;
                break;
            }
            clause = self.clauses[self.reasons[(literal / 2) as usize] as usize].clone();
        }
        let next = (1..learned.len()).max_by_key(|&at| level_of(self, &learned[at]));
        let back = next.map_or(0, |at| level_of(self, &learned[at]));
        if let Some(at) = next {
            learned.swap(1, at);
        }
        self.backtrack(back);
        let literal = learned[0];
        let reason = self.keep(learned);
        self.assign(literal, reason);
        true
    }

    /// Stores a clause and watches its first two literals. Returns its index, or `NONE` for a unit clause.
    fn keep(&mut self, clause: Vec<u32>) -> u32 {
        if clause.len() < 2 {
            return NONE;
        }
        let number = self.clauses.len() as u32;
        self.watches[clause[0] as usize].push(number);
        self.watches[clause[1] as usize].push(number);
        self.learned_bytes += 40 + 4 * clause.capacity();
        self.clauses.push(clause);
        number
    }

    /// Keeps a cycle for the explanation, and returns the clause that forbids it.
    fn rule_out(&mut self, cycle: Cycle) -> Vec<u32> {
        let clause = clause(&cycle);
        self.learned_bytes += 12 * cycle.capacity();
        self.cycles.push(cycle);
        clause
    }

    /// Restarts with all of these cycles ruled out. Returns `false` if no solution remains.
    fn learn_all(&mut self, cycles: Vec<Cycle>) -> bool {
        self.backtrack(0);
        for cycle in cycles {
            let mut clause = self.rule_out(cycle);
            if clause.iter().any(|&literal| self.value(literal) == Some(true)) {
                continue;
            }
            clause.retain(|&literal| self.value(literal).is_none());
            let Some(&first) = clause.first() else { return false };
            let alone = clause.len() == 1;
            self.keep(clause);
            if alone {
                self.assign(first, NONE);
            }
        }
        true
    }
}

/// The clause that forbids a cycle: at least one of its literals is false.
fn clause(cycle: &Cycle) -> Vec<u32> {
    let literals = cycle.iter().filter(|edge| edge.2 & LITERAL != 0);
    let mut clause: Vec<u32> = literals.map(|edge| (edge.2 & !LITERAL) ^ 1).collect();
    clause.sort_unstable();
    clause.dedup();
    clause
}
