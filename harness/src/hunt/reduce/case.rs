//! One inquiry under way: turns the run of a violation into parts, and sets of parts into tests.

use anyhow::{Context as _, Result, ensure};
use squall_nemeses::{Effects, Mention};
use squall_results::hunt::{Cause, HuntRun, Inquiry, Need, Outcome, Sighting, Symptom};
use squall_results::{Run, Store};

use super::experiments::{Answer, Experiments, Part, Parts};
use crate::hunt::candidate::{Candidate, need_of};
use crate::run::plan;
use crate::{Squall, TestSpec};

/// A violation that is being examined.
pub(super) struct Case {
    /// The index of its inquiry in the hunt's header.
    pub(super) at: usize,
    pub(super) cause: Cause,
    pub(super) experiments: Experiments,
    pub(super) is_done: bool,
    /// The inquiry as an earlier session of the hunt has left it.
    earlier: Inquiry,
    test: Candidate,
    /// The faults of the test. They are the first parts.
    entries: Vec<Mention>,
    /// The name of the nemesis that kills and does nothing else.
    kill: Option<&'static str>,
}

/// The run of a violation, and the facts that are needed to vary it.
pub(super) struct Origin<'a> {
    pub(super) run: Run,
    /// The flags with which the run was started. Unlike the stored ones, they include secrets.
    pub(super) spec: Option<TestSpec>,
    pub(super) cause: &'a Cause,
    /// The classes of the faults to try first.
    pub(super) guess: Option<Vec<String>>,
    /// The options that the hunt varies.
    pub(super) options: &'a [String],
}

impl Case {
    /// # Errors
    /// The run cannot be repeated.
    pub(super) fn open(
        origin: Origin<'_>,
        (at, inquiry): (usize, &Inquiry),
        squall: &Squall,
        store: &Store,
    ) -> Result<Case> {
        let config = origin.run.config()?;
        let stored = TestSpec::of_run(&config).context("the run has no flags")?;
        let mut spec = TestSpec { actions: stored.actions.clone(), ..origin.spec.unwrap_or(stored) };
        // Only the final reads tell a lost write from a stale read.
        spec.keep_going |= origin.cause.may_be_stale;
        let actions = plan(squall, &spec, store, config.seed)?.actions;
        let test = Candidate::with_schedule(spec, &config.schedule)?;
        let entries = test.entries();
        let is_listed = |need: &Need| entries.iter().any(|it| need_of(&it.fault).class() == need.class());
        ensure!(
            origin.cause.earlier.iter().all(is_listed),
            "the schedule does not name all faults of the run"
        );
        let fault = |it: &Mention| Part::Fault { need: need_of(&it.fault), phase: it.phase, waits: it.waits };
        let kill = squall.nemeses.iter().find(|it| it.effects() == Effects::KILL).map(|it| it.name);
        let options = test.spec.options.iter().filter(|option| origin.options.contains(option));
        let parts = (entries.iter().map(fault).chain(kill.map(|_| Part::Loss)))
            .chain(test.spec.has_pauses().then_some(Part::Pauses))
            .chain(options.cloned().map(Part::Option))
            .chain(actions.into_iter().map(Part::Action));
        let parts = Vec::from_iter(parts);
        let reached = reached(&entries, &(0..parts.len()).collect(), origin.cause, Need::clone);
        let experiments = Experiments::new(parts, &reached, origin.guess);
        Ok(Case {
            at,
            cause: origin.cause.clone(),
            experiments,
            is_done: false,
            earlier: inquiry.clone(),
            test,
            entries,
            kill,
        })
    }

    /// The number of trials that have begun.
    pub(super) fn trials(&self) -> usize {
        self.earlier.trials + self.experiments.begun()
    }

