//! Elle-style checkers: isolation of transactions over lists or registers, from the version order that the reads
//! reveal.
//!
//! Kingsbury and Alvaro (*Elle: inferring isolation anomalies from experimental observations*, VLDB 2020). An operation
//! is a transaction, a list of micro-operations. [`Append`] takes `["append", key, value]` and `["r", key, list]`,
//! [`RwRegister`] takes `["w", key, value]` and `["r", key, value]`. A read is null until it is known (null in an
//! acknowledged transaction is the empty list, or the initial value). Each value is written to a key at most once.
//! Failed transactions must have no visible effect. A transaction with an unknown outcome counts as committed if one of
//! its writes was read, and is ignored otherwise.
//!
//! The reader of a list sees every transaction that has an element in it.
//!
//! The version order yields the dependencies between transactions: ww, wr and rw edges (Adya 1999), to which process
//! and real-time edges are added. Cycles are anomalies, named after their edges as in Elle: `G0`, `G1c`, `G-single`,
//! `G-nonadjacent`, `G2-item`, each plain, `-process` or `-realtime`. A history is invalid if it has an anomaly that
//! the [model](Consistency) rules out; other anomalies are reported as notes. The verdict's stats list the violated
//! models: `not` has the weakest of them, and `also_not` all stronger ones.
//!
//! # Strength of a verdict
//!
//! `false` always comes with a proof. `true` is *exact* if it means that some execution of the model explains the
//! history. That depends on the model:
//!
//! - serializable, strong-session-, strict-; repeatable-read as Adya defines it on items
//!   - list-append: exact
//!   - rw-register: exact
//! - snapshot-isolation, strong-session-, strong-; parallel-snapshot-isolation, prefix
//!   - list-append: exact if each key has at most one transaction with unread appends
//!   - rw-register: exact
//! - causal, causal-cerone, read-atomic
//!   - list-append: exact if each key has at most one transaction with unread appends
//!   - rw-register: exact
//! - consistent-view, cursor-stability, read-committed, read-uncommitted, strong-session-, strong-
//!   - list-append: exact if each key has at most one transaction with unread appends
//!   - rw-register: sound
//! - monotonic-atomic-view, monotonic-view
//!   - list-append: sound: read-committed, and no read misses a write of a transaction seen before
//!   - rw-register: exact
//! - the others
//!   - list-append: sound: checked as the strongest weaker model above
//!   - rw-register: sound: checked as the strongest weaker model above
//!
//! *Sound* means that `true` only says that no anomaly was found. If the cause is unread appends to a list, the
//! verdict's stat `not complete` says so and names the key. A register keeps only its latest value, so its version
//! order is only partly known. If that part shows no anomaly and the list above says *exact*, a search over all orders
//! decides.
//!
//! Only [`Append::causal`] and the models named strong-session, strong or strict require the order of transactions
//! within a process. A session ends at an operation with an unknown outcome: the process's later transactions need not
//! come after that operation, nor after the earlier ones.
//!
//! A valid history takes time and memory linear in its size.

mod complete;
mod component;
mod consistency;
mod cycles;
mod deps;
mod direct_anomalies;
mod entries;
mod explain;
mod judge;
mod lists;
mod monotonic_view;
mod registers;
mod witness;

#[cfg(test)]
pub(crate) mod tests;

pub use consistency::Consistency;
pub(crate) use entries::CHECKERS;

use crate::checker::without_real_time;
use crate::prefilled::prefilled_lists;
use crate::transactions::frame;
use crate::transactions::txn::{Shape, Txns};
use crate::{Anomaly, Budget, Checker, Division, History, Properties, Spent, Valid, Verdict};
use judge::Judge;
use lists::Orders;
use registers::{Assumptions, Registers};

/// The number of edges that one search for a shorter cycle may examine.
const WORK_CAP: u64 = 4_000_000;

/// The limit for a second attempt, made if the verdict depends on a search that gave up.
const WORK_CAP_AGAIN: u64 = 64 * WORK_CAP;

/// Checks list-append transactions. See the [module](self) for what is expected of the history.
///
/// ```
/// use serde_json::json;
/// use squall_checkers::{Append, Checker, Consistency, History, Op, Process, Type, Valid};
///
/// // Each transaction misses what the other appends: write skew.
/// let skew = [
///     json!([["r", "x", []], ["append", "y", 1]]),
///     json!([["r", "y", []], ["append", "x", 1]]),
/// ];
/// let op = |at: u32, kind| Op::new("txn").process(Process::Client(at)).kind(kind).value(skew[at as usize].clone());
/// let history: History =
///     [op(0, Type::Invoke), op(1, Type::Invoke), op(0, Type::Ok), op(1, Type::Ok)].into_iter().collect();
///
/// let verdict = Append::new(Consistency::Serializable).check(&history);
/// assert_eq!(verdict.anomalies[0].kind, "G2-item");
/// assert_eq!(verdict.stats["not"], json!(["repeatable-read"]));
/// assert_eq!(Append::new(Consistency::SnapshotIsolation).check(&history).valid, Valid::True);
/// ```
#[derive(Clone, Debug)]
pub struct Append {
    model: Consistency,
    /// Whether causal consistency also requires the order within each process.
    sessions: bool,
    name: String,
    work_cap: u64,
}

