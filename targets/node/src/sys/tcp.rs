//! Operations on a TCP socket that a process of the target has open.

use std::io;
use std::os::fd::{AsRawFd as _, BorrowedFd};

use nix::errno::Errno;
use nix::libc;

/// Sets a socket option to a value without pointers, or to a `sock_fprog`.
fn set<T>(socket: BorrowedFd<'_>, level: i32, option: i32, value: &T) -> io::Result<()> {
    let (address, length) = (std::ptr::from_ref(value).cast(), size_of::<T>() as libc::socklen_t);
    // SAFETY: the kernel only reads the value, which has this length.
    Errno::result(unsafe { libc::setsockopt(socket.as_raw_fd(), level, option, address, length) })?;
    Ok(())
}

/// Makes the socket drop the packets that this BPF program rejects. An empty program removes the filter.
pub(crate) fn filter(socket: BorrowedFd<'_>, program: &[libc::sock_filter]) -> io::Result<()> {
    if program.is_empty() {
        return set(socket, libc::SOL_SOCKET, libc::SO_DETACH_FILTER, &0);
    }
    let program = libc::sock_fprog { len: program.len() as u16, filter: program.as_ptr().cast_mut() };
    set(socket, libc::SOL_SOCKET, libc::SO_ATTACH_FILTER, &program)
}

/// The number of packets that the socket has dropped.
pub(crate) fn drops(socket: BorrowedFd<'_>) -> io::Result<u32> {
    let mut counters = [0_u32; libc::SK_MEMINFO_DROPS as usize + 1];
    let (address, mut length) = (counters.as_mut_ptr().cast(), size_of_val(&counters) as libc::socklen_t);
    // SAFETY: the kernel writes at most `length` bytes.
    Errno::result(unsafe {
        libc::getsockopt(socket.as_raw_fd(), libc::SOL_SOCKET, libc::SO_MEMINFO, address, &raw mut length)
    })?;
    Ok(counters[libc::SK_MEMINFO_DROPS as usize])
}

/// Aborts the connection. The peer gets a reset, and the next call on the socket fails.
pub(crate) fn abort(socket: BorrowedFd<'_>) -> io::Result<()> {
    let nowhere = libc::sockaddr { sa_family: libc::AF_UNSPEC as u16, sa_data: [0; 14] };
    let length = size_of_val(&nowhere) as libc::socklen_t;
    // SAFETY: the kernel only reads the address, which has this length.
    Errno::result(unsafe { libc::connect(socket.as_raw_fd(), &raw const nowhere, length) })?;
    Ok(())
}

/// Appends bytes to the socket's receive queue, as if the peer had sent them. This needs `CAP_NET_ADMIN`, and wakes no
/// reader.
pub(crate) fn receive(socket: BorrowedFd<'_>, bytes: &[u8]) -> io::Result<()> {
    // From linux/tcp.h.
    const ON: i32 = 1;
    const OFF_WITHOUT_PROBE: i32 = -1;
    const RECEIVE_QUEUE: i32 = 1;
    set(socket, libc::IPPROTO_TCP, libc::TCP_REPAIR, &ON)?;
    let written = set(socket, libc::IPPROTO_TCP, libc::TCP_REPAIR_QUEUE, &RECEIVE_QUEUE)
        .and_then(|()| Ok(nix::unistd::write(socket, bytes)?));
    set(socket, libc::IPPROTO_TCP, libc::TCP_REPAIR, &OFF_WITHOUT_PROBE)?;
    written.map(drop)
}
