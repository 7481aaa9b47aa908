//! Workloads: the operations that clients perform, and the checkers that judge them.
//!
//! A workload is built for the [`Options`] of a run. The built-in workloads are listed in [`ALL`]:
//!
//! - [`register()`]: single-key linearizability and causal consistency: no stale reads, no lost or reordered writes
//! - [`set()`]: durability: acknowledged elements stay; `set-reads` also sees brief stale reads
//! - [`append()`], [`rw_register()`]: strict serializability of transactions, on lists and on registers
//! - [`multi_register()`]: atomic reads and writes of several keys
//! - [`write_skew()`], [`long_fork()`]: serializability; all clients see writes in the same order
//! - [`bank()`]: transfers are atomic
//! - [`counter()`], [`monotonic()`], [`unique_ids()`]: every addition counts once; no value decreases; no id is issued
//!   twice
//! - [`queue()`], [`queue_fifo()`], [`log()`]: no acknowledged message is lost; messages stay in order
//! - [`exactly_once()`], [`idempotent_retry()`]: each job runs once, although clients retry
//! - [`election()`]: no term has two leaders
//! - [`herd()`]: a cached value is computed once for all waiting clients
//! - [`overload()`]: the system recovers after an overload ends
//! - [`lock()`], [`mutex()`]: no write with a stale fencing token is accepted; a lock has one holder
//! - [`watch()`]: all watchers see all changes in one order
//! - [`sequential()`]: one order of all operations, across keys
//! - [`causal()`], [`session()`], [`staleness()`]: causal consistency; session guarantees; bounded staleness
//! - [`convergence()`], [`convergence_counter()`], [`convergence_register()`]: replicas agree after healing
//!
//! [`MAELSTROM`] has the workloads under the names that Maelstrom uses, for nodes that speak its protocol.

mod causal;
mod convergence;
mod coordination;
mod counter;
mod final_reads;
mod herd;
#[cfg(test)]
mod long_runs;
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
pub use convergence::convergence;
pub(crate) use convergence::{convergence_counter, convergence_register};
pub use coordination::election::election;
pub use coordination::lock::lock;
pub use coordination::mutex::mutex;
pub use coordination::unique_ids::unique_ids;
pub use counter::counter;
pub(crate) use counter::counter_with_negative;
pub use herd::herd;
pub use maelstrom::ALL as MAELSTROM;
pub use messaging::exactly_once::exactly_once;
pub(crate) use messaging::idempotent_retry::idempotent_retry;
pub use messaging::log::log;
pub use messaging::queue::queue;
pub(crate) use messaging::queue::queue_fifo;
pub use messaging::watch::watch;
pub use monotonic::monotonic;
pub use overload::overload;
pub use register::register;
pub(crate) use register::register_with_deletes;
pub use registry::{ALL, Entry, VARIANTS, find};
pub use set::set;
pub use transactions::append::append;
pub use transactions::bank::bank;
pub use transactions::long_fork::long_fork;
pub use transactions::multi_register::multi_register;
pub(crate) use transactions::rw_register::rw_register;
pub(crate) use transactions::write_skew::write_skew;

use squall_checkers::registry as checkers;
use squall_checkers::{Checker, Op};

use crate::Generator;
use crate::generator::Threads;

/// The parameters of the run that a workload is built for.
#[derive(Clone, Debug)]
pub struct Options {
    /// The number of client workers.
    pub concurrency: usize,
    /// Names of the nodes.
    pub nodes: Vec<String>,
    /// Operations on each independent key before the next key is begun.
    pub ops_per_key: usize,
}

impl Options {
    /// The threads that perform final reads: two per node. More would only repeat the same reads, and a hundred reads
    /// of a large set take a long time.
    fn final_readers(&self) -> Threads {
        let readers = (2 * self.nodes.len()).clamp(1, Threads::CLIENTS_MAX);
        Threads::range(1, readers + 1)
    }
}

/// A generator and the checkers that judge the history it makes.
///
/// The operations that a workload requires from a client form an *op set*. A target declares which workloads it can run
/// by naming its op sets. [`OP_SETS`](crate::op_set::OP_SETS) lists them all.
pub struct Workload {
    /// Its name, as `-w` takes it.
    pub name: String,
    /// The op set that a client must support.
    pub op_set: String,
    /// The main phase. The harness adds rate and time limit.
    pub generator: Box<dyn Generator>,
    /// The final phase, usually reads, which runs after healing and recovery.
    pub final_generator: Option<Box<dyn Generator>>,
    /// The checkers that judge the history.
    pub checkers: Vec<Box<dyn Checker>>,
}

impl Workload {
    /// A workload with an op set of the same name, and no final phase or checkers.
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

    /// The same workload, with further rounds of final reads, each made by `round`. A run performs them until its
    /// deadline (`--eventually-within`), for as long as a checker that needs the final reads misses something. Call
    /// this after [`finally`](Workload::finally).
    pub fn repeating<G: Generator + 'static>(
        mut self,
        round: impl Fn() -> G + Send + Sync + 'static,
    ) -> Workload {
        let first = self.final_generator.take().unwrap_or_else(|| Box::new(round()));
        self.finally(parts::Rounds { first, further: std::sync::Arc::new(move || Box::new(round())) })
    }

    /// The same workload, with further rounds of final reads that read every node.
    fn rereading(self, options: &Options) -> Workload {
        let options = options.clone();
        self.repeating(move || parts::last(&options, Op::new("read")))
    }

    /// The same workload, judged by this checker too.
    pub fn check(mut self, checker: Box<dyn Checker>) -> Workload {
        self.checkers.push(checker);
        self
    }

    /// Adds the checkers that the table of built-in workloads lists for this workload. A stored history gets its
    /// checkers from the same table, by the workload named in its header.
    fn built_in(self) -> Workload {
        Workload {
            checkers: checkers::of_workload(&self.name).expect("the table lists the workload"),
            ..self
        }
    }
}
