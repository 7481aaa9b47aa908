//! Grudges: Jepsen's term for the set of links that a partition cuts.

mod shape;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use anyhow::{Context as _, Result, bail, ensure};
use serde::{Deserialize, Serialize};
use squall_history::node_names::{FEW, order};

pub(crate) use self::shape::{SHAPES, Shape};
use crate::nodes::{Exchange, NodeNames, known, others};
use crate::words;

/// For each node, the nodes whose packets it drops, as in Jepsen: `{"n1": ["n2"]}` drops the packets from n2 to n1.
///
/// A grudge is displayed as `{n1} | {n2,n3}` if it splits the nodes into groups, and otherwise as a list of
/// "cannot hear" phrases. It is parsed from `{n1|n2,n3}`, or from individual directions: `{n1>n2,n3;n2<>n3}`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Grudge(BTreeMap<String, BTreeSet<String>>);

impl Grudge {
    /// Cuts all links between different groups.
    pub fn split(groups: &[Vec<String>]) -> Grudge {
        let mut grudge = Grudge::default();
        for (i, group) in groups.iter().enumerate() {
            for other in groups[..i].iter().chain(&groups[i + 1..]) {
                grudge.deafen(group, other);
            }
        }
        grudge
    }

    /// Cuts all links except those in `links`.
    fn linked(nodes: &[String], links: &BTreeSet<(usize, usize)>) -> Grudge {
        let mut grudge = Grudge::default();
        for (i, a) in nodes.iter().enumerate() {
            for (j, b) in nodes.iter().enumerate() {
                if i != j && !links.contains(&link(i, j)) {
                    grudge.deafen([a], [b]);
                }
            }
        }
        grudge
    }

    /// Cuts the directions from each of the senders to each of the receivers.
    pub(crate) fn deafen<'a>(
        &mut self,
        receivers: impl IntoIterator<Item = &'a String>,
        senders: impl IntoIterator<Item = &'a String> + Clone,
    ) {
        for receiver in receivers {
            self.0.entry(receiver.clone()).or_default().extend(senders.clone().into_iter().cloned());
        }
    }

    /// The directions that are cut: (sender, receiver).
    pub fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().flat_map(|(to, froms)| froms.iter().map(move |from| (from.as_str(), to.as_str())))
    }

    /// Whether packets from `from` to `to` are dropped.
    pub fn cuts(&self, from: &str, to: &str) -> bool {
        self.0.get(to).is_some_and(|froms| froms.contains(from))
    }

    /// The affected nodes, both senders and receivers.
    pub fn nodes(&self) -> BTreeSet<&str> {
        let mut nodes = BTreeSet::new();
        // Skip sender sets that were already seen: most receivers in a partition drop the same senders.
        let mut known = BTreeSet::new();
        for (to, froms) in self.0.iter().filter(|(_, froms)| !froms.is_empty()) {
            nodes.insert(to.as_str());
            if known.insert(froms) {
                nodes.extend(froms.iter().map(String::as_str));
            }
        }
        nodes
    }

    /// The grudge between the nodes that its names stand for, if all exist.
    pub(crate) fn resolved(&self, names: &[String]) -> Result<Grudge> {
        let mut grudge = Grudge::default();
        for (to, froms) in &self.0 {
            let senders = known(&Vec::from_iter(froms.iter().cloned()), names)?;
            grudge.deafen(&known(std::slice::from_ref(to), names)?, &senders);
        }
        Ok(grudge)
    }

    /// The groups, smallest first, if the grudge splits its nodes into fully connected, mutually isolated groups.
    fn groups(&self) -> Option<Vec<Vec<&str>>> {
        let mut groups: Vec<Vec<&str>> = Vec::new();
        let mut nodes = Vec::from_iter(self.nodes());
        nodes.sort_by_key(|node| order(node));
        for &node in &nodes {
            match groups.iter_mut().find(|group| !self.cuts(group[0], node)) {
                Some(group) => group.push(node),
                None => groups.push(vec![node]),
            }
        }
        for (here, group) in groups.iter().enumerate() {
            for (there, other) in groups.iter().enumerate() {
                if !group.iter().all(|a| other.iter().all(|b| self.cuts(a, b) == (here != there))) {
                    return None;
                }
            }
        }
        groups.sort_by_key(|group| (group.len(), order(group[0])));
        Some(groups)
    }

    /// The receivers that drop the packets of each set of senders.
    fn by_senders(&self) -> BTreeMap<&BTreeSet<String>, Vec<&str>> {
        let mut receivers: BTreeMap<_, Vec<&str>> = BTreeMap::new();
        for (to, froms) in &self.0 {
            receivers.entry(froms).or_default().push(to);
        }
        receivers
    }

    /// The grudge with two nodes swapped.
    pub(crate) fn exchanged(&self, exchange: &Exchange) -> Grudge {
        let mut grudge = Grudge::default();
        for (to, froms) in &self.0 {
            grudge.deafen([&exchange.node(to)], &exchange.nodes(froms));
        }
        grudge
    }

    /// The text from which [`parse`](Grudge::parse) makes this grudge.
    pub(crate) fn written(&self) -> String {
        if let Some(groups) = self.groups() {
            let groups: Vec<String> = groups.iter().map(|group| group.join(",")).collect();
            return format!("{{{}}}", groups.join("|"));
        }
        let mut directions = Vec::new();
        for (senders, receivers) in self.by_senders() {
            let senders: Vec<&str> = senders.iter().map(String::as_str).collect();
            directions.push(format!("{}>{}", senders.join(","), receivers.join(",")));
        }
        format!("{{{}}}", directions.join(";"))
    }

    fn parse(text: &str, names: &NodeNames) -> Result<Grudge> {
        let inner = text.strip_prefix('{').and_then(|text| text.strip_suffix('}'));
        let inner = inner.with_context(|| format!("{text}: expected {{n1|n2,n3}} or {{n1>n2}}"))?;
        if !inner.contains('>') {
            let groups = inner.split('|').map(|group| listed(group, text, names));
            return Ok(Grudge::split(&groups.collect::<Result<Vec<_>>>()?));
        }
        let mut grudge = Grudge::default();
        for direction in inner.split(';') {
            let (senders, receivers, both) = match (direction.split_once("<>"), direction.split_once('>')) {
                (Some((a, b)), _) => (a, b, true),
                (None, Some((from, to))) => (from, to, false),
                (None, None) => bail!("{direction}: expected n1>n2 or n1<>n2"),
            };
            let senders = listed(senders, text, names)?;
            let receivers = listed(receivers, text, names)?;
            if senders == receivers && senders.len() > 1 {
                // `api<>api` cuts the replicas off from each other.
                for node in &senders {
                    grudge.deafen([node], &others(std::slice::from_ref(node), &senders));
                }
                continue;
            }
            grudge.deafen(&receivers, &senders);
            if both {
                grudge.deafen(&senders, &receivers);
            }
        }
        Ok(grudge)
    }
}

