//! Establishes the causes of a hunt's findings by experiment.
//!
//! An *inquiry* examines one violation with *trials*: runs that repeat its test, whole or with parts left out. This
//! module decides which violations are examined, and whose trial is next.

mod case;
mod experiments;

use std::collections::HashMap;
use std::path::PathBuf;

use anyhow::Result;
use rand::Rng as _;
use rand_chacha::ChaCha8Rng;
use squall_results::hunt::{
    Cause, Finding, Header, Hunt, HuntRun, HuntWriter, Inquiry, Need, Sighting, Status, Symptom,
};
use squall_results::{Store, seed_hex};

use self::case::{Case, Origin};
use self::experiments::Part;
use crate::run::plan;
use crate::{Squall, TestSpec};

/// The most inquiries into a finding whose cause stays open.
const OPEN_MAX: usize = 3;

/// The most inquiries into any finding. Those after the first mostly confirm it within a few trials.
const INQUIRIES_MAX: usize = 8;

/// An inquiry gets this many trials in a row before another has its turn. They suffice for a simple bug.
const TURN: usize = 6;

/// A trial under way.
pub(super) struct Trial {
    /// The index of its case, and its number there.
    case: usize,
    nth: usize,
    /// Tells it from the other runs with its seed.
    pub(super) name: String,
    /// The file for its schedule.
    pub(super) schedule: PathBuf,
}

/// The inquiries of this session of a hunt.
pub(super) struct Inquiries<'a> {
    squall: &'a Squall,
    store: &'a Store,
    /// The most trials of one inquiry.
    trials_max: usize,
    /// Whether further runs of a finding are examined, to see if they have another cause.
    splits: bool,
    /// The options that the hunt varies.
    options: Vec<String>,
    cases: Vec<Case>,
    /// The tests of the invalid runs that are stored, by id.
    specs: HashMap<String, TestSpec>,
    /// The violations whose runs cannot be repeated.
    failed: Vec<Sighting>,
}

