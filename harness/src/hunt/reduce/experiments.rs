//! Chooses the trials of an inquiry, and draws the conclusions from them.
//!
//! The test that showed a violation is a set of parts, and each trial keeps some of them. One trial with the violation
//! proves that the other parts are not needed. That a part is needed can only be made likely: by so many clean trials
//! without it that the violation, at its measured rate, would have appeared in one.

use std::collections::BTreeSet;

use squall_results::hunt::Need;

use crate::hunt::trials::clean_runs_needed;

/// An inquiry ends after this many trials if none has shown the violation.
const GIVE_UP: usize = 16;

/// The smallest test is repeated until it has shown the violation this often.
const HITS: usize = 3;

/// A test is not tried again after this many trials that ended without an answer.
const VOID_MAX: usize = 3;

/// A part of a test that a trial can leave out.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Part {
    /// A fault in the phase with this index. One that waits for a call is independent of its neighbours.
    Fault {
        need: Need,
        phase: usize,
        waits: bool,
    },
    /// The loss of unsynced data in the power failures. Without it they are kills.
    Loss,
    /// The pauses of threads in a deterministic run.
    Pauses,
    Option(String),
    Action(String),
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
}

/// The trials on one violation.
pub(super) struct Experiments {
    pub(super) parts: Vec<Part>,
    /// The smallest test that has shown the violation.
    pub(super) best: Parts,
    /// The classes of the faults that are most likely to suffice, if any are.
    guess: Option<Vec<String>>,
    trials: Vec<(Parts, Answer)>,
    /// The tests that cannot be run.
    impossible: Vec<Parts>,
    /// The essential needs, once they are established. Later trials only make the test smaller.
    established: Option<Vec<Need>>,
}

impl Experiments {
    pub(super) fn new(parts: Vec<Part>, reached: &Parts, guess: Option<Vec<String>>) -> Experiments {
        let (best, trials, impossible) = Default::default();
        let mut experiments = Experiments { parts, best, guess, trials, impossible, established: None };
        experiments.best = experiments.only(reached, |_, _| true);
        experiments.conclude();
        experiments
    }

    /// The parts of a test that satisfy `keep`.
    fn only(&self, test: &Parts, keep: impl Fn(usize, &Part) -> bool) -> Parts {
        let mut kept = Parts::from_iter(test.iter().copied().filter(|&at| keep(at, &self.parts[at])));
        if !self.faults(&kept).any(|(_, need)| need.is_more_than_a_kill()) {
            kept.retain(|&at| self.parts[at] != Part::Loss);
        }
        kept
    }

