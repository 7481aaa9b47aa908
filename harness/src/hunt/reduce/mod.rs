//! Establishes the cause of a violation by *trials*: runs that repeat its test, whole or with parts left out.
//!
//! `experiments` is the reducer, and a `case` applies it to a test. This file decides which of a hunt's violations are
//! examined, and whose trial is next. `shrink` examines one with a larger budget, and `series` only repeats a test.

mod bursts;
mod case;
mod experiments;
mod moment;
mod sequels;
mod series;
mod shrink;
mod suspicion;
mod warm;

use std::collections::{BTreeMap, HashMap};
use std::path::PathBuf;
use std::rc::Rc;

use anyhow::Result;
use rand::Rng as _;
use rand_chacha::ChaCha8Rng;
use squall_checkers::Valid;
use squall_checkers::history::pauses::Choice;
use squall_checkers::history::{RuleKind, RuleTotals, Standing};
use squall_results::hunt::{
    Cause, Finding, Header, Hunt, HuntRun, HuntWriter, Inquiry, Need, Outcome, Sighting, Status, Symptom,
};
use squall_results::{Run, Store, seed_hex};

use self::case::{Case, Origin};
use self::experiments::{Budget, Part, Parts};
use self::sequels::Sequel;
pub(crate) use self::series::{Series, Until, series};
pub(crate) use self::shrink::Shrink;
pub(crate) use self::warm::EarlierLoad;
use super::candidate::Candidate;
use super::space::Space;
use super::tally::Tally;
use crate::runner::{ChildRun, Terms};
use crate::signals::Stop;
use crate::{Squall, TestSpec};

/// The most violations that are examined of a finding whose cause stays open.
const OPEN_MAX: usize = 3;

/// The same for any finding. Those after the first mostly confirm it within a few trials.
const EXAMINED_MAX: usize = 8;

/// The most [leads](Cause::leads) that are tried for one symptom.
const LEADS_MAX: usize = 6;

/// A violation gets this many trials in a row before another has its turn. They suffice for a simple bug.
const TURN: usize = 6;

/// This many trials on a violation with a fault in its trace, or on a suspected race, come before all others.
const QUICK: usize = 3;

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
}

/// A trial under way.
pub(super) struct Trial {
    of: Question,
    /// Tells it from the other runs with its seed.
    pub(super) name: String,
    /// The file for its schedule.
    pub(super) schedule: PathBuf,
    pub(super) terms: Terms,
}

/// A violation, with its run and that run's test. Without the test, the run's folder supplies it.
#[derive(Clone, Copy)]
struct Violation<'a> {
    run: &'a HuntRun,
    cause: &'a Cause,
    spec: Option<&'a TestSpec>,
}

