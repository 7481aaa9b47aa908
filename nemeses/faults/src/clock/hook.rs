//! Hooks and restores the clock functions in the vDSO of a running process.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use nix::sys::signal::{Signal, kill};
use nix::time::{ClockId, clock_gettime};
use nix::unistd::Pid;
use squall_node::procfs::{Process, Stat};

use super::skew::Skews;
use super::vdso::{self, Vdso};
use crate::processes::{hold, release};
use crate::sys::clock_stub;

/// The fault kind under which a process is held stopped while its code is patched.
const KIND: &str = "clock";

/// How long a process may take to stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// How long an `exec` may take.
const EXEC: Duration = Duration::from_secs(2);

/// How many times to stop a process in order to catch a moment when no thread is reading a clock.
const TRIES: u64 = 200;

/// A jump to a place up to 2 GiB away takes this many bytes.
const JUMP: usize = 5;

/// The state of a process's clock functions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Found {
    /// The kernel's original functions.
    Genuine,
    /// Redirected to our stub.
    Hooked,
}

/// Access to the memory of a process, for patching the clock functions in its vDSO.
pub(super) struct Hook<'a> {
    pid: i32,
    vdso: &'a Vdso,
    memory: File,
    base: u64,
}

impl<'a> Hook<'a> {
    /// Opens the memory of a process and locates its vDSO. `None` if the process has exited.
    pub(super) fn open(pid: i32, vdso: &'a Vdso) -> Result<Option<Hook<'a>>> {
        let asked = Instant::now();
        let range = loop {
            match vdso::find(&Process::of(pid)) {
                Ok(range) => break range,
                // The lookup fails for a zombie (empty `/proc/PID/maps`) and for a reaped process (no such file).
                Err(_) if is_gone(pid) => return Ok(None),
                // During `exec`, the new address space exists briefly before the vDSO is mapped into it.
                Err(_) if asked.elapsed() < EXEC => thread::sleep(Duration::from_millis(1)),
                Err(error) => return Err(error),
            }
        };
        let memory = match OpenOptions::new().read(true).write(true).open(Process::of(pid).path("mem")) {
            Ok(memory) => memory,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error).with_context(|| format!("opening the memory of pid {pid}")),
        };
        ensure!(
            range.end - range.start == vdso.image.len() as u64,
            "pid {pid} has a different vDSO than this program"
        );
        Ok(Some(Hook { pid, vdso, memory, base: range.start }))
    }

    /// Applies the skews from now on. `stands` means that the process is already stopped before its first instruction,
    /// so it need not be stopped again.
    pub(super) fn skew(&self, skews: &Skews, since: [i64; 2], until: [i64; 2], stands: bool) -> Result<()> {
        if self.found()? == Found::Genuine {
            self.change(stands, Hook::take_over)?;
        }
        self.write_params(skews, since, until)
    }

    /// Restores the original functions. Returns whether they were hooked.
    pub(super) fn restore(&self) -> Result<bool> {
        let hooked = self.found()? == Found::Hooked;
        if hooked {
            // Disable the skew first, because stopping the process may take several tries.
            self.memory.write_all_at(&[0; 128], self.params())?;
            self.change(false, Hook::give_back)?;
        }
        Ok(hooked)
    }

    /// The current offsets of the two clocks in nanoseconds, computed from the code and the parameters in the process's
    /// memory. Does not stop the process.
    pub(super) fn ahead_ns(&self) -> Result<[i64; 2]> {
        if self.found()? == Found::Genuine {
            return Ok([0; 2]);
        }
        let mut block = [0; 128];
        self.memory.read_exact_at(&mut block, self.params())?;
        let word = |at: usize| {
            let bytes = block[8 * at..8 * at + 8].try_into().expect("8 bytes");
            i64::from_le_bytes(bytes)
        };
        let now = now();
        Ok([0, 1].map(|clock| {
            let [on, offset, base, rate, period, strobe, until] =
                [1, 2, 3, 4, 5, 6, 7].map(|at| word(8 * clock + at));
            let (now, after) = (now[clock], now[clock] - base);
            if on == 0 || (until != 0 && now >= until) {
                return 0;
            }
            let drift = ((i128::from(after) * i128::from(rate)) >> 32) as i64;
            let jump = if period != 0 && after / period % 2 == 1 { strobe } else { 0 };
            offset + drift + jump
        }))
    }

    fn found(&self) -> Result<Found> {
        let function = &self.vdso.functions[0];
        let mut code = vec![0; function.len()];
        self.memory.read_exact_at(&mut code, self.base + function.start as u64)?;
        if code == self.vdso.image[function.clone()] {
            return Ok(Found::Genuine);
        }
        let (stub, [_, _, params]) = clock_stub();
        let mut code = vec![0; params];
        self.memory.read_exact_at(&mut code, self.stub())?;
        ensure!(code == stub[..params], "pid {} has a changed vDSO", self.pid);
        Ok(Found::Hooked)
    }

    /// The address of our stub. It cannot overwrite the kernel's functions, which may be as short as a single jump.
    fn stub(&self) -> u64 {
        self.base + self.vdso.spare as u64
    }

    fn params(&self) -> u64 {
        self.stub() + clock_stub().1[2] as u64
    }

