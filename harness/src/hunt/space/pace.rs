//! Learns how many actions a second an application finishes, so that a hunt accuses no queue of a backlog of its own.
//!
//! If a rule is of the kind `eventually`, a backlog may take only a share of its time, and full load is only a burst.
//! Actions keep their `--op-timeout`. Once an action has failed in a run that left others out, all runs have all
//! actions.

use std::collections::BTreeSet;
use std::time::Duration;

use squall_checkers::history::{Evaluation, RuleKind, Truth};
use squall_checkers::{History, Type};
use squall_results::Figures;

/// The rate of the first survey, and that of the second if the first may have left a backlog.
const SURVEY_RATE: f64 = 20.0;
const GENTLE_RATE: f64 = 1.0;

/// The most operations per second in a run at calls. Every call has to be made, but not often.
pub(crate) const MODEST_RATE: f64 = 30.0;

/// The length of a run under full load, if a rule waits for its backlog.
pub(crate) const BURST: Duration = Duration::from_secs(2);

/// The number of clients in a survey. An action may wait for another.
const SURVEY_CLIENTS: usize = 2;

/// The share of its time that a rule of the kind `eventually` may need for the backlog. The rest is for the faults.
const FOR_BACKLOG: f64 = 0.3;

/// A system that needs longer than this many seconds to finish its work was probably given all that it can do. It then
/// gets only a share of that.
const PROMPT_S: f64 = 2.0;
const OF_CAPACITY: f64 = 0.5;

/// A run should have time for this many actions. With fewer it may leave one of them out, or get no verdict.
pub(crate) const ACTIONS_MIN: f64 = 15.0;

/// The lessons of the runs of a test program's actions.
#[derive(Default)]
pub(crate) struct Pace {
    /// The names of the actions.
    pub(super) actions: BTreeSet<String>,
    /// The shortest time of a rule, and whether a run has had one of the kind `eventually`.
    within: Duration,
    has_awaited: bool,
    /// The most actions a second that a run has finished.
    finished: f64,
    is_saturated: bool,
    /// The rate of the next survey, if the first may have left a backlog.
    gentle_rate: Option<f64>,
    /// The time that the slowest actions of the survey took.
    latency: Duration,
    /// The time for [`ACTIONS_MIN`] actions, if the survey had too few for a verdict.
    for_verdict: Duration,
    /// The processors that a run needs, so that its slowest action takes at most half of its time-out.
    pub(crate) processors: f64,
    /// The time by which each action had succeeded in the survey. No later run should be shorter.
    pub(crate) round: Duration,
    /// The time for each run of a load in the survey. A fault may have to wait that long for its call.
    pub(crate) pass: Duration,
    /// Whether an action has failed because others were left out.
    pub(crate) needs_all_actions: bool,
}

impl Pace {
    pub(crate) fn new(actions: BTreeSet<String>, within: Duration) -> Pace {
        Pace { actions, within, ..Pace::default() }
    }

    pub(crate) fn survey_rate(&self) -> f64 {
        self.gentle_rate.unwrap_or(SURVEY_RATE)
    }

    /// Whether a survey of this length is to be repeated. One that may have failed because of its backlog is repeated
    /// gently. It may also have met a bug, so the rate then rises again for as long as it can safely be doubled.
    pub(crate) fn repeats_survey(&mut self, history: &History, time: Duration) -> bool {
        let next = match self.gentle_rate {
            None => may_have_backlog(history).then_some(GENTLE_RATE),
            Some(rate) => {
                self.learn(history, time, false);
                let safe = self.rate_max(time, true).unwrap_or_default().min(SURVEY_RATE);
                (broken_kinds(history).is_empty() && !self.is_saturated && safe >= 2.0 * rate).then_some(safe)
            }
        };
        self.gentle_rate = next.or(self.gentle_rate);
        next.is_some()
    }

    /// Makes the next survey gentle before the first has its verdict. Returns `false` if that one already is.
    pub(crate) fn expect_backlog(&mut self) -> bool {
        let is_first = self.gentle_rate.is_none();
        self.gentle_rate.get_or_insert(GENTLE_RATE);
        is_first
    }

    /// Notes that the first survey has finished its work after all.
    pub(crate) fn rule_out_backlog(&mut self) {
        self.gentle_rate = None;
    }

    /// Learns how long the actions take.
    pub(crate) fn end_survey(&mut self, history: &History) {
        let first_ok = |name: &String| history.iter().find(|op| op.kind() == Type::Ok && op.f() == name);
        let round_ns = self.actions.iter().filter_map(first_ok).map(|op| op.time_ns()).max();
        [self.round, self.latency] =
            [round_ns, Figures::of(history, &[]).p99_ns].map(|ns| Duration::from_nanos(ns.unwrap_or(0)));
    }

    /// Learns from a survey without a verdict. Unless the test has rules, a verdict takes more than a few actions.
    pub(crate) fn lengthen_runs(&mut self, history: &History) {
        let ends_ns =
            history.iter().filter(|op| op.is_client() && op.kind() == Type::Ok).map(|op| op.time_ns());
        if let Some((last_ns, done)) = ends_ns.zip(1..).last() {
            self.for_verdict = (Duration::from_nanos(last_ns) / done).mul_f64(ACTIONS_MIN);
        }
    }

    pub(crate) fn shortest_run(&self) -> Duration {
        self.for_verdict.max(2 * self.round)
    }

    /// Learns how many processors the survey has kept `busy`.
    pub(crate) fn note_demand(&mut self, busy: f64, timeout: Duration) {
        self.processors = busy * (2 * self.latency).div_duration_f64(timeout);
    }

