//! A record of the packets that reached the switch, and of the fate of each.
//!
//! In JSON, a record has these fields:
//!
//! - `unix_ns`, `from`, `to`: when the switch handled the packet, and the names of both nodes.
//! - `fate`, `delay_us`: its outcome, and the delay that was drawn for it.
//! - `protocol`, `ports`: the number of the IP protocol, and the source and destination ports; null where there are
//!   none.
//! - `bytes`, `head`: the length of the Ethernet frame, and its first 128 bytes in hex.

use std::collections::VecDeque;
use std::time::{Duration, SystemTime};

use serde::Serialize;
use serde_json::{Value, json};
use squall_history::text::hex;
use squall_node::cluster::local::Port;

use super::frame::{ETHERNET, Headers};

/// Bytes kept of each frame: its headers and the start of its data.
const HEAD: usize = 128;

#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum FrameOutcome {
    Forwarded,
    /// Dropped by a partition.
    Cut,
    /// Dropped by a partition, and answered with a TCP reset.
    Reset,
    /// Dropped by a packet fault.
    Lost,
    /// Forwarded with a flipped bit.
    Corrupted,
    /// The second copy of a packet.
    Duplicate,
    /// Dropped because too many packets were held.
    Overflowed,
}

impl FrameOutcome {
    pub(super) fn is_dropped(self) -> bool {
        matches!(
            self,
            FrameOutcome::Cut | FrameOutcome::Reset | FrameOutcome::Lost | FrameOutcome::Overflowed
        )
    }

    /// The comment that a capture file attaches to a packet with this fate.
    pub(super) fn comment(self) -> Option<&'static str> {
        Some(match self {
            FrameOutcome::Forwarded => return None,
            FrameOutcome::Cut => "dropped by a partition",
            FrameOutcome::Reset => "dropped by a partition and answered with a reset",
            FrameOutcome::Lost => "dropped by a packet fault",
            FrameOutcome::Corrupted => "corrupted by a packet fault",
            FrameOutcome::Duplicate => "duplicated by a packet fault",
            FrameOutcome::Overflowed => "dropped because too many packets were delayed",
        })
    }
}

struct Record {
    time: SystemTime,
    nodes: [usize; 2],
    fate: FrameOutcome,
    delay: Duration,
    bytes: usize,
    /// The start of the frame, including the offload header.
    head: Vec<u8>,
}

/// The latest records, in a ring buffer.
pub(super) struct Trace {
    records: VecDeque<Record>,
    capacity: usize,
    /// Records that were overwritten since the last [`take`](Trace::take).
    missed: u64,
    /// The number of records made so far.
    pub(super) total: u64,
}

impl Trace {
    pub(super) fn new(capacity: usize) -> Trace {
        Trace { records: VecDeque::new(), capacity, missed: 0, total: 0 }
    }

    pub(super) fn record(&mut self, nodes: [usize; 2], frame: &[u8], fate: FrameOutcome, delay: Duration) {
        if self.records.len() >= self.capacity {
            self.records.pop_front();
            self.missed += 1;
        }
        let head = frame[..frame.len().min(ETHERNET + HEAD)].to_vec();
        let bytes = frame.len() - ETHERNET;
        self.records.push_back(Record { time: SystemTime::now(), nodes, fate, delay, bytes, head });
        self.total += 1;
    }

    /// Moves the records into a separate trace, which can be encoded without stopping the switch.
    pub(super) fn take(&mut self) -> Trace {
        Trace {
            records: std::mem::take(&mut self.records),
            missed: std::mem::take(&mut self.missed),
            ..*self
        }
    }

    pub(super) fn to_json(&self, ports: &[Port]) -> Value {
        let packet = |record: &Record| {
            let Record { time, nodes: [from, to], fate, delay, bytes, head } = record;
            let headers = Headers::parse(head);
            let hex = hex(&head[ETHERNET..]);
            json!({
                "unix_ns": time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_nanos() as u64,
                "from": ports[*from].name, "to": ports[*to].name, "fate": fate, "delay_us": delay.as_micros() as u64,
                "protocol": headers.map(|headers| headers.protocol),
                "ports": headers.and_then(|headers| headers.ports(head)), "bytes": bytes, "head": hex,
            })
        };
        json!({ "packets": self.records.iter().map(packet).collect::<Vec<_>>(), "missed": self.missed })
    }
}
