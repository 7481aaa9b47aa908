//! The two streams of one connection. Unless a call is edited, each side's bytes come out exactly as they went in.

use std::mem::take;
use std::sync::Arc;

use squall_history::call_acts::{CallError, Edit};

use crate::call::Call;
use crate::check::Check;
use crate::content::Quote;
use crate::flow::{Flow, Frame, Id, Side, Sides};
use crate::input::{Input, PREFIX_MAX, Parsed, Stop, valid};
use crate::ledger::{Event, Ledger, Stage, Switch};
use crate::protocols::{self, Parser};
use crate::servers::Servers;

/// No more should be received from a side whose waiting frames take this many bytes.
const WAITING_MAX: usize = 256 << 10;
/// An opening message that is shorter may resemble the start of a known protocol by chance.
const TELLING: usize = 32;
/// The first bytes of a TLS handshake. The minor version follows.
const HANDSHAKE: [u8; 2] = [22, 3];

#[derive(Clone, Copy, Default, PartialEq)]
enum Encryption {
    /// The client's next bytes may begin TLS.
    #[default]
    Possible,
    /// They have, with this call.
    Begun(Id),
    Settled,
}

/// The state of one connection.
#[derive(Default)]
pub struct Conversation {
    /// `None` until the protocol is detected.
    parser: Option<Box<dyn Parser>>,
    flows: Sides<Flow>,
    ledger: Ledger,
    /// The first message of each side that is held.
    held: Sides<Option<u64>>,
    encryption: Encryption,
    is_unpaired: bool,
    /// Whether the parser may substitute messages. None is then forwarded before it has been parsed.
    is_edited: bool,
    /// A call, and the error that ends the connection once the replies before it have passed.
    last_words: Option<(Id, Vec<u8>)>,
}

impl Conversation {
    /// Makes it share its knowledge of servers with other connections.
    pub fn share(&mut self, servers: Arc<Servers>) {
        self.ledger.servers = servers;
    }

    /// Reads bytes that a side has sent. The events must be held, if at all, before anything is forwarded.
    pub fn receive(&mut self, side: Side, bytes: &[u8]) -> Vec<Event> {
        if side == Side::Client {
            self.ledger.encrypted_sends = self.ledger.encrypted_sends.map(|sends| sends.saturating_add(1));
        }
        self.ledger.quotes.clear();
        self.scan(side, bytes);
        take(&mut self.ledger.events)
    }

    /// The contents of calls in the bytes that were received last.
    pub fn quotes(&self) -> &[Quote] {
        &self.ledger.quotes
    }

    fn scan(&mut self, side: Side, bytes: &[u8]) {
        let (mut rest, mut joined) = (self.flows[side].continued(bytes), take(&mut self.flows[side].pending));
        if !joined.is_empty() {
            joined.extend(rest);
            rest = &joined;
        }
        loop {
            self.say_last_words();
            if rest.is_empty() || self.flows[side].is_cut {
                return;
            }
            let (input, was_detected) = (Input::of(rest), self.parser.is_some());
            self.ledger.place = (side, self.flows[side].next);
            match self.parse(side, input) {
                Ok(length) => {
                    let (frame, substitute) = (take(&mut self.ledger.frame), self.ledger.substitute.take());
                    rest = self.flows[side].add(rest, length.max(1), frame, substitute);
                    self.follow_parser();
                    if !was_detected && side == Side::Client {
                        // The server may have spoken first.
                        self.scan(Side::Server, &[]);
                    }
                }
                Err(Stop::Incomplete) if !input.is_cut || self.is_handshaking() => {
                    return self.wait(side, rest);
                }
                Err(_) => self.switch(if side == Side::Client { Switch::Opaque } else { Switch::Unpair }),
            }
        }
    }

    fn parse(&mut self, side: Side, input: Input) -> Parsed {
        if side == Side::Client && self.encryption == Encryption::Possible && self.flows.client.exposed == 0 {
            match input.expect(&HANDSHAKE).and_then(|at| valid((1..=4).contains(&input.big(at, 1)?))) {
                Ok(()) => self.begin_handshake(),
                Err(Stop::Incomplete) => return Err(Stop::Incomplete),
                Err(Stop::Invalid) => self.encryption = Encryption::Settled,
            }
        }
        if side == Side::Client && self.is_handshaking() {
            return Err(Stop::Incomplete);
        }
        let found = &mut self.ledger;
        self.parser.iter().for_each(|parser| found.protocol = parser.protocol());
        match (side, &mut self.parser) {
            (Side::Client, Some(parser)) => parser.client(input, found),
            (Side::Client, None) => protocols::detect(input, found).map(|(parser, length)| {
                self.parser = Some(parser);
                length
            }),
            (Side::Server, _) if self.is_unpaired => {
                if input.bytes.len() > self.flows.server.exposed {
                    found.end_unpaired();
                }
                Ok(input.bytes.len())
            }
            (Side::Server, Some(parser)) => parser.server(input, found),
            (Side::Server, None) => Err(Stop::Incomplete),
        }
    }

