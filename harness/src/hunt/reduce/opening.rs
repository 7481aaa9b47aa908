//! Decides which of a hunt's violations are examined, and opens their cases.

use std::collections::BTreeMap;
use std::rc::Rc;

use squall_checkers::history::RuleKind;
use squall_checkers::history::pauses::Choice;
use squall_results::hunt::{Cause, Finding, Hunt, HuntRun, Inquiry, Need, Sighting, Status, Symptom};

use super::case::{Case, Origin};
use super::experiments::Budget;
use super::{Basis, Cases, Examined, moment};
use crate::TestSpec;
use crate::hunt::candidate::Candidate;
use crate::hunt::tally::Tally;

/// The most violations that are examined of a finding whose cause stays open.
const OPEN_MAX: usize = 3;

/// The same for any finding. Those after the first mostly confirm it within a few trials.
pub(super) const EXAMINED_MAX: usize = 8;

/// The most [leads](Cause::leads) that are tried for one symptom.
const LEADS_MAX: usize = 6;

/// A violation, with its run and that run's test. Without the test, the run's folder supplies it.
#[derive(Clone, Copy)]
pub(super) struct Violation<'a> {
    pub(super) run: &'a HuntRun,
    pub(super) cause: &'a Cause,
    pub(super) spec: Option<&'a TestSpec>,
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

impl Cases<'_> {
    /// Continues the trials that an earlier session left unfinished, each from its smallest test.
    pub(in crate::hunt) fn resume(&mut self, hunt: &Hunt) {
        let open = hunt.header.inquiries.iter().enumerate();
        for (at, record) in open.filter(|(_, record)| !record.is_done && !record.is_established) {
            let Some((run, cause)) = hunt.sighted(&record.smallest) else { continue };
            let case = self.case(hunt, Violation { run, cause, spec: None }, None, None, Basis::Record(at));
            self.cases.extend(case.map(|case| Examined { earlier: record.clone(), ..case }));
        }
    }

    /// Begins to examine a violation of each finding that needs it.
    pub(in crate::hunt) fn open(&mut self, Tally { stored, specs, .. }: &mut Tally) {
        let (before, has_trials) = (self.cases.len(), self.trials_max > 0);
        // Other bugs may break a rule that also follows from a dead loop.
        let behind_loops =
            stored.findings.iter().filter(|it| !it.signature.log.is_empty()).flat_map(|it| &it.variants);
        let rules = behind_loops.filter(|it| it.is_established && it.signature.rule().is_some());
        for finding in stored.findings.iter().chain(rules).filter(|_| has_trials) {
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
        if self.learn_from_silences(&mut stored.hunt.header) || self.cases.len() > before {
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
            // A log line identifies its defect.
            false if !finding.signature.log.is_empty() => false,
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

    pub(super) fn case(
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
            let kind = cause.signature.rule().and_then(|name| hunt.header.rule_kind(name));
            kind.is_some_and(|kind| kind != RuleKind::Eventually)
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
            origin: run.id.clone(),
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

    /// Whether a violation points to faults that another case of its symptom will not try soon: by a trace of another
    /// mistake, by a silent connection that has a trial, or more clearly.
    pub(super) fn has_own_suspects(&self, run: &HuntRun, cause: &Cause, other: &Examined) -> bool {
        cause.is_traced_apart_from(&other.cause)
            || self.tries_silence_of(cause) && !self.tries_silence_of(&other.cause)
            || other.case.is_vaguer_than(run, cause)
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
        let open = Vec::from_iter(self.cases.iter().filter(|case| is_open(case)));
        let origins: Vec<_> = earlier.iter().filter_map(|record| hunt.sighted(&record.origin)).collect();
        let smallest: Vec<_> = earlier.iter().filter_map(|record| hunt.sighted(&record.smallest)).collect();
        let (needs, runs) = (finding.needs(hunt), finding.runs(hunt));
        // A trial has other faults than its origin, so the same violation may get another guess, and another finding.
        let is_under_examination = |cause: &Cause| {
            self.cases.iter().any(|it| it.case.symptom.is_shown_by(cause) && self.is_active(it))
        };
        let is_worth = |run: &HuntRun, cause: &Cause| match finding.status {
            _ if !open.iter().all(|other| self.has_own_suspects(run, cause, other)) => false,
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
}
