//! Follows the processes that end by themselves without breaking a rule, to tell whether each is as alive after the
//! faults as it was before them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use squall_checkers::Fault;
use squall_checkers::history::{Crash, Doubt, Subject};
use squall_checkers::parallel::Locked as _;
use tokio::time::sleep;

/// A process that exits within this time after a fault may have done so because of it.
const AFTERMATH_NS: u64 = 2_000_000_000;

/// After a relapse a process must stay up for this long, and twice as long again as it did before.
const STAYS_UP_NS: u64 = 1_000_000_000;

/// The time between two looks at the relapses. Crashes are collected as often.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// The excused exits of a run. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Exits(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// By process.
    doubts: BTreeMap<String, Doubt>,
    /// The latest *relapse* of each process on each node: an exit with an error at a calm moment, in a life that began
    /// after a fault.
    relapses: BTreeMap<(String, String), Crash>,
}

impl State {
    fn raise(&mut self, crash: &Crash, problem: &str) {
        let Crash { node, process, .. } = crash;
        let cause = crash.quoted().into_iter().next().map(|line| format!("; its log says: {line}"));
        let sentence = format!("the process {process} on {node} {problem}{}", cause.unwrap_or_default());
        self.doubts.entry(process.clone()).or_insert_with(|| Doubt::new(Subject::Exit, process, sentence));
    }
}

impl Exits {
    /// Notes an excused exit, given the faults so far. Those in force have no end.
    pub(crate) fn note(&self, crash: &Crash, faults: &[Fault]) {
        let mut state = self.0.locked();
        let Some(restart) = crash.restart else {
            if crash.exit_code == Some(0) {
                state.raise(
                    crash,
                    "ended with exit code 0 during the run, and has no policy that starts it again",
                );
            }
            return;
        };
        if crash.has_vanished {
            return state
                .raise(crash, "ended by itself after a fault and was restarted, so it may have crashed");
        }
        let first_fault_ns = faults.first().map_or(u64::MAX, |first| first.start_ns);
        let is_calm = !faults
            .iter()
            .any(|fault| fault.overlaps(crash.time_ns.saturating_sub(AFTERMATH_NS), crash.time_ns));
        let began_ns = crash.time_ns.saturating_sub(restart.uptime_ns);
        if crash.exit_code != Some(0) && is_calm && began_ns >= first_fault_ns {
            state.relapses.insert((crash.node.clone(), crash.process.clone()), crash.clone());
        }
    }

    /// Waits until each process with a relapse has clearly outlived that life, but no longer than `within` after its
    /// start. One that has another relapse meanwhile has not recovered. The run began at `start`.
    pub(crate) async fn await_steadiness(&self, start: Instant, within: Duration) {
        let began_ns = start.elapsed().as_nanos() as u64;
        while self.awaits_any(began_ns, start.elapsed().as_nanos() as u64, within) {
            sleep(LOOK_EVERY).await;
        }
        let mut state = self.0.locked();
        for crash in std::mem::take(&mut state.relapses).into_values().filter(|it| it.time_ns > began_ns) {
            let uptime_s = crash.restart.unwrap_or_default().uptime_ns as f64 / 1e9;
            let problem =
                format!("keeps exiting with an error since the faults, last {uptime_s:.1} s after its start");
            state.raise(&crash, &problem);
        }
    }

    fn awaits_any(&self, began_ns: u64, now_ns: u64, within: Duration) -> bool {
        self.0.locked().relapses.values().any(|crash| {
            let restart = crash.restart.unwrap_or_default();
            let needed_ns = (STAYS_UP_NS + 2 * restart.uptime_ns).min(within.as_nanos() as u64);
            crash.time_ns <= began_ns && now_ns < crash.time_ns + restart.delay_ns + needed_ns
        })
    }

    pub(crate) fn doubts(&self) -> Vec<Doubt> {
        self.0.locked().doubts.values().cloned().collect()
    }
}
