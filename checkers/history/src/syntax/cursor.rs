//! A position in the bytes that a parser reads.

use std::borrow::Cow;

use super::error::{Parse, ParseError};

/// Deeper nesting is an error. No real value comes close, and code that uses a value may recurse.
pub(crate) const DEPTH_MAX: usize = 512;

/// Longest piece of input that an error message quotes, in characters.
const SNIPPET_MAX: usize = 40;

/// A position in a text, with the basic operations that every parser in this crate needs.
#[derive(Clone, Debug)]
pub(crate) struct Cursor<'a> {
    pub(crate) text: &'a [u8],
    pub(crate) at: usize,
    /// A newline ends the record: it is not white space.
    pub(crate) one_line: bool,
}

impl<'a> Cursor<'a> {
    pub(crate) fn new(text: &'a [u8]) -> Cursor<'a> {
        Cursor { text, at: 0, one_line: false }
    }

    #[inline]
    pub(crate) fn peek(&self) -> Option<u8> {
        self.text.get(self.at).copied()
    }

    /// The rest of the text.
    pub(crate) fn rest(&self) -> &'a [u8] {
        &self.text[self.at..]
    }

    #[inline]
    pub(crate) fn eat(&mut self, byte: u8) -> bool {
        let found = self.peek() == Some(byte);
        self.at += usize::from(found);
        found
    }

    #[inline]
    pub(crate) fn expect(&mut self, byte: u8, expected: &'static str) -> Parse<()> {
        if self.eat(byte) { Ok(()) } else { Err(self.misread(expected)) }
    }

    /// Consumes `word`, or fails at the first byte that differs.
    pub(crate) fn literal(&mut self, word: &'static str) -> Parse<()> {
        for &byte in word.as_bytes() {
            if !self.eat(byte) {
                return Err(self.misread(word));
            }
        }
        Ok(())
    }

    /// Skips JSON white space.
    #[inline]
    pub(crate) fn skip_space(&mut self) {
        while let Some(b' ' | b'\t' | b'\r' | b'\n') = self.peek() {
            if self.one_line && self.peek() == Some(b'\n') {
                return;
            }
            self.at += 1;
        }
    }

    pub(crate) fn skip_digits(&mut self) -> usize {
        let start = self.at;
        while self.peek().is_some_and(|b| b.is_ascii_digit()) {
            self.at += 1;
        }
        self.at - start
    }

    /// The error for not finding `expected` at the cursor.
    #[cold]
    pub(crate) fn misread(&self, expected: impl Into<Cow<'static, str>>) -> Box<ParseError> {
        let mut misread = ParseError::new(self.at, expected, self.describe(self.at));
        misread.at_end = self.at >= self.text.len();
        misread
    }

    /// The error for finding the token from `start` to the cursor instead of `expected`.
    #[cold]
    pub(crate) fn misread_since(
        &self,
        start: usize,
        expected: impl Into<Cow<'static, str>>,
    ) -> Box<ParseError> {
        let got = if start < self.at { quote(&self.text[start..self.at]) } else { self.describe(start) };
        ParseError::new(start, expected, got)
    }

    /// Describes the token at `at` for an error message.
    fn describe(&self, at: usize) -> String {
        let rest = &self.text[at.min(self.text.len())..];
        match rest.first() {
            None if self.one_line => "the end of the line".into(),
            None => "the end of the file".into(),
            Some(b'\n') => "the end of the line".into(),
            Some(b'"') => {
                let end = rest[1..].iter().position(|b| b"\"\n".contains(b)).map_or(rest.len(), |n| n + 2);
                quote(&rest[..end])
            }
            Some(_) => {
                let end = rest.iter().position(|b| b" \t\r\n,:[]{}()\"".contains(b)).unwrap_or(rest.len());
                quote(&rest[..end.max(1)])
            }
        }
    }
}

/// Quotes input for an error message: truncated, and with control characters escaped.
fn quote(token: &[u8]) -> String {
    let text = String::from_utf8_lossy(&token[..token.len().min(4 * SNIPPET_MAX)]);
    let mut out = String::new();
    for (n, c) in text.trim_end().chars().enumerate() {
        if n == SNIPPET_MAX {
            out.push('…');
            break;
        }
        if c.is_control() { out.extend(c.escape_default()) } else { out.push(c) }
    }
    if token.first().is_some_and(|b| b"\"[{(:".contains(b)) && token.len() > 1 {
        out
    } else {
        format!("`{out}`")
    }
}

pub(crate) fn contains(text: &[u8], part: &str) -> bool {
    text.windows(part.len()).any(|w| w == part.as_bytes())
}
