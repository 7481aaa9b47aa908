//! A bank built on sagas: a transfer is a debit on one node and, later, a credit on another.
//!
//! The debit and the credit message are written to disk as one record. The debit comes first because only it can be
//! refused, so no step needs a compensation. Credits are numbered per receiver, which applies each number only once.
//!
//! Sagas have no isolation: money in transit is in no account. So a read collects the outboxes along with the balances,
//! and retries unless they form a consistent cut (Chandy and Lamport, *Distributed Snapshots*, TOCS 1985).

use crate::catalog::BugKind;
use crate::parts::{Core, Kept, Requests};
use crate::protocol::NodeId;
use crate::state::objects::{ACCOUNTS, BALANCE, Call, Object, Transfer};
use crate::state::store::Reply;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};

/// A node's accounts and outboxes, which are persisted together as one record.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Accounts {
    /// Changes of the balances since the beginning.
    changes: [i64; ACCOUNTS],
    outboxes: BTreeMap<NodeId, Outbox>,
    /// The number of credits applied from each node.
    taken: BTreeMap<NodeId, usize>,
    /// The latest request id from each node. Requests up to that id are dropped, since they may be duplicates.
    requests: BTreeMap<NodeId, u64>,
}

/// The credits that this node sends to one receiver.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct Outbox {
    /// The number of credits that the receiver has acknowledged.
    confirmed: usize,
    waiting: VecDeque<Transfer>,
}

/// The bank's messages. A `u64` is the id of a client's request; a `usize` is the sequence number of a credit.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Message {
    Debit(u64, Transfer),
    Debited(u64, bool),
    Credit(usize, Transfer),
    Credited(usize),
    Show(u64),
    Shown(u64, Accounts),
}

/// The bank's part of a node.
#[derive(Debug)]
pub(super) struct Ledger {
    book: Accounts,
    /// The pending client requests. A read also holds the `Accounts` of each node that has answered so far.
    requests: Requests<(Call, BTreeMap<NodeId, Accounts>)>,
}

fn send(core: &mut Core, to: &str, message: Message) {
    core.send(to, &super::Message::Bank(message));
}

fn home(core: &Core, account: usize) -> NodeId {
    core.nodes[account % core.nodes.len()].clone()
}

fn ask_all(core: &mut Core, id: u64) {
    core.nodes.clone().iter().for_each(|node| send(core, node, Message::Show(id)));
}

impl Ledger {
    pub(super) fn new(core: &Core, kept: &Kept) -> Ledger {
        Ledger { book: kept.get("book").unwrap_or_default(), requests: Requests::new(core) }
    }

    pub(super) fn request(&mut self, core: &mut Core, ticket: u64, call: Call) {
        let transfer = match (!call.is_read()).then(|| Transfer::of(&call)).transpose() {
            Ok(transfer) => transfer,
            Err(refusal) => return core.answer(ticket, Err(refusal).into()),
        };
        let id = self.requests.open(core, ticket, (call, BTreeMap::new()));
        match transfer {
            Some(transfer) => send(core, &home(core, transfer.from), Message::Debit(id, transfer)),
            None => ask_all(core, id),
        }
    }

    pub(super) fn receive(&mut self, core: &mut Core, from: NodeId, message: Message) {
        match message {
            Message::Debit(id, _) if self.book.requests.get(&from) >= Some(&id) => {}
            Message::Debit(id, transfer) => {
                self.book.requests.insert(from.clone(), id);
                let is_covered = self.debit(core, transfer);
                core.keep("book", &self.book);
                send(core, &from, Message::Debited(id, is_covered));
            }
            Message::Debited(id, is_covered) => match self.requests.close(id) {
                Some((ticket, (call, _))) if is_covered => {
                    core.answer(ticket, Reply::Value(Some(call.value)))
                }
                Some((ticket, _)) => core.answer(ticket, Reply::Refused("insufficient funds".into())),
                None => {}
            },
            Message::Credit(number, transfer) => {
                let taken = self.book.taken.entry(from.clone()).or_default();
                if number == *taken + 1 {
                    *taken = number;
                    self.book.changes[transfer.to] += transfer.amount;
                    core.keep("book", &self.book);
                }
                send(core, &from, Message::Credited(self.book.taken[&from]));
            }
            Message::Credited(taken) => {
                let outbox = self.book.outboxes.entry(from).or_default();
                while outbox.confirmed < taken && outbox.waiting.pop_front().is_some() {
                    outbox.confirmed += 1;
                }
            }
            Message::Show(id) => send(core, &from, Message::Shown(id, self.book.clone())),
            Message::Shown(id, book) => self.shown(core, from, id, book),
        }
    }

    /// Debits the account and sends the credit, if the balance is sufficient. Returns whether it was.
    fn debit(&mut self, core: &mut Core, transfer: Transfer) -> bool {
        let receiver = home(core, transfer.to);
        let outbox = self.book.outboxes.entry(receiver.clone()).or_default();
        let is_covered = BALANCE + self.book.changes[transfer.from] >= transfer.amount;
        // Broken under the bug: the credit is sent whether or not the debit commits.
        if is_covered || core.has(BugKind::PublishedBeforeCommit) {
            send(core, &receiver, Message::Credit(outbox.confirmed + outbox.waiting.len() + 1, transfer));
            outbox.waiting.push_back(transfer);
        }
        if is_covered {
            self.book.changes[transfer.from] -= transfer.amount;
        }
        is_covered
    }

    fn shown(&mut self, core: &mut Core, from: NodeId, id: u64, book: Accounts) {
        let Some((_, books)) = self.requests.get(id) else { return };
        books.insert(from, book);
        if books.len() == core.nodes.len()
            && let Some(balances) = balances(books)
            && let Some((ticket, (call, _))) = self.requests.close(id)
        {
            core.answer(ticket, Object::Bank(balances).read(&call).into());
        }
    }

    /// Resends unanswered reads and unacknowledged credits.
    pub(super) fn repeat(&mut self, core: &mut Core) {
        for id in self.requests.tend(core) {
            if self.requests.get(id).is_some_and(|(call, _)| call.is_read()) {
                ask_all(core, id);
            }
        }
        for (receiver, outbox) in &self.book.outboxes {
            for (number, transfer) in (outbox.confirmed + 1..).zip(&outbox.waiting) {
                send(core, receiver, Message::Credit(number, *transfer));
            }
        }
    }

    /// Whether all credits sent by this node have been acknowledged.
    pub(super) fn is_settled(&self) -> bool {
        self.book.outboxes.values().all(|outbox| outbox.waiting.is_empty())
    }
}

/// The balances after all credits in transit have arrived. `None` if the books are not a consistent cut.
fn balances(books: &BTreeMap<NodeId, Accounts>) -> Option<Vec<i64>> {
    let mut balances = vec![BALANCE; ACCOUNTS];
    for (sender, book) in books {
        balances.iter_mut().zip(book.changes).for_each(|(balance, change)| *balance += change);
        for (receiver, other) in books {
            let outbox = book.outboxes.get(receiver).cloned().unwrap_or_default();
            let arrived = other.taken.get(sender).unwrap_or(&0).checked_sub(outbox.confirmed)?;
            for transfer in Vec::from(outbox.waiting).get(arrived..)? {
                balances[transfer.to] += transfer.amount;
            }
        }
    }
    Some(balances)
}
