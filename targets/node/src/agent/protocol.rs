//! The requests and replies between the controller and an agent.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use squall_history::Receipt;

use super::points::PointsRequest;
use super::{Guard, Service};
use crate::containers::Container;
use crate::isolation::node::LocalNode;
use crate::isolation::rights::Rights;
use crate::resolver::Names;
use crate::unavailable::Unavailable;
use crate::wiring::Wiring;

/// The placeholder for the node's data directory in the arguments and environment values of a [`Spawn`], as in `--data
/// {data}`. The process also finds the directory in the environment variable `SQUALL_DATA`, and starts in it. `wipe`
/// empties this directory.
pub const DATA_DIR: &str = "{data}";

/// A message with a request id. A reply carries the id of its request.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Numbered<T> {
    /// The request id.
    pub id: u64,
    /// The request or the reply.
    #[serde(flatten)]
    pub message: T,
}

/// The configuration that an agent receives in its first request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Setup {
    /// The node's name.
    pub node: String,
    /// The node's data directory. It is created if missing.
    pub data: PathBuf,
    /// The log folder, created if missing. It holds `<name>.log` for each process and `agent.log` for the agent.
    pub logs: PathBuf,
    /// Kinds of faults that the run needs and that must be prepared before the target starts, such as a file system
    /// under its data.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub prepare: Vec<String>,
    /// The namespaces that the agent creates and becomes the init of. If `None`, the agent stays in its current ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub enter: Option<LocalNode>,
    /// The addresses and networks of all nodes, if they are local.
    #[serde(default, skip_serializing_if = "Wiring::is_empty")]
    pub wiring: Wiring,
    /// On a shared machine, the settings of the guard process that cleans up after the agent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub guard: Option<Guard>,
    /// The lease in milliseconds. If no request arrives for this long, the agent considers the controller lost, heals
    /// all faults and exits. Without a lease, the agent waits until its input closes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease_ms: Option<u64>,
}

impl Setup {
    /// A default setup for the node with this name.
    pub(crate) fn of(node: impl Into<String>) -> Setup {
        Setup { node: node.into(), ..Setup::default() }
    }
}

/// A process to start on a node. It runs in the node's data directory, which is also in `SQUALL_DATA`. Its standard
/// input is empty, and it is the leader of a new session.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Spawn {
    /// Names the process within the node; its output goes to `<name>.log`.
    pub name: String,
    /// The program and its arguments. The program name `squall` means the agent's own binary. In arguments,
    /// [`DATA_DIR`](crate::cluster::DATA_DIR) is replaced by the node's data directory.
    pub argv: Vec<String>,
    /// Environment variables in addition to the agent's. [`DATA_DIR`](crate::cluster::DATA_DIR) is replaced
    /// in their values too.
    #[serde(default)]
    pub env: BTreeMap<String, String>,
}

impl Spawn {
    /// Creates a process description from a name and a command line.
    pub fn new<S: Into<String>>(name: impl Into<String>, argv: impl IntoIterator<Item = S>) -> Spawn {
        let argv = argv.into_iter().map(Into::into).collect();
        Spawn { name: name.into(), argv, ..Spawn::default() }
    }
}

/// The files and settings that a process needs before it starts. Existing files are left unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Prepare {
    /// The name of the process, as in its later [`Spawn`].
    pub name: String,
    /// The contents of files to create in the data directory. [`DATA_DIR`](crate::cluster::DATA_DIR) is expanded.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub files: BTreeMap<String, String>,
    /// The user that the process appears to run as. Some programs refuse to run as root.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The folder that is searched first for the program. `*` matches any folder name.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub path: String,
    /// A command that initializes the data. It runs once per data directory.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub init: Vec<String>,
    /// Environment variables for the `init` command.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub env: BTreeMap<String, String>,
    /// Whether faults skip the process. If so, other requests do not list, pause or kill it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub spared: bool,
}

