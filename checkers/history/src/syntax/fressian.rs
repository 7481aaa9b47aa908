//! Parses Fressian, the binary format in which Jepsen stores tests, into the same JSON that the equivalent EDN gives.
//!
//! Each value starts with a code byte that gives its type and often its length. A repeated value or tag is written as
//! an index into a cache of earlier ones. The parser does not recurse.

use std::borrow::Cow;

use serde_json::{Number, Value};

use super::cursor::DEPTH_MAX;
use super::error::{Parse, ParseError};
use super::fressian_tags;

/// The length of an open list, which is terminated by an end marker.
const UNTIL_END: usize = usize::MAX;

/// The code that begins a struct with a new tag.
pub(crate) const NEW_STRUCT: u8 = 0xEF;

/// A file can refer to a cached value repeatedly, at one byte per reference. The copies may take `COPIES_BYTES` of
/// memory, plus `COPIES_PER_BYTE` for each byte of input.
const COPIES_BYTES: usize = 1 << 24;
const COPIES_PER_BYTE: usize = 64;

/// A reader of consecutive Fressian values.
pub(crate) struct Fressian<'a> {
    /// The file up to the end of the data.
    bytes: &'a [u8],
    pub(crate) at: usize,
    /// The value cache. An entry is `None` while its value is still being read.
    values: Vec<Option<Value>>,
    /// The tag cache, with each tag's number of components.
    tags: Vec<(String, usize)>,
    copies_left: usize,
    /// The error for the first struct that could not be decoded. The struct itself is read as null.
    pub(crate) unknown: Option<Box<ParseError>>,
}

/// A composite value whose components are still being read.
struct Frame {
    parts: Vec<Value>,
    left: usize,
    to: To,
}

