//! The process around a design: [`wal`] keeps its records, [`peer`] and [`http`] carry its messages, and [`server`]
//! drives it.

pub mod args;
pub mod event;
mod event_log;
pub mod http;
pub mod metrics;
pub mod peer;
pub mod server;
pub mod wal;

use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The wall-clock time since the Unix epoch.
fn since_1970() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}
