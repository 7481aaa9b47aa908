//! Passes the events of a run to a thread in batches.
//!
//! Waking a thread for each event would cost more than recording the event. So the receiver pauses after each batch,
//! and the events that arrive meanwhile wake no thread. A batch is a [`History`], which needs no allocation for an
//! event, and much less memory than an [`Op`] for a long list.

use std::sync::{Arc, Condvar, Mutex, PoisonError, Weak};
use std::time::{Duration, Instant};

use squall_checkers::parallel::Locked;
use squall_checkers::{History, Op};
use tokio::sync::oneshot;

/// The time for which events are collected.
const GATHER: Duration = Duration::from_millis(20);

/// The sending end. Dropping it closes the queue.
pub(super) struct Sender(Weak<Queue>);

pub(super) struct Receiver(Arc<Queue>);

/// Lets a task wait until the receiver has handled the events sent so far.
pub(crate) struct Flusher(Weak<Queue>);

#[derive(Default)]
struct Queue {
    waiting: Mutex<Waiting>,
    changed: Condvar,
}

#[derive(Default)]
struct Waiting {
    events: History,
    is_closed: bool,
    /// The flushes that wait for these events. Dropping one completes it.
    flushes: Vec<oneshot::Sender<()>>,
    /// The flushes whose events the receiver has taken.
    taken: Vec<oneshot::Sender<()>>,
}

pub(super) fn queue() -> (Sender, Receiver) {
    let queue = Arc::default();
    (Sender(Arc::downgrade(&queue)), Receiver(queue))
}

impl Flusher {
    pub(crate) async fn flush(&self) {
        let (flush, flushed) = oneshot::channel();
        if let Some(queue) = self.0.upgrade() {
            queue.waiting.locked().flushes.push(flush);
            queue.changed.notify_one();
        } else {
            return;
        }
        let _ = flushed.await;
    }
}

impl Sender {
    pub(super) fn flusher(&self) -> Flusher {
        Flusher(self.0.clone())
    }

    /// Sends an event, unless the receiver is gone.
    pub(super) fn send(&self, op: &Op) {
        let Some(queue) = self.0.upgrade() else { return };
        let mut waiting = queue.waiting.locked();
        waiting.events.push(op);
        if waiting.events.len() == 1 {
            queue.changed.notify_one();
        }
    }
}

impl Drop for Sender {
    fn drop(&mut self) {
        if let Some(queue) = self.0.upgrade() {
            queue.waiting.locked().is_closed = true;
            queue.changed.notify_one();
        }
    }
}

impl Receiver {
    /// Completes the flushes whose events were received.
    pub(super) fn complete_flushes(&self) {
        self.0.waiting.locked().taken.clear();
    }

    /// Calls `each` with the batches that arrive until the deadline or a flush. Returns `false` once the sender is
    /// gone.
    pub(super) fn receive_until(&self, deadline: Instant, mut each: impl FnMut(&History)) -> bool {
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            let is_idle = |waiting: &mut Waiting| {
                waiting.events.is_empty() && waiting.flushes.is_empty() && !waiting.is_closed
            };
            let waited = self.0.changed.wait_timeout_while(self.0.waiting.locked(), left, is_idle);
            let (mut waiting, _) = waited.unwrap_or_else(PoisonError::into_inner);
            let (events, is_closed) = (std::mem::take(&mut waiting.events), waiting.is_closed);
            waiting.taken = std::mem::take(&mut waiting.flushes);
            let is_flushed = !waiting.taken.is_empty();
            drop(waiting);
            each(&events);
            if is_closed || is_flushed || Instant::now() >= deadline {
                return !is_closed;
            }
            std::thread::sleep(GATHER);
        }
    }
}
