//! Notices that the disk of the results is full. Local nodes write their logs there, so a correct server may then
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

/// Completes when the disk is full. Without a folder it never completes.
pub(crate) async fn failure(folder: Option<PathBuf>) -> anyhow::Error {
    let Some(folder) = folder else { return std::future::pending().await };
    let is_low =
        || statvfs(&folder).is_ok_and(|disk| disk.blocks_available() * disk.fragment_size() < LOW_BYTES);
    while !(is_low() && is_full(&folder)) {
        tokio::time::sleep(INTERVAL).await;
    }
    let what = format!("the disk of {} is full, so the nodes cannot write their logs", folder.display());
    Unavailable::new(what, "free some space, or choose another folder with --results").into()
}
