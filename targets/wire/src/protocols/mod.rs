//! The protocols. Each has a [`Parser`] for the messages of both sides.

mod amqp;
mod http;
mod http2;
mod kafka;
mod mongodb;
mod mysql;
mod nats;
mod operation;
mod postgres;
mod redis;
mod session;
pub(crate) mod sql;
mod tls;

use squall_history::call_acts::{CallError, Edit};

use crate::call::Call;
use crate::flow::{Flow, Id, Sides};
use crate::input::{Input, Parsed, Stop};
use crate::ledger::{Event, Ledger};

pub(crate) const UNKNOWN: &str = "unknown";
pub(crate) const TLS: &str = "tls";
/// A connection with more unanswered requests is no longer read.
const PIPELINE_MAX: usize = 1 << 20;

/// The state of one connection. A new parser accepts only messages with which a client can open a connection.
pub(crate) trait Parser: Send {
    fn protocol(&self) -> &'static str;

    /// Parses the client's message at the start of the input, and returns its whole length, which may exceed that of
    /// the input. An incomplete message leaves the parser and `found` unchanged.
    fn client(&mut self, input: Input, found: &mut Ledger) -> Parsed;

    /// The same for a message of the server.
    fn server(&mut self, _input: Input, _found: &mut Ledger) -> Parsed {
        Err(Stop::Invalid)
    }

    /// See [`Conversation::request_for_tls`](crate::Conversation::request_for_tls).
    fn request_for_tls(&self) -> Option<&'static [u8]> {
        None
    }

    /// Whether the state of the connection allows an edit that suits the call.
    fn allows(&self, _event: &Event, _edit: Edit) -> bool {
        true
    }

    /// Makes a call fail with one of its errors. For an error that ends the connection, it only returns the server's
    /// last message. If the server gets messages of our own, it begins a check that their replies end.
    fn fail(&mut self, _: &Event, _: CallError, _: &mut Sides<Flow>, _: &mut Ledger) -> Option<Vec<u8>> {
        None
    }

    /// Whether the replies that the server owes before this call have all arrived.
    fn is_next(&self, _id: Id) -> bool {
        true
    }

    /// Whether the latest reply has a body that has not ended.
    fn is_in_body(&self) -> bool {
        false
    }

    /// Drops the reply to a call that can be repeated, and has the call delivered again.
    fn repeat(&mut self, _event: &Event, _flows: &mut Sides<Flow>) {}
}

/// Chooses the first protocol that accepts the input as its opening message. Also returns that message's length.
pub(crate) fn detect(input: Input, found: &mut Ledger) -> Parsed<(Box<dyn Parser>, usize)> {
    fn new<P: Parser + Default + 'static>() -> Box<dyn Parser> {
        Box::<P>::default()
    }
    let mut stop = Stop::Invalid;
    for new in [
        new::<http::Http>,
        new::<http2::Http2>,
        new::<nats::Nats>,
        new::<redis::Redis>,
        new::<amqp::Amqp>,
        new::<postgres::Postgres>,
        new::<mysql::Mysql>,
        new::<mongodb::Mongodb>,
        new::<kafka::Kafka>,
    ] {
        let mut parser = new();
        found.protocol = parser.protocol();
        match parser.client(input, found) {
            Ok(length) => return Ok((parser, length)),
            Err(Stop::Incomplete) => stop = Stop::Incomplete,
            Err(Stop::Invalid) => {}
        }
    }
    Err(stop)
}

/// The parser for TLS that is not decrypted.
pub(crate) fn tls() -> Box<dyn Parser> {
    Box::<tls::Tls>::default()
}

/// The parser for any other protocol: whatever arrives together is a request.
pub(crate) fn unknown() -> Box<dyn Parser> {
    Box::new(Unknown)
}

struct Unknown;

impl Parser for Unknown {
    fn protocol(&self) -> &'static str {
        UNKNOWN
    }

    fn client(&mut self, input: Input, found: &mut Ledger) -> Parsed {
        found.add(Call::positional());
        Ok(input.bytes.len())
    }
}
