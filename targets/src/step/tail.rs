//! Follows a file or a FIFO to which other processes write lines, in bounded memory and space.

use std::fs::{self, File, Permissions};
use std::io::{self, Read as _};
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::Path;

use nix::fcntl::{FallocateFlags, OFlag, fallocate};
use nix::sys::stat::Mode;

/// A longer line is cut.
pub(crate) const LINE_MAX: usize = 1 << 20;

/// The most bytes that one call reads.
const READ_MAX: u64 = 1 << 20;

/// If the writers are further ahead than this, the reader skips to the end.
const BACKLOG_MAX: u64 = 64 << 20;

/// The number of bytes by which a file that was emptied and written again is recognized.
const MARK: usize = 256;

/// Any user of a container may write.
const MODE: u32 = 0o666;

pub(crate) struct Tail {
    file: File,
    /// `None` for a FIFO.
    offset: Option<u64>,
    /// The last bytes before the offset.
    mark: Vec<u8>,
    /// The space before this offset has been released.
    released: u64,
    /// The start of a line whose end has not come yet.
    unfinished: Vec<u8>,
    /// Whether a writer has emptied the file.
    pub(crate) was_emptied: bool,
    /// Whether text was skipped, because it came faster than it could be read.
    pub(crate) has_skipped: bool,
}

impl Tail {
    /// Creates a file.
    pub(crate) fn of_file(path: &Path) -> io::Result<Tail> {
        let file = File::options().read(true).write(true).create_new(true).open(path)?;
        Tail::new(path, file, Some(0))
    }

    /// Creates a FIFO, which unlike a file loses nothing when a writer truncates it.
    pub(crate) fn of_fifo(path: &Path) -> io::Result<Tail> {
        nix::unistd::mkfifo(path, Mode::S_IRWXU)?;
        let file =
            File::options().read(true).write(true).custom_flags(OFlag::O_NONBLOCK.bits()).open(path)?;
        Tail::new(path, file, None)
    }

    fn new(path: &Path, file: File, offset: Option<u64>) -> io::Result<Tail> {
        // Some file systems have no permissions, and there all writers are the same user.
        let _ = fs::set_permissions(path, Permissions::from_mode(MODE));
        let (mark, released, unfinished, was_emptied, has_skipped) = Default::default();
        Ok(Tail { file, offset, mark, released, unfinished, was_emptied, has_skipped })
    }

    /// Passes on the new lines that are not empty. Returns whether there was new text.
    pub(crate) fn read(&mut self, mut line: impl FnMut(&[u8])) -> bool {
        let text = match self.offset {
            Some(offset) => self.read_file(offset).unwrap_or_default(),
            None => {
                let mut text = Vec::new();
                // Reading ends with `WouldBlock`.
                let _ = (&self.file).take(READ_MAX).read_to_end(&mut text);
                text
            }
        };
        let mut start = 0;
        // A writer that does not append leaves zeros in a file that another has emptied.
        for end in memchr::memchr2_iter(b'\n', 0, &text) {
            self.extend(&text[start..end]);
            self.flush(&mut line);
            start = end + 1;
        }
        self.extend(&text[start..]);
        !text.is_empty()
    }

    /// The text after the last line.
    pub(crate) fn unfinished(&self) -> &[u8] {
        &self.unfinished
    }

    /// Passes on the text after the last line as a line.
    pub(crate) fn flush(&mut self, mut line: impl FnMut(&[u8])) {
        if !self.unfinished.is_empty() {
            line(&self.unfinished);
            self.unfinished.clear();
        }
    }

    fn extend(&mut self, text: &[u8]) {
        self.unfinished.extend(&text[..text.len().min(LINE_MAX - self.unfinished.len())]);
    }

    fn read_file(&mut self, mut offset: u64) -> io::Result<Vec<u8>> {
        let (length, mut mark) = (self.file.metadata()?.len(), vec![0; self.mark.len()]);
        if self.file.read_exact_at(&mut mark, offset - self.mark.len() as u64).is_err() || mark != self.mark {
            (offset, self.released, self.was_emptied) = (0, 0, true);
            (self.mark, self.unfinished) = Default::default();
        } else if length.saturating_sub(offset) > BACKLOG_MAX {
            (offset, self.has_skipped) = (length, true);
            (self.mark, self.unfinished) = Default::default();
        }
        self.offset = Some(offset);
        let mut text = vec![0; length.saturating_sub(offset).min(READ_MAX) as usize];
        self.file.read_exact_at(&mut text, offset)?;
        offset += text.len() as u64;
        self.offset = Some(offset);
        self.mark.extend(&text[text.len().saturating_sub(MARK)..]);
        self.mark.drain(..self.mark.len().saturating_sub(MARK));
        if offset > self.released + READ_MAX {
            self.released = offset - MARK as u64;
            let hole = FallocateFlags::FALLOC_FL_PUNCH_HOLE | FallocateFlags::FALLOC_FL_KEEP_SIZE;
            // On a file system without holes, the space is released when the file is closed.
            let _ = fallocate(&self.file, hole, 0, self.released as i64);
        }
        Ok(text)
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt as _;

    use super::*;

    fn lines(tail: &mut Tail) -> Vec<String> {
        let mut lines = Vec::new();
        while tail.read(|line| lines.push(String::from_utf8_lossy(line).into_owned())) {}
        lines
    }

    #[test]
    fn lines_survive_a_writer_that_truncates() {
        let folder = tempfile::tempdir().unwrap();
        let (file, fifo) = (folder.path().join("file"), folder.path().join("fifo"));
        let (mut of_file, mut of_fifo) = (Tail::of_file(&file).unwrap(), Tail::of_fifo(&fifo).unwrap());
        for text in ["one", "a longer one", "two"] {
            fs::write(&file, format!("{text}\n")).unwrap();
            fs::write(&fifo, format!("{text}\n")).unwrap();
            assert_eq!(lines(&mut of_file), [text]);
        }
        assert!(of_file.was_emptied);
        assert_eq!(lines(&mut of_fifo), ["one", "a longer one", "two"]);
    }

    #[test]
    fn a_long_line_is_cut_and_its_space_is_released() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("file");
        let mut tail = Tail::of_file(&path).unwrap();
        fs::write(&path, "x".repeat(8 * LINE_MAX) + "\nnext\nunfin").unwrap();
        assert_eq!(lines(&mut tail).iter().map(String::len).collect::<Vec<_>>(), [LINE_MAX, 4]);
        assert_eq!((tail.unfinished(), tail.was_emptied), (&b"unfin"[..], false));
        assert!(path.metadata().unwrap().blocks() * 512 < 3 * READ_MAX);
    }
}