impl<'a> Inquiries<'a> {
    pub(super) fn new(
        squall: &'a Squall,
        store: &'a Store,
        trials_max: usize,
        splits: bool,
        options: Vec<String>,
    ) -> Inquiries<'a> {
        let (cases, specs, failed) = Default::default();
        Inquiries { squall, store, trials_max, splits, options, cases, specs, failed }
    }

    /// Continues the inquiries that an earlier session left unfinished, each from its smallest test.
    pub(super) fn resume(&mut self, hunt: &Hunt) {
        let open = hunt.header.inquiries.iter().enumerate();
        for (at, inquiry) in open.filter(|(_, inquiry)| !inquiry.is_done && !inquiry.is_established) {
            let case = self.case(hunt, &inquiry.smallest, None, (at, inquiry));
            self.cases.extend(case);
        }
    }

    /// Notes the test of an invalid run.
    pub(super) fn remember(&mut self, run: &HuntRun, spec: &TestSpec) {
        if !run.causes.is_empty() {
            self.specs.insert(run.id.clone(), spec.clone());
        }
    }

    /// Begins an inquiry into each finding that needs one.
    pub(super) fn open(&mut self, stored: &mut HuntWriter) {
        self.specs.retain(|id, _| self.store.dir().join(id).exists());
        let before = self.cases.len();
        for finding in stored.findings.iter().filter(|_| self.trials_max > 0) {
            let hunt = &mut stored.hunt;
            let Some(origin) = self.unexamined(finding, hunt) else { continue };
            let classes = |needs: Vec<Need>| needs.iter().map(|need| need.class().to_owned()).collect();
            let guess = finding.is_established.then(|| classes(Need::essential(&finding.needs(hunt))));
            let mut inquiry =
                Inquiry { origin: origin.clone(), smallest: origin.clone(), ..Inquiry::default() };
            match self.case(hunt, &origin, guess, (hunt.header.inquiries.len(), &inquiry)) {
                Some(case) => {
                    case.describe(&mut inquiry);
                    hunt.header.inquiries.push(inquiry);
                    self.cases.push(case);
                }
                None => self.failed.push(origin),
            }
        }
        if self.cases.len() > before {
            stored.findings = stored.hunt.findings();
        }
    }

    fn case(
        &self,
        hunt: &Hunt,
        seen: &Sighting,
        guess: Option<Vec<String>>,
        inquiry: (usize, &Inquiry),
    ) -> Option<Case> {
        let (run, cause) = hunt.sighted(seen)?;
        // An older version did not record which faults came before a violation.
        if cause.operations.is_empty() && cause.earlier.is_empty() && run.faults > 0 {
            return None;
        }
        // The faults at calls are halved instead: a rule often breaks long after the one that matters.
        let guess = guess.or_else(|| cause.calls.is_empty().then(|| cause.guess().to_vec()));
        let spec = self.specs.get(&run.id).cloned();
        let origin = Origin { run: hunt.kept(run)?, spec, cause, guess, options: &self.options };
        Case::open(origin, inquiry, self.squall, self.store).ok()
    }

    /// The violation with which the next inquiry into a finding begins, if one is due.
    fn unexamined(&self, finding: &Finding, hunt: &Hunt) -> Option<Sighting> {
        let earlier = Vec::from_iter(finding.inquiries(hunt));
        let most = match finding.is_established {
            _ if !self.splits || finding.status != Status::New => 1,
            // A log line identifies its defect.
            true if !finding.signature.log.is_empty() => 1,
            true => INQUIRIES_MAX,
            false => OPEN_MAX,
        };
        let is_open = |case: &Case| {
            let inquiry = &hunt.header.inquiries[case.at];
            earlier.contains(&inquiry) && !inquiry.is_established && self.is_active(case)
        };
        if earlier.len() >= most || self.cases.iter().any(is_open) {
            return None;
        }
        let origins = Vec::from_iter(earlier.iter().filter_map(|inquiry| hunt.sighted(&inquiry.origin)));
        let smallest = Vec::from_iter(earlier.iter().filter_map(|inquiry| hunt.sighted(&inquiry.smallest)));
        let (needs, runs) = (finding.needs(hunt), finding.runs(hunt));
        let is_worth = |run: &HuntRun, cause: &Cause| match finding.status {
            // A known finding is examined only to learn how to avoid it.
            Status::Known | Status::Gone => cause.earlier.is_empty() && runs.len() > 1,
            Status::New if earlier.is_empty() => true,
            Status::New if run.trial => false,
            Status::New if !finding.is_established => true,
            Status::New if !smallest.iter().any(|(_, examined)| cause.has_place_of(examined)) => true,
            Status::New => {
                let is_like = |(other, first): &(&HuntRun, &Cause)| {
                    other.workload == run.workload && first.guess() == cause.guess()
                };
                let has_more = Need::essential(&cause.earlier).iter().any(|it| !needs.contains(it));
                has_more && cause.calls.is_empty() && !origins.iter().any(is_like)
            }
        };
        let left = finding.sightings(hunt).zip(&runs).filter(|(seen, (run, cause))| {
            let is_taken = self.failed.contains(seen)
                || hunt.header.inquiries.iter().any(|inquiry| inquiry.origin == *seen);
            !is_taken && is_worth(run, cause) && hunt.kept(run).is_some()
        });
        let is_known_workload =
            |run: &HuntRun| origins.iter().any(|(other, _)| other.workload == run.workload);
        left.min_by_key(|(_, (run, cause))| (is_known_workload(run), cause.earlier.len()))
            .map(|(seen, _)| seen)
    }

    /// Whether a case wants another trial. It wants none once it has come down to faults that are established for its
    /// symptom, unless both are injected at crash points, which may differ.
    fn is_due(&self, case: &Case) -> bool {
        let own = &case.experiments;
        let confirms = |Case { at, cause, experiments: other, .. }: &Case| {
            other.is_established()
                && (*at < case.at || !own.is_established())
                && Symptom::of(&case.cause).is_shown_by(cause)
                && other.essential() == own.essential()
                && other.needed().all(|part| !matches!(part, Part::Action(_)) || own.has(part))
                && !(other.waits() && own.waits())
        };
        let is_confirmed = || own.rate().0 > 0 && self.cases.iter().any(confirms);
        !case.is_done && case.trials() < self.trials_max && !is_confirmed() && own.next().is_some()
    }

    /// Whether a trial is due or under way.
    pub(super) fn is_busy(&self) -> bool {
        self.cases.iter().any(|case| self.is_active(case))
    }

    fn is_active(&self, case: &Case) -> bool {
        case.experiments.is_pending() || self.is_due(case)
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
            let first = due.min_by_key(|(_, case)| delay(case, stored) + case.trials() / TURN);
            let Some((at, _)) = first else { return Ok(None) };
            let case = &mut self.cases[at];
            let Some(kept) = case.experiments.next() else { return Ok(None) };
            let mut candidate = case.candidate(&kept);
            if candidate.spec.deterministic && case.experiments.has_tried(&kept) {
                candidate.spec.seed = Some(rng.random::<u32>().into());
            }
            let seed = candidate.spec.seed.unwrap_or_default();
            let name = format!("{}-{}.{}.{}", seed_hex(seed), hunt.header.resumed, case.at, case.trials());
            let schedule = hunt.schedules_dir().join(format!("{name}.toml"));
            let _ = std::fs::create_dir_all(hunt.schedules_dir());
            let spec = candidate.written_to(&schedule)?;
            if plan(self.squall, &spec, self.store, seed).is_ok() {
                return Ok(Some((
                    Trial { case: at, nth: case.experiments.begin(kept), name, schedule },
                    spec,
                )));
            }
            let _ = std::fs::remove_file(schedule);
            case.experiments.rule_out(kept);
        }
    }

    /// Learns from a trial that has ended, and updates the record of its inquiry.
    pub(super) fn learn(&mut self, trial: &Trial, run: &HuntRun, header: &mut Header) {
        let case = &mut self.cases[trial.case];
        let inquiry = &mut header.inquiries[case.at];
        case.learn(trial.nth, run, inquiry);
        inquiry.is_done = !self.is_active(&self.cases[trial.case]);
        self.cases[trial.case].is_done = inquiry.is_done;
    }
}

/// The number of turns by which a case yields to more urgent ones. Guessed findings come first, and so do findings
/// without faults, which can be avoided only once their operation or option is known. Then come the smallest tests of
/// established findings, and last the further runs that may split one.
fn delay(case: &Case, HuntWriter { hunt, findings, .. }: &HuntWriter) -> usize {
    let own = &hunt.header.inquiries[case.at];
    let finding = findings.iter().find(|finding| finding.inquiries(hunt).any(|it| it.origin == own.origin));
    let first = finding.filter(|finding| finding.is_established).and_then(|it| it.inquiries(hunt).next());
    match first {
        Some(first) if first.origin != own.origin => 4,
        Some(first) => 2 * usize::from(!first.needs.is_empty()),
        None => 0,
    }
}
