//! The client protocol of NATS, with the subjects of JetStream.
//!
//! The reply to a message is the one that is sent to its reply subject. Without one, a `PONG` confirms it.

use std::collections::VecDeque;
use std::mem::take;

use squall_history::call_acts::Edit;

use super::{PIPELINE_MAX, Parser};
use crate::call::{Call, Effect};
use crate::content;
use crate::flow::{Flow, Id, Sides};
use crate::input::{Input, Parsed, Stop, code, contains, hash, is_among, number, valid, words};
use crate::ledger::{Event, Ledger, Recent, Stage};

/// The most operations that one `PONG` confirms.
const UNCONFIRMED_MAX: usize = 64;
const ACK: &str = "+ACK";

#[derive(Default)]
pub(super) struct Nats {
    has_started: bool,
    /// The messages of each side by their reply subjects.
    awaited: Sides<Recent<Vec<u8>>>,
    /// The requests for messages of JetStream, by their reply subjects. The messages keep their own subjects.
    pulls: Recent<Vec<u8>>,
    /// The subjects of subscriptions, by the hashes of their ids.
    subscriptions: Recent<u64, Vec<u8>>,
    /// The operations since the last `PING`, and those that each unanswered `PING` confirms.
    unconfirmed: VecDeque<Id>,
    pings: VecDeque<VecDeque<Id>>,
}

/// A message that is published or delivered.
struct Message<'a> {
    subject: &'a [u8],
    reply_to: Option<&'a [u8]>,
    headers: &'a [u8],
    /// The first bytes of the payload.
    payload: &'a [u8],
    end: usize,
}

impl<'a> Message<'a> {
    /// Its headers begin at offset `at`.
    fn quote(&self, input: Input, at: usize, found: &mut Ledger) {
        let payload = input.visible(at + self.headers.len(), self.end);
        found.quote(|| content::joined([self.subject, payload].map(content::text), " "));
    }

    /// `rest` has the words of its line from the reply subject on. Its headers begin at offset `at`.
    fn parse(
        input: Input<'a>,
        verb: &[u8],
        subject: &'a [u8],
        rest: &[&'a [u8]],
        at: usize,
    ) -> Parsed<Message<'a>> {
        let (reply_to, headers, size) = match (verb.len() == "HMSG".len(), rest) {
            (true, [reply_to @ .., headers, size]) => (reply_to, number(headers, 10)?, number(size, 10)?),
            (false, [reply_to @ .., size]) => (reply_to, 0, number(size, 10)?),
            _ => return Err(Stop::Invalid),
        };
        valid(reply_to.len() <= 1 && headers <= size)?;
        let visible = input.body(at, at + size.min(headers + 128))?.bytes;
        let (headers, payload) = visible.split_at(headers.min(visible.len()));
        Ok(Message { subject, reply_to: reply_to.first().copied(), headers, payload, end: at + size + 2 })
    }

    /// Its status as a reply. `None` if it only reports progress.
    fn status(&self) -> Option<String> {
        let status = self.headers.strip_prefix(b"NATS/1.0 ").and_then(<[u8]>::first_chunk::<3>);
        Some(match (status, self.subject.starts_with(b"$JS.ACK."), self.payload) {
            (Some(b"100"), ..) | (_, true, b"+WPI") => return None,
            (Some(status), ..) => code(status),
            (_, true, b"" | b"+ACK") => ACK.to_owned(),
            (_, true, payload) => code(&payload[1..]),
            _ if contains(self.payload, b"\"error\":") => "an error".to_owned(),
            _ => "a message".to_owned(),
        })
    }
}

/// Names an operation on a subject.
fn call(verb: &str, mut effect: Effect, subject: &[u8]) -> Call {
    let tokens: Vec<_> = subject.strip_prefix(b"$").unwrap_or(subject).split(|&byte| byte == b'.').collect();
    let kept = match tokens[..] {
        [first, ..] if first.starts_with(b"_INBOX") || first == b"_R_" => {
            return Call::new(if verb == "PUB" { effect } else { Effect::Setup }, format!("{verb} INBOX"));
        }
        // The long form has a domain and an account before the stream.
        [js @ b"JS", ack @ b"ACK", _, _, stream, _, _, _, _, _, _, ..]
        | [js @ b"JS", ack @ b"ACK", stream, ..] => {
            vec![js, ack, stream]
        }
        // The operation, and then the stream. A consumer may have a random name.
        [b"JS", b"API", ..] => {
            let is_operation = |token: &&&[u8]| {
                is_among(token, "JS API STREAM CONSUMER MSG DURABLE DIRECT CREATE UPDATE DELETE PURGE NEXT")
                    || is_among(token, "INFO NAMES LIST GET")
            };
            let length = tokens.iter().take_while(is_operation).count();
            if is_among(tokens[length - 1], "INFO NAMES LIST GET") {
                effect = Effect::Read;
            }
            tokens[..tokens.len().min(length + 1)].to_vec()
        }
        _ if subject.contains(&b'@') => return Call::new(effect, verb).on(subject),
        _ => tokens,
    };
    let start = Call { has_key: !subject.starts_with(b"$JS."), ..Call::new(effect, verb) };
    kept.iter()
        .enumerate()
        .fold(start, |call, (nth, token)| call.with(if nth == 0 { " " } else { "." }).with_object(token))
}

