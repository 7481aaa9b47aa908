//! How long built-in clients wait, as derived from the run's operation time-out.

use std::time::Duration;

/// The operation time-out of a client that belongs to no run, which is also the default of a run.
pub(crate) const USUAL: Duration = Duration::from_secs(5);

/// A client gives up this long before the run does, so that it can record a read without a response as `fail`.
const MARGIN: Duration = Duration::from_millis(50);

/// The shortest waits. The run itself enforces a shorter operation time-out, so set-ups and clean-ups do not
/// inherit it.
const ANSWER_MIN: Duration = Duration::from_secs(4);
/// Long enough for a live node to answer even if the first SYN is lost.
const CONNECT_MIN: Duration = Duration::from_millis(1_500);

/// The longest wait, which keeps deadlines from overflowing.
const WAIT_MAX: Duration = Duration::from_secs(365 * 24 * 3600);

/// The time-outs of a client.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timeouts {
    /// For a whole operation.
    pub(crate) answer: Duration,
    /// For an HTTP connection. It ends earlier, because only a failure to connect proves that nothing was sent.
    pub(crate) connect: Duration,
}

impl Timeouts {
    pub(crate) fn of_run(op_timeout: Duration) -> Timeouts {
        let limit = op_timeout.min(WAIT_MAX);
        Timeouts {
            answer: limit.saturating_sub(MARGIN).max(ANSWER_MIN),
            connect: (limit * 9 / 10).max(CONNECT_MIN),
        }
    }
}

impl Default for Timeouts {
    fn default() -> Timeouts {
        Timeouts::of_run(USUAL)
    }
}

/// A fixed time-out, for requests that are not operations.
impl From<Duration> for Timeouts {
    fn from(answer: Duration) -> Timeouts {
        Timeouts { answer, connect: CONNECT_MIN }
    }
}
