//! Notices that a disk is full on which local nodes keep their logs or their data. A correct server may then
//! exit, which is a failure of the machine and not of the system.

use std::fs;
use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::sys::statvfs::statvfs;
use squall_targets::Unavailable;

const INTERVAL: Duration = Duration::from_millis(200);

/// With less free space than this, writes are tried. File systems refuse them before they report no space at all.
const LOW_BYTES: u64 = 16 << 20;

/// Whether a write to a new file in this folder fails for lack of space or of quota.
pub(crate) fn is_full(folder: &Path) -> bool {
    let probe = folder.join(".is-full");
    let written = fs::File::create(&probe).and_then(|mut file| file.write_all(&[1; 8192]));
    let _ = fs::remove_file(probe);
    written.is_err_and(|error| matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded))
}

/// Completes when the disk of these logs is full, or that of the nodes' data. Without logs it never completes.
pub(crate) async fn failure(logs: Option<PathBuf>) -> anyhow::Error {
    let Some(logs) = logs else { return std::future::pending().await };
    loop {
        if has_filled_up(&logs) {
            let what =
                format!("the disk of {} is full, so the nodes cannot write their logs", logs.display());
            return Unavailable::new(what, "free some space, or choose another folder with --results").into();
        } else if squall_node::data_folder().is_some_and(has_filled_up) {
            let what = "the machine's disk is full, so the nodes cannot write their data";
            return Unavailable::new(
                what,
                "free some space, or set XDG_CACHE_HOME to a folder on another disk",
            )
            .into();
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

fn has_filled_up(folder: &Path) -> bool {
    let is_low = statvfs(folder).is_ok_and(|disk| disk.blocks_available() * disk.fragment_size() < LOW_BYTES);
    is_low && is_full(folder)
}
