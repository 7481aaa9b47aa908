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

/// For so long a process that runs is looked at again and again, since most of them stop at once; then every so often.
const AT_ONCE: Duration = Duration::from_micros(500);
const LOOK: Duration = Duration::from_micros(200);

/// Signals that a thread causes itself, as a mask. The kernel takes away the handler of one that comes while it is
/// blocked.
const OWN_FAULTS: u64 = {
    let [trap, segv, bus, ill, fpe, sys] =
        [libc::SIGTRAP, libc::SIGSEGV, libc::SIGBUS, libc::SIGILL, libc::SIGFPE, libc::SIGSYS];
    1 << (trap - 1) | 1 << (segv - 1) | 1 << (bus - 1) | 1 << (ill - 1) | 1 << (fpe - 1) | 1 << (sys - 1)
};

/// Why a traced process stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    /// Before the first instruction of a new program.
    Exec,
    /// It is about to get this signal. The tracer decides whether it does.
    Signal(i32),
    /// It was interrupted, or a signal stops the whole process: then it stands again once it is no longer traced.
    Interrupt,
    /// It does not: it has ended. Its exit status is left for its parent.
    Ended,
}

/// A thread of a process, traced by the calling thread until this is dropped.
///
/// Only a thread that stands can be let go. Use this in a thread that ends soon: the kernel lets go of whatever a
/// thread traces when that thread ends.
#[derive(Debug)]
pub struct Tracee(Pid);

impl Tracee {
    /// Traces a thread. It goes on running, and stands when it executes a program.
    pub fn seize(thread: i32) -> Result<Tracee> {
        let thread = Pid::from_raw(thread);
        ptrace::seize(thread, ptrace::Options::PTRACE_O_TRACEEXEC)
            .with_context(|| format!("tracing pid {thread}"))?;
        Ok(Tracee(thread))
    }

    /// Its id, for the requests of ptrace(2) that are not here.
    pub fn id(&self) -> Pid {
        self.0
    }

    /// Has it stand, where no signal can be lost.
    ///
    /// # Errors
    /// If it does not within that time, or ends.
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

    /// Waits until it stands.
    ///
    /// # Errors
    /// If it does not within that time.
    pub fn wait(&self, within: Duration) -> Result<Stop> {
        let began = Instant::now();
        loop {
            if let Some(stop) = self.look()? {
                return Ok(stop);
            }
            match began.elapsed() {
                waited if waited > within => bail!("pid {} did not stop in time", self.0),
                waited if waited < AT_ONCE => yield_now(),
                _ => sleep(LOOK),
            }
        }
    }

    /// Why it stands, if it does.
    fn look(&self) -> io::Result<Option<Stop>> {
        let Some((code, status)) = (match sys::child_state(self.0.as_raw()) {
            // Somebody has waited for it.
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

    /// Lets it go on, with this signal if it is not 0.
    pub fn go_on(&self, signal: i32) -> io::Result<()> {
        gone_is_fine(sys::resume(self.0.as_raw(), Resume::Run, signal))
    }

    /// Lets it do one instruction, and waits until it is done: [without signals](Tracee::without_signals). One that
    /// stops the process takes effect when it is no longer traced.
    pub fn step(&self, within: Duration) -> Result<()> {
        let mut signal = 0;
        loop {
            sys::resume(self.0.as_raw(), Resume::Step, signal)?;
            signal = match self.wait(within)? {
                Stop::Signal(libc::SIGTRAP) => return Ok(()),
                Stop::Signal(libc::SIGSTOP) => libc::SIGSTOP,
                Stop::Signal(signal) => bail!("pid {} got signal {signal}", self.0),
                Stop::Interrupt | Stop::Exec => 0,
                Stop::Ended => bail!("pid {} has ended", self.0),
            };
        }
    }

    /// Holds back the signals that others send while `act` is at work on a thread that stands.
    pub fn without_signals<T>(&self, act: impl FnOnce() -> Result<T>) -> Result<T> {
        let blocked = sys::swap_signal_mask(self.0.as_raw(), !OWN_FAULTS)?;
        let done = act();
        gone_is_fine(sys::swap_signal_mask(self.0.as_raw(), blocked).map(drop))?;
        done
    }
}

impl Drop for Tracee {
    fn drop(&mut self) {
        // One that runs or has ended is let go when this thread ends.
        let _ = ptrace::detach(self.0, None);
    }
}

/// SIGKILL needs no tracer.
fn gone_is_fine(done: io::Result<()>) -> io::Result<()> {
    match done {
        Err(error) if error.raw_os_error() == Some(Errno::ESRCH as i32) => Ok(()),
        done => done,
    }
}
