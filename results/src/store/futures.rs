//! The share of a deterministic run's branches that fail, as a function of the moment at which they part from it.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The branches from one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Moment {
    /// Nanoseconds since time zero of the run.
    pub time_ns: u64,
    /// The number of futures from this moment that were invalid.
    pub failed: usize,
    /// The number of futures that were run from it.
    pub futures: usize,
}

impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {} from {:.3} s fail", self.failed, self.futures, self.time_ns as f64 / 1e9)
    }
}

/// The result of `squall shrink`'s measurement.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Curve {
    /// In order of time. The last is that of the violation.
    pub moments: Vec<Moment>,
    /// The events at the jump, in words.
    pub events: Vec<String>,
}

/// The branches from several moments together, at the last of them.
fn pooled(moments: &[Moment]) -> Option<Moment> {
    let sum = |of: fn(&Moment) -> usize| moments.iter().map(of).sum();
    Some(Moment {
        time_ns: moments.last()?.time_ns,
        failed: sum(|it| it.failed),
        futures: sum(|it| it.futures),
    })
}

impl Curve {
    /// The two neighbouring moments between which the share rises. If the first branches never fail, that is before the
    /// first that does. Otherwise it is where one step fits the curve best. `None` if most fail from the start.
    pub fn jump(&self) -> Option<[Moment; 2]> {
        let (all, first) = (&self.moments, self.moments.first()?);
        let fit = |at: &usize| {
            let [before, after] = [&all[..*at], &all[*at..]].map(|part| pooled(part).unwrap_or(*first));
            let [one, other] = [before, after].map(|it| it.futures as f64);
            let rise = after.failed as f64 / other - before.failed as f64 / one;
            rise * (one * other / (one + other)).sqrt()
        };
        let at = match first.failed {
            0 => all.iter().position(|moment| moment.failed > 0)?,
            failed if 2 * failed > first.futures => return None,
            _ => (1..all.len()).max_by(|one, other| fit(one).total_cmp(&fit(other)))?,
        };
        Some([all[at - 1], all[at]])
    }

    /// The result in one sentence, without the events.
    pub fn sentence(&self) -> String {
        let Some(jump) = self.jump() else {
            return match self.moments.as_slice() {
                [first, _, ..] => format!("it needs no particular moment: {first}"),
                _ => "no moment was measured: give shrink more time with --for".to_owned(),
            };
        };
        if self.moments.last() == Some(&jump[1]) {
            let (last_s, own) = (jump[0].time_ns as f64 / 1e9, "only the run itself was seen to fail");
            return format!("the run was decided after {last_s:.3} s, and from there on {own}");
        }
        let parts = self.moments.split_at(self.moments.partition_point(|it| it.time_ns < jump[1].time_ns));
        let [before, after] = [parts.0, parts.1].map(|part| pooled(part).unwrap_or(jump[0]));
        let [from_s, to_s] = jump.map(|moment| moment.time_ns as f64 / 1e9);
        format!(
            "the run was decided between {from_s:.3} s and {to_s:.3} s: {} of {} earlier branches fail, and {} of {} \
             later ones",
            before.failed, before.futures, after.failed, after.futures
        )
    }

    /// The command that stops the run with this name just after the jump.
    pub fn hold_command(&self, run: &str) -> Option<String> {
        let after = self.jump().map(|[_, after]| after).filter(|after| Some(after) != self.moments.last())?;
        Some(format!("squall rerun {run} --hold-at {:.3}s", after.time_ns as f64 / 1e9))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_jump_is_at_the_first_failure_or_at_the_best_step() {
        let jump = |failed: &[usize]| {
            let moments = (0..).zip(failed).map(|(time_ns, &failed)| Moment { time_ns, failed, futures: 4 });
            Curve { moments: moments.collect(), events: Vec::new() }.jump().map(|[_, after]| after.time_ns)
        };
        assert_eq!(jump(&[0, 0, 1, 0, 4]), Some(2));
        assert_eq!(jump(&[1, 0, 2, 1, 4, 3, 4]), Some(4));
        assert_eq!(jump(&[3, 4, 4]), None);
        assert_eq!(jump(&[]), None);
    }
}
