//! Workloads: what clients do, and what judges it.
//!
//! A workload is made for the [`Options`] of a run. The ready-made ones are in [`ALL`], one file each:
//!
//! - [`register()`]: single-key linearizability and causal consistency: no stale reads, no lost or reordered writes
//! - [`set()`]: durability: acknowledged elements stay; `set-reads` also sees brief stale reads
//! - [`append()`], [`rw_register()`]: strict serializability of transactions, on lists and on registers
//! - [`multi_register()`]: atomic reads and writes of several keys
//! - [`write_skew()`], [`long_fork()`]: serializability; one order of writes for all
//! - [`bank()`]: transfers as a whole or not at all
//! - [`counter()`], [`monotonic()`], [`unique_ids()`]: every addition counts once; no value goes back; no id comes
//!   twice
//! - [`queue()`], [`queue_fifo()`], [`log()`]: nothing that was acknowledged is lost; the order in which it went in
//! - [`exactly_once()`], [`idempotent_retry()`]: work is done once, though clients retry
//! - [`election()`]: no term has two leaders
//! - [`herd()`]: a cached value is computed once for all who wait for it
//! - [`overload()`]: when too much load is gone, the system serves as before
//! - [`lock()`], [`mutex()`]: nothing is written under a lock that somebody else has got since; a lock has one holder
//! - [`watch()`]: all watchers see all changes in one order
//! - [`sequential()`]: one order of all operations, across keys
//! - [`causal()`], [`session()`], [`staleness()`]: causes before effects; what a client relies on; a bound on the age
//!   of reads
//! - [`convergence()`], [`convergence_counter()`], [`convergence_register()`]: replicas agree after healing
//!
//! Those of [`MAELSTROM`] are what its users know by other names, for nodes that speak its protocol.

mod causal;
mod convergence;
mod coordination;
mod counter;
mod herd;
mod maelstrom;
mod messaging;
mod monotonic;
mod overload;
mod parts;
mod register;
mod registry;
mod set;
#[cfg(test)]
mod testing;
mod transactions;

pub use causal::{causal, sequential, session, staleness};
pub use convergence::{convergence, convergence_counter, convergence_register};
pub use coordination::election::election;
pub use coordination::lock::lock;
pub use coordination::mutex::mutex;
pub use coordination::unique_ids::unique_ids;
pub use counter::{counter, counter_with_negative};
pub use herd::herd;
pub use maelstrom::ALL as MAELSTROM;
pub use messaging::exactly_once::exactly_once;
pub use messaging::idempotent_retry::idempotent_retry;
pub use messaging::log::log;
pub use messaging::queue::{queue, queue_fifo};
pub use messaging::watch::watch;
pub use monotonic::monotonic;
pub use overload::overload;
pub use register::{register, register_with_deletes};
pub use registry::{ALL, Entry, VARIANTS, find};
pub use set::set;
pub use transactions::append::append;
pub use transactions::bank::bank;
pub use transactions::long_fork::long_fork;
pub use transactions::multi_register::multi_register;
pub use transactions::rw_register::rw_register;
pub use transactions::write_skew::write_skew;

use squall_checkers::Checker;
use squall_checkers::registry::{self as checkers, Facts};

use crate::generator::Threads;
use crate::{Generator, OpSet};

/// What a workload may know of the run it is built for.
#[derive(Clone, Debug)]
pub struct Options {
    /// Client workers.
    pub concurrency: usize,
    /// Names of the nodes.
    pub nodes: Vec<String>,
    /// Operations on each independent key before the next key is begun.
    pub ops_per_key: usize,
}

impl Options {
    /// The threads that make final reads of everything: two for each node. More would only read the same again, and
    /// a hundred reads of a large set take long.
    fn final_readers(&self) -> Threads {
        let readers = (2 * self.nodes.len()).clamp(1, Threads::CLIENTS_MAX);
        Threads::range(1, readers + 1)
    }
}

/// A generator and the checkers that judge the history it makes.
///
/// The operations that it asks of a client form an *op set*, by which a target says which workloads it can serve:
/// [`OP_SETS`](crate::op_set::OP_SETS) lists them all.
pub struct Workload {
    /// Its name, as `-w` takes it.
    pub name: String,
    /// The op set that a client must know.
    pub op_set: String,
    /// The main phase. The harness adds rate and time limit.
    pub generator: Box<dyn Generator>,
    /// After healing and recovery: final reads.
    pub final_generator: Option<Box<dyn Generator>>,
    /// What judges the history.
    pub checkers: Vec<Box<dyn Checker>>,
}

impl Workload {
    /// A workload whose op set has its own name, without final phase or checkers.
    pub fn new(name: impl Into<String>, generator: impl Generator + 'static) -> Workload {
        let name = name.into();
        Workload {
            op_set: name.clone(),
            name,
            generator: Box::new(generator),
            final_generator: None,
            checkers: Vec::new(),
        }
    }

    /// The same workload on this op set.
    pub fn op_set(mut self, op_set: impl Into<String>) -> Workload {
        self.op_set = op_set.into();
        self
    }

    /// The same workload, followed by this final phase.
    pub fn finally(mut self, generator: impl Generator + 'static) -> Workload {
        self.final_generator = Some(Box::new(generator));
        self
    }

    /// The same workload, judged by this checker too.
    pub fn check(mut self, checker: Box<dyn Checker>) -> Workload {
        self.checkers.push(checker);
        self
    }

    /// Takes the checkers from the table of built-in workloads, which also judges a history by its header alone.
    fn built_in(self) -> Workload {
        Workload {
            checkers: checkers::of_workload(&self.name).expect("the table lists the workload"),
            ..self
        }
    }

    /// The same workload, judged by the ready-made checkers of these names too (`squall list checkers`). Name the op
    /// set first.
    ///
    /// # Panics
    /// If there is none of such a name.
    pub fn judged_by(mut self, names: &[&str]) -> Workload {
        let keyed = OpSet::find(&self.op_set).is_some_and(|op_set| op_set.keyed);
        let facts = Facts { keyed, real_time: true, ..Facts::default() };
        for name in names {
            let entry = checkers::all().find(|entry| entry.name == *name);
            let entry = entry.unwrap_or_else(|| panic!("there is no checker {name}"));
            self.checkers.push((entry.build)(&facts));
        }
        self
    }
}
