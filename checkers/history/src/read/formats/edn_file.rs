//! Reads a file of EDN events, which are at the top level, in one vector or list, or in a map under `:history`. The
//! file is streamed, even though events may span lines.

use std::io::Read;

use super::edn_op::{op, skip_to_form};
use crate::Type;
use crate::read::fields::Fields;
use crate::read::loader::Loader;
use crate::read::shape::Shapes;
use crate::syntax::cursor::{Cursor, DEPTH_MAX};
use crate::syntax::edn;
use crate::syntax::error::{LineCounter, Parse, ReadError, unreadable};
use crate::syntax::plain::Language;

/// The number of bytes read at a time. More are read if an event or a line does not fit.
const CHUNK_BYTES: usize = 1 << 17;

/// Reads `source` to its end.
pub(crate) fn read(source: impl Read, name: &str, loader: &mut Loader) -> Result<(), ReadError> {
    in_chunks(source, CHUNK_BYTES, name, loader)
}

fn in_chunks(mut source: impl Read, chunk: usize, name: &str, loader: &mut Loader) -> Result<(), ReadError> {
    let (mut shapes, mut frame) = (Shapes::new(Language::Edn), Frame::default());
    // `text` starts at the beginning of a line, and its events up to offset `done` are already loaded.
    let (mut text, mut lines_before, mut done) = (Vec::new(), 0, 0);
    loop {
        let wanted = chunk.max(text.len());
        let read = (&mut source).take(wanted as u64).read_to_end(&mut text);
        let is_whole = read.map_err(|e| unreadable(name, &e))? < wanted;
        let (mut c, mut lines) = (Cursor { at: done, ..Cursor::new(&text) }, LineCounter::new());
        let end = loop {
            match frame.next(&mut c, &mut shapes, loader) {
                Ok(Some(fields)) => {
                    let line = lines_before + lines.line(&text, fields.at);
                    loader
                        .push(&fields, line)
                        .map_err(|misread| misread.locate(name, &text, lines_before + 1))?;
                    c.eat(b'\r');
                    if c.peek() == Some(b'\n') {
                        let line = lines_before + lines.line(&text, c.at);
                        let count = loader.push_parsed(&mut c, line);
                        lines.skip(count, c.at);
                    }
                }
                end => break end.map(drop),
            }
            done = c.at;
        };
        // Before the end of the file, an error may only mean that the chunk ends in the middle of an event. That event
        // is parsed again with more text.
        if is_whole {
            return end.map_err(|misread| misread.locate(name, &text, lines_before + 1));
        }
        lines_before += lines.line(&text, done) - 1;
        let line_start = text[..done].iter().rposition(|&byte| byte == b'\n').map_or(0, |at| at + 1);
        text.drain(..line_start);
        loader.ahead.borrow_mut().text_offset += line_start as u64;
        done -= line_start;
    }
}

/// The map and brackets around the events.
#[derive(Default)]
struct Frame {
    /// Whether the events are inside a map.
    wrapped: bool,
    /// The closing bracket after the events.
    close: Option<u8>,
}

impl Frame {
    /// Parses the next event. After the last event, consumes the rest of the text.
    #[inline]
    fn next<'a>(
        &mut self,
        c: &mut Cursor<'a>,
        shapes: &mut Shapes,
        loader: &mut Loader,
    ) -> Parse<Option<Fields<'a>>> {
        if loader.history.is_empty() {
            let events = under_history(c.clone());
            c.at = events.unwrap_or(c.at);
            *self = Frame { wrapped: events.is_some(), close: container(c)? };
        }
        edn::skip_trivia(c, DEPTH_MAX)?;
        match (c.peek(), self.close) {
            (None, None) => return Ok(None),
            (Some(found), Some(close)) if found == close => c.at += 1,
            (None | Some(b')' | b']' | b'}'), Some(close)) => {
                return Err(c.misread(format!("an operation or \"{}\"", char::from(close))));
            }
            _ => return shapes.read(c, loader, op).map(Some),
        }
        edn::skip_trivia(c, DEPTH_MAX)?;
        while self.wrapped && !c.eat(b'}') {
            edn::value(c, DEPTH_MAX)?;
            edn::skip_trivia(c, DEPTH_MAX)?;
        }
        edn::skip_trivia(c, DEPTH_MAX)?;
        if c.rest().is_empty() { Ok(None) } else { Err(c.misread("the end of the file after the history")) }
    }
}

/// The offset of the events, if the first form is a map with a `:history` rather than an operation.
fn under_history(mut c: Cursor<'_>) -> Option<usize> {
    skip_to_form(&mut c).ok()?;
    c.eat(b'{').then_some(())?;
    loop {
        let name = edn::value(&mut c, DEPTH_MAX).ok()?;
        if name == "history" {
            return container(&mut c.clone()).ok()?.map(|_| c.at);
        }
        let value = edn::value(&mut c, DEPTH_MAX).ok()?;
        if name == "type" && value.as_str().and_then(Type::from_name).is_some() {
            return None;
        }
    }
}

/// Enters the vector or list around all events, if there is one, and returns its closing bracket. A tuple's first
/// element is a process, so a bracket followed by another bracket does not start a tuple.
fn container(c: &mut Cursor<'_>) -> Parse<Option<u8>> {
    let mut inner = c.clone();
    skip_to_form(&mut inner)?;
    let close = match inner.peek() {
        Some(b'[') => b']',
        Some(b'(') => b')',
        _ => return Ok(None),
    };
    inner.at += 1;
    let first = inner.at;
    edn::skip_trivia(&mut inner, DEPTH_MAX)?;
    if matches!(inner.peek(), None | Some(b'[' | b'(' | b'{' | b'#' | b']' | b')')) {
        c.at = first;
        return Ok(Some(close));
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::FileFormat;

    #[test]
    fn the_size_of_chunks_changes_neither_events_nor_errors() {
        let write = "{:process 0, :type :invoke, :f :write, :value 12}\n{:process 0, :type :ok, :f :write, \
            :value 12}\n";
        let events = write.repeat(3)
            + "; [ {\n#_ 123 #a.Op{:process 1\n :type :invoke :f :read} [1 :ok :read \"é}\"]\n";
        for (text, expected) in [
            (events.clone(), Ok(8)),
            (format!("({events}) ; end"), Ok(8)),
            (format!("{{:name \"a\"\n :history [{events}] :nodes [1]}}"), Ok(8)),
            (format!("[{events}"), Err(10)),
            (format!("[{events}]\n 1"), Err(11)),
            (format!("{events} {{:type :no}} {events}"), Err(10)),
            (format!("{events} [5 :invoke :read]\n [5 :invoke :read]"), Err(11)),
        ] {
            let read = |chunk| {
                let mut loader = Loader::new(FileFormat::Edn, &Default::default());
                in_chunks(text.as_bytes(), chunk, "h", &mut loader).map_err(|e| (e.line, e.to_string()))?;
                Ok::<Vec<_>, (usize, String)>(loader.history.iter().map(|event| event.to_op()).collect())
            };
            let whole = read(CHUNK_BYTES);
            assert_eq!(whole.as_ref().map(Vec::len).map_err(|error| error.0), expected, "{text}");
            for chunk in 1..=text.len() {
                assert_eq!(read(chunk), whole, "chunks of {chunk} of {text}");
            }
        }
    }
}
