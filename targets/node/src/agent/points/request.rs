//! The requests about crash points that an agent serves, and their replies.

use serde::{Deserialize, Serialize};

/// A request about crash points. The reply is `Observed`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "step", rename_all = "kebab-case")]
#[non_exhaustive]
pub enum PointsRequest {
    /// Replaces the armed points, and releases the unclaimed calls of points that are no longer listed. The first such
    /// request ends the node's start-up stage. Reply: a [`Status`].
    Arm {
        /// An entry whose id the agent already has keeps its state.
        arms: Vec<Arm>,
    },
    /// Keeps a held call waiting until it is released. Reply: its [`Point`], or `null` if the call no longer waits.
    Claim {
        /// See [`Arm::id`].
        arm: u64,
    },
    /// Lets a claimed call continue.
    Release {
        /// See [`Arm::id`].
        arm: u64,
        /// The delay, in milliseconds.
        after_ms: u64,
    },
    /// Tells the agent that the node answers clients again after a restart.
    Ready,
    /// Releases all calls, and ignores armed points from now on.
    Disarm,
    /// Reply: a [`PointCount`] for each point that was reached.
    List,
}

/// An armed crash point: the agent holds (blocks) one system call that matches it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Arm {
    /// Unique within a run.
    pub id: u64,
    /// A [`Pattern`](super::Pattern) as text.
    pub pattern: String,
}

/// The reply to [`PointsRequest::Arm`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// The armed points that were reached: the [`Arm::id`] and the key of the point.
    pub held: Vec<(u64, String)>,
    /// Whether the target was started again, and [`PointsRequest::Ready`] has not come since.
    pub is_restarting: bool,
}

/// A crash point.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Point {
    /// `CALL:FILE:HASH`, or `CALL:FILE` without a stack.
    pub key: String,
    /// The kind of system call.
    pub call: String,
    /// The normalized path below the data directory, or the port of a socket.
    pub file: String,
    /// Function names, innermost first.
    pub stack: Vec<String>,
}

/// How often a node reached a point.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PointCount {
    /// The point.
    pub point: Point,
    /// Calls before the clients began.
    pub at_startup: u64,
    /// Calls after the clients began, except during restarts.
    pub while_running: u64,
    /// Calls between a restart and the node's first answer.
    pub at_restart: u64,
}
