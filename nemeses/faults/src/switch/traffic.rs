//! Counts the packets on each link between nodes over time, and writes them to a capture file on request.
//!
//! If the user-space switch is running, it counts the frames that it handles. Otherwise a tap counts copies of the
//! frames that the kernel forwards.

use std::collections::BTreeMap;
use std::os::fd::AsFd as _;
use std::path::PathBuf;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result};
use nix::poll::{PollFd, PollFlags, poll};
use serde::Deserialize;
use serde_json::{Value, json};
use squall_history::Receipt;
use squall_history::parallel::Locked;
use squall_node::agent::NodeFault;
use squall_node::cluster::local::Port;

use super::Switch;
use super::frame::{ETHERNET, Headers};
use super::pcap::Pcap;
use super::ports::{open_ring, route};
use super::trace::FrameOutcome;
use crate::sys::PacketRing;

/// The kind of the request that controls the counting.
pub const TRAFFIC: &str = "switch-traffic";

/// The initial length of a counting interval. It doubles whenever there are more than [`COUNTERS_MAX`] counters.
const INTERVAL: Duration = Duration::from_millis(100);
const COUNTERS_MAX: usize = 50_000;

/// How often the tap empties its ring. Waking for each packet would cost as much as forwarding it.
const TAP_EVERY_MS: u8 = 20;

/// The counters, shared by the thread that counts and the agent.
#[derive(Clone)]
pub(super) struct Traffic(Arc<Mutex<Counters>>);

struct Counters {
    start: (Instant, SystemTime),
    interval: Duration,
    /// Packets, bytes and dropped packets, by interval, sender and receiver.
    links: BTreeMap<(u32, u8, u8), [u64; 3]>,
    /// Frames that the tap did not see, because its ring was full.
    missed: u64,
    pcap: Option<Pcap>,
}

impl Traffic {
    fn new(pcap: Option<Pcap>) -> Traffic {
        let start = (Instant::now(), SystemTime::now());
        let counters = Counters { start, interval: INTERVAL, links: BTreeMap::new(), missed: 0, pcap };
        Traffic(Arc::new(Mutex::new(counters)))
    }

    /// Counts a frame, which begins with its offload header. ARP, neighbour discovery and multicast membership are
    /// captured but not counted: the kernels send them to all nodes, so every link would seem to be in use.
    pub(super) fn record(&self, [from, to]: [usize; 2], frame: &[u8], fate: FrameOutcome) {
        let is_counted = Headers::parse(frame).is_some_and(|headers| !headers.is_link_control(frame));
        let (mut counters, frame) = (self.0.locked(), &frame[ETHERNET..]);
        if let Some(pcap) = &mut counters.pcap {
            pcap.push(frame, fate.comment());
        }
        if !is_counted {
            return;
        }
        let interval = (counters.start.0.elapsed().as_nanos() / counters.interval.as_nanos()) as u32;
        let [packets, bytes, dropped] = counters.links.entry((interval, from as u8, to as u8)).or_default();
        *packets += 1;
        *bytes += frame.len() as u64;
        *dropped += u64::from(fate.is_dropped());
        if counters.links.len() > COUNTERS_MAX {
            counters.double_interval();
        }
    }
}

impl Counters {
    fn double_interval(&mut self) {
        self.interval *= 2;
        for ((interval, from, to), counts) in std::mem::take(&mut self.links) {
            let sums = self.links.entry((interval / 2, from, to)).or_default();
            sums.iter_mut().zip(counts).for_each(|(sum, count)| *sum += count);
        }
    }
}

/// A thread that counts the frames which the kernel forwards. Dropping it ends the thread.
struct Tap(Option<(mpsc::Sender<()>, JoinHandle<()>)>);

impl Tap {
    fn start(traffic: Traffic) -> Result<Tap> {
        let ports = Port::all().context("listing the ports")?;
        let ring = open_ring(&ports).context("opening a packet socket")?;
        let (stop, stopped) = mpsc::channel();
        let thread = crate::threads::spawn("tap", move || tap(ring, &ports, &traffic, &stopped))?;
        Ok(Tap(Some((stop, thread))))
    }
}

impl Drop for Tap {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.0.take() {
            drop(stop);
            let _ = thread.join();
        }
    }
}

