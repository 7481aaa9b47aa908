//! The record of everything that was scheduled: one line for each turn of a thread of the target, and one for each
//! segment that arrives.

use std::fmt::{self, Write as _};
use std::fs::File;
use std::io::{self, BufWriter, Write as _};
use std::path::Path;

use squall_base::fnv;

pub(crate) struct Steps {
    pub(crate) count: u64,
    pub(crate) hash: u64,
    line: String,
    /// `None` before the recording begins and after it ends.
    file: Option<BufWriter<zstd::Encoder<'static, File>>>,
    written: io::Result<()>,
}

impl Steps {
    pub(crate) fn new() -> Steps {
        Steps { count: 0, hash: fnv::EMPTY_64, line: String::new(), file: None, written: Ok(()) }
    }

    pub(crate) fn begin(&mut self, path: &Path) -> io::Result<()> {
        self.file = Some(BufWriter::new(zstd::Encoder::new(File::create(path)?, 1)?));
        Ok(())
    }

    pub(crate) fn add(&mut self, now_ns: u64, step: fmt::Arguments<'_>) {
        let Some(file) = &mut self.file else { return };
        self.line.clear();
        let _ = writeln!(self.line, "{}.{:09} {step}", now_ns / 1_000_000_000, now_ns % 1_000_000_000);
        self.hash = fnv::continue_64(self.hash, self.line.bytes());
        self.count += 1;
        if self.written.is_ok() {
            self.written = file.write_all(self.line.as_bytes());
        }
    }

    /// Completes the file. An error leaves the count and the hash valid.
    pub(crate) fn end(&mut self) -> io::Result<()> {
        let Some(file) = self.file.take() else { return Ok(()) };
        std::mem::replace(&mut self.written, Ok(()))?;
        file.into_inner()?.finish().map(drop)
    }
}
