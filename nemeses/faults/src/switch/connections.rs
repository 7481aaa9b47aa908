//! Tracks the TCP connections between nodes, so that a cut can reset idle ones.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::frame::{ACK, FIN, Headers, RST, SYN, Tcp};

/// The maximum number of tracked directions. A connection whose last packets were lost is never seen to end.
const TRACKED_MAX: usize = 1 << 18;

/// One direction of a connection. Nodes are indices of the switch's ports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Direction {
    pub(super) ports: [u16; 2],
    pub(super) nodes: [u8; 2],
    pub(super) is_ipv4: bool,
}

impl Direction {
    fn reversed(self) -> Direction {
        Direction { nodes: [self.nodes[1], self.nodes[0]], ports: [self.ports[1], self.ports[0]], ..self }
    }
}

/// The latest state of the sender of one direction.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sender {
    pub(super) ip: IpAddr,
    /// The sequence number that follows the last byte sent.
    pub(super) next: u32,
    /// Its last acknowledgement.
    pub(super) ack: u32,
    has_closed: bool,
}

#[derive(Default)]
pub(super) struct Connections(BTreeMap<Direction, Sender>);

impl Connections {
    /// Notes a segment that passes from one node to another.
    pub(super) fn see(&mut self, nodes: [u8; 2], headers: &Headers, tcp: Tcp) {
        let direction = Direction { nodes, ports: tcp.ports, is_ipv4: headers.ip.source.is_ipv4() };
        let closes = tcp.flags & FIN != 0;
        if tcp.flags & RST != 0
            || closes && self.0.get(&direction.reversed()).is_some_and(|peer| peer.has_closed)
        {
            self.0.remove(&direction);
            self.0.remove(&direction.reversed());
        } else if let Some(sender) = self.0.get_mut(&direction).filter(|_| tcp.flags & SYN == 0) {
            // Retransmissions and keep-alive probes have lower sequence numbers.
            if tcp.next.wrapping_sub(sender.next) < 1 << 31 {
                sender.next = tcp.next;
            }
            if tcp.flags & ACK != 0 {
                sender.ack = tcp.ack;
            }
            sender.has_closed |= closes;
        } else if tcp.flags & SYN != 0 || tcp.has_data && !closes {
            if self.0.len() >= TRACKED_MAX {
                self.0.pop_first();
            }
            let sender = Sender { ip: headers.ip.source, next: tcp.next, ack: tcp.ack, has_closed: false };
            self.0.insert(direction, sender);
        }
    }

    /// Removes each connection with a direction that satisfies `is_chosen`. Returns those directions, each with the
    /// states of its sender and its receiver.
    pub(super) fn take(&mut self, is_chosen: impl Fn(&Direction) -> bool) -> Vec<(Direction, [Sender; 2])> {
        let chosen: Vec<Direction> = self.0.keys().copied().filter(is_chosen).collect();
        let both = |direction| {
            Some((direction, [self.0.remove(&direction)?, self.0.remove(&direction.reversed())?]))
        };
        chosen.into_iter().filter_map(both).collect()
    }
}
