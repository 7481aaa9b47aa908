//! The agent: the only thing that acts on a node.
//!
//! It spawns and supervises the target's processes and applies faults. Locally it is the init of the node's
//! namespaces. Requests and replies are JSON lines on its standard input and output. When its input closes, or the
//! controller has been silent for too long, the agent heals all its faults, kills the processes it spawned, and exits.

mod adopted;
pub mod calls;
mod commands;
mod control;
pub(crate) mod crashes;
mod ending;
mod fault;
mod guard;
mod helper;
mod lines;
pub mod logs;
mod network;
mod node;
pub mod points;
mod prepare;
mod process_table;
pub(crate) mod protocol;
mod restarts;
mod serve;
mod service;
mod spawning;
mod start;
mod tracee;
mod watchdog;

pub use self::{commands::CommandEnd, protocol::CommandRequest};
pub use crate::containers::Container;
pub(crate) use adopted::UNWATCHED;
pub use control::ControlPath;
pub(crate) use control::VARIABLE as CONTROL_VARIABLE;
pub use fault::NodeFault;
pub use guard::Guard;
pub use helper::helper;
pub use logs::{data::CopiedData, error_line::persistent_error, stamps::LogStamps};
pub use network::Network;
pub use process_table::target_pids;
pub use protocol::{Numbered, Prepare, Reply, Request, Setup, Spawn};
pub use serve::run;
pub use service::Service;
pub use tracee::{Stop, Tracee};

/// The hidden sub-command of the binary that runs the agent: it must call [`run`] before any thread is started.
pub const COMMAND: &str = "agent";
