//! Finds the linearizable prefix of a register whose values, with few exceptions, are set once. See [`clusters`] and
//! [`sharing`](super::sharing).

use std::collections::{BTreeMap, HashMap};

use super::clusters::{self, BYTES_PER_CLUSTER, Cluster, NONE};
use super::meter::Limit;
use super::problem::{NEVER, Problem, Step};
use super::sharing::{Shared, Ways};
use crate::Budget;
use crate::intern::FastBuild;
use crate::model::{RegisterOp, Symbol};

/// The reads, writes and compare-and-sets of a register in which nearly every setter sets a unique value.
pub(crate) struct UniqueWrites {
    ops: Vec<Role>,
    /// How many clusters there are.
    values: usize,
    /// The possible assignments of reads to the setters of repeated values.
    ways: Ways,
}

/// The maximum number of setters that may repeat an earlier value.
const AGAIN_MAX: usize = 8;

/// The role of an entry, with the numbers of its clusters.
#[derive(Clone, Copy, Debug)]
enum Role {
    Read(u32),
    /// The cluster that the entry sets, and the cluster that it replaces.
    Set(u32, u32),
}

impl UniqueWrites {
    /// Converts the problem; `None` unless it consists of reads and nearly unique setters.
    pub(crate) fn new(problem: &Problem<'_>) -> Option<UniqueWrites> {
        let mut ops = Vec::with_capacity(problem.entries.len());
        // The initial value counts as set.
        let mut set: Vec<bool> = vec![true];
        // The entries that set a value again.
        let mut again: Vec<u32> = Vec::new();
        // Symbols are numbered across all objects, so renumber them densely for this one.
        let mut own: HashMap<Symbol, u32, FastBuild> = HashMap::from_iter([(Symbol::NIL, 0)]);
        let mut number = |value, set: &mut Vec<bool>| {
            let next = own.len() as u32;
            let number = *own.entry(value).or_insert(next);
            set.resize(set.len().max(number as usize + 1), false);
            number
        };
        for (at, entry) in (0u32..).zip(&problem.entries) {
            let role = match problem.register(entry)? {
                RegisterOp::Read(value) => Role::Read(number(value, &mut set)),
                RegisterOp::Cas(old, new) if old == new => Role::Read(number(old, &mut set)),
                RegisterOp::Write(value) => Role::Set(number(value, &mut set), NONE),
                RegisterOp::Cas(old, new) => {
                    let old = number(old, &mut set);
                    Role::Set(number(new, &mut set), old)
                }
                RegisterOp::Mismatch(_) => return None,
            };
            if let Role::Set(value, _) = role
                && std::mem::replace(&mut set[value as usize], true)
            {
                again.push(at);
                if again.len() > AGAIN_MAX {
                    return None;
                }
            }
            ops.push(role);
        }
        let mut unique = UniqueWrites { ops, values: set.len(), ways: Ways::default() };
        if !again.is_empty() {
            unique.ways = Ways::new(unique.share(&again, problem)?, problem.steps.len())?;
        }
        Some(unique)
    }

    /// Gives each setter of a repeated value a separate cluster. Returns `None` if a cas replaced such a value, because
    /// its start time does not determine which cluster it replaced.
    fn share(&mut self, again: &[u32], problem: &Problem<'_>) -> Option<Vec<Shared>> {
        let mut shared: BTreeMap<u32, Shared> = BTreeMap::new();
        for &at in again {
            let Role::Set(value, from) = self.ops[at as usize] else { continue };
            let group =
                shared.entry(value).or_insert_with(|| Shared { setters: vec![value], reads: Vec::new() });
            group.setters.push(self.values as u32);
            self.ops[at as usize] = Role::Set(self.values as u32, from);
            self.values += 1;
        }
        for (at, role) in (0u32..).zip(&self.ops) {
            match role {
                Role::Read(value) => {
                    if let Some(group) = shared.get_mut(value) {
                        group.reads.push(at);
                    }
                }
                Role::Set(_, from) if shared.contains_key(from) => return None,
                Role::Set(..) => {}
            }
        }
        let mut shared: Vec<Shared> = shared.into_values().collect();
        for group in &mut shared {
            group.reads.sort_by_cached_key(|&at| problem.entries[at as usize].invoke);
        }
        Some(shared)
    }

    /// The memory that a check needs, in bytes.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.ops.len() * size_of::<Role>()
            + self.values * (size_of::<Cluster>() + BYTES_PER_CLUSTER + size_of::<(Symbol, u32)>() * 3)
    }

    /// The position of the first return that no order gets past; `None` if the whole problem is linearizable.
    ///
    /// Every prefix of a linearizable history is linearizable, so the return can be found by bisection.
    pub(crate) fn first_illegal(
        &self,
        problem: &Problem<'_>,
        budget: &Budget,
    ) -> Result<Option<usize>, Limit> {
        if self.legal(problem, problem.steps.len(), budget)? {
            return Ok(None);
        }
        // Invariant: the first `low` steps are linearizable, and the first `high` steps are not.
        let (mut low, mut high) = (0, problem.steps.len());
        while low + 1 < high {
            let middle = low + (high - low) / 2;
            if self.legal(problem, middle, budget)? { low = middle } else { high = middle }
        }
        Ok(Some(high - 1))
    }

    /// Whether the first `end` steps are linearizable, treating operations that are pending then as crashed.
    fn legal(&self, problem: &Problem<'_>, end: usize, budget: &Budget) -> Result<bool, Limit> {
        for way in self.ways.all() {
            if self.legal_in(&way, problem, end, budget)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Like `legal`, for one assignment of reads to clusters.
    fn legal_in(
        &self,
        way: &HashMap<u32, u32, FastBuild>,
        problem: &Problem<'_>,
        end: usize,
        budget: &Budget,
    ) -> Result<bool, Limit> {
        let mut clusters = vec![Cluster::new(0); self.values];
        clusters[0] = Cluster::initial(0);
        for step in &problem.steps[..end] {
            let (Step::Call(at) | Step::Crash(at) | Step::Return(at)) = *step;
            let entry = problem.entries[at as usize];
            let returns = matches!(step, Step::Return(_));
            assert!(!returns || entry.complete != NEVER, "what returns has a completion");
            match self.ops[at as usize] {
                Role::Read(value) if returns => {
                    let cluster = way.get(&at).copied().unwrap_or(value);
                    clusters[cluster as usize].read(1 + entry.invoke, 1 + entry.complete);
                }
                Role::Read(_) => {}
                Role::Set(value, _) if returns => clusters[value as usize].returned = 1 + entry.complete,
                Role::Set(value, from) => {
                    let cluster = &mut clusters[value as usize];
                    (cluster.called, cluster.from) = (1 + entry.invoke, from);
                }
            }
        }
        Ok(!clusters::illegal(&mut clusters, 1, budget)?[0])
    }
}
