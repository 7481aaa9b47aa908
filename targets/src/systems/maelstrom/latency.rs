//! The delay of messages between servers: Maelstrom's `--latency` and `--latency-dist`.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use serde::{Deserialize, Serialize};
use squall_history::Unknown;

/// The maximum mean latency: one hour.
const MEAN_MAX_MS: f64 = 3_600_000.0;

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
enum Distribution {
    #[default]
    Constant,
    /// From zero to twice the mean.
    Uniform,
    Exponential,
}

/// Generates the delays. The delay of the n-th message on a link depends only on the seed.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Latency {
    mean_ms: f64,
    distribution: Distribution,
    pub(super) seed: u64,
    /// Messages so far, by source and destination.
    #[serde(skip)]
    sent: HashMap<(String, String), u64>,
}

impl Latency {
    /// Parses a mean such as `100`, `100ms` or `0.1s`, and the name of a distribution.
    pub(super) fn parse(mean: Option<&str>, distribution: Option<&str>) -> Result<Latency> {
        let text = mean.unwrap_or("0");
        let (number, unit_ms) = match (text.strip_suffix("ms"), text.strip_suffix('s')) {
            (None, Some(seconds)) => (seconds, 1_000.0),
            (number, _) => (number.unwrap_or(text), 1.0),
        };
        let mean_ms = number.parse::<f64>().ok().map(|number| number * unit_ms);
        let mean_ms = mean_ms.filter(|mean_ms| (0.0..=MEAN_MAX_MS).contains(mean_ms)).with_context(|| {
            format!("the latency is a time of at most an hour, such as 100ms, not {text:?}")
        })?;
        let distribution = match distribution.unwrap_or("constant") {
            "constant" => Distribution::Constant,
            "uniform" => Distribution::Uniform,
            "exponential" => Distribution::Exponential,
            name => bail!(Unknown::new("latency distribution", name, ["constant", "uniform", "exponential"])),
        };
        Ok(Latency { mean_ms, distribution, ..Latency::default() })
    }

    /// The delay of the next message of this link; `None` in a network without latency.
    pub(super) fn next(&mut self, src: &str, dest: &str) -> Option<Duration> {
        if self.mean_ms <= 0.0 {
            return None;
        }
        let sent = self.sent.entry((src.to_owned(), dest.to_owned())).or_default();
        *sent += 1;
        let mut hasher = DefaultHasher::new();
        // The label keeps these draws independent of those of `Loss`.
        ("latency", self.seed, src, dest, *sent).hash(&mut hasher);
        let below_one = (hasher.finish() >> 11) as f64 / (1_u64 << 53) as f64;
        let factor = match self.distribution {
            Distribution::Constant => 1.0,
            Distribution::Uniform => 2.0 * below_one,
            Distribution::Exponential => (1.0 - below_one).ln().abs(),
        };
        Some(Duration::from_secs_f64(self.mean_ms * factor / 1_000.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn delays_ms(mean: &str, distribution: &str, seed: u64) -> Vec<u128> {
        let mut latency = Latency { seed, ..Latency::parse(Some(mean), Some(distribution)).unwrap() };
        (0..10_000).map(|_| latency.next("n0", "n1").unwrap().as_millis()).collect()
    }

    #[test]
    fn each_distribution_has_the_mean_and_its_own_spread() {
        for (distribution, longest) in
            [("constant", 100..101), ("uniform", 190..200), ("exponential", 500..4000)]
        {
            let delays = delays_ms("100", distribution, 1);
            assert!((95..105).contains(&(delays.iter().sum::<u128>() / 10_000)), "{distribution}");
            assert!(longest.contains(delays.iter().max().unwrap()), "{distribution}");
        }
    }

    #[test]
    fn the_seed_decides_the_delays_however_the_mean_is_written() {
        assert!(
            ["100ms", "0.1s"]
                .iter()
                .all(|mean| delays_ms(mean, "uniform", 1) == delays_ms("100", "uniform", 1))
        );
        assert_ne!(delays_ms("100", "uniform", 1), delays_ms("100", "uniform", 2));
        assert_eq!(Latency::parse(None, None).unwrap().next("n0", "n1"), None);
        assert!(
            ["-1", "NaN", "inf", "soon", ""].iter().all(|mean| Latency::parse(Some(mean), None).is_err())
        );
        assert!(Latency::parse(None, Some("normal")).is_err());
    }
}
