//! The packets on each link between local nodes over time: `traffic.json`.

use std::collections::BTreeMap;

use anyhow::Result;
use serde::Deserialize;
use serde_json::Value;

use crate::store::config::RunConfig;
use crate::store::files;
use crate::store::run::Run;

const FILE: &str = "traffic.json";

#[derive(Debug, Deserialize)]
pub(crate) struct Traffic {
    /// The start of the first interval: wall-clock time in the file, and relative to the run's time zero once loaded.
    #[serde(rename = "start_unix_ns")]
    start_ns: i64,
    interval_ns: i64,
    /// Whether squall's switch forwarded the packets. If the kernel did, drops are unknown.
    pub(crate) sees_drops: bool,
    /// Packets that were not counted.
    pub(crate) missed: u64,
    /// The interval, the sender, the receiver, packets, bytes and dropped packets.
    links: Vec<[u64; 6]>,
}

/// The packets from one node to another.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Link {
    pub(crate) packets: u64,
    pub(crate) bytes: u64,
    pub(crate) dropped: u64,
}

impl Traffic {
    /// Sums the intervals that overlap a time range, per pair of sender and receiver index.
    pub(crate) fn between(&self, [from_ns, to_ns]: [i64; 2]) -> BTreeMap<[usize; 2], Link> {
        let mut links: BTreeMap<[usize; 2], Link> = BTreeMap::new();
        for &[interval, from, to, packets, bytes, dropped] in &self.links {
            let start_ns = self.start_ns.saturating_add(self.interval_ns.saturating_mul(interval as i64));
            if start_ns <= to_ns && from_ns < start_ns.saturating_add(self.interval_ns) {
                let link = links.entry([from as usize, to as usize]).or_default();
                link.packets = link.packets.saturating_add(packets);
                link.bytes = link.bytes.saturating_add(bytes);
                link.dropped = link.dropped.saturating_add(dropped);
            }
        }
        links
    }
}

impl Run {
    /// Writes `traffic.json`, as the agent of the switch reports it.
    pub fn write_traffic(&self, traffic: &Value) -> Result<()> {
        files::replace(&self.dir().join(FILE), |out| writeln!(out, "{traffic}"))
    }

    pub(crate) fn traffic(&self, config: &RunConfig) -> Option<Traffic> {
        let traffic: Traffic = self.optional_json(FILE)?;
        Some(Traffic { start_ns: traffic.start_ns.saturating_sub(config.zero_or_start_unix_ns()), ..traffic })
    }
}
