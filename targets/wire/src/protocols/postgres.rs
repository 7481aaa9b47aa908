//! The protocol of PostgreSQL. A reply is final at `ReadyForQuery`, since an implicit transaction commits only then.
//!
//! For a conflict, the server gets a message that fails in place of the statement, and so aborts the transaction
//! itself. Only the fields of its error are replaced.

use std::collections::{BTreeMap, VecDeque};
use std::mem::take;

use squall_history::call_acts::{CallError, Edit};

use super::session::Session;
use super::sql::{self, Dialect, Modes};
use super::{PIPELINE_MAX, Parser};
use crate::call::{Call, Effect};
use crate::content;
use crate::flow::{Flow, Frame, Id, Sides};
use crate::input::{Input, Parsed, code, hash, valid};
use crate::ledger::{Event, Ledger, Recent, Switch};

const CANCEL_REQUEST: usize = 80_877_102;
const SSL_REQUEST: usize = 80_877_103;
const GSSENC_REQUEST: usize = 80_877_104;
/// The messages that are answered with `ReadyForQuery`: `Query`, `Sync` and `FunctionCall`.
const SYNCING: &[u8] = b"QSF";

#[derive(Default)]
pub(super) struct Postgres {
    has_started: bool,
    /// The request for encryption that awaits its answer of one byte.
    negotiation: Option<Id>,
    /// The latest step of the login.
    login: Option<Id>,
    session: Session,
    /// The call whose `Execute` has not come yet, and whether it is named.
    current: Option<(Id, bool)>,
    awaited: VecDeque<Awaited>,
    /// The calls that only await `ReadyForQuery`, with their statuses.
    done: BTreeMap<Id, String>,
    /// The status of the error after which the server skips messages.
    error: Option<String>,
    /// The hash of the SQL text of each statement (`S`) and portal (`P`), by the hash of its name.
    texts: Recent<(u8, u64), u64>,
    /// The warning for the columns of each SQL text. A driver may ask for them once, and then execute it many times.
    columns: Recent<u64, String>,
}

/// A message that the server has not answered yet.
#[derive(Clone, Copy, Default)]
struct Awaited {
    kind: u8,
    id: Option<Id>,
    /// Whether the client has not sent it, and must not see the answer.
    is_ours: bool,
    /// The preparation that its answer completes, if the client has asked for no `ReadyForQuery`.
    completes: Option<Id>,
    error: Option<CallError>,
    /// The hash of the SQL text that it describes or executes.
    text: Option<u64>,
}

fn message(kind: u8, body: &str) -> Vec<u8> {
    [&[kind][..], &(4 + body.len() as u32).to_be_bytes(), body.as_bytes()].concat()
}

fn error_response(error: CallError) -> Vec<u8> {
    let (severity, state, text) = match error {
        CallError::Deadlock => ("ERROR", "40P01", "deadlock detected"),
        CallError::Serialization => ("ERROR", "40001", "could not serialize access due to concurrent update"),
        _ => ("FATAL", "57P01", "terminating connection due to administrator command"),
    };
    message(b'E', &format!("S{severity}\0V{severity}\0C{state}\0M{text}\0\0"))
}

/// The type and the whole length of a message.
fn header(input: Input, kinds: &[u8]) -> Parsed<(u8, usize)> {
    let kind = input.get(0, 1)?[0];
    valid(kinds.contains(&kind))?;
    let end = 1 + input.big(1, 4)?;
    valid(end >= 5).map(|()| (kind, end))
}

impl Postgres {
    /// Parses the messages that have no type byte.
    fn start(&mut self, input: Input, found: &mut Ledger) -> Parsed {
        input.expect(&[0, 0])?;
        let length = input.big(0, 4)?;
        match (input.big(4, 4)?, length) {
            (SSL_REQUEST | GSSENC_REQUEST, 8) => {
                (self.negotiation, found.switch) =
                    (Some(found.add_setup("connect")), Some(Switch::MayEncrypt));
            }
            (CANCEL_REQUEST, 16..) => {
                _ = found.add(Call { has_reply: false, ..Call::new(Effect::Write, "cancel") })
            }
            (version, _) => {
                // The first parameter tells this from a Metadata request of Kafka.
                valid(version >> 8 == 0x0300 && length > 8 && input.get(8, 1)?[0] >= b'A')?;
                self.session.default = Modes::named(input.body(8, length)?.bytes);
                (self.has_started, self.login) = (true, Some(found.add_setup("connect")));
            }
        }
        Ok(length)
    }

