//! One relayed connection: moves its bytes, and holds or breaks one call at a time.

use std::io::{self, ErrorKind};
use std::time::{Duration, Instant};

use socket2::Socket;
use squall_history::Receipt;
use squall_history::call_acts::Edit;
use squall_wire::{Conversation, Event, Side, Sides, Stage};

use super::end::{Closure, End};
use super::socket::{Foreign, copy_time_outs};
use crate::agent::points::request::{Break, Route};

/// While a point is armed, the start of a request or a reply waits this long for its rest.
const PATIENCE: Duration = Duration::from_millis(20);
/// A reset waits at most this long for the rest of a reply.
const REPLY_MAX: Duration = Duration::from_secs(2);
/// After this many reads, the other connections get their turn.
const ROUNDS_MAX: usize = 8;

/// The identity of a connection.
#[derive(Clone, Copy)]
pub(in crate::agent::points) struct Origin {
    /// Its number on the node.
    pub(in crate::agent::points) link: u64,
    pub(in crate::agent::points) route: Route,
    /// The thread that opened it, or that last sent on it if sends are seen.
    pub(in crate::agent::points) thread: i32,
}

pub(in crate::agent::points) struct Link {
    pub(in crate::agent::points) origin: Origin,
    pub(super) caller: Foreign,
    pub(super) ends: Sides<End>,
    pub(super) conversation: Conversation,
    pub(super) held: Option<Held>,
    /// The times until which each side's incomplete message waits.
    pub(super) waits_until: Sides<Option<Instant>>,
    /// Whether each side may object to the relay's TLS, and has yet to show that it does not.
    pub(super) is_on_trial: Sides<bool>,
    /// Whether the caller has sent a request after its login.
    pub(super) has_asked: bool,
    /// The latest time of a reset that waits for the rest of a reply.
    pub(super) resets_by: Option<Instant>,
    pub(super) is_reset: bool,
}

/// A request or a reply at an armed point.
pub(super) struct Held {
    event: Event,
    pub(super) since: Instant,
    pub(super) is_claimed: bool,
    /// The fault that keeps it held until it is mended.
    pub(super) fault: Option<Break>,
    /// The time after which the caller closed the connection.
    pub(super) gave_up: Option<Duration>,
}

/// The state of a link after its turn.
pub(super) enum Turn {
    Idle,
    /// It has more to read.
    Busy,
    /// The caller has begun TLS with these bytes.
    Handshake(Vec<u8>),
    Over,
    /// The callee has not answered for longer than the caller allows.
    TimedOut,
}

impl Link {
    pub(super) fn new(origin: Origin, caller: Foreign, sockets: Sides<Socket>) -> io::Result<Link> {
        let ends = Sides { client: End::new(sockets.client)?, server: End::new(sockets.server)? };
        let (conversation, held, waits_until, is_on_trial, has_asked, resets_by, is_reset) =
            Default::default();
        Ok(Link {
            origin,
            caller,
            ends,
            conversation,
            held,
            waits_until,
            is_on_trial,
            has_asked,
            resets_by,
            is_reset,
        })
    }

    pub(super) fn copy_time_outs(&self) {
        // The kernel has accepted the same values for the caller.
        let _ = self.caller.copy().map(|copy| copy_time_outs(&copy, &self.ends.server.socket));
    }

    /// Moves bytes in both directions. `see` gets the events of each read before its bytes are forwarded.
    pub(super) fn turn(
        &mut self,
        buffer: &mut [u8],
        is_armed: bool,
        see: impl Fn(&mut Link, Vec<Event>),
    ) -> Turn {
        if let Some(held) = self.held.as_mut().filter(|_| self.ends.client.has_hung_up) {
            held.gave_up.get_or_insert_with(|| held.since.elapsed());
        }
        for _ in 0..ROUNDS_MAX {
            let is_due =
                |by| Instant::now() > by || self.ends.server.received.fin || !self.conversation.is_replying();
            if self.is_reset || self.resets_by.is_some_and(is_due) {
                return self.reset();
            }
            let mut has_read = false;
            for side in Side::both() {
                let length = if self.can_read(side) { self.ends[side].read(buffer) } else { 0 };
                if length > 0 {
                    let events = self.conversation.receive(side, &buffer[..length]);
                    see(self, events);
                }
                self.forward(side, is_armed);
                has_read |= length > 0;
            }
            if let Some(hello) = self.conversation.take_handshake() {
                return Turn::Handshake(hello);
            } else if !has_read && !Side::both().into_iter().any(|side| self.can_read(side)) {
                return self.outcome();
            }
        }
        Turn::Busy
    }

    fn can_read(&self, side: Side) -> bool {
        let End { is_readable, received, .. } = self.ends[side];
        is_readable
            && !received.fin
            && self.ends[side.other()].outbox.is_empty()
            && self.conversation.has_room(side)
    }