    /// Keeps the start of a message until more of it arrives.
    fn wait(&mut self, side: Side, bytes: &[u8]) {
        self.flows[side].pending = bytes.to_vec();
        if self.parser.is_some() || self.is_handshaking() {
            return;
        }
        // In an unknown protocol, these bytes may be a whole request or a whole reply.
        self.ledger.protocol = protocols::UNKNOWN;
        match side {
            Side::Server => self.ledger.end_unpaired(),
            Side::Client if bytes.len() >= TELLING || HANDSHAKE.starts_with(bytes) => return,
            Side::Client => _ = self.ledger.add(Call::positional()),
        }
        self.flows[side].expose();
    }

    fn follow_parser(&mut self) {
        for side in Side::both() {
            self.flows[side].append(&take(&mut self.ledger.appended[side]));
        }
        if let Some(switch) = self.ledger.switch.take() {
            self.switch(switch);
        }
    }

    fn switch(&mut self, switch: Switch) {
        (self.ledger.frame, self.ledger.substitute) = Default::default();
        match switch {
            Switch::Detect => (self.parser, self.ledger.position) = (None, 0),
            Switch::MayEncrypt => {}
            Switch::Unpair => self.is_unpaired = true,
            Switch::Opaque => (self.parser, self.is_unpaired) = (Some(protocols::unknown()), true),
            Switch::HangUp => {
                Side::both().into_iter().for_each(|side| self.flows[side].cut(u64::MAX));
                self.ledger.forget_all();
            }
        }
        if matches!(switch, Switch::Detect | Switch::MayEncrypt) && self.ledger.encrypted_sends.is_none() {
            self.encryption = Encryption::Possible;
        }
    }

    /// Moves the bytes of a side that may be forwarded to `output`. With `is_patient`, an incomplete request or reply
    /// stays, so that it can be held as a whole. Returns whether one has stayed for that reason.
    pub fn forward(&mut self, side: Side, is_patient: bool, output: &mut Vec<u8>) -> bool {
        let keeps_pending = self.is_edited || self.is_handshaking();
        let (flow, incomplete) = (&mut self.flows[side], &mut self.ledger.incomplete[side]);
        if !is_patient || flow.size() >= WAITING_MAX {
            incomplete.clear();
        }
        let limit = incomplete.first().map(|(serial, _)| *serial).into_iter().chain(self.held[side]).min();
        flow.forward(limit.unwrap_or(u64::MAX), output);
        if !is_patient && limit.is_none() && !keeps_pending {
            flow.expose();
            flow.forward(u64::MAX, output);
        }
        self.held[side].is_none()
            && (flow.has_frames() || flow.pending.len() > flow.exposed && !keeps_pending)
    }

    /// Whether more may be received from a side.
    pub fn has_room(&self, side: Side) -> bool {
        self.flows[side].size() < WAITING_MAX && self.flows[side].pending.len() < PREFIX_MAX
    }

    /// Whether a side's bytes are held. The end of its stream must then wait too.
    pub fn holds(&self, side: Side) -> bool {
        self.held[side].is_some()
    }

    /// Keeps a request or a reply from being forwarded, and with it all later bytes of its sender.
    pub fn hold(&mut self, event: &Event) {
        self.held[event.side] = Some(event.serial);
    }

    /// Keeps all further bytes of a side from being forwarded.
    pub fn hold_rest(&mut self, side: Side) {
        self.held[side].get_or_insert(self.flows[side].next);
    }

    /// Ends all holds.
    pub fn release(&mut self) {
        self.held = Sides::default();
    }

    /// Drops a request and all later bytes of its sender, as if that had ended before it.
    pub fn retract(&mut self, event: &Event) {
        self.flows[event.side].cut(event.serial);
    }

    /// Whether no part of a request or a reply has been forwarded.
    pub fn is_intact(&self, event: &Event) -> bool {
        self.flows[event.side].intact_from <= event.serial
    }

    /// Whether a request or a reply can get this edit now.
    pub fn allows(&self, event: &Event, edit: Edit) -> bool {
        let is_editable =
            Side::both().iter().all(|&side| self.flows[side].exposed == 0 && !self.flows[side].is_cut);
        is_editable
            && self.is_intact(event)
            && !self.is_unpaired
            && !self.ledger.checking.is_open()
            && event
                .call
                .recorded()
                .resolve(edit, event.stage != Stage::Request)
                .is_some_and(|edit| self.parser.as_ref().is_some_and(|parser| parser.allows(event, edit)))
    }

