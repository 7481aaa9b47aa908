//! The phi-accrual failure detector (Hayashibara et al., *The φ Accrual Failure Detector*, SRDS 2004).
//!
//! A time-out says *alive* or *dead*. This detector says how surprising the present silence is, given the pace at which
//! signs of life came before: φ = 1 means that such a silence comes by chance once in ten times, φ = 3 once in a
//! thousand. So a slow network raises the mean and not the alarm. Intervals are taken as exponentially distributed, as
//! Cassandra does.

/// Watches one other node.
#[derive(Debug, Clone)]
pub struct Detector {
    /// Signs of life that come more often do not make it more impatient.
    expected_ms: f64,
    mean_ms: f64,
    last_ms: u64,
}

impl Detector {
    /// A detector that expects a sign of life this often, and takes the present moment for the first.
    pub fn new(expected_ms: u64, now_ms: u64) -> Detector {
        Detector { expected_ms: expected_ms as f64, mean_ms: expected_ms as f64, last_ms: now_ms }
    }

    /// A sign of life came.
    pub fn heard(&mut self, now_ms: u64) {
        let interval = now_ms.saturating_sub(self.last_ms) as f64;
        // The last twenty or so count.
        self.mean_ms = (0.95 * self.mean_ms + 0.05 * interval).max(self.expected_ms);
        self.last_ms = now_ms;
    }

    /// How surprising the silence is: -log10 of the chance that it lasts so long by itself.
    pub fn phi(&self, now_ms: u64) -> f64 {
        now_ms.saturating_sub(self.last_ms) as f64 / self.mean_ms * std::f64::consts::LOG10_E
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silence_is_judged_by_the_pace_before_it() {
        let phi_after = |pace: u64| {
            let mut detector = Detector::new(50, 0);
            (1..200).for_each(|n| detector.heard(n * pace));
            detector.phi(199 * pace + 500)
        };
        assert!(phi_after(50) > 4.0 && phi_after(200) < 1.2, "{} {}", phi_after(50), phi_after(200));
    }
}
