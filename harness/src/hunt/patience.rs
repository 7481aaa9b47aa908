//! Learns from the runs that went well how long one kind of wait takes in this system.

use std::time::Duration;

/// A wait is unusual if it takes this many times as long as the median.
const UNUSUAL: u32 = 4;

/// It is overdue if it also exceeds the longest by this factor. So a fault that the system handles slowly, but
/// correctly, raises a suspicion only the first time.
const OVERDUE: f64 = 1.25;

/// The usual wait until a run has gone well. With a frequent bug, none may.
const ASSUMED: Duration = Duration::from_millis(2500);

/// The longest wait of each run without a violation, in ascending order.
#[derive(Default)]
pub(super) struct Patience(Vec<Duration>);

impl Patience {
    pub(super) fn learn(&mut self, waited: Duration) {
        self.0.insert(self.0.partition_point(|it| *it < waited), waited);
    }

    /// Whether a run that has waited for this long is likely to wait much longer.
    pub(super) fn is_unusual(&self, waited: Duration) -> bool {
        waited >= UNUSUAL * *self.0.get(self.0.len() / 2).unwrap_or(&ASSUMED)
    }

    /// Whether it is likely to be invalid.
    pub(super) fn is_overdue(&self, waited: Duration) -> bool {
        self.is_unusual(waited) && self.0.last().is_none_or(|longest| waited >= longest.mul_f64(OVERDUE))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_that_once_ended_well_frees_its_place_but_raises_no_suspicion() {
        let judged = |patience: &Patience, seconds| {
            let waited = Duration::from_secs(seconds);
            (patience.is_unusual(waited), patience.is_overdue(waited))
        };
        let mut patience = Patience::default();
        assert_eq!([judged(&patience, 9), judged(&patience, 10)], [(false, false), (true, true)]);
        for seconds in [2, 1, 2] {
            patience.learn(Duration::from_secs(seconds));
        }
        assert_eq!([judged(&patience, 7), judged(&patience, 8)], [(false, false), (true, true)]);
        patience.learn(Duration::from_secs(40));
        assert_eq!([judged(&patience, 45), judged(&patience, 50)], [(true, false), (true, true)]);
    }
}
