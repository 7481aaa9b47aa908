//! The calls on a connection that await their names or their replies. Parsers report their findings here.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::call::{Call, Effect};
use crate::check::Checking;
use crate::content::{CONTENT_MAX, Quote};
use crate::flow::{Frame, Id, Side, Sides};
use crate::names;
use crate::servers::Servers;

/// The most calls whose replies are awaited. Older ones are forgotten.
pub(crate) const OPEN_MAX: usize = 1 << 14;
/// Calls that are named by position have their own names up to this one.
const POSITION_MAX: u8 = 8;

/// The part of a call that has arrived.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stage {
    /// Enough of the request to name it.
    Request,
    /// The final reply, with this status.
    Reply(String),
    /// Bytes from the callee that may or may not be the reply.
    Unpaired,
}

/// A request or a reply that has arrived, and whose end is not forwarded yet.
#[derive(Clone, Debug)]
pub struct Event {
    /// The number of the call on its connection.
    pub id: u64,
    /// The call.
    pub call: Arc<Call>,
    /// The part that has arrived.
    pub stage: Stage,
    /// The side that sent it.
    pub side: Side,
    /// The number of its first message.
    pub(crate) serial: u64,
}

/// A change in the way in which the bytes after a message are read.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Switch {
    /// They are in another protocol.
    Detect,
    /// The client may begin TLS.
    MayEncrypt,
    /// Replies can no longer be paired with requests.
    Unpair,
    /// Neither side can be read.
    Opaque,
    /// They are dropped, and the connection ends.
    HangUp,
}

#[derive(Default)]
struct Open {
    call: Option<Arc<Call>>,
    /// The first message of its request or its reply, while that is incomplete.
    begun: Option<(Side, u64)>,
}

#[derive(Default)]
pub(crate) struct Ledger {
    pub(crate) protocol: &'static str,
    /// The sender and the number of the message that is being parsed.
    pub(crate) place: (Side, u64),
    /// The parser's remarks on that message, and the bytes to forward in its place.
    pub(crate) frame: Frame,
    pub(crate) substitute: Option<Vec<u8>>,
    pub(crate) switch: Option<Switch>,
    /// Messages of our own, in the name of each side.
    pub(crate) appended: Sides<Vec<u8>>,
    pub(crate) events: Vec<Event>,
    /// The first messages of the requests and replies that are incomplete.
    pub(crate) incomplete: Sides<BTreeSet<(u64, Id)>>,
    /// The number of calls that were named by position.
    pub(crate) position: u8,
    /// Under TLS, the number of times that the client has sent something.
    pub(crate) encrypted_sends: Option<u8>,
    pub(crate) quotes: Vec<Quote>,
    pub(crate) checking: Checking,
    pub(crate) servers: Arc<Servers>,
    /// The call to which the latest message of each side belongs, and the length that was quoted for it.
    subjects: Sides<(Id, usize)>,
    open: BTreeMap<Id, Open>,
    last: Id,
}

fn by_position(position: u8) -> String {
    if position > POSITION_MAX { "send later".to_owned() } else { format!("send {position}") }
}

impl Ledger {
    /// This message, and those that follow it, belong to this call.
    pub(crate) fn concerns(&mut self, id: Id) {
        let subject = &mut self.subjects[self.place.0];
        if subject.0 != id {
            *subject = (id, 0);
        }
    }

    /// Adds to the content of the call that this message was last reported for.
    pub(crate) fn quote(&mut self, text: impl FnOnce() -> String) {
        let (side, (id, length)) = (self.place.0, &mut self.subjects[self.place.0]);
        if let Some(text) = (*length < CONTENT_MAX).then(text).filter(|text| !text.is_empty()) {
            *length += text.len();
            self.quotes.push(Quote { id: *id, side, text });
        }
    }

    /// A request begins with this message, and will be named later.
    pub(crate) fn begin(&mut self) -> Id {
        if let Some(&oldest) = self.open.keys().next().filter(|_| self.open.len() >= OPEN_MAX) {
            self.forget(oldest);
        }
        self.last += 1;
        self.open.insert(self.last, Open::default());
        self.part(self.last);
        self.last
    }

