//! Reads the clock as another process sees it.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use nix::sys::ptrace;
use squall_node::agent::Tracee;
use squall_node::procfs::Process;

use super::hook::now;
use super::vdso::{self, Vdso};

/// The time-out for stopping the thread. A thread that waits for a disk, or for a child that has not
/// yet called `exec`, cannot be stopped until that wait ends.
const STOP_MAX: Duration = Duration::from_secs(2);

/// The time-out for the call. A thread that is abandoned in the middle of it crashes, so this is
/// longer than any delay on a busy machine.
const CALL_MAX: Duration = Duration::from_secs(60);

/// The return address of the call, at which no code can be mapped.
const NOWHERE: u64 = 0x10;

/// The bytes of stack that the call may use, its result included.
const SCRATCH: usize = 2048;

/// Reads clock 0 (CLOCK_REALTIME) or 1 (CLOCK_MONOTONIC) in the process, in nanoseconds. Stops the main thread, makes
/// it call its `clock_gettime`, and resumes it where it was.
pub(super) fn clock(pid: i32, vdso: &Vdso, clock: u64) -> Result<i64> {
    let entry = vdso::find(&Process::of(pid))?.start + vdso.functions[0].start as u64;
    let read = || {
        let thread = Tracee::seize(pid)?;
        thread.interrupt(STOP_MAX)?;
        thread.without_signals(|| call(&thread, entry, clock))
    };
    // Trace from a separate thread: when that thread exits, the kernel detaches the process in any state.
    let read = thread::scope(|scope| {
        let reader = thread::Builder::new().name("read clock".into()).spawn_scoped(scope, read)?;
        reader.join().unwrap_or_else(|_| Err(anyhow!("the thread that reads it panicked")))
    });
    read.with_context(|| format!("reading the clock of pid {pid}"))
}

/// Returns the offset of a process's clock, the true time of the read, and the duration of the read.
pub(super) fn offset(pid: i32, vdso: &Vdso, which: usize) -> Result<(i64, i64, Duration)> {
    let before = now()[which];
    let seen = clock(pid, vdso, which as u64)?;
    let after = now()[which];
    let true_ns = before + (after - before) / 2;
    Ok((seen - true_ns, true_ns, Duration::from_nanos((after - before) as u64)))
}

/// Runs the call at the far end of the main thread's stack, and restores that memory afterwards. The thread's current
/// stack may be too small: the memory below a goroutine's stack belongs to another, running goroutine.
fn call(thread: &Tracee, entry: u64, clock: u64) -> Result<i64> {
    let id = thread.id();
    let scratch = vdso::mapping(&Process::of(id), "[stack]")?.context("it has no stack")?.start;
    let memory = File::options().read(true).write(true).open(Process::of(id).path("mem"))?;
    let mut content = [0; SCRATCH];
    memory.read_exact_at(&mut content, scratch)?;
    let saved = ptrace::getregs(id)?;
    let result = scratch + SCRATCH as u64 - 16;
    let mut registers = saved;
    (registers.rip, registers.rdi, registers.rsi, registers.rsp) = (entry, clock, result, result - 8);
    // Otherwise the kernel would restart an interrupted system call with our registers.
    registers.orig_rax = u64::MAX;
    memory.write_all_at(&NOWHERE.to_le_bytes(), result - 8)?;
    ptrace::setregs(id, registers)?;
    let called = run_to_return(thread);
    let word = |at: u64| ptrace::read(id, at as ptrace::AddressType);
    let time = called.and_then(|()| Ok(word(result)? * 1_000_000_000 + word(result + 8)?));
    ptrace::setregs(id, saved)?;
    memory.write_all_at(&content, scratch)?;
    time
}

