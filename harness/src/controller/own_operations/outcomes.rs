//! The outcomes of one action or load, and what they say about its recovery.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use squall_checkers::history::text::{count, one_line, thousands};
use squall_checkers::history::{Doubt, Subject};
use squall_checkers::{Op, Type};

use super::TIMEOUT;
use super::comparison::{BATCH, Change, Comparison, Sample};
use crate::chance;

/// Failures after the faults are a violation if chance explains them with at most this probability.
const VIOLATION_CHANCE: f64 = 0.01;

/// Failures without any fault deserve further attempts from this number on, and from this probability down.
const SUSPICIOUS: (usize, f64) = (3, 0.1);

/// An operation with fewer successes may be one that cannot be repeated, such as the creation of a table.
const REPEATABLE_MIN: usize = 10;

/// A busy machine may make an action this many times as slow.
const SLOWDOWN: u32 = 4;

/// An error that has taken this long may be a time-out.
const OWN_TIMEOUT_MIN: Duration = Duration::from_millis(500);

/// The most times that each list keeps.
const TIMES_MAX: usize = 1000;

/// The length at which an error is cut in a sentence.
const ERROR_CHARS: usize = 300;

/// How an operation has come through the faults.
pub(super) enum Conclusion {
    Recovered,
    Doubtful(Doubt),
    /// It no longer succeeds.
    Broken,
    /// It fails far more often, as this clause says.
    Degraded(String),
}

/// The outcomes of one action or load.
pub(super) struct Outcomes {
    subject: Subject,
    name: String,
    /// The time limit of an attempt.
    timeout: Duration,
    pub(super) oks: usize,
    /// The times and the outcomes of the first attempts.
    first: Vec<(u64, Type)>,
    /// The times of the latest successes in a row.
    ok_ns: VecDeque<u64>,
    last_ok_ns: u64,
    /// The failures before the last success, and all failures.
    earlier_failures: usize,
    failures: usize,
    /// The times of the first failures after the last success.
    failed_ns: Vec<u64>,
    /// The failures since the further attempts began; `None` unless such attempts are due.
    failed_retries: Option<usize>,
    pub(super) last_error: String,
    /// Whether the last failure was a `fail`, which a test program reports on purpose.
    is_refused: bool,
    /// The times of the first failures with an unknown outcome, and the error of the very first.
    error_ns: Vec<u64>,
    first_error: String,
    last_error_ns: u64,
    /// The durations of the fastest success and of the last attempt.
    fastest: Option<Duration>,
    last_took: Duration,
    comparison: Option<Comparison>,
}

impl Outcomes {
    pub(super) fn new(subject: Subject, name: String, timeout: Duration) -> Outcomes {
        Outcomes {
            subject,
            name,
            timeout,
            oks: 0,
            first: Vec::new(),
            ok_ns: VecDeque::new(),
            last_ok_ns: 0,
            earlier_failures: 0,
            failures: 0,
            failed_ns: Vec::new(),
            failed_retries: None,
            last_error: String::new(),
            is_refused: false,
            error_ns: Vec::new(),
            first_error: String::new(),
            last_error_ns: 0,
            fastest: None,
            last_took: Duration::ZERO,
            comparison: None,
        }
    }

    pub(super) fn add(&mut self, event: &Op, took: Duration) {
        self.last_took = took;
        if self.first.len() < TIMES_MAX {
            self.first.push((event.time_ns, event.kind));
        }
        // A load or a request may have a shorter time limit of its own.
        let is_slow =
            took >= OWN_TIMEOUT_MIN && self.fastest.is_some_and(|fastest| took > SLOWDOWN * fastest);
        let is_late = is_slow || self.has_run_out_of_time();
        if let Some(comparison) = &mut self.comparison {
            comparison.add(event.kind, is_late);
        }
        if event.kind == Type::Ok { self.add_success(event.time_ns, took) } else { self.add_failure(event) }
    }

    fn add_success(&mut self, time_ns: u64, took: Duration) {
        self.fastest = Some(self.fastest.map_or(took, |fastest| fastest.min(took)));
        self.oks += 1;
        self.last_ok_ns = time_ns;
        self.ok_ns.push_front(time_ns);
        self.ok_ns.truncate(BATCH);
        self.earlier_failures = self.failures;
        self.failed_retries = None;
        self.failed_ns.clear();
    }

