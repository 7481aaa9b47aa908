//! Ethernet frames as the switch sees them: reading headers, doing a network card's offloads, and making TCP resets.
//!
//! Each frame is preceded by a `struct virtio_net_hdr`, which says whether the sender left its checksum and its
//! segmentation to the card. Frames that are only forwarded keep both, so the receiver's kernel skips the work too.

use std::net::IpAddr;

use crate::packets::{Packet, TCP, UDP, be16};
use crate::sys::OFFLOAD_HEADER;

/// Offset of the Ethernet header.
pub(super) const ETHERNET: usize = OFFLOAD_HEADER;
/// Offset of the IP header.
pub(super) const IP: usize = ETHERNET + 14;

const IGMP: u8 = 2;
const ICMP6: u8 = 58;

pub(super) const FIN: u8 = 0x01;
pub(super) const SYN: u8 = 0x02;
pub(super) const RST: u8 = 0x04;
const PSH: u8 = 0x08;
pub(super) const ACK: u8 = 0x10;
const CWR: u8 = 0x80;

/// The flag of the offload header for a checksum that holds only the sum of the pseudo-header.
const NEEDS_CHECKSUM: u8 = 1;

/// The headers of an IP packet in a frame.
#[derive(Clone, Copy, Debug)]
pub(super) struct Headers {
    pub(super) ip: Packet,
    pub(super) protocol: u8,
    /// Offset of the transport header in the frame. Fragments after the first have none.
    transport: Option<usize>,
}

/// The fields of a TCP header that a reset depends on.
#[derive(Clone, Copy, Debug)]
pub(super) struct Tcp {
    pub(super) ports: [u16; 2],
    pub(super) flags: u8,
    /// The sequence number that follows this segment.
    pub(super) next: u32,
    pub(super) ack: u32,
    pub(super) has_data: bool,
}

impl Headers {
    /// `None` if the frame holds no IP packet.
    pub(super) fn parse(frame: &[u8]) -> Option<Headers> {
        let ip = Packet::parse(frame.get(IP..)?)?;
        if be16(frame, IP - 2)? != if ip.source.is_ipv4() { 0x0800 } else { 0x86dd } {
            return None;
        }
        let (protocol, transport) = ip.transport(&frame[IP..])?;
        Some(Headers { ip, protocol, transport: transport.map(|at| IP + at) })
    }

    /// Whether this is neighbour discovery or multicast membership. Like ARP, these are exempt from all faults;
    /// otherwise a one-way cut would soon affect both directions.
    pub(super) fn is_link_control(&self, frame: &[u8]) -> bool {
        let kind = || self.transport.and_then(|at| frame.get(at));
        self.protocol == IGMP || self.protocol == ICMP6 && matches!(kind(), Some(130..=137 | 143))
    }

    /// The source and destination ports of TCP or UDP.
    pub(super) fn ports(&self, frame: &[u8]) -> Option<[u16; 2]> {
        self.ip.ports(frame.get(IP..)?)
    }

    pub(super) fn tcp(&self, frame: &[u8]) -> Option<Tcp> {
        let at = self.transport.filter(|_| self.protocol == TCP)?;
        let data = frame.len().checked_sub(self.payload(frame)?)? as u32;
        let flags = *frame.get(at + 13)?;
        let length = data + u32::from(flags & SYN != 0) + u32::from(flags & FIN != 0);
        let (next, ack) = (be32(frame, at + 4)?.wrapping_add(length), be32(frame, at + 8)?);
        Some(Tcp { ports: self.ports(frame)?, flags, next, ack, has_data: data > 0 })
    }

    /// Offset of the data of TCP or UDP in the frame.
    fn payload(&self, frame: &[u8]) -> Option<usize> {
        let at = self.transport?;
        match self.protocol {
            TCP => Some(at + usize::from(frame.get(at + 12)? >> 4).max(5) * 4),
            UDP => Some(at + 8),
            _ => None,
        }
    }

