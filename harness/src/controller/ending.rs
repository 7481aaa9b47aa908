//! The reasons for which a run ends before its time limit.

use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;

/// Ends a run at a signal, at a failure of squall's own machinery, or at the first violation.
pub(crate) struct Ending {
    /// Turns true at a signal or a failure.
    pub(crate) stop: watch::Receiver<bool>,
    /// Turns true with `stop`, or at the first violation, until the run is [resumed](Ending::resume).
    pub(crate) now: watch::Sender<bool>,
    is_resumed: AtomicBool,
    failure: oneshot::Receiver<anyhow::Error>,
    /// The task that waits for the signal and the failure. Dropping this ends the task.
    _waiting: JoinSet<()>,
}

impl Ending {
    pub(crate) fn new(
        mut signal: watch::Receiver<bool>,
        failure: impl Future<Output = anyhow::Error> + Send + 'static,
    ) -> Ending {
        let (stopped, stop) = watch::channel(*signal.borrow());
        let (now, (failed, reason)) = (watch::Sender::new(false), oneshot::channel());
        let (end, mut waiting) = (now.clone(), JoinSet::new());
        waiting.spawn(async move {
            tokio::select! {
                Ok(_) = signal.wait_for(|&signal| signal) => {}
                error = failure => drop(failed.send(error)),
            }
            stopped.send_replace(true);
            end.send_replace(true);
        });
        Ending { stop, now, is_resumed: AtomicBool::new(false), failure: reason, _waiting: waiting }
    }

    pub(crate) fn is_stopped(&self) -> bool {
        *self.stop.borrow()
    }

    pub(crate) fn is_violated(&self) -> bool {
        !self.is_stopped() && *self.now.borrow()
    }

    /// Lets the last phases of a run go on after a violation has ended its main phase. A signal still ends them.
    pub(crate) fn resume(&self) {
        self.is_resumed.store(true, Ordering::Relaxed);
        self.now.send_modify(|now| *now = self.is_stopped());
    }

    /// Whether no phase was cut short.
    pub(crate) fn is_whole(&self) -> bool {
        !self.is_stopped() && !self.is_violated() && !self.is_resumed.load(Ordering::Relaxed)
    }

    /// The failure that stopped the run, if one did. Call it before the cluster is closed.
    pub(crate) fn failure(&mut self) -> Option<anyhow::Error> {
        self.failure.try_recv().ok()
    }
}
