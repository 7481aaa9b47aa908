//! Conflict-free replicated data types: every node changes its own copy, and copies that have seen the same changes are
//! equal.
//!
//! **Overview.** A node answers from its own state and replicates changes asynchronously
//! ([`gossip`](crate::parts::gossip)). The data consist of cells with a *join* (merge) operation, which gives the same
//! result in any order and is idempotent. That is enough for all copies to converge.
//!
//! - counter (PN-counter):
//!   Each node has a cell with the sums that it added and subtracted. The join takes the maximum of each.
//! - set (OR-set):
//!   Each element has a cell with the tags of its additions, and the tags that removals have seen. The join takes both
//!   unions; the element is present if some tag has not been removed.
//! - register (LWW-register):
//!   The cell is a value with its [stamp](crate::parts::clocks::Stamp). The join takes the later stamp.
//!
//! **Guarantees.** Strong eventual consistency: nodes that have seen the same changes return the same values, and every
//! acknowledged change reaches every node. A removal cancels only the additions that it saw, so a concurrent addition
//! wins. Reads may be stale.
//!
//! **References.** Shapiro, Preguiça, Baquero and Zawirski, *Conflict-free Replicated Data Types*, SSS 2011.

use crate::catalog::BugKind;
use crate::error;
use crate::parts::clocks::Stamp;
use crate::parts::gossip::Gossip;
use crate::parts::{Core, Kept, Rules};
use crate::protocol::{NodeId, Status};
use crate::state::objects::Call;
use crate::state::store::{Command, Query, Reply};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// The unit of data that is merged independently.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) enum Cell {
    /// The sums that one node has added to and subtracted from a counter.
    Count { up: u64, down: u64 },
    /// An element of a set: the tags of its additions, and those that were removed.
    Element { value: Value, added: BTreeSet<Stamp>, removed: BTreeSet<Stamp> },
    /// A register.
    Register { stamp: Stamp, value: Option<Value> },
}

impl Cell {
    /// Merges another copy of the cell into this one.
    fn join(&mut self, other: &Cell) {
        match (self, other) {
            (Cell::Count { up, down }, Cell::Count { up: more, down: less }) => {
                (*up, *down) = ((*up).max(*more), (*down).max(*less));
            }
            (Cell::Element { added, removed, .. }, Cell::Element { added: more, removed: less, .. }) => {
                added.extend(more.iter().cloned());
                removed.extend(less.iter().cloned());
            }
            (Cell::Register { stamp, value }, Cell::Register { stamp: later, value: new })
                if later > stamp =>
            {
                (*stamp, *value) = (later.clone(), new.clone());
            }
            _ => {}
        }
    }
}

/// The messages between nodes.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Message {
    /// Cells that changed, and the number of the message.
    Cells(u64, BTreeMap<String, Cell>),
    /// Acknowledges the message with that number.
    Received(u64),
}

/// A node.
#[derive(Debug)]
pub(crate) struct Crdt {
    /// The cells by name: `counter/OP-SET/NODE`, `set/KEY/ELEMENT` or `register/KEY`.
    cells: BTreeMap<String, Cell>,
    gossip: Gossip,
    /// The Lamport clock.
    time: u64,
    /// A counter that makes stamps with the same time unique.
    number: u64,
}

impl Crdt {
    fn stamp(&mut self, core: &Core) -> Stamp {
        (self.time, self.number) = (self.time + 1, self.number + 1);
        Stamp { time: self.time, node: core.me().to_owned(), number: self.number }
    }

    /// Merges `cell` into the local cell called `name`, then persists and gossips any change.
    fn join(&mut self, core: &mut Core, name: &str, cell: Cell, from: &str) {
        if let Cell::Register { stamp, .. } = &cell {
            self.time = self.time.max(stamp.time);
        }
        let joined = match self.cells.get(name) {
            None => cell,
            Some(known) => {
                let mut joined = known.clone();
                joined.join(&cell);
                if joined == *known {
                    return;
                }
                joined
            }
        };
        core.keep(name, &joined);
        self.cells.insert(name.to_owned(), joined);
        self.gossip.changed(name, from);
    }

    fn add_to_counter(&mut self, core: &mut Core, op_set: &str, by: i64) {
        // Broken under the bug: if two nodes share one cell, the join keeps the larger sum and loses the smaller.
        let owner = if core.has(BugKind::CounterShared) { "all" } else { core.me() };
        let name = format!("counter/{op_set}/{owner}");
        let (up, down) = match self.cells.get(&name) {
            Some(Cell::Count { up, down }) => (*up, *down),
            _ => (0, 0),
        };
        let size = by.unsigned_abs();
        let cell =
            if by < 0 { Cell::Count { up, down: down + size } } else { Cell::Count { up: up + size, down } };
        let me = core.me().to_owned();
        self.join(core, &name, cell, &me);
    }

