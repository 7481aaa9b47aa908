//! The protocol of MySQL and MariaDB.
//!
//! A deadlock rolls the whole transaction back, so the server gets a `ROLLBACK` in place of the statement.

use std::collections::VecDeque;
use std::mem::take;

use squall_history::call_acts::CallError;

use super::session::Session;
use super::sql::{self, Dialect, Statement};
use super::{PIPELINE_MAX, Parser};
use crate::call::{Call, Effect};
use crate::content;
use crate::flow::{Flow, Id, Sides};
use crate::input::{Input, Parsed, Stop, valid};
use crate::ledger::{Event, Ledger, Recent, Switch};

const COMPRESS: usize = 0x20 | 1 << 26;
const PROTOCOL_41: usize = 0x200;
const SSL: usize = 0x800;
const DEPRECATE_EOF: usize = 1 << 24;
const QUERY_ATTRIBUTES: usize = 1 << 27;
/// The flags of the server's status.
const IN_TRANSACTION: usize = 1;
const AUTOCOMMIT: usize = 2;
const MORE_RESULTS: usize = 8;
const CURSOR_EXISTS: usize = 0x40;
/// A packet of this length is continued by the next.
const FULL: usize = 0xff_ffff;
/// In MariaDB, this id stands for the statement that was prepared last.
const LAST_STATEMENT: u64 = 0xffff_ffff;
const QUERY: u8 = 3;
const ROLLBACK: &str = "ROLLBACK AND NO CHAIN NO RELEASE";

/// The start of the definition of a column.
const COLUMN: &[u8] = b"\x03def";

#[derive(Default)]
pub(super) struct Mysql {
    /// The capabilities that each side has announced.
    capabilities: Sides<Option<usize>>,
    /// The latest step of the login.
    login: Option<Id>,
    session: Session,
    awaited: VecDeque<Awaited>,
    /// Whether the next packet of each side continues a message.
    continues: Sides<bool>,
    /// Whether the client is sending a file.
    uploads: bool,
    /// The id of the statement that was prepared last.
    last_prepared: u64,
    /// The warning of each prepared statement that has a secret column. A cursor's rows come without their columns, and
    /// so do those of MariaDB if the client caches them.
    columns: Recent<u64, String>,
}

/// A command whose reply is incomplete.
struct Awaited {
    id: Option<Id>,
    next: Next,
    /// The bytes that the client gets in place of the reply.
    substitute: Option<Vec<u8>>,
    /// Whether it is a statement of our own on which an injected error relies.
    must_succeed: bool,
    /// The prepared statement whose columns or rows the reply has.
    statement: Option<u64>,
}

/// The part of a reply that comes next.
enum Next {
    /// OK, an error, or the number of columns.
    Result,
    /// Definitions of columns up to an EOF packet, and then rows.
    Columns,
    Rows,
    Prepared(Vec<Statement>),
    /// This many packets.
    Packets(usize),
}

fn packet(sequence: u8, body: &[u8]) -> Vec<u8> {
    [&(body.len() as u32).to_le_bytes()[..3], &[sequence], body].concat()
}

fn error_packet(error: CallError) -> Vec<u8> {
    let (errno, text): (u16, _) = match error {
        CallError::Shutdown => (1053, "#08S01Server shutdown in progress"),
        _ => (1213, "#40001Deadlock found when trying to get lock; try restarting transaction"),
    };
    packet(1, &[&[0xff][..], &errno.to_le_bytes(), text.as_bytes()].concat())
}

/// The status flags of an OK packet, which follow two integers of variable length.
fn flags_of_ok(body: Input) -> Parsed {
    let after = |at| {
        Ok(at
            + match body.little(at, 1)? {
                0xfc => 3,
                0xfd => 4,
                0xfe => 9,
                _ => 1,
            })
    };
    body.little(after(after(1)?)?, 2)
}

impl Mysql {
    fn has(&self, capability: usize) -> bool {
        self.capabilities.client.unwrap_or(0) & self.capabilities.server.unwrap_or(usize::MAX) & capability
            != 0
    }

    /// Parses HandshakeResponse41 or SSLRequest.
    fn start(&mut self, input: Input, found: &mut Ledger) -> Parsed {
        valid(input.little(2, 2)? == 0x0100)?;
        let (length, capabilities) = (input.little(0, 3)?, input.little(4, 4)?);
        valid(length >= 32 && capabilities & PROTOCOL_41 != 0 && input.get(13, 19)? == [0; 19])?;
        found.switch = (capabilities & SSL != 0).then_some(Switch::MayEncrypt);
        self.login = Some(
            found.add(Call { has_reply: found.switch.is_none(), ..Call::new(Effect::Setup, "connect") }),
        );
        self.capabilities.client = Some(capabilities);
        Ok(4 + length)
    }

