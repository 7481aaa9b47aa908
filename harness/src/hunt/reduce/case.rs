//! One violation under examination: turns its test into parts, and sets of parts into trials.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;
use squall_checkers::history::pauses::Choice;
use squall_checkers::history::{DeadLoop, FinalRecovery, Subject};
use squall_nemeses::{Effects, Mention};
use squall_results::hunt::{Cause, HuntRun, Inquiry, Need, Outcome, Symptom};
use squall_results::{CallFault, Store, Suspicion};

use super::bursts::Bursts;
use super::experiments::{Answer, Budget, Checkpoint, Experiments, Part, Parts, Size};
use crate::environment::Environment;
use crate::hunt::candidate::{Candidate, ONE_KEY, is_seen_as, need_of};
use crate::run::{action_name, plan};
use crate::runner::Terms;
use crate::{Squall, TestSpec};

/// Up to this many nodes, every size is tried, since a bug may need an odd or an even number.
const SMALL_CLUSTER: usize = 5;

/// Runs with the same faults differ in length by about this much.
const JITTER: Duration = Duration::from_millis(500);

/// The clients of a suspect's first trial go on for this long after its fault. The rules then get their usual time.
const TAIL: Duration = Duration::from_secs(2);

/// A fault in the trace of the action that failed is evidence only if there were this many actions for each fault.
const ACTIONS_PER_FAULT: u64 = 5;

/// A trial may end at its first actions. Then this many times as many actions of runs in which the rule held will do.
const ELSEWHERE: u64 = 20;

/// Valid runs are then its control, if they had this share of the trial's operations. For a fault that was only near
/// the trace they replace up to two of its controls, with twice the share for each.
const CONTROL_SHARE: f64 = 0.5;

