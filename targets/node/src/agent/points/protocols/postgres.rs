//! The frontend messages of PostgreSQL.

use std::mem::take;

use super::sql::{self, Dialect, Prepared};
use super::{Call, Effect, Found, Input, MESSAGE_MAX, Parsed, Parser, hash, valid};

const CANCEL_REQUEST: usize = 80_877_102;
const SSL_REQUEST: usize = 80_877_103;
const GSSENC_REQUEST: usize = 80_877_104;

#[derive(Default)]
pub(super) struct Postgres {
    has_started: bool,
    prepared: Prepared,
    /// Whether a statement was parsed, and neither bound nor reported since.
    is_preparing: bool,
    /// Whether a statement was bound and not yet executed.
    is_bound: bool,
}

impl Postgres {
    /// Parses the messages that have no type byte.
    fn start(&mut self, input: Input, found: &mut Found) -> Parsed {
        input.expect(&[0, 0])?;
        let (length, code) = (input.big(0, 4)?, input.big(4, 4)?);
        match (code, length) {
            (SSL_REQUEST | GSSENC_REQUEST, 8) => found.ends_protocol = true,
            (CANCEL_REQUEST, 16..) => found.add(Call::new(Effect::Write, "cancel")),
            // The first parameter tells this from a Metadata request of Kafka.
            _ => valid(code >> 8 == 0x0300 && length > 8 && input.get(8, 1)?[0] >= b'A')?,
        }
        self.has_started = true;
        found.add_setup("connect");
        Ok(length)
    }
}

impl Parser for Postgres {
    fn protocol(&self) -> &'static str {
        "postgres"
    }

    fn parse(&mut self, input: Input, found: &mut Found) -> Parsed {
        if !self.has_started {
            return self.start(input, found);
        }
        let kind = input.get(0, 1)?[0];
        valid(b"QPBEDCSHFXpdcf".contains(&kind))?;
        let end = 1 + input.big(1, 4)?;
        valid((5..MESSAGE_MAX).contains(&end))?;
        if kind == b'd' {
            return Ok(end);
        }
        let body = input.body(5, end)?;
        let first = body.string(0);
        let second = body.string(first.len() + 1);
        match kind {
            b'Q' => found.add(sql::call(first, Dialect::Postgres)),
            b'P' => {
                let call = sql::call(second, Dialect::Postgres);
                // The Bind message is out of sight, but an unnamed statement is usually executed at once.
                if body.is_cut && first.is_empty() {
                    found.add(call.clone());
                }
                self.prepared.insert(hash(first), call);
                self.is_preparing = true;
            }
            // A statement is reported at Bind, because Execute is out of sight if the parameters are large.
            b'B' => {
                found.add(self.prepared.get(hash(second)).unwrap_or_else(sql::unknown_statement));
                (self.is_preparing, self.is_bound) = (false, true);
            }
            b'E' if !take(&mut self.is_bound) => found.add(Call::new(Effect::Read, "FETCH")),
            b'S' | b'H' if take(&mut self.is_preparing) => found.add_setup("PREPARE"),
            b'C' if first.starts_with(b"S") => drop(self.prepared.remove(hash(&first[1..]))),
            b'F' => found.add(Call::new(Effect::Write, "CALL")),
            b'p' => found.add_setup("AUTH"),
            _ => {}
        }
        Ok(end)
    }
}
