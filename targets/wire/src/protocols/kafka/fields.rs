//! The encoding of Kafka's fields. The *flexible* versions of a message have compact lengths, and tagged fields.

use crate::input::{Input, Parsed, Stop};

pub(super) struct Reader<'a> {
    pub(super) input: Input<'a>,
    pub(super) at: usize,
    pub(super) is_flexible: bool,
}

impl<'a> Reader<'a> {
    /// Passes over bytes, which need not be visible.
    pub(super) fn skip(&mut self, length: usize) {
        self.at += length;
    }

    pub(super) fn bytes(&mut self, length: usize) -> Parsed<&'a [u8]> {
        let bytes = self.input.get(self.at, length)?;
        self.skip(length);
        Ok(bytes)
    }

    /// A signed integer of `width` bytes.
    pub(super) fn integer(&mut self, width: usize) -> Parsed<i64> {
        let unused = 64 - 8 * width;
        let value = self.input.big(self.at, width)? as i64;
        self.skip(width);
        Ok(value << unused >> unused)
    }

    fn varint(&mut self) -> Parsed {
        let mut value = 0;
        for shift in [0, 7, 14, 21, 28] {
            let byte = usize::from(self.bytes(1)?[0]);
            value |= (byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(value);
            }
        }
        Err(Stop::Invalid)
    }

    /// A length, which takes `width` bytes unless it is compact. That of null is 0.
    fn length(&mut self, width: usize) -> Parsed {
        if self.is_flexible {
            Ok(self.varint()?.saturating_sub(1))
        } else {
            Ok(usize::try_from(self.integer(width)?).unwrap_or(0))
        }
    }

    /// The length of an array, or of a field of bytes.
    pub(super) fn count(&mut self) -> Parsed {
        self.length(4)
    }

    /// Passes over an array whose elements take `width` bytes each.
    pub(super) fn skip_array(&mut self, width: usize) -> Parsed<()> {
        let count = self.count()?;
        self.skip(count * width);
        Ok(())
    }

    pub(super) fn string(&mut self) -> Parsed<&'a [u8]> {
        let length = self.length(2)?;
        self.bytes(length)
    }

    /// Passes over the tagged fields that end a structure.
    pub(super) fn tags(&mut self) -> Parsed<()> {
        let count = if self.is_flexible { self.varint()? } else { 0 };
        for _ in 0..count {
            self.varint()?;
            let length = self.varint()?;
            self.skip(length);
        }
        Ok(())
    }
}

pub(super) struct Writer {
    bytes: Vec<u8>,
    is_flexible: bool,
}

impl Writer {
    /// Begins a request of our own.
    pub(super) fn request(key: usize, version: usize, correlation: usize, is_flexible: bool) -> Writer {
        // The client id is never compact.
        let mut writer = Writer { bytes: Vec::new(), is_flexible: false };
        writer.integer(key as i64, 2);
        writer.integer(version as i64, 2);
        writer.integer(correlation as i64, 4);
        writer.string(b"squall");
        writer.is_flexible = is_flexible;
        writer.tags();
        writer
    }

    pub(super) fn response(correlation: usize, is_flexible: bool) -> Writer {
        let mut writer = Writer { bytes: Vec::new(), is_flexible };
        writer.integer(correlation as i64, 4);
        writer.tags();
        writer
    }

    pub(super) fn bytes(&mut self, bytes: &[u8]) {
        self.bytes.extend(bytes);
    }

    pub(super) fn integer(&mut self, value: i64, width: usize) {
        self.bytes(&value.to_be_bytes()[8 - width..]);
    }

    /// The length of null is -1.
    fn length(&mut self, length: i64, width: usize) {
        if !self.is_flexible {
            return self.integer(length, width);
        }
        let mut rest = length + 1;
        while rest >= 0x80 {
            self.bytes.push(rest as u8 | 0x80);
            rest >>= 7;
        }
        self.bytes.push(rest as u8);
    }

    pub(super) fn count(&mut self, count: usize) {
        self.length(count as i64, 4);
    }

    pub(super) fn string(&mut self, text: &[u8]) {
        self.length(text.len() as i64, 2);
        self.bytes(text);
    }

    /// A null string, or in a flexible version also a null array.
    pub(super) fn null(&mut self) {
        self.length(-1, 2);
    }

    /// Ends a structure.
    pub(super) fn tags(&mut self) {
        if self.is_flexible {
            self.bytes.push(0);
        }
    }

    /// Ends the message, and returns it with its length.
    pub(super) fn finish(mut self) -> Vec<u8> {
        self.tags();
        [&(self.bytes.len() as u32).to_be_bytes()[..], &self.bytes].concat()
    }
}