impl Nats {
    /// Adds an operation that has a reply only if the client flushes it with a `PING`.
    fn add_unconfirmed(&mut self, call: Call, found: &mut Ledger) {
        let id = found.begin();
        found.name(id, Call { has_reply: false, ..call });
        self.unconfirmed.push_back(id);
        if self.unconfirmed.len() > UNCONFIRMED_MAX {
            self.unconfirmed.pop_front().into_iter().for_each(|oldest| found.forget(oldest));
        }
    }

    fn publish(&mut self, message: &Message, found: &mut Ledger) {
        if let Some(status) = message.status() {
            found.end(self.awaited.server.remove(&message.subject.to_vec()), status);
        }
        let call = call("PUB", Effect::Write, message.subject);
        let Some(reply_to) = message.reply_to else { return self.add_unconfirmed(call, found) };
        let is_pull = contains(message.subject, b".CONSUMER.MSG.NEXT.");
        let awaited = if is_pull { &mut self.pulls } else { &mut self.awaited.client };
        awaited.insert(reply_to.to_vec(), found.add(call));
    }

    fn deliver(&mut self, message: &Message, subscription: &[u8], found: &mut Ledger) {
        let (subject, Some(status)) = (message.subject.to_vec(), message.status()) else { return };
        if let Some(id) = self.awaited.client.remove(&subject).or_else(|| self.pulls.remove(&subject)) {
            return found.end(id, status);
        }
        let can_repeat = message.reply_to.is_some_and(|subject| subject.starts_with(b"$JS.ACK."));
        if let Some(inbox) = self.subscriptions.get(&hash(subscription)).filter(|_| can_repeat) {
            let inboxes = match inbox.split_last() {
                Some((b'*' | b'>', start)) => start.to_vec()..=[start, &[0xff]].concat(),
                _ => inbox.clone()..=inbox.clone(),
            };
            self.pulls.remove_range(inboxes).into_iter().for_each(|id| found.end(id, "a message"));
        }
        let has_reply = message.reply_to.is_some();
        let id = found.add(Call { has_reply, can_repeat, ..call("MSG", Effect::Write, &subject) });
        message.reply_to.iter().for_each(|reply_to| self.awaited.server.insert(reply_to.to_vec(), id));
    }
}

impl Parser for Nats {
    fn protocol(&self) -> &'static str {
        "nats"
    }

    fn client(&mut self, input: Input, found: &mut Ledger) -> Parsed {
        if !self.has_started {
            input.expect(if input.bytes.starts_with(b"c") { b"connect {" } else { b"CONNECT {" })?;
        }
        let (line, end) = input.line(0)?;
        let words = words(line);
        let (verb, arguments) = words.split_first().ok_or(Stop::Invalid)?;
        self.has_started = true;
        match (&verb.to_ascii_uppercase()[..], arguments) {
            (b"CONNECT", _) => self.add_unconfirmed(Call::new(Effect::Setup, "connect"), found),
            (b"PING", []) if self.pings.len() < PIPELINE_MAX / UNCONFIRMED_MAX => {
                self.unconfirmed.push_back(found.add_setup("PING"));
                self.pings.push_back(take(&mut self.unconfirmed));
            }
            (b"PONG", []) | (b"UNSUB", [_, ..]) => {}
            (b"SUB", [subject, .., id]) => {
                self.subscriptions.insert(hash(id), subject.to_vec());
                self.add_unconfirmed(call("SUB", Effect::Read, subject), found);
            }
            (b"PUB" | b"HPUB", [subject, rest @ ..]) => {
                let message = Message::parse(input, verb, subject, rest, end)?;
                self.publish(&message, found);
                message.quote(input, end, found);
                return Ok(message.end);
            }
            _ => return Err(Stop::Invalid),
        }
        Ok(end)
    }

    fn server(&mut self, input: Input, found: &mut Ledger) -> Parsed {
        let (line, end) = input.line(0)?;
        match words(line)[..] {
            [b"PONG"] => self.pings.pop_front().into_iter().flatten().for_each(|id| found.end(id, "PONG")),
            [b"INFO" | b"PING" | b"+OK" | b"-ERR", ..] => {}
            [verb @ (b"MSG" | b"HMSG"), subject, subscription, ref rest @ ..] => {
                let message = Message::parse(input, verb, subject, rest, end)?;
                self.deliver(&message, subscription, found);
                message.quote(input, end, found);
                return Ok(message.end);
            }
            _ => return Err(Stop::Invalid),
        }
        Ok(end)
    }

    fn allows(&self, event: &Event, _: Edit) -> bool {
        event.stage == Stage::Reply(ACK.to_owned())
    }

    /// Turns the acknowledgement into a negative one, so that the server itself delivers the message again.
    fn repeat(&mut self, event: &Event, flows: &mut Sides<Flow>) {
        flows.client.replace(|frame| {
            let words =
                words(Input::of(&frame.bytes).line(0).ok().filter(|_| frame.serial == event.serial)?.0);
            let sizes = if is_among(words.first()?, "HPUB") { 2 } else { 1 };
            Some([b"PUB ", &words.get(1..words.len() - sizes)?.join(&b' ')[..], b" 4\r\n-NAK\r\n"].concat())
        });
    }
}
