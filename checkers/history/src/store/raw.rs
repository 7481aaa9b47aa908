//! Borrowed views of values in their stored form.

use std::borrow::Cow;

use serde_json::Value;

use crate::syntax::json;

/// A view of a value that avoids building a [`Value`], for checkers that must be fast. Equal values have equal views.
///
/// The fields are aligned to three machine words, so that a copy moves whole words.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(u64)]
pub enum Raw<'a> {
    /// JSON's null.
    Null,
    /// A boolean.
    Bool(bool),
    /// An integer of 64 bits.
    Int(i64),
    /// A pair of nulls or small integers, such as an independent key and its value.
    Pair(Option<i32>, Option<i32>),
    /// The JSON text of anything else, as [`Value`] prints it.
    Text(&'a [u8]),
}

/// An iterator over the items of an array.
#[derive(Clone, Debug)]
pub enum Items<'a> {
    /// A pair, and the index of its next item.
    Pair([Option<i32>; 2], usize),
    /// The remaining JSON text, after the opening bracket or the last comma.
    Text(&'a [u8]),
}

impl<'a> Raw<'a> {
    /// Builds a view from JSON text in the form that [`Value`] prints.
    #[inline]
    pub(crate) fn of_text(text: &'a [u8]) -> Raw<'a> {
        match text {
            [b'"' | b'{', ..] | [b'[', b'[' | b'{' | b'"', ..] => Raw::Text(text),
            _ => Raw::of_short_text(text),
        }
    }

    /// Like `of_text`, for a text that may be an integer or a pair.
    fn of_short_text(text: &'a [u8]) -> Raw<'a> {
        match text {
            b"null" => Raw::Null,
            b"true" => Raw::Bool(true),
            b"false" => Raw::Bool(false),
            [b'-' | b'0'..=b'9', ..] => integer(text).map_or(Raw::Text(text), Raw::Int),
            [b'[', b'-' | b'0'..=b'9' | b'n', ..] => Raw::halves(text).unwrap_or(Raw::Text(text)),
            _ => Raw::Text(text),
        }
    }

    /// Parses this array as a pair of nulls or small integers, if it is one.
    fn halves(text: &'a [u8]) -> Option<Raw<'a>> {
        let mut items = Items::Text(&text[1..]);
        let pair = Raw::Pair(items.next()?.half()?, items.next()?.half()?);
        items.next().is_none().then_some(pair)
    }

    /// The items, if this value is an array.
    #[inline]
    pub fn items(self) -> Option<Items<'a>> {
        match self {
            Raw::Pair(a, b) => Some(Items::Pair([a, b], 0)),
            Raw::Text([b'[', rest @ ..]) => Some(Items::Text(rest)),
            _ => None,
        }
    }

    /// The two items, if this value is an array of length two.
    #[inline(always)]
    pub fn pair(self) -> Option<(Raw<'a>, Raw<'a>)> {
        match self {
            Raw::Pair(a, b) => Some((a.into(), b.into())),
            Raw::Text(_) => self.pair_of_text(),
            _ => None,
        }
    }

    fn pair_of_text(self) -> Option<(Raw<'a>, Raw<'a>)> {
        // Fast path for the most common case: a string key, followed by a string or null.
        if let Raw::Text([b'[', inner @ .., b']']) = self
            && inner.first() == Some(&b'"')
            && let Some((key, [b',', value @ ..])) = inner.split_at_checked(string_end(inner, 0) + 1)
        {
            match value {
                b"null" => return Some((Raw::Text(key), Raw::Null)),
                [b'"', ..] => {
                    return (string_end(value, 0) + 1 == value.len())
                        .then_some((Raw::Text(key), Raw::Text(value)));
                }
                _ => {}
            }
        }
        let mut items = self.items()?;
        let pair = (items.next()?, items.next()?);
        items.next().is_none().then_some(pair)
    }

    /// The entries, if this is an object. A name that spells an integer is returned as an integer, because EDN maps may
    /// have integer keys.
    #[inline]
    pub fn entries(self) -> Option<Entries<'a>> {
        match self {
            Raw::Text([b'{', rest @ ..]) => Some(Entries(Items::Text(rest))),
            _ => None,
        }
    }

    /// The value of the entry `name`, if this value is an object.
    pub fn entry(self, name: &str) -> Option<Raw<'a>> {
        self.entries()?.find(|(key, _)| key.plain_str() == Some(name)).map(|(_, value)| value)
    }

