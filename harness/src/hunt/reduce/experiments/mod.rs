//! The reducer: draws the conclusions from the trials on a violation. `choice` picks them.
//!
//! The test that showed a violation is a set of parts, and each trial keeps some of them. One trial with the violation
//! proves that the other parts are not needed. That a part is needed can only be made likely: by so many clean trials
//! without it that the violation, at its measured rate, would have appeared in one.

mod choice;
mod retraction;
mod suspects;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::ops::Range;

use squall_results::Suspicion;
use squall_results::hunt::Need;

pub(super) use self::retraction::Checkpoint;
use crate::chance::clean_runs_needed;

/// The smallest test is repeated until it has shown the violation this often.
const HITS: usize = 3;

/// The same if its fault is near the trace of the failed action, and none of its trials was clean. A fault is often
/// near a race by chance.
const HITS_IF_NEAR: usize = 2;

/// The hits that a test needs to become the smallest if it has fewer nodes, clients, keys or repetitions. If one were
/// enough, a test that shows the violation ten times less often would often be accepted.
const HITS_TO_KEEP: usize = 2;

/// The fewest seeds that `shrink` tries for a smaller deterministic test, whose history differs from the original one.
pub(super) const SEEDS_MIN: usize = 8;

/// How much effort the trials may take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Budget {
    /// Enough to establish the cause, and a few trials for a smaller schedule.
    Hunt,
    /// Enough to show of each part whether it is needed.
    Shrink,
    /// The same for deterministic runs. One hit is proof, since its seed repeats it.
    ShrinkExactly,
}

impl Budget {
    /// The number of hits from which the rate of a test is estimated.
    pub(super) fn hits(self) -> usize {
        if self == Budget::ShrinkExactly { 1 } else { HITS }
    }
}

/// A number that can be lowered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Size {
    Nodes,
    Clients,
}

/// A part of a test that a trial can leave out.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Part {
    /// A fault in the phase with this index. One that waits for a call is independent of its neighbours.
    Fault {
        need: Need,
        phase: usize,
        waits: bool,
        /// The caller or the nodes that it hits, if it names any.
        service: Option<String>,
    },
    /// The loss of unsynced data in the power failures. Without it they are kills.
    Loss,
    /// Items of `--pauses` in a deterministic run.
    Pauses(Vec<String>),
    Option(String),
    Action(String),
    /// The step up to this many nodes or clients. It implies the lower steps. A test without any has one.
    Size(Size, usize),
    /// All keys but the first.
    Keys,
    /// `--value-size`.
    LargeValues,
    /// The repetitions of a step, or a phase without faults. It goes when the last of these `faults` does.
    Timing {
        nth: usize,
        faults: Range<usize>,
    },
}

impl Part {
    /// Whether the part is more likely to make a violation frequent than to cause it.
    fn is_scale(&self) -> bool {
        matches!(self, Part::Size(..) | Part::Keys | Part::Timing { .. })
    }
}

/// The indices of the parts that a test has.
pub(super) type Parts = BTreeSet<usize>;

/// The result of a trial.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Answer {
    Pending,
    Hit,
    Clean,
    /// The trial had no verdict, or ended at another violation.
    Void,
    /// It was stopped, or assumed because of a hit that has been taken back, or the test has changed since.
    Withdrawn,
}

/// The trials on one violation.
pub(super) struct Experiments {
    pub(super) parts: Vec<Part>,
    /// The smallest test that has shown the violation.
    pub(super) best: Parts,
    /// The test that was the smallest before any trial, and the trials that have replaced it since.
    first: Parts,
    replacements: Vec<usize>,
    /// The classes of the faults that are most likely to suffice, if any are.
    guess: Option<Vec<Need>>,
    /// The faults that may be the one which the history blames most. They are in one phase.
    pub(super) culprits: Vec<usize>,
    /// The faults that the traces point to, the likeliest first, each with its suspicion.
    pub(super) suspects: Vec<(usize, Suspicion)>,
    /// A test whose trial has had its faults in or near the trace of the action that failed. It needs fewer trials.
    pub(super) traced: Option<(Parts, Suspicion)>,
    /// Whether a race between actions may be the cause. A trial without faults then has full load, and comes before all
    /// but those of the faults in the traces.
    pub(super) suspects_race: bool,
    /// Whether only a trial can show that the test suffices.
    needs_hit: bool,
    pub(super) budget: Budget,
    trials: Vec<(Parts, Answer)>,
    /// How many of them were made for another case.
    adopted: usize,
    /// The tests that cannot be run.
    impossible: Vec<Parts>,
    /// The essential needs, once they are established. Later trials only make the test smaller.
    established: Option<Vec<Need>>,
}

