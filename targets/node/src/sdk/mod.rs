//! Our implementation of the library through which the Antithesis SDKs report, and its place on a local node.

#[cfg(target_arch = "x86_64")]
mod elf;

use std::fs::{self, File};
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use nix::mount::{MsFlags, mount};
use nix::unistd::getpid;

use crate::isolation::mounts;
use crate::procfs::Process;

/// The path at which the SDKs look for the library.
pub const LIBRARY: &str = "/usr/lib/libvoidstar.so";

/// The content of a library that appends its records to this file. Run as a program with a number of seconds, it
/// appends a request to stop the faults. `None` on an architecture for which there is no code.
pub fn library(records: &Path) -> Option<Vec<u8>> {
    #[cfg(target_arch = "x86_64")]
    return Some(elf::library(records));
    #[cfg(not(target_arch = "x86_64"))]
    {
        let _ = records;
        None
    }
}

/// Makes `file` appear at [`LIBRARY`] for the processes of this node that have no image. The machine's folder is not
/// changed: a read-only overlay covers it in the node's mount namespace.
pub(crate) fn install(file: &Path) -> Result<()> {
    const LAYER: &str = "/run/sdk-library";
    ensure!(getpid().as_raw() == 1, "the node is not local");
    let library = Path::new(LIBRARY);
    if library.exists() {
        return mounts::bind(file, LIBRARY);
    }
    let (folder, name) = library.parent().zip(library.file_name()).context("the library has no folder")?;
    let mount_points = Process::own().mount_points()?;
    let is_below = |at: &Path| at.starts_with(folder) && at != folder;
    ensure!(!mount_points.iter().any(|at| is_below(at)), "an overlay would hide the mounts below it");
    fs::create_dir_all(LAYER)?;
    File::create(Path::new(LAYER).join(name))?;
    let options = format!("lowerdir={LAYER}:{}", folder.display());
    mount(Some("overlay"), folder, Some("overlay"), MsFlags::MS_RDONLY, Some(options.as_str()))
        .context("mounting an overlay")?;
    mounts::bind(file, LIBRARY)
}