    /// The contents, if this value is a string without escape sequences.
    pub fn plain_str(self) -> Option<&'a str> {
        match self {
            Raw::Text([b'"', text @ .., b'"']) if memchr::memchr(b'\\', text).is_none() => {
                std::str::from_utf8(text).ok()
            }
            _ => None,
        }
    }

    /// The contents, if this value is a string.
    pub fn string(self) -> Option<Cow<'a, str>> {
        match self {
            Raw::Text([b'"', ..]) => match self.plain_str() {
                Some(text) => Some(Cow::Borrowed(text)),
                None => self.to_value().as_str().map(|text| Cow::Owned(text.to_owned())),
            },
            _ => None,
        }
    }

    /// Builds an owned [`Value`].
    pub fn to_value(self) -> Value {
        let half = |half: Option<i32>| half.map_or(Value::Null, Value::from);
        match self {
            Raw::Null => Value::Null,
            Raw::Bool(b) => Value::Bool(b),
            Raw::Int(n) => Value::from(n),
            Raw::Pair(a, b) => Value::Array(vec![half(a), half(b)]),
            Raw::Text(text) => json::trusted(text),
        }
    }

    /// Appends this value to `out` as JSON.
    pub(crate) fn write_json(self, out: &mut Vec<u8>) {
        match self {
            Raw::Text(text) => out.extend_from_slice(text),
            other => serde_json::to_writer(out, &other.to_value()).expect("a Value is always JSON"),
        }
    }

    /// Converts a string that spells an integer to that integer, because JSON object keys are always strings. Any other
    /// value is unchanged.
    pub fn unquoted(self) -> Raw<'a> {
        match self {
            Raw::Text([b'"', text @ .., b'"']) => integer(text).map_or(self, Raw::Int),
            _ => self,
        }
    }

    /// Parses a leading pair of small integers and returns it with its length. After integers, these are the most
    /// common items.
    #[inline(always)]
    pub(crate) fn small_pair(text: &'a [u8]) -> Option<(Raw<'a>, usize)> {
        let inner = text.strip_prefix(b"[")?;
        let (first, first_len) = json::small_integer(inner)?;
        let after = inner[first_len..].strip_prefix(b",")?;
        let (second, second_len) = json::small_integer(after)?;
        let closed = after.get(second_len) == Some(&b']');
        let pair = Raw::Pair(Raw::Int(first).half()?, Raw::Int(second).half()?);
        closed.then_some((pair, first_len + second_len + 3))
    }

    #[inline]
    fn half(self) -> Option<Option<i32>> {
        const BELOW: u64 = 1 << 30;
        match self {
            Raw::Null => Some(None),
            Raw::Int(n) if n.unsigned_abs() < BELOW => Some(Some(n as i32)),
            _ => None,
        }
    }
}

impl<'a> Items<'a> {
    /// An iterator with no items.
    pub const EMPTY: Items<'static> = Items::Text(&[]);

    /// The next item, if it is a pair of small integers. This avoids returning a [`Raw`], which would go through
    /// memory.
    #[inline(always)]
    pub fn next_small_pair(&mut self) -> Option<(i64, i64)> {
        let Items::Text(rest) = self else { return None };
        let (Raw::Pair(Some(first), Some(second)), len) = Raw::small_pair(rest)? else { return None };
        *rest = rest.get(len + 1..).unwrap_or_default();
        Some((first.into(), second.into()))
    }

