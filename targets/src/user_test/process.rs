//! The process of a model, a checker, or a test program that describes itself: lines of limited length within a time
//! limit, and an end without leftovers.
//!
//! This module starts no thread, so a program can be tried out before a run enters its cell.

use std::fmt::Display;
use std::io::{self, ErrorKind, Write as _};
use std::os::fd::{AsFd as _, BorrowedFd};
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::poll::{PollFd, PollFlags, poll};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use serde::de::DeserializeOwned;
use squall_history::Budget;
use squall_history::text::shortened;

use crate::supervision;

/// The longest line that a program may print.
const LINE_BYTES: usize = 1 << 20;

/// The part of a program's standard error that is kept, from its end.
const ERRORS_BYTES: usize = 4000;

const ERRORS_LINES: usize = 12;

/// The interval at which a wait checks the budget and whether the program is alive, in milliseconds.
const TICK_MS: u8 = 50;

/// The leader of the program's process group. It kills the group when its input closes, even if squall was killed.
const GUARD: &str = "read -r line; kill -KILL 0";

/// Why a program gave no usable answer.
#[derive(Clone, Debug)]
pub struct Failure {
    /// The end of a sentence whose subject is the program.
    pub what: String,
    /// The last lines of its standard error.
    pub errors: Vec<String>,
    /// The request that it had to answer.
    pub request: Option<String>,
}

impl Failure {
    pub fn new(what: impl Display) -> Failure {
        Failure { what: what.to_string(), errors: Vec::new(), request: None }
    }

    pub fn during(self, request: String) -> Failure {
        Failure { request: Some(request), ..self }
    }
}

/// A process group with its [`GUARD`]. Dropping it kills the group.
struct Group(Child);

impl Drop for Group {
    fn drop(&mut self) {
        // The guard is not reaped yet, so its id still names this group.
        let _ = killpg(Pid::from_raw(self.0.id().cast_signed()), Signal::SIGKILL);
        let _ = self.0.wait();
    }
}

/// The limits of a wait for a program.
pub struct Wait<'a> {
    began: Instant,
    timeout: Duration,
    budget: &'a Budget,
    /// The remedy for a program that does not answer in time.
    advice: &'static str,
}

impl Wait<'_> {
    pub fn new<'a>(timeout: Duration, budget: &'a Budget, advice: &'static str) -> Wait<'a> {
        Wait { began: Instant::now(), timeout, budget, advice }
    }

    /// A prompt answer is awaited even if the budget is spent, so that the search can end with its result.
    fn check(&self) -> Result<(), String> {
        let waited = self.began.elapsed();
        if waited > self.timeout {
            let Wait { timeout, advice, .. } = self;
            return Err(format!("did not answer within {timeout:?} ({advice})"));
        }
        let spent = self.budget.ask().err().filter(|_| waited.as_millis() > TICK_MS.into());
        spent.map_or(Ok(()), |spent| Err(format!("had not answered when {spent}")))
    }
}

/// A running program. Dropping it kills the program and its descendants.
pub struct Process {
    child: Child,
    _group: Group,
    /// Output that is not yet returned as a line.
    unread: Vec<u8>,
    errors: Vec<u8>,
}

