//! Evaluates the user's rules during a run and after its recovery, and puts all evaluations into the history.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use squall_checkers::history::{Doubt, Evaluation, Rule, RuleKind, Subject, Truth};
use squall_checkers::{Judge, Op};
use squall_nemeses::Chaos;
use squall_targets::NodeHandle;
use squall_targets::target::Gate;
use squall_targets::user_test::{Entry, Ledger, Polled};
use tokio::sync::{RwLock, mpsc, watch};
use tokio::time::sleep;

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
        let (event, ends) = match entry {
            Entry::Evaluation(evaluation) => (evaluation.event(), evaluation.breaks_rule() && !keeps_going),
            Entry::TestError(error) => (Judge::test_error_event(&error), true),
        };
        // The receiver lives as long as the history is recorded.
        let _ = events.send(event);
        if ends {
            end.send_replace(true);
        }
    });
}

/// The doubt about a rule that had no result although nothing hindered it. Its error may be its way to say no.
fn error_without_fault(evaluation: &Evaluation) -> Doubt {
    let (name, error) = (&evaluation.rule.name, evaluation.details_text());
    let sentence = format!(
        "without any fault, the rule \"{name}\" had an error in place of a result; let it assert what must hold, and \
         catch the errors that it expects: {error}"
    );
    Doubt::new(Subject::Errors, name, sentence)
}

/// The rules that squall evaluates itself. Clones share them.
#[derive(Clone)]
pub(crate) struct Rules {
    /// Each rule, and the number of its evaluations so far.
    rules: Arc<[(Polled, AtomicU64)]>,
    ledger: Ledger,
    gate: Gate,
    /// Each evaluation holds this for reading.
    pause: Arc<RwLock<()>>,
}

impl Rules {
    pub(crate) fn new(rules: Vec<Polled>, ledger: Ledger, gate: Gate) -> Rules {
        rules.iter().for_each(|it| ledger.record(Evaluation::new(it.rule.clone(), Truth::Declared)));
        Rules {
            rules: rules.into_iter().map(|polled| (polled, AtomicU64::new(0))).collect(),
            ledger,
            gate,
            pause: Arc::default(),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rules.is_empty()
    }

    /// Does this work while no rule is evaluated.
    pub(crate) async fn paused_for(&self, work: impl Future<Output = ()>) {
        let _paused = self.pause.write().await;
        work.await;
    }

    /// Evaluates the rules again and again, except those that need hold only eventually. The cluster `is_fresh` unless
    /// an earlier run has injected faults into it.
    pub(crate) async fn poll(self, chaos: Chaos, is_fresh: bool) {
        let poll = async |rule: &(Polled, AtomicU64)| {
            let timing = rule.0.timing;
            loop {
                sleep(timing.every).await;
                let evaluation = self.evaluate(rule, None).await;
                if !timing.during_faults && !chaos.events().await.is_empty() {
                    return;
                }
                let has_error =
                    evaluation.result == Truth::Unknown && evaluation.rule.kind == RuleKind::Always;
                if has_error && is_fresh && chaos.events().await.is_empty() {
                    self.ledger.obligations().raise(error_without_fault(&evaluation));
                }
                self.ledger.record(evaluation);
            }
        };
        join_all(self.of(false).map(poll)).await;
    }

    /// After the recovery: waits until each rule of the kind `eventually` holds or its time has passed, and then
    /// evaluates the others a last time. `within` is the time of a rule that names none. Each replica is asked, except
    /// the `silent` ones, which the recovery has to answer for.
    pub(crate) async fn conclude(&self, within: Duration, silent: &[String]) {
        let awaited = async |rule: &(Polled, AtomicU64)| {
            let within = rule.0.timing.within.unwrap_or(within);
            self.repeat(rule, silent, within, |result| result == Truth::True).await;
        };
        join_all(self.of(true).map(awaited)).await;
        join_all(
            self.of(false)
                .map(|rule| self.repeat(rule, silent, RETRY_MAX, |result| result != Truth::Unknown)),
        )
        .await;
    }

    fn of(&self, is_eventual: bool) -> impl Iterator<Item = &(Polled, AtomicU64)> {
        self.rules.iter().filter(move |(polled, _)| (polled.rule.kind == RuleKind::Eventually) == is_eventual)
    }

    /// Evaluates a rule on each replica until its result there `is_final`, or until a round has begun after the time
    /// `within`. The replicas take turns, because a command may not expect to run beside itself.
    async fn repeat(
        &self,
        rule: &(Polled, AtomicU64),
        silent: &[String],
        within: Duration,
        is_final: fn(Truth) -> bool,
    ) {
        let (began, Polled { replicas, rule: Rule { name, kind, .. }, .. }) = (Instant::now(), &rule.0);
        let is_present =
            |node: &NodeHandle| node.is_member() && !silent.iter().any(|name| name == node.name());
        let mut open: Vec<usize> =
            (0..replicas.len()).filter(|&at| replicas[at].iter().any(is_present)).collect();
        if open.is_empty() {
            open.push(0);
        }
        let (mut has_held, mut is_decided) = (false, true);
        while !open.is_empty() {
            let (is_last, mut round) = (began.elapsed() >= within, Vec::new());
            for replica in std::mem::take(&mut open) {
                round.push((replica, self.evaluate(rule, Some(replica)).await));
            }
            has_held |= round.iter().any(|(_, evaluation)| evaluation.result == Truth::True);
            // One replica is enough for a rule of the kind `sometimes`.
            let is_over =
                is_last || *kind == RuleKind::Sometimes && round.iter().any(|(_, one)| is_final(one.result));
            for (replica, mut evaluation) in round {
                if has_held && evaluation.result != Truth::True {
                    let nodes: Vec<&str> = replicas[replica].iter().map(NodeHandle::name).collect();
                    evaluation.node = Some(nodes.join(" or "));
                }
                if !is_over && !is_final(evaluation.result) {
                    open.push(replica);
                }
                is_decided &= !is_last || evaluation.result != Truth::Unknown;
                evaluation.deadline_s =
                    (is_last && *kind != RuleKind::Sometimes).then_some(within.as_secs_f64());
                self.ledger.record(evaluation);
            }
            if !open.is_empty() {
                sleep((began.elapsed() / 4).max(PAUSE_MIN).min(within.saturating_sub(began.elapsed()))).await;
            }
        }
        if is_decided {
            self.ledger.obligations().show(Subject::Rule, name);
        }
    }

    async fn evaluate(&self, (polled, count): &(Polled, AtomicU64), replica: Option<usize>) -> Evaluation {
        let _running = self.pause.read().await;
        let evaluation = polled.evaluate(count.fetch_add(1, Ordering::Relaxed), replica);
        let evaluation = self.gate.between_restores(evaluation).await;
        if polled.rule.kind == RuleKind::Sometimes && evaluation.result != Truth::Unknown {
            self.ledger.obligations().show(Subject::Rule, &polled.rule.name);
        }
        evaluation
    }
}
