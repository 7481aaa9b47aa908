//! Notices a thread that does not end its turn. No other thread runs meanwhile, so it would wait for ever.

use std::time::Duration;

use squall_node::procfs::Stat;

use crate::tracee::Tid;

/// The interval between two checks, in real time.
pub(crate) const TICK: Duration = Duration::from_millis(250);

/// A thread may compute, or sleep in the kernel, for this many seconds without an intercepted call.
const LIMIT_S: u64 = 5;

/// Observations of the running thread since its last stop.
#[derive(Default)]
pub(crate) struct Watchdog {
    /// Its CPU time at the first check, in hundredths of a second.
    first_cpu: Option<u64>,
    /// The number of consecutive checks at which it slept.
    sleeps: u32,
}

impl Watchdog {
    /// Call this at every tick. If the thread has computed or slept for too long, returns a description of that.
    pub(crate) fn check(&mut self, thread: Tid) -> Option<String> {
        let Stat { state, cpu_ticks: cpu, .. } = thread.procfs().stat()?;
        self.sleeps = if state == 'S' { self.sleeps + 1 } else { 0 };
        if cpu - *self.first_cpu.get_or_insert(cpu) >= 100 * LIMIT_S {
            return Some(format!(
                "has computed for {LIMIT_S} s without waiting or reading a clock, and no other thread can run \
                 meanwhile"
            ));
        }
        (TICK * self.sleeps >= Duration::from_secs(LIMIT_S)).then(|| {
            let call = thread.procfs().read("syscall").unwrap_or_default();
            let number = call.split(' ').next().unwrap_or_default().trim();
            format!(
                "has waited for {LIMIT_S} s in system call {number}, in a way that squall does not simulate"
            )
        })
    }
}
