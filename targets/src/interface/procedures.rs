//! The capabilities for an operator's procedures: upgrades, changes of members, and backups.

use anyhow::Result;
use async_trait::async_trait;
use serde::Deserialize;

use super::gate::Gate;
use crate::cluster::NodeHandle;

/// Until when a system can return to its previous version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum WayBack {
    /// Not at all.
    #[default]
    Never,
    /// While some node still runs that version.
    WhileMixed,
    /// Until the upgrade has been finished.
    UntilFinished,
}

/// A moment of an upgrade at which an operator may have to act.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    /// Before a node is stopped.
    Before,
    /// When it answers again.
    After,
    /// When all nodes run the new version.
    Finish,
}

/// The capability to run several versions. [`Target::start`](super::Target::start) starts the one that the node's
/// handle names.
#[async_trait]
pub trait Versions: Send + Sync {
    /// The names of at least two versions, the oldest first.
    fn labels(&self) -> Vec<String>;

    /// Until when the nodes can be taken back.
    fn way_back(&self) -> WayBack {
        WayBack::Never
    }

    /// Whether the versions are those of this node's programs.
    fn upgrades(&self, _node: &NodeHandle) -> bool {
        true
    }

    /// The number of the signal that makes a node hand over its work and exit, if that is not its usual stop signal.
    fn drain_signal(&self) -> Option<i32> {
        None
    }

    /// Performs the operator's steps for a moment. After an error, the next call continues at the step that failed.
    async fn act(&self, _moment: Moment, _node: &NodeHandle) -> Result<()> {
        Ok(())
    }
}

/// A change of one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// The node leaves, and joins later.
    Leave,
    /// The node comes back with an empty disk.
    Replace,
}

/// The capability to change the members by the system's documented procedures, one node at a time. Unlike
/// [`Membership`](super::Membership), they also stop, wipe and start the node.
///
/// `leave` and `join` make one attempt. They may be cancelled, and the next call continues where the last one ended.
/// `is_calm` says that no other fault is in force.
#[async_trait]
pub trait Roster: Send + Sync {
    /// Whether the target has a procedure for this change.
    fn supports(&self, change: Change) -> bool;

    /// Whether the node with this position can leave and join.
    fn is_candidate(&self, position: usize) -> bool;

    /// The positions of the nodes that are no members at first, in a cluster of this size.
    ///
    /// # Errors
    /// The cluster is too small for the first members.
    fn newcomers(&self, nodes: usize) -> Result<Vec<usize>>;

    /// Checks that the members of the new cluster can be listed.
    async fn verify(&self) -> Result<()>;

    /// Why the system's rules forbid this change now, if they do.
    async fn objection(&self, node: &NodeHandle, change: Change, is_calm: bool) -> Option<String>;

    /// Succeeds once the node is no member and is stopped.
    async fn leave(&self, node: &NodeHandle, change: Change, is_calm: bool) -> Result<()>;

    /// Succeeds once the node is a member and answers. A node that has begun to leave does so first.
    async fn join(&self, node: &NodeHandle, is_calm: bool) -> Result<()>;
}

/// The capability to rebuild the cluster from a backup.
#[async_trait]
pub trait Backups: Send + Sync {
    /// Whether the data of this node is in the backup.
    fn restores(&self, node: &NodeHandle) -> bool;

    /// Takes a backup, wipes the members, and restores it. Returns the size of the backup in bytes.
    async fn back_up_and_restore(&self) -> Result<u64>;

    /// The gate through which all operations of clients must pass.
    fn gate(&self) -> &Gate;
}

/// A step of a procedure that was tried and has never succeeded, so that it may be written wrongly.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct FailedStep {
    /// Its key in the file.
    pub name: String,
    /// Whether it is a maintenance operation, whose failure leaves the cluster as it was.
    pub is_maintenance: bool,
    /// Whether an attempt has ended. Otherwise all were still running at the end.
    pub has_error: bool,
    /// How often it was tried.
    pub attempts: u64,
    /// Names the step and its last error.
    pub sentence: String,
}
