//! Chooses the test of the next trial.

use std::ops::ControlFlow;

use squall_results::hunt::Need;

use super::{Answer, Budget, Experiments, Part, Parts};
use crate::chance::clean_runs_needed;

/// The trials end after this many if none has shown the violation.
pub(super) const GIVE_UP: usize = 16;

/// The most clean trials that `shrink` spends on a test that says nothing about the cause.
const CLEAN_MAX: usize = 30;

/// A phase with more faults than this is halved before single faults are left out.
const CROWDED: usize = 6;

/// A test is not tried again after this many trials that ended without an answer.
const VOID_MAX: usize = 3;

impl Experiments {
    /// The test of the next trial; `None` if none is due until a pending trial has ended.
    pub(in crate::hunt::reduce) fn next(&self) -> Option<Parts> {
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
        tests.extend(self.halves().iter().map(|half| of_faults(&|at, _, _| half.contains(&at))));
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

    /// The halves of the faults that wait for calls, or else of a single phase with many faults. Neighbours in such a
    /// phase may need each other, so its middle half counts too.
    fn halves(&self) -> Vec<Vec<usize>> {
        let is_crowded = !self.waits() && self.phases(&self.best).len() == 1 && self.fault_count() > CROWDED;
        let faults = match is_crowded {
            true => Vec::from_iter(self.faults(&self.best).map(|(at, _)| at)),
            false => Vec::from_iter(self.waiting()),
        };
        let (earlier, later) = faults.split_at(faults.len() / 2);
        if earlier.is_empty() {
            return Vec::new();
        }
        let middle = is_crowded.then(|| &faults[earlier.len() / 2..][..later.len()]);
        [later, earlier].into_iter().chain(middle).map(<[usize]>::to_vec).collect()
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
                Part::Option(_) | Part::Pauses(_) | Part::LargeValues => enough,
                Part::Action(_) | Part::Loss => 0,
            };
            wanted.push((self.without_part(at), 1.0, trials));
        }
        wanted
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

    /// The number of trials for a test that would be smaller, but whose failure would say nothing about the cause.
    fn few(&self, enough: usize) -> usize {
        match self.budget {
            _ if self.rate().0 == 0 => GIVE_UP,
            Budget::Hunt => (enough / 2).max(2).min(enough),
            Budget::Shrink | Budget::ShrinkExactly => enough.min(CLEAN_MAX),
        }
    }
}
