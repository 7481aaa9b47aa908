//! Talks to a child process in lines, without ever blocking it or being blocked by it.

use std::collections::VecDeque;
use std::fmt;
use std::io::{self, Write};
use std::os::fd::{AsFd as _, OwnedFd};
use std::process::{ExitStatus, Stdio};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use squall_history::parallel::Locked as _;
use tokio::io::{
    AsyncBufRead, AsyncBufReadExt as _, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader,
};
use tokio::process::{Child, ChildStderr, ChildStdout, Command};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::task::JoinHandle;
use tokio::time::timeout;

/// The maximum length of a line. It is large enough for a read of a set with five million elements.
const LINE_MAX: usize = 64 << 20;

/// How long to wait for a dying program's last error output, and then again for its exit.
const EXIT_GRACE: Duration = Duration::from_millis(200);

/// Reads a line, including its newline. Returns an empty string at end of input. `partial` holds the bytes read so far,
/// so a cancelled call loses nothing.
pub async fn next_line(input: &mut (impl AsyncBufRead + Unpin), partial: &mut Vec<u8>) -> io::Result<String> {
    let room = LINE_MAX.saturating_sub(partial.len());
    input.take(room as u64).read_until(b'\n', partial).await?;
    let line = std::mem::take(partial);
    if line.len() >= LINE_MAX && line.last() != Some(&b'\n') {
        return Err(io::Error::other(format!("a line is longer than {} MiB", LINE_MAX >> 20)));
    }
    Ok(String::from_utf8(line).unwrap_or_else(|error| String::from_utf8_lossy(error.as_bytes()).into_owned()))
}

/// Spawns a task that writes lines in order, until all senders are dropped or a write fails. Each line must end with
/// its newline. A sender never waits for the reader, and one that is cancelled never leaves half a line.
pub fn write_lines(to: impl AsyncWrite + Send + Unpin + 'static) -> UnboundedSender<String> {
    write_counted(to, Intake::default())
}

fn write_counted(
    mut to: impl AsyncWrite + Send + Unpin + 'static,
    intake: Intake,
) -> UnboundedSender<String> {
    let (lines, mut queue) = unbounded_channel::<String>();
    tokio::spawn(async move {
        while let Some(line) = queue.recv().await {
            if to.write_all(line.as_bytes()).await.is_err() || to.flush().await.is_err() {
                return;
            }
            intake.0.locked().written += line.len();
        }
        // The reader sees the end of its input only when all copies of the pipe are closed.
        intake.0.locked().copy = None;
    });
    lines
}

/// Shows whether a program has begun to read its input. Clones share their state.
#[derive(Clone, Default)]
pub struct Intake(Arc<Mutex<Pipe>>);

#[derive(Default)]
struct Pipe {
    /// A copy of the end to which lines are written, until the program has read from the other.
    copy: Option<OwnedFd>,
    written: usize,
}

impl Intake {
    /// Whether the program has read anything so far.
    pub fn has_begun(&self) -> bool {
        let mut pipe = self.0.locked();
        let Some(copy) = &pipe.copy else { return true };
        let is_untouched = crate::sys::unread_bytes(copy.as_fd()).is_ok_and(|unread| unread >= pipe.written);
        if !is_untouched {
            pipe.copy = None;
        }
        !is_untouched
    }
}

/// A running program that prints lines. Dropping this kills it.
pub struct LineProgram {
    child: Child,
    intake: Intake,
    output: BufReader<ChildStdout>,
    partial: Vec<u8>,
    /// The end of its standard error.
    errors: Arc<Mutex<VecDeque<u8>>>,
    error_reader: JoinHandle<()>,
}

/// The end of a [`LineProgram`]. It is displayed as `ended (exit status: 1)`.
pub struct Ending {
    /// `None` if the program has closed its output without exiting.
    pub status: Option<ExitStatus>,
    /// The end of its standard error.
    pub errors: Vec<u8>,
}

impl fmt::Display for Ending {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.status {
            Some(status) => write!(f, "ended ({status})"),
            None => f.write_str("ended (its output is closed)"),
        }
    }
}

impl LineProgram {
    /// Starts a program, and returns it with its [input](write_lines). Its standard error is copied to `log`, and the
    /// last `kept` bytes stay in memory.
    pub fn start(
        command: &mut Command,
        log: impl Write + Send + 'static,
        kept: usize,
    ) -> io::Result<(LineProgram, UnboundedSender<String>)> {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.kill_on_drop(true).spawn()?;
        let stdin = child.stdin.take().expect("stdin should be piped");
        let intake = Intake::default();
        intake.0.locked().copy = Some(stdin.as_fd().try_clone_to_owned()?);
        let input = write_counted(stdin, intake.clone());
        let output = BufReader::new(child.stdout.take().expect("stdout should be piped"));
        let stderr = child.stderr.take().expect("stderr should be piped");
        let errors = Arc::new(Mutex::new(VecDeque::new()));
        let error_reader = tokio::spawn(read_errors(stderr, log, errors.clone(), kept));
        Ok((LineProgram { child, intake, output, partial: Vec::new(), errors, error_reader }, input))
    }

    /// The state of the program's input.
    pub fn intake(&self) -> Intake {
        self.intake.clone()
    }

    /// The next line without trailing white space, or `None` at the end of the output. Cancel-safe.
    pub async fn next_line(&mut self) -> io::Result<Option<String>> {
        let line = next_line(&mut self.output, &mut self.partial).await?;
        Ok((!line.is_empty()).then(|| line.trim_end().to_owned()))
    }

    /// Waits until the program has exited.
    pub async fn wait(&mut self) -> io::Result<ExitStatus> {
        self.child.wait().await
    }

    /// Kills the program, and waits until it has exited.
    pub async fn kill(&mut self) -> io::Result<()> {
        self.child.kill().await
    }

    /// Finds out how a program has ended whose output has ended.
    pub async fn ending(&mut self) -> Ending {
        // The program's children may keep its standard error open.
        if !self.error_reader.is_finished() {
            let _ = timeout(EXIT_GRACE, &mut self.error_reader).await;
        }
        let errors = self.errors.locked().iter().copied().collect();
        // A program closes its output shortly before it exits, and may also close it without exiting.
        let status = match timeout(EXIT_GRACE, self.child.wait()).await {
            Ok(Ok(status)) => Some(status),
            _ => None,
        };
        Ending { status, errors }
    }
}

impl Drop for LineProgram {
    fn drop(&mut self) {
        self.error_reader.abort();
    }
}

/// Reads continuously, so that the program never blocks on a full pipe.
async fn read_errors(
    mut stderr: ChildStderr,
    mut log: impl Write,
    errors: Arc<Mutex<VecDeque<u8>>>,
    kept: usize,
) {
    let mut bytes = [0; 4096];
    while let Ok(length @ 1..) = stderr.read(&mut bytes).await {
        // A log that cannot be written is no reason to end the run.
        let _ = log.write_all(&bytes[..length]);
        let mut errors = errors.locked();
        errors.extend(&bytes[..length]);
        let surplus = errors.len().saturating_sub(kept);
        errors.drain(..surplus);
    }
}
