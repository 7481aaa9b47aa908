//! Judges the history while the run goes on, so that the run can end at its first violation.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::spawn;
use std::time::{Duration, Instant};

use squall_checkers::{Budget, History, Judge, Op};
use tokio::sync::watch;

use crate::event::{Event, Sink};

/// Shortest time from one look to the next.
const EVERY: Duration = Duration::from_millis(250);

/// A look takes at most one part in so many of the time: the cluster needs the processors.
const SHARE: u32 = 5;

/// A look that takes longer is given up: the whole history is judged after the run in any case.
const LOOK_MAX: Duration = Duration::from_secs(2);

/// Hands the events of a run to a thread that judges the history so far, again and again.
pub(crate) struct LiveCheck(Sender<Op>);

impl LiveCheck {
    /// Judges by those of the checkers that can judge a beginning, until one finds a violation: then `found` turns
    /// true. `None` if none of them can.
    pub(crate) fn new(judge: &Arc<Judge>, found: watch::Sender<bool>) -> Option<LiveCheck> {
        if !judge.judges_live_prefixes() {
            return None;
        }
        let (ops, receiver) = channel();
        let judge = judge.clone();
        // It ends by itself soon after the run.
        spawn(move || {
            if watch_for_violation(&receiver, &judge) {
                found.send_replace(true);
            }
        });
        Some(LiveCheck(ops))
    }
}

impl Sink for LiveCheck {
    fn event(&mut self, event: Event<'_>) {
        if let Event::Op(op) = event {
            // After the first violation nobody listens.
            let _ = self.0.send(op.clone());
        }
    }
}

/// Returns whether there was a violation before the run was over.
fn watch_for_violation(ops: &Receiver<Op>, judge: &Judge) -> bool {
    let mut history = History::new();
    let mut next_look = Instant::now() + EVERY;
    let mut judged = 0;
    loop {
        match ops.recv_timeout(next_look.saturating_duration_since(Instant::now())) {
            Ok(op) => {
                history.push(&op);
                continue;
            }
            Err(RecvTimeoutError::Disconnected) => return false,
            Err(RecvTimeoutError::Timeout) => {}
        }
        let began = Instant::now();
        if history.len() > judged {
            judged = history.len();
            if judge.finds_violation(&history, &Budget::default().time(LOOK_MAX)) {
                return true;
            }
        }
        next_look = Instant::now() + EVERY.max(began.elapsed() * SHARE);
    }
}
