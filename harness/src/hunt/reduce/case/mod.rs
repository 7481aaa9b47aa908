//! One violation under examination: turns its test into parts, and begins its trials.

mod answers;
mod candidates;
mod sharing;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;
use squall_checkers::history::node_names::service;
use squall_checkers::history::pauses::Choice;
use squall_checkers::history::{DeadLoop, FinalRecovery};
use squall_nemeses::{Effects, Mention};
use squall_results::hunt::{Cause, Culprit, HuntRun, Inquiry, Need, Symptom};
use squall_results::{CallFault, Store, Suspicion, call_parts};

pub(super) use self::sharing::Variation;
use super::bursts::Bursts;
use super::experiments::{Budget, Checkpoint, Experiments, Part, Parts};
use crate::hunt::candidate::{Candidate, is_seen_as, need_of};
use crate::run::{action_name, plan};
use crate::runner::Terms;
use crate::{Squall, TestSpec};

/// The clients of a suspect's first trial go on for this long after its fault. The rules then get their usual time.
const TAIL: Duration = Duration::from_secs(2);

/// A violation that is being examined.
pub(super) struct Case {
    pub(super) symptom: Symptom,
    pub(super) experiments: Experiments,
    /// Whether the test names every class of fault that came before the violation. A replay names none.
    pub(super) names_all_faults: bool,
    test: Candidate,
    /// The faults of the test, each with the need that it meets. They are the first parts.
    faults: Vec<(Mention, Need)>,
    /// The name of the nemesis that kills and does nothing else.
    kill: Option<&'static str>,
    /// How long the run with the violation was active, including its recovery.
    active: Duration,
    /// The time that was added before the faults of its test.
    pub(super) lead_in: Duration,
    /// The number of the first trial that goes on after a violation.
    keeps_going_from: Option<usize>,
    /// The tests that have a special form until a trial of theirs is clean: the short form of a test with one suspect,
    /// or the form in which another case's trial has shown the violation.
    forms: BTreeMap<Parts, Candidate>,
    bursts: Bursts,
    /// Whether the violation is a failed recovery.
    tests_recovery: bool,
    /// Whether a fault may come earlier than it did. A loop must be seen for a while before its fault.
    may_hasten: bool,
    /// The overdue trials that count as hits before their verdict, each with the suspicion on its faults.
    early: BTreeMap<usize, (Option<Suspicion>, Checkpoint)>,
}

/// A test that has shown a violation, and the facts that are needed to vary it.
pub(super) struct Origin<'a> {
    pub(super) test: Candidate,
    pub(super) cause: &'a Cause,
    /// The classes of the faults to try first, in place of those that the violation suggests.
    pub(super) guess: Option<Vec<Need>>,
    /// The options that may be left out.
    pub(super) options: &'a [String],
}

/// A trial that has begun.
pub(super) struct Begun {
    pub(super) nth: usize,
    /// Its test, whose schedule has been written.
    pub(super) test: Candidate,
    /// Whether an earlier trial had the same parts.
    pub(super) is_repeated: bool,
}

