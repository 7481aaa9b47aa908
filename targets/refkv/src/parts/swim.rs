//! Membership by gossip (Das, Gupta and Motivala, *SWIM: Scalable Weakly-consistent Infection-style Process Group
//! Membership Protocol*, DSN 2002).
//!
//! In each period a node pings one other node. If there is no answer, it asks other nodes to ping the target, in case
//! only the direct link is cut. If none of them gets an answer either, the target is *suspected*, and a few periods
//! later it is declared *dead*. Every ping and answer carries the sender's view of all nodes.
//!
//! A node that learns that it is suspected or dead refutes this by raising its *incarnation* number. Only the node
//! itself can do that, so of two reports about a node, the one with the higher incarnation is newer.

use super::Core;
use crate::catalog::BugKind;
use crate::protocol::NodeId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The number of protocol periods after which a suspected node is declared dead.
const SUSPICION: u64 = 3;
/// The number of nodes that are asked to ping a silent one, in a large cluster.
const HELPERS: usize = 3;

/// The assumed state of a node. Within one incarnation, the worst state wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum State {
    /// The node answers.
    Alive,
    /// A direct and an indirect ping went unanswered.
    Suspect,
    /// The node has been suspected for too long.
    Dead,
}

/// The incarnation and state of each node.
pub type News = BTreeMap<NodeId, (u64, State)>;

/// The messages between nodes.
#[derive(Debug, Serialize, Deserialize)]
pub enum Message {
    /// A ping. The second field is the node on whose behalf it is sent, if any.
    Ping(News, Option<NodeId>),
    /// The response to `Ping`. The second field is copied from it.
    Pong(News, Option<NodeId>),
    /// Asks the receiver to ping this node on the sender's behalf.
    Try(NodeId),
    /// The response to `Try`: the node has answered.
    Heard(NodeId),
}

/// Messages, each with its receiver.
type Sent = Vec<(NodeId, Message)>;

/// One node's view of the membership.
#[derive(Debug)]
pub struct Members {
    news: News,
    /// The last pinged node, if it has not answered, and whether other nodes were asked to ping it.
    pinged: Option<(NodeId, bool)>,
    /// When each suspected node was first suspected.
    suspected_ms: BTreeMap<NodeId, u64>,
    turn: usize,
    due_ms: u64,
}

impl Members {
    /// Starts with all nodes assumed alive. This node's incarnation is higher than any before its restart.
    pub fn new(core: &Core) -> Members {
        let incarnation = |node: &NodeId| if node == core.me() { core.setup.boot } else { 0 };
        let news = core.nodes.iter().map(|node| (node.clone(), (incarnation(node), State::Alive)));
        // In a large cluster, start at a position that depends on this node, so that not all ping the same target.
        let turn = if core.is_large() { super::ring::hash(core.me()) as usize % core.nodes.len() } else { 0 };
        Members { news: news.collect(), pinged: None, suspected_ms: BTreeMap::new(), turn, due_ms: 0 }
    }

    /// Whether no node is considered dead.
    pub(crate) fn are_all_alive(&self) -> bool {
        self.news.values().all(|(_, state)| *state != State::Dead)
    }

    /// Whether a node is considered dead.
    pub fn is_dead(&self, node: &str) -> bool {
        self.news.get(node).is_some_and(|(_, state)| *state == State::Dead)
    }

    /// Advances the protocol if a period has ended, and returns the messages to send.
    pub fn tick(&mut self, core: &Core) -> Sent {
        let (now, period) = (core.now.ms, 2 * core.setup.heartbeat_ms);
        if now < self.due_ms {
            return Sent::new();
        }
        self.due_ms = now + period;
        let late = |since: &u64| now >= since + SUSPICION * period;
        for node in self.suspected_ms.iter().filter(|(_, since)| late(since)).map(|(node, _)| node) {
            if let Some((_, state)) = self.news.get_mut(node) {
                *state = State::Dead;
            }
        }
        let others: Vec<&NodeId> = core.nodes.iter().filter(|node| *node != core.me()).collect();
        match self.pinged.take() {
            Some((node, false)) => {
                let mut helpers: Vec<_> = others.into_iter().filter(|other| **other != node).collect();
                if core.is_large() {
                    let first = self.turn * HELPERS % helpers.len();
                    helpers.rotate_left(first);
                    helpers.truncate(HELPERS);
                }
                let helpers = helpers.into_iter();
                let sent = helpers.map(|other| (other.clone(), Message::Try(node.clone()))).collect();
                self.pinged = Some((node, true));
                return sent;
            }
            Some((node, true)) => {
                if let Some((_, state @ State::Alive)) = self.news.get_mut(&node) {
                    *state = State::Suspect;
                    self.suspected_ms.insert(node, now);
                }
            }
            None => {}
        }
        // Ping dead nodes too, since they may be back.
        self.turn += 1;
        let Some(next) = others.get(self.turn % others.len().max(1)) else { return Sent::new() };
        self.pinged = Some(((*next).clone(), false));
        vec![((*next).clone(), Message::Ping(self.news.clone(), None))]
    }

    /// Handles a message, and returns the messages to send.
    pub fn receive(&mut self, core: &Core, from: &str, message: Message) -> Sent {
        let from = from.to_owned();
        match message {
            Message::Ping(news, whose) => {
                self.learn(core, news);
                vec![(from, Message::Pong(self.news.clone(), whose))]
            }
            Message::Pong(news, whose) => {
                self.learn(core, news);
                self.heard(&from);
                whose.map(|asker| (asker, Message::Heard(from))).into_iter().collect()
            }
            Message::Try(node) => vec![(node, Message::Ping(self.news.clone(), Some(from)))],
            Message::Heard(node) => {
                self.heard(&node);
                Sent::new()
            }
        }
    }

    fn heard(&mut self, node: &str) {
        self.pinged.take_if(|(pinged, _)| pinged == node);
    }

    fn learn(&mut self, core: &Core, news: News) {
        for (node, (incarnation, state)) in news {
            let Some(known) = self.news.get_mut(&node) else { continue };
            if node == core.me() {
                if state != State::Alive && incarnation >= known.0 {
                    known.0 = incarnation + 1;
                }
                continue;
            }
            if (incarnation, state) <= *known || known.1 == State::Dead && core.has(BugKind::DeadForEver) {
                // Broken under the bug: a node that was declared dead stays dead, even if it refutes that.
                continue;
            }
            *known = (incarnation, state);
            match state {
                State::Suspect => drop(self.suspected_ms.insert(node, core.now.ms)),
                _ => drop(self.suspected_ms.remove(&node)),
            }
        }
    }
}
