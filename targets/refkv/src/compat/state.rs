//! The store, sessions and state machine of the first release, which had no objects such as counters or queues.

#[doc(hidden)]
#[deprecated(note = "use `state::store`")]
pub mod store {
    use crate::compat::{cast, try_cast};
    use crate::state::store as today;
    pub use crate::state::store::{TxnFn, TxnOp};
    use serde::{Deserialize, Serialize};
    use serde_json::Value;

    #[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
    #[serde(rename_all = "kebab-case")]
    pub enum Command {
        Put { key: String, value: Value },
        Cas { key: String, old: Value, new: Value },
        Delete { key: String },
        Append { key: String, value: Value },
        Txn { ops: Vec<TxnOp> },
    }

    #[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
    #[serde(rename_all = "kebab-case")]
    pub enum Query {
        Get { key: String },
        Txn { ops: Vec<TxnOp> },
    }

    #[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
    #[serde(rename_all = "kebab-case")]
    pub enum Reply {
        Done,
        Length(usize),
        Value(Option<Value>),
        Txn(Vec<TxnOp>),
        Mismatch(Value),
        NotAList(String),
        Expired,
    }

    // `Value` is converted by hand, because JSON does not distinguish an absent key from one that holds null.
    impl Reply {
        pub(crate) fn of(reply: today::Reply) -> Reply {
            match reply {
                today::Reply::Value(value) => Reply::Value(value),
                other => try_cast(&other).unwrap_or(Reply::Expired),
            }
        }

        pub(crate) fn today(self) -> today::Reply {
            match self {
                Reply::Value(value) => today::Reply::Value(value),
                other => cast(&other),
            }
        }
    }

    #[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
    #[repr(transparent)]
    pub struct Store(today::Store);

    impl Store {
        pub fn apply(&mut self, command: &Command) -> Reply {
            Reply::of(self.0.apply(&cast(command)))
        }

        pub fn query(&self, query: &Query) -> Reply {
            Reply::of(self.0.query(&cast(query)))
        }
    }
}

#[doc(hidden)]
#[deprecated(note = "use `state::session`")]
pub mod session {
    use super::store::Reply;
    use crate::state::session as today;
    pub use crate::state::session::{RequestId, SESSIONS_MAX};
    use serde::{Deserialize, Serialize};

    #[derive(Debug, Clone, PartialEq)]
    pub enum Seen {
        New,
        Done(Reply),
        Forgotten,
    }

    pub(super) fn seen(seen: today::Seen) -> Seen {
        match seen {
            today::Seen::New => Seen::New,
            today::Seen::Done(reply) => Seen::Done(Reply::of(reply)),
            today::Seen::Forgotten => Seen::Forgotten,
        }
    }

    #[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
    pub struct Sessions(today::Sessions);

    impl Sessions {
        pub fn seen(&self, request: &RequestId) -> Seen {
            seen(self.0.seen(request))
        }

        pub fn record(&mut self, index: u64, request: &RequestId, reply: Reply) {
            self.0.record(index, request, reply.today());
        }
    }
}

#[doc(hidden)]
#[deprecated(note = "use `state::machine`")]
pub mod machine {
    use super::session::{RequestId, Seen, seen};
    use super::store::{Command, Query, Reply};
    use crate::catalog::Bugs;
    use crate::compat::cast;
    use serde::{Deserialize, Serialize};

    #[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
    #[repr(transparent)]
    pub struct Machine(pub(crate) crate::state::machine::Machine);

    impl Machine {
        pub fn apply(&mut self, index: u64, request: &RequestId, command: &Command, bugs: Bugs) -> Reply {
            Reply::of(self.0.apply(index, request, &cast(command), bugs))
        }

        pub fn query(&self, query: &Query) -> Reply {
            Reply::of(self.0.query(&cast(query)))
        }

        pub fn seen(&self, request: &RequestId) -> Seen {
            seen(self.0.seen(request))
        }
    }
}
