//! The systems that squall tests: clusters of nodes, the agent on each node, and the targets that run on them.

pub mod agent;
pub mod cluster;
mod engine;
mod images;
mod interface;
mod isolation;
mod programs;
mod registry;
#[doc(hidden)]
pub mod supervision;
mod sys;
pub mod systems;
mod unavailable;

/// The trait for a system under test, and the built-in targets.
pub mod target {
    pub use crate::interface::{
        BroughtUp, Flags, HuntHints, Maintenance, MaintenanceJob, Membership, Primaries, Settling, Target,
        TargetOptions, Transfer, bring_up,
    };
    pub use crate::registry::{ALL, Entry, find};
}

pub use cluster::{Cluster, NodeHandle, Unavailable};
pub use interface::{BroughtUp, Flags, Membership, Primaries, Settling, Target, Transfer, bring_up};
pub use squall_history::Receipt;
pub use squall_workloads::{Client, Completion, Node};