    /// Applies `of` to the next item. Faster than [`next`](Iterator::next): see [`item_to`].
    #[inline]
    pub fn next_to<R>(&mut self, of: impl FnOnce(Raw<'a>) -> R) -> Option<R> {
        match self {
            Items::Pair(halves, at) => {
                let half = *halves.get(*at)?;
                *at += 1;
                Some(of(half.into()))
            }
            Items::Text(rest) => {
                let (result, after) = item_to(rest, of)?;
                *rest = after.get(1..).unwrap_or_default();
                Some(result)
            }
        }
    }
}

/// An iterator over the names and values of an object.
#[derive(Clone, Debug)]
pub struct Entries<'a>(Items<'a>);

impl<'a> Iterator for Entries<'a> {
    type Item = (Raw<'a>, Raw<'a>);

    #[inline]
    fn next(&mut self) -> Option<(Raw<'a>, Raw<'a>)> {
        let Items::Text(rest) = &mut self.0 else { return None };
        if rest.first() != Some(&b'"') {
            return None;
        }
        let end = string_end(rest, 0);
        let (name, value) = (&rest[..=end.min(rest.len() - 1)], rest.get(end + 2..).unwrap_or_default());
        *rest = value;
        let inner = name.get(1..name.len() - 1).unwrap_or_default();
        Some((integer(inner).map_or(Raw::Text(name), Raw::Int), self.0.next()?))
    }
}

impl From<Option<i32>> for Raw<'_> {
    #[inline]
    fn from(half: Option<i32>) -> Self {
        half.map_or(Raw::Null, |n| Raw::Int(n.into()))
    }
}

impl<'a> Iterator for Items<'a> {
    type Item = Raw<'a>;

    fn next(&mut self) -> Option<Raw<'a>> {
        self.next_to(|item| item)
    }
}

/// Applies `of` to the item at the start of a text. Also returns the remaining text, which is empty or starts with a
/// comma or a bracket. Most items are integers or pairs of integers; `of` is inlined separately for those, so that they
/// stay in registers.
#[inline]
pub(crate) fn item_to<'a, R>(text: &'a [u8], of: impl FnOnce(Raw<'a>) -> R) -> Option<(R, &'a [u8])> {
    match text.first()? {
        b'"' => {
            let (item, rest) = text.split_at((string_end(text, 0) + 1).min(text.len()));
            return Some((of(Raw::Text(item)), rest));
        }
        b'[' => {
            if let Some((pair, len)) = Raw::small_pair(text) {
                return Some((of(pair), &text[len..]));
            }
        }
        _ => {
            if let Some((n, len)) = json::small_integer(text) {
                return Some((of(Raw::Int(n)), &text[len..]));
            }
        }
    }
    let (item, rest) = match text.strip_prefix(b"null") {
        Some(rest) => (Raw::Null, rest),
        None => {
            let (item, rest) = text.split_at(item_end(text));
            if item.is_empty() {
                return None;
            }
            (Raw::of_text(item), rest)
        }
    };
    Some((of(item), rest))
}

/// Where the item at the start of `text` ends: at a comma or a bracket that is not inside it.
fn item_end(text: &[u8]) -> usize {
    let mut depth = 0;
    let mut at = 0;
    while let Some(&byte) = text.get(at) {
        match byte {
            b'"' => at = string_end(text, at),
            b'[' | b'{' => depth += 1,
            b',' | b']' | b'}' if depth == 0 => break,
            b']' | b'}' => depth -= 1,
            _ => {}
        }
        at += 1;
    }
    at.min(text.len())
}