    fn forward(&mut self, side: Side, is_armed: bool) {
        let (End { received, failure, .. }, until, mut bytes) =
            (&self.ends[side], &mut self.waits_until[side], Vec::new());
        let is_patient =
            is_armed && !received.fin && !received.alert && until.is_none_or(|until| Instant::now() < until);
        let waits = self.conversation.forward(side, is_patient, &mut bytes);
        *until =
            waits.then(|| until.filter(|_| bytes.is_empty()).unwrap_or_else(|| Instant::now() + PATIENCE));
        let closure = match failure {
            _ if self.conversation.is_over() => Closure { alert: true, fin: true },
            _ if self.conversation.holds(side) => Closure::default(),
            // This error stands for a reset that followed the end of the stream.
            None | Some(ErrorKind::BrokenPipe) => *received,
            Some(_) => Closure { fin: false, ..*received },
        };
        self.ends[side.other()].write(&bytes, closure);
    }

    /// Decides whether the connection is over, once nothing more can be moved.
    fn outcome(&mut self) -> Turn {
        let failure = |side| self.ends[side].failure.filter(|_| !self.conversation.holds(side));
        let is_closed = |side| self.ends[side].received.fin && self.ends[side].sent.fin;
        match (failure(Side::Client), failure(Side::Server)) {
            (None, _) if self.conversation.is_over() => {
                if is_closed(Side::Client) {
                    Turn::Over
                } else {
                    Turn::Idle
                }
            }
            (None, Some(ErrorKind::TimedOut)) => Turn::TimedOut,
            (None, None) if Side::both().into_iter().all(is_closed) => Turn::Over,
            (None, None) => Turn::Idle,
            _ => self.reset(),
        }
    }

    fn reset(&self) -> Turn {
        Side::both().into_iter().for_each(|side| self.ends[side].abort());
        Turn::Over
    }

    /// Whether a request or a reply can be held, for this edit if there is one.
    pub(in crate::agent::points) fn can_hold(&self, event: &Event, edit: Option<Edit>) -> bool {
        self.held.is_none()
            && self.resets_by.is_none()
            && edit.is_none_or(|edit| self.conversation.allows(event, edit))
    }

    /// Returns the time that identifies this hold.
    pub(super) fn hold(&mut self, event: Event) -> Instant {
        self.conversation.hold(&event);
        self.held
            .insert(Held { event, since: Instant::now(), is_claimed: false, fault: None, gave_up: None })
            .since
    }

    pub(super) fn release(&mut self) {
        self.held = None;
        self.conversation.release();
    }

    /// Whether it holds something that the caller has sent, for a fault that is not on the connection.
    pub(super) fn holds_callers_bytes(&self) -> bool {
        self.held
            .as_ref()
            .is_some_and(|it| it.is_claimed && it.fault.is_none() && it.event.side == Side::Client)
    }

    /// The caller is killed at the held point, and so has never sent the bytes from there on.
    pub(super) fn retract(&mut self) {
        self.held.iter().for_each(|held| self.conversation.retract(&held.event));
    }

    /// Breaks the held call. `callee` is the name of the node that it goes to.
    pub(super) fn inject(&mut self, how: Break, callee: &str) -> Option<Receipt> {
        let held = self.held.as_mut()?;
        let before = match &held.event.stage {
            Stage::Request if !self.conversation.is_intact(&held.event) => {
                format!("{callee} got only the start of the call")
            }
            Stage::Request => format!(
                "{callee} did not get the {}",
                if held.event.call.is_pushed { "message" } else { "request" }
            ),
            Stage::Reply(status) => format!("{callee} had replied ({status})"),
            Stage::Unpaired => format!(
                "{callee} had sent bytes that squall cannot read, so the effect of the call is unknown"
            ),
        };
        let done = match how {
            // A callee that streams its reply may still be at work.
            Break::Reset if held.event.side == Side::Server && self.conversation.is_replying() => {
                (self.held, self.resets_by) = (None, Some(Instant::now() + REPLY_MAX));
                format!("the connection was reset after the body, or after {} s", REPLY_MAX.as_secs())
            }
            Break::Reset => {
                self.is_reset = true;
                "the connection was reset".to_owned()
            }
            Break::Silence | Break::Forget | Break::Delay => {
                held.fault = Some(how);
                if held.event.stage == Stage::Request {
                    self.conversation.hold_rest(held.event.side.other());
                }
                "the caller hears nothing".to_owned()
            }
            Break::Edit(edit) => {
                let Some(edit) = self.conversation.edit(&held.event, edit) else {
                    return Some(Receipt::unconfirmed(format!(
                        "{edit} does not suit the call at that moment"
                    )));
                };
                self.release();
                match edit {
                    Edit::Error(error) => format!("the caller got {}", error?.words()),
                    Edit::Repeat => "that reply was dropped, and the call is sent again".to_owned(),
                }
            }
        };
        Some(Receipt::confirmed(format!("{before}; {done}")))
    }
}