    /// The most clients with which an action takes only a third of its time-out, even if they all queue up.
    pub(crate) fn clients_max(&self, is_survey: bool, timeout: Duration) -> usize {
        let growth = if is_survey { 1.0 } else { timeout.div_duration_f64(3 * self.latency) };
        (SURVEY_CLIENTS as f64 * growth.max(1.0)) as usize
    }

    /// The actions that have not succeeded in a run.
    pub(crate) fn failing(&self, history: &History) -> BTreeSet<String> {
        let ok =
            Vec::from_iter(history.labels_of_clients().into_iter().filter(|label| label.kind == Type::Ok));
        self.actions.iter().filter(|name| ok.iter().all(|label| label.f != **name)).cloned().collect()
    }

    /// Learns from a run whose clients acted for `time`.
    pub(crate) fn learn(&mut self, history: &History, time: Duration, has_faults: bool) {
        let mut awaited = Evaluation::all(history);
        awaited.retain(|(_, it)| it.rule.kind == RuleKind::Eventually);
        self.has_awaited |= !awaited.is_empty();
        let held_ns =
            awaited.iter().filter(|(_, it)| it.result == Truth::True).map(|(_, it)| it.time_ns).max();
        let Some(held_ns) = held_ns.filter(|_| awaited.iter().all(|(_, it)| !it.breaks_rule())) else {
            return;
        };
        let done = || history.iter().filter(|op| op.is_client() && op.kind() == Type::Ok);
        let last_s = done().last().map_or(0.0, |op| op.time_ns() as f64 / 1e9);
        let (held_s, time_s, done) = (held_ns as f64 / 1e9, time.as_secs_f64().max(last_s), done().count());
        self.finished = self.finished.max(done as f64 / held_s.max(time_s));
        self.is_saturated = match has_faults {
            true => self.is_saturated || held_s > time_s + PROMPT_S + FOR_BACKLOG * self.within.as_secs_f64(),
            false => held_s > time_s + PROMPT_S,
        };
    }

    /// The highest rate for a run of this length; `None` if no rule waits for a backlog. Unless it is a burst without
    /// faults, the run stays below the capacity, or at the rate that the sweep needs.
    pub(crate) fn rate_max(&self, time: Duration, is_burst: bool) -> Option<f64> {
        let growth = 1.0 + FOR_BACKLOG * self.has_awaited.then_some(self.within)?.div_duration_f64(time);
        let modest = if self.is_saturated { 0.0 } else { (self.finished * growth.min(2.0)).min(MODEST_RATE) };
        let rate = if is_burst { self.finished * growth } else { modest.max(self.finished * OF_CAPACITY) };
        Some(if rate > 0.0 { (10.0 * rate).ceil() / 10.0 } else { self.survey_rate() })
    }
}

/// Whether a run has broken rules, all of which wait for work to be done.
pub(crate) fn may_have_backlog(history: &History) -> bool {
    broken_kinds(history) == [RuleKind::Eventually].into()
}

fn broken_kinds(history: &History) -> BTreeSet<RuleKind> {
    let broken = Evaluation::all(history).into_iter().filter(|(_, it)| it.breaks_rule());
    broken.map(|(_, it)| it.rule.kind).collect()
}

#[cfg(test)]
mod tests {
    use squall_checkers::Op;
    use squall_checkers::history::Rule;

    use super::*;

    const WITHIN: Duration = Duration::from_secs(5);

    /// A run of a queue that accepts everything at once, and finishes `capacity` items a second.
    fn run(capacity: f64, rate: f64, time: Duration) -> History {
        let items = (rate * time.as_secs_f64()).ceil();
        let held = Duration::from_secs_f64(items / capacity).max(time);
        let is_late = held > time + WITHIN;
        let mut last = Evaluation::new(
            Rule::new("sent", RuleKind::Eventually),
            if is_late { Truth::False } else { Truth::True },
        );
        (last.time_ns, last.deadline_s) = (held.as_nanos() as u64, is_late.then_some(5.0));
        let ops = (0..items as usize).flat_map(|_| [Op::new("mail"), Op::new("mail").kind(Type::Ok)]);
        ops.chain([last.event()]).collect()
    }

    #[test]
    fn a_survey_that_met_a_stall_does_not_slow_the_hunt_for_good() {
        let (mut pace, time) = (Pace::new(["mail".to_owned()].into(), 6 * WITHIN), Duration::from_secs(3));
        assert!(pace.repeats_survey(&run(0.1, SURVEY_RATE, time), time));
        let mut rates = vec![pace.survey_rate()];
        while pace.repeats_survey(&run(400.0, pace.survey_rate(), time), time) {
            rates.push(pace.survey_rate());
        }
        assert_eq!(rates, [1.0, 4.0, 16.0]);
    }

    #[test]
    fn the_load_approaches_the_capacity_and_never_breaks_a_rule() {
        for capacity in [0.5, 3.0, 9.0, 50.0, 400.0] {
            let mut pace = Pace::new(["mail".to_owned()].into(), WITHIN);
            let mut time = Duration::from_secs(3);
            while pace.repeats_survey(&run(capacity, pace.survey_rate(), time), time) {}
            let mut rate = pace.survey_rate();
            for is_burst in [true, false].repeat(20) {
                let history = run(capacity, rate, time);
                assert!(!Evaluation::all(&history)[0].1.breaks_rule(), "{rate} of {capacity}");
                pace.learn(&history, time, false);
                time = if is_burst { BURST } else { Duration::from_secs(10) };
                rate = pace.rate_max(time, is_burst).unwrap();
            }
            assert!(rate >= 0.9 * OF_CAPACITY * capacity, "{rate} of {capacity}");
        }
    }
}