    /// Edits a request or a reply that is held. Returns the edit that was made, unless none is allowed.
    pub fn edit(&mut self, event: &Event, edit: Edit) -> Option<Edit> {
        self.allows(event, edit).then_some(())?;
        let edit = event.call.recorded().resolve(edit, event.stage != Stage::Request)?;
        self.is_edited = true;
        self.ledger.forget(event.id);
        match edit {
            Edit::Error(error) => self.fail(event, error?)?,
            Edit::Repeat => self.parser.as_mut()?.repeat(event, &mut self.flows),
        }
        Some(edit)
    }

    /// The check of the latest edit, if that depends on replies of the server.
    pub fn take_check(&mut self) -> Option<Check> {
        self.ledger.checking.take_check()
    }

    fn fail(&mut self, event: &Event, error: CallError) -> Option<()> {
        let words = self.parser.as_mut()?.fail(event, error, &mut self.flows, &mut self.ledger);
        self.follow_parser();
        if let Some(words) = words {
            self.flows[event.side].cut(event.serial);
            self.flows.client.cut(u64::MAX);
            self.last_words = Some((event.id, words));
            self.say_last_words();
        }
        Some(())
    }

    fn say_last_words(&mut self) {
        let (flow, parser) = (&mut self.flows.server, self.parser.as_ref());
        let is_due = |id| flow.is_cut || flow.is_between_messages() && parser.is_none_or(|it| it.is_next(id));
        if let Some((_, words)) = self.last_words.take_if(|(id, _)| is_due(*id)) {
            flow.cut(u64::MAX);
            flow.append(&words);
            self.ledger.forget_all();
        }
    }

    /// Whether the server is in the body of a reply, and more of it can be received.
    pub fn is_replying(&self) -> bool {
        let is_in_body = !self.flows.server.is_between_messages()
            || self.parser.as_ref().is_some_and(|it| it.is_in_body());
        is_in_body && self.has_room(Side::Server)
    }

    /// Whether an error has ended the conversation. Both streams end after the bytes that are left to forward.
    pub fn is_over(&self) -> bool {
        self.flows.server.is_cut
    }

    /// The protocol, once it is detected.
    pub fn protocol(&self) -> Option<&'static str> {
        self.parser.as_ref().map(|parser| parser.protocol())
    }

    fn is_handshaking(&self) -> bool {
        matches!(self.encryption, Encryption::Begun(_))
    }

    fn begin_handshake(&mut self) {
        self.ledger.protocol = protocols::TLS;
        self.encryption = Encryption::Begun(self.ledger.add_setup("handshake"));
        self.flows.client.add(&[], 0, Frame::default(), None);
    }

    /// Takes the first bytes of the client's TLS handshake, once everything before them has been forwarded. Call
    /// [`decrypted`](Self::decrypted) or [`stays_encrypted`](Self::stays_encrypted) next.
    pub fn take_handshake(&mut self) -> Option<Vec<u8>> {
        let is_due =
            self.is_handshaking() && self.held == Sides::default() && !self.flows.client.has_frames();
        is_due.then(|| take(&mut self.flows.client.pending)).filter(|bytes| !bytes.is_empty())
    }

    /// The bytes that prepare a new connection for the client's handshake. The server answers them with one byte.
    /// `None` if the client has seen a greeting, which a new connection would not repeat.
    pub fn request_for_tls(&self) -> Option<&'static [u8]> {
        match &self.parser {
            Some(parser) => parser.request_for_tls(),
            None => (self.flows.server.next == 0).then_some(&[]),
        }
    }

    /// The handshake has succeeded, and plain text will be received from now on.
    pub fn decrypted(&mut self) -> Vec<Event> {
        if let Encryption::Begun(id) = std::mem::replace(&mut self.encryption, Encryption::Settled) {
            (self.ledger.place, self.ledger.encrypted_sends) =
                ((Side::Server, self.flows.server.next), Some(0));
            self.ledger.end(id, "Finished");
        }
        take(&mut self.ledger.events)
    }

    /// The connection cannot be decrypted. `handshake` has all bytes of TLS that the client has sent.
    pub fn stays_encrypted(&mut self, handshake: &[u8]) {
        (self.parser, self.is_unpaired, self.encryption) =
            (Some(protocols::tls()), true, Encryption::Settled);
        self.ledger.forget_all();
        // The request of the handshake has been reported already.
        self.receive(Side::Client, handshake);
    }
}