    fn add_failure(&mut self, event: &Op) {
        self.failures += 1;
        self.ok_ns.clear();
        self.failed_retries = self.failed_retries.map(|failed| failed + 1);
        self.last_error = event.error.clone().unwrap_or_default();
        self.is_refused = event.kind == Type::Fail;
        if self.failed_ns.len() < TIMES_MAX {
            self.failed_ns.push(event.time_ns);
        }
        if self.is_refused {
            return;
        }
        self.last_error_ns = event.time_ns;
        if self.error_ns.len() < TIMES_MAX {
            if self.error_ns.is_empty() {
                self.first_error = one_line(&self.last_error, ERROR_CHARS);
            }
            self.error_ns.push(event.time_ns);
        }
    }

    /// The operation in words: `the action order`.
    pub(super) fn named(&self) -> String {
        format!("the {} {}", self.subject.noun(), self.name)
    }

    /// Makes it due if it must succeed once more. The faults lasted for `faults_ns`, and a success from `healed_ns` on
    /// needs no repetition.
    pub(super) fn begin_retries(&mut self, faults_ns: Option<&Range<u64>>, healed_ns: u64) {
        let is_due = match self.oks {
            // A slow one may have met a fault every time.
            0 => faults_ns.is_some_and(|faults| {
                self.subject == Subject::Load
                    || self.first.first().is_some_and(|(time_ns, _)| *time_ns >= faults.start)
            }),
            _ if self.last_ok_ns >= healed_ns || self.is_exhausted(faults_ns) => false,
            _ => faults_ns.is_some() || self.has_stopped_alone(None),
        };
        self.failed_retries = is_due.then_some(0);
    }

    /// Makes an action due that has never succeeded.
    pub(super) fn await_first_success(&mut self) {
        if self.oks == 0 && self.subject == Subject::Action {
            self.failed_retries = Some(0);
        }
    }

    pub(super) fn is_due(&self) -> bool {
        self.failed_retries.is_some()
    }

    /// If it has succeeded again, begins to compare its attempts with those before the faults. Its successes in a row
    /// since the faults count, unless it `has_replicas`, which its clients may have left. The user may have `declared`
    /// that it has errors.
    pub(super) fn begin_comparison(&mut self, faults_ns: &Range<u64>, declared: bool, has_replicas: bool) {
        if self.oks == 0 || self.is_due() || self.is_exhausted(Some(faults_ns)) {
            return;
        }
        let mut before = Sample::default();
        for &(_, kind) in self.first.iter().take_while(|(time_ns, _)| *time_ns < faults_ns.start) {
            before.add(kind, false);
        }
        let mut comparison = Comparison::new(before, self.oks + self.failures, declared);
        if self.last_error_ns > faults_ns.end {
            comparison.distrust();
        }
        if has_replicas {
            comparison.widen(self.oks + self.failures);
        } else {
            for _ in self.ok_ns.iter().take_while(|&&time_ns| time_ns > faults_ns.end) {
                comparison.add(Type::Ok, false);
            }
        }
        self.comparison = Some(comparison);
    }

    pub(super) fn is_being_compared(&self) -> bool {
        self.comparison.as_ref().is_some_and(Comparison::is_open)
    }

    /// The conclusion on an operation that has succeeded at some time, after the retries and the comparison.
    pub(super) fn conclusion(&self, faults_ns: Option<&Range<u64>>) -> Conclusion {
        let mut subject = Subject::Recovery;
        let why = match self.failed_retries {
            None if self.is_exhausted(faults_ns) && self.has_stopped_alone(None) => {
                "as if it had used something up".to_owned()
            }
            None => return self.comparison.as_ref().map_or(Conclusion::Recovered, |it| self.compared(it)),
            Some(_) if self.has_stopped_alone(faults_ns) => "before any fault".to_owned(),
            Some(_) if self.is_refused && self.subject == Subject::Action => {
                subject = Subject::Refusals;
                "nor after the faults; if its refusal is correct, let it return".to_owned()
            }
            Some(failed) if self.last_error == TIMEOUT || failed == 0 => {
                "because either it or the system hangs".to_owned()
            }
            Some(_) if self.subject == Subject::Action && self.is_merely_slow() => {
                "but it was close to its time-out before: raise --op-timeout".to_owned()
            }
            Some(failed) if self.chance_of(failed) > VIOLATION_CHANCE => {
                format!(
                    "but {} after the faults cannot rule out chance: raise --recover-within",
                    count(failed, "attempt")
                )
            }
            Some(_) => return Conclusion::Broken,
        };
        let stopped_s = self.last_ok_ns as f64 / 1e9;
        self.doubtful(subject, &format!("{} did not succeed after {stopped_s:.1} s, {why}", self.named()))
    }

