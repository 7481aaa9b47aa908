//! Shopping carts that are always writable: sloppy quorums, hinted handoff and vector clocks.
//!
//! **Overview.** A set is split into *carts*, each of which is stored on N nodes of a [ring](crate::parts::ring). The
//! node that receives a client's request changes its own copy of the cart, and the write succeeds once W nodes have it:
//! the cart's owners or, if they do not answer, the next nodes on the ring. A node that holds a cart on behalf of
//! another keeps a *hint*, and hands the cart over when that node is back. So a write succeeds as long as any W nodes
//! can reach each other.
//!
//! Two clients may change a cart on opposite sides of a partition. [Vector clocks](crate::parts::clocks::Vector) show
//! whether one version descends from the other. If neither does, both are kept as *siblings*, and the next change
//! starts from their union.
//!
//! **Guarantees.** All nodes eventually agree, and no acknowledged addition is lost. But the union resurrects elements
//! that one side had removed: the anomaly for which the paper is famous. The [CRDT](crate::designs::crdt) design does
//! not have it.
//!
//! **References.** DeCandia et al., *Dynamo: Amazon's Highly Available Key-value Store*, SOSP 2007, §4.3 to §4.6.

use crate::catalog::BugKind;
use crate::error;
use crate::parts::clocks::Vector;
use crate::parts::ring::Ring;
use crate::parts::{Core, Kept, Requests, Rules};
use crate::protocol::{NodeId, Status};
use crate::scale::is_large;
use crate::state::objects::Call;
use crate::state::store::{Command, Query, Reply};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The number of carts that the set is split into.
const CARTS: usize = 16;
/// The write quorum: the number of nodes that must have a change.
const W: usize = 2;

/// A version of a cart: its vector clock, and its elements keyed by their JSON text.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Version {
    clock: Vector,
    elements: BTreeMap<String, Value>,
}

/// Concurrent versions: none descends from another.
type Siblings = Vec<Version>;

/// The messages between nodes.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Message {
    /// Asks a node to store these versions of a cart. The first field is the request id, or 0 for a hinted handoff.
    Store(u64, String, Siblings),
    /// Acknowledges `Store`, with the merged clock of all versions of the cart that the sender has.
    Stored(u64, String, Vector),
    /// Asks a node for all its carts.
    Ask(u64),
    /// The response to `Ask`.
    Have(u64, BTreeMap<String, Siblings>),
}

#[derive(Debug)]
enum Work {
    Write { cart: String, element: Value, heard: BTreeSet<NodeId>, tries: usize },
    Read { heard: BTreeSet<NodeId>, carts: BTreeMap<String, Siblings>, since_ms: u64 },
}

/// A node.
#[derive(Debug)]
pub(crate) struct Sloppy {
    ring: Ring,
    carts: BTreeMap<String, Siblings>,
    /// Pairs of a cart and one of its owners that may lack this node's versions of it.
    hints: BTreeSet<(String, NodeId)>,
    requests: Requests<Work>,
    due_ms: u64,
}

/// Adds versions to `into`, and drops every version that another one descends from.
fn merge(into: &mut Siblings, from: &Siblings) {
    for version in from {
        if !into.iter().any(|known| known.clock.covers(&version.clock)) {
            into.retain(|known| !version.clock.covers(&known.clock));
            into.push(version.clone());
        }
    }
}

/// The elements of all siblings.
fn union(siblings: &Siblings) -> BTreeMap<String, Value> {
    siblings.iter().flat_map(|version| version.elements.clone()).collect()
}

/// The merged vector clock of the siblings.
fn seen(siblings: &Siblings) -> Vector {
    let mut clock = Vector::default();
    siblings.iter().for_each(|version| clock.merge(&version.clock));
    clock
}

/// The owners of each cart for which no owner has answered yet.
fn unheard_owners(ring: &Ring, replicas: usize, heard: &BTreeSet<NodeId>) -> impl Iterator<Item = NodeId> {
    let owners = (0..CARTS).map(move |cart| ring.first(&cart.to_string(), replicas));
    owners.filter(|owners| !owners.iter().any(|node| heard.contains(node))).flatten()
}

