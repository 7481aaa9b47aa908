//! Skews the clocks of a node's processes, under a lease that the agent renews.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use super::CLOCK;
use super::calls::RawCalls;
use super::hook::{Hook, is_gone, now};
use super::machine::machine_ahead_ns;
use super::read;
use super::skew::{Skew, Skews};
use super::vdso::Vdso;
use super::words::ahead;
use crate::processes::on_a_process;
use anyhow::{Context as _, Result, ensure};
use serde::Deserialize as _;
use serde_json::{Value, json};
use squall_history::Receipt;
use squall_history::parallel::Locked;
use squall_history::text::count;
use squall_node::Unavailable;
use squall_node::agent::calls::{Answers, Calls};
use squall_node::agent::{NodeFault, target_pids};

/// A skew expires this long after the agent last renewed it, so that a fault cannot outlive the agent.
const LEASE: Duration = Duration::from_secs(10);

/// How often the agent renews the lease.
const RENEWAL: Duration = Duration::from_secs(3);

/// How often the agent looks for processes that it did not start itself: `exec` gives a process an unskewed clock.
const SCAN_INTERVAL: Duration = Duration::from_millis(20);

/// How often the agent checks whether the skew has become visible.
const VERIFY_INTERVAL: Duration = Duration::from_millis(150);

/// How far the measured offset may differ from the requested one, in addition to the time that the read takes.
const TOLERANCE: Duration = Duration::from_millis(2);

/// Skews clocks per process, by patching the vDSO (the kernel's clock-reading code, mapped into every process) in the
/// target's processes. Other nodes and the machine itself keep their time. x86-64 only.
///
/// This covers every program that reads the clock through the vDSO: C, Go, Rust, Java and others. In runs that request
/// this fault, the agent also intercepts direct [system calls](RawCalls) and waits with an absolute deadline. Kernel
/// timers are not skewed.
#[derive(Default)]
pub struct Clock {
    acting: Option<Acting>,
    /// The handler for intercepted system calls, if the run requested this fault.
    calls: Option<Arc<RawCalls>>,
    /// The reason why system calls cannot be intercepted, if they cannot.
    uncovered: Option<String>,
}

struct Acting {
    shared: Arc<Shared>,
    keeper: JoinHandle<()>,
    /// Whether the fault is healed. The monotonic clock then keeps its offset, because it must never go back.
    is_healed: bool,
}

/// The state shared between the fault and the keeper thread, which renews the lease.
struct Shared {
    vdso: Vdso,
    skews: Skews,
    /// The clock that shows whether the fault works: 0 for the real-time clock, 1 for the monotonic one.
    shown_by: usize,
    /// The start time of the skew, on the true clocks.
    since: [i64; 2],
    stop: AtomicBool,
    /// Whether a process was observed with a skewed clock that matches the request.
    took_effect: AtomicBool,
    /// Processes that were skewed.
    skewed: Mutex<BTreeSet<i32>>,
    /// Held while a clock is read: a process has one tracer at a time.
    reading: Mutex<()>,
}

impl Shared {
    /// Skews the processes in `pids` that still exist, and returns their ids. `stands`: they are already stopped.
    fn skew(&self, pids: &[i32], stands: bool) -> Result<Vec<i32>> {
        let lease_ns = LEASE.as_nanos() as i64;
        let until = now().map(|now| now + lease_ns);
        let mut done = Vec::new();
        for &pid in pids {
            let Some(hook) = Hook::open(pid, &self.vdso)? else { continue };
            match hook.skew(&self.skews, self.since, until, stands) {
                Ok(()) => done.push(pid),
                Err(_) if is_gone(pid) => {}
                Err(error) => return Err(error),
            }
        }
        self.skewed.locked().extend(&done);
        Ok(done)
    }

    /// Renews the lease and skews newly started processes, until stopped.
    fn keep(&self) {
        let (mut renewed, mut looked) = (Instant::now(), Instant::now());
        while !self.stop.load(Ordering::Acquire) {
            thread::sleep(SCAN_INTERVAL);
            let renews = renewed.elapsed() > RENEWAL;
            let known = self.skewed.locked().clone();
            let pids: Vec<i32> =
                target_pids().into_iter().filter(|pid| renews || !known.contains(pid)).collect();
            if renews {
                renewed = Instant::now();
            }
            if let Err(error) = self.skew(&pids, false) {
                eprintln!("skewing clocks: {error:#}");
            }
            // A drifting or strobing clock becomes wrong only later, and may be right again when the fault ends.
            if !self.took_effect.load(Ordering::Acquire) && looked.elapsed() > VERIFY_INTERVAL {
                looked = Instant::now();
                let _ = target_pids().first().map(|&pid| self.read_back(pid));
            }
        }
    }

