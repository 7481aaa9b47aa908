//! One run, from its plan to its history: the nodes, the target, the clients, the faults and the recording.

mod clocks;
mod crashes;
mod ending;
pub(crate) mod environment;
mod event_queue;
pub(crate) mod hold;
pub(crate) mod key_cleanup;
pub(crate) mod live_check;
pub(crate) mod open_cluster;
mod overtime;
pub(crate) mod plan;
mod points;
mod port_owner;
mod preopened;
pub(crate) mod readiness;
mod recorder;
pub(crate) mod run;
pub(crate) mod run_log;
pub(crate) mod secrets;
pub(crate) mod up;
mod watcher;
mod write_probe;