/// A request from the controller to an agent: one JSON object per line, with an `id` that the reply repeats.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "kebab-case")]
pub enum Request {
    /// Set up the node. This must be the first request, and may be sent only once. Reply: `Done`.
    Setup(Setup),
    /// A heartbeat in both directions. Reply: `Done`.
    Ping,
    /// Start a process. Reply: `Pid`.
    Spawn(Spawn),
    /// Kill every process of the node with SIGKILL and wait until they are gone. Reply: `Receipt`, naming the pids.
    Kill,
    /// Send SIGTERM to the node's processes, and kill any that remain after a grace period. Reply: `Receipt`, with the
    /// exit status of each process and the time taken.
    Terminate {
        /// The grace period in milliseconds.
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
        /// The kind of fault.
        fault: String,
        /// The fault's arguments.
        args: Value,
    },
    /// Apply a fault. Reply: `Receipt`.
    Inject {
        /// The kind of fault.
        fault: String,
        /// The fault's arguments.
        args: Value,
    },
    /// Report the state that a fault acts on, whether or not the fault is active. Reply: `Observed`.
    Observe {
        /// The kind of fault.
        fault: String,
    },
    /// Undo a fault. Reply: `Receipt`.
    Heal {
        /// The kind of fault.
        fault: String,
    },
    /// Undo every fault and kill every process, as at end of input, so that the logs are complete. Reply: `Done`.
    End,
    /// Adopt a system that is already running. Sent instead of `Setup`. Afterwards every `spawn` restarts that system,
    /// regardless of its arguments, and nothing is prepared or wiped. Reply: `Done`.
    Adopt {
        /// The node.
        #[serde(flatten)]
        setup: Setup,
        /// The system on which faults act.
        service: Service,
    },
    /// Declare that the adopted system is this container, so that the agent kills it through its engine and records its
    /// output. Sent again after the engine has restarted the container. Reply: `Done`.
    Manage {
        /// The container's name.
        container: String,
    },
    /// Create the files and data that a process needs before it starts. Reply: `Done`.
    Prepare(Prepare),
    /// From now on, give the named process these rights on a local node. Reply: `Done`.
    Grant {
        /// The name of the process.
        name: String,
        /// The rights that it gets in addition to the default ones.
        rights: Rights,
    },
    /// From now on, start the named process in this container image. Reply: `Observed`.
    Container(Box<Container>),
    /// From now on, answer DNS queries on the node with these names. Reply: `Done`.
    Resolve {
        /// The answers.
        names: Names,
    },
    /// The number of TCP connections that the node has opened. Reply: `Observed`, with a number or null.
    Connections,
    /// How the named process has ended by itself since its last start. Reply: `Observed`, with a crash or null.
    Exit {
        /// The name of the process.
        name: String,
    },
    /// Run a health check or a hook in the image of the process that has the command's name. Reply: `Observed`,
    /// with the reason for the failure, or null on success.
    Check {
        /// The command.
        command: Spawn,
        /// Replaces the working directory of the image.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        workdir: Option<PathBuf>,
        /// Its time limit in milliseconds.
        limit_ms: u64,
    },
    /// Run a short command with the folders, user and image of the process that has the command's name. Reply:
    /// `Observed`, with the command's output.
    Output {
        /// The command.
        command: Spawn,
        /// Its time limit in milliseconds.
        limit_ms: u64,
    },
    /// From now on, search the logs for crashes. Reply: `Done`.
    WatchLogs {
        /// Substrings that mark a line as a crash.
        patterns: Vec<String>,
        /// Substrings that mark a line as harmless.
        ignore: Vec<String>,
        /// Substrings of the log lines with which a process announces an intentional exit.
        exit_messages: Vec<String>,
    },
    /// The crashes since the last such request. Reply: `Observed`.
    Crashes {
        /// Whether no such request follows, so that the agent must not wait for further lines of a report.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        last: bool,
    },
    /// Whether a fault has returned an I/O error to the target since it was last started. Reply: `Observed`.
    HasMetIoError,
    /// Gives a process a restart policy, which also covers an exit since its last start.
    Policy {
        /// The name of the process.
        name: String,
        /// The policy.
        restart: crate::restart::Restart,
    },
    /// Asks for the state of the processes that have a restart policy, and for the pids of all.
    Restarts {
        /// Whether those that wait for their restart are started first.
        hurry: bool,
    },
    /// Begins a [`Request::Terminate`] without waiting, unless one has begun. Asks whether the processes have ended.
    AskToStop,
    /// Begins a [`Request::Terminate`] with another signal than the usual one.
    Drain {
        /// The number of the signal.
        signal: i32,
    },
    /// Makes the content of the data directory survive a power failure.
    SaveData,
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
    Points(PointsRequest),
    /// Start, poll, kill or list test commands. Reply: `Observed`.
    Command(CommandRequest),
    /// From now on, show this file as the library of the SDKs to the processes that have no image. Reply: `Done`.
    Library {
        /// The library.
        file: PathBuf,
    },
    /// Read or change a file in the data directory. Reply: `Observed`.
    File {
        /// Its path in the data directory.
        name: String,
        /// The action.
        request: FileRequest,
    },
}

/// A request about commands.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "command", rename_all = "kebab-case")]
pub enum CommandRequest {
    /// Start a command beside the process that has its name. Reply: its pid, or null if that process is not running
    /// or is paused.
    Start {
        /// The command.
        spawn: Spawn,
        /// The existing file to which its output is appended.
        output: PathBuf,
    },
    /// Reply: a `CommandEnd`, once, or null while the command runs.
    Poll {
        /// The pid that `Start` returned.
        pid: i32,
    },
    /// Kill the command and its descendants. Reply: null.
    Kill {
        /// The pid that `Start` returned.
        pid: i32,
    },
    /// Reply: the files in the subfolders of a folder in the image of a process, each as its subfolder, its name, and
    /// whether it is executable.
    List {
        /// The name of the process.
        process: String,
        /// The folder in its image.
        folder: PathBuf,
    },
}

/// The most bytes of a file in one message.
pub(crate) const PART_BYTES: usize = 512 << 10;

/// A request about one file. Parts of its content are in Base64.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "file", rename_all = "kebab-case")]
pub enum FileRequest {
    /// Reply: the part that begins at this offset. At the end of the file it is empty, and the file is deleted.
    Take { offset: u64 },
    /// Write a part. The first one empties the file. Reply: null.
    Put { offset: u64, part: String },
    /// Apply the difference between two texts, if the file exists. Reply: null.
    Edit { old: String, new: String },
}

/// An agent's reply to a request.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "is", rename_all = "kebab-case")]
pub enum Reply {
    /// The request succeeded.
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
    /// The result of a query.
    Observed {
        /// The result, in a format that the fault or the request defines.
        what: Value,
    },
    /// A fault was applied or undone.
    Receipt(Receipt),
    /// The node's machine does not support the request.
    Unavailable(Unavailable),
    /// The request failed.
    Error {
        /// The reason, and how to fix it.
        message: String,
    },
}