impl Experiments {
    pub(super) fn new(
        parts: Vec<Part>,
        reached: &Parts,
        guess: Option<Vec<Need>>,
        budget: Budget,
    ) -> Experiments {
        let (best, first, replacements, suspects, traced, trials, impossible) = Default::default();
        let mut experiments = Experiments {
            parts,
            best,
            first,
            replacements,
            guess,
            culprits: Vec::new(),
            suspects,
            traced,
            suspects_race: false,
            needs_hit: false,
            budget,
            trials,
            adopted: 0,
            impossible,
            established: None,
        };
        experiments.best = experiments.only(reached, |_, _| true);
        experiments.first = experiments.best.clone();
        experiments.conclude();
        experiments
    }

    /// Notes that the first run had more than this test: further faults, or a stack that other runs had used.
    pub(super) fn demand_hit(&mut self) {
        (self.needs_hit, self.established) = (true, None);
    }

    /// Counts earlier runs of the whole test as trials.
    pub(super) fn assume_rate(&mut self, hits: usize, runs: usize) {
        for nth in 0..runs {
            self.trials.push((self.best.clone(), if nth < hits { Answer::Hit } else { Answer::Clean }));
        }
    }

    /// Counts earlier valid runs as this many clean trials without faults.
    pub(super) fn assume_controls(&mut self, trials: usize) {
        let control = self.with_faults(&[]);
        for _ in self.count(&control, &[Answer::Clean])..trials {
            self.trials.push((control.clone(), Answer::Clean));
        }
    }

    /// Takes over what earlier trials have shown to be needed: these classes of fault, and the parts that `is_needed`.
    pub(super) fn assume_needed(&mut self, needs: &[Need], is_needed: impl Fn(&Part) -> bool) {
        let parts = self.best.iter().filter(|&&at| is_needed(&self.parts[at]));
        let tests = parts.map(|&at| self.without_part(at)).chain(needs.iter().map(|need| self.without(need)));
        let refuted: Vec<Parts> = tests.filter(|test| *test != self.best).collect();
        // No test gets more trials than this, unless the violation turns out to be rarer.
        let clean = 2 * self.enough();
        for test in refuted {
            self.trials.extend(std::iter::repeat_n((test, Answer::Clean), clean));
        }
        self.conclude();
    }

    /// The test with all parts that satisfy `keep`.
    pub(super) fn select(&self, keep: impl Fn(usize, &Part) -> bool) -> Parts {
        self.only(&(0..self.parts.len()).collect(), keep)
    }

    /// The parts of a test that satisfy `keep`.
    fn only(&self, test: &Parts, keep: impl Fn(usize, &Part) -> bool) -> Parts {
        let mut kept: Parts = test.iter().copied().filter(|&at| keep(at, &self.parts[at])).collect();
        if !self.faults(&kept).any(|(_, need)| need.is_more_than_a_kill()) {
            kept.retain(|&at| self.parts[at] != Part::Loss);
        }
        let is_orphan = |at: usize| match &self.parts[at] {
            Part::Timing { faults, .. } => kept.range(faults.clone()).next().is_none(),
            _ => false,
        };
        kept.iter().copied().filter(|&at| !is_orphan(at)).collect()
    }

