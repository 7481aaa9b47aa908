//! Establishes the cause of a violation by *trials*: runs that repeat its test, whole or with parts left out.
//!
//! `experiments` is the reducer, and a `case` applies it to a test. `opening` decides which of a hunt's violations are
//! examined, and `turns` whose trial is next. `silences` begins trials before there is a violation. `shrink` examines
//! one with a larger budget, and `series` only repeats a test.

mod bursts;
mod case;
mod experiments;
mod moment;
mod opening;
mod sequels;
mod series;
mod shrink;
mod silences;
mod suspicion;
mod turns;
mod warm;

use std::collections::{BTreeMap, HashMap};
use std::path::PathBuf;
use std::rc::Rc;

use anyhow::Result;
use rand::Rng as _;
use rand_chacha::ChaCha8Rng;
use squall_checkers::Valid;
use squall_checkers::history::{RuleTotals, Standing};
use squall_results::hunt::{Cause, Header, Hunt, HuntRun, HuntWriter, Inquiry, Outcome, Sighting};
use squall_results::{Run, Store, seed_hex};

use self::case::{Case, Variation};
use self::experiments::Parts;
use self::sequels::Sequel;
pub(crate) use self::series::{Series, Until, series};
pub(crate) use self::shrink::Shrink;
use self::silences::Silence;
pub(super) use self::turns::Urgency;
pub(crate) use self::warm::EarlierLoad;
use super::candidate::Candidate;
use super::space::Space;
use crate::runner::{ChildRun, Terms};
use crate::signals::Stop;
use crate::{Squall, TestSpec};

/// The workload, the options and the actions of a test.
type Work = (Option<String>, Vec<String>, Option<String>);

fn work(spec: &TestSpec) -> Work {
    (spec.workload.clone(), spec.options.clone(), spec.actions.clone())
}

/// The question that a trial is to answer.
#[derive(Clone, Copy)]
enum Question {
    /// The index of a case, and the trial's number there.
    Case(usize, usize),
    /// The index of a sequel.
    Sequel(usize),
    /// The index of a silent connection.
    Silence(usize),
}

/// A trial under way.
pub(super) struct Trial {
    of: Question,
    /// Its test, if the other cases of its case's run can learn from it.
    shared: Option<Box<Variation>>,
    /// Tells it from the other runs with its seed.
    pub(super) name: String,
    /// The file for its schedule.
    pub(super) schedule: PathBuf,
    pub(super) terms: Terms,
}

/// The reason for a case.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Basis {
    /// A run has the violation. This is the index of the case's record in the hunt's header.
    Record(usize),
    /// The run with this number is overdue.
    Suspicion(usize),
    /// That run has ended without the violation.
    Cleared,
}

/// A case, and its place in the hunt.
struct Examined {
    case: Case,
    basis: Basis,
    /// The id of the run whose test its trials vary.
    origin: String,
    /// Stops its trials.
    stop: Rc<Stop>,
    /// The ids of this session's trials that have ended.
    ended: Vec<String>,
    /// How many of them name their origin in their folders.
    labelled: usize,
    /// The latest violation of each test that has shown it.
    sightings: BTreeMap<Parts, Sighting>,
    cause: Cause,
    /// The record before the first trial of this session.
    earlier: Inquiry,
    /// The run with the violation, if it took over a stack whose earlier load the trials do not have.
    warm_run: Option<Run>,
    is_known: bool,
    /// Whether it tries one of the [leads](Cause::leads) of a violation.
    is_lead: bool,
    is_done: bool,
}

impl Examined {
    /// The number of trials that have begun.
    fn trials(&self) -> usize {
        self.earlier.trials + self.case.experiments.made()
    }

    fn record<'h>(&self, hunt: &'h Hunt) -> Option<&'h Inquiry> {
        match self.basis {
            Basis::Record(at) => Some(&hunt.header.inquiries[at]),
            Basis::Suspicion(_) | Basis::Cleared => None,
        }
    }

    fn first_record(&self, origin: Sighting) -> Inquiry {
        Inquiry { smallest: origin.clone(), origin, ..self.earlier.clone() }
    }

    /// Whether nothing that is known of it can still be taken back.
    fn has_verdicts(&self) -> bool {
        matches!(self.basis, Basis::Record(_)) && self.case.is_confirmed()
    }

    /// Whether it learns from any trials that were not made for it. A lead is there to try one fault.
    fn takes_trials(&self) -> bool {
        !self.is_done && self.basis != Basis::Cleared && !self.is_lead
    }

    /// The latest violation of its smallest test, once a trial has shown one.
    fn smallest(&self) -> Option<&Sighting> {
        self.sightings.get(&self.case.experiments.best)
    }

    fn describe(&self, record: &mut Inquiry) {
        record.trials = self.earlier.trials + self.ended.len();
        if !self.case.is_confirmed() {
            return;
        }
        if let Some(smallest) = self.smallest() {
            record.smallest.clone_from(smallest);
        }
        self.case.describe(record);
        if record.hits == 0 {
            (record.hits, record.runs) = (self.earlier.hits, self.earlier.runs + record.runs);
        }
    }
}

