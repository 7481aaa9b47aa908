//! Forwards frames between the ports of nodes: first the cuts, then the packet faults of the receiver.

use std::collections::HashMap;
use std::io;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use squall_node::cluster::local::Port;

use super::connections::{Connections, Direction};
use super::frame::{self, ACK, Endpoint, Headers, IP, RST, Tcp};
use super::ports::{open_ring, route};
use super::trace::{FrameOutcome, Trace};
use super::traffic::Traffic;
use crate::CutOptions;
use crate::cut::Pair;
use crate::packets::{Backlog, BySender, Decision, Flow, Scope};
use crate::sys::PacketRing;

/// The maximum number of packets held for one receiver. Further packets are dropped.
const HELD_MAX: usize = 65_535;

/// The state of the switch. Nodes are indices into `ports`.
pub(super) struct Forwarding {
    pub(super) ring: PacketRing,
    pub(super) ports: Vec<Port>,
    pub(super) cuts: Cuts,
    pub(super) trace: Option<Trace>,
    pub(super) traffic: Option<Traffic>,
    /// Frames that were sent to nodes.
    pub(super) sent: u64,
    /// The held packets of each receiver.
    backlogs: Vec<Backlog<Vec<u8>>>,
    /// No held packet is due before this time.
    next_due: Option<Instant>,
    connections: Connections,
    /// Frames that were read from the ring and then dropped because a buffer was full.
    overflowed: u64,
    buffer: Vec<u8>,
}

/// The active partition.
#[derive(Default)]
pub(super) struct Cuts {
    /// The cut directions, each with the number of packets dropped in it.
    pub(super) dropped: HashMap<Pair, u64>,
    pub(super) how: CutOptions,
    /// Whether a flapping cut lets packets pass at the moment.
    pub(super) is_suspended: bool,
}

impl Forwarding {
    /// Begins to receive on these ports.
    pub(super) fn open(ports: Vec<Port>) -> io::Result<Forwarding> {
        Ok(Forwarding {
            ring: open_ring(&ports)?,
            backlogs: ports.iter().map(|_| Backlog::new()).collect(),
            ports,
            cuts: Cuts::default(),
            trace: None,
            traffic: None,
            sent: 0,
            next_due: None,
            connections: Connections::default(),
            overflowed: 0,
            buffer: Vec::new(),
        })
    }

    /// Handles up to `frames` waiting frames and sends the packets that are due. Returns when the next one is due.
    pub(super) fn work(&mut self, frames: usize) -> Option<Instant> {
        let mut frame = std::mem::take(&mut self.buffer);
        for _ in 0..frames {
            self.send_due();
            let Some(interface) = self.ring.receive(&mut frame) else { break };
            route(&self.ports, interface, &frame).for_each(|nodes| self.forward(nodes, &frame));
        }
        self.buffer = frame;
        self.next_due
    }

    /// The number of frames that were lost because a buffer was full, rather than by a fault.
    pub(super) fn overflowed(&mut self) -> u64 {
        self.overflowed + self.ring.overflowed()
    }

    /// Sets the flows that a node receives: see [`Backlog::set`].
    pub(super) fn shape(&mut self, to: usize, flows: &[Flow], seed: u64) -> BySender {
        let before = self.backlogs[to].set(flows, seed);
        self.next_due = Some(Instant::now());
        self.send_due();
        before
    }

    /// Selects the packets to which a node's flows apply.
    pub(super) fn set_scope(&mut self, to: usize, scope: &Scope) {
        self.backlogs[to].set_scope(scope);
    }

    pub(super) fn counts(&self, to: usize) -> BySender {
        self.backlogs[to].counts()
    }

    /// Resets both ends of each connection that the cut covers, and returns their number.
    pub(super) fn reset_connections(&mut self) -> usize {
        let (cuts, ports) = (&self.cuts, &self.ports);
        let cut = self.connections.take(|direction| {
            let pair = pair(ports, direction.nodes.map(usize::from), direction.is_ipv4);
            cuts.dropped.contains_key(&pair) && cuts.how.covers(Some(direction.ports))
        });
        for (Direction { nodes, ports, .. }, senders) in &cut {
            for (from, to) in [(0, 1), (1, 0)] {
                let [source, destination] = [from, to].map(|end| Endpoint {
                    mac: self.ports[usize::from(nodes[end])].mac,
                    ip: senders[end].ip,
                    port: ports[end],
                });
                // A reset must have exactly the sequence number that the receiver expects (RFC 5961). That is the
                // sender's next one, or the receiver's last acknowledgement if later data has not arrived.
                let (next, ack) = (senders[from].next, senders[to].ack);
                for sequence in [next].into_iter().chain((ack != next).then_some(ack)) {
                    self.send(usize::from(nodes[to]), &frame::reset(source, destination, sequence, None));
                }
            }
        }
        cut.len()
    }

