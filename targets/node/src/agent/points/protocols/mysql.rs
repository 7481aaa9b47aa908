//! The client packets of MySQL and MariaDB.

use std::mem::take;

use super::sql::{self, Dialect, Prepared};
use super::{Call, Effect, Found, Input, Parsed, Parser, valid};

const CLIENT_COMPRESS: usize = 0x20;
const CLIENT_PROTOCOL_41: usize = 0x200;
const CLIENT_SSL: usize = 0x800;

/// In MariaDB, this id stands for the statement that was prepared last.
const LAST_STATEMENT: u32 = u32::MAX;

#[derive(Default)]
pub(super) struct Mysql {
    has_started: bool,
    is_authenticating: bool,
    prepared: Prepared,
    /// The presumed id of the latest statement. The server assigns the ids, and usually counts from 1.
    last_id: u32,
    /// The number of statements prepared since the last query or execution.
    unexecuted: u32,
}

impl Mysql {
    /// Parses HandshakeResponse41 or SSLRequest.
    fn start(&mut self, input: Input, found: &mut Found) -> Parsed {
        valid(input.little(2, 2)? == 0x0100)?;
        let (length, capabilities) = (input.little(0, 3)?, input.little(4, 4)?);
        valid(length >= 32 && capabilities & CLIENT_PROTOCOL_41 != 0 && input.get(13, 19)? == [0; 19])?;
        found.ends_protocol = capabilities & (CLIENT_SSL | CLIENT_COMPRESS) != 0;
        found.add_setup("connect");
        (self.has_started, self.is_authenticating) = (true, true);
        Ok(4 + length)
    }

    fn execute(&mut self, id: u32) -> Call {
        let id = if id == LAST_STATEMENT { self.last_id } else { id };
        // Servers may skip ids. A higher id than expected then belongs to the new statement, if there is only one.
        if take(&mut self.unexecuted) == 1
            && id > self.last_id
            && let Some(call) = self.prepared.remove(self.last_id.into())
        {
            self.prepared.insert(id.into(), call);
        }
        self.last_id = self.last_id.max(id);
        self.prepared.get(id.into()).unwrap_or_else(sql::unknown_statement)
    }
}

impl Parser for Mysql {
    fn protocol(&self) -> &'static str {
        "mysql"
    }

    fn parse(&mut self, input: Input, found: &mut Found) -> Parsed {
        if !self.has_started {
            return self.start(input, found);
        }
        let (end, sequence) = (4 + input.little(0, 3)?, input.little(3, 1)?);
        if sequence > 0 {
            valid(self.is_authenticating && sequence < 16)?;
            found.add_setup("AUTH");
            return Ok(end);
        }
        let command = input.little(4, 1)?;
        valid(end > 4 && matches!(command, 0x01..=0x1f | 0xfa))?;
        let body = input.body(5, end)?;
        let id = body.bytes.first_chunk().map_or(0, |id| u32::from_le_bytes(*id));
        self.is_authenticating = command == 0x11;
        match command {
            // COM_QUIT and COM_STMT_SEND_LONG_DATA
            0x01 | 0x18 => {}
            0x02 => found.add_setup("USE"),
            // An empty list of query attributes consists of control characters, which SQL ignores.
            0x03 if matches!(body.bytes, [1..=8, 1, ..]) => found.add(Call::new(Effect::Write, "QUERY")),
            0x03 => {
                self.unexecuted = 0;
                found.add(sql::call(body.bytes, Dialect::Mysql));
            }
            0x0e => found.add_setup("PING"),
            0x11 => found.add_setup("AUTH"),
            0x16 => {
                self.last_id = self.last_id.wrapping_add(1);
                self.unexecuted = self.unexecuted.saturating_add(1);
                self.prepared.insert(self.last_id.into(), sql::call(body.bytes, Dialect::Mysql));
                found.add_setup("PREPARE");
            }
            // COM_STMT_EXECUTE and MariaDB's COM_STMT_BULK_EXECUTE
            0x17 | 0xfa => found.add(self.execute(id)),
            0x19 => drop(self.prepared.remove(id.into())),
            0x1a | 0x1f => found.add_setup("RESET"),
            0x1b => found.add_setup("SET"),
            0x1c => found.add(Call::new(Effect::Read, "FETCH")),
            _ => found.add(Call::new(Effect::Write, format!("command {command}"))),
        }
        Ok(end)
    }
}
