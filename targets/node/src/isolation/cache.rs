//! The folders in which squall keeps a user's files outside of the results.

use std::fs::{self, DirBuilder};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::PathBuf;

use nix::unistd::geteuid;

use super::ids;
use crate::unavailable::Unavailable;

/// The user's cache folder for things of this name, which is created if necessary. Nodes can see it.
///
/// # Errors
/// No such folder can be created.
pub fn cache_folder(name: &str) -> Result<PathBuf, Unavailable> {
    cache_folders(name).next().ok_or_else(|| {
        Unavailable::new(
            format!("there is no folder for {name}"),
            "set XDG_CACHE_HOME to a folder outside of /tmp",
        )
    })
}

/// The usable cache folders for things of this name, the best first. Each is created when its turn comes.
pub(super) fn cache_folders(name: &str) -> impl Iterator<Item = PathBuf> {
    let own = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from);
    let own = own.or_else(|| std::env::home_dir().map(|home| home.join(".cache")));
    // Nodes have a private /tmp and /run, and would not see files stored there.
    let own = own.filter(|own| own.is_absolute() && !own.starts_with("/tmp") && !own.starts_with("/run"));
    let shared = PathBuf::from(format!("/var/tmp/squall-{name}-{}", ids::outer()[0]));
    let folders = own.map(|own| own.join("squall").join(name)).into_iter().chain([shared]);
    folders.filter(|folder| {
        DirBuilder::new().recursive(true).mode(0o700).create(folder).is_ok()
            && fs::symlink_metadata(folder).is_ok_and(|it| it.is_dir() && it.uid() == geteuid().as_raw())
    })
}
