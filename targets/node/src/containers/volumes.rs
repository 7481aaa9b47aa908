//! The volumes of containers: where each is stored, and how it gets its first content.

use std::fs::{self, File};
use std::os::unix::fs::{MetadataExt as _, lchown, symlink};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use serde::{Deserialize, Serialize};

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
    Temporary { mode: u32 },
    /// The source itself, which is below [`SHARED`](crate::containers::SHARED).
    Shared,
}

/// Creates a volume as a copy of `source`, or empty if that is missing. It is synced, so it survives a power failure.
/// The folder `left_out` is not copied.
pub fn fill(place: &Path, source: &Path, left_out: Option<&Path>) -> Result<()> {
    let folder = place.parent().context("the volume's path has no parent")?;
    fs::create_dir_all(folder)?;
    if source.exists() {
        copy(&source.canonicalize()?, place, left_out)?
    } else {
        fs::create_dir(place)?
    }
    for folder in folder.ancestors().take(2) {
        File::open(folder)?.sync_all()?;
    }
    Ok(())
}

/// Copies a file, a link or a folder. Sockets, pipes and devices are left out.
fn copy(from: &Path, to: &Path, left_out: Option<&Path>) -> Result<()> {
    let found = fs::symlink_metadata(from)?;
    let context = || format!("copying {}", from.display());
    if found.is_symlink() {
        return Ok(symlink(fs::read_link(from)?, to)?);
    } else if found.is_file() {
        fs::copy(from, to).with_context(context)?;
    } else if found.is_dir() {
        fs::create_dir(to)?;
        for entry in fs::read_dir(from).with_context(context)? {
            let name = entry?.file_name();
            if Some(&*from.join(&name)) != left_out {
                copy(&from.join(&name), &to.join(&name), left_out)?;
            }
        }
        fs::set_permissions(to, found.permissions())?;
    } else {
        return Ok(());
    }
    Ok(File::open(to)?.sync_all()?)
}

/// Undoes changes of owner below `path`. Each process sees the files of the cell's root as its own, so a job that gives
/// a volume to the user of a server would take it away from that server.
pub fn reclaim(path: &Path) -> std::io::Result<()> {
    let found = fs::symlink_metadata(path)?;
    if (found.uid(), found.gid()) != (0, 0) {
        lchown(path, Some(0), Some(0))?;
    }
    if found.is_dir() {
        fs::read_dir(path)?.try_for_each(|entry| reclaim(&entry?.path()))?;
    }
    Ok(())
}