impl Sloppy {
    fn owners(&self, core: &Core, cart: &str) -> Vec<NodeId> {
        self.ring.first(cart, core.setup.replicas)
    }

    fn keep(&self, core: &mut Core, cart: &str) {
        core.keep(&format!("cart/{cart}"), &self.carts[cart]);
    }

    /// Adds or removes an element in this node's copy of its cart, and replicates the cart.
    fn change(&mut self, core: &mut Core, ticket: u64, element: Value, adds: bool) {
        let text = element.to_string();
        let cart = format!("{}", text.bytes().map(usize::from).sum::<usize>() % CARTS);
        let siblings = self.carts.entry(cart.clone()).or_default();
        let mut next = Version { elements: union(siblings), clock: seen(siblings) };
        if core.has(BugKind::OneSiblingKept)
            && let Some(last) = siblings.last()
        {
            // Broken: the elements of the other siblings are lost, though the new clock covers them.
            next.elements.clone_from(&last.elements);
        }
        next.clock.bump(core.me());
        if adds {
            next.elements.insert(text, element.clone());
        } else {
            next.elements.remove(&text);
        }
        *siblings = vec![next];
        self.keep(core, &cart);
        let others = self.owners(core, &cart).into_iter().filter(|node| node != core.me());
        for node in others.collect::<Vec<_>>() {
            self.hint(core, &cart, node);
        }
        let heard = [core.me().to_owned()].into();
        let id = self.requests.open(core, ticket, Work::Write { cart, element, heard, tries: 0 });
        self.ask(core, id);
    }

    /// Remembers that a node may lack a cart.
    fn hint(&mut self, core: &mut Core, cart: &str, node: NodeId) {
        // Broken under the bug: once a quorum has the write, a node that did not answer never gets it.
        if !core.has(BugKind::HintsForgotten) && self.hints.insert((cart.to_owned(), node.clone())) {
            core.keep(&format!("hint/{node}/{cart}"), &true);
        }
    }

    fn ask(&mut self, core: &mut Core, id: u64) {
        let replicas = core.setup.replicas;
        match self.requests.get(id) {
            Some(Work::Write { cart, heard, tries, .. }) => {
                // Try the cart's owners first. Each retry adds the next node on the ring.
                let nodes = self.ring.first(cart, replicas + *tries).into_iter();
                *tries += 1;
                let message = Message::Store(id, cart.clone(), self.carts[cart].clone());
                nodes.filter(|node| !heard.contains(node)).for_each(|node| core.send(&node, &message));
            }
            Some(Work::Read { heard, .. }) => {
                let silent: BTreeSet<NodeId> = match is_large(core.nodes.len()) {
                    true => unheard_owners(&self.ring, replicas, heard).collect(),
                    false => core.nodes.iter().filter(|node| !heard.contains(*node)).cloned().collect(),
                };
                silent.iter().for_each(|node| core.send(node, &Message::Ask(id)));
            }
            None => {}
        }
    }

    fn stored(&mut self, core: &mut Core, from: NodeId, id: u64, cart: &str, clock: &Vector) {
        let is_new = clock.covers(&seen(&self.carts[cart]));
        if is_new && self.hints.remove(&(cart.to_owned(), from.clone())) {
            core.keep(&format!("hint/{from}/{cart}"), &Value::Null);
        }
        let Some(Work::Write { heard, .. }) = self.requests.get(id) else { return };
        heard.insert(from);
        if heard.len() < W.min(core.nodes.len()) {
            return;
        }
        if let Some((ticket, Work::Write { element, .. })) = self.requests.close(id) {
            core.answer(ticket, Reply::Value(Some(element)));
        }
    }

