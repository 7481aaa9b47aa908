//! The pass over log operations. It reconstructs the logs and tracks the positions of consumers and producers.

use std::collections::HashMap;

use serde_json::Value;

use super::log::{Form, Log, LogView, Values};
use super::mops;
use super::mops::{Failure, LIST, Sink};
use crate::domain::calls::{Call, Calls, NONE, Pass, Stop};
use crate::history::Raw;
use crate::intern::{FastBuild, Interner};
use crate::{Budget, Process, Spent, Type};

/// The number of messages between two budget checks within one operation.
const CHECK_INTERVAL: usize = 1 << 14;

/// The position of a message as given by the operation that contains it. `slot` is `NONE` if it gives no offset.
#[derive(Clone, Copy, Debug)]
pub(super) struct Place {
    pub(super) slot: u32,
    pub(super) message: u32,
    pub(super) offset: i64,
}

/// The last message that a client polled from or sent to a key, and the operation that did so.
#[derive(Clone, Copy)]
struct Last {
    place: Place,
    by: u32,
}

/// The way in which two messages of a key are consecutive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// In the polls of one operation.
    IntPoll,
    /// The last message that one operation polled, and the first that the same process polled in a later operation.
    Poll,
    /// In the sends of one operation.
    IntSend,
    /// The last message that one operation sent, and the first that the same process sent in a later operation.
    Send,
}

/// Two consecutive messages of a key that may not be adjacent in its log.
#[derive(Clone, Copy, Debug)]
pub(super) struct Step {
    pub(super) kind: Kind,
    /// The consumer had subscribed, so it may be rebalanced at any time.
    pub(super) subscribed: bool,
    pub(super) key: u32,
    pub(super) from: Place,
    pub(super) from_by: u32,
    pub(super) to: Place,
    pub(super) to_by: u32,
}

/// A send of unknown outcome.
#[derive(Clone, Copy)]
struct UnknownSend {
    by: u32,
    key: u32,
    message: u32,
    offset: Option<i64>,
}

/// A process, as a consumer and as a producer.
#[derive(Default)]
struct Client {
    subscribed: bool,
    polled: HashMap<u32, Last, FastBuild>,
    sent: HashMap<u32, Last, FastBuild>,
}

/// Everything that is collected from the operations.
pub(super) struct Ops<'a> {
    budget: &'a Budget,
    pub(super) keys: Interner,
    pub(super) logs: Vec<Log>,
    values: Values,
    pub(super) steps: Vec<Step>,
    /// Messages that an operation both sent and polled: (key, message, operation).
    pub(super) own: Vec<(u32, u32, u32)>,
    /// Maps an indeterminate operation to a poll that returned one of its messages.
    pub(super) confirming_polls: HashMap<u32, u32, FastBuild>,
    /// Whether something was sent to a key that is neither an integer nor a string.
    pub(super) odd: bool,
    doubts: Vec<UnknownSend>,
    /// Indexed by the interned id of the process.
    clients: Vec<Client>,
    processes: Interner,
    /// Scratch space for the current operation: the messages that it polled (`row`), and, if it failed, the previous
    /// last send to each key, which is restored afterwards (`undo`).
    row: Vec<(u32, u32)>,
    undo: Vec<(u32, Option<Last>)>,
    held: usize,
    tally_at: usize,
    known: usize,
}