impl<'a> Violation<'a> {
    fn sighted(
        seen: &Sighting,
        hunt: &'a Hunt,
        specs: &'a BTreeMap<String, TestSpec>,
    ) -> Option<Violation<'a>> {
        let (run, cause) = hunt.sighted(seen)?;
        Some(Violation { run, cause, spec: specs.get(&run.id) })
    }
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
        self.earlier.trials + self.case.experiments.begun()
    }

    /// A trace mostly settles its case in a trial or two, and so does full load if the cause is a race.
    fn is_quick(&self) -> bool {
        self.trials() < QUICK
            && !self.case.experiments.is_established()
            && (self.cause.is_traced() || self.case.is_burst_next())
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

    fn describe(&self, record: &mut Inquiry) {
        record.trials = self.earlier.trials + self.ended.len();
        if !self.case.is_confirmed() {
            return;
        }
        if let Some(smallest) = self.sightings.get(&self.case.experiments.best) {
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
        let (chooses_load, cases, sequels, valid_ops, failed) = Default::default();
        Cases { squall, store, trials_max, splits, options, chooses_load, cases, sequels, valid_ops, failed }
    }

    /// Continues the trials that an earlier session left unfinished, each from its smallest test.
    pub(super) fn resume(&mut self, hunt: &Hunt) {
        let open = hunt.header.inquiries.iter().enumerate();
        for (at, record) in open.filter(|(_, record)| !record.is_done && !record.is_established) {
            let Some((run, cause)) = hunt.sighted(&record.smallest) else { continue };
            let case = self.case(hunt, Violation { run, cause, spec: None }, None, None, Basis::Record(at));
            self.cases.extend(case.map(|case| Examined { earlier: record.clone(), ..case }));
        }
    }

    /// Takes up the findings whose cause another hunt has left open.
    pub(super) fn follow(&mut self, previous: &Hunt, space: &Space<'_>) {
        if self.trials_max > 0 {
            self.sequels = Sequel::all(previous, space);
        }
    }

    /// The next run of a sequel, if one is due and can still be run.
    fn next_sequel(&mut self, hunt: &Hunt) -> Result<Option<(Trial, TestSpec)>> {
        for (at, sequel) in self.sequels.iter_mut().enumerate().filter(|(_, it)| it.is_due()) {
            let seed = sequel.test.spec.seed.unwrap_or_default();
            let name = format!("{}-earlier.{at}.{}", seed_hex(seed), sequel.begun);
            let schedule = hunt.schedules_dir().join(format!("{name}.toml"));
            std::fs::create_dir_all(hunt.schedules_dir())?;
            sequel.begun += 1;
            sequel.is_taken = true;
            if let Some(spec) = sequel.test.prepare(seed, &schedule, self.squall, self.store)? {
                let trial = Trial { of: Question::Sequel(at), name, schedule, terms: Terms::default() };
                return Ok(Some((trial, spec)));
            }
        }
        Ok(None)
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

    /// Begins to examine a violation of each finding that needs it.
    pub(super) fn open(&mut self, Tally { stored, specs, .. }: &mut Tally) {
        let (before, has_trials) = (self.cases.len(), self.trials_max > 0);
        for finding in stored.findings.iter().filter(|_| has_trials) {
            let (hunt, without_leads) = (&mut stored.hunt, self.cases.len());
            while let Some((origin, lead)) = self.untried_lead(finding, hunt) {
                self.examine(finding, hunt, specs, origin, Some(&lead), None);
            }
            let Some(origin) = self.unexamined(finding, hunt).filter(|_| self.cases.len() == without_leads)
            else {
                continue;
            };
            let classes = |needs: Vec<Need>| {
                needs
                    .iter()
                    .map(|need| if need.only_delays() { Need::named(need.class()) } else { need.clone() })
                    .collect()
            };
            let guess = finding.is_established.then(|| classes(Need::essential(&finding.needs(hunt))));
            self.examine(finding, hunt, specs, origin, None, guess);
        }
        if self.cases.len() > before {
            stored.findings = stored.hunt.findings();
        }
    }

    fn examine(
        &mut self,
        finding: &Finding,
        hunt: &mut Hunt,
        specs: &BTreeMap<String, TestSpec>,
        origin: Sighting,
        lead: Option<&Cause>,
        guess: Option<Vec<Need>>,
    ) {
        let basis = Basis::Record(hunt.header.inquiries.len());
        let violation = Violation::sighted(&origin, hunt, specs);
        match violation.and_then(|violation| self.case(hunt, violation, lead, guess, basis)) {
            Some(case) => {
                hunt.header.inquiries.push(case.first_record(origin));
                self.cases
                    .push(Examined { is_known: finding.status != Status::New && lead.is_none(), ..case });
            }
            None => self.failed.push(origin),
        }
    }

    /// A fault in a run of an established finding that points to a mistake which no trial has covered. Several bugs can
    /// break a rule in one run, and the trials of that run come down to only one of them. Likewise, a known finding
    /// takes each run that had a fault at its call, whatever else went wrong there.
    fn untried_lead(&self, finding: &Finding, hunt: &Hunt) -> Option<(Sighting, Cause)> {
        let is_known = finding.status == Status::Known;
        let may_hide = match is_known {
            true => !finding.signature.point.is_empty(),
            false => self.splits && finding.is_established && !finding.needs(hunt).is_empty(),
        };
        if !may_hide {
            return None;
        }
        let all_leads =
            finding.runs(hunt).into_iter().filter(|_| is_known).flat_map(|(_, cause)| cause.leads());
        let is_accepted =
            |lead: &Cause| hunt.header.known.iter().any(|known| known.signature().matches(lead));
        let accepted = Vec::from_iter(all_leads.filter(is_accepted));
        let established = hunt.header.inquiries.iter().filter(|record| record.is_established);
        let established = established.filter_map(|record| Some(hunt.sighted(&record.smallest)?.1));
        let leads = self.cases.iter().filter(|it| it.is_lead).map(|it| &it.cause);
        let open = self.cases.iter().filter(|it| {
            let is_settled = it.record(hunt).is_some_and(|record| record.is_established);
            !it.is_done && !is_settled && it.basis != Basis::Cleared
        });
        let examined = established.chain(leads.clone()).chain(open.map(|it| &it.cause));
        let covered = Vec::from_iter(examined.chain(&accepted));
        let is_new = |lead: &Cause| {
            let is_alike = |other: &&Cause| other.signature == lead.signature;
            leads.clone().filter(is_alike).count() < LEADS_MAX
                && !is_accepted(lead)
                && covered.iter().copied().filter(is_alike).all(|other| lead.is_traced_apart_from(other))
        };
        let runs = finding.sightings(hunt).zip(finding.runs(hunt));
        runs.filter(|(seen, (run, _))| !run.trial && !self.failed.contains(seen) && hunt.kept(run).is_some())
            .find_map(|(seen, (_, cause))| {
                let is_variant =
                    |lead: &Cause| is_known && cause.has_like_fault_at(&finding.signature.point, lead);
                Some((seen, cause.leads().find(|lead| is_new(lead) && !is_variant(lead))?))
            })
    }

    fn case(
        &self,
        hunt: &Hunt,
        Violation { run, cause, spec }: Violation<'_>,
        lead: Option<&Cause>,
        guess: Option<Vec<Need>>,
        basis: Basis,
    ) -> Option<Examined> {
        // An older version did not record which faults came before a violation.
        if cause.operations.is_empty() && cause.earlier.is_empty() && run.faults > 0 {
            return None;
        }
        let folder = hunt.kept(run)?;
        let config = folder.config().ok()?;
        let stored = TestSpec::of_run(&config)?;
        let mut spec = TestSpec { actions: stored.actions.clone(), ..spec.cloned().unwrap_or(stored) };
        let ends_run = |cause: &Cause| {
            let mut rules = hunt.header.rules.iter().map(|it| &it.totals.rule);
            rules.any(|it| Some(&*it.name) == cause.signature.rule() && it.kind != RuleKind::Eventually)
        };
        // If nothing else can end a trial first, it need not go on after this rule is broken.
        spec.keep_going &= !run.causes.iter().filter(|it| ends_run(it)).eq([cause]);
        // With only these points, each is paused at far more often.
        let log = Choice::follow_syncs(&spec.pauses).then(|| folder.pauses());
        let suspects = log.and_then(|log| moment::last_paused_commits(&log, &folder, cause));
        if let Some(points) = &suspects {
            spec.pause_only_at(points);
        }
        let test = Candidate::with_schedule(spec, &config.schedule).ok()?;
        let cause = lead.unwrap_or(cause);
        let origin = Origin { test, cause, guess, options: &self.options };
        let mut case = Case::open(origin, Symptom::of(cause), Budget::Hunt, self.squall, self.store).ok()?;
        let was_warm = config.earlier_faults().is_some();
        if self.chooses_load && ends_run(cause) && (was_warm || !cause.calls.is_empty()) {
            case.suspect_race(run.ops);
        }
        if was_warm || suspects.is_some() || lead.is_some() {
            case.experiments.demand_hit();
        }
        let mut earlier = Inquiry::default();
        case.describe(&mut earlier);
        case.names_all_faults.then(|| Examined {
            case,
            basis,
            stop: Rc::default(),
            ended: Vec::new(),
            labelled: 0,
            sightings: BTreeMap::new(),
            cause: cause.clone(),
            earlier,
            warm_run: (was_warm && lead.is_none()).then_some(folder),
            is_known: false,
            is_lead: lead.is_some(),
            is_done: false,
        })
    }

    /// The violation of a finding to examine next, if one is due.
    fn unexamined(&self, finding: &Finding, hunt: &Hunt) -> Option<Sighting> {
        let earlier: Vec<_> = finding.inquiries(hunt).collect();
        let most = match finding.is_established {
            _ if !self.splits || finding.status != Status::New => 1,
            // A log line identifies its defect.
            true if !finding.signature.log.is_empty() => 1,
            true => EXAMINED_MAX,
            false => OPEN_MAX,
        };
        let is_open = |case: &Examined| {
            case.record(hunt).is_some_and(|record| earlier.contains(&record) && !record.is_established)
                && self.is_active(case)
        };
        if earlier.len() >= most {
            return None;
        }
        let must_wait = self.cases.iter().any(is_open);
        let origins: Vec<_> = earlier.iter().filter_map(|record| hunt.sighted(&record.origin)).collect();
        let smallest: Vec<_> = earlier.iter().filter_map(|record| hunt.sighted(&record.smallest)).collect();
        let (needs, runs) = (finding.needs(hunt), finding.runs(hunt));
        // A trial has other faults than its origin, so the same violation may get another guess, and another finding.
        let is_under_examination = |cause: &Cause| {
            self.cases.iter().any(|it| it.case.symptom.is_shown_by(cause) && self.is_active(it))
        };
        let is_worth = |run: &HuntRun, cause: &Cause| match finding.status {
            _ if must_wait && !origins.iter().all(|(_, other)| cause.is_traced_apart_from(other)) => false,
            // A known finding is examined only to learn how to avoid it.
            Status::Known | Status::Untested | Status::Gone => cause.earlier.is_empty() && runs.len() > 1,
            Status::New if earlier.is_empty() => !(run.trial && is_under_examination(cause)),
            Status::New if run.trial => false,
            Status::New if !finding.is_established => true,
            Status::New if !smallest.iter().any(|(_, examined)| cause.has_place_of(examined)) => true,
            Status::New => {
                let is_like = |(other, first): &(&HuntRun, &Cause)| {
                    other.workload == run.workload && first.guess() == cause.guess()
                };
                let has_more = Need::essential(&cause.earlier).iter().any(|need| !needs.contains(need));
                has_more && cause.calls.is_empty() && !origins.iter().any(is_like)
            }
        };
        let left = finding.sightings(hunt).zip(&runs).filter(|(seen, (run, cause))| {
            let is_taken = self.failed.contains(seen)
                || hunt.header.inquiries.iter().any(|record| record.origin == *seen);
            !is_taken && is_worth(run, cause) && hunt.kept(run).is_some()
        });
        let is_known_workload =
            |run: &HuntRun| origins.iter().any(|(other, _)| other.workload == run.workload);
        left.min_by_key(|(_, (run, cause))| {
            (is_known_workload(run), !cause.is_traced(), cause.chief_suspects().count(), cause.earlier.len())
        })
        .map(|(seen, _)| seen)
    }

    /// Whether a case wants another trial. It wants none once it has come down to faults that are established for its
    /// symptom, unless both are injected at crash points, which may differ.
    fn is_due(&self, examined: &Examined) -> bool {
        let own = &examined.case.experiments;
        let confirms = |Examined { cause, case: Case { experiments: other, .. }, .. }: &Examined| {
            other.is_established()
                && examined.case.symptom.is_shown_by(cause)
                && other.essential() == own.essential()
                && other.needed().all(|part| !matches!(part, Part::Action(_)) || own.has(part))
                && !(other.waits() && own.waits())
        };
        // Of two established cases, only the earlier one goes on.
        let others = self.cases.iter().take_while(|it| !own.is_established() || !std::ptr::eq(*it, examined));
        let mut others = others.filter(|it| it.has_verdicts());
        let mut is_confirmed = || own.rate().0 > 0 && others.any(confirms);
        // Further trials would tell how to avoid a rule that breaks without faults, but this hunt stops at it.
        let is_plain =
            || examined.cause.signature.rule().is_some() && own.is_established() && own.needs().is_empty();
        (self.splits || examined.is_known || !is_plain())
            && !examined.is_done
            && examined.basis != Basis::Cleared
            // A lead is dropped unless its first trial shows the violation.
            && (!examined.is_lead || own.begun() == 0 || own.rate().0 > 0)
            && examined.trials() < self.trials_max
            && !examined.lacks_load()
            && !is_confirmed()
            && own.next().is_some()
    }

    /// Whether a trial is due that is likely to settle its case.
    pub(super) fn has_quick_trial(&self) -> bool {
        self.cases.iter().any(|case| case.is_quick() && self.is_due(case))
    }

    /// Whether a trial is due or under way.
    pub(super) fn is_busy(&self) -> bool {
        self.cases.iter().any(|case| self.is_active(case))
    }

    fn is_active(&self, examined: &Examined) -> bool {
        let is_pending = examined.case.experiments.is_pending() || !examined.case.is_confirmed();
        is_pending && examined.basis != Basis::Cleared || self.is_due(examined)
    }

    /// The next trial.
    ///
    /// # Errors
    /// Its schedule cannot be written.
    pub(super) fn next(
        &mut self,
        stored: &HuntWriter,
        rng: &mut ChaCha8Rng,
    ) -> Result<Option<(Trial, TestSpec)>> {
        let hunt = &stored.hunt;
        loop {
            let due = self.cases.iter().enumerate().filter(|(_, case)| self.is_due(case));
            let first =
                due.min_by_key(|(_, case)| (!case.is_quick(), delay(case, stored) + case.trials() / TURN));
            let Some((at, _)) = first else { return self.next_sequel(hunt) };
            let examined = &mut self.cases[at];
            let suffix = format!("{}.{}.{}", hunt.header.resumed, at, examined.trials());
            let name = |seed: u64| format!("{}-{suffix}", seed_hex(seed));
            let schedule = |seed: u64| hunt.schedules_dir().join(format!("{}.toml", name(seed)));
            let is_deterministic = examined.case.spec().deterministic;
            let seed =
                |is_repeated: bool| (is_repeated && is_deterministic).then(|| rng.random::<u32>().into());
            let _ = std::fs::create_dir_all(hunt.schedules_dir());
            if let Some(begun) = examined.case.begin(seed, schedule, self.squall, self.store)? {
                let seed = begun.test.spec.seed.unwrap_or_default();
                let terms = Terms { stop: examined.stop.clone(), ..examined.case.terms() };
                let trial = Trial {
                    of: Question::Case(at, begun.nth),
                    name: name(seed),
                    schedule: schedule(seed),
                    terms,
                };
                return Ok(Some((trial, begun.test.spec)));
            }
        }
    }

    /// Learns from a trial that has ended, and updates the record of its violation. Returns whether it counts as a run.
    pub(super) fn learn(&mut self, trial: &Trial, run: &HuntRun, header: &mut Header) -> bool {
        let (case, nth) = match trial.of {
            Question::Case(case, nth) => (case, nth),
            Question::Sequel(at) => {
                self.sequels[at].is_taken = run.outcome == Outcome::Invalid;
                return true;
            }
        };
        let valid_ops = self.valid_ops(&self.cases[case]);
        let examined = &mut self.cases[case];
        examined.case.learn(nth, run, valid_ops);
        if let Some(cause) = examined.case.symptom.position_in(&run.causes) {
            let test = examined.case.experiments.test(nth).clone();
            examined.sightings.insert(test, Sighting { run: run.id.clone(), cause });
        }
        examined.ended.push(run.id.clone());
        self.update_record(case, header);
        !self.cases[case].case.is_unfair(nth, run)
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

/// The number of turns by which a case yields to more urgent ones. Guessed findings come first, and so do findings
/// without faults, which can be avoided only once their operation or option is known. Then come the smallest tests of
/// established findings, and last the further runs that may split one.
fn delay(case: &Examined, HuntWriter { hunt, findings, .. }: &HuntWriter) -> usize {
    let Some(own) = case.record(hunt) else { return 0 };
    let finding =
        findings.iter().find(|finding| finding.inquiries(hunt).any(|record| record.origin == own.origin));
    let first =
        finding.filter(|finding| finding.is_established).and_then(|finding| finding.inquiries(hunt).next());
    match first {
        Some(first) if first.origin != own.origin => 4,
        Some(first) => 2 * usize::from(!first.needs.is_empty()),
        None => 0,
    }
}