    fn forward(&mut self, nodes @ [_, to]: [usize; 2], frame: &[u8]) {
        let Some(headers) = Headers::parse(frame).filter(|headers| !headers.is_link_control(frame)) else {
            return self.deliver(nodes, frame, FrameOutcome::Forwarded);
        };
        // Faults identify nodes by address, but apply to all packets between those nodes, whatever their addresses.
        let pair @ (sender, _) = pair(&self.ports, nodes, headers.ip.source.is_ipv4());
        let tcp = headers.tcp(frame);
        // A cut with `reset` lets resets pass, just like those that the switch sends itself.
        let is_exempt =
            self.cuts.is_suspended || self.cuts.how.reset && tcp.is_some_and(|tcp| tcp.flags & RST != 0);
        if !is_exempt
            && self.cuts.how.covers(headers.ports(frame))
            && let Some(dropped) = self.cuts.dropped.get_mut(&pair)
        {
            *dropped += 1;
            return match tcp.filter(|_| self.cuts.how.reset) {
                Some(tcp) => self.refuse(nodes, frame, &headers, tcp),
                None => self.record(nodes, frame, FrameOutcome::Cut, Duration::ZERO),
            };
        }
        if let Some(tcp) = tcp {
            self.connections.see(nodes.map(|node| node as u8), &headers, tcp);
        }
        let Some(corrupts) = self.backlogs[to].profile(sender).map(|profile| profile.corrupt > 0.0) else {
            return self.deliver(nodes, frame, FrameOutcome::Forwarded);
        };
        for mut segment in headers.segments(frame) {
            if corrupts {
                frame::finish_checksum(&mut segment);
            }
            self.apply_packet_faults(nodes, sender, segment, headers.ip.header);
        }
    }

    fn apply_packet_faults(
        &mut self,
        nodes @ [_, to]: [usize; 2],
        sender: IpAddr,
        mut frame: Vec<u8>,
        header: usize,
    ) {
        if self.backlogs[to].len() >= HELD_MAX {
            self.overflowed += 1;
            return self.record(nodes, &frame, FrameOutcome::Overflowed, Duration::ZERO);
        }
        let Decision::Arrives { corrupted, twice, delay } =
            self.backlogs[to].decide(sender, &mut frame[IP..], header)
        else {
            return self.record(nodes, &frame, FrameOutcome::Lost, Duration::ZERO);
        };
        if twice {
            self.deliver(nodes, &frame, FrameOutcome::Duplicate);
            self.backlogs[to].count_copy(sender);
        }
        let fate = if corrupted { FrameOutcome::Corrupted } else { FrameOutcome::Forwarded };
        let Some(delay) = delay else { return self.deliver(nodes, &frame, fate) };
        self.record(nodes, &frame, fate, delay.duration());
        self.backlogs[to].hold(frame, delay);
        self.next_due = self.next_due.into_iter().chain(self.backlogs[to].next_due()).min();
    }

    /// Answers a segment as a host with a closed port does (RFC 9293, section 3.10.7.1).
    fn refuse(&mut self, nodes @ [from, to]: [usize; 2], frame: &[u8], headers: &Headers, tcp: Tcp) {
        let sender = Endpoint { mac: self.ports[from].mac, ip: headers.ip.source, port: tcp.ports[0] };
        let receiver = Endpoint { mac: self.ports[to].mac, ip: headers.ip.destination, port: tcp.ports[1] };
        let (sequence, ack) = if tcp.flags & ACK != 0 { (tcp.ack, None) } else { (0, Some(tcp.next)) };
        self.record(nodes, frame, FrameOutcome::Reset, Duration::ZERO);
        self.send(from, &frame::reset(receiver, sender, sequence, ack));
    }

    fn send_due(&mut self) {
        let Some(due) = self.next_due else { return };
        let now = Instant::now();
        if due <= now {
            for to in 0..self.backlogs.len() {
                while let Some(frame) = self.backlogs[to].release_due(now) {
                    self.send(to, &frame);
                }
            }
            self.next_due = self.backlogs.iter().filter_map(Backlog::next_due).min();
        }
    }

    fn deliver(&mut self, nodes: [usize; 2], frame: &[u8], fate: FrameOutcome) {
        self.record(nodes, frame, fate, Duration::ZERO);
        self.send(nodes[1], frame);
    }

    fn record(&mut self, nodes: [usize; 2], frame: &[u8], fate: FrameOutcome, delay: Duration) {
        if let Some(trace) = &mut self.trace {
            trace.record(nodes, frame, fate, delay);
        }
        if let Some(traffic) = &self.traffic {
            traffic.record(nodes, frame, fate);
        }
    }

    fn send(&mut self, to: usize, frame: &[u8]) {
        match self.ring.send(self.ports[to].index, frame) {
            Ok(()) => self.sent += 1,
            // Other errors mean that the node is gone.
            Err(error) => self.overflowed += u64::from(error.kind() == io::ErrorKind::WouldBlock),
        }
    }
}

/// The IPv4 or IPv6 addresses of two nodes.
fn pair(ports: &[Port], nodes: [usize; 2], is_ipv4: bool) -> Pair {
    nodes.map(|node| if is_ipv4 { ports[node].ip.into() } else { IpAddr::from(ports[node].ip6) }).into()
}