impl<'a> Ops<'a> {
    pub(super) fn new(budget: &'a Budget) -> Ops<'a> {
        Ops {
            budget,
            keys: Interner::default(),
            logs: Vec::new(),
            values: Values::default(),
            steps: Vec::new(),
            own: Vec::new(),
            confirming_polls: HashMap::default(),
            odd: false,
            doubts: Vec::new(),
            clients: Vec::new(),
            processes: Interner::default(),
            row: Vec::new(),
            undo: Vec::new(),
            held: 0,
            tally_at: 0,
            known: 0,
        }
    }

    fn operation(&mut self, call: Call<'a>) -> Result<(), Stop> {
        match call.f() {
            "send" | "poll" | "txn" => self.transaction(call)?,
            "assign" | "subscribe" => self.assigned(call),
            _ => {}
        }
        // The session has ended: the process's next operation need not follow this one or continue from its position.
        if call.kind() == Type::Info {
            let client = self.client(call);
            client.polled.clear();
            client.sent.clear();
        }
        // There can be many logs, so their memory is only recounted after they have grown.
        if self.known >= self.tally_at {
            self.tally_at = self.known + self.known / 8 + 1024;
            self.held = self.logs_bytes() + self.keys.memory_bytes();
        }
        Ok(())
    }

    /// Handles `assign` and `subscribe`. The client keeps its position only for the keys that it still has.
    fn assigned(&mut self, call: Call<'a>) {
        if !matches!(call.complete().map(|event| event.kind()), Some(Type::Ok | Type::Info)) {
            return;
        }
        let subscribes = call.f() == "subscribe";
        let client = self.client(call);
        let was_subscribed = std::mem::replace(&mut client.subscribed, subscribes);
        let told = call.complete().and_then(|event| event.raw().items());
        let mut keys: Vec<u32> = match told.or_else(|| call.input().items()) {
            Some(keys) if subscribes || !was_subscribed => keys.map(|key| self.key(key).0).collect(),
            _ => Vec::new(),
        };
        keys.sort_unstable();
        let client = self.client(call);
        client.polled.retain(|key, _| keys.binary_search(key).is_ok());
    }

    /// The id and the type of a key. A key has the same id as the string that names it in poll results.
    fn key(&mut self, key: Raw<'_>) -> (u32, Form) {
        let printed;
        let (name, form) = match key {
            Raw::Int(_) => (key, Form::Int),
            Raw::Text(b"\"nil\"") => (Raw::Text(b"\"null\""), Form::Nil),
            Raw::Text([b'"', ..]) => (key.unquoted(), Form::String),
            _ => {
                printed = Value::from(key.to_value().to_string()).to_string();
                (Raw::Text(printed.as_bytes()), Form::Other)
            }
        };
        let number = self.keys.intern_raw(name);
        if number as usize >= self.logs.len() {
            self.logs.resize_with(number as usize + 1, Log::default);
        }
        (number, form)
    }

    fn transaction(&mut self, call: Call<'a>) -> Result<(), Stop> {
        let told = call.complete().filter(|event| event.raw().items().is_some());
        let event = told.unwrap_or(call.invoke());
        let stop = |failure: Failure| match failure {
            Failure::Malformed(expected) => Stop::shape(event, expected),
            Failure::Spent(spent) => spent.into(),
        };
        let text = match event.raw() {
            Raw::Text(text) => text,
            Raw::Null => return Ok(()),
            _ => return Err(stop(LIST)),
        };
        let client = std::mem::take(self.client(call));
        let kind = call.kind();
        let mut txn =
            Transaction { ops: self, by: call.at(), kind, client, sends: false, polls: false, messages: 0 };
        mops::read(text, told.is_some(), &mut txn).map_err(stop)?;
        let Transaction { mut client, sends, polls, .. } = txn;
        for (key, last) in self.undo.drain(..) {
            match last {
                Some(last) => client.sent.insert(key, last),
                None => client.sent.remove(&key),
            };
        }
        // After a failed poll the consumer's position is unknown: its messages may be skipped or polled again.
        if polls && kind == Type::Fail {
            client.polled.clear();
        }
        *self.client(call) = client;
        if sends {
            let sent = |key: u32, message: u32| self.logs[key as usize].messages[message as usize].latest;
            let own = self.row.iter().filter(|&&(key, message)| sent(key, message) == call.at());
            self.own.extend(own.map(|&(key, message)| (key, message, call.at())));
        }
        self.row.clear();
        Ok(())
    }

    /// The state of the client that performed an operation.
    fn client(&mut self, call: Call<'_>) -> &mut Client {
        let process = match call.invoke().process() {
            Process::Client(id) => id.into(),
            Process::Nemesis => -1,
        };
        let number = self.processes.intern_raw(Raw::Int(process)) as usize;
        if number == self.clients.len() {
            self.clients.push(Client::default());
        }
        &mut self.clients[number]
    }

    /// Runs after the pass. Marks an indeterminate send as committed if any message of the same operation was polled,
    /// and then sorts the offsets.
    pub(super) fn settle(&mut self, calls: &Calls<'_>) -> Result<(), Stop> {
        for group in self.doubts.chunk_by(|a, b| a.by == b.by) {
            let polled =
                |doubt: &UnknownSend| self.logs[doubt.key as usize].messages[doubt.message as usize].polled;
            let Some(prover) = group.iter().map(polled).find(|&by| by != NONE) else { continue };
            self.confirming_polls.insert(group[0].by, prover);
            for doubt in group {
                let log = &mut self.logs[doubt.key as usize];
                if let Some(offset) = doubt.offset {
                    log.put(offset, doubt.message, doubt.by);
                }
                let message = &mut log.messages[doubt.message as usize];
                message.committed = message.committed.min(doubt.by);
            }
        }
        for log in &mut self.logs {
            calls.budget.ask()?;
            log.sort();
        }
        let unclear: Vec<bool> = (0..self.logs.len() as u32).map(|key| self.unclear(key).is_some()).collect();
        self.steps.retain(|step| !unclear[step.key as usize]);
        self.own.retain(|own| !unclear[own.0 as usize]);
        Ok(())
    }

    /// The log of a key, with the values needed to print its messages.
    pub(super) fn log(&self, key: u32) -> LogView<'_> {
        LogView { log: &self.logs[key as usize], values: &self.values }
    }

    /// The memory used by the logs and the messages, in bytes.
    pub(super) fn logs_bytes(&self) -> usize {
        self.logs.iter().map(Log::memory_bytes).sum::<usize>() + self.values.memory_bytes()
    }