    /// Splits a frame whose segmentation was offloaded into the packets that a wire would carry. Any other frame is
    /// returned as it is.
    pub(super) fn segments(&self, frame: &[u8]) -> Vec<Vec<u8>> {
        let size = usize::from(u16::from_ne_bytes([frame[4], frame[5]]));
        let payload = self.payload(frame).filter(|&at| frame[1] != 0 && size > 0 && at < frame.len());
        let (Some(at), Some(payload)) = (self.transport, payload) else { return vec![frame.to_vec()] };
        let (head, data) = frame.split_at(payload);
        let segment = |(n, chunk): (usize, &[u8])| {
            let mut segment = [head, chunk].concat();
            if self.protocol == TCP {
                let sequence = be32(head, at + 4).unwrap_or_default().wrapping_add((n * size) as u32);
                segment[at + 4..at + 8].copy_from_slice(&sequence.to_be_bytes());
                let only_first = if n > 0 { CWR } else { 0 };
                let only_last = if (n + 1) * size < data.len() { FIN | PSH } else { 0 };
                segment[at + 13] &= !(only_first | only_last);
            } else {
                put16(&mut segment, at + 4, (8 + chunk.len()) as u16);
            }
            if self.ip.source.is_ipv4() {
                put16(&mut segment, IP + 4, be16(head, IP + 4).unwrap_or_default().wrapping_add(n as u16));
            }
            self.seal(&mut segment, at);
            segment
        };
        data.chunks(size).enumerate().map(segment).collect()
    }

    /// Writes the IP length and checksum for the frame's present size, and offloads the transport checksum.
    fn seal(&self, frame: &mut [u8], transport: usize) {
        let length = frame.len();
        let addresses = if self.ip.source.is_ipv4() {
            put16(frame, IP + 2, (length - IP) as u16);
            put16(frame, IP + 10, 0);
            let checksum = !sum(&frame[IP..IP + self.ip.header], 0);
            put16(frame, IP + 10, checksum);
            IP + 12..IP + 20
        } else {
            put16(frame, IP + 4, (length - IP - 40) as u16);
            IP + 8..IP + 40
        };
        let pseudo_header = sum(&frame[addresses], u32::from(self.protocol) + (length - transport) as u32);
        let field = if self.protocol == TCP { 16 } else { 6 };
        put16(frame, transport + field, pseudo_header);
        frame[..6].copy_from_slice(&[NEEDS_CHECKSUM, 0, 0, 0, 0, 0]);
        frame[6..8].copy_from_slice(&((transport - ETHERNET) as u16).to_ne_bytes());
        frame[8..10].copy_from_slice(&(field as u16).to_ne_bytes());
    }
}

/// Computes a checksum that was offloaded, so that the receiver verifies it and notices a flipped bit.
pub(super) fn finish_checksum(frame: &mut [u8]) {
    let start = ETHERNET + usize::from(u16::from_ne_bytes([frame[6], frame[7]]));
    let field = start + usize::from(u16::from_ne_bytes([frame[8], frame[9]]));
    if frame[0] & NEEDS_CHECKSUM != 0 && field + 2 <= frame.len() {
        // To UDP a zero means that there is no checksum; 0xffff is the same number in one's complement.
        let checksum = Some(!sum(&frame[start..], 0)).filter(|&sum| sum != 0).unwrap_or(0xffff);
        put16(frame, field, checksum);
    }
    frame[0] = 0;
}

/// One end of a TCP connection.
#[derive(Clone, Copy, Debug)]
pub(super) struct Endpoint {
    pub(super) mac: [u8; 6],
    pub(super) ip: IpAddr,
    pub(super) port: u16,
}

