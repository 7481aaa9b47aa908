//! A node's status and counters, and their Prometheus format.

use crate::protocol::Status;
use crate::runtime::wal::WalStats;
use std::fmt::Write;

/// The externally visible status and counters of a node.
#[derive(Debug, Clone)]
pub struct View {
    /// The status that the design reports.
    pub status: Status,
    /// The counters of the write-ahead log.
    pub wal: WalStats,
    /// Messages sent to peers.
    pub sent: u64,
    /// Messages to peers dropped.
    pub dropped: u64,
    /// Connections made to peers.
    pub connects: u64,
}

impl View {
    /// The view in Prometheus' text format.
    pub(crate) fn prometheus(&self) -> String {
        let wal = &self.wal;
        let common = [
            ("healthy", f64::from(u8::from(self.status.healthy))),
            ("members", self.status.members.len() as f64),
            ("fsyncs_total", wal.fsyncs as f64),
            ("fsync_seconds_total", wal.fsync_time.as_secs_f64()),
            ("fsync_seconds_max", wal.fsync_time_max.as_secs_f64()),
            ("wal_bytes_total", wal.bytes as f64),
            ("peer_messages_sent_total", self.sent as f64),
            ("peer_messages_dropped_total", self.dropped as f64),
            ("peer_connects_total", self.connects as f64),
        ];
        let mut text = String::new();
        for (name, value) in self.status.numbers.iter().copied().chain(common) {
            let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
            // Writing to a string does not fail.
            let _ = writeln!(text, "# TYPE refkv_{name} {kind}\nrefkv_{name} {value}");
        }
        text
    }
}