    /// The call to which a message of the extended protocol belongs.
    fn extended(&mut self, kind: u8, body: Input, found: &mut Ledger) -> Id {
        self.current.take_if(|(_, is_named)| *is_named && kind != b'E');
        let (id, is_named) = *self.current.get_or_insert_with(|| (found.begin(), false));
        let first = body.string(0);
        let second = body.string(first.len() + 1);
        match kind {
            b'P' => self.session.prepared.insert(hash(first), sql::parse(second, Dialect::Postgres)),
            b'B' => {
                found.name(id, self.session.execute(hash(second), Dialect::Postgres));
                let formats = first.len() + second.len() + 2;
                found.quote(|| content::fields(body, formats + 2 + 2 * body.big(formats, 2).unwrap_or(0)));
            }
            _ if is_named => {}
            _ => found.name(id, Call::new(Effect::Read, "FETCH")),
        }
        self.current = (kind != b'E').then_some((id, kind == b'B'));
        id
    }

    /// Follows the names of statements and portals. Returns the hash of the SQL text that a message concerns.
    fn text_of(&mut self, kind: u8, body: Input) -> Option<u64> {
        let first = body.string(0);
        let second = body.string(first.len() + 1);
        match kind {
            b'P' => self.texts.insert((b'S', hash(first)), hash(second)),
            b'B' => match self.texts.get(&(b'S', hash(second))).copied() {
                Some(text) => self.texts.insert((b'P', hash(first)), text),
                // SQL's own `PREPARE` has made the statement.
                None => self.texts.insert((b'P', hash(first)), hash(second)),
            },
            b'D' => return self.texts.get(&(*first.first()?, hash(&first[1..]))).copied(),
            b'E' => return self.texts.get(&(b'P', hash(first))).copied(),
            _ => {}
        }
        None
    }

    /// Ends the calls up to the message that `ReadyForQuery` answers.
    fn ready(&mut self, state: u8, found: &mut Ledger) {
        // After an error in the extended protocol, the server skips everything up to a `Sync`.
        let skips = self.awaited.front().is_some_and(|first| !SYNCING.contains(&first.kind));
        while let Some(Awaited { kind, id, error, .. }) = self.awaited.pop_front() {
            if error.is_some() {
                // This changes nothing if the error was delivered.
                found.checking.refute("an earlier statement of the pipeline failed by itself");
            }
            id.map(|id| self.done.entry(id).or_default());
            if kind == b'S' || !skips {
                break;
            }
        }
        // The fate of a statement is that of its transaction, which a later one in the batch may have ended.
        let (mut error, mut remark) =
            (self.error.take(), if state == b'T' { ", not committed yet" } else { "" });
        for tag in self.done.values_mut().rev() {
            match &**tag {
                "COMMIT" => (error, remark) = (None, ", committed"),
                "ROLLBACK" => remark = ", rolled back",
                "" => *tag = error.clone().unwrap_or("ReadyForQuery".to_owned()),
                _ => *tag = error.clone().unwrap_or(format!("{tag}{remark}")),
            }
        }
        take(&mut self.done).into_iter().for_each(|(id, status)| found.end(id, status));
        match state {
            _ if !self.awaited.is_empty() => {}
            b'I' => self.session.is_idle(),
            _ => self.session.has_failed(state == b'E'),
        }
    }

    /// The place of the message that executes a call.
    fn execution(&self, id: Id) -> Option<usize> {
        self.awaited.iter().rposition(|it| it.id == Some(id) && b"QE".contains(&it.kind))
    }
}