impl Default for Append {
    /// Strict serializability.
    fn default() -> Append {
        Append::new(Consistency::StrictSerializable)
    }
}

impl Append {
    /// A checker of this model.
    pub fn new(model: Consistency) -> Append {
        Append { model, sessions: false, name: entries::name("append", model), work_cap: WORK_CAP }
    }

    /// A checker of causal consistency: a transaction sees everything that the transactions it sees had seen and,
    /// unlike in [`Consistency::CausalCerone`], everything that their processes and its own had done before.
    pub fn causal() -> Append {
        let name = "append-causal".to_owned();
        Append { sessions: true, name, ..Append::new(Consistency::CausalCerone) }
    }

    fn judge(&self, txns: &Txns, budget: &Budget) -> Result<Verdict, Spent> {
        let _lease = budget.lease(txns.elements.len() * 4 + txns.keys.len() * 16 + txns.list.len() * 40)?;
        let mut orders = Orders::derive(txns, budget)?;
        let lost = if txns.history.has_real_time() { orders.find_lost() } else { Vec::new() };
        let deps = deps::of_lists(&orders, budget)?;
        let known = explain::Known::Lists(&orders);
        let judge = Judge { name: &self.name, model: self.model, sessions: self.sessions, txns, known };
        let within = |cap| {
            let found = cycles::search(&deps, txns, &lost, cap, budget)?;
            Ok::<_, Spent>((judge.verdict(&orders.faults, &found, deps.graph.edges()), found.open))
        };
        let verdict = match within(self.work_cap)? {
            (verdict, true) if verdict.valid == Valid::Unknown && self.work_cap == WORK_CAP => {
                within(WORK_CAP_AGAIN)?.0
            }
            (verdict, _) => verdict,
        };
        // The serializable models are exact even with unread appends: see the module documentation.
        let open = orders
            .open_key()
            .filter(|_| verdict.valid == Valid::True && !self.model.implies(Consistency::RepeatableRead));
        Ok(match open {
            Some(key) => verdict.stat(
                "not complete",
                format!(
                    "no read shows what several transactions appended to {}, so their order is unknown: no \
                     anomaly was found that occurs in every possible order",
                    txns.object(key).as_str()
                ),
            ),
            None => verdict,
        })
    }
}

impl Checker for Append {
    fn name(&self) -> &str {
        &self.name
    }

    /// A cycle through several groups of keys needs session order. With real-time order, it has a shortcut within one.
    fn properties(&self) -> Properties {
        let has_sessions = self.sessions || self.model.implies(Consistency::StrongSessionReadUncommitted);
        Properties::default()
            .divided(Division::Transactions)
            .spanning_parts(has_sessions && !self.model.needs_real_time())
    }

    /// Without real-time order, a prefix of a valid history may be invalid: a read may return a value appended later.
    fn judges_prefixes(&self) -> bool {
        self.model == Consistency::StrictSerializable
    }

    fn judges_live_prefixes(&self) -> bool {
        true
    }

    fn check_within(&self, history: &History, budget: &Budget) -> Verdict {
        if let Some(unknown) = without_real_time(&self.name, history).filter(|_| self.model.needs_real_time())
        {
            return unknown;
        }
        prefilled_lists(&self.name, history, budget, |history| {
            let txns = match Txns::parse(history, Shape::Lists, budget) {
                Ok(txns) => txns,
                Err(reason) => return Verdict::unknown(&self.name, reason),
            };
            let verdict =
                self.judge(&txns, budget).unwrap_or_else(|spent| judge::spent(&self.name, &txns, spent));
            txns.of_all(monotonic_view::decide(verdict, self.model, &txns, budget))
        })
    }
}

