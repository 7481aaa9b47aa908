//! Reads the history of a run one event at a time, without keeping it.

use std::borrow::Cow;
use std::fs::File;
use std::ops::ControlFlow;
use std::path::Path;

use super::fields::Stamp;
use super::formats::json_op;
use super::formats::jsonl::HEADER;
use super::frames::Frames;
use super::lines::{Lines, end_of_line, is_blank, read_lines};
use super::loader::Loader;
use super::shape::Shapes;
use crate::syntax::cursor::Cursor;
use crate::syntax::error::{Parse, ParseError, ReadError, unreadable};
use crate::syntax::plain::Language;
use crate::{FileFormat, OpRef, Process};

/// Receives the index of an event in its file, and the event.
type Visitor<'a> = &'a mut dyn FnMut(usize, OpRef<'_>) -> ControlFlow<()>;

/// Visits the events of a file in the layout of [`JsonlWriter`](crate::JsonlWriter), until `visit` breaks. An
/// incomplete last event is skipped. Events with equal labels have the same [`OpRef::label`], in every pass.
///
/// Returns the nonstandard names among the fields of these events, and whether the last event is incomplete.
///
/// # Errors
/// If the file cannot be read, or a line is not such an event.
pub fn visit_events(path: &Path, visit: Visitor<'_>) -> Result<(Vec<String>, bool), ReadError> {
    let name = path.display().to_string();
    let mut frames = File::open(path).and_then(Frames::new).map_err(|error| unreadable(&name, &error))?;
    let loader = Loader::new(FileFormat::Jsonl, &Default::default());
    let shapes = Shapes::new(Language::Json);
    let mut events = Events { loader, shapes, visit, index: 0, has_key_fields: None, is_stopped: false };
    match read_lines(std::io::BufReader::with_capacity(1 << 17, &mut frames), &name, &mut events) {
        Err(error) if !events.is_stopped => Err(error),
        _ => Ok((events.loader.synonyms.names(), events.loader.torn || frames.torn())),
    }
}

struct Events<'a> {
    /// Its history holds only the current event.
    loader: Loader,
    shapes: Shapes,
    visit: Visitor<'a>,
    index: usize,
    /// Whether the first event of a client has a separate key field.
    has_key_fields: Option<bool>,
    is_stopped: bool,
}

impl Lines for Events<'_> {
    fn line(&mut self, c: &mut Cursor<'_>, line: usize) -> Parse<()> {
        if is_blank(c) {
            return Ok(());
        }
        if self.index == 0 && c.rest().starts_with(HEADER) {
            json_op::header(c, &mut self.loader)?;
            return end_of_line(c, "the end of the line after the header");
        }
        let fields = self.shapes.read(c, &mut self.loader, json_op::op)?;
        end_of_line(c, "the end of the line after the operation")?;
        let (Some(Stamp::Number(time_ns)), Some(process), Some(kind), Some(f)) =
            (fields.time, fields.process, fields.kind, &fields.f)
        else {
            return Err(ParseError::new(
                fields.at,
                "an event with a time, a process, a type and an f",
                "another",
            ));
        };
        if process != Process::Nemesis && *self.has_key_fields.get_or_insert(fields.keyed) != fields.keyed {
            return Err(ParseError::new(fields.at, "a key field in all events or in none", "a mix"));
        }
        self.loader.check_index(&fields, line)?;
        let history = &mut self.loader.history;
        let label = history.labels.intern(kind, f, || Cow::Owned(f.to_string()), fields.error.as_deref());
        history.push_record(time_ns, process, label, fields.value);
        self.is_stopped = (self.visit)(self.index, history.get(0)).is_break();
        self.index += 1;
        history.records.clear();
        history.arena.truncate(0);
        // An error is the only way to end `read_lines` early.
        if self.is_stopped { Err(ParseError::new(fields.at, "no more events", "one")) } else { Ok(()) }
    }

    fn loader(&mut self) -> &mut Loader {
        &mut self.loader
    }
}
