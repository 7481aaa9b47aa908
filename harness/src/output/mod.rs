//! Output for the user: the progress line during a run, the summary after it, and output files.

pub(crate) mod ci;
pub(crate) mod progress;
pub(crate) mod summary;
pub(crate) mod table;

use std::fs::{self, OpenOptions};
use std::io::{self, ErrorKind};
use std::path::Path;

/// Checks that a file can be written or created. Pipes and devices are not opened, because that may block or be noticed
/// by the reader.
pub(crate) fn try_to_write(path: &Path) -> io::Result<()> {
    match fs::metadata(path) {
        Ok(file) if file.is_file() => OpenOptions::new().write(true).open(path).map(drop),
        Ok(_) => Ok(()),
        Err(_) => match OpenOptions::new().write(true).create_new(true).open(path) {
            Ok(_) => fs::remove_file(path),
            // A symbolic link to a file that does not exist yet.
            Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
            Err(error) => Err(error),
        },
    }
}