    /// The faults of a test, as they are written.
    fn faults<'a>(&'a self, test: &'a Parts) -> impl Iterator<Item = (usize, &'a Need)> {
        test.iter().filter_map(|&at| match &self.parts[at] {
            Part::Fault { need, .. } => Some((at, need)),
            _ => None,
        })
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
        self.only(&self.best, |at, _| at != part)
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
        self.trials.iter().filter(move |(kept, _)| counts(kept)).map(|(_, answer)| *answer)
    }

    fn count(&self, test: &Parts, answers: &[Answer]) -> usize {
        self.answers(test).filter(|answer| answers.contains(answer)).count()
    }

    /// The number of trials in which the smallest test showed the violation, and the number of all that had an answer.
    pub(super) fn rate(&self) -> (usize, usize) {
        (self.count(&self.best, &[Answer::Hit]), self.count(&self.best, &[Answer::Hit, Answer::Clean]))
    }

    /// The number of clean trials which show that a smaller test lacks something.
    fn enough(&self) -> usize {
        let (hits, runs) = self.rate();
        clean_runs_needed(hits, runs)
    }

    /// Whether a smaller test is known not to show the violation. The hit that selected the smallest test may have been
    /// luck, so it takes more to estimate a rate.
    fn is_refuted(&self, smaller: &Parts) -> bool {
        self.rate().0 >= HITS && self.count(smaller, &[Answer::Clean]) >= self.enough()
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
        if essential.iter().all(|need| self.is_refuted(&self.without(need))) {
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

    /// Tests that are much smaller, the likeliest first. A run ends at a violation, so later faults are the likelier.
    fn shortcuts(&self) -> Vec<Parts> {
        let of_faults = |keep: &dyn Fn(usize, &Need, usize) -> bool| {
            self.only(&self.best, |at, part| match part {
                Part::Fault { need, phase, .. } => keep(at, need, *phase),
                _ => true,
            })
        };
        let mut tests = Vec::from_iter(self.guess.iter().map(|classes| {
            let is_guessed = |need: &Need| {
                let met = [need.clone()];
                need.only_delays() && !classes.is_empty()
                    || classes.iter().any(|it| Need::named(it).is_met_by(&met))
            };
            let has_loss = classes.iter().any(|class| Need::named(class).is_more_than_a_kill());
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
        tests.retain(|test| *test != self.best);
        tests
    }

    /// The tests that deserve more trials, each with its weight and its number of trials.
    fn wanted(&self) -> Vec<(Parts, f64, usize)> {
        let (hits, _) = self.rate();
        let (enough, shortcuts) = (self.enough(), self.shortcuts());
        let few = if hits == 0 { GIVE_UP } else { (enough / 2).max(2) };
        let mut wanted = Vec::from_iter(shortcuts.into_iter().map(|test| (test, 3.0, few)));
        let repeats = self.count(&self.best, &[Answer::Clean]) + HITS;
        wanted.push((self.best.clone(), if hits == 1 { 3.0 } else { 2.0 }, repeats));
        if !self.is_established() {
            let weight = if hits == 0 { 1.0 } else { 2.0 };
            wanted.extend(self.essential().iter().map(|need| (self.without(need), weight, enough)));
            return wanted;
        }
        let (all, essential) = (self.all_needs(), self.essential());
        let delays = all.iter().filter(|need| !essential.contains(need));
        wanted.extend(delays.map(|need| (self.without(need), 2.0, enough)));
        if essential.len() > 1 {
            // Each further fault is another chance to have been wrong.
            wanted.extend(essential.iter().map(|need| (self.without(need), 2.0, 2 * enough)));
        }
        for &at in &self.best {
            let trials = match &self.parts[at] {
                Part::Fault { .. } => few,
                // A finding that needs a fault can be avoided by leaving that out.
                Part::Action(_) if all.is_empty() => enough,
                Part::Option(_) | Part::Pauses => enough,
                Part::Action(_) | Part::Loss => 0,
            };
            wanted.push((self.without_part(at), 1.0, trials));
        }
        wanted
    }

    /// The test of the next trial; `None` if none is due until a pending trial has ended.
    pub(super) fn next(&self) -> Option<Parts> {
        if self.trials.len() >= GIVE_UP && self.trials.iter().all(|(_, answer)| *answer != Answer::Hit) {
            return None;
        }
        let due = self.wanted().into_iter().filter_map(|(test, weight, most)| {
            let begun = self.count(&test, &[Answer::Pending, Answer::Hit, Answer::Clean]);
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

    pub(super) fn test(&self, trial: usize) -> &Parts {
        &self.trials[trial].0
    }

    pub(super) fn has_tried(&self, test: &Parts) -> bool {
        self.trials.iter().any(|(tried, _)| tried == test)
    }

    /// Records a trial that did not show the violation.
    pub(super) fn miss(&mut self, trial: usize, answer: Answer) {
        self.trials[trial].1 = answer;
        self.conclude();
    }

    /// Records a trial that showed the violation after the `reached` parts. Returns whether they are the smallest.
    pub(super) fn hit(&mut self, trial: usize, reached: &Parts) -> bool {
        let test = self.only(reached, |_, _| true);
        let is_fewer = self.faults(&test).count() < self.faults(&self.best).count();
        let is_best = test.is_subset(&self.best) || is_fewer && !self.is_established();
        if is_best {
            self.best.clone_from(&test);
        }
        self.trials[trial] = (test, Answer::Hit);
        self.conclude();
        is_best
    }

    pub(super) fn begun(&self) -> usize {
        self.trials.len()
    }

    pub(super) fn is_pending(&self) -> bool {
        self.trials.iter().any(|(_, answer)| *answer == Answer::Pending)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use rand::{Rng as _, SeedableRng as _};
    use rand_chacha::ChaCha8Rng;

    use super::*;

    /// Each fault is the name of a need; `|` begins a phase, and a fault that ends in `?` waits for a call.
    fn parts(faults: &str) -> Vec<Part> {
        let phases = faults.split('|').enumerate();
        let faults = phases.flat_map(|(phase, faults)| faults.split_whitespace().map(move |it| (phase, it)));
        let part = |(phase, fault): (usize, &str)| Part::Fault {
            need: Need::named(fault.trim_end_matches('?')),
            phase,
            waits: fault.ends_with('?'),
        };
        faults.map(part).chain([Part::Loss, Part::Option("a=1".into()), Part::Action("cas".into())]).collect()
    }

    /// Makes at most 60 trials, three at a time, against a bug that shows at `rate` in tests with the `needed` parts.
    fn inquire(faults: &str, guess: &str, needed: &[usize], rate: f64, seed: u64) -> Experiments {
        let (parts, rng) = (parts(faults), &mut ChaCha8Rng::seed_from_u64(seed));
        let mut it =
            Experiments::new(parts.clone(), &(0..parts.len()).collect(), Some(vec![guess.to_owned()]));
        let mut pending = VecDeque::new();
        loop {
            while let Some(test) = it.next().filter(|_| pending.len() < 3 && it.begun() < 60) {
                pending.push_back(it.begin(test));
            }
            let Some(trial) = pending.pop_front() else { return it };
            let test = it.test(trial).clone();
            match needed.iter().all(|at| test.contains(at)) && rng.random_bool(rate) {
                true => _ = it.hit(trial, &test),
                false => it.miss(trial, Answer::Clean),
            }
        }
    }

    fn classes(it: &Experiments) -> String {
        Vec::from_iter(it.needs().iter().map(Need::words)).join(", ")
    }

    #[test]
    fn the_needed_faults_are_established_whatever_the_guess() {
        let faults = "partition slow-disk power | clock kill";
        for (guess, needed, words) in [
            ("disk", &[2, 5][..], "a power failure"),
            ("power", &[2], "a kill or restart"),
            ("kill", &[1, 2], "a kill or restart, a slow disk"),
            ("network", &[3, 4], "a clock skew, a kill or restart"),
            ("network", &[1], "a slow disk"),
            ("clock", &[], ""),
        ] {
            let it = inquire(faults, guess, needed, 1.0, 0);
            assert_eq!((it.is_established(), classes(&it).as_str()), (true, words));
            assert!(it.begun() <= 40 && it.rate().0 >= HITS, "{words}: {} trials", it.begun());
            assert!(it.best.iter().filter(|&&at| at < 7).eq(needed), "{words}: {:?}", it.best);
        }
    }

    #[test]
    fn one_of_many_faults_at_calls_is_found_in_few_trials() {
        for needed in 0..16 {
            let it = inquire(&"call? kill? call? pause? ".repeat(4), "kill", &[needed], 1.0, 0);
            assert!(it.is_established() && it.best.iter().filter(|&&at| at < 16).eq(&[needed]));
            assert!(it.begun() <= 30, "{needed}: {} trials", it.begun());
        }
    }

    #[test]
    fn the_option_and_the_operation_of_a_bug_without_faults_are_found() {
        let it = inquire("kill", "kill", &[2, 3], 1.0, 0);
        assert!(it.needed().eq(&[Part::Option("a=1".into()), Part::Action("cas".into())]));
        assert_eq!(inquire("kill", "kill", &[], 1.0, 0).needed().count(), 0);
    }

    #[test]
    fn a_rare_bug_is_left_open_rather_than_blamed_on_the_wrong_fault() {
        for (rate, least) in [(0.7, 90), (0.3, 50), (0.05, 0)] {
            let all = (0..100).map(|seed| inquire("partition clock kill", "clock", &[0], rate, seed));
            let established = Vec::from_iter(all.filter(Experiments::is_established));
            let wrong = established.iter().filter(|it| classes(it) != "a network fault").count();
            assert!(established.len() >= least && wrong <= 3, "{rate}: {wrong} of {}", established.len());
        }
        assert_eq!(inquire("partition kill", "kill", &[0], 0.0, 0).begun(), GIVE_UP);
    }
}
