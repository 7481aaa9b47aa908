//! Network and clock faults in a deterministic run. Shared with `squall-determinism`; not a stable interface.
//!
//! The supervisor of such a run simulates the network and the clocks, and keeps the [`Faults`] that apply to them. The
//! agents change those faults through requests, and make the same receipts as with the other mechanisms.

mod requests;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use anyhow::Result;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use squall_node::wiring::Wiring;

pub(super) use self::requests::faults;
#[cfg(target_arch = "x86_64")]
pub use super::clock::Vdso;
use super::cut::Pair;
use super::packets::{BySender, Counts, Fate as PacketFate, Scope, Selector, Shaper};
use super::{CutOptions, Flow, Skew};

/// The bytes of a segment's IP and TCP headers.
const HEADER_BYTES: usize = 52;

/// The two ends of one direction of a connection.
#[derive(Clone, Copy)]
pub struct Route {
    /// The sender.
    pub from: SocketAddr,
    /// The receiver.
    pub to: SocketAddr,
}

/// The decision about one segment.
pub enum Fate {
    /// The segment arrives, possibly later than it would without faults.
    Arrives {
        /// The additional delay.
        delay_ns: u64,
    },
    /// It is dropped.
    Lost,
    /// It is answered with a reset.
    Refused,
}

/// A request of an agent about the faults of its node.
#[derive(Serialize, Deserialize)]
enum Change {
    SetCut {
        pairs: Vec<Pair>,
        how: CutOptions,
    },
    EngageCut(bool),
    /// Returns each cut pair with the number of segments dropped for it.
    ReadCut,
    /// Returns the counts from before the change.
    SetFlows {
        flows: Vec<Flow>,
        seed: u64,
    },
    SetScope(Scope),
    ReadFlows,
    /// Returns the [`ClockReading`] from before the change.
    SetSkew(Skew),
    ReadSkew,
}

#[derive(Default, Serialize, Deserialize)]
struct ClockReading {
    /// The offsets of the real-time clock and of the monotonic clock from the true time.
    errors_ns: [i64; 2],
    /// How many times the target has read a time that the current skew had changed.
    wrong_reads: u64,
}

/// The active faults of all nodes, keyed by the number of the node whose agent set them.
#[derive(Default)]
pub struct Faults {
    cuts: BTreeMap<u8, Cut>,
    /// The flows that a node receives, by sender.
    flows: BTreeMap<u8, BTreeMap<IpAddr, (Shaper, Counts)>>,
    selectors: BTreeMap<u8, Selector>,
    clocks: BTreeMap<u8, SkewedClock>,
}

#[derive(Default)]
struct Cut {
    dropped: BTreeMap<Pair, u64>,
    how: CutOptions,
    is_suspended: bool,
}

impl Cut {
    fn covers(&self, Route { from, to }: Route) -> bool {
        let has_port = self.how.covers(Some([from.port(), to.port()]));
        !self.is_suspended && has_port && self.dropped.contains_key(&(from.ip(), to.ip()))
    }
}

#[derive(Default)]
struct SkewedClock {
    skew: Skew,
    since_ns: u64,
    /// The offset of the monotonic clock when the skew began. The clock keeps that offset, because it never goes back.
    lead_ns: i64,
    wrong_reads: u64,
}

impl SkewedClock {
    fn errors_ns(&self, now_ns: u64) -> [i64; 2] {
        let ([real, monotonic], after_ns) = (self.skew.clocks.each(), (now_ns - self.since_ns) as i64);
        let offset_ns = self.skew.monotonic_jump_ns();
        let forward = Skew { offset_ns, drift_ppm: self.skew.drift_ppm, ..Skew::default() };
        [
            if real { self.skew.error_ns(after_ns) } else { 0 },
            self.lead_ns.saturating_add(if monotonic { forward.error_ns(after_ns) } else { 0 }),
        ]
    }
}

