//! The bytes that one side has sent and that are not forwarded yet, cut into frames.

use std::collections::VecDeque;
use std::mem::take;
use std::ops::{Index, IndexMut};

/// The number of a call on its connection.
pub(crate) type Id = u64;

/// An end of a connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Side {
    /// The end that has connected.
    #[default]
    Client,
    /// The end that has accepted.
    Server,
}

impl Side {
    /// The client and the server.
    pub fn both() -> [Side; 2] {
        [Side::Client, Side::Server]
    }

    /// The opposite end.
    #[must_use]
    pub fn other(self) -> Side {
        if self == Side::Client { Side::Server } else { Side::Client }
    }
}

/// One value for each end of a connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sides<T> {
    /// That of the client.
    pub client: T,
    /// That of the server.
    pub server: T,
}

impl<T> Index<Side> for Sides<T> {
    type Output = T;

    fn index(&self, side: Side) -> &T {
        if side == Side::Client { &self.client } else { &self.server }
    }
}

impl<T> IndexMut<Side> for Sides<T> {
    fn index_mut(&mut self, side: Side) -> &mut T {
        if side == Side::Client { &mut self.client } else { &mut self.server }
    }
}

/// A message of a protocol, or a piece of a long one.
#[derive(Default)]
pub(crate) struct Frame {
    /// The pieces of a message share their number.
    pub(crate) serial: u64,
    /// The call to which it belongs, if its parser needs to know that.
    pub(crate) owner: Option<Id>,
    pub(crate) bytes: Vec<u8>,
    /// An equivalent message that does not depend on the compression of earlier ones.
    pub(crate) plain: Option<Vec<u8>>,
    /// Whether it is the start of a message, as the parser has seen it.
    pub(crate) is_head: bool,
}

#[derive(Default)]
pub(crate) struct Flow {
    frames: VecDeque<Frame>,
    /// The start of a message that cannot be parsed yet.
    pub(crate) pending: Vec<u8>,
    /// The number of bytes of `pending` that were made frames all the same.
    pub(crate) exposed: usize,
    /// The number of bytes of the last message that are still to come, and whether they are to be dropped.
    rest: usize,
    drops_rest: bool,
    /// Our own messages, which wait for the end of the last message.
    appended: Vec<u8>,
    /// The number of the next message.
    pub(crate) next: u64,
    /// The messages from this number on have not been forwarded, not even in part.
    pub(crate) intact_from: u64,
    /// Whether all further bytes are dropped.
    pub(crate) is_cut: bool,
}

impl Flow {
    fn push(&mut self, bytes: Vec<u8>) {
        self.frames.push_back(Frame { serial: self.next.saturating_sub(1), bytes, ..Frame::default() });
    }

    /// Takes the bytes that continue the last message, and returns the others.
    pub(crate) fn continued<'a>(&mut self, bytes: &'a [u8]) -> &'a [u8] {
        let (own, others) = bytes.split_at(self.rest.min(bytes.len()));
        self.rest -= own.len();
        if !own.is_empty() && !self.drops_rest {
            self.push(own.to_vec());
        }
        self.append(&[]);
        others
    }

    /// Adds the message of this length with which `bytes` begin, or else its substitute. Returns the bytes after it.
    pub(crate) fn add<'a>(
        &mut self,
        bytes: &'a [u8],
        length: usize,
        frame: Frame,
        substitute: Option<Vec<u8>>,
    ) -> &'a [u8] {
        let (own, others) = bytes.split_at(length.min(bytes.len()));
        let known = self.exposed.min(own.len());
        (self.exposed, self.rest, self.drops_rest) =
            (self.exposed - known, length - own.len(), substitute.is_some());
        let bytes = substitute.unwrap_or_else(|| own[known..].to_vec());
        self.frames.push_back(Frame { serial: self.next, bytes, is_head: known == 0, ..frame });
        self.next += 1;
        if known > 0 {
            self.intact_from = self.next;
        }
        others
    }

    /// Makes a frame of the pending bytes that are in none yet.
    pub(crate) fn expose(&mut self) {
        if self.pending.len() > self.exposed {
            self.next += 1;
            self.push(self.pending[self.exposed..].to_vec());
            self.exposed = self.pending.len();
        }
    }

    /// Adds a message of our own, as soon as that interrupts no other.
    pub(crate) fn append(&mut self, bytes: &[u8]) {
        self.appended.extend(bytes);
        if self.is_between_messages() && !self.appended.is_empty() {
            let bytes = take(&mut self.appended);
            self.frames.push_back(Frame { serial: self.next, bytes, ..Frame::default() });
            // The number of a message that is being dropped must remain the last.
            self.next += u64::from(self.rest == 0);
        }
    }

    /// Puts a message of our own before the one with this number.
    pub(crate) fn prepend(&mut self, serial: u64, bytes: &[u8]) {
        let at = self.frames.partition_point(|frame| frame.serial < serial);
        self.frames.insert(at, Frame { serial, bytes: bytes.to_vec(), ..Frame::default() });
    }

    pub(crate) fn is_between_messages(&self) -> bool {
        self.rest == 0 || self.drops_rest
    }

    /// The start of the message with this number.
    pub(crate) fn head(&self, serial: u64) -> Option<&[u8]> {
        self.frames.iter().find(|frame| frame.serial == serial && frame.is_head).map(|frame| &*frame.bytes)
    }

    /// Replaces each message for whose start this function has a substitute.
    pub(crate) fn replace(&mut self, mut substitute: impl FnMut(&Frame) -> Option<Vec<u8>>) {
        let mut replaced = None;
        for frame in &mut self.frames {
            if let Some(bytes) = frame.is_head.then(|| substitute(frame)).flatten() {
                (frame.bytes, frame.plain, replaced) = (bytes, None, Some(frame.serial));
                self.drops_rest |= frame.serial + 1 == self.next;
            } else if replaced == Some(frame.serial) && !frame.is_head {
                frame.bytes.clear();
            }
        }
    }

    /// Drops the message with this number, and all later ones for good.
    pub(crate) fn cut(&mut self, serial: u64) {
        self.frames.retain(|frame| frame.serial < serial);
        (self.pending, self.exposed, self.rest, self.is_cut) = (Vec::new(), 0, 0, true);
    }

    /// Moves the messages before this number to `output`.
    pub(crate) fn forward(&mut self, before: u64, output: &mut Vec<u8>) {
        let count = self.frames.partition_point(|frame| frame.serial < before);
        for frame in self.frames.drain(..count) {
            output.extend(frame.bytes);
            self.intact_from = self.intact_from.max(frame.serial + 1);
        }
    }

    pub(crate) fn has_frames(&self) -> bool {
        !self.frames.is_empty()
    }

    /// The memory that its frames take, in bytes.
    pub(crate) fn size(&self) -> usize {
        let size =
            |frame: &Frame| size_of::<Frame>() + frame.bytes.len() + frame.plain.as_ref().map_or(0, Vec::len);
        self.frames.iter().map(size).sum()
    }
}
