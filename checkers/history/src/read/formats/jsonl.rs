//! JSON lines.

use serde_json::Value;

use super::json_op;
use crate::read::lines::{Lines, end_of_line, is_blank};
use crate::read::loader::Loader;
use crate::read::shape::Shapes;
use crate::syntax::cursor::{Cursor, DEPTH_MAX};
use crate::syntax::error::Parse;
use crate::syntax::json;
use crate::syntax::plain::Language;

/// How a first line begins that tells of the whole history: `{"history":{"real_time":false,"object":"queue"}}`.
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
            header(c, self.loader)?;
        } else {
            let fields = self.shapes.read(c, self.loader, json_op::op)?;
            self.loader.push(&fields, line)?;
        }
        end_of_line(c, "the end of the line after the operation")
    }

    fn loader(&mut self) -> &mut Loader {
        self.loader
    }
}

fn header(c: &mut Cursor<'_>, loader: &mut Loader) -> Parse<()> {
    let start = c.at;
    let header = json::value(c, DEPTH_MAX)?;
    let wrong = || {
        c.misread_since(
            start,
            "{\"history\":{\"real_time\":BOOLEAN,\"object\":STRING,\"keyed\":BOOLEAN,\
             \"initial\":VALUE,\"run\":{\"workload\":STRING}}}",
        )
    };
    for (key, value) in header["history"].as_object().ok_or_else(wrong)? {
        match (key.as_str(), value) {
            ("real_time", Value::Bool(known)) => loader.history.set_real_time(*known),
            ("keyed", Value::Bool(keyed)) => loader.history.set_keyed(*keyed),
            ("excerpt", Value::Bool(is_excerpt)) => loader.history.about.is_excerpt = *is_excerpt,
            ("object", Value::String(object)) => loader.history.set_object(object.as_str()),
            ("initial", initial) => loader.history.set_initial(initial.clone()),
            ("run", run) => {
                loader.history.about.origin = serde_json::from_value(run.clone()).map_err(|_| wrong())?;
            }
            _ => return Err(wrong()),
        }
    }
    Ok(())
}
