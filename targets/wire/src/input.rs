//! Reads fields from the start of a message that may be incomplete.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};

/// A parser sees at most this many bytes of a message.
pub(crate) const PREFIX_MAX: usize = 64 << 10;
/// A length field above this is taken for a sign that the bytes are not the start of a message.
pub(crate) const MESSAGE_MAX: usize = 1 << 27;

pub(crate) type Parsed<T = usize> = Result<T, Stop>;

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Stop {
    Incomplete,
    Invalid,
}

pub(crate) fn valid(condition: bool) -> Parsed<()> {
    if condition { Ok(()) } else { Err(Stop::Invalid) }
}

/// The bytes from the start of a message on, as far as they have arrived.
#[derive(Clone, Copy)]
pub(crate) struct Input<'a> {
    pub(crate) bytes: &'a [u8],
    /// Whether the parser must make do with these bytes.
    pub(crate) is_cut: bool,
}

impl<'a> Input<'a> {
    /// The bytes between two offsets, as far as they have arrived.
    pub(crate) fn visible(self, start: usize, end: usize) -> &'a [u8] {
        self.bytes.get(start..end.min(self.bytes.len())).unwrap_or_default()
    }

    pub(crate) fn of(bytes: &'a [u8]) -> Input<'a> {
        Input { bytes: &bytes[..bytes.len().min(PREFIX_MAX)], is_cut: bytes.len() >= PREFIX_MAX }
    }

    pub(crate) fn get(self, at: usize, length: usize) -> Parsed<&'a [u8]> {
        self.bytes.get(at..at + length).ok_or(Stop::Incomplete)
    }

    /// The big-endian integer of `width` bytes at offset `at`.
    pub(crate) fn big(self, at: usize, width: usize) -> Parsed {
        Ok(self.get(at, width)?.iter().fold(0, |value, &byte| value << 8 | usize::from(byte)))
    }

    /// The little-endian integer of `width` bytes at offset `at`.
    pub(crate) fn little(self, at: usize, width: usize) -> Parsed {
        Ok(self.get(at, width)?.iter().rfold(0, |value, &byte| value << 8 | usize::from(byte)))
    }

    /// The bytes from `start` to `end`, or as many of them as will ever be visible.
    pub(crate) fn body(self, start: usize, end: usize) -> Parsed<Input<'a>> {
        let visible = if self.is_cut { end.min(self.bytes.len()) } else { end };
        Ok(Input { bytes: self.bytes.get(start..visible).ok_or(Stop::Incomplete)?, is_cut: visible < end })
    }

    /// The length of `prefix`, if the input starts with it.
    pub(crate) fn expect(self, prefix: &[u8]) -> Parsed {
        valid(self.bytes.iter().zip(prefix).all(|(a, b)| a == b))?;
        self.get(0, prefix.len()).map(<[u8]>::len)
    }

    /// The line of text at offset `at` without its ending, and the offset of the next line.
    pub(crate) fn line(self, at: usize) -> Parsed<(&'a [u8], usize)> {
        let rest = self.bytes.get(at..).unwrap_or_default();
        let length = rest.iter().position(|byte| byte.is_ascii_control() && !b"\t\r".contains(byte));
        let length = length.ok_or(Stop::Incomplete)?;
        valid(rest[length] == b'\n')?;
        Ok((rest[..length].trim_ascii_end(), at + length + 1))
    }

    /// The NUL-terminated string at offset `at`. It is empty or truncated if the input is too short.
    pub(crate) fn string(self, at: usize) -> &'a [u8] {
        self.bytes.get(at..).and_then(|rest| rest.split(|&byte| byte == 0).next()).unwrap_or_default()
    }
}

pub(crate) fn words(line: &[u8]) -> Vec<&[u8]> {
    line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty()).collect()
}

pub(crate) fn number(digits: &[u8], radix: u32) -> Parsed {
    let number = str::from_utf8(digits).ok().and_then(|digits| usize::from_str_radix(digits, radix).ok());
    number.filter(|&number| number < 1 << 48).ok_or(Stop::Invalid)
}

/// Whether `word` is in a space-separated list, in any case.
pub(crate) fn is_among(word: impl AsRef<[u8]>, list: &str) -> bool {
    list.split(' ').any(|item| item.as_bytes().eq_ignore_ascii_case(word.as_ref()))
}

pub(crate) fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(value)
}

pub(crate) fn contains(bytes: &[u8], part: &[u8]) -> bool {
    memchr::memmem::find(bytes, part).is_some()
}

/// The capitals, digits and spaces with which a status begins. The rest may quote the user's data.
pub(crate) fn code(status: &[u8]) -> String {
    let is_code = |byte: &&u8| byte.is_ascii_uppercase() || byte.is_ascii_digit() || **byte == b' ';
    String::from_iter(status.iter().take_while(is_code).take(32).map(|&byte| char::from(byte)))
        .trim()
        .to_owned()
}