    /// The faults of a test, as they are written.
    fn faults<'a>(&'a self, test: &'a Parts) -> impl Iterator<Item = (usize, &'a Need)> {
        test.iter().filter_map(|&at| match &self.parts[at] {
            Part::Fault { need, .. } => Some((at, need)),
            _ => None,
        })
    }

    /// The number of faults in the smallest test.
    pub(super) fn fault_count(&self) -> usize {
        self.faults(&self.best).count()
    }

    /// Whether the power failures of a test are replaced by kills.
    pub(super) fn is_weakened(&self, test: &Parts) -> bool {
        self.parts.iter().position(|part| *part == Part::Loss).is_some_and(|at| !test.contains(&at))
    }

    /// The need that a fault meets in a test.
    pub(super) fn need_in(&self, test: &Parts, need: &Need) -> Need {
        if need.is_more_than_a_kill() && self.is_weakened(test) { Need::named("kill") } else { need.clone() }
    }

    /// The classes of the faults of the smallest test.
    fn all_needs(&self) -> Vec<Need> {
        let needs = self.faults(&self.best).map(|(_, need)| self.need_in(&self.best, need));
        Vec::from_iter(BTreeSet::from_iter(needs))
    }

    /// The classes of the faults of the smallest test, with only those delays that it is known to need.
    pub(super) fn needs(&self) -> Vec<Need> {
        let (mut all, essential) = (self.all_needs(), self.essential());
        all.retain(|need| essential.contains(need) || self.is_refuted(&self.without(need)));
        all
    }

    pub(super) fn essential(&self) -> Vec<Need> {
        Need::essential(&self.all_needs())
    }

    /// The smallest test without one need. A power failure becomes a kill first.
    fn without(&self, need: &Need) -> Parts {
        let is_meant = |part: &Part| match part {
            Part::Fault { need: written, .. } => self.need_in(&self.best, written) == *need,
            _ => false,
        };
        match need.is_more_than_a_kill() && self.parts.contains(&Part::Loss) {
            true => self.only(&self.best, |_, part| *part != Part::Loss),
            false => self.only(&self.best, |_, part| !is_meant(part)),
        }
    }

    fn without_part(&self, part: usize) -> Parts {
        self.only(&self.best, |at, other| match (&self.parts[part], other) {
            (Part::Size(size, lacking), Part::Size(same, step)) if size == same => step < lacking,
            _ => at != part,
        })
    }

    fn phases(&self, test: &Parts) -> BTreeSet<usize> {
        let phase =
            |&at: &usize| if let Part::Fault { phase, .. } = self.parts[at] { Some(phase) } else { None };
        test.iter().filter_map(phase).collect()
    }

    /// The answers of the trials that had all of `test`, and nothing else of the smallest test. Trials with further
    /// phases do not count, since they spend less time on those that matter.
    fn answers<'a>(&'a self, test: &'a Parts) -> impl Iterator<Item = Answer> {
        let phases = self.phases(&self.best);
        let counts = move |kept: &Parts| {
            kept.intersection(&self.best).eq(test)
                && (phases.is_empty() || self.phases(kept).is_subset(&phases))
        };
        self.valid_trials().filter(move |(kept, _)| counts(kept)).map(|(_, answer)| *answer)
    }

    fn valid_trials(&self) -> impl Iterator<Item = &(Parts, Answer)> {
        self.trials.iter().filter(|(_, answer)| *answer != Answer::Withdrawn)
    }

    pub(super) fn is_untried(&self) -> bool {
        self.valid_trials().next().is_none()
    }

    pub(super) fn has_hit(&self) -> bool {
        self.trials.iter().any(|(_, answer)| *answer == Answer::Hit)
    }

    fn count(&self, test: &Parts, answers: &[Answer]) -> usize {
        self.answers(test).filter(|answer| answers.contains(answer)).count()
    }

    /// The number of trials in which the smallest test showed the violation, and the number of all that had an answer.
    pub(super) fn rate(&self) -> (usize, usize) {
        (self.count(&self.best, &[Answer::Hit]), self.count(&self.best, &[Answer::Hit, Answer::Clean]))
    }

    /// The [`rate`](Self::rate) that is reported. If the smallest test has no faults, a trial with faults says nothing
    /// about it, because another bug may have the same symptom.
    pub(super) fn reported_rate(&self) -> (usize, usize) {
        let has_faults = |test: &Parts| self.faults(test).next().is_some();
        if has_faults(&self.best) {
            return self.rate();
        }
        let own = self.trials.iter().filter(|(test, _)| test.is_superset(&self.best) && !has_faults(test));
        let count = |wanted: Answer| own.clone().filter(|(_, answer)| *answer == wanted).count();
        (count(Answer::Hit), count(Answer::Hit) + count(Answer::Clean))
    }

    /// The relation of the smallest test's faults to the action that failed. That they were only near its trace no
    /// longer counts after a clean trial.
    fn suspicion(&self) -> Option<Suspicion> {
        let (test, suspicion) = self.traced.as_ref().filter(|_| self.budget == Budget::Hunt)?;
        let holds = *suspicion == Suspicion::InTrace || self.count(&self.best, &[Answer::Clean]) == 0;
        (*test == self.best && holds).then_some(*suspicion)
    }

    fn hits_needed(&self) -> usize {
        match self.suspicion() {
            Some(Suspicion::InTrace) => 1,
            Some(_) => HITS_IF_NEAR,
            None => self.budget.hits(),
        }
    }

    /// The number of clean trials which show that a smaller test lacks something.
    fn enough(&self) -> usize {
        let (hits, runs) = self.rate();
        let least = if self.budget == Budget::ShrinkExactly { SEEDS_MIN } else { 0 };
        match self.suspicion() {
            Some(Suspicion::InTrace) => 1,
            // The controls need not wait for the further hit.
            Some(_) => clean_runs_needed(HITS_IF_NEAR, HITS_IF_NEAR),
            None => clean_runs_needed(hits, runs).max(least),
        }
    }

    /// Whether a smaller test is known not to show the violation. The hit that selected the smallest test may have been
    /// luck, so it takes more to estimate a rate.
    fn is_refuted(&self, smaller: &Parts) -> bool {
        self.rate().0 >= self.hits_needed() && self.count(smaller, &[Answer::Clean]) >= self.enough()
    }

    /// The options and actions that the violation is known to need.
    pub(super) fn needed(&self) -> impl Iterator<Item = &Part> {
        self.best.iter().filter(|&&at| self.is_refuted(&self.without_part(at))).map(|&at| &self.parts[at])
    }

    /// Whether the smallest test has a part.
    pub(super) fn has(&self, part: &Part) -> bool {
        self.best.iter().any(|&at| self.parts[at] == *part)
    }

    fn conclude(&mut self) {
        let essential = self.essential();
        let suffices = !self.needs_hit || self.rate().0 > 0;
        if suffices && essential.iter().all(|need| self.is_refuted(&self.without(need))) {
            self.established = Some(essential);
        } else if self.established.as_ref() != Some(&essential) {
            self.established = None;
        }
    }

    pub(super) fn is_established(&self) -> bool {
        self.established.is_some()
    }

    /// Whether the smallest test has a fault that waits for a call.
    pub(super) fn waits(&self) -> bool {
        self.waiting().next().is_some()
    }

    fn waiting(&self) -> impl Iterator<Item = usize> {
        self.best.iter().copied().filter(|&at| matches!(self.parts[at], Part::Fault { waits: true, .. }))
    }

    /// The smallest test with only these faults.
    pub(super) fn with_faults(&self, faults: &[usize]) -> Parts {
        self.only(&self.best, |at, part| !matches!(part, Part::Fault { .. }) || faults.contains(&at))
    }

    pub(super) fn rule_out(&mut self, test: Parts) {
        self.impossible.push(test);
    }

    /// Notes that a trial begins, and returns its number.
    pub(super) fn begin(&mut self, test: Parts) -> usize {
        self.trials.push((test, Answer::Pending));
        self.trials.len() - 1
    }

    /// Like [`begin`](Self::begin), for a trial that has cost this case nothing.
    pub(super) fn adopt(&mut self, test: Parts) -> usize {
        self.adopted += 1;
        self.begin(test)
    }

    /// The number of trials that count towards the limits of this case.
    pub(super) fn made(&self) -> usize {
        self.trials.len() - self.adopted
    }

    pub(super) fn test(&self, trial: usize) -> &Parts {
        &self.trials[trial].0
    }

    pub(super) fn has_tried(&self, test: &Parts) -> bool {
        self.valid_trials().any(|(tried, _)| tried == test)
    }

    /// Records a trial that did not show the violation.
    pub(super) fn miss(&mut self, trial: usize, answer: Answer) {
        self.trials[trial].1 = answer;
        self.conclude();
    }

    /// Records a trial that showed the violation after the `reached` parts. Returns whether they are the smallest.
    pub(super) fn hit(&mut self, trial: usize, reached: &Parts) -> bool {
        let test = self.only(reached, |_, _| true);
        let is_fewer = self.faults(&test).count() < self.fault_count();
        let is_scaled_down = !is_fewer && self.best.difference(&test).any(|&at| self.parts[at].is_scale());
        let may_be_luck = is_scaled_down
            && self.budget == Budget::Shrink
            && self.count(&test, &[Answer::Hit]) + 1 < HITS_TO_KEEP;
        let is_open = !self.is_established() || self.seeks_suspect();
        let is_astray = self.seeks_suspect() && !self.has_lead(&self.best) && !self.is_on_one_service();
        let leads = is_astray && self.has_lead(&test);
        let is_best = test.is_subset(&self.best) && !may_be_luck || is_fewer && is_open || leads;
        if is_best {
            self.best.clone_from(&test);
            self.replacements.push(trial);
        }
        self.trials[trial] = (test, Answer::Hit);
        self.conclude();
        is_best
    }

    pub(super) fn begun(&self) -> usize {
        self.trials.len()
    }

    fn pending(&self) -> impl Iterator<Item = &Parts> {
        self.trials.iter().filter(|(_, answer)| *answer == Answer::Pending).map(|(test, _)| test)
    }

    /// Whether a trial is under way whose answer still matters.
    pub(super) fn is_pending(&self) -> bool {
        let is_named = self.is_established() && !self.suspects.is_empty() && !self.seeks_suspect();
        self.pending().any(|test| !is_named || test.is_subset(&self.best))
    }
}
