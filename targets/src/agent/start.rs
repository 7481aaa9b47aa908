//! Starting a process of the target, whatever signals come meanwhile.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, bail};
use nix::sys::signal::{SigSet, SigmaskHow, Signal, kill};
use nix::unistd::Pid;

use super::process_table;
use super::tracee::{Stop, Tracee};
use crate::sys;

/// How long a process may stand before its program runs. Then it is told to go on, and after twice that time killed.
const STANDS_MAX: Duration = Duration::from_secs(3);

/// How often to look whether a process was stopped before it could say its pid.
const LOOK: Duration = Duration::from_millis(100);

/// What acts on a process while it stands before the first instruction of its program.
pub(super) type BeforeFirst<'a> = Box<dyn FnMut(i32) + Send + 'a>;

/// The start of a process. `Command::spawn` returns when the program runs, and until then nobody could do anything for
/// a process that was stopped, least of all its tracer if that is the thread that waits. So a second thread attends to
/// the process: it knows its pid before anybody else does, and traces it if something is to act on it.
pub(super) struct Start {
    command: Command,
    line: UnixStream,
}

impl Start {
    /// Must be made before anything else is asked of the command to do in the new process.
    pub(super) fn new(mut command: Command) -> Result<Start> {
        let (line, its) = UnixStream::pair()?;
        sys::announce(&mut command, its.into());
        sys::detach(&mut command);
        Ok(Start { command, line })
    }

    /// What else the new process is to do before its program runs.
    pub(super) fn command(&mut self) -> &mut Command {
        &mut self.command
    }

    /// Starts it, and returns its pid. It may have ended by then, as a process may at any time.
    pub(super) fn run(mut self, before_first: Option<BeforeFirst<'_>>) -> Result<i32> {
        // The child begins with this mask: its signals are its own only once it has given up the agent's handlers.
        let mask = SigSet::all().thread_swap_mask(SigmaskHow::SIG_SETMASK)?;
        let line = &self.line;
        let (spawned, attended) = thread::scope(|scope| {
            let attendant = thread::Builder::new()
                .name("start".into())
                .spawn_scoped(scope, || attend(line, before_first));
            let attendant = match attendant {
                Ok(attendant) => attendant,
                Err(error) => return (Err(error), Ok(())),
            };
            let spawned = self.command.spawn();
            // Nobody speaks any more.
            let _ = line.shutdown(Shutdown::Both);
            let attended =
                attendant.join().unwrap_or_else(|_| Err(anyhow!("the thread that starts it panicked")));
            (spawned, attended)
        });
        mask.thread_set_mask()?;
        let child = spawned?;
        attended.map(|()| child.id() as i32)
    }
}

/// Stays with a new process until its program runs or it has ended.
fn attend(line: &UnixStream, before_first: Option<BeforeFirst<'_>>) -> Result<()> {
    let Some(pid) = announced(line)? else { return Ok(()) };
    // Until it runs it is nobody else's: see there.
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

/// The pid of the new process; nothing if it ended before it could say it, or was never made.
fn announced(mut line: &UnixStream) -> Result<Option<i32>> {
    line.set_read_timeout(Some(LOOK))?;
    let mut pid = [0; 4];
    loop {
        match line.read_exact(&mut pid) {
            Ok(()) => return Ok(Some(i32::from_ne_bytes(pid))),
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(None),
            // Stopped by somebody who stops whatever there is, since nobody knows its pid yet.
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
                process_table::wake_helpers();
            }
            Err(error) => return Err(error.into()),
        }
    }
}

/// Lets it go on to its program, with each signal as it comes; acts while it stands there.
fn trace(pid: i32, mut line: &UnixStream, mut act: BeforeFirst<'_>) -> Result<()> {
    let process = Tracee::seize(pid)?;
    line.write_all(&[1])?;
    let began = Instant::now();
    loop {
        let left = STANDS_MAX.saturating_sub(began.elapsed());
        match process.wait(left).context("its program does not begin")? {
            Stop::Exec => break,
            Stop::Ended => return Ok(()),
            Stop::Signal(signal) => process.go_on(signal)?,
            // A process that is stopped as a whole stands again when it is let go.
            Stop::Interrupt => process.go_on(0)?,
        }
    }
    act(pid);
    Ok(())
}

/// Waits until the program runs, which ends the line. One that was stopped may stand for a while, but not for ever.
fn watch(pid: i32, mut line: &UnixStream) -> Result<()> {
    line.set_read_timeout(Some(STANDS_MAX))?;
    line.write_all(&[1])?;
    for _ in 0..2 {
        match line.read(&mut [0]) {
            Ok(_) => return Ok(()),
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {}
            Err(error) => return Err(error.into()),
        }
        eprintln!("pid {pid} stands before its program: it is told to go on");
        let _ = kill(Pid::from_raw(pid), Signal::SIGCONT);
    }
    bail!("pid {pid} did not come to run its program within {} s", 2 * STANDS_MAX.as_secs())
}
