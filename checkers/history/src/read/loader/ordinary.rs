//! Appends the events that were parsed ahead, as long as they are ordinary.
//!
//! An event is *ordinary* if [`Loader::push`] would append it without a warning or an error, and would learn nothing
//! new about the file from it. Any other event is parsed again, and goes through `push`.

use std::borrow::Cow;

use super::Loader;
use crate::read::parsed::{Event, Tables};
use crate::syntax::cursor::Cursor;
use crate::{EVENTS_MAX, Process, Type};

impl Loader {
    /// Appends the events of the lines after `line`, at whose end the cursor is, and moves to the end of the last one.
    /// Returns their number.
    pub(crate) fn push_parsed(&mut self, c: &mut Cursor<'_>, line: usize) -> usize {
        let ahead = self.ahead.clone();
        let mut ahead = ahead.borrow_mut();
        let (text_offset, first) = (ahead.text_offset, self.history.len());
        let Some(block) = ahead.skip_to(text_offset + c.at as u64) else { return 0 };
        if !self.invoked || self.is_alone() || self.has_whole_operations || !self.anonymous.named {
            return 0;
        }
        let in_text = |at: u32| (block.offset + u64::from(at) - text_offset) as usize;
        for event in &block.events[block.passed..] {
            // The parser's buffer may end within the line.
            let is_next = in_text(event.start) == c.at && in_text(event.end) < c.text.len();
            if !is_next || self.push_if_ordinary(event, &mut block.tables).is_none() {
                break;
            }
            c.at = in_text(event.end);
        }
        let count = self.history.len() - first;
        block.passed += count;
        block.taken += count;
        #[cfg(test)]
        {
            ahead.taken += count;
        }
        if count > 0 {
            self.lines.push(first, line + 1);
        }
        count
    }

    /// This notes the label and the time before it decides. That is harmless, because `push` would note the same ones.
    #[inline]
    fn push_if_ordinary(&mut self, event: &Event, tables: &mut Tables) -> Option<()> {
        let index = self.history.len();
        let (process, label) = (self.known_process(event, tables)?, self.label(event, tables));
        let (kind, open) = (self.history.labels.kind(label), self.rules.open(process));
        let time_ns = self.times.next(event.time(), &mut self.history);
        let (records, labels) = (&self.history.records, &self.history.labels);
        let is_paired = match open {
            None => kind == Type::Invoke,
            Some(open) => kind != Type::Invoke && labels.same_f(records[open].label, label),
        };
        let is_in_order = (records.last()?.time_ns..u64::MAX).contains(&time_ns)
            && event
                .index()
                .is_none_or(|it| Some(it) > self.last_index && (it == index as u64 || self.renumbered));
        let is_keyed_as_before =
            event.keyed == (self.key_changes.len() % 2 == 1) && (event.keyed || self.keyless);
        (is_paired && is_in_order && is_keyed_as_before && index < EVENTS_MAX).then_some(())?;
        self.last_index = event.index().or(self.last_index);
        self.order.note(time_ns, process, kind);
        self.rules.note(index, time_ns, process, kind);
        let arena = &mut self.history.arena;
        let moved_to = *tables.arena_moved_to.get_or_insert_with(|| arena.append(&tables.arena));
        self.history.push_record(time_ns, process, label, event.value.moved_by(moved_to));
        Some(())
    }

    /// The event's process, unless its name is new or its number is the highest so far.
    #[inline]
    fn known_process(&self, event: &Event, tables: &mut Tables) -> Option<Process> {
        if !event.is_named {
            return self.names.has_noted(event.process).then_some(Process::Client(event.process));
        }
        let process = &mut tables.processes[event.process as usize];
        *process = process.or_else(|| self.names.get(str::from_utf8(tables.names.text(event.process)).ok()?));
        *process
    }

    /// The id of the event's label in the history.
    #[inline]
    fn label(&mut self, event: &Event, Tables { labels, label_ids, .. }: &mut Tables) -> u32 {
        *label_ids[usize::from(event.label)].get_or_insert_with(|| {
            let id = event.label.into();
            let f = self.options.function_of(labels.f(id));
            self.history.labels.intern(labels.kind(id), f, || Cow::Owned(f.to_owned()), labels.error(id))
        })
    }
}
