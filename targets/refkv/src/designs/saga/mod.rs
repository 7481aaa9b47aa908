//! Sagas: jobs that run in steps on several nodes, where each step can be undone.
//!
//! **Overview.** A client submits a job, such as booking a journey, that needs a seat on one node and a payment on
//! another. No transaction spans both. The node that owns the job persists it and answers the client. It then requests
//! the seat, followed by the payment. If the payment is refused, it releases the seat (a *compensation*) and starts
//! over; otherwise it confirms the seat. Unconfirmed seats are invisible to readers.
//!
//! Three mechanisms book each journey exactly once, even though nodes crash and messages are lost or duplicated:
//! - the job and the message that starts it are one record on disk (a *transactional outbox*), so neither exists
//!   without the other;
//! - a message is resent until it is answered (*at-least-once delivery*);
//! - the receiver remembers the message's id, and does nothing twice (*deduplication*).
//!
//! **Guarantees.** An acknowledged job eventually runs exactly once; resubmitting the same id does not create a new
//! job. Bank transfers (`saga/ledger.rs`) neither create nor lose money.
//!
//! **References.** Garcia-Molina and Salem, *Sagas*, SIGMOD 1987; Helland, *Life beyond Distributed Transactions*, CIDR
//! 2007.

mod ledger;

use self::ledger::Ledger;
use crate::catalog::BugKind;
use crate::error;
use crate::parts::ring::Ring;
use crate::parts::{Core, Kept, Requests, Rules};
use crate::protocol::{NodeId, Status};
use crate::state::objects::Call;
use crate::state::store::{Command, Query, Reply};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// A job and its progress.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Saga {
    /// The job's id, as the client gave it.
    id: Value,
    /// The attempt number, from 1. A refused payment starts a new attempt.
    attempt: u64,
    step: Step,
}

/// The step that a saga is currently at.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Step {
    /// Reserving a seat.
    Reserve,
    /// Making the payment.
    Pay,
    /// Releasing the seat, because the payment was refused.
    Cancel,
    /// Confirming the seat, because the payment succeeded.
    Confirm,
    /// The saga is complete.
    Done,
}

/// The messages between nodes.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Message {
    /// Submits a job to the node that owns it. The first field is the id of the client's request.
    Submit(u64, Value),
    /// Acknowledges `Submit`: the job is persisted.
    Submitted(u64),
    /// Asks the node that is responsible for the saga's current step to execute it.
    Do(Saga),
    /// The response to `Do`: whether the step succeeded.
    Did(Saga, bool),
    /// Asks a node for the journeys that have a confirmed seat on it.
    List(u64),
    /// The response to `List`.
    Listed(u64, Vec<Value>),
    /// A message of the bank.
    Bank(ledger::Message),
}

#[derive(Debug)]
enum Work {
    Submit(Value),
    Read { heard: BTreeSet<NodeId>, found: Vec<Value> },
}

/// A node.
#[derive(Debug)]
pub(crate) struct Sagas {
    ring: Ring,
    /// The jobs that this node owns, by id.
    sagas: BTreeMap<String, Saga>,
    /// The seats on this node, by journey and attempt, each with its journey and whether it is confirmed. A released
    /// seat is kept without a journey, because the message that reserved it may be redelivered.
    seats: BTreeMap<String, (Value, bool)>,
    /// The payments on this node, by journey and attempt, and whether each succeeded.
    payments: BTreeMap<String, bool>,
    requests: Requests<Work>,
    ledger: Ledger,
    due_ms: u64,
}

impl Sagas {
    /// Sends the message for the saga's current step.
    fn send_step(&self, core: &mut Core, saga: &Saga) {
        let place = match saga.step {
            Step::Reserve | Step::Cancel | Step::Confirm => format!("seat/{}", saga.id),
            Step::Pay => format!("payment/{}", saga.id),
            Step::Done => return,
        };
        core.send(&self.ring.home(&place), &Message::Do(saga.clone()));
    }

    fn keep(&mut self, core: &mut Core, saga: Saga) {
        // Broken under the bug: until the job is done it exists only in memory, although it has already been
        // acknowledged to the client.
        if saga.step == Step::Done || !core.has(BugKind::OutboxInMemory) {
            core.keep(&format!("saga/{}", saga.id), &saga);
        }
        self.send_step(core, &saga);
        self.sagas.insert(saga.id.to_string(), saga);
    }

    /// Handles a submitted job, which may be a duplicate.
    fn submit(&mut self, core: &mut Core, id: Value) {
        let attempt = match self.sagas.get(&id.to_string()) {
            None => 1,
            // Broken: only finished jobs are deduplicated, so resubmitting a job in progress starts it again.
            Some(saga) if saga.step != Step::Done && core.has(BugKind::KnownWhenDone) => saga.attempt + 1,
            Some(_) => return,
        };
        self.keep(core, Saga { id, attempt, step: Step::Reserve });
    }

