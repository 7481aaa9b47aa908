//! A request or a pushed message, as a parser describes it.

use squall_history::RemoteCall;
use squall_history::call_acts::CallError;

use crate::names;

/// A transaction is named after at most this many different changes.
const CHANGES_MAX: usize = 64;

/// The effect of a request, in order of significance.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd)]
pub enum Effect {
    /// It sets up or checks the connection.
    #[default]
    Setup,
    /// It changes nothing.
    Read,
    /// It may change something.
    Write,
}

/// A request of a client, or a message that a broker pushes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Call {
    /// See [`RemoteCall::protocol`].
    pub protocol: &'static str,
    /// A parser leaves it empty for a call that is named by its position.
    pub name: String,
    /// Its effect.
    pub effect: Effect,
    /// Whether the server sent it.
    pub is_pushed: bool,
    /// Whether a reply is certain to follow.
    pub has_reply: bool,
    /// Whether it leaves a transaction open, so that its changes do not count yet.
    pub is_in_transaction: bool,
    /// The start of its content: the target of a request, or the literals of a statement.
    pub opening: String,
    /// The coarser name that release 0.3 gave it.
    pub(crate) former: String,
    /// Further names under which patterns select it.
    pub(crate) aliases: Vec<String>,
    /// Whether the name has a path, a key or a subject, whose words may be data.
    pub(crate) has_key: bool,
    pub(crate) lease_ms: Option<u64>,
    pub(crate) errors: Vec<CallError>,
    pub(crate) can_repeat: bool,
}

impl Call {
    pub(crate) fn new(effect: Effect, name: impl Into<String>) -> Call {
        let name = name.into();
        Call { former: name.clone(), name, effect, has_reply: true, ..Call::default() }
    }

    /// A request whose content is opaque.
    pub(crate) fn positional() -> Call {
        Call::new(Effect::Write, "")
    }

    /// Appends the normalized name of a table or a topic.
    pub(crate) fn on(self, object: &[u8]) -> Call {
        self.with(" ").with_object(object)
    }

    /// Appends the normalized form of a path or a key.
    pub(crate) fn on_key(self, key: &[u8]) -> Call {
        Call { has_key: true, ..self.on(key) }
    }

    pub(crate) fn with(self, text: &str) -> Call {
        Call { name: self.name + text, former: self.former + text, ..self }
    }

    pub(crate) fn with_object(self, object: &[u8]) -> Call {
        let [name, former] = names::without_ids(object);
        Call { name: self.name + &name, former: self.former + &former, ..self }
    }

    /// Appends a detail that the former name lacks.
    pub(crate) fn refined(self, detail: &[u8]) -> Call {
        Call { former: self.former.clone(), ..self.on(detail) }
    }

    /// The names under which patterns select it.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        [&self.name, &self.former].into_iter().chain(&self.aliases).map(String::as_str)
    }

    /// The call as runs record it, without its caller and its callee.
    pub fn recorded(&self) -> RemoteCall {
        let mut call = self.traits();
        (call.name, call.protocol) = (self.name.clone(), self.protocol.to_owned());
        call
    }

    /// The same without its name and its protocol.
    pub fn traits(&self) -> RemoteCall {
        let mut call = RemoteCall::default();
        (call.has_reply, call.is_read_only) = (self.has_reply, self.effect != Effect::Write);
        (call.lease_ms, call.errors) = (self.lease_ms, self.errors.clone());
        (call.is_in_transaction, call.is_setup) = (self.is_in_transaction, self.effect == Effect::Setup);
        (call.is_pushed, call.can_repeat) = (self.is_pushed, self.can_repeat);
        call
    }
}

/// The names of the different changes of a transaction, in the order in which they first occur.
#[derive(Default)]
pub(crate) struct Changes(Vec<String>);

impl Changes {
    pub(crate) fn add(&mut self, call: &Call) {
        if call.effect == Effect::Write && self.0.len() < CHANGES_MAX && !self.0.contains(&call.name) {
            self.0.push(call.name.clone());
        }
    }

    /// `None` if nothing was changed.
    pub(crate) fn listed(&self) -> Option<String> {
        (!self.0.is_empty()).then(|| self.0.join(" and "))
    }
}
