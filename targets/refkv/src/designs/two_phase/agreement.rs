//! The third phase: a majority of the nodes stores each decision, so that no shard has to wait for a single node.
//!
//! Every node keeps a *vote* for each transaction. A decision is made when a majority has accepted it in one *round*,
//! as in Paxos. The coordinator owns the first round and proposes to commit. A node that has not learned the decision
//! starts a later round: it asks all nodes for their votes, and proposes the value of the latest one, or to abort if
//! there is none. In a cluster of more than nine nodes, five of them vote on the transactions of each coordinator.

use super::{Message, Txn};
use crate::catalog::BugKind;
use crate::parts::clocks::Stamp;
use crate::parts::{Core, Kept};
use crate::protocol::NodeId;
use rand::Rng;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// A node's acceptor state for one transaction.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Vote {
    txn: Txn,
    /// The node rejects rounds before this one.
    promised: Stamp,
    /// The last round in which it accepted something, and whether that was to commit.
    accepted: Option<(Stamp, bool)>,
}

/// A round that this node has begun.
#[derive(Debug)]
struct Round {
    at: Stamp,
    /// The proposal, once it is made.
    commits: Option<bool>,
    heard: BTreeSet<NodeId>,
    /// The latest accepted vote among the replies so far.
    latest: Option<(Stamp, bool)>,
    /// When the round times out and a new one begins.
    again_ms: u64,
}

#[derive(Debug)]
pub(super) struct Agreement {
    votes: BTreeMap<Txn, Vote>,
    rounds: BTreeMap<Txn, Round>,
    /// The highest round number seen.
    last: u64,
}

fn name((node, number): &Txn) -> String {
    format!("vote/{node}/{number}")
}

impl Agreement {
    pub(super) fn new(kept: &Kept) -> Agreement {
        let votes = kept.all::<Vote>("vote/").into_values().map(|vote| (vote.txn.clone(), vote));
        let votes: BTreeMap<Txn, Vote> = votes.collect();
        let last = votes.values().map(|vote| vote.promised.time).max().unwrap_or(0);
        Agreement { votes, rounds: BTreeMap::new(), last }
    }

    /// On the coordinator: proposes to commit. The first round is reserved for it, so the prepare phase is skipped.
    pub(super) fn propose(&mut self, core: &mut Core, txn: &Txn) {
        let at = Stamp { time: 0, node: core.me().to_owned(), number: 0 };
        self.begin(core, txn, at, Some(true));
    }

    /// Starts a recovery round to learn or make the decision, unless one is in progress.
    pub(super) fn find_out(&mut self, core: &mut Core, txn: &Txn) {
        if !self.rounds.contains_key(txn) {
            self.last += 1;
            let at = Stamp { time: self.last, node: core.me().to_owned(), number: core.setup.boot };
            self.begin(core, txn, at, None);
        }
    }

    fn begin(&mut self, core: &mut Core, txn: &Txn, at: Stamp, commits: Option<bool>) {
        let again_ms = core.now.ms + core.rng.random_range(2..=6) * core.setup.heartbeat_ms;
        let round = Round { at, commits, heard: BTreeSet::new(), latest: None, again_ms };
        Self::send(core, txn, &round);
        self.rounds.insert(txn.clone(), round);
    }

    fn send(core: &mut Core, txn: &Txn, round: &Round) {
        let message = Message::Vote(txn.clone(), round.at.clone(), round.commits);
        core.send_to_voters(&txn.0, &message);
    }

    /// Handles a request for this node's vote, or to accept a proposal. Ignores rounds older than the promised one.
    pub(super) fn vote(&mut self, core: &mut Core, from: &str, txn: Txn, at: Stamp, commits: Option<bool>) {
        self.last = self.last.max(at.time);
        let vote = self.votes.entry(txn.clone()).or_default();
        if at < vote.promised {
            return;
        }
        (vote.txn, vote.promised) = (txn.clone(), at.clone());
        if let Some(commits) = commits {
            vote.accepted = Some((at.clone(), commits));
        }
        core.keep(&name(&txn), vote);
        core.send(from, &Message::Voted(txn, at, commits, vote.accepted.clone()));
    }

    /// Handles a vote. Returns the decision if a majority has now accepted it.
    pub(super) fn voted(
        &mut self,
        core: &mut Core,
        from: NodeId,
        txn: &Txn,
        (at, commits, accepted): (Stamp, Option<bool>, Option<(Stamp, bool)>),
    ) -> Option<bool> {
        let round = self.rounds.get_mut(txn).filter(|round| (&round.at, round.commits) == (&at, commits))?;
        round.heard.insert(from);
        round.latest = round.latest.take().max(accepted);
        if round.heard.len() < core.majority_of_voters() {
            return None;
        }
        if commits.is_none() {
            round.commits = Some(round.latest.as_ref().is_some_and(|(_, commits)| *commits));
            round.heard.clear();
            Self::send(core, txn, round);
        }
        commits
    }

    /// Ends this node's round for a transaction, because the decision is now known.
    pub(super) fn end(&mut self, txn: &Txn) {
        self.rounds.remove(txn);
    }

    /// Discards the vote. Every shard has applied the decision, so no node will ask for it again.
    pub(super) fn forget(&mut self, core: &mut Core, txn: &Txn) {
        if self.votes.remove(txn).is_some() {
            core.keep(&name(txn), &Value::Null);
        }
    }

    /// Broken: decides from this node's own vote alone, as the original three-phase commit did.
    pub(super) fn guess(&self, core: &Core, txn: &Txn) -> Option<bool> {
        let accepted = self.votes.get(txn).and_then(|vote| vote.accepted.as_ref());
        core.has(BugKind::ShardGuesses).then(|| accepted.is_some_and(|(_, commits)| *commits))
    }

    pub(super) fn tick(&mut self, core: &mut Core) {
        let late = self.rounds.iter().filter(|(_, round)| core.now.ms >= round.again_ms);
        for txn in late.map(|(txn, _)| txn.clone()).collect::<Vec<_>>() {
            self.rounds.remove(&txn);
            self.find_out(core, &txn);
        }
    }
}
