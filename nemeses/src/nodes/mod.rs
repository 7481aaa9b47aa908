//! Chooses the nodes that a fault affects.

mod exchange;
mod names;

use std::fmt;

use anyhow::{Result, ensure};
use rand::Rng as _;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng as _;

pub(crate) use self::exchange::Exchange;
pub(crate) use self::names::{NodeNames, known};

/// The word for the node that a step's event came from: `kill@event`.
pub(crate) const EVENT: &str = "event";

/// The word for all nodes but those on the other side of a link: `packets@n1>rest`.
pub(crate) const REST: &str = "rest";

/// A choice of nodes, after Jepsen's node specs.
#[derive(Clone, Debug, PartialEq, Eq)]

pub enum NodeChoice {
    /// A random node.
    One,
    /// The largest minority, chosen at random: 2 of 5.
    Minority,
    /// The smallest majority of random nodes: 3 of 5.
    Majority,
    /// The largest random set that is under a third of the nodes, as Byzantine systems tolerate: 1 of 5.
    MinorityThird,
    /// The nodes that report themselves as leader; a random node if no leader is known.
    Primaries,
    /// All nodes except one that reports itself as leader, or except a random one if no leader is known.
    Followers,
    /// All nodes.
    All,
    /// All nodes where the target runs and that no fault pauses.
    Live,
    /// These nodes: `n1+n3`, `n1..n50`, or names such as `db+api`.
    Nodes(Vec<String>),
}

/// The node choices to draw from if a nemesis is given none.
pub(crate) const CHOICES: [NodeChoice; 5] =
    [NodeChoice::One, NodeChoice::Minority, NodeChoice::Majority, NodeChoice::Primaries, NodeChoice::Live];

/// The names of the node specs, and what they mean.
pub(crate) static SPECS: [(&str, &str); 8] = [
    ("one", "a random node"),
    ("minority", "as many random nodes as leave a majority"),
    ("majority", "the smallest majority, at random"),
    ("minority-third", "as many random nodes as possible, but fewer than a third"),
    ("primaries", "the nodes that report themselves as leader; a random one if none is known"),
    ("followers", "all nodes except one leader, or except a random node if no leader is known"),
    ("all", "all nodes"),
    ("live", "all nodes where the target runs and that no fault pauses"),
];

/// The choices that correspond to [`SPECS`], in the same order.
const NAMED: [NodeChoice; 8] = [
    NodeChoice::One,
    NodeChoice::Minority,
    NodeChoice::Majority,
    NodeChoice::MinorityThird,
    NodeChoice::Primaries,
    NodeChoice::Followers,
    NodeChoice::All,
    NodeChoice::Live,
];

/// Looks up the name of `value` in the parallel lists `values` and `names`.
pub(crate) fn name_of<'a, T: PartialEq>(value: &T, values: &[T], names: &[(&'a str, &str)]) -> &'a str {
    values.iter().position(|known| known == value).map_or("", |at| names[at].0)
}

/// The `names` that are not in `nodes`.
pub(crate) fn others(nodes: &[String], names: &[String]) -> Vec<String> {
    names.iter().filter(|name| !nodes.contains(name)).cloned().collect()
}

/// The smallest number of nodes that is more than half.
pub(crate) fn majority(n: usize) -> usize {
    n / 2 + 1
}

/// The largest minority: the most nodes that can fail while a majority remains.
pub(crate) fn minority(n: usize) -> usize {
    n.saturating_sub(1) / 2
}

impl NodeChoice {
    /// These nodes, in words that read back as these nodes: one whose name is a keyword gets its number.
    pub(crate) fn exactly(nodes: Vec<String>, names: &NodeNames) -> NodeChoice {
        match &nodes[..] {
            [name] if is_spec(name) || name == EVENT || name == REST => {
                NodeChoice::Nodes(vec![names.number_of(name)])
            }
            _ => NodeChoice::Nodes(nodes),
        }
    }

    /// Whether its text can only be a choice of nodes, whatever their names are.
    pub(crate) fn is_unmistakable(&self) -> bool {
        let NodeChoice::Nodes(words) = self else { return true };
        words.len() > 1 || words.iter().any(|word| word.ends_with(|last: char| last.is_ascii_digit()))
    }

    /// Whether its text is meant as a choice among these nodes, even if some of its words are wrong.
    pub(crate) fn may_be_in(&self, names: &NodeNames) -> bool {
        let NodeChoice::Nodes(words) = self else { return true };
        let is_meant = self.is_unmistakable() || words.iter().all(|word| names.resolve(word).is_some());
        is_meant && !words.iter().any(String::is_empty)
    }