fn tap(mut ring: PacketRing, ports: &[Port], traffic: &Traffic, stopped: &mpsc::Receiver<()>) {
    let (captures, mut frame) = (traffic.0.locked().pcap.is_some(), Vec::new());
    loop {
        // Wake for each frame when capturing, so that its timestamp is accurate.
        if captures {
            let _ = poll(&mut [PollFd::new(ring.as_fd(), PollFlags::POLLIN)], TAP_EVERY_MS);
        }
        let pause = Duration::from_millis(if captures { 0 } else { TAP_EVERY_MS.into() });
        let is_last = stopped.recv_timeout(pause) != Err(RecvTimeoutError::Timeout);
        for _ in 0..ring.slots() {
            let Some(interface) = ring.receive(&mut frame) else { break };
            route(ports, interface, &frame)
                .for_each(|nodes| traffic.record(nodes, &frame, FrameOutcome::Forwarded));
        }
        if is_last {
            traffic.0.locked().missed = ring.overflowed();
            return;
        }
    }
}

/// The pseudo-fault `switch-traffic`: injecting starts counting, healing stops it, and `observe` returns the counters.
pub(crate) struct Counting {
    switch: Switch,
    traffic: Option<Traffic>,
    tap: Option<Tap>,
    /// Whether the switch does the counting. A tap cannot see which packets the kernel's filters drop.
    sees_drops: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CountingArgs {
    /// The capture file to write.
    pcap: Option<PathBuf>,
}

impl Counting {
    pub(crate) fn new(switch: Switch) -> Counting {
        Counting { switch, traffic: None, tap: None, sees_drops: false }
    }
}

impl NodeFault for Counting {
    fn kind(&self) -> &'static str {
        TRAFFIC
    }

    fn inject(&mut self, args: &Value, _pids: &[i32]) -> Result<Receipt> {
        let CountingArgs { pcap } = CountingArgs::deserialize(args).context("the arguments of counting")?;
        let create =
            |path: PathBuf| Pcap::create(&path).with_context(|| format!("making {}", path.display()));
        let traffic = Traffic::new(pcap.map(create).transpose()?);
        self.sees_drops = match self.switch.if_running() {
            Some(switch) => switch.with(|state| state.traffic = Some(traffic.clone())).map(|()| true)?,
            None => Tap::start(traffic.clone()).map(|tap| self.tap = Some(tap)).map(|()| false)?,
        };
        self.traffic = Some(traffic);
        Ok(Receipt::confirmed("counting packets"))
    }

    fn observe(&mut self, _pids: &[i32]) -> Result<Value> {
        let Some(counters) = self.traffic.as_ref().map(|traffic| traffic.0.locked()) else {
            return Ok(Value::Null);
        };
        let row = |(&(interval, from, to), &[packets, bytes, dropped]): (&(u32, u8, u8), &[u64; 3])| {
            [interval.into(), from.into(), to.into(), packets, bytes, dropped]
        };
        Ok(json!({
            "start_unix_ns": counters.start.1.duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos() as u64,
            "interval_ns": counters.interval.as_nanos() as u64,
            "sees_drops": self.sees_drops,
            "missed": counters.missed,
            "not_captured": counters.pcap.as_ref().map_or(0, |pcap| pcap.omitted),
            "links": counters.links.iter().map(row).collect::<Vec<_>>(),
        }))
    }

    fn heal(&mut self, _pids: &[i32]) -> Result<Receipt> {
        self.tap = None;
        let Some(traffic) = &self.traffic else { return Ok(Receipt::unconfirmed("no packet was counted")) };
        if let Some(switch) = self.switch.if_running() {
            switch.with(|state| state.traffic = None)?;
        }
        traffic.0.locked().pcap.as_mut().map(Pcap::flush).transpose().context("writing the capture")?;
        Ok(Receipt::confirmed("counting has ended"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn longer_intervals_keep_the_sums_of_each_link() {
        let traffic = Traffic::new(None);
        let mut counters = traffic.0.locked();
        counters.links = [((0, 0, 1), [1, 60, 0]), ((1, 0, 1), [2, 90, 1]), ((2, 0, 1), [4, 1, 0])].into();
        counters.double_interval();
        assert_eq!(counters.interval, 2 * INTERVAL);
        assert_eq!(counters.links, [((0, 0, 1), [3, 150, 1]), ((1, 0, 1), [4, 1, 0])].into());
    }
}
