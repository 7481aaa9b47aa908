//! The log of a key: the message at each offset, its sender and its pollers.

use std::collections::HashMap;
use std::ops::Deref;

use crate::domain::calls::NONE;
use crate::history::Raw;
use crate::intern::{FastBuild, Interner};

/// An offset that is known to hold a message.
#[derive(Clone, Copy, Debug)]
pub(super) struct Slot {
    pub(super) offset: i64,
    /// The message, and an operation that observed it at this offset.
    pub(super) message: u32,
    pub(super) by: u32,
    /// A second message at the same offset and the operation that observed it; `NONE` if there is none.
    pub(super) other: u32,
    pub(super) other_by: u32,
}

/// A value that was sent to the key or polled from it. Operations are identified by the indices of their invocations.
#[derive(Clone, Copy, Debug)]
pub(super) struct Message {
    /// The interned id of the value.
    value: u32,
    /// The slots of the message's lowest and highest offset, each with the observing operation; `NONE` if unknown.
    pub(super) first: u32,
    pub(super) first_by: u32,
    pub(super) last: u32,
    pub(super) last_by: u32,
    /// The first non-failed send (`sent`), the first failed one (`failed`), and the last to complete (`latest`).
    pub(super) sent: u32,
    pub(super) failed: u32,
    pub(super) latest: u32,
    /// A send that certainly took effect.
    pub(super) committed: u32,
    /// The first acknowledged poll, by completion, that returned the message.
    pub(super) polled: u32,
    /// Whether several sends of the message may have taken effect.
    pub(super) twice: bool,
}

const NEW: Message = Message {
    value: NONE,
    first: NONE,
    first_by: NONE,
    last: NONE,
    last_by: NONE,
    sent: NONE,
    failed: NONE,
    latest: NONE,
    committed: NONE,
    polled: NONE,
    twice: false,
};

impl Message {
    /// Whether the message was observed at more than one offset.
    pub(super) fn is_duplicate(&self) -> bool {
        self.first != self.last
    }
}

/// The type of a key in a send. Polls return keys as strings, so keys of different types can have the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    Int,
    String,
    /// The string `nil`, which is also how a null map key in EDN is read.
    Nil,
    /// Null, a boolean, another number, a list or a map.
    Other,
}

/// A key's log.
#[derive(Debug, Default)]
pub(super) struct Log {
    /// The type of the key in sends (`form`), and whether messages were also sent to a different key with the same name
    /// (`mixed`), which makes polls ambiguous.
    pub(super) form: Option<Form>,
    pub(super) mixed: bool,
    offsets: Interner,
    pub(super) slots: Vec<Slot>,
    pub(super) messages: Vec<Message>,
    /// For each slot, the slot of the next known offset. Filled in by `sort`.
    next: Vec<u32>,
}

/// The values of all messages.
#[derive(Default)]
pub(super) struct Values {
    ids: Interner,
    /// For each value id: the first key that it was sent to, and its message there. Most values go to only one key.
    first: Vec<(u32, u32)>,
    /// The message for each other (key, value) combination.
    others: HashMap<(u32, u32), u32, FastBuild>,
}

impl Values {
    /// The message for a value in a key's log. Adds the message if it is new.
    #[inline]
    pub(super) fn message(&mut self, value: Raw<'_>, key: u32, log: &mut Log) -> u32 {
        let id = self.ids.intern_raw(value);
        let next = log.messages.len() as u32;
        if id as usize == self.first.len() {
            self.first.push((key, next));
        }
        let message = match self.first[id as usize] {
            (first, message) if first == key => message,
            _ => *self.others.entry((key, id)).or_insert(next),
        };
        if message == next {
            log.messages.push(Message { value: id, ..NEW });
        }
        message
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.ids.memory_bytes()
            + self.first.capacity() * size_of::<(u32, u32)>()
            + self.others.capacity() * (size_of::<((u32, u32), u32)>() + 1) * 8 / 7
    }
}

/// A log together with the value table, so that its messages can be printed.
#[derive(Clone, Copy)]
pub(super) struct LogView<'l> {
    pub(super) log: &'l Log,
    pub(super) values: &'l Values,
}

impl LogView<'_> {
    /// The value of a message.
    pub(super) fn value(self, message: u32) -> serde_json::Value {
        self.values.ids.value(self.log.messages[message as usize].value)
    }
}

impl Deref for LogView<'_> {
    type Target = Log;

    fn deref(&self) -> &Log {
        self.log
    }
}

impl Log {
    /// Records that operation `by` observed a message at an offset. Returns the slot.
    pub(super) fn put(&mut self, offset: i64, message: u32, by: u32) -> u32 {
        let at = self.offsets.intern_raw(Raw::Int(offset));
        if at as usize == self.slots.len() {
            self.slots.push(Slot { offset, message, by, other: NONE, other_by: NONE });
        }
        let slot = &mut self.slots[at as usize];
        if slot.message != message && slot.other == NONE {
            (slot.other, slot.other_by) = (message, by);
        }
        let known = self.messages[message as usize];
        let offset_of = |slot: u32| self.slots[slot as usize].offset;
        let first = known.first == NONE || offset < offset_of(known.first);
        let last = known.last == NONE || offset > offset_of(known.last);
        let message = &mut self.messages[message as usize];
        if first {
            (message.first, message.first_by) = (at, by);
        }
        if last {
            (message.last, message.last_by) = (at, by);
        }
        at
    }

    /// Links the slots in offset order.
    pub(super) fn sort(&mut self) {
        let mut order: Vec<u32> = (0..self.slots.len() as u32).collect();
        order.sort_by_key(|&slot| self.slots[slot as usize].offset);
        self.next = vec![NONE; order.len()];
        order.windows(2).for_each(|pair| self.next[pair[0] as usize] = pair[1]);
    }

    /// The slot of the next known offset after `from`, if that offset is less than `below`.
    pub(super) fn between(&self, from: u32, below: i64) -> Option<Slot> {
        let next = self.slots.get(self.next[from as usize] as usize)?;
        (next.offset < below).then_some(*next)
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.offsets.memory_bytes()
            // `sort` holds both the sort order and `next` at the same time.
            + self.slots.capacity() * (size_of::<Slot>() + 2 * size_of::<u32>())
            + self.messages.capacity() * size_of::<Message>()
            + size_of::<Log>()
    }
}
