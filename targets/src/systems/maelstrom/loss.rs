//! Random loss of messages between nodes. Packet loss cannot achieve this, because TCP retransmits.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use anyhow::{Context as _, Result};
use serde::{Deserialize, Serialize};

/// Decides which messages are lost. The fate of the n-th message of a link depends only on the seed.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Loss {
    probability: f64,
    pub(super) seed: u64,
    /// Messages so far, by destination.
    #[serde(skip)]
    sent: HashMap<String, u64>,
}

impl Loss {
    /// Parses `10%` or `0.1`.
    pub(super) fn parse(text: &str) -> Result<Loss> {
        let (number, whole) = text.strip_suffix('%').map_or((text, 1.0), |number| (number, 100.0));
        let probability = number.parse::<f64>().ok().map(|number| number / whole);
        let probability = probability
            .filter(|probability| (0.0..=1.0).contains(probability))
            .with_context(|| format!("option loss is a probability such as 10% or 0.1, not {text:?}"))?;
        Ok(Loss { probability, ..Loss::default() })
    }

    /// Whether the next message of this link is lost.
    pub(super) fn drops(&mut self, src: &str, dest: &str) -> bool {
        let sent = self.sent.entry(dest.to_owned()).or_default();
        *sent += 1;
        let mut hasher = DefaultHasher::new();
        (self.seed, src, dest, *sent).hash(&mut hasher);
        (hasher.finish() as f64) < self.probability * u64::MAX as f64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_seed_decides_which_messages_are_lost() {
        let lost = |text: &str, seed: u64| {
            let mut loss = Loss { seed, ..Loss::parse(text).unwrap() };
            (0..1000).filter(|_| loss.drops("n0", "n1")).collect::<Vec<_>>()
        };
        assert_eq!(lost("25%", 1), lost("0.25", 1));
        assert_ne!(lost("25%", 1), lost("25%", 2));
        assert!((180..320).contains(&lost("25%", 1).len()) && lost("0", 1).is_empty());
        assert!(["2", "-1%", "NaN", "some"].iter().all(|text| Loss::parse(text).is_err()));
    }
}