    /// The call of a command and the start of its reply, unless it has none.
    fn command(&mut self, command: u8, body: &[u8]) -> Option<(Call, Next)> {
        let id = body.first_chunk().map_or(0, |id| u32::from_le_bytes(*id).into());
        let setup = |name| (Call::new(Effect::Setup, name), Next::Packets(1));
        Some(match command {
            // COM_QUIT and COM_STMT_SEND_LONG_DATA
            0x01 | 0x18 => return None,
            0x02 => setup("USE"),
            QUERY => {
                // An empty list of query attributes consists of control characters, which SQL ignores.
                let has_attributes = matches!(body, [1..=8, 1, ..]);
                let statements = if has_attributes {
                    Statement::unknown("QUERY")
                } else {
                    sql::parse(body, Dialect::Mysql)
                };
                (self.session.run(statements, Dialect::Mysql), Next::Result)
            }
            // COM_FIELD_LIST
            0x04 => (Call::new(Effect::Read, "command 4"), Next::Rows),
            0x0e => setup("PING"),
            0x16 => {
                let statements = sql::parse(body, Dialect::Mysql);
                self.session.prepared.insert(LAST_STATEMENT, statements.clone());
                (Call::new(Effect::Setup, "PREPARE"), Next::Prepared(statements))
            }
            // COM_STMT_EXECUTE and MariaDB's COM_STMT_BULK_EXECUTE
            0x17 | 0xfa => (self.session.execute(id, Dialect::Mysql), Next::Result),
            0x19 => return self.session.prepared.remove(&id).and(None),
            0x1a | 0x1f => setup("RESET"),
            0x1b => setup("SET"),
            0x1c => (Call::new(Effect::Read, "FETCH"), Next::Rows),
            _ => (Call::new(Effect::Write, format!("command {command}")), Next::Packets(1)),
        })
    }

    /// Follows a packet of the first awaited reply. Returns the status if that is now complete.
    fn reply(&mut self, body: Input, length: usize) -> Parsed<Option<String>> {
        let (has_eof, is_last) = (!self.has(DEPRECATE_EOF), self.awaited.len() == 1);
        let Some(Awaited { next, .. }) = self.awaited.front_mut() else { return Ok(None) };
        let first = body.little(0, 1)?;
        let is_end = first == 0xfe && length < FULL;
        let (status, flags) = match next {
            // MariaDB reports progress under the highest number.
            _ if first == 0xff => {
                return Ok(Some(body.little(1, 2)?)
                    .filter(|&it| it != 0xffff)
                    .map(|it| format!("error {it}")));
            }
            Next::Result if first == 0 => ("OK", flags_of_ok(body)?),
            Next::Rows if is_end => ("rows", if has_eof { body.little(3, 2)? } else { flags_of_ok(body)? }),
            Next::Columns if is_end && body.little(3, 2)? & CURSOR_EXISTS != 0 => {
                ("a cursor", body.little(3, 2)?)
            }
            _ => {
                match next {
                    Next::Result if first == 0xfb => self.uploads = true,
                    Next::Result => *next = if has_eof { Next::Columns } else { Next::Rows },
                    Next::Columns if is_end => *next = Next::Rows,
                    Next::Columns | Next::Rows => {}
                    Next::Packets(left) => *left -= 1,
                    Next::Prepared(statements) => {
                        self.last_prepared = body.little(1, 4)? as u64;
                        self.session.prepared.insert(self.last_prepared, take(statements));
                        let packets = |count| count + usize::from(has_eof && count > 0);
                        *next = Next::Packets(packets(body.little(5, 2)?) + packets(body.little(7, 2)?));
                    }
                }
                return Ok(matches!(next, Next::Packets(0)).then(|| "OK".to_owned()));
            }
        };
        *next = Next::Result;
        if is_last && flags & (IN_TRANSACTION | MORE_RESULTS) == 0 {
            self.session.is_idle();
        }
        if is_last {
            self.session.is_open = flags & (IN_TRANSACTION | AUTOCOMMIT) != AUTOCOMMIT;
        }
        let remark = if flags & IN_TRANSACTION == 0 { "" } else { ", not committed yet" };
        Ok((flags & MORE_RESULTS == 0).then(|| format!("{status}{remark}")))
    }

    /// Quotes a packet of a reply, after the warning for its statement's columns.
    fn quote(&mut self, packet: &[u8], statement: Option<u64>, found: &mut Ledger) {
        if packet.starts_with(COLUMN) {
            let warning = content::warning(packet);
            found.quote(|| warning.clone());
            if let Some(statement) = statement.filter(|_| !warning.is_empty()) {
                self.columns.insert(statement, warning);
            }
        } else {
            let warning = statement.and_then(|statement| self.columns.get(&statement));
            found.quote(|| warning.cloned().unwrap_or_default());
            found.quote(|| content::text(packet));
        }
    }

    fn query(&self, text: &str) -> Vec<u8> {
        let start: &[u8] = if self.has(QUERY_ATTRIBUTES) { &[QUERY, 0, 1] } else { &[QUERY] };
        packet(0, &[start, text.as_bytes()].concat())
    }
}

