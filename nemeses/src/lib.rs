//! How squall breaks things: faults as they act on one node, nemeses that choose nodes and moments, and the journal
//! that makes sure that every fault is healed.
//!
//! A [`Schedule`] is made of what `-n partition,kill` names, or of a file. It is composed into nemeses and generators,
//! [`Chaos`] carries out the operations of those generators, and writes what happens to a [`Journal`].

mod after;
mod chaos;
mod clock;
mod damage;
mod disk;
mod entry;
pub mod faults;
mod files;
mod flags;
mod grudge;
mod injection;
pub mod journal;
mod kill;
mod leader;
mod means;
mod membership;
mod nemesis;
mod nodes;
mod none;
mod packets;
mod partition;
mod pause;
mod power;
mod presets;
mod recovery;
mod regions;
pub mod registry;
mod released;
mod replace;
mod restart;
mod roles;
mod schedule;
mod start;
mod streams;
mod sys;
mod term;
#[cfg(test)]
mod testing;
mod throttle;
mod together;
mod words;
mod wrappers;

pub use chaos::Chaos;
pub use clock::Clock;
pub use damage::{damaged, forgotten};
pub use disk::Disk;
pub use entry::{Draw, Package, Setting};
pub use files::Files;
pub use flags::Flags;
pub use grudge::{Grudge, Shape};
pub use journal::Journal;
pub use kill::Kill;
pub use leader::Leader;
pub use membership::Membership;
pub use nemesis::{Nemesis, Ops, Plan, Scene};
pub use nodes::NodeChoice;
pub use none::Noop;
pub use packets::Packets;
pub use partition::Partition;
pub use pause::Pause;
pub use power::Power;
pub use recovery::{RECOVER, await_ready, ended, recovery};
pub use regions::Regions;
#[doc(hidden)]
#[expect(deprecated)]
pub use released::NodeSpec;
pub use replace::Replace;
pub use restart::Restart;
pub use schedule::{ActKind, Composition, Forecast, Foreseen, Load, Schedule, Symptom, Theme, Triggers};
pub use squall_history::{FaultEvent, Phase, Receipt};
pub use term::Term;
pub use throttle::{Lack, Throttle};
pub use wrappers::{Timeout, Validate};
