//! JSON lines.

use super::json_op;
use crate::read::lines::{Lines, end_of_line, is_blank};
use crate::read::loader::Loader;
use crate::read::shape::Shapes;
use crate::syntax::cursor::Cursor;
use crate::syntax::error::Parse;
use crate::syntax::plain::Language;

/// The prefix of the optional header line, such as `{"history":{"real_time":false,"object":"queue"}}`.
pub(crate) const HEADER: &[u8] = b"{\"history\":";

pub(crate) struct JsonLines<'l> {
    loader: &'l mut Loader,
    shapes: Shapes,
}

impl JsonLines<'_> {
    pub(crate) fn new(loader: &mut Loader) -> JsonLines<'_> {
        JsonLines { loader, shapes: Shapes::new(Language::Json) }
    }
}

impl Lines for JsonLines<'_> {
    fn line(&mut self, c: &mut Cursor<'_>, line: usize) -> Parse<()> {
        if is_blank(c) {
            return Ok(());
        }
        if self.loader.history.is_empty() && c.rest().starts_with(HEADER) {
            json_op::header(c, self.loader)?;
        } else {
            let fields = self.shapes.read(c, self.loader, json_op::op)?;
            self.loader.push(&fields, line)?;
        }
        end_of_line(c, "the end of the line after the operation")
    }

    fn take_parsed(&mut self, c: &mut Cursor<'_>, line: usize) -> usize {
        self.loader.push_parsed(c, line)
    }

    fn loader(&mut self) -> &mut Loader {
        self.loader
    }
}