    /// The reason why a key's log cannot be checked, if there is one.
    pub(super) fn unclear(&self, key: u32) -> Option<String> {
        let log = &self.logs[key as usize];
        let unknown = self.odd && log.form.is_none() && !log.messages.is_empty();
        if !log.mixed && !unknown {
            return None;
        }
        let name = match self.keys.value(key) {
            Value::String(name) => name,
            other => other.to_string(),
        };
        Some(match log.mixed {
            true => {
                format!("{name} and \"{name}\" are both sent to, and poll results cannot distinguish them")
            }
            false => format!(
                "a poll has messages of key {name}, to which nothing was sent; but some keys are neither \
                 integers nor strings, and may be named differently in poll results"
            ),
        })
    }
}

/// The operation that is being parsed.
struct Transaction<'o, 'a> {
    ops: &'o mut Ops<'a>,
    by: u32,
    kind: Type,
    client: Client,
    sends: bool,
    polls: bool,
    messages: usize,
}

impl Sink for Transaction<'_, '_> {
    #[inline]
    fn key(&mut self, sends: bool, key: Raw<'_>) -> u32 {
        let (key, form) = self.ops.key(key);
        if sends {
            let log = &mut self.ops.logs[key as usize];
            log.mixed |= *log.form.get_or_insert(form) != form;
            self.ops.odd |= form == Form::Other;
        }
        key
    }

    #[inline(always)]
    fn value(&mut self, key: u32, value: Raw<'_>) -> u32 {
        let log = &mut self.ops.logs[key as usize];
        let before = log.messages.len();
        let message = self.ops.values.message(value, key, log);
        self.ops.known += log.messages.len() - before;
        message
    }

    fn message(&mut self, sends: bool, key: u32, offset: Option<i64>, message: u32) -> Result<(), Spent> {
        self.sends |= sends;
        self.messages += 1;
        if self.messages.is_multiple_of(CHECK_INTERVAL) {
            self.ops.budget.ask()?;
        }
        let (by, kind) = (self.by, self.kind);
        let log = &mut self.ops.logs[key as usize];
        // The offset reported by an indeterminate send counts only if the send took effect.
        let known_offset = offset.filter(|_| !sends || kind == Type::Ok);
        let before = log.slots.len();
        let slot = known_offset.map_or(NONE, |offset| log.put(offset, message, by));
        self.ops.known += log.slots.len() - before;
        let known = &mut log.messages[message as usize];
        if sends {
            known.latest = by;
            match kind {
                Type::Fail => known.failed = known.failed.min(by),
                _ => {
                    known.twice |= known.sent != NONE;
                    known.sent = known.sent.min(by);
                }
            }
            match kind {
                Type::Ok => known.committed = known.committed.min(by),
                Type::Fail => {}
                _ => self.ops.doubts.push(UnknownSend { by, key, message, offset }),
            }
        } else {
            if kind == Type::Ok && known.polled == NONE {
                known.polled = by;
            }
            self.ops.row.push((key, message));
        }
        let place = Place { slot, message, offset: known_offset.unwrap_or(0) };
        self.follow(sends, key, Last { place, by });
        Ok(())
    }

    fn polls(&mut self) {
        self.polls = true;
    }
}

impl Transaction<'_, '_> {
    /// Advances the client's position on a key to this message, and records the step if it needs checking.
    fn follow(&mut self, sends: bool, key: u32, to: Last) {
        let kind = self.kind;
        let lasts = if sends { &mut self.client.sent } else { &mut self.client.polled };
        let from = lasts.insert(key, to);
        let internal = from.is_some_and(|from| from.by == to.by);
        // A failed send does not count, so the previous position is restored after this operation.
        if !internal && sends && kind == Type::Fail {
            self.ops.undo.push((key, from));
        }
        let Some(from) = from.filter(|_| internal || !sends || kind != Type::Fail) else { return };
        let kind = match (sends, internal) {
            (false, true) => Kind::IntPoll,
            (false, false) => Kind::Poll,
            (true, true) => Kind::IntSend,
            (true, false) => Kind::Send,
        };
        let forward = from.place.slot != NONE && to.place.slot != NONE && from.place.offset < to.place.offset;
        let neighbours = from.place.offset.checked_add(1) == Some(to.place.offset);
        if !(forward && (neighbours || kind == Kind::Send)) {
            let subscribed = self.client.subscribed && !sends;
            let (from, from_by) = (from.place, from.by);
            self.ops.steps.push(Step { kind, subscribed, key, from, from_by, to: to.place, to_by: to.by });
        }
    }
}

impl<'a> Pass<'a> for Ops<'a> {
    /// An operation that never completes is processed at its invocation.
    fn invoke(&mut self, call: Call<'a>) -> Result<(), Stop> {
        if call.complete().is_none() { self.operation(call) } else { Ok(()) }
    }

    fn complete(&mut self, call: Call<'a>) -> Result<(), Stop> {
        self.operation(call)
    }

    fn bytes(&self) -> usize {
        self.held
            + self.steps.capacity() * size_of::<Step>()
            + self.doubts.capacity() * size_of::<UnknownSend>()
            + self.own.capacity() * size_of::<(u32, u32, u32)>()
            + self.clients.capacity() * size_of::<Client>()
            + self.processes.memory_bytes()
    }
}
