//! Errors in reading a history, with their position in the file.

use std::borrow::Cow;
use std::fmt;

/// Why a history could not be read, and where.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadError {
    /// Name of the file, as the caller gave it.
    pub file: String,
    /// The line, from 1. For a compressed file, this is the line in the decompressed text.
    pub line: usize,
    /// Column, from 1, in characters.
    pub column: usize,
    /// The expected text.
    pub expected: String,
    /// The text that was found.
    pub got: String,
}

impl fmt::Display for ReadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ReadError { file, line, column, expected, got } = self;
        write!(f, "{file}:{line}:{column}: expected {expected}, got {got}")
    }
}

impl std::error::Error for ReadError {}

/// A parse error with a byte offset. It becomes a [`ReadError`] once the line and column are computed.
#[derive(Debug)]
pub(crate) struct ParseError {
    /// Byte offset into the text under the cursor.
    pub(crate) at: usize,
    pub(crate) expected: Cow<'static, str>,
    pub(crate) got: String,
    /// Whether the text ended where more was expected, as in a truncated line.
    pub(crate) at_end: bool,
}

/// The result of a parser. The error is boxed to keep the result small, because hot paths return it by value.
pub(crate) type Parse<T> = Result<T, Box<ParseError>>;

impl ParseError {
    pub(crate) fn new(
        at: usize,
        expected: impl Into<Cow<'static, str>>,
        got: impl Into<String>,
    ) -> Box<ParseError> {
        Box::new(ParseError { at, expected: expected.into(), got: got.into(), at_end: false })
    }

    /// Converts to a [`ReadError`]. The offset refers to `text`, which starts at line `first_line` of `file`.
    pub(crate) fn locate(self, file: &str, text: &[u8], first_line: usize) -> ReadError {
        let before = &text[..self.at.min(text.len())];
        let line_start = before.iter().rposition(|&b| b == b'\n').map_or(0, |at| at + 1);
        ReadError {
            file: file.to_owned(),
            line: first_line + count_newlines(before),
            column: 1 + before[line_start..].iter().filter(|&&b| b & 0xC0 != 0x80).count(),
            expected: self.expected.into_owned(),
            got: self.got,
        }
    }
}

/// The error for a source that cannot be read.
pub(crate) fn unreadable(name: &str, error: &std::io::Error) -> ReadError {
    ParseError::new(0, "a readable file", error.to_string()).locate(name, b"", 1)
}

/// Computes line numbers incrementally, for offsets in ascending order.
#[derive(Debug)]
pub(crate) struct LineCounter {
    line: usize,
    counted: usize,
}

impl LineCounter {
    pub(crate) fn new() -> LineCounter {
        LineCounter { line: 1, counted: 0 }
    }

    pub(crate) fn line(&mut self, text: &[u8], at: usize) -> usize {
        self.line += count_newlines(&text[self.counted..at]);
        self.counted = at;
        self.line
    }

    /// Moves to `at`, which is known to be this many lines further.
    pub(crate) fn skip(&mut self, lines: usize, at: usize) {
        (self.line, self.counted) = (self.line + lines, at);
    }
}

fn count_newlines(text: &[u8]) -> usize {
    // For texts about one line long, iterating over the matches is faster than memchr's `count`.
    memchr::memchr_iter(b'\n', text).fold(0, |lines, _| lines + 1)
}
