//! The requests about crash points that an agent serves, and their replies.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use squall_history::RemoteCall;
use squall_history::call_acts::Edit;

/// A request about crash points. The reply is `Observed`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "step", rename_all = "kebab-case")]
#[non_exhaustive]
pub enum PointsRequest {
    /// Tells the agent the names of the nodes, for the keys of calls between them.
    Introduce(Peers),
    /// Replaces the armed points, and releases the unclaimed calls of points that are no longer listed. The first such
    /// request ends the node's start-up stage. Reply: a [`Status`].
    Arm {
        /// An entry whose id the agent already has keeps its state.
        arms: Vec<Arm>,
    },
    /// Waits until the [`Status`] has changed since the last `Arm`, or until the next such request. The agent serves
    /// other requests meanwhile.
    Await,
    /// From now on, the `#N` of a pattern counts within the action that a call names.
    CountPerAction,
    /// Keeps a held call waiting until it is released. Reply: its [`Point`], or `null` if the call no longer waits.
    Claim {
        /// See [`Arm::id`].
        arm: u64,
        /// A call of one of the actions with these numbers is not claimed.
        #[serde(default)]
        spared: Vec<u64>,
    },
    /// Breaks the connection of the call to a service that was claimed last. Reply: a `Receipt`.
    Break {
        /// The kind of break.
        how: Break,
    },
    /// Ends all breaks. Reply: a `Receipt`.
    Mend,
    /// Reply: the number of [forgotten](Break::Forget) connections that their callers may yet give up.
    Forgotten,
    /// Reply: a [`Pulse`] for each kind of call that the target has made.
    Pulses {
        /// The time since the first fault of the run.
        since_first_fault: Duration,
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
    /// Begins another run on the same node: forgets the calls since the start-up, and accepts armed points again.
    Renew,
    /// Reply: a [`PointCount`] for each point that was reached.
    List,
    /// Reply: a sentence for each link on which some calls were not read.
    Unread,
    /// Reply: each link on which the relay has broken a connection by accident, with the reason.
    Losses,
    /// Reply: a list of `Exchanges`, with the node's calls to services that are close to one of these times.
    Calls {
        /// Nanoseconds since 1970.
        around: Vec<i64>,
        /// The number of latest calls that are wanted too.
        latest: usize,
    },
}

/// A way to break a call to a service. At its request, the request is lost. At its reply, the call has taken effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Break {
    /// Resets the connection.
    Reset,
    /// The caller hears nothing more. Mending resets the connection.
    Silence,
    /// The caller hears nothing more, not even from the kernel. Mending resets only the callee's end.
    Forget,
    /// The caller hears nothing until the connection is mended.
    Delay,
    /// Changes the messages of the call.
    Edit(Edit),
}

/// The nodes of a cluster, as one of them needs to know them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peers {
    /// The name of the node itself.
    pub own: String,
    /// All nodes, in the order of the cluster.
    pub nodes: Vec<Peer>,
}

/// A node that may be called.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    /// Its name.
    pub name: String,
    /// Its addresses.
    pub ips: Vec<IpAddr>,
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
    /// `CALL:FILE:HASH`, or `CALL:FILE` without a stack. For a call to a service, `[reply:]FROM>TO NAME`.
    pub key: String,
    /// The kind of system call. For a call to a service, `request` or `reply`.
    pub call: String,
    /// The normalized path below the data directory, or the port of a socket.
    pub file: String,
    /// Function names, innermost first.
    pub stack: Vec<String>,
    /// The call to a service, if the point is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remote: Option<RemoteCall>,
    /// For a call to a service, the node at the other end of the connection.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer: Option<String>,
    /// For a claimed call to a service, the numbers of the actions that it or its transaction seems to name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub actions: Vec<u64>,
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
    /// The evidence that a loop makes this call to a service.
    pub rhythm: Option<Rhythm>,
}

/// The signs of life of a kind of call on a node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Pulse {
    /// The call.
    pub call: RemoteCall,
    /// The evidence that a loop has made it since before the first fault.
    pub rhythm: Option<Rhythm>,
    /// Whether it listens or comes regularly, since whichever time.
    pub is_regular: bool,
    /// Whether it was first made after the first fault.
    pub is_new: bool,
    /// The time since it was first made.
    pub age: Duration,
    /// The time since it was last made, or last listened. Zero while it listens.
    pub silence: Duration,
    /// Whether a process of the target was started in that time.
    pub is_restarted: bool,
}

/// The way in which a loop shows in its calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Rhythm {
    /// The call comes regularly.
    Timer {
        /// The time from one call to the next.
        period: Duration,
        /// Whether it already did so before the clients began.
        is_self_started: bool,
    },
    /// The call subscribes, or blocks until there is work.
    Listener,
}

impl Rhythm {
    /// `None` for a listener.
    pub fn period(self) -> Option<Duration> {
        match self {
            Rhythm::Timer { period, .. } => Some(period),
            Rhythm::Listener => None,
        }
    }
}

impl PointCount {
    pub(super) fn add(&mut self, stage: Stage) {
        *match stage {
            Stage::Startup => &mut self.at_startup,
            Stage::Running => &mut self.while_running,
            Stage::Restart => &mut self.at_restart,
        } += 1;
    }
}

/// The periods by which a node counts its calls.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Stage {
    #[default]
    Startup,
    Running,
    Restart,
}

/// The two ends of an outgoing connection.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Route {
    pub(super) peer: SocketAddr,
    /// Whether a test program or a load opened it, and not the target.
    pub(super) is_test: bool,
}

/// The number of a connection on its node, and that of a call on the connection.
pub(super) type CallNumber = (u64, u64);
