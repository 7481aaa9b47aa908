//! Fault injection for squall: the faults that run on one node, the nemeses that choose nodes and times, and the
//! journal that ensures that every fault is healed.
//!
//! A [`Schedule`] comes from a list such as `-n partition,kill`, or from a file. It is composed into nemeses and
//! generators. [`Chaos`] executes the operations of those generators and records them in a [`Journal`].

mod damage;
mod entry;
mod grudge;
mod injection;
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

pub use damage::{AWAITS_RESTART, awaiting_restart, damaged, excuse, forgotten};
pub use entry::{Draw, Package, Setting};
pub use grudge::{Grudge, Shape};
pub use journal::Journal;
pub use kinds::clock::Clock;
pub use kinds::disk::Disk;
pub use kinds::files::Files;
pub use kinds::flags::Flags;
pub use kinds::kill::Kill;
pub use kinds::leader::Leader;
pub use kinds::membership::Membership;
pub use kinds::none::Noop;
pub use kinds::packets::Packets;
pub use kinds::partition::Partition;
pub use kinds::pause::Pause;
pub use kinds::power::Power;
pub use kinds::regions::Regions;
pub use kinds::replace::Replace;
pub use kinds::restart::Restart;
pub use kinds::term::Term;
pub use kinds::throttle::{Lack, Throttle};
pub use nemesis::{Nemesis, Ops, PARTIAL, Plan, Scene};
pub use nodes::NodeChoice;
pub use recovery::{RECOVER, await_ready, ended, recovery};
#[doc(hidden)]
pub use runner::chaos::Attempts;
pub use runner::chaos::Chaos;
pub use runner::wrappers::{Timeout, Validate};
pub use schedule::{
    ActKind, Composition, Forecast, Foreseen, Load, Remainder, Schedule, Symptom, Theme, Triggers,
};
#[doc(inline)]
pub use squall_faults as faults;
pub use squall_history::{Effects, FaultEvent, Phase, Receipt};
#[doc(hidden)]
pub use {
    injection::{Injection, Place},
    kinds::call::{ANY_CALL, CallAct},
    kinds::maintenance::maintenance_errors,
    schedule::{
        CannotRun, Injections, Length, ManualFault, Mention, PhaseSpec, Repeat, ScheduleSpec, StepSpec,
        Trigger,
    },
    spec::{FaultSpec, KnownFault},
    variants::{Aim, Variants},
};
