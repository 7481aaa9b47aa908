//! Decides whether an action or a load succeeds about as often after the faults as it did before them.
//!
//! The attempts after the recovery are judged in batches, so that a system may take its time to get well: a pool drops
//! its dead connections one by one. The first batch that resembles the time before the faults ends the comparison.

use squall_checkers::Type;

use crate::chance;

/// The size of the first batch of a frequent operation, and the limit to which later ones double.
pub(super) const BATCH: usize = 16;
const BATCH_MAX: usize = 64;

/// The first batch of a rare operation is this part of its attempts, so that it prolongs the run by no more.
const ONE_IN: usize = 6;

/// The smallest first batch.
const BATCH_MIN: usize = 3;

/// A batch may have an error in one of this many attempts.
const ERRORS_ONE_IN: usize = 20;

/// A batch differs from the time before the faults if chance explains the difference with at most this probability.
const DIFFERS_CHANCE: f64 = 0.02;

/// More errors are a violation from this probability down.
const VIOLATION_CHANCE: f64 = 0.001;

/// A violation, and a doubt about refusals, also need this much growth in the share of the failures.
const GROWTH_MIN: f64 = 0.2;

/// The outcomes of some attempts.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Sample {
    pub(super) attempts: usize,
    pub(super) oks: usize,
    /// The attempts that ended as `info`.
    errors: usize,
    /// The errors that ran out of time, as they may on a busy machine.
    timeouts: usize,
}

impl Sample {
    pub(super) fn add(&mut self, kind: Type, is_late: bool) {
        self.attempts += 1;
        self.oks += usize::from(kind == Type::Ok);
        self.errors += usize::from(kind == Type::Info);
        self.timeouts += usize::from(kind == Type::Info && is_late);
    }

    fn joined(self, other: Sample) -> Sample {
        Sample {
            attempts: self.attempts + other.attempts,
            oks: self.oks + other.oks,
            errors: self.errors + other.errors,
            timeouts: self.timeouts + other.timeouts,
        }
    }

    fn share(&self, of: usize) -> f64 {
        of as f64 / self.attempts.max(1) as f64
    }
}

/// The result of a [`Comparison`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    Same,
    /// It reports failures on purpose far more often, which may be right.
    MoreRefusals,
    /// It has more errors, but they are few or may be the machine's.
    MoreErrors,
    /// It has far more errors, and chance does not explain that.
    Degraded,
}

/// The attempts of one operation after the recovery.
pub(super) struct Comparison {
    pub(super) before: Sample,
    /// Whether errors are normal for it. Otherwise a short time without any proves that it should have none.
    has_errors: bool,
    size: usize,
    batch: Sample,
    /// The last batch that was worse.
    failed: Sample,
}

impl Comparison {
    /// `attempts` is the number in the whole run. The user may have `declared` that it has errors.
    pub(super) fn new(before: Sample, attempts: usize, declared: bool) -> Comparison {
        let size = (attempts / ONE_IN).clamp(BATCH_MIN, BATCH).min(attempts);
        let has_errors = declared && before.attempts > 0 || before.errors > 0;
        Comparison { before, has_errors, size, batch: Sample::default(), failed: Sample::default() }
    }

    /// Asks for a longer first batch, because it has had errors since the faults ended.
    pub(super) fn distrust(&mut self) {
        self.size = self.size.max(BATCH / 2);
    }

    /// Asks for a longer first batch, because only some of its attempts go to each replica.
    pub(super) fn widen(&mut self, attempts: usize) {
        self.size = self.size.max((attempts / 2).min(BATCH_MAX));
    }

    /// Whether it needs further attempts.
    pub(super) fn is_open(&self) -> bool {
        self.batch.attempts < self.size
    }

    pub(super) fn add(&mut self, kind: Type, is_late: bool) {
        if !self.is_open() {
            return;
        }
        self.batch.add(kind, is_late);
        // A short batch cannot make a drop significant.
        let is_unclear = self.size < BATCH && self.has_dropped(self.batch);
        if !self.is_open() && (is_unclear || self.change_in(self.batch) != Change::Same) {
            self.failed = std::mem::take(&mut self.batch);
            self.size = (2 * self.size).clamp(BATCH, BATCH_MAX);
        }
    }

    /// The attempts that decide, once the comparison has ended or its time is over. A short good batch does not
    /// outweigh a bad one.
    pub(super) fn after(&self) -> Sample {
        let is_good = self.batch.attempts >= BATCH / 2 && self.change_in(self.batch) == Change::Same;
        if is_good || !self.is_open() { self.batch } else { self.failed.joined(self.batch) }
    }

