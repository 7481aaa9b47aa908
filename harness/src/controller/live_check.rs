//! Judges the history while the run goes on, so that the run can end at its first violation.

use std::sync::{Arc, OnceLock};
use std::thread::spawn;
use std::time::{Duration, Instant};

use squall_checkers::Remark;
use squall_checkers::{Budget, Judge, LiveJudge, LiveVerdict};
use squall_workloads::interpreter::{Event, Sink};
use tokio::sync::watch;

use super::event_queue::{Receiver, Sender, queue};

/// The shortest time between two checks.
pub(crate) const EVERY: Duration = Duration::from_millis(250);

/// The pause after a check is this many times as long as the check, because the cluster needs the processors.
pub(crate) const PAUSE_FACTOR: u32 = 5;

/// A check that takes longer is given up. The whole history is judged after the run in any case.
pub(crate) const CHECK_MAX: Duration = Duration::from_secs(2);

/// Hands the events of a run to a thread that judges the recent ones several times a second.
pub(crate) struct LiveCheck {
    ops: Sender,
    /// The time in the run at which the checks first fell behind.
    fell_behind: Arc<OnceLock<Duration>>,
}

impl LiveCheck {
    /// Starts the checkers that can judge a prefix, and sets `found` to true when one finds a violation. Returns `None`
    /// if no checker can judge a prefix.
    pub(crate) fn new(judge: &Arc<Judge>, found: watch::Sender<bool>) -> Option<LiveCheck> {
        if !judge.judges_live_prefixes() {
            return None;
        }
        let ((ops, receiver), fell_behind) = (queue(), Arc::new(OnceLock::new()));
        let (judge, behind) = (judge.clone(), fell_behind.clone());
        // The thread exits by itself soon after the run ends.
        spawn(move || {
            if watch_for_violation(&receiver, LiveJudge::new(&judge), CHECK_MAX, &behind) {
                found.send_replace(true);
            }
        });
        Some(LiveCheck { ops, fell_behind })
    }

    /// A remark if the checks could not keep up with the run.
    pub(crate) fn remark(&self) -> Option<Remark> {
        Some(Remark::LiveChecksLate { after: *self.fell_behind.get()? })
    }
}

impl Sink for LiveCheck {
    fn event(&mut self, event: Event<'_>) {
        if let Event::Op(op) = event {
            self.ops.send(op);
        }
    }
}

/// Returns whether there was a violation before the run was over.
fn watch_for_violation(
    ops: &Receiver,
    mut live: LiveJudge<'_>,
    check_max: Duration,
    fell_behind: &OnceLock<Duration>,
) -> bool {
    let (mut next_check, mut now_ns) = (Instant::now() + EVERY, 0);
    loop {
        let goes_on = ops.receive_until(next_check, |batch| {
            now_ns = now_ns.max(batch.end_ns());
            batch.iter().for_each(|event| live.push_event(event));
        });
        if !goes_on {
            return false;
        }
        let began = Instant::now();
        match live.check(&Budget::default().time(check_max)) {
            LiveVerdict::Violation => return true,
            LiveVerdict::FellBehind => _ = fell_behind.set(Duration::from_nanos(now_ns)),
            _ => {}
        }
        next_check = Instant::now() + EVERY.max(began.elapsed() * PAUSE_FACTOR);
    }
}

#[cfg(test)]
mod tests {
    use squall_checkers::{Op, Process, registry};

    use super::*;

    #[test]
    fn checks_that_run_out_of_time_give_a_remark() {
        let judge = Judge::new(registry::of_workload("counter").unwrap());
        let (ops, receiver) = queue();
        let live_check = LiveCheck { ops, fell_behind: Arc::default() };
        let (behind, live) = (live_check.fell_behind.clone(), LiveJudge::new(&judge));
        std::thread::scope(|scope| {
            scope.spawn(move || watch_for_violation(&receiver, live, Duration::ZERO, &behind));
            let live_check = live_check;
            for process in (0..3000).take_while(|_| live_check.remark().is_none()) {
                let add = Op::new("add").value(1).process(Process::Client(process)).at(7_000_000_000);
                live_check.ops.send(&add);
                std::thread::sleep(Duration::from_millis(20));
            }
            assert!(live_check.remark().unwrap().to_string().contains("fell behind after 7 s"));
        });
    }
}