    /// The clock offset that the process observes, and the offset that it should have.
    fn read_back(&self, pid: i32) -> Result<(i64, i64)> {
        let (clock, skew) = (self.shown_by, self.skews[self.shown_by].unwrap_or_default());
        let _turn = self.reading.locked();
        let (error_ns, true_ns, took) = read::offset(pid, &self.vdso, clock)?;
        let asked_ns = skew.error_ns(true_ns - self.since[clock]);
        // A strobe may have flipped during the read.
        let (off_ns, strobe_ns) = (error_ns.abs_diff(asked_ns), skew.strobe_ns.unsigned_abs());
        let is_asked = off_ns.min(off_ns.abs_diff(strobe_ns)) <= (TOLERANCE + took).as_nanos() as u64;
        // An offset smaller than the duration of the read proves nothing.
        if is_asked && u128::from(error_ns.unsigned_abs()) > took.as_nanos() {
            self.took_effect.store(true, Ordering::Release);
        }
        Ok((error_ns, asked_ns))
    }
}

impl NodeFault for Clock {
    fn kind(&self) -> &'static str {
        CLOCK
    }

    fn settle(&mut self, _data: &Path, needed: bool) -> Result<()> {
        if needed {
            match Calls::probe() {
                Ok(()) => self.calls = Some(Arc::default()),
                Err(error) => self.uncovered = Some(format!("{error:#}")),
            }
        }
        Ok(())
    }

    fn calls(&self) -> Option<Arc<dyn Answers>> {
        self.calls.clone().map(|calls| calls as Arc<dyn Answers>)
    }

    /// Tries the fault on a scratch process.
    fn probe(&mut self, args: &Value) -> Result<()> {
        if args == super::CALLS {
            return Calls::probe();
        }
        on_a_process(try_on).map_err(|error| unavailable(&error).into())
    }

    fn inject(&mut self, args: &Value, pids: &[i32]) -> Result<Receipt> {
        let skew = Skew::deserialize(args).context("the arguments of a clock fault")?;
        let skews = skew.by_clock(self.lead_ns()?);
        let (shared, done) = self.begin(skews, usize::from(!skew.clocks.each()[0]), false, pids)?;
        let receipt = shared.receipt(&done);
        let mut receipt = receipt?.with("raw_calls", self.calls.is_some());
        if let Some(why) = &self.uncovered {
            receipt.evidence += &format!(", but not to direct system calls: {why}");
        }
        Ok(receipt)
    }

    fn heal(&mut self, pids: &[i32]) -> Result<Receipt> {
        let Some(acting) = self.acting.as_ref().filter(|acting| !acting.is_healed) else {
            return Ok(Receipt::unconfirmed("no clock was skewed"));
        };
        let lasted = acting.shared.clone();
        let last = pids.iter().find_map(|&pid| lasted.read_back(pid).ok());
        let counts = self.calls.as_ref().map(|calls| calls.counts()).unwrap_or_default();
        let (lead_ns, clock) = (self.lead_ns()?, lasted.shown_by);
        let restored = match Skew::default().by_clock(lead_ns) {
            [_, None] => self.restore(&lasted)?,
            [_, kept] => self.begin([None, kept], 1, true, pids)?.1.len(),
        };
        let after = pids.iter().find_map(|&pid| read::offset(pid, &lasted.vdso, clock).ok());
        let is_right = after.is_none_or(|(off_ns, _, took)| {
            u128::from(off_ns.abs_diff([0, lead_ns][clock])) <= (TOLERANCE + took).as_nanos()
        });
        let confirmed = lasted.took_effect.load(Ordering::Acquire) && is_right;
        let evidence = match last {
            Some((error_ns, ..)) => {
                format!("{} before healing, {} restored", ahead(error_ns), count(restored as u64, "clock"))
            }
            None => format!("{} restored", count(restored as u64, "clock")),
        };
        let evidence = match after {
            Some((off_ns, ..)) if !is_right => format!("{evidence}; but one is {}", ahead(off_ns)),
            _ if lead_ns > 0 => format!("{evidence}; the monotonic clock stays {}", ahead(lead_ns)),
            _ => evidence,
        };
        let receipt = Receipt { confirmed, ..Receipt::confirmed(evidence + &counts.to_string()) }
            .with("processes", restored)
            .with("raw_calls_answered", counts.answered)
            .with("waits_moved", counts.moved);
        Ok(match last {
            Some((error_ns, ..)) => receipt.with("offset_ns", error_ns),
            None => receipt,
        })
    }

    /// The offsets of the first process's two clocks, including any skew of the machine's clock: `{"pid", "offset_ns",
    /// "monotonic_ns"}`.
    fn observe(&mut self, pids: &[i32]) -> Result<Value> {
        let vdso = Vdso::own().map_err(|error| unavailable(&error))?;
        for &pid in pids {
            let Some(hook) = Hook::open(pid, &vdso)? else { continue };
            match hook.ahead_ns() {
                Ok([real, monotonic]) => {
                    return Ok(
                        json!({"pid": pid, "offset_ns": real + machine_ahead_ns(), "monotonic_ns": monotonic}),
                    );
                }
                Err(_) if is_gone(pid) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(Value::Null)
    }

    fn watches_starts(&self) -> bool {
        self.acting.is_some()
    }

    fn starting(&mut self, pid: i32) -> Result<()> {
        match &self.acting {
            Some(acting) => acting.shared.skew(&[pid], true).map(drop),
            None => Ok(()),
        }
    }
}

impl Shared {
    fn receipt(&self, done: &[i32]) -> Result<Receipt> {
        let Some(&pid) = done.first() else {
            return Ok(Receipt::pending("no process was running"));
        };
        let (error_ns, asked_ns) = self.read_back(pid)?;
        let took_effect = self.took_effect.load(Ordering::Acquire);
        let evidence = format!("pid {pid} is {}", ahead(error_ns));
        Ok(Receipt { confirmed: took_effect, pending: !took_effect, ..Receipt::confirmed(evidence) }
            .with("offset_ns", error_ns)
            .with("asked_ns", asked_ns)
            .with("pids", done))
    }
}

impl Clock {
    /// Stops the lease-renewing thread. Returns how far the monotonic clock must stay ahead so as not to go back.
    fn lead_ns(&mut self) -> Result<i64> {
        let Some(shared) = self.stop_keeper()? else { return Ok(0) };
        Ok(shared.skews[1].map_or(0, |skew| skew.lead_ns(now()[1] - shared.since[1])))
    }

    /// Replaces the current skew without exposing the true time in between. Also returns the skewed processes.
    fn begin(
        &mut self,
        skews: Skews,
        shown_by: usize,
        is_healed: bool,
        pids: &[i32],
    ) -> Result<(Arc<Shared>, Vec<i32>)> {
        let vdso = Vdso::own().map_err(|error| unavailable(&error))?;
        let (stop, skewed, reading) = Default::default();
        let (since, took_effect) = (now(), AtomicBool::new(is_healed));
        let shared = Arc::new(Shared { vdso, skews, shown_by, since, stop, took_effect, skewed, reading });
        if let Some(calls) = &self.calls {
            calls.skew(Some((skews, since)));
        }
        let done = shared.skew(pids, false);
        let keeper = {
            let shared = shared.clone();
            crate::threads::spawn("clock", move || shared.keep())?
        };
        self.acting = Some(Acting { shared: shared.clone(), keeper, is_healed });
        Ok((shared, done?))
    }

    fn stop_keeper(&mut self) -> Result<Option<Arc<Shared>>> {
        let Some(Acting { shared, keeper, .. }) = self.acting.take() else { return Ok(None) };
        shared.stop.store(true, Ordering::Release);
        ensure!(keeper.join().is_ok(), "the clock skew thread panicked");
        Ok(Some(shared))
    }

    /// Restores the clock of every process, and returns the number of processes restored.
    fn restore(&self, shared: &Shared) -> Result<usize> {
        if let Some(calls) = &self.calls {
            calls.skew(None);
        }
        // The skewed processes, and their children, which inherited the skew.
        let known = shared.skewed.locked().clone();
        let all: BTreeSet<i32> = known.into_iter().chain(target_pids()).collect();
        let mut restored = 0;
        for pid in all {
            let Some(hook) = Hook::open(pid, &shared.vdso)? else { continue };
            match hook.restore() {
                Ok(hooked) => restored += usize::from(hooked),
                Err(_) if is_gone(pid) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(restored)
    }
}

impl Drop for Clock {
    fn drop(&mut self) {
        if let Ok(Some(shared)) = self.stop_keeper() {
            let _ = self.restore(&shared);
        }
    }
}

/// Skews a process' clock and reads it back.
fn try_on(pid: i32) -> Result<()> {
    let vdso = Vdso::own()?;
    let skew = Skew { offset_ns: 3_600_000_000_000, ..Skew::default() };
    let until = now().map(|now| now + LEASE.as_nanos() as i64);
    let hook = Hook::open(pid, &vdso)?.context("it ended")?;
    hook.skew(&skew.by_clock(0), now(), until, false)?;
    let ahead_ns = read::clock(pid, &vdso, 0)? - now()[0];
    ensure!(
        ahead_ns.abs_diff(skew.offset_ns) < 60_000_000_000,
        "asked to be 1 h ahead, it is {}",
        ahead(ahead_ns)
    );
    Ok(())
}

fn unavailable(error: &anyhow::Error) -> Unavailable {
    Unavailable::new(
        format!("clocks cannot be skewed here ({error:#})"),
        "use an x86-64 machine with Linux 5.10 or later",
    )
}

#[cfg(test)]
mod tests;
