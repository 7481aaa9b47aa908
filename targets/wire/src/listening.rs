//! The requests with which a consumer waits for its work.

use crate::Call;

/// For how long a request listens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listening {
    /// For as long as its connection is open.
    Subscribed,
    /// Until it is answered. The consumer then asks again.
    UntilReply,
    /// It ends a subscription of its connection.
    NoMore,
}

impl Call {
    /// `None` unless it concerns a subscription, or may block until there is work.
    pub fn listening(&self) -> Option<Listening> {
        let verb = self.name.split(' ').next()?;
        match (self.protocol, verb) {
            // An inbox only takes the replies to requests.
            ("nats", "SUB") if self.name.contains("INBOX") => None,
            ("redis", "UNSUBSCRIBE" | "PUNSUBSCRIBE" | "SUNSUBSCRIBE")
            | ("postgres", "UNLISTEN")
            | ("amqp", "basic.cancel" | "channel.close") => Some(Listening::NoMore),
            ("redis", "SUBSCRIBE" | "PSUBSCRIBE" | "SSUBSCRIBE")
            | ("postgres", "LISTEN")
            | ("amqp", "basic.consume")
            | ("nats", "SUB") => Some(Listening::Subscribed),
            ("redis", "BLPOP" | "BRPOP" | "BLMPOP" | "BLMOVE" | "BRPOPLPUSH")
            | ("redis", "BZPOPMIN" | "BZPOPMAX" | "BZMPOP" | "XREAD" | "XREADGROUP")
            | ("kafka", "Fetch") => Some(Listening::UntilReply),
            _ => None,
        }
    }
}
