//! The result of a test that ran in a child process.

use std::fmt;
use std::os::unix::process::ExitStatusExt as _;
use std::process::Output;
use std::time::Duration;

use nix::sys::signal::Signal;
use squall_checkers::history::{FinalRecovery, Subject};
use squall_checkers::{Anomaly, Doubt, Judge, Valid, Verdict};
use squall_results::hunt::HuntRun;
use squall_results::{Run, Store, Totals};

use super::repetition;
use crate::outcome::Document;
use crate::{Exit, TestOutcome, TestSpec};

/// The reason why a test has no verdict.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RunError {
    /// The run ended with this exit code and this error message: for example, the spec names an unknown target
    /// ([`Exit::BadArguments`]), or the machine forbids namespaces ([`Exit::Environment`]).
    Failed(Exit, String),
    /// The signal of this number killed the run.
    Killed(i32),
    /// The run was ended because it exceeded this time limit.
    TimedOut(Duration),
    /// The run was told to stop.
    Stopped,
}

impl fmt::Display for RunError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RunError::Failed(_, message) => f.write_str(message),
            RunError::Killed(signal) => {
                write!(f, "killed by {}", Signal::try_from(*signal).map_or("a signal", Signal::as_str))
            }
            RunError::TimedOut(limit) => write!(f, "it was still running after {} s", limit.as_secs_f64()),
            RunError::Stopped => f.write_str("it was stopped"),
        }
    }
}

impl std::error::Error for RunError {}

/// How a process ended.
#[derive(Default)]
pub(super) struct ProcessEnd {
    /// `None` if the process had to be killed.
    pub(super) output: Option<Output>,
    /// The CPU time of the process and its descendants; `None` if it had to be killed.
    pub(super) cpu: Option<Duration>,
    /// Why the process was told to terminate, if it was.
    pub(super) cut_short: Option<RunError>,
}

impl ProcessEnd {
    /// The end of a process that was not started, because its run was no longer wanted.
    pub(super) fn stopped() -> ProcessEnd {
        ProcessEnd { cut_short: Some(RunError::Stopped), ..ProcessEnd::default() }
    }
}

/// A test that has ended.
#[derive(Debug)]
pub(crate) struct ChildRun {
    pub(crate) spec: TestSpec,
    /// `None` if the process did not end by itself with one of squall's codes.
    pub(crate) exit: Option<Exit>,
    /// The folder of the run, if the child named it.
    pub(crate) run: Option<Run>,
    pub(crate) totals: Totals,
    /// The CPU time of its processes on this machine, if it is known.
    pub(crate) cpu: Option<Duration>,
    pub(crate) outcome: Result<TestOutcome, RunError>,
    /// The step that the run was waiting for, if it was stopped before its clients began.
    pub(crate) not_begun: Option<String>,
    /// The kind of fault that could not be injected here, if the run failed for that reason.
    pub(crate) refused_fault: Option<String>,
    /// The doubt about an earlier attempt, on a warm stack, whose failure this run has not confirmed.
    pub(crate) unconfirmed: Option<Doubt>,
}

impl ChildRun {
    pub(super) fn new(
        spec: TestSpec,
        store: &Store,
        ProcessEnd { output, cpu, cut_short }: ProcessEnd,
    ) -> ChildRun {
        let output =
            output.unwrap_or(Output { status: Default::default(), stdout: Vec::new(), stderr: Vec::new() });
        // A run that fails midway prints its outcome and then its error, so parse only the first document.
        let document =
            serde_json::Deserializer::from_slice(&output.stdout).into_iter().next().and_then(Result::ok);
        let mut exit = output.status.code().and_then(Exit::from_code);
        let failed = |message| RunError::Failed(exit.unwrap_or(Exit::Internal), message);
        let (not_begun, refused_fault) = match &document {
            Some(Document::Stopped { stopped, .. }) => (Some(stopped.clone()), None),
            Some(Document::Failed { refused_fault, .. }) => (None, refused_fault.clone()),
            _ => (None, None),
        };
        let (id, mut outcome) = match document {
            Some(Document::Judged(outcome)) => (Some(outcome.id.clone()), Ok(*outcome)),
            Some(Document::Stopped { id, stopped }) => (Some(id), Err(failed(stopped))),
            Some(Document::Failed { error, .. }) => (None, Err(failed(error))),
            None => (
                None,
                Err(signal(&output).map_or_else(|| failed(last_line(&output.stderr)), RunError::Killed)),
            ),
        };
        if let Some(why) = cut_short {
            // A violation found before the run was cut short still counts. The exception is a deterministic run that
            // was stopped: the signal's timing is not deterministic, so the run could not be reproduced.
            let counts = !(spec.deterministic && why == RunError::Stopped);
            outcome =
                outcome.ok().filter(|outcome| counts && outcome.verdict.valid == Valid::False).ok_or(why);
            exit = outcome.is_ok().then_some(Exit::Invalid);
        }
        let run = id.map(|id| Run::at(store.dir().join(id)));
        ChildRun {
            spec,
            exit,
            cpu,
            totals: run.as_ref().and_then(Run::totals).unwrap_or_default(),
            run,
            outcome,
            not_begun,
            refused_fault,
            unconfirmed: None,
        }
    }