impl Drop for Process {
    fn drop(&mut self) {
        // Both calls fail only if the program has ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Process {
    /// Starts a command in a process group of its own, which Ctrl-C does not reach.
    pub fn start(mut command: Command, input: Stdio) -> io::Result<Process> {
        let mut guard = Command::new("/bin/sh");
        guard.args(["-c", GUARD]).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        let group = Group(guard.process_group(0).spawn()?);
        command.stdin(input).stdout(Stdio::piped()).stderr(Stdio::piped());
        let child = command.process_group(group.0.id().cast_signed()).spawn()?;
        let process = Process { child, _group: group, unread: Vec::new(), errors: Vec::new() };
        for (pipe, _) in process.pipes(true) {
            fcntl(pipe, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
        }
        Ok(process)
    }

    /// Sends `request`, which may be empty, and parses the next line that is not blank. Returns `None` at the end of
    /// the output. `form` shows what the line should look like.
    pub fn next<T: DeserializeOwned>(
        &mut self,
        request: &[u8],
        form: &str,
        wait: &Wait<'_>,
    ) -> Result<Option<T>, Failure> {
        let Some(line) = self.line(request, wait).map_err(|what| self.failure(what))? else {
            return Ok(None);
        };
        // Serde also accepts a list in place of a struct.
        let parsed = match line.trim_ascii_start().starts_with(b"{") {
            true => serde_json::from_slice(&line).map_err(|error| error.to_string()),
            false => Err("not a JSON object".to_owned()),
        };
        parsed.map(Some).map_err(|why| {
            let (line, why) = (shortened(String::from_utf8_lossy(&line).trim(), 200), shortened(&why, 200));
            self.failure(format!("printed `{line}` instead of {form} ({why})"))
        })
    }

    pub(super) fn line(&mut self, mut unsent: &[u8], wait: &Wait<'_>) -> Result<Option<Vec<u8>>, String> {
        let mut had_exited = false;
        loop {
            if let Some(input) = self.child.stdin.as_mut().filter(|_| !unsent.is_empty()) {
                match input.write(unsent) {
                    Ok(sent) => unsent = &unsent[sent..],
                    Err(error) if may_retry(&error) => {}
                    // The end of its output will say why the program has closed its input.
                    Err(_) => unsent = &[],
                }
            }
            let is_over = self.child.stdout.is_none();
            while let Some(end) = memchr::memchr(b'\n', &self.unread) {
                let line: Vec<_> = self.unread.drain(..=end).collect();
                if !line.trim_ascii().is_empty() {
                    return Ok(Some(line));
                }
            }
            if is_over {
                return Ok(
                    Some(std::mem::take(&mut self.unread)).filter(|rest| !rest.trim_ascii().is_empty())
                );
            }
            if self.unread.len() > LINE_BYTES {
                return Err(format!("printed a line of more than {} MiB", LINE_BYTES >> 20));
            }
            wait.check()?;
            if !self.receive(!unsent.is_empty(), TICK_MS) {
                // A descendant may keep the pipe open after the program has ended.
                self.child.stdout.take_if(|_| had_exited);
                had_exited = self.child.try_wait().is_ok_and(|status| status.is_some());
            }
        }
    }

    /// Waits until a pipe is ready, and reads from both outputs. Returns whether a pipe was ready.
    fn receive(&mut self, has_input: bool, timeout_ms: u8) -> bool {
        let mut pipes: Vec<_> = self.pipes(has_input).map(|(pipe, event)| PollFd::new(pipe, event)).collect();
        if poll(&mut pipes, timeout_ms) == Ok(0) {
            return false;
        }
        read_some(&mut self.child.stdout, &mut self.unread);
        read_some(&mut self.child.stderr, &mut self.errors);
        self.errors.drain(..self.errors.len().saturating_sub(ERRORS_BYTES));
        true
    }

    /// The open pipes, each with the event to wait for.
    fn pipes(&self, with_input: bool) -> impl Iterator<Item = (BorrowedFd<'_>, PollFlags)> {
        let Child { stdin, stdout, stderr, .. } = &self.child;
        let input = stdin.iter().filter(move |_| with_input).map(|pipe| (pipe.as_fd(), PollFlags::POLLOUT));
        let outputs = stdout.iter().map(|pipe| pipe.as_fd()).chain(stderr.iter().map(|pipe| pipe.as_fd()));
        input.chain(outputs.map(|pipe| (pipe, PollFlags::POLLIN)))
    }

    /// Waits until a program whose output has ended exits. An exit code other than 0 is a failure.
    pub fn exit(&mut self, wait: &Wait<'_>) -> Result<(), Failure> {
        self.child.stdin = None;
        loop {
            match self.child.try_wait().map_err(Failure::new)? {
                Some(status) if status.success() => return Ok(()),
                Some(status) => return Err(self.failure(ending(status))),
                None => wait.check().map_err(|what| self.failure(what))?,
            }
            self.receive(false, 2);
        }
    }

    /// A failure with the end of the program's standard error.
    pub fn failure(&mut self, what: impl Display) -> Failure {
        self.child.stdout = None;
        // This many reads empty a full pipe.
        for _ in 0..16 {
            self.receive(false, 0);
        }
        let text = String::from_utf8_lossy(&self.errors);
        let lines: Vec<_> = text.lines().filter(|line| !line.trim().is_empty()).collect();
        let last = lines[lines.len().saturating_sub(ERRORS_LINES)..].iter();
        Failure { errors: last.map(|line| shortened(line, 300)).collect(), ..Failure::new(what) }
    }
}

fn may_retry(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted)
}

/// Appends what a pipe holds, up to a limit, and closes the pipe at its end.
fn read_some(pipe: &mut Option<impl io::Read>, text: &mut Vec<u8>) {
    let mut chunk = [0; 8192];
    match pipe.as_mut().map(|pipe| pipe.read(&mut chunk)) {
        Some(Ok(read @ 1..)) => text.extend_from_slice(&chunk[..read]),
        Some(Err(error)) if may_retry(&error) => {}
        _ => *pipe = None,
    }
}

fn ending(status: ExitStatus) -> String {
    match status.signal().map(Signal::try_from) {
        Some(Ok(Signal::SIGKILL)) if supervision::is_active() => {
            "was killed: in a deterministic run it may compute for only 5 s at a time, so use squall check"
                .to_owned()
        }
        Some(signal) => format!("was killed by {}", signal.map_or("a signal", Signal::as_str)),
        None => format!("exited with code {}", status.code().unwrap_or_default()),
    }
}
