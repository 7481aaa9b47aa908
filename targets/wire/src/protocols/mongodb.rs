//! The commands of MongoDB.

use super::Parser;
use crate::call::{Call, Effect};
use crate::content;
use crate::input::{Input, MESSAGE_MAX, Parsed, Stop, contains, is_among, valid};
use crate::ledger::{Ledger, Recent};

const OP_QUERY: usize = 2004;
const OP_COMPRESSED: usize = 2012;
const OP_MSG: usize = 2013;

/// The flag of a message that the server does not reply to.
const MORE_TO_COME: usize = 2;

const BSON_STRING: usize = 2;

/// Commands whose value is the name of a collection.
const ON_COLLECTION: &str = "insert update delete findAndModify find aggregate count distinct create drop \
                             createIndexes dropIndexes listIndexes collMod killCursors";

const READS: &str = "find aggregate getMore count distinct listIndexes listCollections listDatabases killCursors \
                     dbStats collStats serverStatus replSetGetStatus explain";

#[derive(Default)]
pub(super) struct Mongodb {
    /// The calls by the ids of their messages.
    awaited: Recent<usize>,
}

/// Names the command in the document at offset `at`: its first field.
fn command(message: Input, at: usize) -> Parsed<Option<Call>> {
    let verb = message.string(at + 5);
    valid(!verb.is_empty() && verb.iter().all(u8::is_ascii_graphic))?;
    // The stages `$out` and `$merge` write.
    let has_field = |name: &[u8]| contains(message.bytes, name);
    let writes =
        !is_among(verb, READS) || verb == b"aggregate" && (has_field(b"$out\0") || has_field(b"$merge\0"));
    let call = Call::new(if writes { Effect::Write } else { Effect::Read }, String::from_utf8_lossy(verb));
    Ok(Some(match &verb.to_ascii_lowercase()[..] {
        b"endsessions" => return Ok(None),
        b"hello" | b"ismaster" => Call::new(Effect::Setup, "hello"),
        b"saslstart" | b"saslcontinue" | b"authenticate" => Call::new(Effect::Setup, "AUTH"),
        b"ping" | b"buildinfo" | b"aborttransaction" => Call { effect: Effect::Setup, ..call },
        _ if is_among(verb, ON_COLLECTION) && message.little(at + 4, 1)? == BSON_STRING => {
            call.on(message.string(at + 5 + verb.len() + 5))
        }
        _ => call,
    }))
}

fn op_msg(message: Input) -> Parsed<Option<Call>> {
    let mut at = 20;
    // Sequences of documents may precede the command.
    while message.little(at, 1)? == 1 {
        at += 1 + message.little(at + 1, 4)?;
    }
    let has_reply = message.little(16, 4)? & MORE_TO_COME == 0;
    Ok(command(message, at + 1)?.map(|call| Call { has_reply, ..call }))
}

impl Parser for Mongodb {
    fn protocol(&self) -> &'static str {
        "mongodb"
    }

    fn client(&mut self, input: Input, found: &mut Ledger) -> Parsed {
        let length = input.little(0, 4)?;
        valid((21..MESSAGE_MAX).contains(&length) && input.little(8, 4)? == 0)?;
        let operation = input.little(12, 4)?;
        valid([OP_QUERY, OP_COMPRESSED, OP_MSG].contains(&operation))?;
        let message = input.body(0, length)?;
        let namespace = message.string(20);
        let call = match operation {
            OP_MSG => op_msg(message),
            OP_QUERY if namespace.ends_with(b".$cmd") => command(message, 20 + namespace.len() + 9),
            _ => Err(Stop::Invalid),
        };
        if let Some(call) = call.unwrap_or_else(|_| Some(Call::positional())) {
            self.awaited.insert(input.little(4, 4)?, found.add(call));
            found.quote(|| content::text(message.visible(20, length)));
        }
        Ok(length)
    }

    fn server(&mut self, input: Input, found: &mut Ledger) -> Parsed {
        let length = input.little(0, 4)?;
        valid((21..MESSAGE_MAX).contains(&length))?;
        let has = {
            let message = input.body(0, length)?;
            move |field: &[u8]| contains(message.bytes, field)
        };
        let status = match input.little(12, 4)? {
            OP_COMPRESSED => "a compressed reply",
            _ if has(b"\x01ok\0\0\0\0\0\0\0\0\0") && has(b"\x02errmsg\0") => "ok: 0",
            _ if has(b"\x04writeErrors\0") => "writeErrors",
            _ if has(b"\x03writeConcernError\0") => "writeConcernError",
            _ => "ok: 1",
        };
        if let Some(id) = self.awaited.remove(&input.little(8, 4)?) {
            found.end(id, status);
            found.quote(|| content::text(input.visible(20, length)));
        }
        Ok(length)
    }
}
