//! A packet socket (packet(7)) that receives through a ring of shared memory.
//!
//! A plain socket holds only `net.core.rmem_max` bytes for an ordinary user, a few hundred packets by default, and
//! loses the rest whenever its reader is not scheduled. A ring has no such limit, and saves a system call per packet.

use std::io;
use std::os::fd::{AsFd, AsRawFd as _, BorrowedFd, FromRawFd as _, OwnedFd};
use std::ptr::NonNull;
use std::sync::atomic::{AtomicU32, Ordering};

use nix::errno::Errno;
use nix::libc;
use nix::sys::socket::{MsgFlags, recv, setsockopt, sockopt};

/// Bytes of the `struct virtio_net_hdr` that precedes each frame, received or sent.
pub(crate) const OFFLOAD_HEADER: usize = 10;

/// Bytes of a slot of the ring: enough for a frame of the usual MTU with its headers.
const SLOT: usize = 2048;
/// The kernel allocates the ring in blocks, each a multiple of the page size.
const BLOCK: usize = 64 << 10;
/// The requested size of the socket's receive queue, which holds the frames that are too long for a slot.
const QUEUE: usize = 32 << 20;
/// The longest frame: a segment of 64 kB that a network card would split.
const FRAME_MAX: usize = (64 << 10) + 256;

// From linux/if_packet.h.
const PACKET_RX_RING: i32 = 5;
const PACKET_STATISTICS: i32 = 6;
const PACKET_COPY_THRESH: i32 = 7;
const PACKET_VERSION: i32 = 10;
const PACKET_VNET_HDR: i32 = 15;
const PACKET_IGNORE_OUTGOING: i32 = 23;
const TPACKET_V2: i32 = 1;
const TP_STATUS_USER: u32 = 1;
const TP_STATUS_COPY: u32 = 2;

/// Receives the frames that arrive on any interface of a network namespace, and sends frames out of any.
pub(crate) struct PacketRing {
    socket: OwnedFd,
    memory: NonNull<u8>,
    slots: usize,
    /// The slot to read next.
    next: usize,
    long_frame: Vec<u8>,
    overflowed: u64,
}

// SAFETY: the mapping belongs to this value alone, and is read only through `&mut self`.
unsafe impl Send for PacketRing {}

impl PacketRing {
    /// Opens a ring with at least this many slots, for the frames that a classic BPF program accepts.
    pub(crate) fn open(slots: usize, filter: &mut [libc::sock_filter]) -> io::Result<PacketRing> {
        let slots = slots.next_multiple_of(BLOCK / SLOT);
        // SAFETY: a plain system call; the descriptor is checked before it is owned. Protocol 0 receives nothing yet.
        let socket = unsafe {
            let kind = libc::SOCK_RAW | libc::SOCK_CLOEXEC | libc::SOCK_NONBLOCK;
            OwnedFd::from_raw_fd(Errno::result(libc::socket(libc::AF_PACKET, kind, 0))?)
        };
        let program = libc::sock_fprog { len: filter.len() as u16, filter: filter.as_mut_ptr() };
        set(&socket, libc::SOL_SOCKET, libc::SO_ATTACH_FILTER, &program)?;
        set(&socket, libc::SOL_PACKET, PACKET_VERSION, &TPACKET_V2)?;
        for option in [PACKET_VNET_HDR, PACKET_COPY_THRESH, PACKET_IGNORE_OUTGOING] {
            set(&socket, libc::SOL_PACKET, option, &1_i32)?;
        }
        // Only root on the host may exceed the system's maximum; others get that maximum.
        setsockopt(&socket, sockopt::RcvBufForce, &QUEUE)
            .or_else(|_| setsockopt(&socket, sockopt::RcvBuf, &QUEUE))?;
        setsockopt(&socket, sockopt::SndBuf, &QUEUE)?;
        // A `struct tpacket_req`.
        let layout = [BLOCK, slots * SLOT / BLOCK, SLOT, slots].map(|number| number as u32);
        set(&socket, libc::SOL_PACKET, PACKET_RX_RING, &layout)?;
        let access = libc::PROT_READ | libc::PROT_WRITE;
        // SAFETY: a new mapping at an address that the kernel chooses.
        let memory = unsafe {
            libc::mmap(std::ptr::null_mut(), slots * SLOT, access, libc::MAP_SHARED, socket.as_raw_fd(), 0)
        };
        let memory = NonNull::new(memory.cast()).filter(|_| memory != libc::MAP_FAILED);
        let memory = memory.ok_or_else(io::Error::last_os_error)?;
        let ring =
            PacketRing { socket, memory, slots, next: 0, long_frame: vec![0; FRAME_MAX], overflowed: 0 };
        let all = address(0, (libc::ETH_P_ALL as u16).to_be());
        // SAFETY: the address lives on this stack for the call, and its size is given.
        Errno::result(unsafe { libc::bind(ring.socket.as_raw_fd(), (&raw const all).cast(), size(&all)) })?;
        Ok(ring)
    }