    /// The choice with the names of nodes in place of numbers, groups and ranges.
    pub(crate) fn expanded(&self, names: &NodeNames) -> NodeChoice {
        let NodeChoice::Nodes(words) = self else { return self.clone() };
        NodeChoice::Nodes(words.iter().flat_map(|word| names.expanded(word)).collect())
    }

    /// Like `expanded`, but the choice must select at least one node, and only nodes on which faults act.
    pub(crate) fn resolved(&self, names: &NodeNames) -> Result<NodeChoice> {
        ensure!(self.may_be_in(names), names.unknown("choice of nodes", &self.to_string(), &SPECS));
        match self.expanded(names) {
            NodeChoice::Nodes(nodes) => Ok(NodeChoice::Nodes(names.known(&nodes)?)),
            keyword => {
                keyword.check(names.exposed())?;
                Ok(keyword)
            }
        }
    }

    /// The choice with two nodes swapped, however it names them: also by number, as part of a group or within a range.
    pub(crate) fn exchanged(&self, exchange: &Exchange, names: &NodeNames) -> NodeChoice {
        let NodeChoice::Nodes(words) = self else { return self.clone() };
        let mut exchanged = Vec::new();
        for word in words {
            match names.resolve(word) {
                Some(nodes) if exchange.changes(&nodes) => exchanged.extend(exchange.nodes(&nodes)),
                _ => exchanged.push(word.clone()),
            }
        }
        NodeChoice::exactly(exchanged, names)
    }

    /// Returns the chosen nodes in cluster order, and a remark if a fallback was used.
    ///
    /// # Errors
    /// Fails if the choice is empty (such as a minority of two nodes), or names a node that does not exist.
    pub(crate) fn choose(
        &self,
        names: &[String],
        primaries: &[String],
        rng: &mut ChaCha8Rng,
    ) -> Result<(Vec<String>, Option<&'static str>)> {
        self.choose_live(names, names, primaries, rng)
    }

    /// Like `choose`, but picks random nodes from the `live` ones, or from all nodes if none is live.
    pub(crate) fn choose_live(
        &self,
        live: &[String],
        names: &[String],
        primaries: &[String],
        rng: &mut ChaCha8Rng,
    ) -> Result<(Vec<String>, Option<&'static str>)> {
        let n = names.len();
        let (live, none_live) = live_or_any(live, names);
        let (chosen, remark) = match self {
            NodeChoice::One => (sample(live, 1, rng), none_live),
            NodeChoice::Minority => (sample(live, minority(n), rng), none_live),
            NodeChoice::Majority => (sample(live, majority(n), rng), none_live),
            NodeChoice::MinorityThird => (sample(live, n.saturating_sub(1) / 3, rng), none_live),
            NodeChoice::Primaries if primaries.is_empty() => {
                (sample(live, 1, rng), none_live.or(Some("no primary known, a random node")))
            }
            NodeChoice::Primaries => (primaries.to_vec(), None),
            NodeChoice::Followers => {
                let leader = sample(if primaries.is_empty() { names } else { primaries }, 1, rng);
                let remark = primaries.is_empty().then_some("no primary known, all but a random node");
                (others(&leader, names), remark)
            }
            NodeChoice::All => (names.to_vec(), None),
            NodeChoice::Live => (live.to_vec(), none_live),
            NodeChoice::Nodes(nodes) => (known(nodes, names)?, None),
        };
        ensure!(!chosen.is_empty(), "{self} of {n} nodes selects no node");
        Ok((chosen, remark))
    }

    /// Checks that the choice selects at least one of these nodes.
    pub(crate) fn check(&self, names: &[String]) -> Result<()> {
        self.choose(names, &[], &mut ChaCha8Rng::seed_from_u64(0))?;
        Ok(())
    }

    /// A random choice from `among` that is not empty in a cluster of `n`. Picks `Primaries` only if they can be known.
    pub(crate) fn random(
        among: &[NodeChoice],
        n: usize,
        knows_primaries: bool,
        rng: &mut ChaCha8Rng,
    ) -> NodeChoice {
        let sensible: Vec<&NodeChoice> = among
            .iter()
            .filter(|spec| match spec {
                NodeChoice::Minority => minority(n) > 0,
                NodeChoice::MinorityThird => n > 3,
                NodeChoice::Primaries => knows_primaries,
                _ => true,
            })
            .collect();
        (*sensible.choose(rng).expect("one node is always sensible")).clone()
    }
}

