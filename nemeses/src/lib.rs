//! Fault injection for squall: the faults that run on one node, the nemeses that choose nodes and times, and the
//! journal that ensures that every fault is healed.
//!
//! A `Schedule` comes from a list such as `-n partition,kill`, or from a file. It is composed into nemeses and
//! generators. `Chaos` executes the operations of those generators and records them in a `Journal`.

mod damage;
mod entry;
mod grudge;
mod injection;
#[doc(hidden)]
pub mod journal;
mod kinds;
mod means;
mod nemesis;
#[doc(hidden)]
pub mod network;
mod nodes;
mod patience;
mod presets;
mod recovery;
#[doc(hidden)]
pub mod registry;
mod runner;
mod schedule;
mod spec;
mod start;
mod streams;
#[cfg(test)]
mod testing;
mod variants;
mod words;

pub use entry::{Draw, Package, Setting};
pub use injection::Injection;
pub use nemesis::{Nemesis, Ops, Plan, Scene};
pub use squall_history::{Effects, Receipt};

// For squall's own crates.
#[doc(hidden)]
pub use {
    damage::{AWAITS_RESTART, awaiting_restart, damaged, excuse, forgotten},
    grudge::Grudge,
    injection::Place,
    journal::Journal,
    kinds::call::{ANY_CALL, CallAct},
    kinds::maintenance::maintenance_errors,
    nemesis::{Overlap, PARTIAL},
    nodes::NodeChoice,
    recovery::{RECOVER, await_ready, ended, recovery},
    runner::chaos::{Attempts, Chaos},
    schedule::{
        ActKind, CannotRun, Composition, Fate, Forecast, Foreseen, FurtherTries, Injections, Length, Load,
        ManualFault, Mention, Part, Parts, PhaseSpec, Remainder, Repeat, Schedule, ScheduleSpec, StepSpec,
        Symptom, Theme, Trigger, Triggers,
    },
    spec::{FaultSpec, KnownFault},
    squall_faults as faults,
    squall_history::{FaultEvent, Phase},
    variants::{Aim, Variants},
};