/// A TCP reset with this sequence number, and perhaps an acknowledgement.
pub(super) fn reset(from: Endpoint, to: Endpoint, sequence: u32, ack: Option<u32>) -> Vec<u8> {
    let octets = |ip: IpAddr| match ip {
        IpAddr::V4(ip) => ip.octets().to_vec(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    };
    // The EtherType, and the IP header up to the addresses, with a time to live of 64.
    let start: &[u8] = match from.ip {
        IpAddr::V4(_) => &[0x08, 0x00, 0x45, 0, 0, 0, 0, 0, 0x40, 0, 64, TCP, 0, 0],
        IpAddr::V6(_) => &[0x86, 0xdd, 0x60, 0, 0, 0, 0, 0, TCP, 64],
    };
    let mut frame =
        [&[0; ETHERNET][..], &to.mac, &from.mac, start, &octets(from.ip), &octets(to.ip)].concat();
    let transport = frame.len();
    frame.extend([from.port.to_be_bytes(), to.port.to_be_bytes()].concat());
    frame.extend([sequence.to_be_bytes(), ack.unwrap_or(0).to_be_bytes()].concat());
    frame.extend([5 << 4, if ack.is_some() { RST | ACK } else { RST }, 0, 0, 0, 0, 0, 0]);
    let ip = Packet { source: from.ip, destination: to.ip, header: transport - IP };
    Headers { ip, protocol: TCP, transport: Some(transport) }.seal(&mut frame, transport);
    frame
}

/// The one's complement sum of RFC 1071, added to `initial`.
fn sum(bytes: &[u8], initial: u32) -> u16 {
    let word = |pair: &[u8]| u64::from(pair[0]) << 8 | u64::from(pair.get(1).copied().unwrap_or(0));
    let mut sum = u64::from(initial) + bytes.chunks(2).map(word).sum::<u64>();
    while sum > 0xffff {
        sum = (sum & 0xffff) + (sum >> 16);
    }
    sum as u16
}

fn be32(bytes: &[u8], at: usize) -> Option<u32> {
    Some(u32::from(be16(bytes, at)?) << 16 | u32::from(be16(bytes, at + 2)?))
}

fn put16(bytes: &mut [u8], at: usize, value: u16) {
    bytes[at..at + 2].copy_from_slice(&value.to_be_bytes());
}

#[cfg(test)]
mod tests {
    use rand::{Rng as _, SeedableRng as _};
    use rand_chacha::ChaCha8Rng;

    use super::*;

    fn a_reset(from: &str, to: &str) -> Vec<u8> {
        let end = |ip: &str, port| Endpoint { mac: [2; 6], ip: ip.parse().unwrap(), port };
        reset(end(from, 1000), end(to, 2000), u32::MAX - 1500, Some(7))
    }

    #[test]
    fn the_sum_is_that_of_the_example_in_rfc_1071() {
        assert_eq!(sum(&[0x00, 0x01, 0xf2, 0x03, 0xf4, 0xf5, 0xf6, 0xf7], 0), 0xddf2);
        assert_eq!(sum(&[0xff, 0xff, 0x01], 1), 0x0101);
    }

    #[test]
    fn segments_continue_the_sequence_and_only_the_last_has_fin() {
        for mut frame in [a_reset("10.0.0.1", "10.0.0.2"), a_reset("fd00::1", "fd00::2")] {
            let flags = frame.len() - 7;
            frame[flags] = ACK | FIN;
            frame.extend([9; 2500]);
            frame[1] = 1;
            frame[4..6].copy_from_slice(&1000_u16.to_ne_bytes());
            let headers = Headers::parse(&frame).unwrap();
            let segments = headers.segments(&frame).into_iter().map(|segment| headers.tcp(&segment).unwrap());
            let seen: Vec<_> = segments.map(|tcp| (tcp.next, tcp.flags, tcp.ports)).collect();
            let ports = [1000, 2000];
            assert_eq!(seen, [(u32::MAX - 500, ACK, ports), (499, ACK, ports), (1000, ACK | FIN, ports)]);
        }
    }

    /// A process on a node can send any bytes through a raw socket, and a panic would stop the whole network.
    #[test]
    fn no_frame_causes_a_panic() {
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let valid = [a_reset("10.0.0.1", "10.0.0.2"), a_reset("fd00::1", "fd00::2")];
        let mut parsed = 0;
        for n in 0..50_000 {
            let mut frame = valid[n % 2].clone();
            frame.resize(rng.random_range(IP..frame.len() + 40), 0);
            for _ in 0..rng.random_range(0..12) {
                let at = rng.random_range(0..frame.len());
                frame[at] = [rng.random(), 0, 1, 44, UDP, ICMP6][rng.random_range(0..6)];
            }
            let Some(headers) = Headers::parse(&frame) else { continue };
            parsed += 1;
            let _ = (headers.is_link_control(&frame), headers.ports(&frame), headers.tcp(&frame));
            headers.segments(&frame).iter_mut().for_each(|segment| finish_checksum(segment));
        }
        assert!(parsed > 10_000, "{parsed}");
    }
}
