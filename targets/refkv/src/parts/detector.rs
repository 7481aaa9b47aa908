//! The phi-accrual failure detector (Hayashibara et al., *The φ Accrual Failure Detector*, SRDS 2004).
//!
//! A timeout gives a binary answer, *alive* or *dead*. This detector instead measures how unlikely the current silence
//! is, given the earlier intervals between heartbeats: φ = 1 means that such a silence occurs by chance once in ten
//! times, φ = 3 once in a thousand. So a slow network raises the mean interval instead of causing false alarms.
//! Intervals are assumed to be exponentially distributed, as in Cassandra.

/// Watches one other node.
#[derive(Debug, Clone)]
pub(crate) struct Detector {
    /// The lower bound of the mean, so that frequent messages do not make the detector more sensitive.
    expected_ms: f64,
    mean_ms: f64,
    last_ms: u64,
}

impl Detector {
    /// A detector that expects a heartbeat every `expected_ms`, and counts `now_ms` as the first one.
    pub(crate) fn new(expected_ms: u64, now_ms: u64) -> Detector {
        Detector { expected_ms: expected_ms as f64, mean_ms: expected_ms as f64, last_ms: now_ms }
    }

    /// Records a heartbeat.
    pub(crate) fn heard(&mut self, now_ms: u64) {
        let interval = now_ms.saturating_sub(self.last_ms) as f64;
        // An exponential moving average over roughly the last twenty intervals.
        self.mean_ms = (0.95 * self.mean_ms + 0.05 * interval).max(self.expected_ms);
        self.last_ms = now_ms;
    }

    /// The suspicion level φ: -log10 of the probability that a live node stays silent this long.
    pub(crate) fn phi(&self, now_ms: u64) -> f64 {
        now_ms.saturating_sub(self.last_ms) as f64 / self.mean_ms * std::f64::consts::LOG10_E
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suspicion_depends_on_the_earlier_heartbeat_interval() {
        let phi_after = |pace: u64| {
            let mut detector = Detector::new(50, 0);
            (1..200).for_each(|n| detector.heard(n * pace));
            detector.phi(199 * pace + 500)
        };
        assert!(phi_after(50) > 4.0 && phi_after(200) < 1.2, "{} {}", phi_after(50), phi_after(200));
    }
}
