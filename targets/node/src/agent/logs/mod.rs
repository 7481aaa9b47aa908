//! A node's log folder: the logs and their size limit, the times of their lines, core dumps, and a copy of the data.

pub(super) mod cores;
pub(crate) mod data;
pub mod error_line;
pub(super) mod originals;
pub(super) mod output;
pub mod stamps;

use std::fs::{File, OpenOptions};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

use anyhow::{Context as _, Result, bail};

/// A log that grows beyond this size has its middle cut out.
const LOG_MAX: u64 = 64 << 20;

/// The number of bytes that a trimmed log keeps at its beginning, and again at its end.
const KEPT: u64 = 8 << 20;

/// The environment variable that passes the path of the log folder to the relay process of a Maelstrom node.
pub const FOLDER_VARIABLE: &str = "SQUALL_LOGS";

/// A path to the open log folder, for this process. The node's own mounts may hide its real path.
pub(super) fn path_of(directory: &File) -> PathBuf {
    format!("/proc/self/fd/{}", directory.as_raw_fd()).into()
}

/// Opens `<name>.log` to append to.
pub(super) fn log(directory: &File, name: &str) -> Result<File> {
    let plain = !name.is_empty()
        && name != ".."
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
    if !plain {
        bail!("a process name is made of letters, digits, '-', '_' and '.', not {name:?}");
    }
    let path = path_of(directory).join(format!("{name}.log"));
    OpenOptions::new().create(true).append(true).open(&path).with_context(|| format!("opening {name}.log"))
}

/// Opens the same log again, for reading and for [`trim`].
pub fn reopen(log: &File) -> std::io::Result<File> {
    OpenOptions::new().read(true).write(true).open(format!("/proc/self/fd/{}", log.as_raw_fd()))
}

/// Cuts the middle out of a log that is too large, and returns the number of bytes removed. Writers must have opened
/// the log in append mode. Lines that they write during the cut are lost too.
pub fn trim(log: &File) -> Option<u64> {
    let length = log.metadata().ok()?.len();
    if length <= LOG_MAX {
        return None;
    }
    let marker = format!("\n[squall: this log exceeded {} MiB; lines are missing here]\n", LOG_MAX >> 20);
    // Cut at line boundaries if possible: a secret that is cut in half would not be recognized and redacted.
    let mut part = vec![0; KEPT as usize];
    log.read_exact_at(&mut part, 0).ok()?;
    let head = memchr::memrchr(b'\n', &part).map_or(KEPT, |end| end as u64);
    log.read_exact_at(&mut part, length - KEPT).ok()?;
    let start = memchr::memchr(b'\n', &part[..part.len() - 1]).map_or(0, |end| end + 1);
    let tail = [marker.as_bytes(), &part[start..]].concat();
    log.write_all_at(&tail, head).ok()?;
    let kept = head + tail.len() as u64;
    log.set_len(kept).ok()?;
    Some(length - kept)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_is_cut_between_lines() {
        let log = tempfile::tempfile().unwrap();
        let line = format!("{}\n", "x".repeat(999));
        log.write_all_at(line.repeat(70_000).as_bytes(), 0).unwrap();
        let removed = trim(&log).unwrap();
        let text = std::io::read_to_string(&log).unwrap();
        assert_eq!(text.len() as u64 + removed, 70_000_000);
        assert_eq!(text.lines().filter(|line| line.len() != 999).count(), 1, "only the marker");
    }
}
