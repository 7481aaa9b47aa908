//! The names of a cluster's nodes, which give a meaning to the words of a fault.

use std::collections::BTreeSet;

use anyhow::{Error, Result, anyhow, bail};
use squall_history::Unknown;
use squall_history::node_names::{self, numbered};

/// The names of a cluster's nodes, in order. The last ones may be spared from faults.
#[derive(Clone, Debug, Default)]
pub(crate) struct NodeNames {
    all: Vec<String>,
    /// The number of nodes on which faults act.
    exposed: usize,
}

impl NodeNames {
    /// A cluster in which faults act on the first `exposed` nodes. Those that `names` does not reach are numbered.
    pub(crate) fn new(mut names: Vec<String>, exposed: usize) -> NodeNames {
        names.extend((names.len()..exposed).map(numbered));
        NodeNames { all: names, exposed }
    }

    /// The nodes on which faults act.
    pub(crate) fn exposed(&self) -> &[String] {
        &self.all[..self.exposed]
    }

    /// The nodes that a word stands for, if any.
    pub(crate) fn resolve(&self, word: &str) -> Option<Vec<String>> {
        let indices = node_names::resolve(word, &self.all)?;
        Some(indices.into_iter().map(|index| self.all[index].clone()).collect())
    }

    /// The names that one item of a list stands for: a node, a group of replicas, or a range such as `n1..n50`. An
    /// unknown name is kept, for [`known`] to report.
    pub(crate) fn expanded(&self, item: &str) -> Vec<String> {
        self.resolve(item).or_else(|| node_names::expand(item)).unwrap_or_else(|| vec![item.to_owned()])
    }

    /// Like [`known`], with an error of its own for a node that is spared.
    pub(crate) fn known(&self, words: &[String]) -> Result<Vec<String>> {
        for word in words {
            if self.resolve(word).is_some() && node_names::resolve(word, self.exposed()).is_none() {
                let exposed = node_names::brief(self.exposed(), ", ");
                bail!("{word} is spared from faults, which act only on {exposed}");
            }
        }
        known(words, self.exposed())
    }

    /// The node's number, such as `n2`, or else another word for it that ends in a digit.
    pub(crate) fn number_of(&self, name: &str) -> String {
        let number = self.all.iter().position(|known| known == name).map(numbered);
        for word in number.into_iter().chain([format!("{name}-1")]) {
            if self.resolve(&word).is_some_and(|nodes| nodes == [name]) {
                return word;
            }
        }
        name.to_owned()
    }

    /// An error about a word that is neither one of these keywords nor a list of nodes.
    pub(crate) fn unknown(&self, kind: &'static str, word: &str, keywords: &[(&'static str, &str)]) -> Error {
        let keywords: Vec<&str> = keywords.iter().map(|(name, _)| *name).collect();
        if !node_names::are_named(&self.all) {
            return Unknown::new(kind, word, keywords.into_iter().chain(["or nodes such as n1+n3"])).into();
        }
        let mut candidates = node_names::with_groups(&self.all);
        candidates.extend(&keywords);
        let suggestion = match Unknown::new(kind, word, candidates).nearest() {
            Some(nearest) => format!(", did you mean `{nearest}`?"),
            None => ".".to_owned(),
        };
        anyhow!(
            "there is no node or {kind} `{word}`{suggestion} The nodes are {}; there are also: {}",
            node_names::brief(&self.all, ", "),
            keywords.join(", ")
        )
    }
}

/// The nodes that these words stand for, in the cluster's order, if all exist.
pub(crate) fn known(words: &[String], names: &[String]) -> Result<Vec<String>> {
    let mut chosen = BTreeSet::new();
    for word in words {
        chosen.extend(node_names::resolve(word, names).ok_or_else(|| no_node(word, names))?);
    }
    Ok(chosen.into_iter().map(|index| names[index].clone()).collect())
}

/// The error for a word that stands for none of these nodes.
fn no_node(word: &str, names: &[String]) -> Error {
    let nodes = node_names::brief(names, ", ");
    if word.contains("..") {
        return anyhow!(
            "there is no node {word} (a range is of existing nodes, the lowest node first); the nodes are {nodes}"
        );
    }
    match Unknown::new("node", word, node_names::with_groups(names)).nearest() {
        Some(nearest) if node_names::are_named(names) => {
            anyhow!("there is no node {word}, did you mean {nearest}? The nodes are {nodes}")
        }
        _ => anyhow!("there is no node {word}; the nodes are {nodes}"),
    }
}
