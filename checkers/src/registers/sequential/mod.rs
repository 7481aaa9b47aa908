//! Sequential consistency (Lamport, *How to make a multiprocessor computer that correctly executes multiprocess
//! programs*, IEEE ToC C-28, 1979): all operations fit one order that respects the order of each process.
//!
//! Unlike linearizability, it ignores real time, and keys cannot be checked separately. However, a linearizable history
//! is sequentially consistent, and linearizability is local (Herlihy and Wing 1990). So if the near-linear zone check
//! finds each key linearizable, the history is valid. Otherwise the problem is NP-complete, even if the write that each
//! read saw is known (Gibbons and Korach 1997). The checker first saturates, in polynomial time, the constraints that
//! every order must satisfy; a cycle among them is a violation. It then searches over the next operation of each
//! process, guided by those constraints and by real time, and memoizes dead ends. The search is limited by a step count
//! and by the budget, and an `unknown` verdict says how many operations were placed. Minimizing the witness gets
//! about as many steps as the verdict took.
//!
//! Sessions, outcomes and values that were written twice are treated as in [`causal`](crate::registers::causal), whose
//! models this one implies.

mod order;
mod search;
#[cfg(test)]
mod tests;
mod witness;

use order::Order;
use search::{Found, Search};

use crate::entry::{self, CheckerEntry};
use crate::history::text::count;
use crate::objects::linear::clusters::{self, BYTES_PER_CLUSTER, Cluster, NONE};
use crate::objects::linear::meter::Limit;
use crate::registers::{self, Kv, KvOp, Sessions, Source};
use crate::{Budget, Checker, Division, History, Properties, Spent, Verdict};

/// The default limit on search steps.
const STEPS_MAX: u64 = 50_000_000;

/// The lengths of the stretches of consecutive operations that are checked before the whole history.
const STRETCHES: [usize; 2] = [512, 8192];

/// The built-in checkers of this family.
pub(crate) const CHECKERS: &[CheckerEntry] = &[CheckerEntry {
    name: "sequential",
    about: "registers are sequentially consistent: one order of all operations respects each process's order",
    order: entry::Order::Sessions,
    on: entry::Object::Single,
    build: |_| Box::new(Sequential::default()),
}];

/// Checks that registers are sequentially consistent. See the [module](self).
///
/// ```
/// use squall_checkers::{Checker, History, Op, Process, Sequential, Type, Valid};
///
/// let by = |process, f, value| Op::new(f).process(Process::Client(process)).value(value);
/// let history: History = [
///     by(0, "write", 1),
///     by(0, "write", 1).kind(Type::Ok),
///     Op::new("read").process(Process::Client(1)),
///     Op::new("read").process(Process::Client(1)).kind(Type::Ok),
/// ]
/// .into_iter()
/// .collect();
/// // The read is stale in real time, but it may come first.
/// assert_eq!(Sequential::default().check(&history).valid, Valid::True);
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Sequential {
    steps_max: u64,
}

impl Default for Sequential {
    fn default() -> Sequential {
        Sequential { steps_max: STEPS_MAX }
    }
}

/// The result of a check.
struct Outcome {
    found: Found,
    placed: usize,
    steps: u64,
    /// An operation near a cycle of constraints, if one refutes the history.
    cycle: Option<u32>,
}

impl Outcome {
    fn new(found: Found, steps: u64) -> Outcome {
        Outcome { found, placed: 0, steps, cycle: None }
    }
}

impl Sequential {
    /// Limits the search to `steps_max` steps.
    pub fn steps_max(self, steps_max: u64) -> Sequential {
        Sequential { steps_max }
    }

    fn decide(self, kv: &Sessions, budget: &Budget) -> Result<Outcome, Spent> {
        if kv.ops.iter().any(is_unreadable) {
            return Ok(Outcome::new(Found::None, 0));
        }
        if linearizable(kv, budget)? {
            return Ok(Outcome::new(Found::Order, 0));
        }
        let order = Order::new(kv, budget)?;
        if order.cycle.is_some() {
            return Ok(Outcome { cycle: order.cycle, ..Outcome::new(Found::None, order.steps) });
        }
        if kv.ops.iter().any(|op| op.source == Source::Several) {
            return Ok(Outcome::new(Found::Capped, order.steps));
        }
        let mut search = Search::new(kv, &order);
        let found = search.run(self.steps_max, budget)?;
        Ok(Outcome { placed: search.most, ..Outcome::new(found, order.steps + search.steps) })
    }

