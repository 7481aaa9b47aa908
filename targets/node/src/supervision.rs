//! Requests from the controller and the agents of a deterministic run to its supervisor. Shared with the other crates
//! of squall; not a stable interface.
//!
//! A request is JSON, passed in a `prctl` call with an option that the kernel does not know. The supervisor intercepts
//! the call. Without a supervisor it fails with EINVAL.

use std::path::PathBuf;
use std::sync::LazyLock;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::sys;
use crate::wiring::Wiring;

/// The `prctl` option. Its arguments are an operation, an address and a length, and it returns the answer's length.
pub const MARK: i32 = 0x5371_616c;
/// The operation that performs the request at the address.
pub const ASK: u64 = 1;
/// The operation that copies the answer to the address.
pub const FETCH: u64 = 2;
/// The operation that makes the supervisor forward the crash points (selected system calls) of the calling process and
/// its descendants to the node's agent.
pub const OBSERVE: u64 = 3;
/// The same for a test program or a load.
pub const OBSERVE_TEST: u64 = 4;

/// The wall-clock time at which every deterministic run begins: 2027-01-01 00:00:00 UTC.
pub const EPOCH_UNIX_S: u64 = 1_798_761_600;

/// A request to the supervisor.
#[derive(Debug, Serialize, Deserialize)]
pub enum Request {
    /// The calling process is the agent of the node with this number.
    Join {
        /// The last byte of the node's addresses.
        node: u8,
    },
    /// Registers the JSON of imitated credentials, and returns the limit that stands for them.
    Imitate(Value),
    /// The addresses and networks of the nodes.
    Wire(Wiring),
    /// The calling process serves a file system, so the supervisor stops scheduling it. It must be single-threaded.
    BecomeDevice,
    /// Sets whether the calling thread may block without the supervisor scheduling another thread: see [`directly`].
    Direct(bool),
    /// Sent by a file system process: the call that it is answering takes this much virtual time.
    DelayCaller(Duration),
    /// Changes or reads a simulated fault of the caller's node.
    Fault(Value),
    /// Returns the addresses at which the processes of the caller's node listen.
    Listeners,
    /// Resets the connections that a partition covers, and returns their number.
    ResetCutConnections,
    /// Waits until a process of the caller's node is at a crash point, and returns an [`ObservedCall`].
    NextCall,
    /// Lets a call continue.
    ReleaseCall {
        /// See [`ObservedCall::id`].
        id: u64,
        /// The value that the call returns instead of being executed.
        returns: Option<i64>,
    },
    /// Sets whether the listener with this inode number ignores handshakes.
    Deafen(u64, bool),
    /// Starts recording the scheduler's steps in this file.
    Record(PathBuf),
    /// The history begins now.
    Begin,
    /// No thread is paused from now on.
    EndPauses,
    /// Returns the [`PauseLog`](squall_history::pauses::PauseLog).
    Pauses {
        /// Whether to look up the function and the source line of each point.
        with_places: bool,
    },
    /// Returns the [`Doubt`](squall_history::Doubt)s so far.
    Doubts {
        /// Whether the run has faults on the network.
        has_network_faults: bool,
    },
    /// Ends the recording, and returns a [`Recorded`].
    Finish {
        /// The last line of the recording.
        last_step: String,
    },
    /// Stops the target permanently, so that a debugger can attach, and lets virtual time follow real time.
    Hold,
}

/// A system call that waits until its agent releases it.
#[derive(Debug, Serialize, Deserialize)]
pub struct ObservedCall {
    /// The id for [`Request::ReleaseCall`].
    pub id: u64,
    /// The id of the calling thread in the node's pid namespace.
    pub thread: i32,
    /// Its number on this architecture.
    pub number: i64,
    /// Its arguments.
    pub args: [u64; 6],
    /// Whether its process belongs to the test.
    pub is_test: bool,
}

/// The result of a recording.
#[derive(Debug, Serialize, Deserialize)]
pub struct Recorded {
    /// The number of steps.
    pub steps: u64,
    /// The hash of all steps.
    pub hash: u64,
    /// The real time from the start of the history.
    pub real_ms: Option<u64>,
    /// One warning for each feature that a program requested but that the supervisor does not simulate.
    pub warnings: Vec<String>,
}

/// Whether this process is part of a deterministic run.
pub fn is_active() -> bool {
    static IS_ACTIVE: LazyLock<bool> = LazyLock::new(|| sys::call_supervisor(MARK, 0, &mut []).is_ok());
    *IS_ACTIVE
}

/// Sends a request and returns the answer.
///
/// # Errors
/// There is no supervisor, or the request has failed.
pub fn ask<T: DeserializeOwned>(request: &Request) -> Result<T> {
    let length = sys::call_supervisor(MARK, ASK, &mut serde_json::to_vec(request)?)
        .context("asking the supervisor")?;
    let mut answer = vec![0; length];
    sys::call_supervisor(MARK, FETCH, &mut answer).context("reading the supervisor's answer")?;
    serde_json::from_slice::<Result<T, String>>(&answer)?.map_err(|error| anyhow!(error))
}

/// Sends a request that has no answer. Does nothing in an ordinary run.
///
/// # Errors
/// The request has failed.
pub fn tell(request: &Request) -> Result<()> {
    if is_active() { ask(request) } else { Ok(()) }
}

/// Runs `act`, which waits for a process that the supervisor does not schedule, such as a file system server. No other
/// thread runs and no virtual time passes meanwhile.
///
/// # Errors
/// The supervisor has failed.
pub fn directly<T>(act: impl FnOnce() -> T) -> Result<T> {
    tell(&Request::Direct(true))?;
    let result = act();
    tell(&Request::Direct(false)).map(|()| result)
}
