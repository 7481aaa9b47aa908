//! Requests that make an agent keep evidence: the timestamps of log lines, and a copy of the node's data.

use anyhow::Result;

use super::NodeHandle;
use crate::agent::logs::stamps::unix_ns;
use crate::agent::{CopiedData, Request};

/// How many times the agent's clock is read to estimate its offset. The reading with the shortest round trip is used.
const READINGS: usize = 3;

impl NodeHandle {
    /// Makes a remote node's agent timestamp its logs on the controller's clock, accurate to half a round trip.
    pub async fn stamp_logs(&self) -> Result<()> {
        let mut best = (i64::MAX, 0);
        for _ in 0..READINGS {
            let sent_ns = unix_ns();
            let theirs_ns: i64 = self.observed("time", Request::Time).await?;
            let round_trip_ns = unix_ns() - sent_ns;
            best = best.min((round_trip_ns, sent_ns + round_trip_ns / 2 - theirs_ns));
        }
        self.accepted(self.agent.call(Request::StampLogs { offset_ns: best.1 }).await?).map(drop)
    }

    /// Makes the agent copy the node's data to `data` in its log folder.
    pub async fn keep_data(&self, bytes_max: u64) -> Result<CopiedData> {
        self.observed("keep-data", Request::KeepData { bytes_max }).await
    }
}
