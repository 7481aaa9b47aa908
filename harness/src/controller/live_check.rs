//! Judges the history while the run goes on, so that the run can end at its first violation.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::spawn;
use std::time::{Duration, Instant};

use squall_checkers::checker::check_all;
use squall_checkers::{Budget, Checker, History, Op, Valid};
use tokio::sync::watch;

use crate::event::{Event, Sink};

/// Shortest time from one look to the next.
const EVERY: Duration = Duration::from_millis(250);

/// A look takes at most one part in so many of the time: the cluster needs the processors.
const SHARE: u32 = 5;

/// A look that takes longer is given up: the whole history is judged after the run in any case.
const LOOK_MAX: Duration = Duration::from_secs(2);

/// Hands the events of a run to a thread that judges the history so far, again and again.
pub(crate) struct Lookout(Sender<Op>);

impl Lookout {
    /// Judges by those of the checkers that can judge a beginning, until one finds a violation: then `found` turns
    /// true. `None` if none of them can.
    pub(crate) fn new(checkers: &Arc<[Box<dyn Checker>]>, found: watch::Sender<bool>) -> Option<Lookout> {
        if !checkers.iter().any(|checker| checker.judges_live_prefixes()) {
            return None;
        }
        let (ops, receiver) = channel();
        let checkers = checkers.clone();
        // It ends by itself soon after the run.
        spawn(move || {
            if watch_for_violation(&receiver, &checkers) {
                found.send_replace(true);
            }
        });
        Some(Lookout(ops))
    }
}

impl Sink for Lookout {
    fn event(&mut self, event: Event<'_>) {
        if let Event::Op(op) = event {
            // After the first violation nobody listens.
            let _ = self.0.send(op.clone());
        }
    }
}

/// Returns whether there was a violation before the run was over.
fn watch_for_violation(ops: &Receiver<Op>, checkers: &[Box<dyn Checker>]) -> bool {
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
            if is_violated(&history, checkers) {
                return true;
            }
        }
        next_look = Instant::now() + EVERY.max(began.elapsed() * SHARE);
    }
}

fn is_violated(history: &History, checkers: &[Box<dyn Checker>]) -> bool {
    let budget = Budget::default().time(LOOK_MAX);
    let mut implied: Vec<&str> = Vec::new();
    for checker in checkers.iter().filter(|checker| checker.judges_live_prefixes()) {
        if implied.contains(&checker.name()) {
            continue;
        }
        match check_all("", std::slice::from_ref(checker), history, &budget).valid {
            Valid::False => return true,
            Valid::True => implied.extend(checker.implies()),
            Valid::Unknown => {}
        }
    }
    false
}
