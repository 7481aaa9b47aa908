//! Output for the user: the progress line during a run, the summary after it, and output files.

pub(crate) mod ci;
pub(crate) mod progress;
pub(crate) mod summary;
pub(crate) mod table;

use std::fs::{self, OpenOptions};
use std::io::{self, ErrorKind};
use std::path::Path;

/// Whether a file can be written, or made. A pipe or a device is not opened: that may wait, or be heard.
pub(crate) fn try_to_write(path: &Path) -> io::Result<()> {
    match fs::metadata(path) {
        Ok(file) if file.is_file() => OpenOptions::new().write(true).open(path).map(drop),
        Ok(_) => Ok(()),
        Err(_) => match OpenOptions::new().write(true).create_new(true).open(path) {
            Ok(_) => fs::remove_file(path),
            // A link to a file that is not there yet.
            Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
            Err(error) => Err(error),
        },
    }
}
