//! The calls on files that a local node answers itself, so that its data directory behaves like a fast disk.

use std::fs;

use nix::errno::Errno;
use nix::libc;

use super::{Answer, Answers, Call, Test, Watched};
use crate::procfs::Process;

/// The calls that only wait for the disk. No power fails under a real disk, so they can succeed at once.
pub(super) fn syncs() -> Vec<Watched> {
    // Programs sync their output, or a file that they could not open, and expect an error.
    let of_file = Vec::from([1, 2, u32::MAX].map(|value| Test::Not { argument: 0, value }));
    let numbers = [libc::SYS_fsync, libc::SYS_fdatasync, libc::SYS_syncfs, libc::SYS_sync_file_range];
    let mut syncs = Vec::from(numbers.map(|number| Watched { number, tests: of_file.clone() }));
    syncs.push(Watched::every(libc::SYS_sync));
    syncs.push(Watched::every(libc::SYS_msync).only(2, libc::MS_SYNC as u32, &[libc::MS_SYNC as u32]));
    syncs
}

/// Answers reads and writes with `RWF_NOWAIT` where the data is in memory. Those file systems refuse the flag, whereas
/// a disk may always reply that the call would have to wait.
pub(in crate::agent) struct WouldWait;

impl Answers for WouldWait {
    fn watched(&self) -> Vec<Watched> {
        const FLAG: u32 = libc::RWF_NOWAIT as u32;
        [libc::SYS_preadv2, libc::SYS_pwritev2].map(|call| Watched::every(call).only(5, FLAG, &[FLAG])).into()
    }

    fn answer(&self, call: &Call<'_>) -> Answer {
        let file = Process::of(call.thread).path(format_args!("fd/{}", call.args[0] as i32));
        let is_file = fs::metadata(file).is_ok_and(|found| found.is_file());
        if is_file { Answer::Fail(Errno::EAGAIN) } else { Answer::Pass }
    }
}
