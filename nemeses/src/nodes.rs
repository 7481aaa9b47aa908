//! Chooses the nodes that a fault affects.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use anyhow::{Error, Result, anyhow, ensure};
use rand::Rng as _;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng as _;
use squall_history::{Unknown, node_names};

use crate::context::NodeNames;

/// A choice of nodes, after Jepsen's node specs.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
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

/// The names that the nodes of a cluster of `n` have.
pub(crate) fn names(n: usize) -> Vec<String> {
    NodeNames::current().first(n)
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
    /// Returns the chosen nodes in cluster order, and a remark if a fallback was used.
    ///
    /// # Errors
    /// Fails if the choice is empty (such as a minority of two nodes), or names a node that does not exist.
    pub fn choose(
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

    /// Returns `self` if it selects at least one node in a cluster of `n` nodes.
    pub(crate) fn checked(self, n: usize) -> Result<NodeChoice> {
        self.choose(&names(n), &[], &mut ChaCha8Rng::seed_from_u64(0))?;
        Ok(self)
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

/// The nodes that these words stand for, in the cluster's order, if all exist.
pub(crate) fn known(words: &[String], names: &[String]) -> Result<Vec<String>> {
    let mut chosen = BTreeSet::new();
    for word in words {
        chosen.extend(node_names::resolve(word, names).ok_or_else(|| no_node(word, names))?);
    }
    Ok(chosen.into_iter().map(|at| names[at].clone()).collect())
}

/// The error for a word that stands for none of the nodes on which faults act.
fn no_node(word: &str, names: &[String]) -> Error {
    let (nodes, cluster) = (node_names::brief(names, ", "), NodeNames::current());
    if cluster.resolve(word).is_some() {
        return anyhow!("{word} is spared from faults, which act only on {nodes}");
    }
    if word.contains("..") {
        return anyhow!(
            "there is no node {word} (a range is of existing nodes, the lowest node first); the nodes are {nodes}"
        );
    }
    let unknown = Unknown::new("node", word, node_names::with_groups(names));
    match unknown.nearest().filter(|_| node_names::are_named(names)) {
        Some(nearest) => anyhow!("there is no node {word}, did you mean {nearest}? The nodes are {nodes}"),
        None => anyhow!("there is no node {word}; the nodes are {nodes}"),
    }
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

/// The names that one item of a list stands for: a node, a group of replicas, or a range such as `n1..n50`. An unknown
/// name is kept, for [`known`] to report.
pub(crate) fn expanded(item: &str) -> Vec<String> {
    let names = NodeNames::current();
    names.resolve(item).or_else(|| node_names::expand(item)).unwrap_or_else(|| vec![item.to_owned()])
}

/// Whether a word is the name of a node spec. It then never means a node of that name.
pub(crate) fn is_spec(word: &str) -> bool {
    SPECS.iter().any(|(name, _)| *name == word)
}

/// Whether a text can only be a list of nodes, whatever their names are.
pub(crate) fn is_list(text: &str) -> bool {
    text.contains('+') || text.ends_with(|last: char| last.is_ascii_digit())
}

/// Parses a list of nodes such as `n1+n3..n5`. A single word counts only if it names nodes or ends in a digit.
pub(crate) fn parse_list(text: &str) -> Option<Vec<String>> {
    let listed = is_list(text) || NodeNames::current().resolve(text).is_some();
    (listed && text.split('+').all(|name| !name.is_empty()))
        .then(|| text.split('+').flat_map(expanded).collect())
}

/// An error about a word that is neither one of these keywords nor a list of nodes.
pub(crate) fn unknown(kind: &'static str, word: &str, keywords: &[(&'static str, &str)]) -> Error {
    let (keywords, names) = (keywords.iter().map(|(name, _)| *name), NodeNames::current());
    if !node_names::are_named(names.all()) {
        return Unknown::new(kind, word, keywords.chain(["or nodes such as n1+n3"])).into();
    }
    let unknown =
        Unknown::new(kind, word, node_names::with_groups(names.all()).into_iter().chain(keywords.clone()));
    anyhow!(
        "there is no node or {kind} `{word}`{} The nodes are {}; there are also: {}",
        unknown.nearest().map_or(".".to_owned(), |nearest| format!(", did you mean `{nearest}`?")),
        node_names::brief(names.all(), ", "),
        Vec::from_iter(keywords).join(", ")
    )
}

impl FromStr for NodeChoice {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<NodeChoice> {
        if let Some(at) = SPECS.iter().position(|(name, _)| *name == text) {
            return Ok(NAMED[at].clone());
        }
        match parse_list(text) {
            Some(nodes) => Ok(NodeChoice::Nodes(nodes)),
            None => Err(unknown("choice of nodes", text, &SPECS)),
        }
    }
}

impl fmt::Display for NodeChoice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NodeChoice::Nodes(nodes) => match nodes.join("+") {
                name if is_spec(&name) => f.write_str(&NodeNames::current().alias(&name)),
                list => f.write_str(&list),
            },
            named => f.write_str(name_of(named, &NAMED, &SPECS)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(n: usize) -> Vec<String> {
        (1..=n).map(|i| format!("n{i}")).collect()
    }

    #[test]
    fn sizes_are_jepsens() {
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let mut size =
            |spec: NodeChoice, n| spec.choose(&names(n), &[], &mut rng).map_or(0, |(nodes, _)| nodes.len());
        let sizes = |spec: NodeChoice, size: &mut dyn FnMut(NodeChoice, usize) -> usize| {
            (1..=9).map(|n| size(spec.clone(), n)).collect::<Vec<_>>()
        };
        assert_eq!(sizes(NodeChoice::One, &mut size), [1; 9]);
        assert_eq!(sizes(NodeChoice::Minority, &mut size), [0, 0, 1, 1, 2, 2, 3, 3, 4]);
        assert_eq!(sizes(NodeChoice::Majority, &mut size), [1, 2, 2, 3, 3, 4, 4, 5, 5]);
        assert_eq!(sizes(NodeChoice::MinorityThird, &mut size), [0, 0, 0, 1, 1, 1, 2, 2, 2]);
        assert_eq!(sizes(NodeChoice::Followers, &mut size), [0, 1, 2, 3, 4, 5, 6, 7, 8]);
        assert_eq!(sizes(NodeChoice::All, &mut size), [1, 2, 3, 4, 5, 6, 7, 8, 9]);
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
            assert_eq!(name.parse::<NodeChoice>().unwrap().to_string(), name);
        }
        assert_eq!("n3+n1".parse::<NodeChoice>().unwrap().to_string(), "n3+n1");
        assert_eq!(
            "majorty".parse::<NodeChoice>().unwrap_err().to_string(),
            "there is no choice of nodes `majorty`, did you mean `majority`? There are: one, minority, majority, \
             minority-third, primaries, followers, all, live, or nodes such as n1+n3"
        );
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let error = NodeChoice::Nodes(vec!["n7".into()]).choose(&names(2), &[], &mut rng).unwrap_err();
        assert_eq!(error.to_string(), "there is no node n7; the nodes are n1, n2");
    }
}
