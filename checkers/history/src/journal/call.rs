//! Calls between services, as journals and lists of crash points record them.

use serde::{Deserialize, Serialize};

use super::call_acts::{CallError, Edit};

/// A kind of call from one service to another. Its crash point has the key `FROM>TO NAME`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct RemoteCall {
    /// The calling service, without the number of its replica: `api`.
    pub from: String,
    /// The called service: `payments`.
    pub to: String,
    /// The request, without ids and literals: `POST /charges`.
    pub name: String,
    /// `http`, `http2`, `postgres`, `mysql`, `redis`, `amqp`, `nats`, `kafka`, `mongodb`, `tls` or `unknown`.
    pub protocol: String,
    /// Whether the server replies to this request.
    pub has_reply: bool,
    /// Whether the protocol says that the request changes nothing, or only sets up or checks its connection.
    pub is_read_only: bool,
    /// The longest expiry time that such a request has set, as for a lock, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lease_ms: Option<u64>,
    /// The errors with which the callee could answer it, beginning with the most usual.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub errors: Vec<CallError>,
    /// Whether its protocol allows it to be delivered twice.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub can_repeat: bool,
    /// Whether it is a message that a broker pushes, on a connection that the callee has opened.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_pushed: bool,
    /// Whether a test program or a load has opened its connection.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_of_test: bool,
    /// Whether it has always left a transaction open.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_in_transaction: bool,
    /// Whether it only sets up or checks its connection.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_setup: bool,
}

impl RemoteCall {
    /// The key of its crash point.
    pub fn key(&self) -> String {
        format!("{}>{} {}", self.from, self.to, self.name)
    }

    /// The service that has opened its connection, and the one that has accepted it.
    pub fn link(&self) -> [&String; 2] {
        if self.is_pushed { [&self.to, &self.from] } else { [&self.from, &self.to] }
    }

    /// Whether its name says what it asks for, and not only where it stands in its connection.
    pub fn is_decoded(&self) -> bool {
        !self.name.starts_with("send ")
    }

    /// Whether it may make a change that others can see.
    pub fn commits(&self) -> bool {
        !self.is_read_only && !self.is_in_transaction
    }

    /// The edit with its error chosen, if it suits the request or the reply of this call.
    pub fn resolve(&self, edit: Edit, is_at_reply: bool) -> Option<Edit> {
        let Edit::Error(wanted) = edit else { return (self.can_repeat && is_at_reply).then_some(edit) };
        let error = wanted.or(self.errors.first().copied())?;
        // A call that can get one status can get any.
        let is_possible =
            self.errors.iter().any(|it| std::mem::discriminant(it) == std::mem::discriminant(&error));
        (is_possible && (error.may_follow_effect() || !is_at_reply)).then_some(Edit::Error(Some(error)))
    }

    /// Adds another observation of the same call.
    pub fn merge(&mut self, other: &RemoteCall) {
        self.has_reply |= other.has_reply;
        self.can_repeat |= other.can_repeat;
        for error in &other.errors {
            if !self.errors.contains(error) {
                self.errors.push(*error);
            }
        }
        self.is_in_transaction &= other.is_in_transaction;
        self.is_read_only &= other.is_read_only;
        self.lease_ms = self.lease_ms.max(other.lease_ms);
    }
}
