//! The parts that the phases of a run are made of: waits, monitors, sinks and the hold.

pub(crate) mod answers;
pub(crate) mod clocks;
pub(crate) mod crashes;
pub(crate) mod ending;
pub(crate) mod event_queue;
pub(crate) mod hold;
pub(crate) mod key_cleanup;
pub(crate) mod large_values;
pub(crate) mod late_removals;
pub(crate) mod live_check;
pub(crate) mod overtime;
pub(crate) mod own_operations;
pub(crate) mod points;
pub(crate) mod port_owner;
pub(crate) mod preopened;
pub(crate) mod readiness;
pub(crate) mod recorder;
pub(crate) mod results_disk;
pub(crate) mod rules;
pub(crate) mod run_log;
pub(crate) mod watcher;
pub(crate) mod write_probe;