/// Appends the remark, if any, to the description of a choice.
pub(crate) fn with_remark(what: String, remark: Option<&str>) -> String {
    match remark {
        Some(remark) => format!("{what} ({remark})"),
        None => what,
    }
}

/// The nodes that are live; if none is, all nodes and a remark.
pub(crate) fn live_or_any<'a>(
    live: &'a [String],
    names: &'a [String],
) -> (&'a [String], Option<&'static str>) {
    if live.is_empty() { (names, Some("no node is live, so chosen from all")) } else { (live, None) }
}

/// Picks `count` random nodes, keeping their order in `names`.
pub(crate) fn sample(names: &[String], count: usize, rng: &mut ChaCha8Rng) -> Vec<String> {
    let mut picked: Vec<usize> =
        rand::seq::index::sample(rng, names.len(), count.min(names.len())).into_vec();
    picked.sort_unstable();
    picked.into_iter().map(|i| names[i].clone()).collect()
}

/// All nodes in random order.
pub(crate) fn shuffled(names: &[String], rng: &mut ChaCha8Rng) -> Vec<String> {
    let mut names = names.to_vec();
    names.shuffle(rng);
    names
}

/// A random size from 1 to the largest minority; 0 if there is no minority.
pub(crate) fn random_minority(n: usize, rng: &mut ChaCha8Rng) -> usize {
    match minority(n) {
        0 => 0,
        most => rng.random_range(1..=most),
    }
}

/// Whether a word is the name of a node spec. It then never means a node of that name.
fn is_spec(word: &str) -> bool {
    SPECS.iter().any(|(name, _)| *name == word)
}

impl From<&str> for NodeChoice {
    fn from(text: &str) -> NodeChoice {
        match SPECS.iter().position(|(name, _)| *name == text) {
            Some(index) => NAMED[index].clone(),
            None => NodeChoice::Nodes(text.split('+').map(str::to_owned).collect()),
        }
    }
}

impl fmt::Display for NodeChoice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NodeChoice::Nodes(words) => f.write_str(&words.join("+")),
            named => f.write_str(name_of(named, &NAMED, &SPECS)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use crate::testing::names;

    /// The number of nodes that a choice selects in clusters of 1 to 9 nodes.
    fn sizes(spec: NodeChoice) -> Vec<usize> {
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        (1..=9).map(|n| spec.choose(&names(n), &[], &mut rng).map_or(0, |(nodes, _)| nodes.len())).collect()
    }

    #[test]
    fn sizes_are_jepsens() {
        assert_eq!(sizes(NodeChoice::One), [1; 9]);
        assert_eq!(sizes(NodeChoice::Minority), [0, 0, 1, 1, 2, 2, 3, 3, 4]);
        assert_eq!(sizes(NodeChoice::Majority), [1, 2, 2, 3, 3, 4, 4, 5, 5]);
        assert_eq!(sizes(NodeChoice::MinorityThird), [0, 0, 0, 1, 1, 1, 2, 2, 2]);
        assert_eq!(sizes(NodeChoice::Followers), [0, 1, 2, 3, 4, 5, 6, 7, 8]);
        assert_eq!(sizes(NodeChoice::All), [1, 2, 3, 4, 5, 6, 7, 8, 9]);
    }

    #[test]
    fn primaries_fall_back_to_a_random_node_and_say_so() {
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let known = NodeChoice::Primaries.choose(&names(3), &["n2".to_owned()], &mut rng).unwrap();
        assert_eq!(known, (vec!["n2".to_owned()], None));
        let (nodes, remark) = NodeChoice::Primaries.choose(&names(3), &[], &mut rng).unwrap();
        assert_eq!((nodes.len(), remark), (1, Some("no primary known, a random node")));
    }

    #[test]
    fn names_round_trip_and_mistakes_are_explained() {
        for (name, _) in SPECS {
            assert_eq!(NodeChoice::from(name).to_string(), name);
        }
        assert_eq!(NodeChoice::from("n3+n1").to_string(), "n3+n1");
        assert_eq!(
            NodeChoice::from("majorty").resolved(&NodeNames::new(names(3), 3)).unwrap_err().to_string(),
            "there is no choice of nodes `majorty`, did you mean `majority`? There are: one, minority, majority, \
             minority-third, primaries, followers, all, live, or nodes such as n1+n3"
        );
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let error = NodeChoice::Nodes(vec!["n7".into()]).choose(&names(2), &[], &mut rng).unwrap_err();
        assert_eq!(error.to_string(), "there is no node n7; the nodes are n1, n2");
    }
}