impl Faults {
    /// Performs a request of this node's agent.
    ///
    /// # Errors
    /// The request is malformed.
    pub fn perform(&mut self, node: u8, now_ns: u64, request: Value) -> Result<Value> {
        let counts = |flows: &BTreeMap<IpAddr, (Shaper, Counts)>| {
            json!(BySender::from_iter(flows.iter().map(|(&from, (_, counts))| (from, counts.clone()))))
        };
        let reading =
            |it: &SkewedClock| ClockReading { errors_ns: it.errors_ns(now_ns), wrong_reads: it.wrong_reads };
        Ok(match serde_json::from_value(request)? {
            Change::SetCut { pairs, how } => {
                let dropped = pairs.into_iter().map(|pair| (pair, 0)).collect();
                self.cuts.insert(node, Cut { dropped, how, is_suspended: false });
                Value::Null
            }
            Change::EngageCut(on) => {
                self.cuts.entry(node).or_default().is_suspended = !on;
                Value::Null
            }
            Change::ReadCut => json!(Vec::from_iter(&self.cuts.entry(node).or_default().dropped)),
            Change::SetFlows { flows, seed } => {
                let mut old = self.flows.remove(&node).unwrap_or_default();
                let before = counts(&old);
                let line = |(from, shaper): (IpAddr, Shaper)| {
                    let mut counts = old.remove(&from).map(|(_, counts)| counts).unwrap_or_default();
                    counts.held_us.push(0);
                    (from, (shaper, counts))
                };
                self.flows.insert(node, Shaper::of_flows(&flows, seed).map(line).collect());
                before
            }
            Change::SetScope(scope) => {
                self.selectors.insert(node, Selector::new(&scope));
                Value::Null
            }
            Change::ReadFlows => counts(self.flows.entry(node).or_default()),
            Change::SetSkew(skew) => {
                let before = reading(self.clocks.entry(node).or_default());
                self.clocks.insert(
                    node,
                    SkewedClock { skew, since_ns: now_ns, lead_ns: before.errors_ns[1], wrong_reads: 0 },
                );
                json!(before)
            }
            Change::ReadSkew => json!(reading(self.clocks.entry(node).or_default())),
        })
    }

    /// Whether a partition covers this direction.
    pub fn cuts(&self, route: Route) -> bool {
        self.cuts.values().any(|cut| cut.covers(route))
    }

    /// Counts a segment that a partition drops, and returns that partition.
    fn drop_segment(&mut self, route: Route) -> Option<&Cut> {
        let cut = self.cuts.values_mut().find(|cut| cut.covers(route))?;
        *cut.dropped.entry((route.from.ip(), route.to.ip())).or_default() += 1;
        Some(cut)
    }

    /// Whether the acknowledgement of a segment on this route reaches its sender.
    pub fn acknowledges(&mut self, Route { from, to }: Route) -> bool {
        self.drop_segment(Route { from: to, to: from }).is_none()
    }

    /// Decides whether and when a TCP segment with this many bytes of data arrives.
    pub fn fate(&mut self, wiring: &Wiring, now_ns: u64, route: Route, bytes: usize) -> Fate {
        if let Some(cut) = self.drop_segment(route) {
            return if cut.how.reset { Fate::Refused } else { Fate::Lost };
        }
        let receiver = wiring.owner(route.to.ip()).unwrap_or_default();
        let (from, ports) = (route.from.ip(), Some([route.from.port(), route.to.port()]));
        let flow = self.flows.get_mut(&receiver).and_then(|it| it.get_mut(&from));
        let selector = self.selectors.entry(receiver).or_default();
        let Some((shaper, counts)) =
            flow.and_then(|(own, counts)| Some((selector.shaper(from, ports, own)?, counts)))
        else {
            return Fate::Arrives { delay_ns: 0 };
        };
        counts.seen += 1;
        let PacketFate::Arrives { at_ns, flipped, twice } = shaper.fate(now_ns, bytes + HEADER_BYTES, bytes)
        else {
            counts.lost += 1;
            return Fate::Lost;
        };
        // Duplicates and corruption are counted, but TCP discards a duplicate and any segment with a bad checksum.
        counts.doubled += u64::from(twice);
        counts.corrupted += u64::from(flipped.is_some());
        if let Some(held_us) = counts.held_us.last_mut().filter(|_| at_ns > now_ns) {
            *held_us += (at_ns - now_ns) / 1_000;
            counts.delayed += 1;
        }
        if flipped.is_some() { Fate::Lost } else { Fate::Arrives { delay_ns: at_ns - now_ns } }
    }

    /// Whether a clock fault is active on this node.
    pub fn skews_clock(&self, node: u8) -> bool {
        self.clocks.get(&node).is_some_and(|clock| clock.skew != Skew::default())
    }

    /// The offset from the true time that a target process sees when it reads a clock on this node. Counts the read if
    /// the skew affects it.
    pub fn read_clock(&mut self, node: u8, is_monotonic: bool, now_ns: u64) -> i64 {
        let Some(clock) = self.clocks.get_mut(&node) else { return 0 };
        let error_ns = clock.errors_ns(now_ns)[usize::from(is_monotonic)];
        clock.wrong_reads += u64::from(error_ns != if is_monotonic { clock.lead_ns } else { 0 });
        error_ns
    }
}
