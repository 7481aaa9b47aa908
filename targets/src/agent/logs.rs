//! Where processes log, and the limit on the size of a log.

use std::fs::{File, OpenOptions};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::FileExt as _;

use anyhow::{Context as _, Result, bail};

/// A log that grows beyond this size loses its middle.
const LOG_MAX: u64 = 64 << 20;

/// How much of its beginning and of its end it keeps.
const KEPT: u64 = 8 << 20;

/// Opens `<name>.log` to append to.
pub(super) fn log(directory: &File, name: &str) -> Result<File> {
    let plain = !name.is_empty()
        && name != ".."
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
    if !plain {
        bail!("a process name is made of letters, digits, '-', '_' and '.', not {name:?}");
    }
    let path = format!("/proc/self/fd/{}/{name}.log", directory.as_raw_fd());
    OpenOptions::new().create(true).append(true).open(&path).with_context(|| format!("opening {name}.log"))
}

/// Opens the same log again, for reading and for [`trim`].
pub(crate) fn reopen(log: &File) -> std::io::Result<File> {
    OpenOptions::new().read(true).write(true).open(format!("/proc/self/fd/{}", log.as_raw_fd()))
}

/// Cuts the middle out of a log that is too large, and returns by how much it has shrunk. Its writers must append.
/// Lines that they write at this very moment are lost too.
pub(crate) fn trim(log: &File) -> Option<u64> {
    let length = log.metadata().ok()?.len();
    if length <= LOG_MAX {
        return None;
    }
    let mut tail =
        format!("\n[squall: this log exceeded {} MiB; lines are missing here]\n", LOG_MAX >> 20).into_bytes();
    let marker = tail.len();
    tail.resize(marker + KEPT as usize, 0);
    log.read_exact_at(&mut tail[marker..], length - KEPT).ok()?;
    log.write_all_at(&tail, KEPT).ok()?;
    let kept = KEPT + tail.len() as u64;
    log.set_len(kept).ok()?;
    Some(length - kept)
}
