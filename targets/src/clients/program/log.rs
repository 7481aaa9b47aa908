//! The log of a program's standard error.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::PathBuf;

use crate::agent::logs;

/// A log of limited size, which is created on the first output.
pub(super) struct ErrorLog {
    /// `None` once the creation has been tried, or if the output is discarded.
    path: Option<PathBuf>,
    /// The log, opened once for appending and once for trimming.
    files: Option<(File, File)>,
}

impl ErrorLog {
    pub(super) fn new(path: Option<PathBuf>) -> ErrorLog {
        ErrorLog { path, files: None }
    }
}

impl Write for ErrorLog {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if let Some(path) = self.path.take() {
            path.parent().map_or(Ok(()), fs::create_dir_all)?;
            let file = File::options().create(true).append(true).open(path)?;
            let whole = logs::reopen(&file)?;
            self.files = Some((file, whole));
        }
        if let Some((file, whole)) = &mut self.files {
            file.write_all(bytes)?;
            logs::trim(whole);
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