/// The link between the nodes with these indices.
fn link(a: usize, b: usize) -> (usize, usize) {
    (a.min(b), a.max(b))
}

/// The nodes of one list in the text of a grudge.
fn listed(list: &str, grudge: &str, names: &NodeNames) -> Result<Vec<String>> {
    let nodes: Vec<String> = list.split([',', '+']).flat_map(|word| names.expanded(word.trim())).collect();
    ensure!(nodes.iter().all(|name| !name.is_empty()), "{grudge}: a node without a name");
    Ok(nodes)
}

impl fmt::Display for Grudge {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(groups) = self.groups() {
            let alone = groups.partition_point(|group| group.len() == 1);
            let (alone, others) = groups.split_at(if alone > FEW { alone } else { 0 });
            let alone = (!alone.is_empty()).then(|| format!("each of {} alone", words::set(alone.concat())));
            let groups = alone.into_iter().chain(others.iter().map(words::set)).collect();
            return f.write_str(&first_of(groups, "groups").join(" | "));
        }
        // Receivers that drop the packets of the same senders are listed together.
        let mut phrases: Vec<String> = self
            .by_senders()
            .into_iter()
            .map(|(froms, tos)| format!("{} cannot hear {}", words::set(tos), words::set(froms)))
            .collect();
        phrases.sort();
        f.write_str(&first_of(phrases, "such cuts").join("; "))
    }
}

/// All phrases if they are few, else the first three and the number of the others.
fn first_of(mut phrases: Vec<String>, plural: &str) -> Vec<String> {
    if phrases.len() > FEW {
        let more = phrases.split_off(3).len();
        phrases.push(format!("{more} more {plural}"));
    }
    phrases
}
