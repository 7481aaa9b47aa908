//! A process that a thread of the agent traces (ptrace(2)).

use std::io;
use std::thread::{sleep, yield_now};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use nix::errno::Errno;
use nix::libc;
use nix::sys::ptrace;
use nix::unistd::Pid;

use crate::sys::{self, Resume};

/// Most processes stop at once, so `wait` spins for this long. After that it polls every `POLL_INTERVAL`.
const AT_ONCE: Duration = Duration::from_micros(500);
const POLL_INTERVAL: Duration = Duration::from_micros(200);

/// The mask of synchronous signals, which a thread causes itself. If one of them is raised while it is blocked, the
/// kernel resets its handler.
const OWN_FAULTS: u64 = {
    let [trap, segv, bus, ill, fpe, sys] =
        [libc::SIGTRAP, libc::SIGSEGV, libc::SIGBUS, libc::SIGILL, libc::SIGFPE, libc::SIGSYS];
    1 << (trap - 1) | 1 << (segv - 1) | 1 << (bus - 1) | 1 << (ill - 1) | 1 << (fpe - 1) | 1 << (sys - 1)
};

/// The reason why a traced process is stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    /// Before the first instruction of a new program.
    Exec,
    /// The process is about to receive this signal. The tracer decides whether it is delivered.
    Signal(i32),
    /// The process was interrupted, or is in a group-stop. In the latter case it stops again when it is detached.
    Interrupt,
    /// The process is not stopped but has exited. Its exit status is left for its parent to collect.
    Ended,
}

/// A thread of a process, traced by the calling thread until this is dropped.
///
/// Only a stopped thread can be detached. Use this type in a short-lived thread: when a thread exits, the kernel
/// detaches all its tracees.
#[derive(Debug)]
pub struct Tracee(Pid);

impl Tracee {
    /// Starts tracing a thread. The thread keeps running, and stops at its next exec.
    pub fn seize(thread: i32) -> Result<Tracee> {
        let thread = Pid::from_raw(thread);
        ptrace::seize(thread, ptrace::Options::PTRACE_O_TRACEEXEC)
            .with_context(|| format!("tracing pid {thread}"))?;
        Ok(Tracee(thread))
    }

    /// The thread id, for ptrace(2) requests that this type does not wrap.
    pub fn id(&self) -> Pid {
        self.0
    }

    /// Stops the thread in such a way that no signal is lost.
    ///
    /// # Errors
    /// If the thread exits, or does not stop in time.
    pub fn interrupt(&self, within: Duration) -> Result<()> {
        ptrace::interrupt(self.0)?;
        loop {
            match self.wait(within)? {
                Stop::Interrupt => return Ok(()),
                Stop::Signal(signal) => self.go_on(signal)?,
                Stop::Exec => self.go_on(0)?,
                Stop::Ended => bail!("pid {} has ended", self.0),
            }
        }
    }

    /// Waits until the thread stops.
    ///
    /// # Errors
    /// If the thread does not stop in time.
    pub fn wait(&self, within: Duration) -> Result<Stop> {
        let began = Instant::now();
        loop {
            if let Some(stop) = self.look()? {
                return Ok(stop);
            }
            match began.elapsed() {
                waited if waited > within => bail!("pid {} did not stop in time", self.0),
                waited if waited < AT_ONCE => yield_now(),
                _ => sleep(POLL_INTERVAL),
            }
        }
    }

    /// Returns why the thread is stopped, or `None` if it is running.
    fn look(&self) -> io::Result<Option<Stop>> {
        let Some((code, status)) = (match sys::child_state(self.0.as_raw()) {
            // The process has already been reaped.
            Err(error) if error.raw_os_error() == Some(libc::ECHILD) => return Ok(Some(Stop::Ended)),
            state => state?,
        }) else {
            return Ok(None);
        };
        Ok(Some(match (code, status >> 8) {
            (libc::CLD_TRAPPED, libc::PTRACE_EVENT_EXEC) => Stop::Exec,
            (libc::CLD_TRAPPED, libc::PTRACE_EVENT_STOP) => Stop::Interrupt,
            (libc::CLD_TRAPPED, _) => Stop::Signal(status & 0x7f),
            _ => Stop::Ended,
        }))
    }

    /// Resumes the thread, and delivers `signal` unless it is 0.
    pub(crate) fn go_on(&self, signal: i32) -> io::Result<()> {
        gone_is_fine(sys::resume(self.0.as_raw(), Resume::Run, signal))
    }

    /// Executes one instruction and waits for it to finish. Call this inside
    /// [`without_signals`](Tracee::without_signals). A SIGSTOP takes effect when the thread is detached.
    pub fn step(&self, within: Duration) -> Result<()> {
        self.resume_until(Resume::Step, libc::SIGTRAP, within)
    }

    /// Like [`step`](Tracee::step), but runs until the thread raises SIGSEGV, which is not delivered.
    pub fn run_to_fault(&self, within: Duration) -> Result<()> {
        self.resume_until(Resume::Run, libc::SIGSEGV, within)
    }

    fn resume_until(&self, how: Resume, expected: i32, within: Duration) -> Result<()> {
        let mut signal = 0;
        loop {
            sys::resume(self.0.as_raw(), how, signal)?;
            signal = match self.wait(within)? {
                Stop::Signal(signal) if signal == expected => return Ok(()),
                Stop::Signal(libc::SIGSTOP) => libc::SIGSTOP,
                Stop::Signal(signal) => bail!("pid {} got signal {signal}", self.0),
                Stop::Interrupt | Stop::Exec => 0,
                Stop::Ended => bail!("pid {} has ended", self.0),
            };
        }
    }

    /// Blocks asynchronous signals to the stopped thread while `act` runs.
    pub fn without_signals<T>(&self, act: impl FnOnce() -> Result<T>) -> Result<T> {
        let blocked = sys::swap_signal_mask(self.0.as_raw(), !OWN_FAULTS)?;
        let done = act();
        gone_is_fine(sys::swap_signal_mask(self.0.as_raw(), blocked).map(drop))?;
        done
    }
}

impl Drop for Tracee {
    fn drop(&mut self) {
        // A thread that is running or has exited is detached when the tracing thread exits.
        let _ = ptrace::detach(self.0, None);
    }
}

/// Ignores ESRCH: SIGKILL can end a tracee at any time, without the tracer's consent.
fn gone_is_fine(done: io::Result<()>) -> io::Result<()> {
    match done {
        Err(error) if error.raw_os_error() == Some(Errno::ESRCH as i32) => Ok(()),
        done => done,
    }
}
