//! The systems that squall tests, and the clusters of nodes that they run on.

// A target file passes through these modules, each of which imports only those before it:
//
//   clients     built-in clients and their transports
//   step        commands, requests, queries and lines over TCP
//   user_test   the user's actions, rules and loads
//   interface   the trait `Target` and its capabilities
//   spec        the schema of the file
//   deployment  the file with its options, on the nodes of a run
//   compose     compose files and containers
//   servers     starting, probing and setting up
//   procedures  maintenance, upgrades, members and backups
//   systems     the targets

mod clients;
mod compose;
mod deployment;
mod interface;
mod misspelt;
mod options;
mod procedures;
mod registry;
mod servers;
mod spec;
mod step;
pub mod systems;
mod time;
#[doc(hidden)]
pub mod user_test;

/// The trait for a system under test, and the built-in targets.
pub mod target {
    pub use crate::interface::{
        Backups, Change, Contents, CustomFaults, Exemption, Facts, FailedStep, Gate, Moment, Published,
        Roster, Versions, WayBack,
    };
    pub use crate::interface::{
        BroughtUp, Endpoint, Flags, HuntHints, Maintenance, MaintenanceJob, Membership, Primaries,
        RunContext, Settling, Target, TargetOptions, Transfer, bring_up,
    };
    pub use crate::registry::{BUILT_IN, Entry, find};
}

pub use cluster::{Cluster, NodeHandle, Unavailable};
pub use interface::{BroughtUp, Flags, Membership, Primaries, Settling, Target, Transfer, bring_up};
pub use squall_history::Receipt;
pub use squall_node::{agent, cluster};
pub use squall_workloads::{Client, Completion, Node};

// For squall's own crates.
#[doc(hidden)]
pub use squall_node::supervision;