    fn compared(&self, comparison: &Comparison) -> Conclusion {
        let [before, after] = [comparison.before, comparison.after()]
            .map(|sample| format!("{} of {}", thousands(sample.oks), count(sample.attempts, "attempt")));
        let clause = format!(
            "{} succeeded in {before} before the faults, but only in {after} at the end",
            self.named()
        );
        match comparison.change() {
            Change::Same => Conclusion::Recovered,
            Change::Degraded => Conclusion::Degraded(clause),
            Change::MoreErrors => {
                let advice = "a higher --recover-within, or a later first fault, gives more to compare";
                self.doubtful(Subject::Recovery, &format!("{clause} ({advice})"))
            }
            Change::MoreRefusals => self
                .doubtful(Subject::Refusals, &format!("{clause}; if its refusal is correct, let it return")),
        }
    }

    fn doubtful(&self, subject: Subject, clause: &str) -> Conclusion {
        let sentence = format!("{clause}; the last error was: {}", self.last_error);
        Conclusion::Doubtful(Doubt::new(subject, &self.name, sentence))
    }

    /// The doubt about an action that has never succeeded.
    pub(super) fn never_succeeded(&self) -> Doubt {
        let why = if self.failures == 0 { "the run was too short to try it" } else { &self.last_error };
        Doubt::new(self.subject, &self.name, format!("{} never succeeded: {why}", self.named()))
    }

    /// The doubt about its errors before `first_fault_ns`, if it had any.
    pub(super) fn errors_without_fault(&self, first_fault_ns: u64) -> Option<Doubt> {
        let errors = self.error_ns.partition_point(|&time_ns| time_ns < first_fault_ns);
        let at_least = if errors == TIMES_MAX { "at least " } else { "" };
        let sentence = format!(
            "without any fault, {} had {at_least}{}, which could hide those that faults cause; the first: {}",
            self.named(),
            count(errors, "error"),
            self.first_error
        );
        (errors > 0).then(|| Doubt::new(Subject::Errors, &self.name, sentence))
    }

    /// The probability of this many failures in a row, at the rate of successes up to the last one.
    fn chance_of(&self, failures: usize) -> f64 {
        chance::of_further_misses(self.oks, self.earlier_failures).take(failures).last().unwrap_or(1.0)
    }

    /// Clients give up just before the time-out.
    fn has_run_out_of_time(&self) -> bool {
        self.last_took > self.timeout.mul_f64(0.8)
    }

    /// Whether it has run out of time, of which it never had much to spare.
    fn is_merely_slow(&self) -> bool {
        self.has_run_out_of_time() && self.fastest > Some(self.timeout / SLOWDOWN)
    }

    /// Whether it seems to have stopped working before any fault.
    fn has_stopped_alone(&self, faults_ns: Option<&Range<u64>>) -> bool {
        let calm =
            self.failed_ns.partition_point(|&time_ns| faults_ns.is_none_or(|faults| time_ns < faults.start));
        calm >= SUSPICIOUS.0 && self.chance_of(calm) < SUSPICIOUS.1
    }

    /// Whether it has used something up, for all that its failures show: they did not begin with a fault, and are
    /// deliberate or came after only a few successes.
    fn is_exhausted(&self, faults_ns: Option<&Range<u64>>) -> bool {
        self.has_stopped_alone(faults_ns) && (self.is_refused || self.oks < REPEATABLE_MIN)
    }
}
