//! Scans the steps of a transaction without building JSON values.

use super::raw::{Raw, item_to, string_end};
use crate::syntax::json::small_integer;

/// The kind of a micro-operation in a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Does {
    Read,
    Write,
    Append,
}

impl Does {
    /// Parses the name of a micro-operation. An EDN keyword may still have its colon.
    #[inline]
    pub fn of(name: &[u8]) -> Option<Does> {
        match name.strip_prefix(b":").unwrap_or(name) {
            b"r" | b"read" | b"get" => Some(Does::Read),
            b"w" | b"write" | b"put" => Some(Does::Write),
            b"append" => Some(Does::Append),
            _ => None,
        }
    }
}

impl Raw<'_> {
    /// Whether this is a list of micro-operations on registers or lists, such as `[["r", 1, null]]`. An operation with
    /// such a value is a transaction, whatever its function is called.
    #[inline]
    pub fn is_transaction(self) -> bool {
        matches!(self, Raw::Text([b'[', b'[', b'"', ..])) && self.holds_mops()
    }

    fn holds_mops(self) -> bool {
        let mop = |mop: Raw<'_>| matches!(mop, Raw::Text(text) if Scan::new(text).begin_mop().is_some());
        self.items().is_some_and(|mut items| items.all(mop))
    }
}

/// A single-pass scanner over the JSON text of a [`Raw`] value, which can enter and leave arrays.
#[derive(Clone, Debug)]
pub struct Scan<'a> {
    rest: &'a [u8],
}

impl<'a> Scan<'a> {
    /// Creates a scanner at the start of a JSON text, as held by [`Raw::Text`].
    pub fn new(text: &'a [u8]) -> Scan<'a> {
        Scan { rest: text }
    }

    /// Steps over this byte if it is the next.
    #[inline]
    pub fn eat(&mut self, byte: u8) -> bool {
        match self.rest {
            [first, rest @ ..] if *first == byte => {
                self.rest = rest;
                true
            }
            _ => false,
        }
    }

    /// Steps over this text if it comes next.
    #[inline]
    pub fn eat_text(&mut self, text: &[u8]) -> bool {
        let rest = self.rest.strip_prefix(text);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    /// Applies `of` to the next value, of any type. Returns `None` at a closing bracket and at the end. Faster than
    /// [`item`](Scan::item).
    #[inline]
    pub fn item_to<R>(&mut self, of: impl FnOnce(Raw<'a>) -> R) -> Option<R> {
        let (result, rest) = item_to(self.rest, of)?;
        self.rest = rest;
        Some(result)
    }

    /// Consumes the next value, of any type. Returns `None` at a closing bracket and at the end.
    pub fn item(&mut self) -> Option<Raw<'a>> {
        self.item_to(|item| item)
    }

    /// Steps over the beginning of a micro-operation, up to its key.
    #[inline]
    pub fn begin_mop(&mut self) -> Option<Does> {
        /// The length of the longest micro-operation name, including its closing quote.
        const NAME_MAX: usize = 8;
        let rest = self.rest.strip_prefix(b"[\"")?;
        let end = rest.iter().take(NAME_MAX).position(|&byte| byte == b'"')?;
        let does = Does::of(&rest[..end])?;
        self.rest = rest[end..].strip_prefix(b"\",")?;
        Some(does)
    }

    /// Consumes a read or a write of a register if its key and its value are small integers, and the byte after it.
    /// Returns whether it is a write, the key, the value, and that byte.
    #[inline(always)]
    pub fn integer_mop(&mut self) -> Option<(bool, i64, i64, u8)> {
        let [b'[', b'"', f @ (b'r' | b'w'), b'"', b',', rest @ ..] = self.rest else { return None };
        let (key, len) = small_integer(rest)?;
        let [b',', rest @ ..] = &rest[len..] else { return None };
        let (value, len) = small_integer(rest)?;
        let [b']', after, rest @ ..] = &rest[len..] else { return None };
        self.rest = rest;
        Some((*f == b'w', key, value, *after))
    }

    /// Consumes the name of an object entry and its colon. A name that spells an integer is returned as an integer, as
    /// in [`Raw::entries`].
    #[inline]
    pub fn name(&mut self) -> Option<Raw<'a>> {
        if self.rest.first() != Some(&b'"') {
            return None;
        }
        let (name, rest) = self.rest.split_at_checked(string_end(self.rest, 0) + 1)?;
        self.rest = rest.strip_prefix(b":")?;
        Some(Raw::Text(name).unquoted())
    }

    /// Whether nothing is left.
    pub fn is_done(&self) -> bool {
        self.rest.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arrays_are_walked_in_one_pass() {
        let mut scan = Scan::new(br#"[["w",-7,[1,{"a]":2}]],[]]"#);
        assert!(scan.eat(b'[') && scan.eat(b'[') && !scan.eat(b'['));
        assert_eq!(scan.item().and_then(Raw::plain_str), Some("w"));
        assert!(scan.eat(b','));
        assert_eq!(scan.item(), Some(Raw::Int(-7)));
        assert!(scan.eat(b','));
        assert_eq!(scan.item(), Some(Raw::Text(br#"[1,{"a]":2}]"#)));
        assert!(scan.item().is_none() && scan.eat(b']') && scan.eat(b',') && scan.eat(b'['));
        assert!(scan.eat(b']') && scan.eat(b']') && scan.is_done() && scan.item().is_none());
    }

    #[test]
    fn the_scanner_reads_the_names_of_object_entries() {
        let mut scan = Scan::new(br#"{"a\":":1,"-7":[]}"#);
        assert!(scan.name().is_none() && scan.eat(b'{'));
        assert_eq!(scan.name(), Some(Raw::Text(br#""a\":""#)));
        assert_eq!(scan.item(), Some(Raw::Int(1)));
        assert!(scan.eat(b','));
        assert_eq!(scan.name(), Some(Raw::Int(-7)));
        assert!(scan.item().is_some() && scan.name().is_none());
        assert!(Scan::new(b"\"open").name().is_none());
    }
}
