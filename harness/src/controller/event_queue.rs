//! Passes the events of a run to a thread in batches.
//!
//! Waking a thread for each event would cost more than recording the event. So the receiver pauses after each batch,
//! and the events that arrive meanwhile wake no thread.

use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use squall_checkers::Op;

/// The time for which events are collected.
const GATHER: Duration = Duration::from_millis(20);

/// Calls `each` with the events that arrive, until the deadline has passed and none is waiting, or `each` returns
/// `false`. Returns `false` once the sender is gone.
pub(super) fn receive_until(ops: &Receiver<Op>, deadline: Instant, mut each: impl FnMut(Op) -> bool) -> bool {
    loop {
        match ops.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
            Ok(op) => {
                if !std::iter::once(op).chain(ops.try_iter()).all(&mut each) || Instant::now() >= deadline {
                    return true;
                }
                std::thread::sleep(GATHER);
            }
            Err(error) => return error == RecvTimeoutError::Timeout,
        }
    }
}
