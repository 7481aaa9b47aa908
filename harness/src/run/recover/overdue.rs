//! Tells a hunt about the long waits of a run, and about the violations that it would have if a wait ended now.
//!
//! The run itself is not affected: it waits for its whole limit, and only its own verdict is ever stored.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::{Duration, Instant};

use anyhow::Result;
use serde::{Deserialize, Serialize};
use squall_checkers::history::{Evaluation, RuleKind, Truth};
use squall_checkers::{Budget, History, Op, Valid, read_file};
use squall_results::hunt::{Cause, HuntRun, Outcome};
use squall_results::{RunData, Totals};
use squall_targets::user_test::program::ACTIONS;
use tokio::time::sleep;
use tracing::debug;

use crate::controller::event_queue::Flusher;
use crate::controller::points::Points;
use crate::run::Context;

/// The length of a wait at its first notice. Each further one comes after half of the time so far.
const FIRST_NOTICE: Duration = Duration::from_secs(3);

/// The time limit for judging a history that is not yet complete.
const JUDGE_MAX: Duration = Duration::from_secs(5);

/// A line that a run prints before its result.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Notice {
    /// A wait has lasted this long. `suspected` is the run as it would be recorded now, if it would be invalid.
    Waits { waited: Duration, suspected: Option<Box<HuntRun>> },
    /// A wait has ended. `settled_in` is its length, if it was for data, loops or rules.
    Ended { settled_in: Option<Duration> },
}

impl Notice {
    /// The beginning of its line. JSON follows.
    pub(crate) const PREFIX: &str = "notice ";

    fn print(&self) {
        let json = serde_json::to_string(self).expect("it holds only text, numbers and JSON");
        println!("{}{json}", Notice::PREFIX);
    }
}

/// Watches the waits of one run.
pub(super) struct Lookout<'a> {
    pub(super) run: &'a Context,
    pub(super) recorder: &'a Flusher,
    pub(super) points: Option<Points>,
}

impl Lookout<'_> {
    /// Waits for something that has no verdict of its own before it ends.
    pub(super) async fn idle<T>(&self, wait: impl Future<Output = T>) -> T {
        let result = self.watch(wait, || std::future::ready(None)).await;
        self.end(None);
        result
    }

    /// Waits for the system to settle. `at_limit` gives the events that the history would get if the time were up.
    pub(super) async fn settling<T>(
        &self,
        wait: impl Future<Output = T>,
        at_limit: impl Fn(&History) -> Vec<Op>,
    ) -> T {
        let began = Instant::now();
        let at_limit = &at_limit;
        let suspect = move || async move {
            let suspected = self.suspected(at_limit).await;
            suspected.inspect_err(|error| debug!(%error, "no early verdict")).ok().flatten()
        };
        let result = self.watch(wait, suspect).await;
        self.end(Some(began.elapsed()));
        result
    }

    fn end(&self, settled_in: Option<Duration>) {
        if self.run.options.shortcuts.tells_waits {
            Notice::Ended { settled_in }.print();
        }
    }

    async fn watch<T, S>(&self, wait: impl Future<Output = T>, suspect: impl Fn() -> S) -> T
    where
        S: Future<Output = Option<Box<HuntRun>>>,
    {
        tokio::select! {
            biased;
            result = wait => result,
            never = tell(suspect), if self.run.options.shortcuts.tells_waits => match never {},
        }
    }

    async fn suspected(&self, at_limit: &impl Fn(&History) -> Vec<Op>) -> Result<Option<Box<HuntRun>>> {
        self.recorder.flush().await;
        let (folder, judge) = (self.run.folder.clone(), self.run.judge.clone());
        let path = folder.history_path();
        let mut history = tokio::task::spawn_blocking(move || read_file(path)).await??.history;
        for event in at_limit(&history) {
            history.push(&event.at(history.end_ns()));
        }
        let calls = match &self.points {
            Some(points) if self.run.op_set == ACTIONS => points.latest_calls().await?,
            _ => Default::default(),
        };
        let judged = tokio::task::spawn_blocking(move || {
            let verdict = judge.judge(&history, &Budget::default().time(JUDGE_MAX));
            if verdict.valid != Valid::False {
                return Ok(None);
            }
            let mut data = RunData { history, verdict: Some(verdict), ..folder.load_without_history()? };
            data.trace(&calls);
            let totals = Totals::of(&data.history, &data.faults);
            Ok(Some(Box::new(HuntRun {
                id: folder.id().to_owned(),
                outcome: Outcome::Invalid,
                ops: totals.ops,
                faults: totals.faults_confirmed,
                causes: Cause::of_run(&data),
                ..HuntRun::default()
            })))
        });
        judged.await?
    }
}

async fn tell<S: Future<Output = Option<Box<HuntRun>>>>(suspect: impl Fn() -> S) -> Infallible {
    let began = Instant::now();
    sleep(FIRST_NOTICE).await;
    loop {
        let waited = began.elapsed();
        Notice::Waits { waited, suspected: suspect().await }.print();
        sleep(began.elapsed() / 2).await;
    }
}

/// The events that break the rules of the kind `eventually` which were false when they were last evaluated.
pub(super) fn rules_at_limit(history: &History) -> Vec<Op> {
    let evaluations = Evaluation::all(history).into_iter().map(|(_, evaluation)| evaluation);
    let awaited = evaluations.filter(|it| it.rule.kind == RuleKind::Eventually);
    let last: BTreeMap<_, _> = awaited.map(|it| (it.rule.id(), it)).collect();
    let mut events = Vec::new();
    for mut evaluation in last.into_values().filter(|it| it.result == Truth::False) {
        evaluation.deadline_s = Some(0.0);
        events.push(evaluation.event());
    }
    events
}
