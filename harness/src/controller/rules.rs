//! Evaluates the user's rules during a run and after its recovery, and puts all evaluations into the history.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use serde_json::Value;
use squall_checkers::history::{Evaluation, RuleKind, Truth};
use squall_checkers::{Judge, Op};
use squall_nemeses::Chaos;
use squall_targets::user_test::{Entry, Ledger, Polled};
use tokio::sync::{mpsc, watch};
use tokio::time::sleep;

use super::secrets;

/// The shortest pause between two attempts after the recovery. Later pauses are a quarter of the time so far.
const PAUSE_MIN: Duration = Duration::from_millis(200);

/// How long after the recovery a rule is tried again that cannot be evaluated.
pub(crate) const RETRY_MAX: Duration = Duration::from_secs(5);

/// Sends the entries of the ledger to the history. An error of the test sets `end`, and so does a broken rule unless
/// the run `keeps_going`.
pub(crate) fn record(
    ledger: &Ledger,
    start: Instant,
    events: mpsc::UnboundedSender<Op>,
    end: watch::Sender<bool>,
    keeps_going: bool,
) {
    ledger.begin(start, move |entry| {
        let (mut event, ends) = match entry {
            Entry::Evaluation(evaluation) => (evaluation.event(), evaluation.breaks_rule() && !keeps_going),
            Entry::TestError(error) => (Judge::test_error_event(&error), true),
        };
        hide_secrets(&mut event.value);
        // The receiver lives as long as the history is recorded.
        let _ = events.send(event);
        if ends {
            end.send_replace(true);
        }
    });
}

/// Hides secrets in the user's texts. The other fields are squall's own words, which a short password may equal.
fn hide_secrets(event: &mut Value) {
    fn hide(value: &mut Value) {
        match value {
            Value::String(text) => *text = secrets::hidden(std::mem::take(text)),
            Value::Array(items) => items.iter_mut().for_each(hide),
            Value::Object(fields) => fields.values_mut().for_each(hide),
            _ => {}
        }
    }
    for field in ["name", "details", "error"] {
        event.get_mut(field).map(hide);
    }
}

/// The rules that squall evaluates itself. Clones share them.
#[derive(Clone)]
pub(crate) struct Rules {
    /// Each rule, and the number of its evaluations so far.
    rules: Arc<[(Polled, AtomicU64)]>,
    ledger: Ledger,
}

impl Rules {
    pub(crate) fn new(rules: Vec<Polled>, ledger: Ledger) -> Rules {
        rules.iter().for_each(|it| ledger.record(Evaluation::new(it.rule.clone(), Truth::Declared)));
        Rules { rules: rules.into_iter().map(|polled| (polled, AtomicU64::new(0))).collect(), ledger }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rules.is_empty()
    }

    /// Evaluates the rules again and again, except those that need hold only eventually.
    pub(crate) async fn poll(self, chaos: Chaos) {
        let poll = async |rule: &(Polled, AtomicU64)| {
            let timing = rule.0.timing;
            loop {
                sleep(timing.every).await;
                let evaluation = evaluate(rule).await;
                if !timing.during_faults && !chaos.events().await.is_empty() {
                    return;
                }
                self.ledger.record(evaluation);
            }
        };
        join_all(self.of(false).map(poll)).await;
    }

    /// After the recovery: waits until each rule of the kind `eventually` holds or its time has passed, and then
    /// evaluates the others a last time. `within` is the time of a rule that names none.
    pub(crate) async fn conclude(&self, within: Duration) {
        let awaited = async |rule: &(Polled, AtomicU64)| {
            let within = rule.0.timing.within.unwrap_or(within);
            self.repeat(rule, within, |result| result == Truth::True).await;
        };
        join_all(self.of(true).map(awaited)).await;
        join_all(self.of(false).map(|rule| self.repeat(rule, RETRY_MAX, |result| result != Truth::Unknown)))
            .await;
    }

    fn of(&self, is_eventual: bool) -> impl Iterator<Item = &(Polled, AtomicU64)> {
        self.rules.iter().filter(move |(polled, _)| (polled.rule.kind == RuleKind::Eventually) == is_eventual)
    }

    /// Evaluates a rule until its result `is_final`, or until an evaluation has begun after the time `within`.
    async fn repeat(&self, rule: &(Polled, AtomicU64), within: Duration, is_final: fn(Truth) -> bool) {
        let began = Instant::now();
        loop {
            let is_last = began.elapsed() >= within;
            let mut evaluation = evaluate(rule).await;
            let is_over = is_last || is_final(evaluation.result);
            let has_deadline = is_last && evaluation.rule.kind != RuleKind::Sometimes;
            evaluation.deadline_s = has_deadline.then_some(within.as_secs_f64());
            self.ledger.record(evaluation);
            if is_over {
                return;
            }
            sleep((began.elapsed() / 4).max(PAUSE_MIN).min(within.saturating_sub(began.elapsed()))).await;
        }
    }
}

async fn evaluate((polled, count): &(Polled, AtomicU64)) -> Evaluation {
    polled.evaluate(count.fetch_add(1, Ordering::Relaxed)).await
}