enum To {
    List,
    Struct(Cow<'static, str>),
    /// A single value, to be cached at this index.
    Kept(usize),
}

enum Form {
    Value(Value),
    Open(To, usize),
    End,
}

impl<'a> Fressian<'a> {
    /// Reads the values from offset `at` to the end of `bytes`.
    pub(crate) fn new(bytes: &'a [u8], at: usize) -> Fressian<'a> {
        let copies_left = COPIES_BYTES.saturating_add(COPIES_PER_BYTE.saturating_mul(bytes.len() - at));
        Fressian { bytes, at, values: Vec::new(), tags: Vec::new(), copies_left, unknown: None }
    }

    /// The byte that begins the next value; none at the end.
    pub(crate) fn peek(&self) -> Option<u8> {
        self.bytes.get(self.at).copied()
    }

    /// If the next value is a list of known length, enters it and returns the length. Its elements are read next.
    pub(crate) fn enter_list(&mut self) -> Parse<Option<usize>> {
        match self.peek() {
            Some(code @ 0xE4..=0xEC) => {
                self.at += 1;
                self.len(code, 0xE4, 8).map(Some)
            }
            _ => Ok(None),
        }
    }

    /// The next value.
    pub(crate) fn value(&mut self) -> Parse<Value> {
        let mut stack: Vec<Frame> = Vec::new();
        loop {
            let start = self.at;
            let mut done = None;
            match self.form(stack.len())? {
                Form::Value(value) => done = Some(value),
                Form::Open(..) if stack.len() == DEPTH_MAX => {
                    return Err(ParseError::new(start, too_deep(), "more"));
                }
                Form::Open(to, left) => stack.push(Frame { parts: Vec::new(), left, to }),
                Form::End => match stack.last_mut() {
                    Some(frame) if frame.left == UNTIL_END => frame.left = 0,
                    _ => return Err(ParseError::new(start, "a value", "the end of a list")),
                },
            }
            loop {
                match (done.take(), stack.last_mut()) {
                    (Some(value), None) => return Ok(value),
                    (Some(value), Some(frame)) => {
                        frame.parts.push(value);
                        frame.left -= usize::from(frame.left != UNTIL_END);
                    }
                    (None, _) => {}
                }
                let Some(frame) = stack.pop_if(|frame| frame.left == 0) else { break };
                done = Some(self.close(frame, stack.len())?);
            }
        }
    }

    fn close(&mut self, mut frame: Frame, depth: usize) -> Parse<Value> {
        match frame.to {
            To::List => Ok(Value::Array(frame.parts)),
            To::Kept(place) => {
                let value = frame.parts.pop().unwrap_or_default();
                let copy = copy(&value, DEPTH_MAX - depth, &mut self.copies_left);
                let copy =
                    copy.ok_or_else(|| ParseError::new(self.at, too_deep(), "too much repeated data"))?;
                // The cache may have been cleared in the meantime.
                if let Some(kept) = self.values.get_mut(place) {
                    *kept = Some(copy);
                }
                Ok(value)
            }
            To::Struct(tag) => {
                let parts = frame.parts.len();
                Ok(fressian_tags::value(&tag, frame.parts).unwrap_or_else(|| {
                    let got = format!("tag {tag:?} with {parts} components");
                    self.unknown
                        .get_or_insert_with(|| ParseError::new(self.at, "a value of a known tag", got));
                    Value::Null
                }))
            }
        }
    }

    /// Reads the next code and the form that it begins, at nesting depth `depth`.
    fn form(&mut self, depth: usize) -> Parse<Form> {
        let mut start = self.at;
        let mut code = self.byte()?;
        // Skip a footer (its checksum is redundant with the block's) or a cache reset. Both clear the two caches.
        while matches!(code, 0xCF | 0xFE) {
            self.take(if code == 0xCF { 11 } else { 0 })?;
            self.values.clear();
            self.tags.clear();
            start = self.at;
            code = self.byte()?;
        }
        Ok(match code {
            0x00..=0x7F | 0xF8 | 0xFF => Form::Value(self.integer_of(code)?.into()),
            0x80..=0x9F => Form::Value(self.again(usize::from(code - 0x80), depth, start)?),
            0xCC => {
                let place = self.count()?;
                Form::Value(self.again(place, depth, start)?)
            }
            0xCD => {
                self.values.push(None);
                Form::Open(To::Kept(self.values.len() - 1), 1)
            }
            0xA0..=0xAF => self.known_struct(usize::from(code - 0xA0), start)?,
            0xF0 => {
                let place = self.count()?;
                self.known_struct(place, start)?
            }
            NEW_STRUCT => {
                let tag = match self.byte()? {
                    code @ 0xDA..=0xE3 => self.text(code)?,
                    _ => return Err(ParseError::new(start, "a tag that is a string", "another value")),
                };
                let parts = self.count()?;
                self.tags.push((tag, parts));
                self.known_struct(self.tags.len() - 1, start)?
            }
            // Arrays of numbers, booleans or objects.
            0xB0..=0xB5 => Form::Open(To::List, self.count()?),
            0xC0 => structure("map", 1),
            0xC1 => structure("set", 1),
            0xC3 => structure("uuid", 1),
            0xC4 => structure("regex", 1),
            0xC5 => structure("uri", 1),
            0xC6 => structure("bigint", 1),
            0xC7 => structure("bigdec", 2),
            0xC8 => structure("inst", 1),
            0xC9 => structure("sym", 2),
            0xCA => structure("key", 2),
            0xD0..=0xD9 => {
                let hex = crate::text::hex(self.chunks(code, 0xD0)?);
                Form::Value(Value::String(hex))
            }
            0xDA..=0xE3 => Form::Value(Value::String(self.text(code)?)),
            0xE4..=0xEC => Form::Open(To::List, self.len(code, 0xE4, 8)?),
            0xED | 0xEE => Form::Open(To::List, UNTIL_END),
            0xFD => Form::End,
            0xF5 => Form::Value(true.into()),
            0xF6 => Form::Value(false.into()),
            0xF7 => Form::Value(Value::Null),
            0xF9 => {
                let single = f32::from_be_bytes(*self.array()?);
                // Convert via the printed form, so that 0.1 stays 0.1.
                Form::Value(double(single.to_string().parse().unwrap_or(f64::NAN)))
            }
            0xFA => Form::Value(double(f64::from_be_bytes(*self.array()?))),
            0xFB => Form::Value(double(0.0)),
            0xFC => Form::Value(double(1.0)),
            _ => return Err(ParseError::new(start, "a value", format!("byte {code:#04x}"))),
        })
    }

    fn again(&mut self, place: usize, depth: usize, start: usize) -> Parse<Value> {
        let Some(Some(value)) = self.values.get(place) else {
            return Err(ParseError::new(start, "a value that came before", format!("number {place}")));
        };
        copy(value, DEPTH_MAX - depth, &mut self.copies_left)
            .ok_or_else(|| ParseError::new(start, too_deep(), "too much repeated data"))
    }

    fn known_struct(&self, place: usize, start: usize) -> Parse<Form> {
        match self.tags.get(place) {
            Some((tag, parts)) => Ok(Form::Open(To::Struct(tag.clone().into()), *parts)),
            None => Err(ParseError::new(start, "a tag that came before", format!("number {place}"))),
        }
    }

    fn take(&mut self, len: usize) -> Parse<&'a [u8]> {
        let found = self.bytes.get(self.at..).and_then(|rest| rest.get(..len));
        self.at += found.map_or(0, <[u8]>::len);
        found.ok_or_else(|| {
            let mut misread = ParseError::new(self.at, format!("{len} more bytes"), "the end of the data");
            misread.at_end = true;
            misread
        })
    }

    fn array<const N: usize>(&mut self) -> Parse<&'a [u8; N]> {
        Ok(self.take(N)?.first_chunk().expect("so many were taken"))
    }

