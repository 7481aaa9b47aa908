//! The requests and replies between the controller and an agent.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use squall_history::Receipt;

use super::container::Container;
use super::points::PointsRequest;
use super::{Guard, Service};
use crate::isolation::node::LocalNode;
use crate::unavailable::Unavailable;

/// In the arguments and environment values of a [`Spawn`], what stands for the node's data directory:
/// `--data {data}`. The process also finds the directory in the environment variable `SQUALL_DATA`, and starts in it.
/// It is what `wipe` empties.
pub const DATA_DIR: &str = "{data}";

/// A message with the number that a reply shares with its request.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Numbered<T> {
    /// The number.
    pub id: u64,
    /// The request or the reply.
    #[serde(flatten)]
    pub message: T,
}

/// What an agent must know before anything else.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Setup {
    /// The node's name.
    pub node: String,
    /// The node's data directory, made if it is not there.
    pub data: PathBuf,
    /// Where the logs go, made if it is not there: `<name>.log` for each process, `agent.log` for the agent itself.
    pub logs: PathBuf,
    /// Kinds of faults that the run needs and that must be prepared before the target starts, such as a file system
    /// under its data.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub prepare: Vec<String>,
    /// The namespaces to make and to become the init of; without, the agent acts where it is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub enter: Option<LocalNode>,
    /// On a machine that others use too: what makes sure that nothing is left there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub guard: Option<Guard>,
    /// After so long without a request, in milliseconds, the controller counts as lost: the agent heals everything and
    /// ends. Without it only the end of the input does that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease_ms: Option<u64>,
}

impl Setup {
    /// Of a node of this name, with nothing said about it.
    pub(crate) fn of(node: impl Into<String>) -> Setup {
        Setup { node: node.into(), ..Setup::default() }
    }
}

/// A process to start on a node, in the node's data directory, which it finds in `SQUALL_DATA`. Its standard input is
/// empty, and it leads a session of its own.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Spawn {
    /// Names the process within the node; its output goes to `<name>.log`.
    pub name: String,
    /// The program and its arguments. The program `squall` is this very binary. In arguments
    /// [`DATA_DIR`](crate::cluster::DATA_DIR) becomes the node's data directory.
    pub argv: Vec<String>,
    /// Environment variables in addition to the agent's; [`DATA_DIR`](crate::cluster::DATA_DIR) as in arguments.
    #[serde(default)]
    pub env: BTreeMap<String, String>,
}

impl Spawn {
    /// A process of that name: the program and its arguments.
    pub fn new<S: Into<String>>(name: impl Into<String>, argv: impl IntoIterator<Item = S>) -> Spawn {
        let argv = argv.into_iter().map(Into::into).collect();
        Spawn { name: name.into(), argv, ..Spawn::default() }
    }
}

/// What a process needs before it starts. What is there already stays as it is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Prepare {
    /// The name of the process, as its [`Spawn`] will give it.
    pub name: String,
    /// Texts of files in the node's data directory; [`DATA_DIR`](crate::cluster::DATA_DIR) as in arguments.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub files: BTreeMap<String, String>,
    /// The user as whom the process sees itself, since some programs refuse to run as root.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The folder in which its program is looked for first; `*` stands for the name of any folder.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub path: String,
    /// A program and its arguments that set up the data, run once in a data directory.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub init: Vec<String>,
    /// Environment variables for that.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub env: BTreeMap<String, String>,
    /// Whether faults leave the process alone: it is none of those that other requests count, pause or kill.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub spared: bool,
}

