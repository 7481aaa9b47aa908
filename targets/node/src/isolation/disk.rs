//! The folder on the machine's disk that holds the data directories and the volumes of a cell.
//!
//! The controller creates the folder and keeps it locked. When a cell begins or ends, every such folder is deleted that
//! is not locked, and so also those that a crash of the machine has left.

use std::fs::{self, File};
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use nix::sys::statfs::{self, statfs};
use nix::sys::statvfs::{FsFlags, statvfs};

use super::cache::cache_folders;
use super::mounts;
use crate::supervision;

/// The folders of all cells of this user. Nodes do not see this path.
const OF_ALL_CELLS: &str = "/run/disks";

/// A link to the folder of this cell, if it has one.
const OWN: &str = "/run/disk";

/// The start of the name of each cell's folder. Nothing else is ever deleted.
const PREFIX: &str = "squall-cell-";

/// A disk with less free space than this is not used, so that it does not fill up during a run.
const FREE_MIN: u64 = 2 << 30;

/// Whether a path is on a local disk, and not in memory, on an overlay or on the network.
pub(crate) fn is_on_disk(path: &Path) -> bool {
    let disks = [
        statfs::EXT4_SUPER_MAGIC,
        statfs::XFS_SUPER_MAGIC,
        statfs::BTRFS_SUPER_MAGIC,
        statfs::F2FS_SUPER_MAGIC,
    ];
    statfs(path).is_ok_and(|found| disks.contains(&found.filesystem_type()))
}

fn suits_data(folder: &Path) -> bool {
    let Ok(found) = statvfs(folder) else { return false };
    is_on_disk(folder)
        && !found.flags().intersects(FsFlags::ST_NOEXEC | FsFlags::ST_RDONLY)
        && found.blocks_available().saturating_mul(found.fragment_size()) >= FREE_MIN
}

/// Gives the cell its folder, unless it has one or no disk suits. A deterministic run gets none, because a disk's inode
/// numbers and the order of its directories differ between runs.
pub(crate) fn claim() -> Result<()> {
    if supervision::is_active() || data_folder().is_some() {
        return Ok(());
    }
    let mut swept = cache_folders("data").inspect(|folder| sweep_in(folder));
    let Some(parent) = swept.find(|folder| suits_data(folder)) else { return Ok(()) };
    fs::create_dir_all(OF_ALL_CELLS)?;
    mounts::bind(&parent, OF_ALL_CELLS)?;
    // A service may mount a copy of a folder above this one, which must not contain the copy itself.
    mounts::tmpfs(&parent.to_string_lossy(), "700")?;

    let all = File::open(OF_ALL_CELLS)?;
    // No other cell sweeps until the new folder is locked.
    all.lock_shared()?;
    let folder = Path::new(OF_ALL_CELLS).join(format!("{PREFIX}{:016x}", RandomState::new().hash_one(())));
    // The data may hold secrets.
    let created = fs::DirBuilder::new().mode(0o700).create(&folder);
    created.with_context(|| format!("making a folder in {}", parent.display()))?;
    let lock = File::open(&folder)?;
    lock.lock()?;
    // The lock lasts as long as this process.
    std::mem::forget(lock);
    Ok(symlink(folder, OWN)?)
}

/// The cell's folder on the disk, if it has one.
pub fn data_folder() -> Option<&'static Path> {
    Some(Path::new(OWN)).filter(|folder| folder.exists())
}

/// A new, empty folder of this name on the disk. `None` if the cell has no disk.
pub(crate) fn empty_folder(name: &str) -> io::Result<Option<PathBuf>> {
    let Some(own) = data_folder() else { return Ok(None) };
    let folder = own.join(name);
    // An earlier cluster of the cell may have used it.
    if folder.exists() {
        fs::remove_dir_all(&folder)?;
    }
    fs::create_dir(&folder)?;
    fs::set_permissions(&folder, fs::Permissions::from_mode(0o755))?;
    Ok(Some(folder))
}

/// Deletes the folders whose controllers have ended. One that cannot be deleted is left to a later cell.
pub(super) fn sweep() {
    sweep_in(Path::new(OF_ALL_CELLS));
}

fn sweep_in(parent: &Path) {
    for (folder, _lock) in abandoned(parent).unwrap_or_default() {
        let _ = fs::remove_dir_all(folder);
    }
}

/// The folders that no process has locked, each with a new lock.
fn abandoned(parent: &Path) -> io::Result<Vec<(PathBuf, File)>> {
    let all = File::open(parent)?;
    all.lock()?;
    let mut found = Vec::new();
    for entry in fs::read_dir(parent)? {
        let entry = entry?;
        let folder = entry.path();
        if entry.file_name().to_string_lossy().starts_with(PREFIX)
            && let Ok(lock) = File::open(&folder)
            && lock.try_lock().is_ok()
        {
            found.push((folder, lock));
        }
    }
    Ok(found)
}

/// Makes one file or folder survive a simulated power failure. A real disk has none, so it is not waited for.
pub(crate) fn sync(path: &Path) -> io::Result<()> {
    if is_on_disk(path) { Ok(()) } else { File::open(path)?.sync_all() }
}

/// Like [`sync`], with all that is below a folder. A running process may remove files meanwhile.
pub fn save(path: &Path) -> io::Result<()> {
    if is_on_disk(path) { Ok(()) } else { sync_tree(path) }
}

fn sync_tree(path: &Path) -> io::Result<()> {
    let kind = fs::symlink_metadata(path)?.file_type();
    if kind.is_dir() {
        for entry in fs::read_dir(path)? {
            let inner = entry?.path();
            if let Err(error) = sync_tree(&inner)
                && inner.exists()
                && error.kind() != ErrorKind::NotFound
            {
                return Err(error);
            }
        }
    }
    if kind.is_dir() || kind.is_file() { File::open(path)?.sync_all() } else { Ok(()) }
}
