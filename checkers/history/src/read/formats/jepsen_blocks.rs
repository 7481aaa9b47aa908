//! Locates the blocks of a `test.jepsen` and verifies their integrity.
//!
//! Integers are big-endian. The file begins with `JEPSEN`, a version (4 bytes) and the offset of the index (8). A block
//! has a header of 28 bytes: its length with the header (8), a CRC32 (4) and its type (2, then 14 zeros). The checksum
//! covers the data, then the header with zeros for the checksum. The index is a block, too: the number of the root (4),
//! then the number (4) and offset (8) of each block. Jepsen only appends: a later index replaces the one before.

use std::collections::HashMap;
use std::ops::Range;

use flate2::Crc;

use crate::syntax::error::{Parse, ParseError};

/// The magic bytes at the start of the file.
pub(crate) const MAGIC: &[u8] = b"JEPSEN";

const VERSION_AT: usize = 6;
const VERSION_MAX: u32 = 1;
const INDEX_AT: usize = 10;
const FIRST_BLOCK_AT: usize = 18;
const HEADER_BYTES: usize = 28;
const CHECKSUM: Range<usize> = 8..12;
const TYPE_AT: usize = 12;

/// The type of a block, which determines how its data is parsed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Index,
    /// A single Fressian value.
    Fressian,
    /// The number of the block that holds the rest of the map (0 if none), followed by a map.
    PartialMap,
    /// A sequence of values up to the end of the block.
    Stream,
    /// The number of elements (8 bytes); then for each chunk its first element (8) and its block (4).
    BigVector,
}

/// A whole block.
#[derive(Clone, Debug)]
pub(crate) struct Block {
    pub(crate) kind: Kind,
    /// The byte range of the block's data in the file.
    pub(crate) data: Range<usize>,
}

pub(crate) struct Blocks<'a> {
    file: &'a [u8],
    index: Block,
    offsets: HashMap<u32, u64>,
    /// The number of the block that holds the test map, or 0 if there is none.
    pub(crate) root: u32,
    /// Whether the file ends before the index block that its header points to, so that an older index is used.
    pub(crate) cut: bool,
}

impl<'a> Blocks<'a> {
    pub(crate) fn open(file: &'a [u8]) -> Parse<Blocks<'a>> {
        if !file.starts_with(MAGIC) {
            return Err(ParseError::new(0, "a file that begins with JEPSEN", "another"));
        }
        let version = u32_at(file, VERSION_AT).ok_or_else(|| ends(VERSION_AT, "the version"))?;
        if version > VERSION_MAX {
            let expected = "version 0 or 1 of test.jepsen (try history.edn of the same test)";
            return Err(ParseError::new(VERSION_AT, expected, format!("version {version}")));
        }
        let offset = u64_at(file, INDEX_AT).ok_or_else(|| ends(INDEX_AT, "the offset of the index"))?;
        let (index, cut) = match block_at(file, offset) {
            Err(misread) if misread.at_end => (last_index(file).ok_or(misread)?, true),
            index => (index?, false),
        };
        if index.kind != Kind::Index {
            return Err(ParseError::new(
                index.data.start,
                "the index",
                format!("a block of type {:?}", index.kind),
            ));
        }
        let data = &file[index.data.clone()];
        let entries = data.get(4..).unwrap_or_default().as_chunks::<12>().0;
        let offsets = entries.iter().filter_map(|entry| Some((u32_at(entry, 0)?, u64_at(entry, 4)?)));
        Ok(Blocks { file, root: u32_at(data, 0).unwrap_or(0), offsets: offsets.collect(), index, cut })
    }

    /// Takes the block with this number. Each block can be taken only once, so cyclic references cannot cause a loop.
    pub(crate) fn take(&mut self, number: u32) -> Parse<Block> {
        let offset = self.offsets.remove(&number).ok_or_else(|| {
            let expected = format!("block {number}, which another block names, once in the index");
            ParseError::new(self.index.data.start, expected, "none, or one that is in use already")
        })?;
        block_at(self.file, offset)
    }

    /// The unindexed data after the index, which Jepsen was writing when it stopped. No checksum covers this data. Call
    /// this before taking any block.
    pub(crate) fn unfinished(&self) -> Option<Range<usize>> {
        let at = self.index.data.end;
        let start = at + HEADER_BYTES;
        // Jepsen writes a block's header last, so an unfinished block has length 0 and extends to the end of the file.
        let end = match u64_at(self.file, at)? {
            0 => self.file.len(),
            len => at.saturating_add(usize::try_from(len).ok()?).min(self.file.len()),
        };
        let known = self.offsets.values().any(|&offset| offset == at as u64);
        (start < end && !known).then_some(start..end)
    }
}

/// The last complete index in a truncated file.
fn last_index(file: &[u8]) -> Option<Block> {
    let (mut at, mut last) = (FIRST_BLOCK_AT, None);
    while let Ok(block) = block_at(file, at as u64) {
        at = block.data.end;
        last = if block.kind == Kind::Index { Some(block) } else { last };
    }
    last
}

fn block_at(file: &[u8], offset: u64) -> Parse<Block> {
    let at = usize::try_from(offset).unwrap_or(usize::MAX);
    let rest = file.get(at..).unwrap_or_default();
    let len = u64_at(rest, 0).ok_or_else(|| ends(at, "a block"))?;
    let whole = usize::try_from(len).ok().and_then(|len| rest.get(..len));
    let block = whole.ok_or_else(|| ends(at, &format!("a block of {len} bytes")))?;
    let Some((header, data)) = block.split_at_checked(HEADER_BYTES) else {
        return Err(ParseError::new(at, "a block of at least 28 bytes", format!("one of {len}")));
    };
    let mut crc = Crc::new();
    for part in [data, &header[..CHECKSUM.start], &[0; 4], &header[CHECKSUM.end..]] {
        crc.update(part);
    }
    let checksum = u32_at(header, CHECKSUM.start).unwrap_or_default();
    if crc.sum() != checksum {
        let expected = format!("a block with the checksum {checksum:08x}");
        return Err(ParseError::new(at, expected, format!("{:08x}: the file is damaged", crc.sum())));
    }
    let kind = match u16::from_be_bytes([header[TYPE_AT], header[TYPE_AT + 1]]) {
        1 => Kind::Index,
        2 => Kind::Fressian,
        3 => Kind::PartialMap,
        4 => Kind::Stream,
        5 => Kind::BigVector,
        other => return Err(ParseError::new(at + TYPE_AT, "a block of type 1 to 5", other.to_string())),
    };
    Ok(Block { kind, data: at + HEADER_BYTES..at + block.len() })
}

/// The error for a file that ends in the middle of `what`.
fn ends(at: usize, what: &str) -> Box<ParseError> {
    let mut misread = ParseError::new(at, what.to_owned(), "the end of the file");
    misread.at_end = true;
    misread
}

pub(crate) fn u32_at(bytes: &[u8], at: usize) -> Option<u32> {
    bytes.get(at..)?.first_chunk().map(|bytes| u32::from_be_bytes(*bytes))
}

pub(crate) fn u64_at(bytes: &[u8], at: usize) -> Option<u64> {
    bytes.get(at..)?.first_chunk().map(|bytes| u64::from_be_bytes(*bytes))
}
