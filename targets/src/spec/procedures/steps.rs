//! An operator's steps, each with the nodes on which it runs.

use anyhow::{Result, ensure};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use squall_history::Unknown;

use crate::step::{Step, beside};

/// A maintenance operation, or a step of a procedure.
#[derive(Clone, Debug, Deserialize)]
#[serde(expecting = "a table such as { run = [COMMAND] }")]
pub(crate) struct Operation {
    /// Where the operation runs. A maintenance operation takes any choice of nodes, `one` by default. A step of a
    /// procedure takes `one`, `all`, `primaries`, or `member` for the node that leaves or joins.
    pub(crate) nodes: Option<String>,
    #[serde(flatten, deserialize_with = "step")]
    pub(crate) step: Step,
}

fn step<'de, D: Deserializer<'de>>(rest: D) -> Result<Step, D::Error> {
    let step = beside(rest, &["nodes"])?;
    Err(D::Error::custom(if step.only_connects() {
        "an operation needs `say`, `redis` or `mongodb` beside `tcp`"
    } else if step.on.is_some() {
        "an operation takes `nodes` instead of `on`"
    } else if step.timeout.is_some() && step.within.is_some() {
        "`timeout` and `within` mean the same in an operation: give only one"
    } else {
        return Ok(step);
    }))
}

impl Operation {
    /// Validates the name of a maintenance operation or of a custom fault.
    pub(crate) fn check_name(name: &str) -> Result<()> {
        // The name must not end with a digit, because `maintenance:n1`, like `maintenance:all`, selects nodes.
        let is_word = name.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
        ensure!(
            is_word && name.ends_with(|c: char| c.is_ascii_alphabetic()),
            "the name of an operation consists of letters, digits, - and _, and ends with a letter"
        );
        Ok(())
    }
}

/// One operation, or a list of them.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(try_from = "toml::Value")]
pub(crate) struct Steps(pub(crate) Vec<(Place, Operation)>);

/// The nodes on which a step runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    /// The procedure decides.
    Usual,
    /// Each attempt asks another node.
    One,
    All,
    Leader,
    /// The node that the procedure is about.
    Subject,
}

const PLACES: [(&str, Place); 4] =
    [("one", Place::One), ("all", Place::All), ("primaries", Place::Leader), ("member", Place::Subject)];

impl TryFrom<toml::Value> for Steps {
    type Error = String;

    fn try_from(value: toml::Value) -> Result<Steps, String> {
        let step = |value: toml::Value| {
            let step: Operation =
                value.try_into().map_err(|error: toml::de::Error| error.message().to_owned())?;
            let Some(word) = &step.nodes else { return Ok((Place::Usual, step)) };
            match PLACES.iter().find(|(known, _)| known == word) {
                Some(&(_, place)) => Ok((place, step)),
                None => Err(Unknown::new("place of a step", word, PLACES.map(|(name, _)| name)).to_string()),
            }
        };
        let all = if let toml::Value::Array(all) = value { all } else { vec![value] };
        all.into_iter().map(step).collect::<Result<_, _>>().map(Steps)
    }
}

impl Steps {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn mentions(&self, text: &str) -> bool {
        self.0.iter().any(|(_, operation)| operation.step.mentions(text))
    }

    /// Whether a step runs at the leader.
    pub(crate) fn needs_leader(&self) -> bool {
        self.0.iter().any(|(place, _)| *place == Place::Leader)
    }
}
