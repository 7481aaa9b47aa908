//! The agent's end of the line-based connection to the controller.

use std::fs::{File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::{Arc, Mutex};

use nix::unistd::{dup2_stdin, dup2_stdout};
use serde::Serialize;
use squall_history::parallel::Locked as _;

/// Reads and writes lines on the agent's original standard input and output.
pub(super) struct Lines {
    input: File,
    pub(super) output: Output,
    /// Bytes that have been read but do not form a complete line yet.
    partial: Vec<u8>,
}

impl Lines {
    /// Takes over standard input and output. From then on, other code in this process and its children read from
    /// `/dev/null`, and their output goes to standard error.
    pub(super) fn take() -> io::Result<Lines> {
        let input = File::from(io::stdin().as_fd().try_clone_to_owned()?);
        let output = File::from(io::stdout().as_fd().try_clone_to_owned()?);
        dup2_stdin(OpenOptions::new().read(true).open("/dev/null")?)?;
        dup2_stdout(io::stderr())?;
        Ok(Lines { input, output: Output(Arc::new(output.into())), partial: Vec::new() })
    }

    /// The descriptor to poll for input.
    pub(super) fn input(&self) -> BorrowedFd<'_> {
        self.input.as_fd()
    }

    /// Reads once, blocking if there is no input, and returns the lines that are now complete. `None` at end of input.
    pub(super) fn read(&mut self) -> io::Result<Option<Vec<Vec<u8>>>> {
        let mut buffer = [0; 16 << 10];
        let length = match self.input.read(&mut buffer) {
            Ok(0) => return Ok(None),
            Ok(length) => length,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => 0,
            Err(error) => return Err(error),
        };
        // Search only the new bytes: a packet fault on 100 nodes is a line of megabytes.
        let mut lines = Vec::new();
        for (at, piece) in buffer[..length].split(|&byte| byte == b'\n').enumerate() {
            if at > 0 && !self.partial.is_empty() {
                lines.push(std::mem::take(&mut self.partial));
            }
            self.partial.extend_from_slice(piece);
        }
        Ok(Some(lines))
    }
}

/// The writing half, which threads share.
#[derive(Clone)]
pub(super) struct Output(Arc<Mutex<File>>);

impl Output {
    pub(super) fn write(&self, message: &impl Serialize) -> io::Result<()> {
        let mut line = serde_json::to_vec(message)?;
        line.push(b'\n');
        self.0.locked().write_all(&line)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Seek as _;

    use super::*;

    #[test]
    fn lines_arrive_whole_wherever_a_read_ends() {
        for first in [1, (16 << 10) - 1, 16 << 10, (16 << 10) + 1, 3 << 20] {
            let long = "x".repeat(first);
            let mut input = tempfile::tempfile().unwrap();
            input.write_all(format!("{long}\n\na\n{long}\nunfinished").as_bytes()).unwrap();
            input.rewind().unwrap();
            let mut lines = Lines {
                input,
                output: Output(Arc::new(tempfile::tempfile().unwrap().into())),
                partial: Vec::new(),
            };
            let read: Vec<Vec<u8>> = std::iter::from_fn(|| lines.read().unwrap()).flatten().collect();
            assert!(read == [long.as_bytes(), b"a", long.as_bytes()], "{first}");
        }
    }
}
