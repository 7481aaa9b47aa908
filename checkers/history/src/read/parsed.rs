//! The events that were parsed from a block of the file, stored until the parser arrives at them.

use std::borrow::Cow;
use std::collections::VecDeque;
use std::sync::Arc;

use super::fields::{Fields, Stamp};
use crate::store::intern::Texts;
use crate::store::label::Labels;
use crate::store::value::{Arena, PackedValue};
use crate::syntax::cursor::Cursor;
use crate::{Process, Type};

/// Parses a block of text that begins at this offset in the file.
pub(crate) type BlockParser = Arc<dyn Fn(&[u8], u64) -> ParsedBlock + Send + Sync>;

/// The parsed blocks that the parser has not passed yet.
#[derive(Default)]
pub(crate) struct ParsedAhead {
    /// The offset in the file of the text under the parser's cursor.
    pub(crate) text_offset: u64,
    /// The number of events that the parser has taken from here.
    #[cfg(test)]
    pub(crate) taken: usize,
    /// Parses the event layouts that the parser has seen. `None` before the first layout, and after a block
    /// of which the parser could take only a few events.
    pub(super) block_parser: Option<BlockParser>,
    blocks: VecDeque<ParsedBlock>,
}

#[derive(Default)]
pub(crate) struct ParsedBlock {
    /// The offset of the block in the file.
    pub(super) offset: u64,
    pub(super) events: Vec<Event>,
    /// The number of events that the parser has passed, and of those that it has taken.
    pub(super) passed: usize,
    pub(super) taken: usize,
    pub(super) tables: Tables,
}

/// The values, labels and process names to which the events of a block refer. Each comes with its place in the history,
/// once it has one.
#[derive(Default)]
pub(super) struct Tables {
    pub(super) arena: Arena,
    pub(super) arena_moved_to: Option<usize>,
    pub(super) labels: Labels,
    pub(super) label_ids: Vec<Option<u32>>,
    pub(super) names: Texts,
    pub(super) processes: Vec<Option<Process>>,
}

/// A client's event that has a line to itself. It is kept small, because it moves from one core to another.
pub(super) struct Event {
    /// The offsets in the block of the newlines before and after the line.
    pub(super) start: u32,
    pub(super) end: u32,
    index: u64,
    time: u64,
    pub(super) value: PackedValue,
    /// The number of the process, or the position of its name if it `is_named`.
    pub(super) process: u32,
    pub(super) is_named: bool,
    pub(super) label: u16,
    pub(super) keyed: bool,
}

/// The index or the time of an event that has none. It has more digits than the fast path reads.
const ABSENT: u64 = u64::MAX;

impl Event {
    #[inline]
    fn of(fields: &Fields<'_>, (start, end): (usize, usize), tables: &mut Tables) -> Option<Event> {
        let (kind, f): (Type, &str) = (fields.kind?, fields.f.as_deref()?);
        let label = tables.labels.intern(kind, f, || Cow::Owned(f.to_owned()), fields.error.as_deref());
        let process = match (&fields.named, fields.process) {
            (Some(name), _) => {
                let (_, at) = tables.names.intern(name.as_bytes(), 0);
                tables.processes.resize(tables.processes.len().max(at as usize + 1), None);
                at
            }
            (None, Some(Process::Client(id))) => id,
            (None, _) => return None,
        };
        Some(Event {
            start: start as u32,
            end: end as u32,
            index: fields.index.unwrap_or(ABSENT),
            time: match fields.time {
                None => ABSENT,
                Some(Stamp::Number(number)) => number,
                Some(_) => return None,
            },
            value: fields.value,
            process,
            is_named: fields.named.is_some(),
            label: label.try_into().ok()?,
            keyed: fields.keyed,
        })
    }

    pub(super) fn index(&self) -> Option<u64> {
        Some(self.index).filter(|&index| index != ABSENT)
    }

    pub(super) fn time(&self) -> Option<Stamp> {
        (self.time != ABSENT).then_some(Stamp::Number(self.time))
    }
}

impl ParsedBlock {
    /// Parses the lines in which `read` finds one event. The block may begin and end in the middle of a line.
    pub(super) fn parse<'a>(
        text: &'a [u8],
        offset: u64,
        mut read: impl FnMut(&mut Cursor<'a>, &mut Arena) -> Option<Fields<'a>>,
    ) -> ParsedBlock {
        let (mut events, mut tables) = (Vec::with_capacity(text.len() / 48), Tables::default());
        let mut c = Cursor::new(text);
        loop {
            let newline = match c.rest() {
                [b'\n', ..] => Some(0),
                rest => memchr::memchr(b'\n', rest),
            };
            let Some(start) = newline.map(|newline| c.at + newline) else { break };
            c.at = start + 1;
            while c.eat(b' ') {}
            let Some(fields) = &read(&mut c, &mut tables.arena) else { continue };
            c.eat(b'\r');
            if c.peek() == Some(b'\n') {
                events.extend(Event::of(fields, (start, c.at), &mut tables));
            }
        }
        tables.label_ids = vec![None; tables.labels.len()];
        ParsedBlock { offset, events, tables, ..ParsedBlock::default() }
    }
}

impl ParsedAhead {
    pub(crate) fn add(&mut self, block: ParsedBlock) {
        self.blocks.push_back(block);
    }

    /// Forgets the events before this offset in the file, and returns the block of the next one.
    pub(super) fn skip_to(&mut self, offset: u64) -> Option<&mut ParsedBlock> {
        while let Some(block) = self.blocks.front_mut() {
            let is_passed = |event: &&Event| block.offset + u64::from(event.start) < offset;
            block.passed += block.events[block.passed..].iter().take_while(is_passed).count();
            if block.passed < block.events.len() {
                break;
            }
            if block.taken < block.events.len() / 4 {
                self.block_parser = None;
            }
            self.blocks.pop_front();
        }
        self.blocks.front_mut()
    }
}
