//! Starts a process of the target safely, even if signals arrive during the start.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::process::{Child, Command};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, bail};
use nix::sys::signal::{SigSet, SigmaskHow, Signal, kill};
use nix::unistd::Pid;

use super::process_table;
use super::tracee::{Stop, Tracee};
use crate::sys;

/// How long a process may stall before its exec. It then gets SIGCONT, and is killed after twice this time.
const STALL_MAX: Duration = Duration::from_secs(3);

/// How often to check whether a process was stopped before it could report its pid.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A callback that acts on a process while it is stopped before the first instruction of its program.
pub(super) type BeforeFirst<'a> = Box<dyn FnMut(i32) + Send + 'a>;

/// The start of a process. `Command::spawn` blocks until the exec, so the calling thread can neither resume a child
/// that is stopped before then nor act as its tracer. A second thread therefore supervises the child: it learns the pid
/// first, and ptraces the child if a fault needs to act on it.
pub(super) struct Start {
    command: Command,
    line: UnixStream,
}

impl Start {
    /// Call this before adding any other `pre_exec` step to the command.
    pub(super) fn new(mut command: Command) -> Result<Start> {
        let (line, its) = UnixStream::pair()?;
        sys::announce(&mut command, its.into());
        sys::detach(&mut command);
        Ok(Start { command, line })
    }

    /// The command, for adding steps that the new process runs before its exec.
    pub(super) fn command(&mut self) -> &mut Command {
        &mut self.command
    }

    /// Starts the process and returns its pid. The process may already have exited by then.
    pub(super) fn run(
        mut self,
        spawn: impl FnOnce(&mut Command) -> std::io::Result<Child>,
        before_first: Option<BeforeFirst<'_>>,
    ) -> Result<i32> {
        // The child inherits this mask, which blocks all signals until the child has reset the agent's signal handlers.
        let mask = SigSet::all().thread_swap_mask(SigmaskHow::SIG_SETMASK)?;
        let line = &self.line;
        let (spawned, attended) = thread::scope(|scope| {
            let attendant = thread::Builder::new()
                .name("start".into())
                .spawn_scoped(scope, || supervise_until_exec(line, before_first));
            let attendant = match attendant {
                Ok(attendant) => attendant,
                Err(error) => return (Err(error), Ok(())),
            };
            let spawned = spawn(&mut self.command);
            // The child will send nothing more, so unblock the supervising thread.
            let _ = line.shutdown(Shutdown::Both);
            let attended = attendant
                .join()
                .unwrap_or_else(|_| Err(anyhow!("the thread that starts the process panicked")));
            (spawned, attended)
        });
        mask.thread_set_mask()?;
        let child = spawned?;
        attended.map(|()| child.id() as i32)
    }
}

/// Supervises a new process until its exec or its exit.
fn supervise_until_exec(line: &UnixStream, before_first: Option<BeforeFirst<'_>>) -> Result<()> {
    let Some(pid) = announced(line)? else { return Ok(()) };
    // Hide the process from faults until its exec: see `Starting`.
    let _starting = process_table::Starting::new(pid);
    let done = match before_first {
        Some(act) => trace(pid, line, act),
        None => watch(pid, line),
    };
    if done.is_err() {
        let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
    }
    done
}

/// Reads the pid of the new process. `None` if the process exited before sending it, or was never created.
fn announced(mut line: &UnixStream) -> Result<Option<i32>> {
    line.set_read_timeout(Some(POLL_INTERVAL))?;
    let mut pid = [0; 4];
    loop {
        match line.read_exact(&mut pid) {
            Ok(()) => return Ok(Some(i32::from_ne_bytes(pid))),
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(None),
            // The child may be stopped. Its pid is still unknown, so the cause can only be a stop signal that was sent
            // to all processes. Resume all helper processes of the agent, which include the child.
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
                process_table::wake_helpers();
            }
            Err(error) => return Err(error.into()),
        }
    }
}

/// Runs the traced process up to its exec, forwarding signals, and calls `act` while it is stopped there.
fn trace(pid: i32, mut line: &UnixStream, mut act: BeforeFirst<'_>) -> Result<()> {
    let process = Tracee::seize(pid)?;
    line.write_all(&[1])?;
    let began = Instant::now();
    loop {
        let left = STALL_MAX.saturating_sub(began.elapsed());
        match process.wait(left).context("waiting for its program to start")? {
            Stop::Exec => break,
            Stop::Ended => return Ok(()),
            Stop::Signal(signal) => process.go_on(signal)?,
            // Resuming does not lose a group-stop: the process stops again when it is detached.
            Stop::Interrupt => process.go_on(0)?,
        }
    }
    act(pid);
    Ok(())
}

/// Waits for the exec, which closes the socket. A stopped process is resumed after a while; the wait is bounded.
fn watch(pid: i32, mut line: &UnixStream) -> Result<()> {
    line.set_read_timeout(Some(STALL_MAX))?;
    line.write_all(&[1])?;
    for _ in 0..2 {
        match line.read(&mut [0]) {
            Ok(_) => return Ok(()),
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {}
            Err(error) => return Err(error.into()),
        }
        eprintln!("pid {pid} stalled before exec: sending SIGCONT");
        let _ = kill(Pid::from_raw(pid), Signal::SIGCONT);
    }
    bail!("pid {pid} did not start its program within {} s", 2 * STALL_MAX.as_secs())
}
