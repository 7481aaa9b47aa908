//! The events that another thread has parsed from a block of the file, stored until the parser arrives at them.

use std::borrow::Cow;
use std::collections::VecDeque;
use std::sync::Arc;

use super::fields::{Fields, Stamp};
use crate::store::value::{Arena, PackedValue};
use crate::syntax::cursor::Cursor;
use crate::syntax::plain::COMMON_FUNCTIONS;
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
    /// Parses the event layouts that the parser has seen. `None` until it has seen one.
    pub(super) block_parser: Option<BlockParser>,
    blocks: VecDeque<ParsedBlock>,
}

pub(crate) struct ParsedBlock {
    /// The offset of the block in the file.
    offset: u64,
    events: std::vec::IntoIter<Event>,
    /// The values of the events, until they are moved to the history.
    arena: Arena,
    /// The offset in the history's arena to which the values were moved.
    moved_to: Option<usize>,
}

/// A parsed event. It is smaller than [`Fields`] and does not borrow the text, and has only the fields that the fast
/// path supports.
struct Event {
    /// The event's range in its block.
    start: u32,
    len: u32,
    index: Option<u64>,
    time: Option<u64>,
    value: PackedValue,
    process: Option<Process>,
    kind: Option<Type>,
    keyed: bool,
    f: Name,
    error: Name,
    named: Name,
}

#[derive(Clone, Copy)]
enum Name {
    Absent,
    /// An index into [`COMMON_FUNCTIONS`].
    Common(u8),
    /// The start and the end of the name within its event.
    Within(u16, u16),
}

impl Name {
    /// Stores a name without borrowing the event's text. `None` if its offset in the event does not fit in 16 bits.
    fn of(name: Option<&str>, event: &[u8]) -> Option<Name> {
        let Some(name) = name else { return Some(Name::Absent) };
        if !event.as_ptr_range().contains(&name.as_ptr()) {
            return COMMON_FUNCTIONS
                .iter()
                .position(|common| *common == name)
                .map(|at| Name::Common(at as u8));
        }
        let start = name.as_ptr().addr() - event.as_ptr().addr();
        Some(Name::Within(start.try_into().ok()?, (start + name.len()).try_into().ok()?))
    }

    #[inline]
    fn text(self, event: &[u8]) -> Option<Cow<'_, str>> {
        match self {
            Name::Absent => None,
            Name::Common(at) => Some(Cow::Borrowed(COMMON_FUNCTIONS[usize::from(at)])),
            Name::Within(start, end) => {
                str::from_utf8(&event[start.into()..end.into()]).ok().map(Cow::Borrowed)
            }
        }
    }
}

impl Event {
    fn of(fields: &Fields<'_>, text: &[u8]) -> Option<Event> {
        Some(Event {
            start: fields.at as u32,
            len: text.len() as u32,
            index: fields.index,
            time: match fields.time {
                None => None,
                Some(Stamp::Number(number)) => Some(number),
                Some(_) => return None,
            },
            value: fields.value,
            process: fields.process,
            kind: fields.kind,
            keyed: fields.keyed,
            f: Name::of(fields.f.as_deref(), text)?,
            error: Name::of(fields.error.as_deref(), text)?,
            named: Name::of(fields.named.as_deref(), text)?,
        })
    }
}

impl ParsedBlock {
    /// Parses the lines at whose start `read` finds an event. The block may begin and end in the middle of a line.
    pub(super) fn parse<'a>(
        text: &'a [u8],
        offset: u64,
        mut read: impl FnMut(&mut Cursor<'a>, &mut Arena) -> Option<Fields<'a>>,
    ) -> ParsedBlock {
        let (mut events, mut arena) = (Vec::with_capacity(text.len() / 48), Arena::default());
        let mut c = Cursor::new(text);
        loop {
            let newline = match c.rest() {
                [b'\n', ..] => Some(0),
                rest => memchr::memchr(b'\n', rest),
            };
            let Some(newline) = newline else { break };
            c.at += newline + 1;
            while c.eat(b' ') {}
            if let Some(fields) = read(&mut c, &mut arena) {
                events.extend(Event::of(&fields, &text[fields.at..c.at]));
            }
        }
        ParsedBlock { offset, events: events.into_iter(), arena, moved_to: None }
    }
}

impl ParsedAhead {
    pub(crate) fn add(&mut self, block: ParsedBlock) {
        self.blocks.push_back(block);
    }

    /// The event under the cursor, if another thread has parsed it. Forgets the events before the cursor.
    #[inline]
    pub(super) fn take<'a>(&mut self, c: &mut Cursor<'a>, arena: &mut Arena) -> Option<Fields<'a>> {
        let wanted = self.text_offset + c.at as u64;
        loop {
            let block = self.blocks.front_mut()?;
            let Some(event) = block.events.as_slice().first() else {
                self.blocks.pop_front();
                continue;
            };
            let start = block.offset + u64::from(event.start);
            if start < wanted {
                block.events.next();
                continue;
            }
            // The parser's buffer may end within the event.
            let text = c.text.get(c.at..c.at + event.len as usize).filter(|_| start == wanted)?;
            let moved_to = *block.moved_to.get_or_insert_with(|| arena.append(&block.arena));
            let fields = Fields {
                index: event.index,
                time: event.time.map(Stamp::Number),
                value: event.value.moved_by(moved_to),
                process: event.process,
                kind: event.kind,
                keyed: event.keyed,
                f: event.f.text(text),
                error: event.error.text(text),
                named: event.named.text(text),
                ..Fields::new(c.at)
            };
            block.events.next();
            c.at += text.len();
            #[cfg(test)]
            {
                self.taken += 1;
            }
            return Some(fields);
        }
    }
}