impl Parser for Mysql {
    fn protocol(&self) -> &'static str {
        "mysql"
    }

    fn client(&mut self, input: Input, found: &mut Ledger) -> Parsed {
        if self.capabilities.client.is_none() {
            return self.start(input, found);
        }
        let (length, sequence) = (input.little(0, 3)?, input.little(3, 1)?);
        if self.continues.client || self.uploads {
            self.uploads &= length > 0;
        } else if sequence > 0 {
            valid(self.login.is_some())?;
            self.login = Some(found.add_setup("AUTH"));
        } else {
            valid(length > 0 && self.awaited.len() < PIPELINE_MAX)?;
            let (command, body) = (input.get(4, 1)?[0], input.body(5, 4 + length)?);
            valid(matches!(command, 0x01..=0x1f | 0xfa))?;
            // COM_CHANGE_USER
            if command == 0x11 {
                self.login = Some(found.add_setup("AUTH"));
            } else if let Some((mut call, next)) = self.command(command, body.bytes) {
                call.errors.retain(|&error| !body.is_cut || error == CallError::Shutdown);
                let statement = match command {
                    0x16 => Some(LAST_STATEMENT),
                    0x17 | 0x1c | 0xfa => body.little(0, 4).ok().map(|id| id as u64),
                    _ => None,
                };
                self.awaited.push_back(Awaited {
                    id: Some(found.add(call)),
                    next,
                    substitute: None,
                    must_succeed: false,
                    statement,
                });
                if command != QUERY {
                    found.quote(|| content::text(body.bytes));
                }
            }
        }
        self.continues.client = length == FULL;
        Ok(4 + length)
    }

    fn server(&mut self, input: Input, found: &mut Ledger) -> Parsed {
        let length = input.little(0, 3)?;
        // The fields that matter are at the start.
        let body = input.body(4, 4 + length.min(256))?;
        if self.capabilities.server.is_none() {
            let at = 1 + body.string(1).len() + 14;
            let halves = body.little(at, 2).and_then(|low| Ok(low | body.little(at + 5, 2)? << 16));
            self.capabilities.server = Some(halves.or(Err(Stop::Invalid))?);
        } else if let Some(id) = self.login {
            match body.bytes {
                [0, ..] => {
                    found.end(self.login.take(), "OK");
                    found.switch = self.has(COMPRESS).then_some(Switch::Opaque);
                }
                // The password was in the server's cache, and OK follows.
                [1, 3] => found.part(id),
                [0xff, ..] => found.end(id, "an error"),
                _ => found.end(id, "a challenge"),
            }
        } else if let Some(Awaited { id, substitute, must_succeed, statement, .. }) = self.awaited.front_mut()
        {
            if *must_succeed && body.bytes.starts_with(&[0xff]) {
                found
                    .hang_up(&format!("squall's own statement got error {}", body.little(1, 2).unwrap_or(0)));
                return Ok(4 + length);
            }
            found.substitute = substitute.as_mut().map(take);
            if found.substitute.as_ref().is_some_and(|error| !error.is_empty()) {
                found.checking.confirm();
            }
            id.iter().for_each(|&id| found.part(id));
            let statement = statement.map(|id| if id == LAST_STATEMENT { self.last_prepared } else { id });
            self.quote(body.bytes, statement, found);
            if !self.continues.server
                && let Some(status) = self.reply(body, length).or(Err(Stop::Invalid))?
            {
                found.end(self.awaited.pop_front().and_then(|it| it.id), status);
            }
        }
        self.continues.server = length == FULL;
        Ok(4 + length)
    }

    fn fail(
        &mut self,
        event: &Event,
        error: CallError,
        flows: &mut Sides<Flow>,
        found: &mut Ledger,
    ) -> Option<Vec<u8>> {
        if error == CallError::Shutdown {
            return Some(error_packet(error));
        }
        let at = self.awaited.iter().position(|it| it.id == Some(event.id))?;
        let original = flows.client.head(event.serial)?;
        // The commands before the last rollback, each with whether it must succeed.
        let mut earlier = Vec::new();
        if original.get(4) != Some(&QUERY) {
            // Clients send the types of a prepared statement's parameters only once, so the server must see them.
            earlier.extend([
                (self.query("ROLLBACK"), true),
                (self.query("START TRANSACTION"), true),
                // TiDB refuses this one. The statement then runs in the transaction above, and is rolled back.
                (self.query("START TRANSACTION READ ONLY"), false),
                (original.to_vec(), false),
            ]);
        }
        (self.awaited[at].substitute, self.awaited[at].must_succeed) = (Some(error_packet(error)), true);
        let mut commands = self.query(ROLLBACK);
        for (command, must_succeed) in earlier.into_iter().rev() {
            commands.splice(..0, command);
            let substitute = Some(Vec::new());
            self.awaited.insert(
                at,
                Awaited { id: None, next: Next::Result, substitute, must_succeed, statement: None },
            );
        }
        flows.client.replace(|frame| (frame.serial == event.serial).then(|| commands.clone()));
        found.checking.begin();
        None
    }

    fn is_next(&self, id: Id) -> bool {
        self.awaited.front().is_none_or(|first| first.id == Some(id))
    }
}
