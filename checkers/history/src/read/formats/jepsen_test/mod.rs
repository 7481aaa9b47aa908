//! Reads the history stored in Jepsen's `test.jepsen`.
//!
//! The test is a map, in one block or several. Its `history` refers to a block with the operations: a list, a stream,
//! or a vector of such blocks. Any data that Jepsen was still writing when it stopped follows the index.
//!
//! In an error, the line is the number of the operation (its line in `history.edn`), and the column is the byte offset
//! in the file.

use std::ops::Range;

use serde_json::Value;

use super::jepsen_blocks::{Block, Blocks, Kind, u32_at, u64_at};
use crate::read::fields::{Field, Fields};
use crate::read::loader::Loader;
use crate::read::synonyms::Synonyms;
use crate::syntax::cursor::Cursor;
use crate::syntax::error::{Parse, ParseError, ReadError};
use crate::syntax::fressian::{Fressian, NEW_STRUCT};
use crate::syntax::fressian_tags;

/// Reads the history of a whole file.
pub(crate) fn read(file: &[u8], name: &str, loader: &mut Loader) -> Result<(), ReadError> {
    let mut reader = Reader { file, name, loader, ops: 0 };
    reader.history().map_err(|misread| reader.locate(*misread))
}

struct Reader<'a> {
    file: &'a [u8],
    name: &'a str,
    loader: &'a mut Loader,
    /// How many operations were read.
    ops: usize,
}

impl<'a> Reader<'a> {
    fn history(&mut self) -> Parse<()> {
        let mut blocks = Blocks::open(self.file)?;
        let unfinished = blocks.unfinished();
        let stored = self.stored_history(&mut blocks)?;
        if let Some(number) = stored {
            self.blocks(&mut blocks, number)?;
        }
        let before = self.ops;
        if let Some(data) = unfinished {
            self.unfinished(data)?;
        }
        if stored.is_none() && self.ops == 0 && !self.loader.torn {
            let got = "one that ended before it stored any (try jepsen.log)";
            return Err(ParseError::new(0, "a test with a history", got));
        }
        if (blocks.cut || self.ops > before) && !self.loader.torn {
            let events = self.ops;
            self.loader.warnings.push(format!(
                "the file ends early, as after a crash: the {events} events in it were read, later ones may be missing"
            ));
        }
        Ok(())
    }

    /// The number of the block that holds the test's history.
    fn stored_history(&self, blocks: &mut Blocks<'_>) -> Parse<Option<u32>> {
        let mut number = blocks.root;
        while number != 0 {
            let Block { kind, mut data } = blocks.take(number)?;
            number = match kind {
                Kind::Fressian => 0,
                Kind::PartialMap if data.len() > 4 => {
                    data.start += 4;
                    u32_at(self.file, data.start - 4).unwrap_or(0)
                }
                _ => return Err(ParseError::new(data.start, "a block with a map", format!("{kind:?}"))),
            };
            let test = self.values(data).value()?;
            if let Some(history) = test.get("history") {
                return Ok(fressian_tags::block(history));
            }
        }
        Ok(None)
    }

    fn values(&self, data: Range<usize>) -> Fressian<'a> {
        Fressian::new(&self.file[..data.end], data.start)
    }

    /// Reads the operations of a block and of the blocks that it refers to.
    fn blocks(&mut self, blocks: &mut Blocks<'_>, number: u32) -> Parse<()> {
        let (mut numbers, mut count) = (vec![number], None);
        while let Some(number) = numbers.pop() {
            let Block { kind, data } = blocks.take(number)?;
            match kind {
                Kind::Fressian => self.list(data)?,
                Kind::Stream => self.stream(data)?,
                Kind::BigVector => {
                    let data = &self.file[data];
                    count = count.or(u64_at(data, 0));
                    let chunks = data.get(8..).unwrap_or_default().as_chunks::<12>().0;
                    numbers.extend(chunks.iter().rev().filter_map(|chunk| u32_at(chunk, 8)));
                }
                _ => return Err(ParseError::new(data.start, "a block with operations", format!("{kind:?}"))),
            }
        }
        match count.filter(|&count| count != self.ops as u64) {
            Some(count) => {
                Err(ParseError::new(0, format!("a history of {count} events"), self.ops.to_string()))
            }
            None => Ok(()),
        }
    }

    fn list(&mut self, data: Range<usize>) -> Parse<()> {
        let at = data.start;
        let mut values = self.values(data);
        if let Some(len) = values.enter_list()? {
            return (0..len).try_for_each(|_| self.next(&mut values));
        }
        match values.value()? {
            Value::Null => Ok(()),
            Value::Array(ops) => ops.into_iter().try_for_each(|op| {
                let fields = fields(op, at, self.loader)?;
                self.push(&fields)
            }),
            _ => Err(ParseError::new(at, "a list of operations", "another value")),
        }
    }

    fn stream(&mut self, data: Range<usize>) -> Parse<()> {
        let mut values = self.values(data);
        while values.peek().is_some() {
            self.next(&mut values)?;
        }
        Ok(())
    }

    /// Reads all complete operations if the data belong to a history, as opposed to a test or results, which are maps.
    fn unfinished(&mut self, data: Range<usize>) -> Parse<()> {
        let mut values = self.values(data);
        let is_history = values.peek() == Some(NEW_STRUCT) || matches!(values.enter_list(), Ok(Some(_)));
        while is_history && values.peek().is_some() {
            match event(&mut values, self.loader) {
                Ok(fields) => self.push(&fields)?,
                Err(misread) => {
                    self.loader.torn = true;
                    self.loader.torn_at = Some(self.locate(*misread));
                    break;
                }
            }
        }
        Ok(())
    }

    fn next(&mut self, values: &mut Fressian<'_>) -> Parse<()> {
        let fields = event(values, self.loader)?;
        self.push(&fields)
    }

    fn push(&mut self, fields: &Fields<'_>) -> Parse<()> {
        self.loader.push(fields, self.ops + 1)?;
        self.ops += 1;
        Ok(())
    }

    fn locate(&self, misread: ParseError) -> ReadError {
        let column = misread.at + 1;
        ReadError { column, ..misread.locate(self.name, b"", self.ops + 1) }
    }
}

/// The next value as an event.
fn event(values: &mut Fressian<'_>, loader: &mut Loader) -> Parse<Fields<'static>> {
    let at = values.at;
    let op = values.value()?;
    match values.unknown.take() {
        Some(unknown) => Err(unknown),
        None => fields(op, at, loader),
    }
}

fn fields(op: Value, at: usize, loader: &mut Loader) -> Parse<Fields<'static>> {
    let Value::Object(op) = op else {
        return Err(ParseError::new(at, "an operation: a map", "another value"));
    };
    let mut fields = Fields::new(at);
    let (mut key, mut value) = (None, Value::Null);
    let (mut named, mut synonyms) = (0, Synonyms::default());
    loader.begin_event();
    for (name, found) in op {
        let field = loader.field(&name);
        named |= field.map_or(0, Field::bit);
        match field {
            None => synonyms.note(&name, found),
            Some(Field::Value) => value = found,
            Some(Field::Key) => key = Some(found),
            Some(field) => fields.set(field, found.clone()).map_err(|holds| {
                let text = found.to_string();
                let c = Cursor { text: text.as_bytes(), at: text.len(), one_line: true };
                let mut misread = c.misread_since(0, loader.wrong(field.name(), holds));
                misread.at = at;
                misread
            })?,
        }
    }
    loader.set_value(&mut fields, (key, value), named, synonyms);
    Ok(fields)
}

#[cfg(test)]
mod tests;