    /// The test with only these parts.
    pub(super) fn candidate(&self, kept: &Parts) -> Candidate {
        let kill = self.kill.filter(|_| self.experiments.is_weakened(kept));
        let mut test = self.test.with_entries(|at, entry| {
            let weaker = kill.filter(|_| need_of(&entry.fault).is_more_than_a_kill());
            kept.contains(&at).then(|| weaker.map_or(entry.fault.clone(), |kill| entry.fault.with_kind(kill)))
        });
        let parts = self.experiments.parts.iter().enumerate();
        let (kept, lacking): (Vec<_>, Vec<_>) = parts.partition(|(at, _)| kept.contains(at));
        test.spec
            .options
            .retain(|option| lacking.iter().all(|(_, part)| **part != Part::Option(option.clone())));
        test.spec.pauses.retain(|_| lacking.iter().all(|(_, part)| **part != Part::Pauses));
        if lacking.iter().any(|(_, part)| matches!(part, Part::Action(_))) {
            let actions = kept
                .iter()
                .filter_map(|(_, part)| if let Part::Action(it) = part { Some(&**it) } else { None });
            test.spec.actions = Some(Vec::from_iter(actions).join(","));
        }
        test
    }

    /// Learns from a trial that has ended.
    pub(super) fn learn(&mut self, trial: usize, run: &HuntRun, inquiry: &mut Inquiry) {
        let experiments = &mut self.experiments;
        match Symptom::of(&self.cause).position_in(&run.causes) {
            Some(cause) => {
                let test = experiments.test(trial);
                let reached =
                    reached(&self.entries, test, &run.causes[cause], |need| experiments.need_in(test, need));
                if experiments.hit(trial, &reached) {
                    inquiry.smallest = Sighting { run: run.id.clone(), cause };
                }
            }
            None if run.outcome == Outcome::Valid => experiments.miss(trial, Answer::Clean),
            None if run.outcome == Outcome::Invalid => {
                // Another violation has ended the trial early. The next ones go on after it.
                let is_whole = run.again.split(' ').any(|word| word == "--keep-going");
                experiments.miss(trial, if is_whole { Answer::Clean } else { Answer::Void });
                self.test.spec.keep_going = true;
            }
            None => experiments.miss(trial, Answer::Void),
        }
        inquiry.trials += 1;
        self.describe(inquiry);
    }

    /// Writes the state of the experiments into the record of the inquiry.
    pub(super) fn describe(&self, inquiry: &mut Inquiry) {
        let (experiments, smallest) = (&self.experiments, self.candidate(&self.experiments.best));
        inquiry.faults = smallest.entries().into_iter().map(|entry| entry.fault.to_string()).collect();
        inquiry.schedule = smallest.schedule_text();
        (inquiry.needs, inquiry.is_established) = (experiments.needs(), experiments.is_established());
        (inquiry.hits, inquiry.runs) = match experiments.rate() {
            (0, runs) => (self.earlier.hits, self.earlier.runs + runs),
            rate => rate,
        };
        (inquiry.options, inquiry.actions, inquiry.needs_pauses) = Default::default();
        for part in experiments.needed() {
            match part {
                Part::Option(option) => inquiry.options.push(option.clone()),
                Part::Action(action) => inquiry.actions.extend(action.split('=').next().map(str::to_owned)),
                Part::Pauses => inquiry.needs_pauses = true,
                Part::Fault { .. } | Part::Loss => {}
            }
        }
    }
}

/// The parts of a test, without the faults that cannot have come before its violation. `met` gives the need that a
/// fault met in this test.
fn reached(entries: &[Mention], test: &Parts, cause: &Cause, met: impl Fn(&Need) -> Need) -> Parts {
    let is_reached = |entry: &Mention| {
        let need = met(&need_of(&entry.fault));
        cause.earlier.iter().any(|earlier| earlier.class() == need.class())
            && entry.fault.exact_call().is_none_or(|call| {
                cause
                    .calls
                    .iter()
                    .any(|seen| seen.act.parse().ok() == entry.fault.act() && seen.call.starts_with(call))
            })
    };
    test.iter().copied().filter(|&at| entries.get(at).is_none_or(is_reached)).collect()
}