    fn change_set(&mut self, core: &mut Core, key: &str, value: &Value, adds: bool) {
        let name = format!("set/{key}/{value}");
        let (mut added, mut removed) = (BTreeSet::new(), BTreeSet::new());
        if adds {
            added.insert(self.stamp(core));
        } else if let Some(Cell::Element { added: seen, .. }) = self.cells.get(&name) {
            removed.clone_from(seen);
        }
        let me = core.me().to_owned();
        if !adds && core.has(BugKind::RemovalForgotten) {
            // Broken: the element is removed locally, but there is no tombstone to replicate.
            self.cells.remove(&name);
            return core.keep(&name, &Value::Null);
        }
        self.join(core, &name, Cell::Element { value: value.clone(), added, removed }, &me);
    }

    /// The cells whose names start with `prefix`.
    fn all(&self, prefix: String) -> impl Iterator<Item = &Cell> {
        self.cells
            .range(prefix.clone()..)
            .take_while(move |(name, _)| name.starts_with(&prefix))
            .map(|(_, cell)| cell)
    }

    /// The elements of a set; `None` if it never had any.
    fn elements(&self, key: &str) -> Option<Value> {
        let mut cells = self.all(format!("set/{key}/")).peekable();
        cells.peek()?;
        let is_there = |cell: &Cell| match cell {
            Cell::Element { value, added, removed } if !added.is_subset(removed) => Some(value.clone()),
            _ => None,
        };
        Some(cells.filter_map(is_there).collect())
    }

    fn call(&mut self, core: &mut Core, call: &Call) -> Option<Value> {
        match (call.op_set.as_str(), call.f.as_str()) {
            (set @ ("counter" | "counter-negative"), "add") => {
                self.add_to_counter(core, set, call.value.as_i64()?);
                Some(call.value.clone())
            }
            (set @ ("counter" | "counter-negative"), "read") => {
                let sum = |cell: &Cell| match cell {
                    Cell::Count { up, down } => *up as i64 - *down as i64,
                    _ => 0,
                };
                Some(json!(self.all(format!("counter/{set}/")).map(sum).sum::<i64>()))
            }
            ("set-remove", f @ ("add" | "remove")) => {
                self.change_set(core, "", &call.value, f == "add");
                Some(call.value.clone())
            }
            ("set-remove", "read") => Some(self.elements("").unwrap_or_else(|| json!([]))),
            _ => None,
        }
    }
}

impl Rules for Crdt {
    type Message = Message;

    fn start(core: &mut Core, kept: Kept) -> Self {
        let cells: BTreeMap<String, Cell> = kept.all("");
        let time = |cell: &Cell| if let Cell::Register { stamp, .. } = cell { stamp.time } else { 0 };
        let time = cells.values().map(time).max().unwrap_or(0);
        Crdt { gossip: Gossip::new(core, cells.keys()), cells, time, number: core.setup.boot }
    }

    fn tick(&mut self, _: &mut Core) {}

    fn receive(&mut self, core: &mut Core, from: NodeId, message: Message) {
        match message {
            Message::Cells(number, cells) => {
                cells.into_iter().for_each(|(name, cell)| self.join(core, &name, cell, &from));
                core.send(&from, &Message::Received(number));
            }
            Message::Received(number) => self.gossip.received(&from, number),
        }
    }

    fn write(&mut self, core: &mut Core, ticket: u64, _: Option<(String, u64)>, command: Command) {
        let me = core.me().to_owned();
        let mut set = |this: &mut Self, key: String, value| {
            let stamp = this.stamp(core);
            this.join(core, &format!("register/{key}"), Cell::Register { stamp, value }, &me);
            Reply::Done
        };
        let reply = match command {
            Command::Put { key, value } => set(self, key, Some(value)),
            Command::Delete { key } => set(self, key, None),
            Command::Append { key, value } => {
                self.change_set(core, &key, &value, true);
                Reply::Done
            }
            Command::Call(call) => match self.call(core, &call) {
                Some(value) => Reply::Value(Some(value)),
                None => return core.refuse(ticket, error::NOT_SERVED),
            },
            Command::Cas { .. } | Command::Txn { .. } => return core.refuse(ticket, error::NOT_SERVED),
        };
        core.answer(ticket, reply);
    }

    fn read(&mut self, core: &mut Core, ticket: u64, query: Query) {
        let value = match query {
            Query::Get { key } => match self.cells.get(&format!("register/{key}")) {
                Some(Cell::Register { value, .. }) => value.clone(),
                _ => self.elements(&key),
            },
            Query::Call(call) => match self.call(core, &call) {
                Some(value) => Some(value),
                None => return core.refuse(ticket, error::NOT_SERVED),
            },
            Query::Keys { .. } | Query::Txn { .. } => return core.refuse(ticket, error::NOT_SERVED),
        };
        core.answer(ticket, Reply::Value(value));
    }

    fn flush(&mut self, core: &mut Core) {
        for (node, number, names) in self.gossip.due(core) {
            let cells =
                names.into_iter().filter_map(|name| Some((name.clone(), self.cells.get(&name)?.clone())));
            let message = Message::Cells(number, cells.collect());
            core.send(&node, &message);
        }
    }

    fn show(&self, _: &Core, status: &mut Status) {
        status.settled = self.gossip.is_done();
    }
}
