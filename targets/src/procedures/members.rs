//! Finds the true members according to `members.list`, and moves the leadership.

use anyhow::{Context as _, Result, anyhow, bail};
use async_trait::async_trait;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use serde_json::Value;

use super::Operator;
use super::steps::Procedure;
use crate::cluster::{Cluster, NodeHandle};
use crate::interface::{Primaries, Transfer};
use crate::spec::procedures::{MembersSpec, Operation, Place};

/// Whether a text has these characters as a whole word or address.
fn has_word(text: &str, word: &str) -> bool {
    let is_inside = |c: char| c.is_ascii_alphanumeric();
    text.match_indices(word)
        .any(|(at, _)| !text[..at].ends_with(is_inside) && !text[at + word.len()..].starts_with(is_inside))
}

/// The value at `pointer` in the innermost object that has one and that `is_about` the member.
fn key_in(value: &Value, pointer: &str, is_about: &dyn Fn(&str) -> bool) -> Option<String> {
    let parts = value
        .as_array()
        .into_iter()
        .flatten()
        .chain(value.as_object().into_iter().flat_map(|fields| fields.values()));
    parts.into_iter().find_map(|part| key_in(part, pointer, is_about)).or_else(|| {
        let key = value.pointer(pointer).filter(|_| is_about(&value.to_string()))?;
        Some(key.as_str().map_or_else(|| key.to_string(), str::to_owned))
    })
}

/// A node's entry in the list of members.
pub(super) struct Entry {
    pub(super) key: Option<String>,
}

impl Operator {
    /// The entry of a node in one answer of `list`.
    fn entry_in(&self, answer: &str, node: &NodeHandle) -> Option<Entry> {
        let (MembersSpec { each, key, .. }, places) =
            (&self.spec().members, self.deployment().places(&node.node));
        let words = each.as_deref().map_or(vec!["{ip}", "{node}"], |each| vec![each]);
        let is_about = |text: &str| words.iter().any(|word| has_word(text, &places.fill(word)));
        let key = key.as_ref().and_then(|key| key_in(&serde_json::from_str(answer).ok()?, key, &is_about));
        is_about(answer).then_some(Entry { key })
    }

    /// The entry of a node according to the other members. Under faults a majority of them must agree, because one that
    /// is cut off has an old list. Otherwise all that answer must.
    pub(super) async fn entry_of(
        &self,
        list: &Operation,
        node: &NodeHandle,
        is_calm: bool,
    ) -> Result<Option<Entry>> {
        let services = &self.spec().members.services;
        let mut others =
            self.deployment().members_among(services).only(|other| other.name() != node.name()).nodes;
        if others.is_empty() {
            others.push(node.clone());
        }
        let ask =
            |other: &NodeHandle| self.job(list, &other.node, self.deployment().places(&other.node), services);
        let mut answers = FuturesUnordered::from_iter(others.iter().map(ask));
        let (mut entry, mut votes, mut error) =
            (None, [0, 0], anyhow!("the members disagree about {}", node.name()));
        while let Some(answer) = answers.next().await {
            match answer.map(|answer| self.entry_in(&answer, node)) {
                Ok(found) => {
                    votes[usize::from(found.is_some())] += 1;
                    entry = entry.or(found);
                }
                Err(failed) => error = failed,
            }
            if !is_calm && let Some(side) = votes.iter().position(|&count| 2 * count > others.len()) {
                return Ok(entry.filter(|_| side == 1));
            }
        }
        match votes {
            [absent, listed] if is_calm && (absent == 0) != (listed == 0) => Ok(entry),
            _ => Err(error.context("members.list")),
        }
    }

    /// Checks once that `list` names every member.
    pub(super) async fn lists_all(&self) -> Result<()> {
        let Some(list) = &self.spec().members.list else { return Ok(()) };
        for node in self.deployment().members_among(&self.spec().members.services).nodes {
            if self.entry_of(list, &node, true).await?.is_none() {
                bail!(
                    "the answer of members.list does not name {}: give `each`, the text of a member",
                    node.name()
                );
            }
        }
        Ok(())
    }
}

#[async_trait]
impl Primaries for Operator {
    async fn primaries(&self, cluster: &Cluster) -> Vec<String> {
        self.servers.primaries(cluster).await
    }
}

#[async_trait]
impl Transfer for Operator {
    async fn transfer(&self, from: &NodeHandle, to: &NodeHandle) -> Result<()> {
        let MembersSpec { list, move_leader, services, .. } = &self.spec().members;
        let mut key = None;
        if let Some(list) = list.as_ref().filter(|_| move_leader.mentions("{member.key}")) {
            let answer = self.job(list, &from.node, self.deployment().places(&from.node), services).await?;
            key = self.entry_in(&answer, to).with_context(|| format!("{} is no member", to.name()))?.key;
        }
        let among = self.deployment().cluster().only(|node| node.name() == from.name());
        let procedure = self.procedure("members.move-leader", move_leader, services, to);
        let procedure = Procedure { usual: Place::One, among, key, ..procedure };
        self.abandon(&procedure);
        self.perform(&procedure).await
    }

    fn names_successor(&self) -> bool {
        self.spec().members.move_leader.mentions("{member.")
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_member_is_not_taken_for_one_with_a_longer_address() {
        let about = |word: &'static str| move |text: &str| has_word(text, word);
        assert!(about("10.0.0.1")("a=10.0.0.11:1,b=10.0.0.1:1") && !about("10.0.0.1")("a=10.0.0.11:1"));
        assert!(about("n1")("[rabbit@n1]") && !about("n1")("n10 an1"));
        let list = json!({"ID": 1, "members": [{"ID": "71", "urls": ["n11"]}, {"ID": 72, "urls": ["n1"]}]});
        let key = |word| key_in(&list, "/ID", &about(word));
        assert_eq!([key("n11"), key("n1"), key("n2")], [Some("71".into()), Some("72".into()), None]);
    }
}
