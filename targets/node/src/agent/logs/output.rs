//! The output of a process. It is a pipe, since a program that opens `/dev/stderr` would empty a file.

use std::fs::File;
use std::io::{self, PipeReader, PipeWriter, Read as _, Write as _};
use std::os::fd::AsFd as _;
use std::sync::{Arc, Mutex};
use std::thread;

use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::stat::{Mode, fchmod};
use squall_history::parallel::Locked as _;

/// The capacity of a pipe, so that one read empties it.
const CAPACITY: usize = 64 << 10;

/// A pipe whose content a thread appends to a file, until its last writer has closed it.
pub(in crate::agent) struct Output {
    reader: PipeReader,
    /// The file and a buffer.
    sink: Mutex<(File, Vec<u8>)>,
}

impl Output {
    pub(in crate::agent) fn to(file: File) -> io::Result<(Arc<Output>, PipeWriter)> {
        let (reader, writer) = io::pipe()?;
        fcntl(&reader, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
        // Any user of a container may open it again.
        fchmod(&writer, Mode::from_bits_truncate(0o666))?;
        let output = Arc::new(Output { reader, sink: Mutex::new((file, vec![0; CAPACITY])) });
        let own = output.clone();
        thread::Builder::new().name("output".into()).spawn(move || {
            while own.flush() {
                let _ = poll(&mut [PollFd::new(own.reader.as_fd(), PollFlags::POLLIN)], PollTimeout::NONE);
            }
        })?;
        Ok((output, writer))
    }

    /// Appends all that was written before this call. Returns whether more may come.
    pub(in crate::agent) fn flush(&self) -> bool {
        let (file, buffer) = &mut *self.sink.locked();
        let Ok(length) = (&self.reader).read(buffer) else { return true };
        // A full disk must not block the process. The controller notices it by itself.
        let _ = file.write_all(&buffer[..length]);
        length > 0
    }
}
