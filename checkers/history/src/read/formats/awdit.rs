//! AWDIT's test format: lines of `w KEY VALUE` and `r KEY VALUE`. A line of dashes ends a transaction, and a line of
//! equals signs ends a session. AWDIT's generator adds a last session that writes 0 to every key. No transaction
//! aborts.

use crate::read::lines::{Lines, end_of_line, is_blank};
use crate::read::loader::Loader;
use crate::read::sessions::{Integer, Sessions, Txn};
use crate::syntax::cursor::Cursor;
use crate::syntax::error::{Parse, ParseError};
use crate::syntax::json::leading_digits;

pub(crate) struct AwditTest<'l> {
    sessions: Sessions<'l>,
    txn: Txn,
    session: u32,
    /// Whether the current session has a transaction yet.
    begun: bool,
}

impl<'l> AwditTest<'l> {
    pub(crate) fn new(loader: &'l mut Loader) -> AwditTest<'l> {
        AwditTest { sessions: Sessions::new(loader), txn: Txn::default(), session: 0, begun: false }
    }

    /// Ends the last transaction.
    pub(crate) fn finish(&mut self) -> Parse<()> {
        self.end_txn(0)?;
        self.sessions.finish();
        Ok(())
    }

    fn end_txn(&mut self, at: usize) -> Parse<()> {
        self.begun |= !self.txn.is_empty();
        self.sessions.push(self.session, &mut self.txn, true, at)
    }

    /// Reads a line of the usual form: single spaces, numbers of at most 8 digits, and a value other than 0.
    #[inline]
    fn plain_step(&mut self, c: &mut Cursor<'_>) -> Option<()> {
        let line: &[u8; 20] = c.rest().first_chunk()?;
        let digits = |at: usize| line[at..].first_chunk().map(|bytes| leading_digits(*bytes));
        let (key, key_len) = digits(2)?;
        let (value, value_len) = digits(3 + key_len)?;
        let end = 3 + key_len + value_len;
        let has_separators = [line[1], line[2 + key_len], line[end]] == *b"  \n";
        (matches!(line[0], b'r' | b'w') && has_separators && key_len > 0 && value != 0).then_some(())?;
        self.txn.add(line[0] == b'w', key.into(), Some(value.into()))?;
        c.at += end;
        Some(())
    }

    fn end_session(&mut self, at: usize) -> Parse<()> {
        self.end_txn(at)?;
        self.session += u32::from(std::mem::take(&mut self.begun));
        if self.session == u32::MAX {
            return Err(ParseError::new(at, "at most 4294967294 sessions", "one more"));
        }
        Ok(())
    }
}

impl Lines for AwditTest<'_> {
    fn line(&mut self, c: &mut Cursor<'_>, _line: usize) -> Parse<()> {
        if self.plain_step(c).is_some() || is_blank(c) {
            return Ok(());
        }
        let at = c.at;
        match c.peek() {
            Some(b'-') => {
                while c.eat(b'-') {}
                self.end_txn(at)?;
            }
            Some(b'=') => {
                while c.eat(b'=') {}
                self.end_session(at)?;
            }
            Some(f @ (b'r' | b'w')) => {
                c.at += 1;
                gap(c)?;
                let key = Integer::read(c, "a key: an integer")?;
                gap(c)?;
                let value = Integer::read(c, "a value: an integer")?;
                self.sessions.mop(&mut self.txn, f == b'w', key, value);
            }
            _ => return Err(c.misread("\"r KEY VALUE\", \"w KEY VALUE\", dashes or equals signs")),
        }
        end_of_line(c, "the end of the line")
    }

    fn loader(&mut self) -> &mut Loader {
        self.sessions.loader
    }
}

fn gap(c: &mut Cursor<'_>) -> Parse<()> {
    let start = c.at;
    c.skip_space();
    if c.at > start { Ok(()) } else { Err(c.misread("a space")) }
}

#[cfg(test)]
mod tests {
    use crate::{FileFormat, read};

    #[test]
    fn usual_lines_are_read_like_those_with_more_spaces() {
        let numbers =
            ["0", "7", "-7", "007", "99999999999999999", "-99999999999999999", "18446744073709551615"];
        let steps =
            numbers.iter().flat_map(|key| numbers.map(|value| format!("r {key} {value}\nw {value} {key}\n")));
        let text = steps.collect::<Vec<_>>().join("---\n");
        let ops = |text: &str| {
            Vec::from_iter(read(text.as_bytes(), "h").unwrap().history.iter().map(|it| it.to_op()))
        };
        assert_eq!(ops(&text), ops(&text.replace(' ', "  ")));
    }

    #[test]
    fn sessions_are_clients_and_an_unwritten_zero_is_the_initial_value() {
        let text = "w 1 5\nr 2 0\n---\nr 1 0\n\n=====\n=====\nw 2 0\n-----\n-----\nr 1 5\n";
        let parsed = read(text.as_bytes(), "h.txt").unwrap();
        assert_eq!(parsed.file_format(), FileFormat::AwditTest);
        assert!(!parsed.history.has_real_time());
        let ops: Vec<String> = parsed.history.iter().map(|op| op.to_op().to_string()).collect();
        assert_eq!(
            ops,
            [
                "0\tinvoke\ttxn\t[[\"w\",1,5],[\"r\",2,null]]",
                "0\tok\ttxn\t[[\"w\",1,5],[\"r\",2,0]]",
                "0\tinvoke\ttxn\t[[\"r\",1,null]]",
                "0\tok\ttxn\t[[\"r\",1,null]]",
                "1\tinvoke\ttxn\t[[\"w\",2,0]]",
                "1\tok\ttxn\t[[\"w\",2,0]]",
                "1\tinvoke\ttxn\t[[\"r\",1,null]]",
                "1\tok\ttxn\t[[\"r\",1,5]]",
            ]
        );
    }
}
