//! Workloads that deliver messages or jobs: queues, logs, watches and retries.

pub(crate) mod exactly_once;
pub(crate) mod idempotent_retry;
pub(crate) mod log;
pub(crate) mod queue;
pub(crate) mod watch;
