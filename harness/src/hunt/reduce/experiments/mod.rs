//! The reducer: chooses the trials on a violation, and draws the conclusions from them.
//!
//! The test that showed a violation is a set of parts, and each trial keeps some of them. One trial with the violation
//! proves that the other parts are not needed. That a part is needed can only be made likely: by so many clean trials
//! without it that the violation, at its measured rate, would have appeared in one.

mod retraction;
mod suspects;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::ops::{ControlFlow, Range};

use squall_results::Suspicion;
use squall_results::hunt::Need;

pub(super) use self::retraction::Checkpoint;
use crate::chance::clean_runs_needed;

/// The trials end after this many if none has shown the violation.
const GIVE_UP: usize = 16;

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

/// The most clean trials that `shrink` spends on a test that says nothing about the cause.
const CLEAN_MAX: usize = 30;

/// A test is not tried again after this many trials that ended without an answer.
const VOID_MAX: usize = 3;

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
    /// It was assumed because of a hit that has been taken back, or the test has changed since.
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

    /// The number of trials for a test that would be smaller, but whose failure would say nothing about the cause.
    fn few(&self, enough: usize) -> usize {
        match self.budget {
            _ if self.rate().0 == 0 => GIVE_UP,
            Budget::Hunt => (enough / 2).max(2).min(enough),
            Budget::Shrink | Budget::ShrinkExactly => enough.min(CLEAN_MAX),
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

    /// Tests that are much smaller, the likeliest first. A run ends at a violation, so later faults are the likelier.
    fn shortcuts(&self) -> Vec<Parts> {
        let of_faults = |keep: &dyn Fn(usize, &Need, usize) -> bool| {
            self.only(&self.best, |at, part| match part {
                Part::Fault { need, phase, .. } => keep(at, need, *phase),
                _ => true,
            })
        };
        let mut tests = self.of_culprits();
        tests.extend(self.guess.iter().map(|classes| {
            let is_guessed = |need: &Need| {
                let met = [need.clone()];
                need.only_delays() && !classes.is_empty() || classes.iter().any(|class| class.is_met_by(&met))
            };
            let has_loss = classes.iter().any(Need::is_more_than_a_kill);
            self.only(&of_faults(&|_, need, _| is_guessed(need)), |_, part| has_loss || *part != Part::Loss)
        }));
        let waiting = Vec::from_iter(self.waiting());
        let (earlier, later) = waiting.split_at(waiting.len() / 2);
        if !earlier.is_empty() {
            tests.extend([later, earlier].map(|half| of_faults(&|at, _, _| half.contains(&at))));
        }
        tests.extend(
            self.phases(&self.best).into_iter().rev().map(|kept| of_faults(&|_, _, phase| phase == kept)),
        );
        // Pause points share the pauses of a run, so the right one shows a race most often when it is alone.
        let is_pause = |part: &Part| matches!(part, Part::Pauses(_));
        let points = self.best.iter().filter(|&&at| self.budget == Budget::Hunt && is_pause(&self.parts[at]));
        tests.extend(points.map(|&point| self.only(&self.best, |at, part| at == point || !is_pause(part))));
        tests.retain(|test| *test != self.best);
        tests
    }

    /// The tests that deserve more trials, each with its weight and its number of trials.
    fn wanted(&self) -> Vec<(Parts, f64, usize)> {
        let (hits, runs) = self.rate();
        let enough = self.enough();
        let few = self.few(enough);
        let mut wanted: Vec<_> = self.shortcuts().into_iter().map(|test| (test, 3.0, few)).collect();
        let repeats = self.count(&self.best, &[Answer::Clean]) + self.hits_needed();
        wanted.push((self.best.clone(), if hits == 1 { 3.0 } else { 2.0 }, repeats));
        if !self.is_established() {
            let weight = if hits == 0 { 1.0 } else { 2.0 };
            // A hit may take far longer than a clean trial. Until one misses, each pending trial is expected to hit.
            let expected = hits + self.count(&self.best, &[Answer::Pending]);
            let most = match hits == runs && expected > hits {
                true => enough.min(clean_runs_needed(expected, expected)),
                false => enough,
            };
            wanted.extend(self.essential().iter().map(|need| (self.without(need), weight, most)));
            return wanted;
        }
        let (all, essential) = (self.all_needs(), self.essential());
        let delays = all.iter().filter(|need| !essential.contains(need));
        wanted.extend(delays.map(|need| (self.without(need), 2.0, enough)));
        if essential.len() > 1 {
            // Each further fault is another chance to have been wrong.
            wanted.extend(essential.iter().map(|need| (self.without(need), 2.0, 2 * enough)));
        }
        wanted.extend(self.without_each_part());
        wanted
    }

    /// Like [`wanted`](Self::wanted), for the tests that lack one part.
    fn without_each_part(&self) -> Vec<(Parts, f64, usize)> {
        let (enough, all) = (self.enough(), self.all_needs());
        let few = self.few(enough);
        let mut wanted = Vec::new();
        for &at in &self.best {
            let trials = match &self.parts[at] {
                Part::Fault { .. } | Part::Size(..) | Part::Keys | Part::Timing { .. } => few,
                // A finding that needs a fault can be avoided by leaving that out.
                Part::Action(_) if all.is_empty() => enough,
                Part::Option(_) | Part::Pauses(_) => enough,
                Part::Action(_) | Part::Loss => 0,
            };
            wanted.push((self.without_part(at), 1.0, trials));
        }
        wanted
    }

    /// The test of the next trial; `None` if none is due until a pending trial has ended.
    pub(super) fn next(&self) -> Option<Parts> {
        if self.made() >= GIVE_UP && !self.has_hit() {
            return None;
        }
        if let ControlFlow::Break(next) = self.next_of_suspects() {
            return next;
        }
        let due = self.most_due(self.wanted());
        // A smaller test is useful even if the cause stays open.
        if due.is_none() && self.budget != Budget::Hunt {
            self.most_due(self.without_each_part())
        } else {
            due
        }
    }

    fn most_due(&self, wanted: Vec<(Parts, f64, usize)>) -> Option<Parts> {
        let due = wanted.into_iter().filter_map(|(test, weight, most)| {
            // A smaller test that has shown the violation, but has not become the smallest, deserves another trial.
            // That happens if a concurrent trial has left out other parts first.
            let begun = if test == self.best {
                self.count(&test, &[Answer::Pending, Answer::Hit, Answer::Clean])
            } else {
                self.count(&test, &[Answer::Pending, Answer::Clean])
            };
            let is_possible =
                !self.impossible.contains(&test) && self.count(&test, &[Answer::Void]) < VOID_MAX;
            (is_possible && begun < most).then(|| ((begun + 1) as f64 / weight, test))
        });
        due.min_by(|a, b| a.0.total_cmp(&b.0)).map(|(_, test)| test)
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