impl Case {
    /// # Errors
    /// The test cannot be run.
    pub(super) fn open(
        origin: Origin<'_>,
        symptom: Symptom,
        budget: Budget,
        squall: &Squall,
        store: &Store,
    ) -> Result<Case> {
        let Origin { test, cause, guess, options } = origin;
        let actions = plan(squall, &test.spec, store, test.spec.seed.unwrap_or_default())?.actions;
        let kill =
            squall.nemeses.iter().find(|entry| entry.effects() == Effects::KILL).map(|entry| entry.name);
        let (mut faults, mut parts) = (Vec::new(), Vec::new());
        for entry in test.entries() {
            let need = cause.with_effects(need_of(&entry.fault));
            let service = service_of(&entry);
            parts.push(Part::Fault { need: need.clone(), phase: entry.phase, waits: entry.waits, service });
            faults.push((entry, need));
        }
        parts.extend(kill.map(|_| Part::Loss));
        if test.spec.has_pauses() {
            let are_one = budget == Budget::Hunt && !Choice::follow_syncs(&test.spec.pauses);
            let at_once = if are_one { test.spec.pauses.len() } else { 1 };
            parts.extend(test.spec.pauses.chunks(at_once).map(|items| Part::Pauses(items.to_vec())));
        }
        parts.extend(
            test.spec.options.iter().filter(|option| options.contains(option)).cloned().map(Part::Option),
        );
        parts.extend((test.spec.value_size > 0).then_some(Part::LargeValues));
        parts.extend(actions.into_iter().map(Part::Action));
        if budget != Budget::Hunt {
            parts.extend(candidates::scale(&test));
        }
        let is_named = |earlier: &Need| faults.iter().any(|(_, need)| need.class() == earlier.class());
        let names_all_faults = cause.earlier.iter().all(is_named);
        let mut kept: Parts = (0..parts.len()).collect();
        if names_all_faults {
            kept = reached(&faults, &kept, cause, Need::clone);
        }
        // The faults at calls are halved instead: a rule often breaks long after the one that matters.
        let suggested =
            cause.calls.is_empty().then(|| cause.guess().iter().map(|class| cause.need(class)).collect());
        // If no fault was even near the action that failed, none may be needed.
        let none = (cause.signature.rule().is_some() && cause.calls.iter().all(|it| it.suspicion.is_none()))
            .then(Vec::new);
        let culprit = culprit_of(cause).filter(|_| guess.is_none());
        let mut experiments = Experiments::new(parts, &kept, guess.or(suggested).or(none), budget);
        if let Some((culprit, suspicion)) = culprit {
            for at in places_of(culprit, &faults) {
                experiments.culprits.push(at);
                if let Some(suspicion) = suspicion {
                    experiments.suspect(at, suspicion);
                }
            }
        }
        let keeps_going_from = test.spec.keep_going.then_some(0);
        let active = Duration::try_from_secs_f64(cause.active_s).unwrap_or_default();
        let mut case = Case {
            symptom,
            experiments,
            names_all_faults,
            test,
            faults,
            kill,
            active,
            lead_in: Duration::ZERO,
            keeps_going_from,
            forms: BTreeMap::new(),
            bursts: Bursts::default(),
            early: BTreeMap::new(),
            tests_recovery: [FinalRecovery::ANOMALY, DeadLoop::ANOMALY].contains(&cause.kind.as_str()),
            may_hasten: cause.kind != DeadLoop::ANOMALY,
        };
        let suspects = case.suspect(cause, &kept);
        case.hasten(suspects);
        Ok(case)
    }