    pub(super) fn change(&self) -> Change {
        self.change_in(self.after())
    }

    fn has_dropped(&self, after: Sample) -> bool {
        self.before.share(self.before.oks) - after.share(after.oks) >= GROWTH_MIN
    }

    fn change_in(&self, after: Sample) -> Change {
        let before = self.before;
        let chance =
            |earlier, later| chance::of_more_misses((earlier, before.attempts), (later, after.attempts));
        let in_time = after.errors - after.timeouts;
        let growth = after.share(in_time) - before.share(before.errors);
        if growth >= GROWTH_MIN && chance(before.errors, in_time) <= VIOLATION_CHANCE {
            return Change::Degraded;
        }
        let is_usual = self.has_errors && chance(before.errors, after.errors) > DIFFERS_CHANCE;
        if after.errors > after.attempts / ERRORS_ONE_IN && !is_usual {
            return Change::MoreErrors;
        }
        if self.has_dropped(after)
            && chance(before.attempts - before.oks, after.attempts - after.oks) <= DIFFERS_CHANCE
        {
            return Change::MoreRefusals;
        }
        Change::Same
    }
}

#[cfg(test)]
mod tests {
    use rand::{Rng as _, SeedableRng as _};
    use rand_chacha::ChaCha8Rng;

    use super::*;

    /// How many of 200 comparisons have each result: the same, a doubt, a violation. The operation fails in this way,
    /// at these rates before and after the faults, and has these numbers of attempts then.
    fn results(failure: Type, rates: [f64; 2], attempts: [usize; 2]) -> [usize; 3] {
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let mut draw = |rate| if rng.random_bool(rate) { failure } else { Type::Ok };
        let mut counts = [0; 3];
        for _ in 0..200 {
            let mut before = Sample::default();
            for _ in 0..attempts[0] {
                before.add(draw(rates[0]), false);
            }
            let declared = failure == Type::Info && rates[0] > 0.0;
            let mut comparison = Comparison::new(before, 6 * attempts[0], declared);
            for _ in 0..attempts[1] {
                comparison.add(draw(rates[1]), false);
            }
            counts[match comparison.change() {
                Change::Same => 0,
                Change::MoreErrors | Change::MoreRefusals => 1,
                Change::Degraded => 2,
            }] += 1;
        }
        counts
    }

    #[test]
    fn an_operation_that_fails_as_often_as_before_has_recovered() {
        for failure in [Type::Info, Type::Fail] {
            for rate in [0.0, 0.05, 0.3, 0.5, 0.9] {
                for before in [3, 20, 200] {
                    let [same, _, violations] = results(failure, [rate, rate], [before, 500]);
                    assert!(
                        same >= 194 && violations == 0,
                        "{failure:?} {rate} {before}: {same}, {violations}"
                    );
                }
            }
        }
    }

    #[test]
    fn many_errors_are_a_violation_and_few_attempts_only_a_doubt() {
        assert_eq!(results(Type::Info, [0.0, 0.7], [30, 500]), [0, 0, 200]);
        let [same, _, violations] = results(Type::Info, [0.0, 0.7], [3, 8]);
        assert!(same <= 12 && violations == 0, "{same}, {violations}");
        let [same, ..] = results(Type::Info, [0.0, 0.25], [30, 500]);
        assert!(same <= 10, "{same}");
    }

    #[test]
    fn refusals_and_timeouts_are_never_a_violation() {
        assert_eq!(results(Type::Fail, [0.0, 0.9], [30, 500]), [0, 200, 0]);
        let [same, _, violations] = results(Type::Fail, [0.0, 0.5], [200, 500]);
        assert!(same <= 10 && violations == 0, "{same}, {violations}");
        let before = Sample { attempts: 100, oks: 100, ..Sample::default() };
        let mut comparison = Comparison::new(before, 600, false);
        (0..100).for_each(|_| comparison.add(Type::Info, true));
        assert_eq!(comparison.change(), Change::MoreErrors);
    }

    #[test]
    fn errors_that_end_in_time_are_forgiven() {
        let before = Sample { attempts: 100, oks: 100, ..Sample::default() };
        let mut comparison = Comparison::new(before, 600, false);
        (0..300).for_each(|at| {
            comparison.add(if at < 100 && at % 2 == 0 { Type::Info } else { Type::Ok }, false)
        });
        assert!(!comparison.is_open() && comparison.change() == Change::Same);
    }
}
