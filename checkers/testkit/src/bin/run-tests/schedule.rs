//! Runs tests concurrently: one CPU-bound test per core, one more so that no core idles between two short tests, and as
//! many mostly waiting tests as the machine can bear.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io::{self, Read as _, Seek as _};
use std::process::{Child, ExitStatus};
use std::time::{Duration, Instant};
use std::{env, thread};

use crate::list::{Kind, Test};

/// The minimum and maximum number of mostly idle tests per core. More than the minimum run only while CPU is spare.
const WAITING_PER_CORE: [usize; 2] = [2, 6];

/// The overall limit on mostly idle tests. All their clusters share the kernel's neighbour (ARP) table, whose size does
/// not grow with the number of cores.
const WAITING_MAX: usize = 16;

/// Another mostly idle test starts only if this share of the CPU time was spare during one [`LOAD_PERIOD`].
const SPARE_MIN: f64 = 0.3;
const LOAD_PERIOD: Duration = Duration::from_millis(300);

/// The unit of times in `/proc`.
const TICK: Duration = Duration::from_millis(10);

/// A test whose process has ended.
pub(crate) struct Ended {
    pub(crate) name: String,
    pub(crate) status: ExitStatus,
    /// Standard output and standard error together.
    pub(crate) output: String,
    pub(crate) wall: Duration,
    /// The CPU time of the test and of the child processes that it has waited for.
    pub(crate) cpu: Duration,
}

struct Running {
    test: Test,
    child: Child,
    output: File,
    began: Instant,
}

/// Runs all tests, and reports each when it ends.
pub(crate) fn run(tests: Vec<Test>, mut report: impl FnMut(Ended)) -> io::Result<()> {
    let cores = thread::available_parallelism().map_or(1, usize::from);
    let [least, most] = WAITING_PER_CORE.map(|per_core| (per_core * cores).min(WAITING_MAX));
    let is_night = ["SQUALL_LONG", "SQUALL_GUEST"].iter().any(|name| env::var_os(name).is_some());
    let hangs_after = Duration::from_secs(if is_night { 120 * 60 } else { 15 * 60 });
    let (mut waiting, mut computing): (VecDeque<Test>, VecDeque<Test>) =
        tests.into_iter().partition(|test| test.kind == Kind::Waits);
    let (mut running, mut load) = (Vec::<Running>::new(), Load::now());
    let (mut cpu_before, mut allowed) = (cpu_of_children(), least);
    while !(running.is_empty() && waiting.is_empty() && computing.is_empty()) {
        let count = |running: &[Running], kind| running.iter().filter(|one| one.test.kind == kind).count();
        if load.at.elapsed() >= LOAD_PERIOD {
            let has_spare = std::mem::replace(&mut load, Load::now()).spare_until(&load) >= SPARE_MIN;
            allowed = if has_spare { count(&running, Kind::Waits) + 1 } else { least }.clamp(least, most);
        }
        for (kind, queue, limit) in
            [(Kind::Waits, &mut waiting, allowed), (Kind::Computes, &mut computing, cores + 1)]
        {
            while count(&running, kind) < limit
                && let Some(test) = queue.pop_front()
            {
                running.push(Running::start(test)?);
            }
        }
        thread::sleep(Duration::from_millis(5));
        for at in (0..running.len()).rev() {
            let hangs = running[at].began.elapsed() > hangs_after;
            if hangs {
                running[at].child.kill()?;
            }
            let Some(status) = running[at].child.try_wait()? else { continue };
            let cpu_now = cpu_of_children();
            let mut ended = running.swap_remove(at).end(status, cpu_now.saturating_sub(cpu_before))?;
            cpu_before = cpu_now;
            if hangs {
                ended.output +=
                    &format!("\nkilled: it was still running after {} s\n", hangs_after.as_secs());
            }
            report(ended);
        }
    }
    Ok(())
}

impl Running {
    fn start(mut test: Test) -> io::Result<Running> {
        // A file, not a pipe: a process that a test leaves behind would keep a pipe open.
        let output = tempfile::tempfile()?;
        let child = test.command.stdout(output.try_clone()?).stderr(output.try_clone()?).spawn()?;
        Ok(Running { test, child, output, began: Instant::now() })
    }

    fn end(mut self, status: ExitStatus, cpu: Duration) -> io::Result<Ended> {
        let mut bytes = Vec::new();
        self.output.rewind()?;
        self.output.read_to_end(&mut bytes)?;
        let output = String::from_utf8_lossy(&bytes).into_owned();
        Ok(Ended { name: self.test.name, status, output, wall: self.began.elapsed(), cpu })
    }
}

/// The machine's CPU time since it booted, in ticks.
struct Load {
    at: Instant,
    all: u64,
    /// The ticks that were idle, or used by low-priority work.
    spare: u64,
}

impl Load {
    fn now() -> Load {
        let stat = fs::read_to_string("/proc/stat").unwrap_or_default();
        // user, nice, system, idle, iowait, irq, softirq, steal
        let ticks: Vec<u64> = stat.split_whitespace().skip(1).take(8).flat_map(str::parse).collect();
        let spare = [1, 3, 4].iter().filter_map(|&at| ticks.get(at)).sum();
        Load { at: Instant::now(), all: ticks.iter().sum(), spare }
    }

    fn spare_until(&self, later: &Load) -> f64 {
        later.spare.saturating_sub(self.spare) as f64 / later.all.saturating_sub(self.all).max(1) as f64
    }
}

/// The CPU time of all children that this process has waited for.
fn cpu_of_children() -> Duration {
    let stat = fs::read_to_string("/proc/self/stat").unwrap_or_default();
    let after_name = stat.rsplit(") ").next().unwrap_or_default();
    TICK * after_name.split(' ').skip(13).take(2).flat_map(str::parse::<u32>).sum::<u32>()
}