    /// Puts those faults of a test first that the traces of its violation point to. Returns the new suspects.
    fn suspect<'c>(&mut self, cause: &'c Cause, test: &Parts) -> Vec<(usize, &'c CallFault)> {
        let mut calls = Vec::from_iter(&cause.calls);
        calls.sort_by_key(|seen| (Reverse(seen.suspicion), seen.rank));
        Vec::from_iter(calls.into_iter().filter_map(|seen| {
            let meant = test.range(..self.faults.len()).filter(|&&at| is_seen_as(&self.faults[at].0, seen));
            let at = *meant.max_by_key(|&&at| self.faults[at].0.call.as_ref().map(String::len))?;
            self.experiments.suspect(at, seen.suspicion?).then_some((at, seen))
        }))
    }

    /// In a hunt, gives the test of each suspect alone a short form.
    fn hasten(&mut self, suspects: Vec<(usize, &CallFault)>) {
        if self.experiments.budget != Budget::Hunt || !self.may_hasten {
            return;
        }
        for (at, seen) in suspects {
            let alone = self.experiments.with_faults(&[at]);
            if let Some(mut short) = self.candidate(&alone).hastened(Duration::from_nanos(seen.time_ns), TAIL)
            {
                // With one client, time alone tells the action of a call.
                if !seen.is_in_trace()
                    && self.faults[at]
                        .0
                        .fault
                        .act()
                        .is_some_and(|act| !act.takes_time() && !act.is_on_caller())
                {
                    "1".clone_into(&mut short.spec.concurrency);
                }
                self.forms.insert(alone, short);
            }
        }
    }

    /// Whether it is open, and lacks what settles the violation of this run quickly: a single fault, or one in a trace.
    pub(super) fn is_vaguer_than(&self, run: &HuntRun, cause: &Cause) -> bool {
        let experiments = &self.experiments;
        let is_simpler = run.faults == 1 && experiments.fault_count() > 1;
        let is_better_traced = cause.is_traced() && !experiments.has_suspect_in_trace();
        !experiments.is_established() && (is_simpler || is_better_traced)
    }

    /// Takes over what a hunt's trials have shown to be needed.
    pub(super) fn assume(&mut self, earlier: &Inquiry) {
        let needs = if earlier.is_established { earlier.needs.as_slice() } else { &[] };
        self.experiments.assume_needed(needs, |part| match part {
            Part::Option(option) => earlier.options.contains(option),
            Part::Action(action) => earlier.actions.iter().any(|name| name == action_name(action)),
            _ => false,
        });
    }

    /// Begins the next trial that is due and can be run. `seed` may replace the test's seed, and is given whether the
    /// trial repeats an earlier one. `schedule` names the file for the schedule of a trial with a given seed.
    ///
    /// # Errors
    /// The schedule cannot be written.
    pub(super) fn begin(
        &mut self,
        mut seed: impl FnMut(bool) -> Option<u64>,
        schedule: impl Fn(u64) -> PathBuf,
        squall: &Squall,
        store: &Store,
    ) -> Result<Option<Begun>> {
        while let Some(kept) = self.experiments.next() {
            let (mut test, is_repeated) = (self.candidate(&kept), self.experiments.has_tried(&kept));
            let seed = seed(is_repeated).or(test.spec.seed).unwrap_or_default();
            if let Some(spec) = test.prepare(seed, &schedule(seed), squall, store)? {
                test.spec = spec;
                self.bursts.trials.extend(self.is_burst(&kept).then(|| self.experiments.begun()));
                return Ok(Some(Begun { nth: self.experiments.begin(kept), test, is_repeated }));
            }
            self.experiments.rule_out(kept);
        }
        Ok(None)
    }

    /// A trial starts its own stack, so that its command shows the violation by itself.
    pub(super) fn terms(&self) -> Terms {
        Terms { tests_recovery: self.tests_recovery, ..Terms::default() }
    }

    pub(super) fn spec(&self) -> &TestSpec {
        &self.test.spec
    }

    /// Lets the clients of all further trials act for this long before the faults. The earlier trials no longer count.
    pub(super) fn add_lead_in(&mut self, time: Duration) {
        self.test = self.test.with_lead_in(time);
        self.active += time;
        self.lead_in += time;
        self.forms.clear();
        self.may_hasten = false;
        self.experiments.withdraw_all();
    }

    /// Notes that a race may have caused the violation, whose run had this many operations.
    pub(super) fn suspect_race(&mut self, ops: u64) {
        (self.experiments.suspects_race, self.bursts.ops_wanted) = (true, ops);
    }

    /// A race between actions needs no fault, and is rare at the rate of a sweep. So it is sought under full load.
    fn is_burst(&self, test: &Parts) -> bool {
        self.experiments.suspects_race && test.range(..self.faults.len()).next().is_none()
    }

    pub(super) fn is_burst_next(&self) -> bool {
        self.experiments.next().is_some_and(|test| self.is_burst(&test))
    }

    /// Whether a trial under full load has ended at another violation, which may be due to its backlog.
    pub(super) fn is_unfair(&self, trial: usize, run: &HuntRun) -> bool {
        self.bursts.trials.contains(&trial)
            && !run.causes.is_empty()
            && self.symptom.position_in(&run.causes).is_none()
    }

    /// Writes the state of the experiments into the record of the trials.
    pub(super) fn describe(&self, record: &mut Inquiry) {
        let (experiments, smallest) = (&self.experiments, self.smallest());
        record.faults = smallest.entries().into_iter().map(|entry| entry.fault.to_string()).collect();
        record.schedule = smallest.schedule_text();
        (record.needs, record.is_established) = (experiments.needs(), experiments.is_established());
        (record.hits, record.runs) = experiments.reported_rate();
        (record.options, record.actions, record.needs_pauses) = Default::default();
        for part in experiments.needed() {
            match part {
                Part::Option(option) => record.options.push(option.clone()),
                Part::Action(action) => record.actions.push(action_name(action).to_owned()),
                Part::Pauses(_) => record.needs_pauses = true,
                Part::Fault { .. }
                | Part::Loss
                | Part::Size(..)
                | Part::Keys
                | Part::LargeValues
                | Part::Timing { .. } => {}
            }
        }
    }
}

