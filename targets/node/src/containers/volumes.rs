//! The volumes of containers: where each is stored, and how it gets its first content.

use std::ffi::OsStr;
use std::fs::{self, Metadata, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, lchown, symlink};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use nix::fcntl::AT_FDCWD;
use nix::sys::stat::{UtimensatFlags, utimensat};
use nix::sys::time::TimeSpec;
use serde::{Deserialize, Serialize};

use super::paths::make_folders;
use crate::isolation::{disk, ids};

/// A folder or file that is mounted in a container.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Volume {
    /// The mount point in the image.
    pub target: PathBuf,
    /// The file or folder with the first content; the volume is empty if it does not exist. By default the image's
    /// content is copied.
    pub source: Option<PathBuf>,
    pub storage: Storage,
    pub is_read_only: bool,
}

/// Where a volume is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Storage {
    /// A copy in the node's data directory, where disk faults act. A single file is stored like `Private`.
    Data,
    /// A copy in the node's memory.
    Private,
    /// In the node's memory, and empty at each start.
    Temporary(Access),
    /// The source itself, which is below [`SHARED`](crate::containers::SHARED).
    Shared,
}

/// The owner and the permissions of a file or a folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Access {
    pub uid: u32,
    pub gid: u32,
    pub mode: u32,
}

impl Access {
    /// The default of a tmpfs.
    pub const OF_TMPFS: Access = Access { uid: 0, gid: 0, mode: 0o1777 };

    /// Gives a file or a folder this owner and these permissions.
    pub fn apply(self, path: &Path) -> io::Result<()> {
        // Where users are imitated, this owner does not exist, and every user owns every file.
        if ids::exist(self.uid, self.gid) {
            lchown(path, Some(self.uid), Some(self.gid))?;
        }
        fs::set_permissions(path, Permissions::from_mode(self.mode))
    }
}

/// The owners of the copies of files.
#[derive(Clone, Copy)]
pub enum Ownership {
    /// All belong to the cell's root.
    Dropped,
    Kept,
    /// They are kept, but this user and this group take the place of the cell's root.
    RootAs([u32; 2]),
}

/// Creates a volume as a copy of `source`, or empty if that is missing. It is synced, so it survives a power failure.
/// The folder `left_out` is not copied.
pub fn fill(place: &Path, source: &Path, owners: Ownership, left_out: Option<&Path>) -> Result<()> {
    let folder = place.parent().context("the volume's path has no parent")?;
    make_folders(folder)?;
    if source.exists() {
        copy(&source.canonicalize()?, place, owners, left_out)?
    } else {
        make_folders(place)?
    }
    if place.exists() {
        disk::save(place)?;
    }
    for folder in folder.ancestors().take(2) {
        disk::sync(folder)?;
    }
    Ok(())
}

/// Copies a file, a link or a folder. Sockets, pipes and devices are left out.
fn copy(from: &Path, to: &Path, owners: Ownership, left_out: Option<&Path>) -> Result<()> {
    let found = fs::symlink_metadata(from)?;
    if Some(from) == left_out || !(found.is_symlink() || found.is_file() || found.is_dir()) {
        return Ok(());
    }
    copy_entry(from, to, &found, |name| copy(&from.join(name), &to.join(name), owners, left_out))?;
    let owner = match owners {
        Ownership::Dropped => None,
        Ownership::RootAs(owner) if found.uid() == 0 => Some(owner),
        Ownership::Kept | Ownership::RootAs(_) => Some([found.uid(), found.gid()]),
    };
    Ok(set_attributes(to, &found, owner, None)?)
}

/// Copies a link or a file. For a folder, it creates an empty one and calls `each` with the name of every entry.
pub(super) fn copy_entry(
    from: &Path,
    to: &Path,
    found: &Metadata,
    each: impl Fn(&OsStr) -> Result<()>,
) -> Result<()> {
    let explained = |error: io::Error| {
        let remedy = match error.kind() {
            ErrorKind::PermissionDenied => {
                " (if a container has left it, move it away or mount a named volume there)"
            }
            _ => "",
        };
        anyhow::Error::new(error).context(format!("copying {}{remedy}", from.display()))
    };
    if found.is_symlink() {
        Ok(symlink(fs::read_link(from)?, to)?)
    } else if found.is_dir() {
        fs::create_dir(to)?;
        fs::read_dir(from).map_err(explained)?.try_for_each(|entry| each(&entry?.file_name()))
    } else {
        fs::copy(from, to).map(drop).map_err(explained)
    }
}

/// Gives a copy its owner, the time of its original, and this mode or else that of its original.
pub(super) fn set_attributes(
    copy: &Path,
    original: &Metadata,
    owner: Option<[u32; 2]>,
    mode: Option<u32>,
) -> io::Result<()> {
    // A file whose owner does not exist in the cell stays root's.
    let _ = owner.map(|[uid, gid]| lchown(copy, Some(uid), Some(gid)));
    if !original.is_symlink() {
        fs::set_permissions(copy, Permissions::from_mode(mode.unwrap_or(original.mode())))?;
    }
    let time = TimeSpec::new(original.mtime(), original.mtime_nsec());
    Ok(utimensat(AT_FDCWD, copy, &time, &time, UtimensatFlags::NoFollowSymlink)?)
}