    /// The run's verdict, if its validity equals `valid`.
    pub(crate) fn verdict(&self, valid: Valid) -> Option<&Verdict> {
        Some(&self.outcome.as_ref().ok()?.verdict).filter(|verdict| verdict.valid == valid)
    }

    /// Whether the run was judged valid or invalid.
    pub(super) fn is_decided(&self) -> bool {
        self.verdict(Valid::True).or(self.verdict(Valid::False)).is_some()
    }

    /// Whether this machine lacks something that the run needs.
    pub(crate) fn is_refused(&self) -> bool {
        matches!(self.outcome, Err(RunError::Failed(Exit::Environment, _)))
    }

    /// Whether the run would have been valid if all its faults had taken effect.
    pub(crate) fn has_missed_a_fault(&self) -> bool {
        self.verdict(Valid::Unknown).is_some_and(|verdict| verdict.lacks_only(&[Subject::Fault]))
    }

    /// Whether the system and its test have worked well enough to show a violation, whatever doubts remain.
    pub(crate) fn has_worked(&self) -> bool {
        self.is_decided()
            || self.verdict(Valid::Unknown).is_some_and(|verdict| verdict.lacks_only(HuntRun::TOLERATED))
    }

    /// Whether the run failed as it would if earlier runs had used up what the set-up of the test provides.
    pub(super) fn may_be_worn_out(&self) -> bool {
        match self.verdict(Valid::False) {
            Some(verdict) => verdict.all_anomalies().iter().all(|it| it.kind == FinalRecovery::ANOMALY),
            None if self.verdict(Valid::Unknown).is_some_and(|verdict| verdict.lacks(Subject::Recovery)) => {
                true
            }
            None => !self.has_worked() && !matches!(self.outcome, Err(RunError::Stopped)),
        }
    }

    /// Takes the place of the same test on a warm stack. That run is kept, since it may show a slow leak, unless this
    /// one has failed as badly, or that one has merely lacked evidence.
    pub(super) fn replace(&mut self, warm: &ChildRun) {
        let confirms = self.may_be_worn_out() && (self.is_decided() || !warm.is_decided());
        let missing = [Subject::Fault, Subject::Action, Subject::Outside];
        let was_unlucky = warm.verdict(Valid::Unknown).is_some_and(|verdict| verdict.lacks_only(&missing));
        let Some(outcome) = warm.outcome.as_ref().ok().filter(|_| !confirms && !was_unlucky) else {
            return warm.forget();
        };
        let sentence = format!(
            "the run {} failed on a stack that earlier runs had used, and no fresh stack has confirmed it, so look for \
             a leak, or let the set-up provide more: {}",
            outcome.id,
            outcome.verdict.summary.as_str()
        );
        self.unconfirmed = Some(Doubt::new(Subject::Recovery, "warm-stack", sentence));
    }

    /// The failure of the user's test in this run, if there was one.
    pub(crate) fn test_error(&self) -> Option<&str> {
        Judge::test_error_in(&self.outcome.as_ref().ok()?.verdict)
    }

    /// The worst anomaly of an invalid run.
    pub(crate) fn anomaly(&self) -> Option<&Anomaly> {
        self.verdict(Valid::False)?.all_anomalies().first().copied()
    }

    /// The shell command that repeats the run, if it has a verdict.
    pub(crate) fn again(&self) -> &str {
        self.outcome.iter().find_map(|outcome| outcome.again.as_deref()).unwrap_or_default()
    }

    /// A sentence about the first difference between this deterministic run and an earlier one; `None` if there is
    /// none.
    pub(crate) fn difference_from(&self, earlier: &Run) -> Option<String> {
        match (&self.run, &self.outcome) {
            (Some(run), Ok(_)) => repetition::difference(earlier, run),
            (_, outcome) => outcome.as_ref().err().map(|error| format!("the run has no verdict: {error}")),
        }
    }

    /// Removes the folder of the run.
    pub(crate) fn forget(&self) {
        // Ignore errors: a leftover folder is harmless.
        let _ = self.run.as_ref().map(|run| std::fs::remove_dir_all(run.dir()));
    }
}

/// The signal that killed a run. If the inner process of a local run is killed, the outer one exits with 128 plus the
/// signal number, as a shell does.
fn signal(output: &Output) -> Option<i32> {
    let reported =
        output.status.code().map(|code| code - 128).filter(|&number| Signal::try_from(number).is_ok());
    output.status.signal().or(reported)
}

/// The message to show for a child that printed no document, as after a panic.
pub(super) fn last_line(stderr: &[u8]) -> String {
    let text = String::from_utf8_lossy(stderr);
    text.lines().rfind(|line| !line.trim().is_empty()).unwrap_or("it ended without a result").to_owned()
}