/// The fault that the history blames most, unless faults at calls may explain the violation. The outage at which a loop
/// has stopped counts as in its trace, and one of a node that was at work on the failing action as near it.
fn culprit_of(cause: &Cause) -> Option<(&Culprit, Option<Suspicion>)> {
    let culprit = cause.culprit.as_ref()?;
    if cause.kind == DeadLoop::ANOMALY && cause.calls.iter().all(|it| it.suspicion.is_none()) {
        return Some((culprit, Some(Suspicion::InTrace)));
    }
    if !culprit.traced_nodes.is_empty() {
        return Some((culprit, Some(Suspicion::Near)));
    }
    cause.calls.is_empty().then_some((culprit, None))
}

/// The indices of the faults that may be the culprit. Those that name its traced nodes exclude the others.
fn places_of(culprit: &Culprit, faults: &[(Mention, Need)]) -> Vec<usize> {
    let names_node = |&at: &usize| {
        let named = service_of(&faults[at].0);
        named.is_some_and(|named| {
            culprit.traced_nodes.iter().any(|node| named == *node || named == service(node))
        })
    };
    let mut places = Vec::from_iter((0..faults.len()).filter(|&at| may_be(&faults[at].0, culprit)));
    if places.iter().any(names_node) {
        places.retain(names_node);
    }
    places
}

/// The caller at whose call a fault is injected, or else the nodes that it names.
fn service_of(Mention { fault, .. }: &Mention) -> Option<String> {
    match fault.calls() {
        Some(pattern) => call_parts(pattern).map(|[caller, ..]| caller.to_owned()),
        None => fault.nodes().map(|nodes| nodes.to_string()),
    }
}

/// Whether a fault of a schedule may be the one that the history of a run blames most.
fn may_be(Mention { fault, phase, point, .. }: &Mention, culprit: &Culprit) -> bool {
    let pattern = point.as_deref().and_then(|pattern| pattern.split('#').next());
    let has_point = match (pattern, &culprit.point) {
        (Some(pattern), Some(key)) => key.starts_with(pattern),
        (pattern, key) => pattern.is_none() && key.is_none(),
    };
    *phase == culprit.phase && fault.kind() == culprit.kind && has_point
}

/// The parts of a test, without the faults that cannot have come before its violation. `met` gives the need that a
/// fault met in this test.
fn reached(faults: &[(Mention, Need)], test: &Parts, cause: &Cause, met: impl Fn(&Need) -> Need) -> Parts {
    let is_reached = |(mention, need): &(Mention, Need)| {
        let need = met(need);
        cause.earlier.iter().any(|earlier| earlier.class() == need.class())
            && (mention.fault.exact_call().is_none()
                || cause.calls.iter().any(|seen| is_seen_as(mention, seen)))
    };
    test.iter().copied().filter(|&at| faults.get(at).is_none_or(is_reached)).collect()
}
