//! Receives the frames that nodes send to each other, and finds their ports.

use std::io;

use nix::libc::{self, sock_filter};
use squall_node::cluster::local::Port;

use super::frame::{ETHERNET, IP};
use crate::sys::PacketRing;

/// The number of ring slots per node; `SLOTS_MIN` is the minimum in total. A slot takes 2 kB.
const SLOTS_PER_NODE: usize = 256;
const SLOTS_MIN: usize = 2048;

/// Begins to receive the frames between these ports.
pub(super) fn open_ring(ports: &[Port]) -> io::Result<PacketRing> {
    PacketRing::open(SLOTS_MIN.max(ports.len() * SLOTS_PER_NODE), &mut between_nodes())
}

/// The sender and each receiver of a frame that arrived on this interface, as indices into `ports`.
pub(super) fn route(
    ports: &[Port],
    interface: u32,
    frame: &[u8],
) -> impl Iterator<Item = [usize; 2]> + use<> {
    let from = ports.iter().position(|port| port.index == interface);
    let (from, receivers) = match from.zip(frame.get(ETHERNET..IP).map(|header| &header[..6])) {
        None => (0, 0..0),
        Some((from, mac)) => {
            let to = usize::from(mac[5]).wrapping_sub(1);
            // Broadcast, multicast and addresses that a node added itself are flooded.
            (
                from,
                if ports.get(to).is_some_and(|port| port.mac == mac) { to..to + 1 } else { 0..ports.len() },
            )
        }
    };
    receivers.filter(move |&to| to != from).map(move |to| [from, to])
}

/// A filter that leaves out the frames to the controller and those on loopback, whose MAC addresses are zero.
fn between_nodes() -> [sock_filter; 5] {
    let [_, _, controller @ ..] = Port::controller_mac();
    let step = |code: u32, k, jt| sock_filter { code: code as u16, jt, jf: 0, k };
    [
        step(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 2, 0),
        step(libc::BPF_JMP | libc::BPF_JEQ, u32::from_be_bytes(controller), 2),
        step(libc::BPF_JMP | libc::BPF_JEQ, 0, 1),
        step(libc::BPF_RET, u32::MAX, 0),
        step(libc::BPF_RET, 0, 0),
    ]
}