    /// Finds a stretch of the history, in event order, whose constraints are cyclic by themselves. Most violations are
    /// this local, and the other stretches are usually linearizable, which is quick to check.
    fn refuted_stretch(kv: &Kv, budget: &Budget) -> Result<Option<(Vec<u32>, Outcome)>, Spent> {
        let mut lengths = STRETCHES.into_iter().filter(|length| 4 * length <= kv.ops.len()).peekable();
        if lengths.peek().is_none() || kv.ops.iter().any(is_unreadable) || linearizable(kv, budget)? {
            return Ok(None);
        }
        let by_event = kv.by_event();
        for length in lengths {
            let mut unordered = 0;
            for start in (0..by_event.len()).step_by(length / 2) {
                let stretch = &by_event[start..by_event.len().min(start + length)];
                let ops = kv.with_sources(stretch);
                let cut = kv.cut(&ops);
                if linearizable(&cut, budget)? {
                    continue;
                }
                let order = Order::new(&cut, budget)?;
                if let Some(op) = order.cycle {
                    let cycle = Some(ops[op as usize]);
                    let outcome = Outcome { cycle, ..Outcome::new(Found::None, order.steps) };
                    return Ok(Some((stretch.to_vec(), outcome)));
                }
                // Stale reads are common in this history, so checking stretches would cost as much as checking the
                // whole.
                unordered += cut.ops.len();
                if unordered > by_event.len() / 2 {
                    return Ok(None);
                }
            }
        }
        Ok(None)
    }
}

/// Whether the operation read a value that was never written, or written only by a failed operation.
fn is_unreadable(op: &KvOp) -> bool {
    matches!(op.source, Source::ThinAir | Source::Aborted(_))
}

/// Whether each key is linearizable with respect to the order of events, which includes the session order.
fn linearizable(kv: &Sessions, budget: &Budget) -> Result<bool, Spent> {
    let count = kv.keys + kv.ops.len();
    let _lease = budget.lease(count * (size_of::<Cluster>() + BYTES_PER_CLUSTER))?;
    // One cluster for the initial value of each key, then one per operation.
    let initial = (0..kv.keys as u32).map(Cluster::initial);
    let mut clusters: Vec<Cluster> = initial.chain(kv.ops.iter().map(|op| Cluster::new(op.key))).collect();
    for (id, op) in kv.ops.iter().enumerate() {
        let (begun, ended) = (op.invoke + 1, op.complete.saturating_add(1));
        let saw = match op.source {
            Source::Nothing => NONE,
            Source::Initial => op.key,
            Source::Write(write) => kv.keys as u32 + write,
            Source::Several | Source::Aborted(_) | Source::ThinAir => return Ok(false),
        };
        if op.is_write() {
            let cluster = &mut clusters[kv.keys + id];
            (cluster.called, cluster.returned, cluster.from) = (begun, ended, saw);
        } else if saw != NONE {
            clusters[saw as usize].read(begun, ended);
        }
    }
    match clusters::illegal(&mut clusters, kv.keys, budget) {
        Ok(illegal) => Ok(!illegal.contains(&true)),
        Err(Limit::Spent(spent)) => Err(spent),
        Err(_) => Ok(false),
    }
}

impl Checker for Sequential {
    fn name(&self) -> &str {
        "sequential"
    }

    fn properties(&self) -> Properties {
        Properties::default().divided(Division::Keys).spanning_parts(true)
    }

    fn judges_live_prefixes(&self) -> bool {
        true
    }

    fn check_within(&self, history: &History, budget: &Budget) -> Verdict {
        registers::judge(self, history, budget, |kv| {
            let (stretch, outcome) = match Sequential::refuted_stretch(kv, budget)? {
                Some((stretch, outcome)) => (Some(stretch), outcome),
                None => (None, self.decide(kv, budget)?),
            };
            let n = kv.ops.len();
            // Ambiguous reads without `kv.ambiguous` mean that the caller has found the history linearizable.
            let implied = kv.ambiguous.is_none() && kv.ops.iter().any(|op| op.source == Source::Several);
            let verdict = match (if implied { Found::Order } else { outcome.found }, &kv.ambiguous) {
                (Found::None, _) => {
                    let ops = stretch.unwrap_or_else(|| kv.by_event());
                    let (anomaly, steps) = witness::explain(kv, &ops, &outcome, budget);
                    Verdict::invalid(self.name(), anomaly.sentence.clone(), vec![anomaly])
                        .stat("witness_steps", steps)
                }
                (_, Some(reason)) => Verdict::unknown(self.name(), reason.clone()),
                (Found::Order, None) => Verdict::valid(
                    self.name(),
                    format!("the operations of {} fit one order", count(kv.sessions(), "session")),
                ),
                (Found::Capped, None) => Verdict::unknown(
                    self.name(),
                    format!(
                        "the cap of {} steps was reached with {} of {n} operations placed",
                        self.steps_max, outcome.placed
                    ),
                ),
            };
            let verdict = registers::with_own_mismatch(verdict, kv);
            Ok(verdict.stat("operations", n).stat("sessions", kv.sessions()).stat("steps", outcome.steps))
        })
    }
}