/// The offset of the quote that closes the string opened at `at`.
#[inline]
pub(crate) fn string_end(text: &[u8], mut at: usize) -> usize {
    const ONES: u64 = u64::from_le_bytes([1; 8]);
    at += 1;
    // Scan eight bytes at a time for the first quote or backslash. The lowest marked byte is never a false positive.
    while let Some(word) = text.get(at..).and_then(<[u8]>::first_chunk) {
        let marks = |byte: u8| {
            let rest = u64::from_le_bytes(*word) ^ (ONES * u64::from(byte));
            rest.wrapping_sub(ONES) & !rest & (ONES << 7)
        };
        let found = marks(b'"') | marks(b'\\');
        if found != 0 {
            at += found.trailing_zeros() as usize / 8;
            break;
        }
        at += 8;
    }
    while let Some(&byte) = text.get(at) {
        match byte {
            b'"' => break,
            b'\\' => at += 2,
            _ => at += 1,
        }
    }
    at
}

/// Parses an integer in canonical form. `07`, `-0` and `+7` are not integers here, but distinct names.
fn integer(text: &[u8]) -> Option<i64> {
    match json::small_integer(text) {
        Some((n, len)) => (len == text.len()).then_some(n),
        None if matches!(text, [b'0', ..] | [b'-', b'0', ..] | [b'+', ..]) => None,
        // Long integers, and texts that are not integers.
        None => std::str::from_utf8(text).ok()?.parse().ok(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::Scan;
    use crate::{History, Op};

    #[test]
    fn raw_values_equal_the_recorded_values() {
        let values = [
            json!(null),
            json!(true),
            json!(-7),
            json!(i64::MAX),
            json!(i64::MIN),
            json!(u64::MAX),
            json!(1.5),
            json!(-0.0),
            json!("a\"],[\\"),
            json!([1, null]),
            json!([1 << 30, 1]),
            json!([i64::MIN, 1]),
            json!([]),
            json!([[]]),
            json!([["append", "x]", 1], ["r", "x", [1, 2]]]),
            json!({"a": [1, {"b": "}"}], "c": 2}),
            json!({"7": -1, "\\\"": {}, "": []}),
            json!({}),
            json!([1, 2, 3]),
            json!([
                [1, 2],
                [-3, 4],
                [1 << 30, 1],
                [1, null],
                [1, 2, 3],
                [0.5, 1],
                [1, 2.5],
                null,
                [[1, 2], 3]
            ]),
        ];
        let history: History = values.iter().map(|value| Op::new("read").value(value.clone())).collect();
        for (op, value) in history.iter().zip(&values) {
            assert_eq!(op.raw().to_value(), *value);
            assert_eq!(Raw::of_text(value.to_string().as_bytes()), op.raw(), "one value has one shape");
            let items = op.raw().items().map(|items| items.map(Raw::to_value).collect::<Vec<_>>());
            assert_eq!(items, value.as_array().cloned());
            for item in op.raw().items().into_iter().flatten() {
                let text = item.to_value().to_string();
                assert_eq!(item, Raw::of_text(text.as_bytes()), "also in an array");
                assert_eq!(Some(item), Scan::new(text.as_bytes()).item(), "also in one pass");
            }
            let entries =
                op.raw().entries().map(|entries| entries.map(|(_, value)| value.to_value()).collect());
            let values: Option<Vec<_>> = value.as_object().map(|object| object.values().cloned().collect());
            assert_eq!(entries, values);
        }
    }

    #[test]
    fn only_a_name_that_is_printed_as_an_integer_is_one() {
        // `07` must not be parsed as the integer 7, or two different bank accounts would be merged.
        let value = serde_json::json!({"7": 1, "07": 2, "-0": 3, "-7": 4, "0": 5, "+7": 6});
        let history: crate::History = [crate::Op::new("read").value(value)].into_iter().collect();
        let mut names: Vec<serde_json::Value> =
            history.get(0).raw().entries().unwrap().map(|(name, _)| name.to_value()).collect();
        names.sort_by_key(|name| name.to_string());
        assert_eq!(serde_json::json!(names), serde_json::json!(["+7", "-0", "07", -7, 0, 7]));
        for name in ["07", "-0", "+7", "-07"] {
            let quoted = format!("\"{name}\"");
            let raw = Raw::of_text(quoted.as_bytes());
            assert_eq!(raw.unquoted(), raw, "so were two keys of a log");
        }
    }
}