/// Checks transactions over registers, where each value is written to a key at most once. See the [module](self).
///
/// A read of a value that no recorded transaction wrote is a thin-air read, unless [`open`](RwRegister::open) declares
/// that not all writes are recorded.
///
/// ```
/// use serde_json::json;
/// use squall_checkers::{Checker, Consistency, History, Op, Process, RwRegister, Type, Valid};
///
/// // Both read the initial value and overwrite it: an update is lost.
/// let both = [json!([["r", "x", null], ["w", "x", 1]]), json!([["r", "x", null], ["w", "x", 2]])];
/// let op = |at: u32, kind| Op::new("txn").process(Process::Client(at)).kind(kind).value(both[at as usize].clone());
/// let history: History =
///     [op(0, Type::Invoke), op(1, Type::Invoke), op(0, Type::Ok), op(1, Type::Ok)].into_iter().collect();
///
/// let verdict = RwRegister::new(Consistency::CursorStability).check(&history);
/// assert_eq!(verdict.anomalies[0].kind, "lost-update");
/// assert_eq!(RwRegister::new(Consistency::ReadCommitted).check(&history).valid, Valid::True);
/// ```
#[derive(Clone, Debug)]
pub struct RwRegister {
    model: Consistency,
    name: String,
    work_cap: u64,
    assumptions: Assumptions,
}

impl Default for RwRegister {
    /// Strict serializability.
    fn default() -> RwRegister {
        RwRegister::new(Consistency::StrictSerializable)
    }
}

impl RwRegister {
    /// A checker of this model.
    pub fn new(model: Consistency) -> RwRegister {
        let name = entries::name("rw-register", model);
        RwRegister { model, name, work_cap: WORK_CAP, assumptions: Assumptions::default() }
    }

    /// Assumes that each key by itself is sequentially consistent, so that versions follow the order of processes.
    pub fn sequential_keys(mut self) -> RwRegister {
        self.assumptions.sequential_keys = true;
        self
    }

    /// Assumes that each key by itself is linearizable, so that versions follow real time.
    pub fn linearizable_keys(mut self) -> RwRegister {
        self.assumptions.linearizable_keys = true;
        self
    }

    /// Assumes, as Elle does, that not all writes are recorded: a value without a known writer may come from another
    /// client, or from before the history began. Such a read is reported but violates no model.
    pub fn open(mut self) -> RwRegister {
        self.assumptions.open = true;
        self.name += "-open";
        self
    }

    fn judge(&self, txns: &Txns, budget: &Budget) -> Result<Verdict, Spent> {
        let _lease = budget.lease(txns.elements.len() * 24 + txns.list.len() * 80)?;
        let registers = Registers::derive(txns, self.assumptions, budget)?;
        let deps = registers.dependencies(budget)?;
        let found = cycles::search(&deps, txns, &[], self.work_cap, budget)?;
        let known = explain::Known::Registers(&registers);
        let judge = Judge { name: &self.name, model: self.model, sessions: false, txns, known };
        Ok(judge.verdict(&registers.faults, &found, deps.graph.edges()))
    }

    /// The anomalies in a subset of the history, used to check a witness for `anomaly`. A value without a writer in the
    /// subset may come from the rest of the history, so its read is accepted unless that read is the anomaly.
    fn anomalies(
        &self,
        anomaly: &Anomaly,
        history: &History,
        budget: &Budget,
    ) -> Result<Vec<Anomaly>, Spent> {
        let mut part = self.clone();
        part.assumptions.open |= anomaly.kind != "thin-air-read";
        match Txns::parse(history, Shape::Registers, budget) {
            Ok(txns) => Ok(part.judge(&txns, budget)?.anomalies),
            Err(_) => Ok(Vec::new()),
        }
    }
}

impl Checker for RwRegister {
    fn name(&self) -> &str {
        &self.name
    }

    /// Only strict serializability is known to hold if it holds for each group of keys.
    fn properties(&self) -> Properties {
        Properties::default().divided(Division::Transactions).spanning_parts(!self.judges_prefixes())
    }

    /// Without real-time order, a prefix of a valid history may be invalid: a read may return a value written later.
    fn judges_prefixes(&self) -> bool {
        self.model == Consistency::StrictSerializable && !self.assumptions.open
    }

    fn judges_live_prefixes(&self) -> bool {
        true
    }

    fn check_within(&self, history: &History, budget: &Budget) -> Verdict {
        if let Some(unknown) = without_real_time(&self.name, history).filter(|_| self.model.needs_real_time())
        {
            return unknown;
        }
        let is_strict = self.model == Consistency::StrictSerializable && !self.assumptions.open;
        frame::registers(&self.name, is_strict, history, budget, |txns| {
            let mut verdict = match self.judge(txns, budget) {
                Ok(verdict) => verdict,
                Err(spent) => return judge::spent(&self.name, txns, spent),
            };
            witness::stand_alone(&mut verdict, txns, budget, |anomaly, history| {
                self.anomalies(anomaly, history, budget).unwrap_or_default()
            });
            verdict = monotonic_view::decide(verdict, self.model, txns, budget);
            if self.assumptions.open { verdict } else { complete::decide(verdict, self.model, txns, budget) }
        })
    }
}