/// The least number of clients with which a race is sought.
const RACING_CLIENTS: usize = 4;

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
    /// The number of the first trial that goes on after a violation.
    keeps_going_from: Option<usize>,
    /// The short forms of the tests with one suspect, until a trial of theirs is clean.
    hastened: BTreeMap<Parts, Candidate>,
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
            parts.push(Part::Fault { need: need.clone(), phase: entry.phase, waits: entry.waits });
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
        parts.extend(actions.into_iter().map(Part::Action));
        if budget != Budget::Hunt {
            parts.extend(scale(&test));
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
        let experiments = Experiments::new(parts, &kept, guess.or(suggested).or(none), budget);
        // Only the final reads tell a lost write from a stale read.
        let keeps_going_from = (test.spec.keep_going || cause.may_be_stale).then_some(0);
        let active = Duration::try_from_secs_f64(cause.active_s).unwrap_or_default();
        let hastened = BTreeMap::new();
        let mut case = Case {
            symptom,
            experiments,
            names_all_faults,
            test,
            faults,
            kill,
            active,
            keeps_going_from,
            hastened,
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
                self.hastened.insert(alone, short);
            }
        }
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
        self.hastened.clear();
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

    /// The smallest test that has shown the violation.
    pub(super) fn smallest(&self) -> Candidate {
        self.candidate(&self.experiments.best)
    }

    /// The test with only these parts.
    fn candidate(&self, kept: &Parts) -> Candidate {
        // A control is as long as the test that has shown the violation, and has the same clients.
        let best = self.hastened.get(&self.experiments.best);
        let short = match *kept == self.experiments.with_faults(&[]) {
            true => best.map(|short| short.with_entries(|_, _| None)),
            false => self.hastened.get(kept).cloned(),
        };
        if let Some(mut short) = short.filter(|_| !self.is_burst(kept)) {
            short.spec.keep_going = self.keeps_going_from.is_some();
            return short;
        }
        let all = self.experiments.parts.iter().enumerate();
        let [has, lacks]: [Vec<&Part>; 2] = [true, false].map(|is_kept| {
            all.clone().filter(|(at, _)| kept.contains(at) == is_kept).map(|(_, part)| part).collect()
        });
        let mut test =
            self.test.with_timings(|at, faults| !lacks.contains(&&Part::Timing { nth: at, faults }));
        if self.names_all_faults || !self.faults.is_empty() {
            let kill = self.kill.filter(|_| self.experiments.is_weakened(kept));
            test = test.with_entries(|at, entry| {
                let weaker = kill.filter(|_| self.faults[at].1.is_more_than_a_kill());
                kept.contains(&at)
                    .then(|| weaker.map_or(entry.fault.clone(), |kill| entry.fault.with_kind(kill)))
            });
        }
        let size = |of: Size| {
            let steps = has.iter().filter_map(|part| match part {
                Part::Size(size, step) if *size == of => Some(*step),
                _ => None,
            });
            steps.max().unwrap_or(1).to_string()
        };
        let spec = &mut test.spec;
        // The recovery from a fault prolongs a run, and a bug may need nothing but that time.
        let is_fault = |part: &&Part| matches!(part, Part::Fault { .. });
        let jitter = if has.iter().any(is_fault) { JITTER } else { Duration::ZERO };
        if lacks.iter().any(is_fault) && self.active > spec.time_limit + jitter {
            spec.time_limit = Duration::from_secs((self.active + JITTER).as_secs() + 1);
        }
        spec.keep_going = self.keeps_going_from.is_some();
        if self.is_burst(kept) {
            (spec.rate, spec.time_limit, spec.keep_going) = (Some(0.0), self.bursts.length(), false);
            spec.concurrency = self.test.clients().max(RACING_CLIENTS).to_string();
        }
        for part in lacks {
            match part {
                Part::Option(lacking) => spec.options.retain(|option| option != lacking),
                Part::Pauses(lacking) => spec.pauses.retain(|item| !lacking.contains(item)),
                Part::Action(_) => {
                    let actions = has.iter().filter_map(|part| match part {
                        Part::Action(action) => Some(action.as_str()),
                        _ => None,
                    });
                    spec.actions = Some(actions.collect::<Vec<_>>().join(","));
                }
                Part::Size(lacking, _) => {
                    // The clients may have been given as a multiple of the nodes.
                    spec.concurrency = size(Size::Clients);
                    if *lacking == Size::Nodes {
                        spec.environment.nodes = Some(size(Size::Nodes));
                    }
                }
                Part::Keys => spec.ops_per_key = ONE_KEY,
                Part::Fault { .. } | Part::Loss | Part::Timing { .. } => {}
            }
        }
        test
    }

    /// Counts an overdue trial as a hit, if it would have the violation. [`learn`](Self::learn) has the last word.
    pub(super) fn learn_early(&mut self, trial: usize, run: &HuntRun, valid_ops: u64) {
        if !self.early.contains_key(&trial)
            && let Some(at) = self.symptom.position_in(&run.causes)
        {
            let mut checkpoint = self.experiments.checkpoint(trial);
            self.learn(trial, run, valid_ops);
            checkpoint.close(&self.experiments);
            let suspicion = self.suspicion(self.experiments.test(trial), &run.causes[at]);
            self.early.insert(trial, (suspicion, checkpoint));
        }
    }

    /// Whether each of the hits has a verdict.
    pub(super) fn is_confirmed(&self) -> bool {
        self.early.is_empty()
    }

    /// The weakest suspicion that a violation casts on the faults of a test.
    fn suspicion(&self, test: &Parts, cause: &Cause) -> Option<Suspicion> {
        let of_fault = |&at: &usize| {
            let seen = cause.calls.iter().filter(|seen| is_seen_as(&self.faults[at].0, seen));
            seen.filter_map(|seen| seen.suspicion).max()
        };
        test.range(..self.faults.len()).map(of_fault).min().flatten()
    }

    /// Learns from a trial that has ended. If its test is now the smallest, returns the index of its violation.
    /// `valid_ops` is the number of operations in runs without its symptom that had the same workload and options.
    pub(super) fn learn(&mut self, trial: usize, run: &HuntRun, valid_ops: u64) -> Option<usize> {
        if let Some((early, checkpoint)) = self.early.remove(&trial) {
            let test = self.experiments.test(trial);
            match self.symptom.position_in(&run.causes) {
                Some(at) if self.suspicion(test, &run.causes[at]) >= early => {
                    return (*test == self.experiments.best).then_some(at);
                }
                _ => self.experiments.retract(checkpoint),
            }
        }
        let is_burst = self.bursts.trials.contains(&trial);
        let control = self.experiments.with_faults(&[]);
        if !is_burst
            && *self.experiments.test(trial) == control
            && self.hastened.contains_key(&self.experiments.best)
        {
            // It keeps its short form if it becomes the smallest test.
            self.hastened.insert(control.clone(), self.candidate(&control));
        }
        let experiments = &mut self.experiments;
        if let Some(at) = self.symptom.position_in(&run.causes) {
            let mut test = experiments.test(trial).clone();
            if self.names_all_faults {
                test = reached(&self.faults, &test, &run.causes[at], |need| experiments.need_in(&test, need));
            }
            let calls = &run.causes[at].calls;
            let suspicion = self.suspicion(&test, &run.causes[at]);
            let experiments = &mut self.experiments;
            if run.ops.max(valid_ops / ELSEWHERE) >= ACTIONS_PER_FAULT * calls.len() as u64
                && let Some(suspicion) = suspicion
            {
                let replaceable = if suspicion == Suspicion::InTrace { 1 } else { 2 };
                experiments.traced = Some((test.clone(), suspicion));
                if suspicion == Suspicion::InTrace {
                    experiments.suspects_race &= experiments.is_established();
                }
                let controls = valid_ops as f64 / (CONTROL_SHARE * (replaceable as u64 * run.ops) as f64);
                experiments.assume_controls(replaceable.min(controls as usize));
            }
            experiments.suspects_race |= is_burst;
            // A rule names one failure, which may be clearer in this run than in the first.
            let has_several = test.range(..self.faults.len()).count() > 1;
            let suspects = if has_several { self.suspect(&run.causes[at], &test) } else { Vec::new() };
            let is_smallest = self.experiments.hit(trial, &test);
            self.hasten(suspects);
            return is_smallest.then_some(at);
        }
        if is_burst && !experiments.is_established() {
            experiments.suspects_race = self.bursts.miss(run.ops, experiments.best != control);
        }
        let is_whole = match run.outcome {
            // It was too short for a control.
            _ if is_burst && !experiments.suspects_race => false,
            Outcome::Invalid if is_burst => false,
            Outcome::Valid => true,
            // Another violation may have ended the trial early. The next ones go on after it.
            Outcome::Invalid => trial >= *self.keeps_going_from.get_or_insert(experiments.begun()),
            // Without one fault, the event for which another waits may never come.
            Outcome::Unknown => {
                let doubts_recovery = run.doubts.iter().any(|doubt| doubt.name.subject == Subject::Recovery);
                run.has_worked && !(self.tests_recovery && doubts_recovery)
            }
            Outcome::Error => false,
        };
        if experiments.rate().0 == 0 || *experiments.test(trial) != experiments.best {
            self.hastened.remove(experiments.test(trial));
        }
        experiments.miss(trial, if is_whole { Answer::Clean } else { Answer::Void });
        None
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
                Part::Fault { .. } | Part::Loss | Part::Size(..) | Part::Keys | Part::Timing { .. } => {}
            }
        }
    }
}