/// The violations that this session of a hunt examines.
pub(super) struct Cases<'a> {
    squall: &'a Squall,
    store: &'a Store,
    /// The most trials on one violation.
    trials_max: usize,
    /// Whether further runs of a finding are examined, to see if they have another cause.
    splits: bool,
    /// The options that the hunt varies.
    options: Vec<String>,
    /// Whether the hunt chooses the load.
    pub(super) chooses_load: bool,
    cases: Vec<Examined>,
    sequels: Vec<Sequel>,
    silences: Vec<Silence>,
    /// The number of operations in valid runs, and for each rule in the whole runs that broke only others.
    valid_ops: HashMap<(Work, Option<String>), u64>,
    /// The violations whose runs cannot be repeated.
    failed: Vec<Sighting>,
}

impl<'a> Cases<'a> {
    pub(super) fn new(
        squall: &'a Squall,
        store: &'a Store,
        trials_max: usize,
        splits: bool,
        options: Vec<String>,
    ) -> Cases<'a> {
        let (chooses_load, cases, sequels, silences, valid_ops, failed) = Default::default();
        Cases {
            squall,
            store,
            trials_max,
            splits,
            options,
            chooses_load,
            cases,
            sequels,
            silences,
            valid_ops,
            failed,
        }
    }

    /// Takes up the findings whose cause another hunt has left open.
    pub(super) fn follow(&mut self, previous: &Hunt, space: &Space<'_>) {
        if self.trials_max > 0 {
            self.sequels = Sequel::all(previous, space);
        }
    }

    /// Begins a run of a sequel, if it can still be run.
    fn begin_sequel(&mut self, at: usize, hunt: &Hunt) -> Result<Option<(Trial, TestSpec)>> {
        let suffix = format!("earlier.{at}.{}", self.sequels[at].begun);
        self.sequels[at].begun += 1;
        self.sequels[at].is_taken = true;
        self.trial_of(&self.sequels[at].test, Question::Sequel(at), &suffix, hunt)
    }

    /// A trial that belongs to no case, if its test can be run. Its name ends in `suffix`.
    fn trial_of(
        &self,
        test: &Candidate,
        of: Question,
        suffix: &str,
        hunt: &Hunt,
    ) -> Result<Option<(Trial, TestSpec)>> {
        let seed = test.spec.seed.unwrap_or_default();
        let name = format!("{}-{suffix}", seed_hex(seed));
        let schedule = hunt.schedules_dir().join(format!("{name}.toml"));
        std::fs::create_dir_all(hunt.schedules_dir())?;
        let spec = test.prepare(seed, &schedule, self.squall, self.store)?;
        Ok(spec.map(|spec| (Trial { of, shared: None, name, schedule, terms: Terms::default() }, spec)))
    }

    /// Notes the operations of a run that can serve as a control.
    pub(super) fn remember(&mut self, run: &HuntRun, child: &ChildRun) {
        let mut count = |rule| *self.valid_ops.entry((work(&child.spec), rule)).or_default() += run.ops;
        if run.is_clean() {
            count(None);
        }
        let is_whole = child.spec.keep_going && run.causes.iter().all(|it| it.signature.rule().is_some());
        let rules =
            child.verdict(Valid::False).filter(|_| is_whole).into_iter().flat_map(RuleTotals::in_verdict);
        rules.filter(|it| it.standing() == Standing::Held).for_each(|it| count(Some(it.rule.name)));
    }

    /// The next trial, if one is due that has at least this urgency.
    ///
    /// # Errors
    /// Its schedule cannot be written.
    pub(super) fn next(
        &mut self,
        needed: Urgency,
        stored: &HuntWriter,
        rng: &mut ChaCha8Rng,
    ) -> Result<Option<(Trial, TestSpec)>> {
        while let Some((_, question)) = self.most_urgent(stored).filter(|(urgency, _)| *urgency <= needed) {
            let begun = match question {
                Question::Case(at, _) => self.begin_trial(at, &stored.hunt, rng)?,
                Question::Sequel(at) => self.begin_sequel(at, &stored.hunt)?,
                Question::Silence(at) => self.begin_silence(at, &stored.hunt)?,
            };
            if begun.is_some() {
                return Ok(begun);
            }
        }
        Ok(None)
    }

    /// Begins the next trial of a case, if any of those that are due can be run.
    fn begin_trial(
        &mut self,
        at: usize,
        hunt: &Hunt,
        rng: &mut ChaCha8Rng,
    ) -> Result<Option<(Trial, TestSpec)>> {
        let examined = &mut self.cases[at];
        let suffix = format!("{}.{}.{}", hunt.header.resumed, at, examined.trials());
        let name = |seed: u64| format!("{}-{suffix}", seed_hex(seed));
        let schedule = |seed: u64| hunt.schedules_dir().join(format!("{}.toml", name(seed)));
        let is_deterministic = examined.case.spec().deterministic;
        let seed = |is_repeated: bool| (is_repeated && is_deterministic).then(|| rng.random::<u32>().into());
        std::fs::create_dir_all(hunt.schedules_dir())?;
        let Some(begun) = examined.case.begin(seed, schedule, self.squall, self.store)? else {
            return Ok(None);
        };
        let seed = begun.test.spec.seed.unwrap_or_default();
        let mut terms = Terms { stop: examined.stop.clone(), ..examined.case.terms() };
        // The rules show which violations follow from a failed recovery.
        terms.tests_recovery &= hunt.header.rules.is_empty();
        let shared = examined.case.variation(begun.nth).filter(|_| !terms.tests_recovery).map(Box::new);
        let of = Question::Case(at, begun.nth);
        Ok(Some((Trial { of, shared, name: name(seed), schedule: schedule(seed), terms }, begun.test.spec)))
    }

    /// Learns from a trial that has ended, and updates the records of its violations. Returns whether it counts as a
    /// run.
    pub(super) fn learn(&mut self, trial: &Trial, run: &HuntRun, header: &mut Header) -> bool {
        let (owner, nth) = match trial.of {
            Question::Case(owner, nth) => (owner, nth),
            Question::Sequel(at) => {
                self.sequels[at].is_taken = run.outcome == Outcome::Invalid;
                return true;
            }
            Question::Silence(at) => {
                self.silences[at].end(Some(run));
                return true;
            }
        };
        let mut takers = vec![(owner, nth)];
        if let Some(variation) = &trial.shared {
            let (origin, cause) = (self.cases[owner].origin.clone(), self.cases[owner].cause.clone());
            for (at, other) in self.cases.iter_mut().enumerate() {
                // Cases with one symptom are there to tell its bugs apart.
                if other.origin == origin && other.takes_trials() && !other.case.symptom.is_shown_by(&cause) {
                    takers.extend(other.case.adopt(variation, run).map(|nth| (at, nth)));
                }
            }
        }
        self.answer(&takers, run, header);
        !self.cases[owner].case.is_unfair(nth, run)
    }

    /// Notes that a trial was stopped before its verdict.
    pub(super) fn abandon(&mut self, trial: &Trial, header: &mut Header) {
        match trial.of {
            Question::Case(at, nth) => {
                self.cases[at].case.withdraw(nth);
                // Taking back an overdue hit also takes back conclusions, which the record may have from earlier ones.
                if self.cases[at].case.experiments.is_established() {
                    self.update_record(at, header);
                }
            }
            Question::Sequel(at) => self.sequels[at].is_taken = false,
            Question::Silence(at) => self.silences[at].end(None),
        }
    }

    /// Gives the run of a trial to these cases, each with its number for that trial.
    fn answer(&mut self, takers: &[(usize, usize)], run: &HuntRun, header: &mut Header) {
        for &(case, nth) in takers {
            let valid_ops = self.valid_ops(&self.cases[case]);
            let examined = &mut self.cases[case];
            examined.case.learn(nth, run, valid_ops);
            if let Some(cause) = examined.case.hit_in(run) {
                let test = examined.case.experiments.test(nth).clone();
                examined.sightings.insert(test, Sighting { run: run.id.clone(), cause });
            }
            examined.ended.push(run.id.clone());
        }
        for &(case, _) in takers {
            self.update_record(case, header);
        }
    }

    /// The number of operations in the runs that had the workload of a case, and not its symptom.
    fn valid_ops(&self, examined: &Examined) -> u64 {
        let rule = examined.cause.signature.rule().map(|name| Some(name.to_owned()));
        let rules = rule.into_iter().chain([None]);
        rules.filter_map(|rule| self.valid_ops.get(&(work(examined.case.spec()), rule))).sum()
    }

    fn update_record(&mut self, case: usize, header: &mut Header) {
        let Basis::Record(at) = self.cases[case].basis else { return };
        self.cases[case].add_load();
        let is_done = !self.is_active(&self.cases[case]);
        let (examined, record) = (&mut self.cases[case], &mut header.inquiries[at]);
        examined.describe(record);
        (record.is_done, examined.is_done) = (is_done, is_done);
        for id in &examined.ended[examined.labelled..] {
            let folder = Run::at(self.store.dir().join(id));
            if let Ok(mut config) = folder.config() {
                config.set_trial_of(&record.origin.run);
                // It only groups the runs in lists.
                let _ = folder.write_config(&config);
            }
        }
        examined.labelled = examined.ended.len();
    }
}
