//! What a node shows of itself, and its form for Prometheus.

use crate::protocol::Status;
use crate::runtime::wal::WalStats;
use std::fmt::Write;

/// What a node looks like from outside.
#[derive(Debug, Clone)]
pub struct View {
    /// The design.
    pub status: Status,
    /// The disk.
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
    pub fn prometheus(&self) -> String {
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