    /// Executes a step on this node, idempotently. Returns whether it succeeded.
    fn act(&mut self, core: &mut Core, saga: &Saga) -> bool {
        let mut name = format!("{}/{}", saga.id, saga.attempt);
        if core.has(BugKind::StepsRepeated) && saga.step == Step::Reserve {
            // Broken: a message that comes twice reserves two seats.
            name = format!("{name}/{}", self.seats.len());
        }
        match saga.step {
            Step::Reserve if !self.seats.contains_key(&name) => {
                self.seat(core, name, (saga.id.clone(), false))
            }
            Step::Cancel => self.seat(core, name, (Value::Null, false)),
            Step::Confirm => {
                // Confirm all seats that are reserved for the journey. There should be exactly one.
                let own = self.seats.iter().filter(|(_, (id, confirmed))| *id == saga.id && !confirmed);
                for name in own.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
                    self.seat(core, name, (saga.id.clone(), true));
                }
            }
            Step::Pay => {
                // To exercise compensation, about one payment in four is refused on its first attempt.
                let can = saga.attempt > 1 || !name.len().is_multiple_of(4);
                if let Some(paid) = self.payments.get(&name) {
                    return *paid;
                }
                core.keep(&format!("payment/{name}"), &can);
                self.payments.insert(name, can);
                return can;
            }
            Step::Reserve | Step::Done => {}
        }
        true
    }

    fn seat(&mut self, core: &mut Core, name: String, seat: (Value, bool)) {
        core.keep(&format!("seat/{name}"), &seat);
        self.seats.insert(name, seat);
    }

    /// Handles the result of a step, and advances the saga to the next step.
    fn did(&mut self, core: &mut Core, told: Saga, could: bool) {
        let Some(saga) = self.sagas.get(&told.id.to_string()) else { return };
        if (saga.attempt, saga.step) != (told.attempt, told.step) {
            return;
        }
        let (attempt, step) = match (saga.step, could) {
            (Step::Reserve, _) => (saga.attempt, Step::Pay),
            (Step::Pay, true) => (saga.attempt, Step::Confirm),
            // Broken: the seat of the first attempt stays reserved.
            (Step::Pay, false) if core.has(BugKind::CompensationSkipped) => (saga.attempt + 1, Step::Reserve),
            (Step::Pay, false) => (saga.attempt, Step::Cancel),
            (Step::Cancel, _) => (saga.attempt + 1, Step::Reserve),
            (Step::Confirm | Step::Done, _) => (saga.attempt, Step::Done),
        };
        self.keep(core, Saga { attempt, step, ..told });
    }

    fn ask(&mut self, core: &mut Core, id: u64) {
        match self.requests.get(id) {
            Some(Work::Submit(work)) => {
                core.send(&self.ring.home(&work.to_string()), &Message::Submit(id, work.clone()));
            }
            Some(Work::Read { heard, .. }) => {
                let silent: Vec<NodeId> =
                    core.nodes.iter().filter(|node| !heard.contains(*node)).cloned().collect();
                silent.iter().for_each(|node| core.send(node, &Message::List(id)));
            }
            None => {}
        }
    }

    fn listed(&mut self, core: &mut Core, from: NodeId, id: u64, seats: Vec<Value>) {
        let Some(Work::Read { heard, found }) = self.requests.get(id) else { return };
        if heard.insert(from) {
            found.extend(seats);
        }
        if heard.len() == core.nodes.len()
            && let Some((ticket, Work::Read { found, .. })) = self.requests.close(id)
        {
            core.answer(ticket, Reply::Value(Some(found.into())));
        }
    }
}

impl Rules for Sagas {
    type Message = Message;

    fn start(core: &mut Core, kept: Kept) -> Self {
        Sagas {
            ring: Ring::new(&core.nodes),
            sagas: kept.all("saga/"),
            seats: kept.all("seat/"),
            payments: kept.all("payment/"),
            requests: Requests::new(core),
            ledger: Ledger::new(core, &kept),
            due_ms: 0,
        }
    }

    fn tick(&mut self, core: &mut Core) {
        for id in self.requests.tend(core) {
            self.ask(core, id);
        }
        if core.now.ms >= self.due_ms {
            self.due_ms = core.now.ms + 2 * core.setup.heartbeat_ms;
            let open = self.sagas.values().filter(|saga| saga.step != Step::Done);
            open.for_each(|saga| self.send_step(core, saga));
            self.ledger.repeat(core);
        }
    }

    fn receive(&mut self, core: &mut Core, from: NodeId, message: Message) {
        match message {
            Message::Submit(number, id) => {
                self.submit(core, id);
                core.send(&from, &Message::Submitted(number));
            }
            Message::Submitted(number) => {
                if let Some((ticket, Work::Submit(id))) = self.requests.close(number) {
                    core.answer(ticket, Reply::Value(Some(id)));
                }
            }
            Message::Do(saga) => {
                let could = self.act(core, &saga);
                core.send(&from, &Message::Did(saga, could));
            }
            Message::Did(saga, could) => self.did(core, saga, could),
            Message::List(number) => {
                let confirmed = self.seats.values().filter(|(_, confirmed)| *confirmed);
                let journeys = confirmed.map(|(id, _)| id.clone()).collect();
                core.send(&from, &Message::Listed(number, journeys));
            }
            Message::Listed(number, seats) => self.listed(core, from, number, seats),
            Message::Bank(message) => self.ledger.receive(core, from, message),
        }
    }

    fn write(&mut self, core: &mut Core, ticket: u64, _: Option<(String, u64)>, command: Command) {
        match command {
            Command::Call(call) if call.op_set == "bank" => self.ledger.request(core, ticket, call),
            Command::Call(Call { op_set, f, value, .. }) if op_set == "jobs" && f == "submit" => {
                let id = self.requests.open(core, ticket, Work::Submit(value));
                self.ask(core, id);
            }
            _ => core.refuse(ticket, error::NOT_SERVED),
        }
    }

    fn read(&mut self, core: &mut Core, ticket: u64, query: Query) {
        match query {
            Query::Call(call) if call.op_set == "bank" => self.ledger.request(core, ticket, call),
            Query::Call(call) if call.op_set == "jobs" => {
                let (heard, found) = (BTreeSet::new(), Vec::new());
                let id = self.requests.open(core, ticket, Work::Read { heard, found });
                self.ask(core, id);
            }
            _ => core.refuse(ticket, error::NOT_SERVED),
        }
    }

    fn show(&self, _: &Core, status: &mut Status) {
        status.settled = self.ledger.is_settled() && self.sagas.values().all(|saga| saga.step == Step::Done);
    }
}