    /// Answers a read once all but one node have answered, or its wait has expired. In a large cluster the nodes that
    /// answer in time may have no copy of some cart, so there the read waits for one owner of each cart.
    fn finish_read(&mut self, core: &mut Core, id: u64) {
        let patience = core.setup.request_timeout_ms / 2;
        let Some(Work::Read { heard, since_ms, .. }) = self.requests.get(id) else { return };
        let waits = match is_large(core.nodes.len()) {
            true => unheard_owners(&self.ring, core.setup.replicas, heard).next().is_some(),
            false => heard.len() + 1 < core.nodes.len() && core.now.ms < *since_ms + patience,
        };
        if waits {
            return;
        }
        if let Some((ticket, Work::Read { carts, .. })) = self.requests.close(id) {
            let elements = carts.values().flat_map(|siblings| union(siblings).into_values()).collect();
            core.answer(ticket, Reply::Value(Some(elements)));
        }
    }
}

impl Rules for Sloppy {
    type Message = Message;

    fn start(core: &mut Core, kept: Kept) -> Self {
        let hints = kept.all::<bool>("hint/").into_keys();
        let pair = |name: String| name.split_once('/').map(|(node, cart)| (cart.to_owned(), node.to_owned()));
        Sloppy {
            ring: Ring::new(&core.nodes),
            carts: kept.all("cart/"),
            hints: hints.filter_map(pair).collect(),
            requests: Requests::new(core),
            due_ms: 0,
        }
    }

    fn tick(&mut self, core: &mut Core) {
        for id in self.requests.tend(core) {
            self.ask(core, id);
            self.finish_read(core, id);
        }
        if core.now.ms >= self.due_ms {
            self.due_ms = core.now.ms + 4 * core.setup.heartbeat_ms;
            for (cart, node) in &self.hints {
                core.send(node, &Message::Store(0, cart.clone(), self.carts[cart].clone()));
            }
        }
    }

    fn receive(&mut self, core: &mut Core, from: NodeId, message: Message) {
        match message {
            Message::Store(id, cart, siblings) => {
                let own = self.carts.entry(cart.clone()).or_default();
                let before = own.clone();
                merge(own, &siblings);
                if *own != before {
                    self.keep(core, &cart);
                    let owners = self.owners(core, &cart);
                    if !owners.iter().any(|node| node == core.me()) {
                        // This node holds the cart on behalf of an owner that did not answer.
                        owners.into_iter().for_each(|node| self.hint(core, &cart, node));
                    }
                }
                let clock = seen(&self.carts[&cart]);
                core.send(&from, &Message::Stored(id, cart, clock));
            }
            Message::Stored(id, cart, clock) => self.stored(core, from, id, &cart, &clock),
            Message::Ask(id) => core.send(&from, &Message::Have(id, self.carts.clone())),
            Message::Have(id, carts) => {
                if let Some(Work::Read { heard, carts: found, .. }) = self.requests.get(id) {
                    heard.insert(from);
                    for (cart, siblings) in &carts {
                        merge(found.entry(cart.clone()).or_default(), siblings);
                    }
                    self.finish_read(core, id);
                }
            }
        }
    }

    fn write(&mut self, core: &mut Core, ticket: u64, _: Option<(String, u64)>, command: Command) {
        match command {
            Command::Call(Call { op_set, f, value, .. }) if op_set == "set-remove" => {
                self.change(core, ticket, value, f == "add");
            }
            _ => core.refuse(ticket, error::NOT_SERVED),
        }
    }

    fn read(&mut self, core: &mut Core, ticket: u64, query: Query) {
        match query {
            Query::Call(call) if call.op_set == "set-remove" => {
                let (heard, carts, since_ms) = (BTreeSet::new(), BTreeMap::new(), core.now.ms);
                let id = self.requests.open(core, ticket, Work::Read { heard, carts, since_ms });
                self.ask(core, id);
            }
            _ => core.refuse(ticket, error::NOT_SERVED),
        }
    }

    fn show(&self, _: &Core, status: &mut Status) {
        status.settled = self.hints.is_empty();
    }
}