    /// The number of frames that the ring holds.
    pub(crate) fn slots(&self) -> usize {
        self.slots
    }

    /// Copies the next frame, with its offload header, into `frame`, and returns the index of its interface.
    pub(crate) fn receive(&mut self, frame: &mut Vec<u8>) -> Option<u32> {
        loop {
            // SAFETY: the slot is inside the mapping, is aligned, and begins with the status word that the kernel and
            // this process use to pass it to each other.
            let (slot, status) = unsafe {
                let slot = self.memory.as_ptr().add(self.next * SLOT);
                (slot, AtomicU32::from_ptr(slot.cast()))
            };
            let flags = status.load(Ordering::Acquire);
            if flags & TP_STATUS_USER == 0 {
                return None;
            }
            // SAFETY: the kernel does not write to the slot until its status is cleared below.
            let slot = unsafe { std::slice::from_raw_parts(slot, SLOT) };
            // A `struct tpacket2_hdr`, and at byte 32 a `struct sockaddr_ll`.
            let word = |at: usize| u32::from_ne_bytes([slot[at], slot[at + 1], slot[at + 2], slot[at + 3]]);
            let (length, captured, interface) = (word(4) as usize, word(8) as usize, word(36));
            let start = usize::from(u16::from_ne_bytes([slot[12], slot[13]]));
            let whole = if flags & TP_STATUS_COPY != 0 {
                let read = recv(self.socket.as_raw_fd(), &mut self.long_frame, MsgFlags::empty());
                read.ok().map(|read| &self.long_frame[..read])
            } else {
                slot.get(start - OFFLOAD_HEADER..start + captured)
            };
            let whole = whole.filter(|whole| whole.len() == OFFLOAD_HEADER + length);
            frame.clear();
            frame.extend_from_slice(whole.unwrap_or_default());
            status.store(0, Ordering::Release);
            self.next = (self.next + 1) % self.slots;
            if !frame.is_empty() {
                return Some(interface);
            }
            self.overflowed += 1;
        }
    }

    /// Sends an Ethernet frame, preceded by its offload header, out of an interface.
    pub(crate) fn send(&self, interface: u32, frame: &[u8]) -> io::Result<()> {
        let protocol =
            frame.get(OFFLOAD_HEADER + 12..OFFLOAD_HEADER + 14).ok_or(io::ErrorKind::InvalidInput)?;
        let to = address(interface, u16::from_ne_bytes([protocol[0], protocol[1]]));
        // SAFETY: the frame and the address live for the call, and their sizes are given.
        let sent = unsafe {
            let (socket, bytes) = (self.socket.as_raw_fd(), frame.as_ptr().cast());
            libc::sendto(socket, bytes, frame.len(), 0, (&raw const to).cast(), size(&to))
        };
        Ok(Errno::result(sent).map(drop)?)
    }

    /// The number of frames that were lost so far because the ring or the queue was full.
    pub(crate) fn overflowed(&mut self) -> u64 {
        // A `struct tpacket_stats`: frames received and dropped since the last call.
        let mut stats = [0_u32; 2];
        let mut length = size(&stats);
        // SAFETY: the kernel writes at most `length` bytes. A call that fails leaves the zeros.
        unsafe {
            let socket = self.socket.as_raw_fd();
            libc::getsockopt(
                socket,
                libc::SOL_PACKET,
                PACKET_STATISTICS,
                stats.as_mut_ptr().cast(),
                &raw mut length,
            );
        }
        self.overflowed += u64::from(stats[1]);
        self.overflowed
    }
}

impl AsFd for PacketRing {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

impl Drop for PacketRing {
    fn drop(&mut self) {
        // SAFETY: this is the mapping that `open` made, and no reference into it outlives `receive`.
        unsafe { libc::munmap(self.memory.as_ptr().cast(), self.slots * SLOT) };
    }
}

/// A link-layer address. The protocol is in network byte order.
fn address(interface: u32, protocol: u16) -> libc::sockaddr_ll {
    libc::sockaddr_ll {
        sll_family: libc::AF_PACKET as u16,
        sll_protocol: protocol,
        sll_ifindex: interface as i32,
        sll_hatype: 0,
        sll_pkttype: 0,
        sll_halen: 0,
        sll_addr: [0; 8],
    }
}

fn size<T>(_: &T) -> libc::socklen_t {
    size_of::<T>() as libc::socklen_t
}

fn set<T>(socket: &OwnedFd, level: i32, option: i32, value: &T) -> io::Result<()> {
    // SAFETY: the value lives for the call, and its size is given.
    let result = unsafe {
        libc::setsockopt(socket.as_raw_fd(), level, option, std::ptr::from_ref(value).cast(), size(value))
    };
    Ok(Errno::result(result).map(drop)?)
}
