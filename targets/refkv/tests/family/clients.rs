//! Simulated clients. Each is a process that talks to one node and has one operation in flight. After an unknown
//! outcome, or when its node is down, a new process replaces it, as in the harness, and picks a random node.

use super::World;
use rand::Rng;
use rand::seq::IndexedRandom;
use serde_json::{Value, json};
use squall_checkers::{Op, Process, Type};
use squall_refkv::protocol::{self, Answer, Input, NodeId, Request};
use squall_refkv::state::objects::Call;
use squall_refkv::state::store::{Command, Query, Reply, TxnFn, TxnOp};
use std::collections::VecDeque;

/// The number of keys for registers and lists.
const KEYS: u64 = 3;

#[derive(Debug)]
pub(crate) struct Client {
    process: u32,
    node: NodeId,
    busy: Option<(u64, Op)>,
    /// The causal token.
    seen: Option<Value>,
    /// Queued operations, which are invoked before any random one.
    planned: VecDeque<Op>,
}

impl Client {
    /// Creates two clients for each node.
    pub(super) fn for_nodes(names: &[NodeId]) -> Vec<Client> {
        let twice = names.iter().chain(names).enumerate();
        twice
            .map(|(process, node)| Client {
                process: process as u32,
                node: node.clone(),
                busy: None,
                seen: None,
                planned: VecDeque::new(),
            })
            .collect()
    }
}

impl World {
    /// If client `at` is idle, invokes its next queued operation, or else a random one with probability `chance`.
    pub(super) fn act(&mut self, at: usize, chance: f64) {
        if self.clients[at].busy.is_some() {
            return;
        }
        let op = match self.clients[at].planned.pop_front() {
            Some(op) => op,
            None if chance > 0.0 && self.rng.random_bool(chance) => self.draw(),
            None => return,
        };
        if self.plan.op_set == "register-session" && self.rng.random_bool(0.3) {
            // Move the session to a random node, to exercise its causal token.
            self.clients[at].node = self.names.choose(&mut self.rng).unwrap().clone();
        }
        let client = &mut self.clients[at];
        if self.servers[&client.node].node.is_none() {
            // The node is down, so the connection is refused: retry the operation as a new process.
            client.planned.push_front(op);
            return self.replace(at);
        }
        self.next_ticket += 1;
        let op = op.process(Process::Client(client.process));
        client.busy = Some((self.next_ticket, op.clone()));
        self.tickets.insert(self.next_ticket, at);
        self.history.push(&op.clone().at(self.now * 1_000_000));
        let (node, ticket) = (client.node.clone(), self.next_ticket);
        let after = self.clients[at].seen.clone();
        let request = Request { key: None, after, op: self.request(&op) };
        self.give(&node, Input::Request { ticket, request });
    }

    /// Queues the final reads, in which every client reads all data.
    pub(super) fn read_everything(&mut self) {
        let reads: VecDeque<Op> = match self.plan.op_set {
            "register" | "register-delete" | "register-session" => {
                (0..KEYS).map(|key| Op::new("read").value(json!([key, null]))).collect()
            }
            "txn" => {
                let reads: Vec<Value> = (0..KEYS).map(|key| json!(["r", key, null])).collect();
                [Op::new("txn").value(reads)].into()
            }
            "queue" | "queue-fifo" => vec![Op::new("dequeue"); 100].into(),
            _ => [Op::new("read")].into(),
        };
        self.clients.iter_mut().for_each(|client| client.planned = reads.clone());
    }

    fn draw(&mut self) -> Op {
        let key = self.rng.random_range(0..KEYS);
        self.written += 1;
        let (value, dice) = (self.written, self.rng.random_range(0..10));
        match (self.plan.op_set, dice) {
            ("register" | "register-delete" | "register-session", 0..5) => {
                Op::new("read").value(json!([key, null]))
            }
            ("register-delete", 5) => Op::new("delete").value(json!([key, null])),
            ("register" | "register-delete" | "register-session", _) => {
                Op::new("write").value(json!([key, value]))
            }
            ("txn", _) => {
                let other = (key + 1) % KEYS;
                Op::new("txn").value(json!([["r", key, null], ["append", other, value]]))
            }
            ("set" | "set-remove" | "jobs", 0) => Op::new("read"),
            ("set-remove", 1..3) => Op::new("remove").value(self.rng.random_range(0..value)),
            ("queue" | "queue-fifo", 0..5) => Op::new("dequeue"),
            ("queue" | "queue-fifo", _) => Op::new("enqueue").value(value),
            ("jobs", 1) => Op::new("submit").value(self.rng.random_range(0..value)),
            ("jobs", _) => Op::new("submit").value(value),
            ("bank", 0..4) => Op::new("read"),
            ("bank", _) => {
                let (from, to) = (self.rng.random_range(0..8), value % 8);
                let to = if to == from { (to + 1) % 8 } else { to };
                Op::new("transfer").value(json!({"from": from, "to": to, "amount": 1}))
            }
            ("cached", _) => Op::new("read"),
            ("counter", _) => Op::new("add").value(1),
            _ => Op::new("add").value(value),
        }
    }

