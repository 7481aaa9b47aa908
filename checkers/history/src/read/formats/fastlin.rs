//! fastlin's format: a header with the type of the single object (`# queue`), then one `METHOD VALUE START END` per
//! line. All operations completed. A method that found the object empty returns -1, which is read as null.
//!
//! At equal times a completion sorts before an invocation, as in fastlin: an operation precedes one that starts when it
//! ends. An operation of zero duration goes between the two.

use std::borrow::Cow;

use crate::read::lines::{Lines, end_of_line, is_blank};
use crate::read::loader::Loader;
use crate::read::sessions::Integer;
use crate::read::spans;
use crate::store::value::PackedValue;
use crate::syntax::cursor::Cursor;
use crate::syntax::error::{Parse, ParseError};
use crate::{EVENTS_MAX, Process, Type};

/// The methods for which the `VALUE` column is the argument.
const GIVEN: [&str; 8] =
    ["push", "enq", "insert", "remove", "push_front", "push_back", "contains_true", "contains_false"];

/// The methods for which the `VALUE` column is the result.
const TAKEN: [&str; 8] = ["pop", "peek", "deq", "poll", "pop_front", "pop_back", "peek_front", "peek_back"];

/// The object types that a header may name.
pub(crate) const OBJECTS: [&str; 5] = ["stack", "queue", "priorityqueue", "set", "deque"];

pub(crate) struct Fastlin<'l> {
    loader: &'l mut Loader,
    rows: Vec<Row>,
}

struct Row {
    /// An index into `GIVEN` followed by `TAKEN`.
    method: usize,
    value: PackedValue,
    start: u64,
    end: u64,
}

impl<'l> Fastlin<'l> {
    pub(crate) fn new(loader: &'l mut Loader) -> Fastlin<'l> {
        Fastlin { loader, rows: Vec::new() }
    }

    /// Sorts the events. Each operation gets a separate client, because the file does not name clients.
    pub(crate) fn finish(&mut self) {
        let history = &mut self.loader.history;
        history.records.reserve_exact(2 * self.rows.len());
        // For each method, the labels of a completion and of an invocation.
        let mut labels = [[None; 2]; GIVEN.len() + TAKEN.len()];
        let rows = &self.rows;
        for (time_ns, n, invokes) in spans::events(rows.len(), |n| (rows[n].start, rows[n].end)) {
            let Row { method, value, .. } = rows[n as usize];
            let label = *labels[method][usize::from(invokes)].get_or_insert_with(|| {
                let f = *GIVEN.iter().chain(&TAKEN).nth(method).expect("a row has a known method");
                history.labels.intern(
                    if invokes { Type::Invoke } else { Type::Ok },
                    f,
                    || Cow::Borrowed(f),
                    None,
                )
            });
            let value = if invokes && method >= GIVEN.len() { PackedValue::NULL } else { value };
            history.push_record(time_ns, Process::Client(n), label, value);
        }
    }

    fn row(&mut self, c: &mut Cursor<'_>) -> Parse<()> {
        let start = c.at;
        let name = c.rest().split(|&b| !b.is_ascii_alphanumeric() && b != b'_').next().unwrap_or_default();
        c.at += name.len();
        let is_named = |method: &&str| method.as_bytes() == name;
        let taken = || Some(GIVEN.len() + TAKEN.iter().position(is_named)?);
        let method = GIVEN.iter().position(is_named).or_else(taken);
        let method = method.ok_or_else(|| {
            c.misread_since(start, format!("a method: {}, {}", GIVEN.join(", "), TAKEN.join(", ")))
        })?;
        c.skip_space();
        let value = Integer::read(c, "a value: an integer")?;
        c.skip_space();
        let from = time(c, "the time of its start: an integer from 0")?;
        c.skip_space();
        let at = c.at;
        let to = time(c, "the time of its end: an integer from 0")?;
        if to < from {
            return Err(c.misread_since(at, format!("an end no earlier than the start at {from}")));
        }
        if self.rows.len() >= EVENTS_MAX / 2 {
            return Err(ParseError::new(start, format!("at most {EVENTS_MAX} events"), "one more"));
        }
        let empty = method >= GIVEN.len() && value == Integer::from(-1i64);
        let value = match value.unsigned().and_then(PackedValue::of_natural) {
            Some(packed) => packed,
            None if empty => PackedValue::NULL,
            None => self.loader.history.arena.encode(&value.to_value()),
        };
        self.rows.push(Row { method, value, start: from, end: to });
        Ok(())
    }
}

#[inline(always)]
fn time(c: &mut Cursor<'_>, expected: &'static str) -> Parse<u64> {
    let start = c.at;
    Integer::read(c, expected)?.unsigned().ok_or_else(|| c.misread_since(start, expected))
}

/// Parses a header and returns its object type, leaving the cursor after it.
pub(crate) fn header<'a>(c: &mut Cursor<'a>) -> Option<&'a str> {
    c.eat(b'#').then_some(())?;
    c.skip_space();
    let start = c.at;
    while c.peek().is_some_and(|b| b.is_ascii_lowercase()) {
        c.at += 1;
    }
    let name = str::from_utf8(&c.text[start..c.at]).ok()?;
    c.skip_space();
    (OBJECTS.contains(&name) && matches!(c.peek(), None | Some(b'\n'))).then_some(name)
}

