//! Histories, models, checkers and verdicts.
//!
//! A *history* is what a test recorded: invocations and completions of operations by concurrent processes. A *checker*
//! turns a history into a *verdict*: valid, invalid with an anomaly and its witness, or unknown with the reason.
//! This crate is pure: it uses no network, no clock except for a [`Budget`], and no threads that outlive a call. A
//! verdict is a function of the bytes of a history. The crate can be used without the rest of squall:
//!
//! ```
//! use squall_checkers::{Valid, check, check_model, history};
//!
//! let text = r#"
//! {:process 0, :type :invoke, :f :write, :value 1}
//! {:process 0, :type :ok,     :f :write, :value 1}
//! {:process 1, :type :invoke, :f :read,  :value nil}
//! {:process 1, :type :ok,     :f :read,  :value nil}"#;
//! let history = history::read(text.as_bytes(), "history.edn")?.history;
//! let verdict = check(&history);
//! println!("{verdict}");
//! assert_eq!(verdict.valid, Valid::False);
//! assert_eq!(verdict.anomalies[0].kind, "stale-read");
//! assert_eq!(check_model(&history, "sequential").unwrap().valid, Valid::True);
//! # Ok::<(), history::ReadError>(())
//! ```
//!
//! - [`linear`]: linearizability of registers, maps, locks, semaphores, counters and any [`Model`]. It uses zones where
//!   values are set once, and otherwise a search whose memory is bounded by concurrency.
//! - [`Collection`]: linearizability of queues, stacks, priority queues and sets, in near-linear time where values are
//!   inserted once.
//! - [`sequential`], [`regular`], [`eventual`], [`atomicity`]: sequential consistency, regular and safe registers,
//!   eventual consistency, k- and Δ-atomicity.
//! - [`causal`], [`session`]: CC, CCv, CM, PRAM and the session guarantees, by bad patterns and vector clocks.
//! - [`elle`]: transactions over lists and registers, from read uncommitted to strict serializable, by cycles in
//!   dependency graphs.
//! - [`isolation`]: read committed, read atomic and causal transactions, by the commit orders that reads force.
//! - [`polygraph`]: prefix, PSI, SI, serializable and strict serializable transactions whose version order is unknown,
//!   by pruning and a solver.
//! - [`domain`]: application-level invariants of sets, counters, queues, ids, banks and locks, in one or a few passes.
//!
//! [`read_file`] reads a history in any format. [`check`] picks the checkers, [`check_model`] checks a named model, and
//! [`Profile`] checks all models of an object. All of them use the [`Judge`], which also takes a budget and checkers of
//! your own. [`registry`] has every checker by name. Each module gives its algorithm, cost and source, and an example.

#[cfg(test)]
mod agreement;
mod check;
pub mod domain;
mod entry;
mod errors;
mod final_phase;
mod gallop;
mod graph;
mod implied;
#[cfg(test)]
mod intake;
mod judge;
pub mod model;
mod models;
mod objects;
mod operations;
mod outcome;
mod prefilled;
mod recovered;
mod registers;
pub mod registry;
mod rows;
mod shrink;
mod stats;
mod stop;
#[cfg(test)]
mod testing;
mod transactions;

pub use check::{check, check_model};
pub use domain::SetFull;
pub(crate) use errors::UnhandledErrors;
pub use judge::Judge;
pub use judge::profile::{self, Profile};
pub use model::Model;
pub use objects::collection::Collection;
pub use objects::linear::{self, Linearizable};
pub use recovered::Recovered;
pub use registers::atomicity::{self, DeltaAtomicity, KAtomicity};
pub use registers::causal::{self, Causal, CausalModel};
pub use registers::eventual::{self, EventualConsistency};
pub use registers::regular::{self, LamportRegister};
pub use registers::sequential::{self, Sequential};
pub use registers::session::{self, Guarantee, Session};
pub use squall_history as history;
use squall_history::intern;
#[doc(inline)]
pub use squall_history::read_file;
pub use squall_history::{
    Anomaly, Budget, Checker, Count, Division, Doubt, Edge, Fault, FaultEvent, FaultSummary, History, Lease,
    Op, Phase, Process, Properties, Receipt, Recovery, Remark, Sentence, Spent, Type, Unknown, Valid, Value,
    Verdict, checker, from_fn, oks_by_key, sentence, unknown, verdict,
};
pub use stats::Stats;
pub use transactions::elle::{self, Append, Consistency, RwRegister};
pub use transactions::isolation::{self, Isolation, IsolationLevel};
pub use transactions::polygraph::{self, Polygraph, PolygraphModel};

// For squall's own crates.
#[doc(hidden)]
pub use {
    judge::final_round_event,
    judge::live::{LiveJudge, LiveVerdict},
    judge::long_run::{RecordedBy, StoredRun},
    squall_history::parallel,
};