    /// Converts a history operation to a server request, as the harness's client and the HTTP API do in a real run.
    fn request(&self, op: &Op) -> protocol::Op {
        let key = || op.value[0].to_string();
        match (self.plan.op_set, op.f.as_ref()) {
            ("register" | "register-delete" | "register-session", "read") => {
                protocol::Op::Read(Query::Get { key: key() })
            }
            ("register" | "register-delete", "delete") => protocol::Op::Write(Command::Delete { key: key() }),
            ("register" | "register-delete" | "register-session", _) => {
                protocol::Op::Write(Command::Put { key: key(), value: op.value[1].clone() })
            }
            ("set", "read") => protocol::Op::Read(Query::Get { key: "set".into() }),
            ("set", _) => protocol::Op::Write(Command::Append { key: "set".into(), value: op.value.clone() }),
            ("txn", _) => {
                let name = |micro: &Value| json!([micro[0], micro[1].to_string(), micro[2]]);
                let micros: Value = op.value.as_array().unwrap().iter().map(name).collect();
                let ops: Vec<TxnOp> = serde_json::from_value(micros).unwrap();
                match ops.iter().all(|op| op.0 == TxnFn::Read) {
                    true => protocol::Op::Read(Query::Txn { ops }),
                    false => protocol::Op::Write(Command::Txn { ops }),
                }
            }
            (op_set, f) => {
                let call = Call {
                    op_set: op_set.into(),
                    f: f.into(),
                    value: op.value.clone(),
                    session: String::new(),
                    at_ms: self.now,
                };
                match call.is_read() {
                    true => protocol::Op::Read(Query::Call(call)),
                    false => protocol::Op::Write(Command::Call(call)),
                }
            }
        }
    }

    pub(super) fn answered(&mut self, ticket: u64, answer: Answer) {
        let Some(at) = self.tickets.remove(&ticket) else { return };
        let Some((_, op)) = self.clients[at].busy.clone() else { return };
        let keyed = self.plan.op_set.starts_with("register");
        let answer = match answer {
            Answer::Seen(reply, token) => {
                self.clients[at].seen = Some(token);
                Answer::Reply(reply)
            }
            other => other,
        };
        let (kind, value) = match answer {
            Answer::Reply(Reply::Value(value)) if op.f == "read" && keyed => {
                (Type::Ok, json!([op.value[0], value]))
            }
            Answer::Reply(Reply::Value(None)) if op.f == "read" => (Type::Ok, json!([])),
            Answer::Reply(Reply::Value(value)) => (Type::Ok, json!(value)),
            Answer::Reply(Reply::Txn(done)) => {
                let asked = op.value.as_array().unwrap().iter();
                (Type::Ok, asked.zip(done).map(|(asked, done)| json!([asked[0], asked[1], done.2])).collect())
            }
            Answer::Reply(Reply::Done | Reply::Length(_)) => (Type::Ok, op.value.clone()),
            Answer::Reply(Reply::Refused(_) | Reply::Unknown(_)) => (Type::Fail, op.value.clone()),
            Answer::Error(error) if error.definite || op.f == "read" => (Type::Fail, op.value.clone()),
            _ => (Type::Info, op.value.clone()),
        };
        self.complete(at, kind, value);
    }

    fn complete(&mut self, at: usize, kind: Type, value: Value) {
        let Some((_, op)) = self.clients[at].busy.take() else { return };
        self.history.push(&op.kind(kind).value(value).at(self.now * 1_000_000));
        if kind == Type::Info {
            self.replace(at);
        }
    }

    /// Replaces client `at` with a new process at a random node.
    fn replace(&mut self, at: usize) {
        self.processes += 1;
        self.clients[at].process = self.processes;
        self.clients[at].seen = None;
        let next = self.rng.random_range(0..self.names.len());
        self.clients[at].node = self.names[next].clone();
    }

    /// Breaks all connections to a node: pending reads end in `fail`, and all other pending operations in `info`.
    pub(super) fn lose_node(&mut self, id: &NodeId) {
        for at in 0..self.clients.len() {
            let client = &self.clients[at];
            let Some((ticket, op)) = client.busy.clone().filter(|_| client.node == *id) else { continue };
            self.tickets.remove(&ticket);
            let kind = if op.f == "read" { Type::Fail } else { Type::Info };
            self.complete(at, kind, op.value);
        }
    }
}