impl Lines for Fastlin<'_> {
    fn line(&mut self, c: &mut Cursor<'_>, _line: usize) -> Parse<()> {
        if is_blank(c) {
            return Ok(());
        }
        if c.peek() != Some(b'#') {
            self.row(c)?;
            return end_of_line(c, "the end of the line");
        }
        let named = header(c);
        match named {
            Some(object) if self.loader.history.object().is_none() => self.loader.history.set_object(object),
            None if self.loader.history.object().is_none() => {
                return Err(c.misread(format!("# and a type: {}", OBJECTS.join(", "))));
            }
            // Any later line that starts with `#` is a comment.
            _ => {
                while !matches!(c.peek(), None | Some(b'\n')) {
                    c.at += 1;
                }
            }
        }
        Ok(())
    }

    fn loader(&mut self) -> &mut Loader {
        self.loader
    }
}

#[cfg(test)]
mod tests {
    use crate::{FileFormat, read};

    #[test]
    fn rows_become_events_in_the_order_of_their_times() {
        let text = "# queue\nenq 2 0 1\ndeq 2 1 3\n# a comment\npeek -1 1 1\nenq 3 2 3\n";
        let parsed = read(text.as_bytes(), "h.log").unwrap();
        assert_eq!((parsed.file_format(), parsed.history.object()), (FileFormat::Fastlin, Some("queue")));
        assert!(parsed.history.has_real_time());
        let ops: Vec<String> =
            parsed.history.iter().map(|op| format!("{} {}", op.time_ns(), op.to_op())).collect();
        assert_eq!(
            ops,
            [
                "0 0\tinvoke\tenq\t2",
                "1 0\tok\tenq\t2",
                "1 2\tinvoke\tpeek\tnull",
                "1 2\tok\tpeek\tnull",
                "1 1\tinvoke\tdeq\tnull",
                "2 3\tinvoke\tenq\t3",
                "3 1\tok\tdeq\t2",
                "3 3\tok\tenq\t3",
            ]
        );
    }

    #[test]
    fn errors_name_the_place() {
        let message = |text: &str| read(text.as_bytes(), "h").unwrap_err().to_string();
        assert_eq!(
            message("# set\ninsert 1 5 4\n"),
            "h:2:12: expected an end no earlier than the start at 5, got `4`"
        );
        assert!(message("# set\nadd 1 5 4\n").starts_with("h:2:1: expected a method: push, enq"));
        assert!(message("# set\ninsert 1 -5 4\n").starts_with("h:2:10: expected the time of its start"));
    }
}
