//! Tells a hunt about the long waits of a run, and about the violations that it would have if a wait ended now.
//!
//! The run itself is not affected: it waits for its whole limit, and only its own verdict is ever stored.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::{Duration, Instant};

use anyhow::Result;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use squall_checkers::history::{Evaluation, Process, RuleKind, Truth};
use squall_checkers::{Budget, History, Op, Type, Valid, read_file};
use squall_nemeses::RECOVER;
use squall_results::hunt::{Cause, HuntRun, Outcome};
use squall_results::{CallFault, RunData, Totals};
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

/// The things for which a run waits after its faults. Each has its own usual length.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Wait {
    /// Callers give up their silent connections.
    TimeOuts,
    /// The nodes answer, and an operation succeeds.
    Recovery,
    /// Loops return, data arrives, and rules hold.
    Settling,
}

/// The change to the history if the time of a wait were up.
pub(super) enum AtLimit {
    Unchanged,
    /// It would get a last recovery with this value.
    Recovery(Value),
    /// The rules of the kind `eventually` that are still false would be broken.
    RulesBroken,
    /// The recovery would only begin. The nodes of these faults still wait on silent connections.
    StillWaiting(Vec<CallFault>),
}

/// The bad signs in a run that waits.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Outlook {
    /// The run as it would be recorded now.
    Invalid(Box<HuntRun>),
    /// The faults at calls on the nodes that still wait on silent connections.
    StillWaiting(Vec<CallFault>),
}

/// A line that a run prints before its result.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Notice {
    /// A wait has lasted this long.
    Waits { wait: Wait, waited: Duration, outlook: Option<Outlook> },
    /// A wait has ended.
    Ended { wait: Wait, waited: Duration },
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
    /// Waits until something has `ended`, and reports on that. `at_limit` is `None` if the run cannot be judged yet.
    pub(super) async fn watch<T>(
        &self,
        wait: Wait,
        ended: impl Future<Output = T>,
        at_limit: impl AsyncFn() -> Option<AtLimit>,
    ) -> T {
        if !self.run.options.shortcuts.tells_waits {
            return ended.await;
        }
        let began = Instant::now();
        let result = tokio::select! {
            biased;
            result = ended => result,
            never = self.tell(wait, at_limit) => match never {},
        };
        Notice::Ended { wait, waited: began.elapsed() }.print();
        result
    }

    async fn tell(&self, wait: Wait, at_limit: impl AsyncFn() -> Option<AtLimit>) -> Infallible {
        let began = Instant::now();
        sleep(FIRST_NOTICE).await;
        loop {
            let waited = began.elapsed();
            let outlook = match at_limit().await {
                Some(at_limit) => self.outlook(at_limit).await,
                None => Ok(None),
            };
            let outlook = outlook.inspect_err(|error| debug!(%error, "no early verdict")).ok().flatten();
            Notice::Waits { wait, waited, outlook }.print();
            sleep(began.elapsed() / 2).await;
        }
    }

    async fn outlook(&self, at_limit: AtLimit) -> Result<Option<Outlook>> {
        match at_limit {
            AtLimit::Unchanged => self.judged_with(|_| Vec::new()).await,
            AtLimit::Recovery(value) => self.judged_with(|_| vec![recovery_event(value)]).await,
            AtLimit::RulesBroken => self.judged_with(rules_at_limit).await,
            AtLimit::StillWaiting(faults) => Ok(Some(Outlook::StillWaiting(faults))),
        }
    }

    /// Judges the history so far, with these further events.
    async fn judged_with(&self, events: impl FnOnce(&History) -> Vec<Op>) -> Result<Option<Outlook>> {
        self.recorder.flush().await;
        let (folder, judge) = (self.run.folder.clone(), self.run.judge.clone());
        let path = folder.history_path();
        let mut history = tokio::task::spawn_blocking(move || read_file(path)).await??.history;
        for event in events(&history) {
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
            Ok(Some(Outlook::Invalid(Box::new(HuntRun {
                id: folder.id().to_owned(),
                outcome: Outcome::Invalid,
                ops: totals.ops,
                faults: totals.faults_confirmed,
                causes: Cause::of_run(&data),
                ..HuntRun::default()
            }))))
        });
        judged.await?
    }
}

/// The event of the last recovery.
pub(super) fn recovery_event(value: Value) -> Op {
    Op::new(RECOVER).kind(Type::Info).value(value).process(Process::Nemesis)
}

/// The events that break the rules of the kind `eventually` which were false when they were last evaluated.
fn rules_at_limit(history: &History) -> Vec<Op> {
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