    /// Names a request. Its reply is awaited even if it need not have one.
    pub(crate) fn name(&mut self, id: Id, mut call: Call) {
        let Some(Open { begun, .. }) = self.forget_open(id) else { return };
        let (side, serial) = begun.unwrap_or(self.place);
        if call.name.is_empty() {
            self.position = self.position.saturating_add(1);
            call = call.with(&by_position(self.position));
        }
        (call.name, call.former) = (names::finished(&call.name), names::finished_formerly(&call.former));
        (call.protocol, call.is_pushed) = (self.protocol, side == Side::Server);
        call.aliases.extend(self.encrypted_sends.filter(|_| !call.is_pushed).map(by_position));
        let call = Arc::new(call);
        self.open.insert(id, Open { call: Some(call.clone()), begun: None });
        self.events.push(Event { id, call, stage: Stage::Request, side, serial });
    }

    /// This message is a request.
    pub(crate) fn add(&mut self, call: Call) -> Id {
        let (id, has_reply) = (self.begin(), call.has_reply);
        self.name(id, call);
        if !has_reply {
            self.forget(id);
        }
        id
    }

    pub(crate) fn add_setup(&mut self, name: &str) -> Id {
        self.add(Call::new(Effect::Setup, name))
    }

    /// This message belongs to a reply, and does not tell the outcome yet.
    pub(crate) fn part(&mut self, id: Id) {
        self.concerns(id);
        if let Some(open) = self.open.get_mut(&id).filter(|open| open.begun.is_none()) {
            open.begun = Some(self.place);
            self.incomplete[self.place.0].insert((self.place.1, id));
        }
    }

    /// This message tells the outcome of a call.
    pub(crate) fn end(&mut self, id: impl Into<Option<Id>>, status: impl Into<String>) {
        if let Some(id) = id.into() {
            self.concerns(id);
            self.close(id, Stage::Reply(status.into()));
        }
    }

    /// This message may be the reply to any of the client's requests.
    pub(crate) fn end_unpaired(&mut self) {
        let is_request = |open: &Open| open.call.as_ref().is_some_and(|call| !call.is_pushed);
        for id in Vec::from_iter(self.open.iter().filter(|(_, open)| is_request(open)).map(|(&id, _)| id)) {
            self.close(id, Stage::Unpaired);
        }
    }

    fn close(&mut self, id: Id, stage: Stage) {
        if let Some(Open { call: Some(call), begun }) = self.forget_open(id) {
            let (side, serial) = begun.unwrap_or(self.place);
            self.events.push(Event { id, call, stage, side, serial });
        }
    }

    /// The reply to this call is not to be reported.
    pub(crate) fn forget(&mut self, id: Id) {
        self.forget_open(id);
    }

    pub(crate) fn forget_all(&mut self) {
        (self.open, self.incomplete) = Default::default();
    }

    fn forget_open(&mut self, id: Id) -> Option<Open> {
        let open = self.open.remove(&id)?;
        open.begun.map(|(side, serial)| self.incomplete[side].remove(&(serial, id)));
        Some(open)
    }

    /// This message is not to be forwarded.
    pub(crate) fn drop_message(&mut self) {
        self.substitute = Some(Vec::new());
    }

    /// This reply shows that the server's state does not agree with the injected error. The connection ends instead,
    /// since that promises the caller nothing.
    pub(crate) fn hang_up(&mut self, reason: &str) {
        self.checking.refute(format!("{reason}, so the connection was closed"));
        self.drop_message();
        self.switch = Some(Switch::HangUp);
    }
}

/// A map that forgets its older half when it is full.
pub(crate) struct Recent<K, V = Id> {
    entries: BTreeMap<K, (usize, V)>,
    insertions: usize,
}

impl<K, V> Default for Recent<K, V> {
    fn default() -> Self {
        Recent { entries: BTreeMap::new(), insertions: 0 }
    }
}

impl<K: Ord + Clone, V> Recent<K, V> {
    pub(crate) fn insert(&mut self, key: K, value: V) {
        self.insertions += 1;
        if self.entries.len() >= OPEN_MAX {
            self.entries.retain(|_, (inserted, _)| *inserted + OPEN_MAX / 2 > self.insertions);
        }
        self.entries.insert(key, (self.insertions, value));
    }

    pub(crate) fn get(&mut self, key: &K) -> Option<&mut V> {
        self.entries.get_mut(key).map(|(_, value)| value)
    }

    pub(crate) fn remove(&mut self, key: &K) -> Option<V> {
        self.entries.remove(key).map(|(_, value)| value)
    }

    pub(crate) fn remove_range(&mut self, keys: std::ops::RangeInclusive<K>) -> Vec<V> {
        let keys = Vec::from_iter(self.entries.range(keys).map(|(key, _)| key.clone()));
        keys.iter().filter_map(|key| self.remove(key)).collect()
    }
}