/// What the controller asks of an agent. One JSON object a line, with an `id` beside it that the reply repeats.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "kebab-case")]
pub enum Request {
    /// Settle in. The first request, and only the first. Reply: `Done`.
    Setup(Setup),
    /// Are you there? I am. Reply: `Done`.
    Ping,
    /// Start a process. Reply: `Pid`.
    Spawn(Spawn),
    /// Kill every process of the node with SIGKILL and wait until they are gone. Reply: `Receipt`, naming the pids.
    Kill,
    /// Ask the node's processes to end, with SIGTERM, and kill what is left after a time. Reply: `Receipt`, with how
    /// each ended and how long that took.
    Terminate {
        /// How long they may take, in milliseconds.
        grace_ms: u64,
    },
    /// The live processes of the node. Reply: `Pids`.
    Pids,
    /// The command lines of the live processes of the node. Reply: `Commands`.
    Commands,
    /// Delete the node's data. Reply: `Done`.
    Wipe,
    /// Can a fault be applied? Reply: `Done`, `Unavailable` or `Error`.
    Probe {
        /// Its kind.
        fault: String,
        /// Its arguments.
        args: Value,
    },
    /// Apply a fault. Reply: `Receipt`.
    Inject {
        /// Its kind.
        fault: String,
        /// Its arguments.
        args: Value,
    },
    /// Look at what a fault acts on, whether it is in force or not. Reply: `Observed`.
    Observe {
        /// Its kind.
        fault: String,
    },
    /// Undo a fault. Reply: `Receipt`.
    Heal {
        /// Its kind.
        fault: String,
    },
    /// Undo every fault and kill every process, as at the end of the input: the logs are whole then. Reply: `Done`.
    End,
}

/// A line to an agent: a [`Request`], which every agent serves, or one that only some targets need.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Message {
    /// Settle in beside a system that runs already, in place of `Setup`. Then `spawn` starts that system again,
    /// whatever it names, and nothing is prepared or wiped. Reply: `Done`.
    Adopt {
        /// The node.
        #[serde(flatten)]
        setup: Setup,
        /// The system on which faults act.
        service: Service,
    },
    /// The adopted system is this container: have its engine kill it, and record its output. Sent again after
    /// the engine has restarted it. Reply: `Done`.
    #[doc(hidden)]
    Manage {
        /// The container's name.
        container: String,
    },
    /// Make what a process needs before it starts. Reply: `Done`.
    Prepare(Prepare),
    /// From now on, start a process in this image. Reply: `Observed`, with a file outside of its volumes, or null.
    #[doc(hidden)]
    Container(Container),
    /// Run a command in the image of the process with its name. Reply: `Observed`, with why it failed, or null.
    #[doc(hidden)]
    Check {
        /// The command.
        command: Spawn,
        /// Its time limit in milliseconds.
        limit_ms: u64,
    },
    /// Run a short command with the folders, user and image of the process with its name. Reply: `Observed`, with its
    /// output.
    #[doc(hidden)]
    Output {
        /// The command.
        command: Spawn,
        /// Its time limit in milliseconds.
        limit_ms: u64,
    },
    /// From now on, search the logs for crashes. Reply: `Done`.
    WatchLogs {
        /// Texts that make a line a crash.
        patterns: Vec<String>,
        /// Texts that make a line harmless.
        ignore: Vec<String>,
        /// Texts with which a process announces that it exits on purpose.
        exit_messages: Vec<String>,
    },
    /// The crashes since the last such request. Reply: `Observed`.
    Crashes,
    /// The agent's wall time in nanoseconds since 1970. Reply: `Observed`.
    Time,
    /// From now on, record when the logs grow. Reply: `Done`.
    StampLogs {
        /// How far the controller's clock is ahead of the agent's, in nanoseconds.
        offset_ns: i64,
    },
    /// Copy the node's data to `data` in its log folder. Reply: `Observed`.
    KeepData {
        /// The most bytes to copy.
        bytes_max: u64,
    },
    /// Arm, claim or list crash points. Reply: `Observed`.
    #[doc(hidden)]
    Points(PointsRequest),
    /// Any other request.
    #[serde(untagged)]
    Request(Request),
}

/// What an agent answers.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "is", rename_all = "kebab-case")]
pub enum Reply {
    /// It is done.
    Done,
    /// A process was started.
    Pid {
        /// Its id in the node's pid namespace.
        pid: i32,
    },
    /// The live processes.
    Pids {
        /// Their ids in the node's pid namespace.
        pids: Vec<i32>,
    },
    /// The live processes and how they were started.
    Commands {
        /// Process ids, each with program and arguments.
        commands: Vec<(i32, Vec<String>)>,
    },
    /// What was seen.
    Observed {
        /// By the fault's own description.
        what: Value,
    },
    /// A fault was applied or undone.
    Receipt(Receipt),
    /// The node's machine cannot do it.
    Unavailable(Unavailable),
    /// It could not be done.
    Error {
        /// Why, and what to do.
        message: String,
    },
}
