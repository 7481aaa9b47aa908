//! Repeats a set-up that goes unanswered, or that a new cluster is not ready for.
//!
//! Silence does not show whether a request is lost or slow. So an attempt is never abandoned: another one starts beside
//! it, and either may succeed.

use std::time::Duration;

use anyhow::{Error, Result};
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use tokio::time::{Instant, sleep_until};

/// The time after which the set-up of a workload stops waiting for silent attempts, if another attempt has an answer to
/// report. The run's own limit is a minute.
pub(crate) const SET_UP_MAX: Duration = Duration::from_secs(55);

/// How long a new cluster may refuse a set-up because it is still forming.
const FORMING_MAX: Duration = Duration::from_secs(20);

/// The wait for an answer before another attempt starts, for each attempt that is pending.
const PATIENCE: Duration = Duration::from_secs(4);

/// The delay after a [`Failure::NotYet`].
const PAUSE: Duration = Duration::from_millis(200);

/// The reason why an attempt failed.
pub(crate) enum Failure {
    /// The error may go away. Further attempts are made until this long after the first.
    NotYet(Error, Duration),
    Final(Error),
}

impl<E: Into<Error>> From<E> for Failure {
    fn from(error: E) -> Failure {
        Failure::Final(error.into())
    }
}

/// The failure of a set-up that a cluster refuses while it is forming.
pub(crate) fn not_yet(error: Error) -> Failure {
    Failure::NotYet(error, FORMING_MAX)
}

/// Makes attempts until one succeeds or all have failed. Each must use a connection of its own.
///
/// Silence starts another attempt only if `is_idempotent`, that is, if the requests may take effect several times and
/// concurrently. Once `limit` has passed, the first result is final. The caller bounds the wait for that result.
pub(crate) async fn repeat<T, F: Future<Output = Result<T, Failure>>>(
    limit: Duration,
    is_idempotent: bool,
    attempt: impl Fn() -> F,
) -> Result<T> {
    let (began, mut pending) = (Instant::now(), FuturesUnordered::new());
    let (mut next, mut started, mut is_newest_pending) = (Some(began), 0, false);
    let mut outcome: Option<Result<T>> = None;
    loop {
        if next.is_some_and(|at| at <= Instant::now()) {
            (started, is_newest_pending) = (started + 1, true);
            let (number, result) = (started, attempt());
            pending.push(async move { (number, result.await) });
            next = is_idempotent.then(|| Instant::now() + PATIENCE * pending.len() as u32);
        }
        let (number, result) = tokio::select! {
            biased;
            Some(ended) = pending.next() => ended,
            () = sleep_until(began + limit), if outcome.is_some() => break,
            () = sleep_until(next.unwrap_or(began)), if next.is_some() => continue,
        };
        is_newest_pending &= number != started;
        match result {
            _ if matches!(outcome, Some(Ok(_))) => {}
            Ok(value) => (outcome, next) = (Some(Ok(value)), None),
            Err(Failure::NotYet(error, within)) if began.elapsed() < within => {
                (outcome, next) = (Some(Err(error)), Some(Instant::now() + PAUSE));
                continue;
            }
            Err(Failure::NotYet(error, _) | Failure::Final(error)) => {
                (outcome, next) = (Some(Err(error)), None)
            }
        }
        // If an older attempt has succeeded, the server is slow, and the newest one would take effect in the workload.
        if pending.is_empty() || matches!(outcome, Some(Ok(_))) && !is_newest_pending {
            break;
        }
    }
    outcome.expect("an attempt has ended")
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use anyhow::anyhow;
    use tokio::time::sleep;

    use super::*;

    const NEVER: u64 = 1 << 20;

    /// Each attempt answers after its number of seconds; the last entry repeats. Returns the outcome, the number of
    /// attempts and the seconds on the paused clock.
    async fn play(is_idempotent: bool, script: &[(u64, &'static str)]) -> (String, usize, u64) {
        let (began, made) = (Instant::now(), Cell::new(0));
        let attempt = || async {
            let (seconds, answer) = script[made.replace(made.get() + 1).min(script.len() - 1)];
            sleep(Duration::from_secs(seconds)).await;
            match answer {
                "ok" => Ok(answer.to_owned()),
                "not yet" => Err(Failure::NotYet(anyhow!(answer), Duration::from_secs(1))),
                _ => Err(anyhow!(answer).into()),
            }
        };
        let outcome = repeat(SET_UP_MAX, is_idempotent, attempt).await.unwrap_or_else(|it| it.to_string());
        (outcome, made.get(), began.elapsed().as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn silence_starts_another_attempt_and_a_refusal_does_not() {
        assert_eq!(play(true, &[(0, "ok")]).await, ("ok".into(), 1, 0));
        assert_eq!(play(true, &[(0, "denied")]).await, ("denied".into(), 1, 0));
        assert_eq!(play(true, &[(NEVER, ""), (NEVER, ""), (0, "ok")]).await, ("ok".into(), 3, 12));
        assert_eq!(play(true, &[(NEVER, ""), (0, "denied")]).await.0, "denied");
        assert_eq!(play(false, &[(58, "ok")]).await, ("ok".into(), 1, 58));
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_attempt_finishes_and_is_not_overtaken_by_its_own_repetition() {
        assert_eq!(play(true, &[(58, "ok")]).await, ("ok".into(), 5, 58));
        assert_eq!(play(true, &[(6, "ok"), (0, "it exists")]).await, ("ok".into(), 2, 6));
        assert_eq!(play(true, &[(6, "ok"), (6, "it exists")]).await, ("ok".into(), 2, 10));
    }

    #[tokio::test(start_paused = true)]
    async fn a_cluster_that_is_not_ready_is_asked_again_for_a_while() {
        assert_eq!(play(false, &[(0, "not yet"), (0, "not yet"), (0, "ok")]).await, ("ok".into(), 3, 0));
        assert_eq!(play(true, &[(0, "not yet")]).await, ("not yet".into(), 6, 1));
    }
}
