//! Calls between services, as journals and lists of crash points record them.

use serde::{Deserialize, Serialize};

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
}

impl RemoteCall {
    /// The key of its crash point.
    pub fn key(&self) -> String {
        format!("{}>{} {}", self.from, self.to, self.name)
    }

    /// Adds another observation of the same call.
    #[doc(hidden)]
    pub fn merge(&mut self, other: &RemoteCall) {
        self.has_reply |= other.has_reply;
        self.is_read_only &= other.is_read_only;
        self.lease_ms = self.lease_ms.max(other.lease_ms);
    }
}
