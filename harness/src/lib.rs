//! squall tests distributed systems by fault injection, in the style of Jepsen.
//!
//! Most tests need only the `squall` program and a target file: see the manual in `harness/docs`. From Rust, start
//! with the crate for your task:
//!
//! | task | crate |
//! |---|---|
//! | run tests, or build a `squall` program with parts of your own | this one: [`Squall`], [`TestSpec`] |
//! | check a history, without a cluster | [`squall_checkers`] |
//! | only read or write histories | `squall_history` |
//! | implement a target, a workload or a nemesis | [`squall_targets`], [`squall_workloads`], [`squall_nemeses`] |
//! | read stored runs | [`squall_results`] |
//!
//! # Run a test
//!
//! A [`TestSpec`] holds the settings of `squall test`, and [`Squall::run_spec`] returns a [`TestOutcome`]. A run starts
//! the same program again, so the test needs its own `main`: set `harness = false` for it in `Cargo.toml`.
//!
//! ```no_run
//! use squall::{Squall, TestSpec};
//!
//! fn main() -> std::process::ExitCode {
//!     Squall::new().tests(|squall| {
//!         let spec = TestSpec::new("etcd").workload("register").nemesis("partition,kill");
//!         let outcome = squall.run_spec(&spec)?;
//!         assert_eq!(outcome.word, "VALID", "{}", outcome.verdict);
//!         Ok(())
//!     })
//! }
//! ```
//!
//! # Check a history
//!
//! In this history, a read that begins after a completed write does not see it:
//!
//! ```
//! use squall_checkers::{Valid, check, history};
//!
//! let text = "
//! {:process 0, :type :invoke, :f :write, :value 1}
//! {:process 0, :type :ok,     :f :write, :value 1}
//! {:process 1, :type :invoke, :f :read,  :value nil}
//! {:process 1, :type :ok,     :f :read,  :value nil}";
//! let history = history::read(text.as_bytes(), "history.edn")?.history;
//! assert_eq!(check(&history).valid, Valid::False);
//! # Ok::<(), history::ReadError>(())
//! ```
//!
//! # Add a target
//!
//! A program of your own can register targets, workloads, nemeses and checkers, and gets squall's whole command line.
//! This one accepts `test -t my-db`. `examples/own.rs` implements each of these parts in Rust.
//!
//! ```no_run
//! use std::path::Path;
//!
//! use squall::{Squall, TargetEntry};
//! use squall_targets::systems::file::FileTarget;
//!
//! fn main() -> std::process::ExitCode {
//!     let my_db = TargetEntry::new("my-db", "our database", |_options| {
//!         Ok(Box::new(FileTarget::read(Path::new("my-db.toml"))?))
//!     });
//!     Squall::new().target(my_db).main()
//! }
//! ```

#[macro_use]
mod print;

mod chance;
mod cli;
mod compare;
mod controller;
mod debug_log;
mod environment;
mod exit;
mod explain;
mod hunt;
mod long_run;
mod outcome;
mod output;
mod programs;
mod run;
mod runner;
mod secrets;
mod seed;
mod shard;
mod signals;
mod spec;
mod squall;
mod suite;
mod sys;

pub use exit::Exit;
pub use outcome::{CheckDetails, TestOutcome};
pub use runner::RunError;
pub use spec::{SpecError, TestSpec};
pub use squall::{CheckerEntry, NemesisEntry, Squall, TargetEntry, WorkloadEntry};
