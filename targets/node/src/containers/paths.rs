//! Paths inside an image's root. Its symbolic links must never lead to the machine's own files.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Component, Path, PathBuf};

use nix::errno::Errno;

/// The maximum number of symbolic links that Linux follows in one path.
const LINKS_MAX: usize = 40;

/// Makes a path relative, and resolves its `.` and `..` components without accessing the file system.
pub(super) fn normalized(path: &Path) -> PathBuf {
    let mut plain = PathBuf::new();
    for part in path.components() {
        match part {
            Component::Normal(name) => plain.push(name),
            Component::ParentDir => drop(plain.pop()),
            _ => {}
        }
    }
    plain
}

/// Resolves `path` as a process whose root is `root` would. The result is below `root`, and need not exist.
pub(crate) fn resolve(root: &Path, path: &Path) -> io::Result<PathBuf> {
    let (mut done, mut rest, mut links) = (PathBuf::new(), path.to_owned(), 0);
    loop {
        let mut parts = rest.components();
        let Some(part) = parts.next() else { return Ok(root.join(done)) };
        let mut next = parts.as_path().to_owned();
        match part {
            Component::RootDir => done.clear(),
            Component::ParentDir => drop(done.pop()),
            Component::Normal(name) => match fs::read_link(root.join(&done).join(name)) {
                Ok(_) if links == LINKS_MAX => return Err(Errno::ELOOP.into()),
                Ok(link) => (next, links) = (link.join(next), links + 1),
                Err(_) => done.push(name),
            },
            _ => {}
        }
        rest = next;
    }
}

/// Creates a folder and its missing parents, so that every user of a container can read them, whatever the umask.
pub fn make_folders(path: &Path) -> io::Result<()> {
    if !path.is_dir() {
        path.parent().map(make_folders).transpose()?;
        fs::create_dir(path)?;
        fs::set_permissions(path, fs::Permissions::from_mode(0o755))?;
    }
    Ok(())
}

/// Removes a file, a link or a folder, if it exists.
pub(crate) fn remove(path: &Path) -> io::Result<()> {
    match fs::symlink_metadata(path) {
        Ok(found) if found.is_dir() => fs::remove_dir_all(path),
        Ok(_) => fs::remove_file(path),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}