/// The parts that only `shrink` leaves out. The smallest sizes come first, and so are tried first.
fn scale(test: &Candidate) -> Vec<Part> {
    let steps = |size: Size, mut step: usize, below: fn(usize) -> usize| {
        let mut steps = Vec::new();
        while step > 1 {
            steps.insert(0, Part::Size(size, step));
            step = below(step);
        }
        steps
    };
    let mut parts = Vec::new();
    if Environment::of(&test.spec).is_ok_and(|environment| environment.is_local()) {
        let below = |nodes: usize| (nodes * 3 / 4).max(SMALL_CLUSTER).min(nodes - 1);
        parts.extend(steps(Size::Nodes, test.nodes(), below));
    }
    parts.extend(steps(Size::Clients, test.clients(), |clients| clients.div_ceil(2)));
    if test.spec.ops_per_key < ONE_KEY {
        parts.push(Part::Keys);
    }
    test.with_timings(|nth, faults| {
        parts.push(Part::Timing { nth, faults });
        true
    });
    parts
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

#[cfg(test)]
mod tests {
    use squall_results::CallFault;

    use super::*;
    use crate::chance::clean_runs_needed;

    /// The smallest test of a bug that shows in the tests for which `shows` holds, and the number of trials.
    fn reduced(schedule: &str, budget: Budget, shows: impl Fn(&Candidate) -> bool) -> (Candidate, usize) {
        let (squall, dir) = (Squall::new(), tempfile::tempdir().unwrap());
        let (store, path) = (Store::open(dir.path()), dir.path().join("trial.toml"));
        let spec = TestSpec::from_flags("--nodes 5 -c 2n -o design=raft".split(' ')).unwrap();
        let options = &spec.options.clone();
        let cause = &Cause { earlier: ["kill", "pause"].map(Need::named).into(), ..Cause::default() };
        let origin =
            Origin { test: Candidate::with_schedule(spec, schedule).unwrap(), cause, guess: None, options };
        let mut case = Case::open(origin, Symptom::of(cause), budget, &squall, &store).unwrap();
        while let Some(trial) = case.begin(|_| None, |_| path.clone(), &squall, &store).unwrap() {
            let (outcome, causes) = if shows(&trial.test) {
                (Outcome::Invalid, vec![cause.clone()])
            } else {
                (Outcome::Valid, vec![])
            };
            case.learn(trial.nth, &HuntRun { outcome, causes, ..HuntRun::default() }, 0);
        }
        (case.smallest(), case.experiments.begun())
    }

    #[test]
    fn shrink_also_reduces_nodes_clients_keys_and_timing_and_a_hunt_does_not() {
        let step = |fault| format!("{{ fault = '{fault}', for = '1s', every = '2s', times = 3 }}");
        let schedule = format!(
            "phase = [{{ for = '1s' }}, {{ for = '9s', step = [{}, {}] }}]",
            step("pause"),
            step("kill@n3")
        );
        let shows = |test: &Candidate| test.faults().contains(&"kill@n3".to_owned()) && test.clients() > 1;
        let [(hunted, trials), (shrunk, _)] =
            [Budget::Hunt, Budget::Shrink].map(|budget| reduced(&schedule, budget, shows));
        assert_eq!((hunted.faults().len(), hunted.nodes(), hunted.clients()), (1, 5, 10));
        assert!(trials <= 12 && hunted.schedule_text().contains("times"), "{trials} trials");
        // The fault names the third node, so no smaller cluster can be run.
        assert_eq!((shrunk.nodes(), shrunk.clients(), shrunk.keys().as_str()), (3, 2, "one"));
        assert!(shrunk.spec.options.is_empty());
        let once = "phase = [{ for = '9s', step = [{ fault = 'kill@n3', for = '1s' }] }]";
        assert_eq!(
            shrunk.schedule_text(),
            Candidate::with_schedule(shrunk.spec.clone(), once).unwrap().schedule_text()
        );
    }

    /// The case of a test with one kill and 5 operations per second, and a function that begins its next trial.
    fn suspected_race(cause: &Cause) -> (Case, impl Fn(&mut Case) -> Option<Begun>) {
        let (squall, dir) = (Squall::new(), tempfile::tempdir().unwrap());
        let (store, spec) = (Store::open(dir.path()), TestSpec::from_flags(["--rate", "5"]).unwrap());
        let test = Candidate::with_schedule(spec, "step = [{ fault = 'kill', for = '1s' }]").unwrap();
        let origin = Origin { test, cause, guess: None, options: &[] };
        let mut case = Case::open(origin, Symptom::of(cause), Budget::Hunt, &squall, &store).unwrap();
        case.suspect_race(0);
        (case, move |case: &mut Case| {
            case.begin(|_| None, |_| dir.path().join("trial.toml"), &squall, &store).unwrap()
        })
    }

    #[test]
    fn a_suspected_race_is_tried_under_full_load_once_and_that_is_no_control() {
        for is_race in [true, false] {
            let cause = &Cause { earlier: vec![Need::named("kill")], ..Cause::default() };
            let (mut case, begin) = suspected_race(cause);
            let mut calm = Vec::new();
            while !case.experiments.is_established() {
                let is_burst = case.is_burst_next();
                let Begun { nth, test, .. } = begin(&mut case).unwrap();
                assert_eq!(is_burst, test.spec.rate == Some(0.0));
                let has_faults = !test.entries().is_empty();
                calm.extend(test.spec.rate.filter(|_| !has_faults));
                let causes = Vec::from_iter((is_race || has_faults).then(|| cause.clone()));
                case.learn(nth, &HuntRun { outcome: Outcome::Valid, causes, ..HuntRun::default() }, 0);
            }
            let controls = if is_race { 0 } else { clean_runs_needed(3, 3) };
            assert_eq!(calm, [vec![0.0], vec![5.0; controls]].concat());
            assert_eq!(case.smallest().spec.rate == Some(0.0), is_race);
        }
    }

    #[test]
    fn a_violation_without_faults_is_tried_under_full_load_several_times_and_then_at_its_own_rate() {
        let cause = &Cause::default();
        let (mut case, begin) = suspected_race(cause);
        case.experiments.demand_hit();
        let rates = [(); 6].map(|()| {
            let Begun { nth, test, .. } = begin(&mut case).unwrap();
            case.learn(nth, &HuntRun { outcome: Outcome::Valid, ..HuntRun::default() }, 0);
            test.spec.rate.unwrap()
        });
        assert_eq!(rates, [0.0, 0.0, 0.0, 0.0, 5.0, 5.0]);
    }

    #[test]
    fn a_trial_under_full_load_that_made_few_operations_is_repeated_once_for_longer() {
        for (ops, expected) in [(100, vec![2]), (80, vec![2, 6]), (0, vec![2, 8])] {
            let cause = &Cause { earlier: vec![Need::named("kill")], ..Cause::default() };
            let (mut case, begin) = suspected_race(cause);
            case.suspect_race(200);
            let seconds = std::iter::from_fn(|| {
                let Begun { nth, test, .. } = begin(&mut case)?;
                case.learn(nth, &HuntRun { outcome: Outcome::Valid, ops, ..HuntRun::default() }, 0);
                (test.spec.rate == Some(0.0)).then_some(test.spec.time_limit.as_secs())
            });
            assert_eq!(Vec::from_iter(seconds), expected);
        }
    }

    #[test]
    fn faults_at_calls_that_a_run_did_not_reach_are_dropped_without_a_trial() {
        let faults = ["call:error@a>b GET", "partition:a>b", "call:error@a>b PUT", "call:kill-after@a>b PUT"];
        let faults = faults.map(|fault| (Mention::of(fault.into()), need_of(&fault.into())));
        let mut call = CallFault::default();
        (call.act, call.call) = ("error".into(), "a>b PUT /x".into());
        let cause = Cause { earlier: vec![Need::named("network")], calls: vec![call], ..Cause::default() };
        assert_eq!(reached(&faults, &(0..4).collect(), &cause, Need::clone), [1, 2].into());
    }
}
