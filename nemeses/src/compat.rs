//! Exhaustive types of the first release, which cannot gain variants. They forward to the current types.
#![expect(deprecated, missing_docs)]

use std::fmt;
use std::str::FromStr;

use anyhow::{Result, bail};
use rand_chacha::ChaCha8Rng;

use crate::NodeChoice;

#[deprecated(note = "use `NodeChoice`")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeSpec {
    One,
    Minority,
    Majority,
    MinorityThird,
    Primaries,
    Followers,
    All,
    Nodes(Vec<String>),
}

impl NodeSpec {
    pub fn choose(
        &self,
        names: &[String],
        primaries: &[String],
        rng: &mut ChaCha8Rng,
    ) -> Result<(Vec<String>, Option<&'static str>)> {
        self.today().choose(names, primaries, rng)
    }

    fn today(&self) -> NodeChoice {
        match self.clone() {
            NodeSpec::One => NodeChoice::One,
            NodeSpec::Minority => NodeChoice::Minority,
            NodeSpec::Majority => NodeChoice::Majority,
            NodeSpec::MinorityThird => NodeChoice::MinorityThird,
            NodeSpec::Primaries => NodeChoice::Primaries,
            NodeSpec::Followers => NodeChoice::Followers,
            NodeSpec::All => NodeChoice::All,
            NodeSpec::Nodes(nodes) => NodeChoice::Nodes(nodes),
        }
    }
}

impl FromStr for NodeSpec {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<NodeSpec> {
        Ok(match text.parse()? {
            NodeChoice::One => NodeSpec::One,
            NodeChoice::Minority => NodeSpec::Minority,
            NodeChoice::Majority => NodeSpec::Majority,
            NodeChoice::MinorityThird => NodeSpec::MinorityThird,
            NodeChoice::Primaries => NodeSpec::Primaries,
            NodeChoice::Followers => NodeSpec::Followers,
            NodeChoice::All => NodeSpec::All,
            NodeChoice::Nodes(nodes) => NodeSpec::Nodes(nodes),
            later => bail!("{later} is not a NodeSpec: parse it as a NodeChoice"),
        })
    }
}

impl fmt::Display for NodeSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.today().fmt(f)
    }
}