    fn take_over(&self) -> Result<()> {
        let (stub, [timeofday, time, _]) = clock_stub();
        let Vdso { image, functions, spare } = self.vdso;
        ensure!(spare + stub.len() <= image.len(), "this kernel's vDSO has no space for the clock stub");
        ensure!(
            functions.iter().all(|function| function.len() >= JUMP),
            "this kernel's vDSO has no functions"
        );
        self.memory.write_all_at(stub, self.stub())?;
        for (function, to) in functions.iter().zip([0, timeofday, time]) {
            let distance = (spare + to) as i64 - (function.start + JUMP) as i64;
            let mut jump = vec![0xe9];
            jump.extend(i32::try_from(distance)?.to_le_bytes());
            self.memory.write_all_at(&jump, self.base + function.start as u64)?;
        }
        Ok(())
    }

    /// Restores the original code. The stub stays in memory, because a signal handler may still return into it.
    fn give_back(&self) -> Result<()> {
        for changed in &self.vdso.functions {
            let code = &self.vdso.image[changed.clone()];
            self.memory.write_all_at(code, self.base + changed.start as u64)?;
        }
        Ok(())
    }

    /// Writes the parameters under a sequence lock: the sequence number is odd during the write, and readers wait.
    fn write_params(&self, skews: &Skews, since: [i64; 2], until: [i64; 2]) -> Result<()> {
        for (clock, skew) in skews.iter().enumerate() {
            let (on, skew) = (skew.is_some(), skew.unwrap_or_default());
            let rate = (i128::from(skew.drift_ppm) << 32) / 1_000_000;
            let at = self.params() + 64 * clock as u64;
            let mut sequence = [0; 8];
            self.memory.read_exact_at(&mut sequence, at)?;
            let odd = u64::from_le_bytes(sequence) | 1;
            let words = [
                i64::from(on),
                skew.offset_ns,
                since[clock],
                rate as i64,
                skew.strobe_period_ns,
                skew.strobe_ns,
                until[clock],
            ];
            self.memory.write_all_at(&odd.to_le_bytes(), at)?;
            self.memory.write_all_at(&words.map(i64::to_le_bytes).concat(), at + 8)?;
            self.memory.write_all_at(&(odd + 1).to_le_bytes(), at)?;
        }
        Ok(())
    }

    /// Applies `change` while no thread is executing the vDSO.
    fn change(&self, stands: bool, change: impl Fn(&Hook<'a>) -> Result<()>) -> Result<()> {
        if stands {
            return change(self);
        }
        for tried in 1..=TRIES {
            hold(self.pid, KIND)?;
            let done = match self.stopped().and_then(|()| self.nobody_inside()) {
                Ok(true) => Some(change(self)),
                Ok(false) => None,
                Err(error) => Some(Err(error)),
            };
            release(self.pid, KIND)?;
            if let Some(done) = done {
                return done;
            }
            // The threads must run in order to leave the vDSO, even if another fault has stopped the process.
            let _ = kill(Pid::from_raw(self.pid), Signal::SIGCONT);
            // Wait longer on each try: on a busy machine the threads may not be scheduled at once.
            thread::sleep(Duration::from_micros(100 * tried));
        }
        bail!("cannot patch the vDSO of pid {}: a thread was reading the clock at every attempt", self.pid)
    }

    /// Waits until all threads of the process have stopped.
    fn stopped(&self) -> Result<()> {
        let start = Instant::now();
        while !threads(self.pid)?.iter().all(|thread| thread.state == 'T' || thread.is_zombie()) {
            if start.elapsed() > STOP_TIMEOUT {
                bail!("pid {} does not stop", self.pid);
            }
            thread::yield_now();
        }
        Ok(())
    }

    /// Whether no stopped thread is in the vDSO, nor about to return to it.
    fn nobody_inside(&self) -> Result<bool> {
        let vdso = self.base..self.base + self.vdso.image.len() as u64;
        for Stat { pid: thread, .. } in threads(self.pid)? {
            // The file has `NUMBER ARGUMENTS… STACK PROGRAM-COUNTER` during a system call, and otherwise
            // `-1 STACK PROGRAM-COUNTER`.
            let Ok(text) = Process::of(self.pid).thread(thread).read("syscall") else { continue };
            let counter = text
                .trim()
                .rsplit(' ')
                .next()
                .and_then(|hex| u64::from_str_radix(hex.strip_prefix("0x")?, 16).ok());
            match counter {
                Some(counter) if vdso.contains(&counter) => return Ok(false),
                Some(_) => {}
                None => bail!("/proc does not say where thread {thread} is: {}", text.trim()),
            }
        }
        Ok(true)
    }
}

/// The state of each thread of a process.
fn threads(pid: i32) -> Result<Vec<Stat>> {
    let process = Process::of(pid);
    let ids = process.threads().with_context(|| format!("pid {pid} is gone"))?;
    Ok(ids.into_iter().filter_map(|id| process.thread(id).stat()).collect())
}

pub(super) fn is_gone(pid: i32) -> bool {
    threads(pid).unwrap_or_default().into_iter().all(Stat::is_zombie)
}

/// The real-time and monotonic clocks of the calling process, in nanoseconds.
pub(super) fn now() -> [i64; 2] {
    [ClockId::CLOCK_REALTIME, ClockId::CLOCK_MONOTONIC].map(|clock| {
        let time = clock_gettime(clock).expect("Linux has this clock");
        time.tv_sec() * 1_000_000_000 + time.tv_nsec()
    })
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    /// Regression: a process that had just started sometimes had no vDSO yet, so the clock fault seemed unavailable.
    #[test]
    fn a_process_that_was_just_started_can_be_opened() {
        let vdso = Vdso::own().unwrap();
        for _ in 0..500 {
            let mut process = Command::new("sleep").arg("60").spawn().unwrap();
            let opened = Hook::open(process.id() as i32, &vdso).map(|hook| hook.is_some());
            process.kill().unwrap();
            process.wait().unwrap();
            assert!(opened.unwrap());
        }
    }
}