/// The call must run at full speed: the vDSO starts over if the kernel has updated the time meanwhile, which happens at
/// every tick.
fn run_to_return(thread: &Tracee) -> Result<()> {
    thread.run_to_fault(CALL_MAX)?;
    ensure!(ptrace::getregs(thread.id())?.rip == NOWHERE, "clock_gettime has crashed");
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader};
    use std::os::unix::process::ExitStatusExt as _;
    use std::process::{Command, Stdio};
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::time::Instant;

    use nix::sys::signal::{Signal, kill};
    use nix::unistd::Pid;

    use super::super::super::processes::state;
    use super::super::super::processes::tests::Running;
    use super::*;
    use crate::sys::raw::wait_like_vfork;

    /// Regression: signals that arrived during a clock read were lost, so a process that should have paused ran on. The
    /// read also took the exit status that the parent was waiting for, so the process was never restarted.
    #[test]
    fn a_clock_read_loses_neither_signals_nor_the_exit_status() {
        let vdso = Vdso::own().unwrap();
        let mut sleeper = Running::shell("echo up; exec sleep 60");
        let (pid, over, reads) = (sleeper.pid(), AtomicBool::new(false), AtomicBool::new(false));
        thread::scope(|scope| {
            scope.spawn(|| {
                while !over.load(Ordering::Relaxed) {
                    if clock(pid, &vdso, 0).is_ok() {
                        reads.store(true, Ordering::Relaxed);
                    }
                    // Without a gap between reads, the process would almost always be in a ptrace stop.
                    thread::sleep(Duration::from_millis(1));
                }
            });
            let becomes = |wished: &dyn Fn(char) -> bool| {
                let began = Instant::now();
                while !state(pid).is_some_and(wished) {
                    if began.elapsed() > Duration::from_secs(60) {
                        return false;
                    }
                }
                true
            };
            // On a busy machine, many rounds can pass before the first read succeeds.
            let began = Instant::now();
            let awaits_read = || !reads.load(Ordering::Relaxed) && began.elapsed() < Duration::from_secs(120);
            let missed = (0..).take_while(|round| *round < 200 || awaits_read()).find_map(|round| {
                if round >= 200 {
                    thread::sleep(Duration::from_millis(10));
                }
                let send = |signal| kill(Pid::from_raw(pid), signal).unwrap();
                send(Signal::SIGSTOP);
                let stopped = becomes(&|state| state == 'T');
                send(Signal::SIGCONT);
                (!stopped || !becomes(&|state| state == 'S')).then(|| (round, stopped, state(pid)))
            });
            sleeper.0.kill().unwrap();
            let status = sleeper.0.wait();
            over.store(true, Ordering::Relaxed);
            assert!(missed.is_none() && reads.load(Ordering::Relaxed), "{missed:?} {status:?}");
            assert_eq!(status.unwrap().signal(), Some(Signal::SIGKILL as i32));
        });
    }

    const WAITER: &str = "clock::read::tests::a_clock_read_times_out_on_a_thread_that_does_not_stop";

    /// Regression: the agent deadlocked. It waited for a thread to stop, that thread waited for its child, and the
    /// child waited for the agent.
    #[test]
    fn a_clock_read_times_out_on_a_thread_that_does_not_stop() {
        if squall_testkit::is_child("SQUALL_TEST_WAITER") {
            // The child blocks as in `vfork`, where ptrace cannot stop it.
            println!("thread {}", nix::unistd::gettid());
            return wait_like_vfork(20);
        }
        let mut waiter = Command::new("setsid")
            .arg(std::env::current_exe().unwrap())
            .args(["--exact", WAITER, "--nocapture"])
            .env("SQUALL_TEST_WAITER", "1")
            .stdout(Stdio::piped())
            .spawn()
            .map(Running)
            .unwrap();
        let mut lines = BufReader::new(waiter.0.stdout.take().unwrap()).lines().map_while(Result::ok);
        let thread = lines.find_map(|line| line.split_once("thread ")?.1.parse().ok()).unwrap();
        let began = Instant::now();
        while state(thread) != Some('D') {
            assert!(began.elapsed() < Duration::from_secs(60), "{:?}", state(thread));
        }
        let error = format!("{:#}", clock(thread, &Vdso::own().unwrap(), 0).unwrap_err());
        assert!(error.ends_with("did not stop in time"), "{error}");
        assert_eq!(state(thread), Some('D'), "it goes on as before");
    }
}