    fn byte(&mut self) -> Parse<u8> {
        self.array::<1>().map(|byte| byte[0])
    }

    /// Decodes a packed integer. The code holds the highest bits, as an offset from the code for zero, and the
    /// remaining bytes follow it.
    fn integer_of(&mut self, code: u8) -> Parse<i64> {
        let (zero, more) = match code {
            0x00..=0x3F => return Ok(code.into()),
            0x40..=0x5F => (0x50, 1),
            0x60..=0x6F => (0x68, 2),
            0x70..=0x73 => (0x72, 3),
            0x74..=0x77 => (0x76, 4),
            0x78..=0x7B => (0x7A, 5),
            0x7C..=0x7F => (0x7E, 6),
            0xFF => return Ok(-1),
            _ => return self.array().map(|bytes| i64::from_be_bytes(*bytes)),
        };
        let high = i64::from(code) - zero;
        Ok(self.take(more)?.iter().fold(high, |n, &byte| n << 8 | i64::from(byte)))
    }

    /// Reads a length or a cache index.
    fn count(&mut self) -> Parse<usize> {
        let start = self.at;
        let count = match self.byte()? {
            code @ (0x00..=0x7F | 0xF8) => usize::try_from(self.integer_of(code)?).ok(),
            _ => None,
        };
        count.ok_or_else(|| ParseError::new(start, "a length: an integer from 0", "another value"))
    }

    /// Reads a length. The `short` codes starting at `first` encode it directly; after any other code it follows.
    fn len(&mut self, code: u8, first: u8, short: u8) -> Parse<usize> {
        if code - first < short { Ok(usize::from(code - first)) } else { self.count() }
    }

    /// Reads bytes or text, which may be split into chunks. Starting at `first` there are eight codes for short
    /// lengths, one for a non-final chunk, and one for the final chunk.
    fn chunks(&mut self, mut code: u8, first: u8) -> Parse<Vec<u8>> {
        let mut whole = Vec::new();
        loop {
            let len = self.len(code, first, 8)?;
            whole.extend_from_slice(self.take(len)?);
            if code != first + 8 {
                return Ok(whole);
            }
            let start = self.at;
            code = self.byte()?;
            if !(first..first + 10).contains(&code) {
                return Err(ParseError::new(start, "the next chunk", "another value"));
            }
        }
    }

    fn text(&mut self, code: u8) -> Parse<String> {
        let start = self.at;
        let bytes = self.chunks(code, 0xDA)?;
        let text = String::from_utf8(bytes).or_else(|error| from_java(error.as_bytes()).ok_or(error));
        text.map_err(|_| ParseError::new(start, "UTF-8 text", "other bytes"))
    }
}

fn structure(tag: &'static str, parts: usize) -> Form {
    Form::Open(To::Struct(tag.into()), parts)
}

fn too_deep() -> String {
    format!("at most {DEPTH_MAX} levels of nesting")
}

fn double(n: f64) -> Value {
    let special = if n.is_nan() {
        "##NaN"
    } else if n > 0.0 {
        "##Inf"
    } else {
        "##-Inf"
    };
    Number::from_f64(n).map_or_else(|| special.into(), Value::Number)
}

/// Decodes Java's variant of UTF-8, which encodes each half of a surrogate pair separately.
fn from_java(mut bytes: &[u8]) -> Option<String> {
    let mut units = Vec::new();
    while let Some((&first, rest)) = bytes.split_first() {
        let (high, more) = match first {
            0x00..=0x7F => (first, 0),
            0xC0..=0xDF => (first & 0x1F, 1),
            0xE0..=0xEF => (first & 0x0F, 2),
            _ => return None,
        };
        let (low, rest) = rest.split_at_checked(more)?;
        units.push(low.iter().fold(u16::from(high), |unit, byte| unit << 6 | u16::from(byte & 0x3F)));
        bytes = rest;
    }
    Some(String::from_utf16_lossy(&units))
}

/// Clones a value if it nests at most `levels` deep and takes at most `left` bytes. Deducts its size from `left`.
fn copy(value: &Value, levels: usize, left: &mut usize) -> Option<Value> {
    *left = spend(value, levels, *left)?;
    Some(value.clone())
}

/// `left` minus the size of the value. `None` if the value is too large or too deeply nested.
fn spend(value: &Value, levels: usize, left: usize) -> Option<usize> {
    let left = left.checked_sub(size_of::<Value>())?;
    match value {
        Value::String(text) => left.checked_sub(text.len()),
        Value::Array(items) => {
            let levels = levels.checked_sub(1)?;
            items.iter().try_fold(left, |left, item| spend(item, levels, left))
        }
        Value::Object(map) => {
            let levels = levels.checked_sub(1)?;
            map.iter().try_fold(left, |left, (key, item)| spend(item, levels, left.checked_sub(key.len())?))
        }
        _ => Some(left),
    }
}