impl Parser for Postgres {
    fn protocol(&self) -> &'static str {
        "postgres"
    }

    fn client(&mut self, input: Input, found: &mut Ledger) -> Parsed {
        if !self.has_started {
            return self.start(input, found);
        }
        let (kind, end) = header(input, b"QPBEDCSHFXpdcf")?;
        valid(self.awaited.len() + self.done.len() < PIPELINE_MAX)?;
        if kind == b'd' {
            return Ok(end);
        }
        let body = input.body(5, end)?;
        if let Some((id, false)) = self.current.take_if(|_| !b"PBEDC".contains(&kind)) {
            found.name(id, Call::new(Effect::Setup, "PREPARE"));
            self.awaited
                .back_mut()
                .filter(|_| kind == b'H')
                .into_iter()
                .for_each(|last| last.completes = Some(id));
        }
        let id = match (kind, body.string(0)) {
            (b'Q', text) => {
                Some(found.add(self.session.run(sql::parse(text, Dialect::Postgres), Dialect::Postgres)))
            }
            (b'P' | b'B' | b'E', _) => Some(self.extended(kind, body, found)),
            (b'F', _) => Some(found.add(Call::new(Effect::Write, "CALL"))),
            (b'C', [b'S', name @ ..]) => self.session.prepared.remove(&hash(name)).and(None),
            _ => None,
        };
        match kind {
            b'p' => self.login = Some(found.add_setup("AUTH")),
            // The server ignores a `Sync` during a copy.
            b'c' | b'f' if self.awaited.back().is_some_and(|last| last.kind == b'S') => {
                _ = self.awaited.pop_back()
            }
            b'c' | b'f' | b'H' | b'X' => {}
            _ => {
                let text = self.text_of(kind, body);
                self.awaited.push_back(Awaited { kind, id, text, ..Awaited::default() });
            }
        }
        found.frame.owner = id;
        Ok(end)
    }

    fn server(&mut self, input: Input, found: &mut Ledger) -> Parsed {
        if let Some(id) = self.negotiation.take() {
            found.end(id, code(input.get(0, 1)?));
            return Ok(1);
        }
        let (kind, end) = header(input, b"RKSZCEITDNAGHWVdcnstv123")?;
        let body = input.body(5, if b"RZCET".contains(&kind) { end } else { 5 })?;
        let error = || {
            let state = body.bytes.split(|&byte| byte == 0).find_map(|field| field.strip_prefix(b"C"));
            format!("error {}", code(state.unwrap_or_default()))
        };
        if let Some(id) = self.login {
            match (kind, body.big(0, 4)) {
                (b'E', _) => found.end(id, error()),
                (b'Z', _) => found.end(self.login.take(), "ReadyForQuery"),
                // The two others say that the login has succeeded.
                (b'R', Ok(step)) if step != 0 && step != 12 => found.end(id, "a challenge"),
                _ => found.part(id),
            }
            return Ok(end);
        }
        let first = self.awaited.front().copied().unwrap_or_default();
        match kind {
            b'A' => {
                _ = found.add(Call {
                    has_reply: false,
                    ..Call::new(Effect::Write, "NOTIFY").on(input.body(5, end)?.string(4))
                })
            }
            b'N' | b'S' | b'G' | b'W' => {}
            _ if first.is_ours => found.drop_message(),
            _ => first.id.into_iter().for_each(|id| found.part(id)),
        }
        match kind {
            b'A' => found.quote(|| content::text(input.visible(9, end))),
            b'T' => {
                let warning = content::warning(body.bytes);
                found.quote(|| warning.clone());
                if let Some(text) = first.text {
                    self.columns.insert(text, warning);
                }
            }
            b'D' => {
                if first.kind == b'E' {
                    let known = first.text.and_then(|text| self.columns.get(&text));
                    found.quote(|| known.cloned().unwrap_or_else(|| content::UNNAMED_COLUMNS.to_owned()));
                }
                found.quote(|| content::fields(Input::of(input.visible(5, end)), 0));
            }
            _ => {}
        }
        if let Some(id) = first
            .id
            .filter(|id| b"C12".contains(&kind) && self.done.get(id).is_none_or(|tag| tag != "COMMIT"))
        {
            self.done.insert(id, code(body.bytes));
        }
        match (kind, first.kind) {
            (b'E', _) if first.is_ours => found.hang_up(&format!("squall's own ROLLBACK got {}", error())),
            (b'E', _) => {
                self.error = Some(error());
                match first.error {
                    Some(_) if body.bytes.starts_with(b"SFATAL") => {
                        found.checking.refute(format!("the server ended the session with {}", error()));
                    }
                    Some(injected) => {
                        found.substitute = Some(error_response(injected));
                        found.checking.confirm();
                    }
                    None => {}
                }
            }
            (b'Z', _) => self.ready(body.bytes.first().copied().unwrap_or_default(), found),
            (b'1', b'P') | (b'2', b'B') | (b'3', b'C') | (b'T' | b'n', b'D') | (b'C' | b'I' | b's', b'E') => {
                found.end(first.completes, "ParseComplete");
                self.awaited.pop_front().and_then(|it| it.id).map(|id| self.done.entry(id).or_default());
            }
            _ => {}
        }
        Ok(end)
    }

    fn request_for_tls(&self) -> Option<&'static [u8]> {
        Some(&const { (8 << 32 | SSL_REQUEST as u64).to_be_bytes() })
    }

    fn allows(&self, event: &Event, _: Edit) -> bool {
        self.login.is_none() && self.error.is_none() && self.execution(event.id).is_some()
    }

    fn fail(
        &mut self,
        event: &Event,
        error: CallError,
        flows: &mut Sides<Flow>,
        found: &mut Ledger,
    ) -> Option<Vec<u8>> {
        if error == CallError::Shutdown {
            return Some(error_response(error));
        }
        let at = self.execution(event.id)?;
        self.awaited[at].error = Some(error);
        found.checking.begin();
        // This word is neither a statement nor a portal. The server's log quotes it.
        let (kind, word) = (self.awaited[at].kind, format!("squall_injects_{error}\0"));
        let mut failing = message(kind, &(word + if kind == b'E' { "\0\0\0\0" } else { "" }));
        // A commit that fails also ends its transaction.
        if event.call.name.starts_with("COMMIT") {
            failing.splice(..0, message(b'Q', "ROLLBACK\0"));
            self.awaited.insert(at, Awaited { kind: b'Q', is_ours: true, ..Awaited::default() });
        }
        let executes = |frame: &Frame| frame.owner == Some(event.id) && frame.bytes.first() == Some(&kind);
        flows.client.replace(|frame| executes(frame).then(|| failing.clone()));
        None
    }

    fn is_next(&self, id: Id) -> bool {
        self.awaited.iter().take_while(|it| it.id != Some(id)).all(|it| !SYNCING.contains(&it.kind))
    }
}
