//! Finds the buffers of a read or a write in the caller's memory.

use nix::errno::Errno;
use nix::libc;

/// The address and the length of each buffer of a call that transfers one message. `read` returns exactly the given
/// number of bytes at an address of the caller.
pub(super) fn buffers_of(
    number: i64,
    [_, second, third, ..]: [u64; 6],
    read: impl Fn(u64, usize) -> nix::Result<Vec<u8>>,
) -> nix::Result<Vec<[u64; 2]>> {
    let pairs = |address, count: u64| {
        if count > libc::UIO_MAXIOV as u64 {
            return Err(Errno::EINVAL);
        }
        let bytes = read(address, 16 * count as usize)?;
        let words: Vec<u64> = bytes.as_chunks().0.iter().map(|&word| u64::from_ne_bytes(word)).collect();
        Ok(words.as_chunks::<2>().0.to_vec())
    };
    match number {
        libc::SYS_readv | libc::SYS_writev | libc::SYS_preadv | libc::SYS_preadv2 => pairs(second, third),
        libc::SYS_recvmsg | libc::SYS_sendmsg => {
            // The third and the fourth word of a `msghdr`.
            let [vector, count] = pairs(second, 2)?[1];
            pairs(vector, count)
        }
        _ => Ok(vec![[second, third]]),
    }
}
