//! Finds the fault at a call that a failed run needed, by repeating the run with fewer of its faults.

use std::collections::VecDeque;

/// A bisection of the faults of a failed run. Its last trials have no fault, to see whether any is needed.
pub(super) struct Narrowing<T> {
    /// The fewest faults with which a run has failed.
    failed: Vec<T>,
    /// The trials that have not begun.
    due: VecDeque<Vec<T>>,
}

impl<T: Clone> Narrowing<T> {
    /// Takes the faults in the order of their injection.
    pub(super) fn new(failed: Vec<T>) -> Narrowing<T> {
        // A run ends at a broken rule, so the later faults are the more likely.
        let (earlier, later) = failed.split_at(failed.len() / 2);
        let halves = [later, earlier].into_iter().filter(|half| half.len() < failed.len());
        // A fault does not do its harm every time, so each half gets a second trial.
        let due = halves.clone().chain(halves).map(<[T]>::to_vec).collect();
        Narrowing { failed, due }
    }

    pub(super) fn is_due(&self) -> bool {
        !self.due.is_empty()
    }

    /// The faults of the next trial.
    pub(super) fn next(&mut self) -> Option<Vec<T>> {
        self.due.pop_front()
    }

    /// Records that a trial has failed after these faults.
    pub(super) fn fail(&mut self, faults: Vec<T>) {
        if faults.len() < self.failed.len() {
            *self = Narrowing::new(faults);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The fewest faults that are found, and the number of trials, if a run fails whenever it has those `needed`.
    fn narrowed(needed: &[u32]) -> (Vec<u32>, usize) {
        let (mut narrowing, mut trials) = (Narrowing::new(Vec::from_iter(0..16)), 0);
        while let Some(faults) = narrowing.next() {
            trials += 1;
            if needed.iter().all(|fault| faults.contains(fault)) {
                narrowing.fail(faults);
            }
        }
        (narrowing.failed, trials)
    }

    #[test]
    fn the_needed_fault_is_found_in_few_trials() {
        for needed in 0..16 {
            let (found, trials) = narrowed(&[needed]);
            assert!(found == [needed] && trials <= 10, "{needed}: {found:?} in {trials} trials");
        }
        assert_eq!(narrowed(&[]), (vec![], 5));
        assert_eq!(narrowed(&[4, 5]).0, [4, 5]);
    }
}
