//! Reads the sections, segments and function symbols of a 64-bit little-endian ELF file.

use std::fs::File;
use std::os::unix::fs::FileExt as _;

use nix::libc;

/// A section larger than this is treated as a sign of a corrupt file.
const SECTION_MAX: u64 = 1 << 30;

/// Symbol names are cut at this length.
const NAME_MAX: usize = 1024;

const SYMBOL_SIZE: usize = 24;
const STT_FUNC: u8 = 2;

/// A little-endian number of `size` bytes, at most 8.
pub(super) fn number(bytes: &[u8], at: usize, size: usize) -> Option<u64> {
    let mut word = [0; 8];
    word[..size].copy_from_slice(bytes.get(at..at.checked_add(size)?)?);
    Some(u64::from_le_bytes(word))
}

/// The NUL-terminated string at this offset.
pub(super) fn string(bytes: &[u8], at: usize) -> Option<String> {
    let bytes = bytes.get(at..)?;
    Some(String::from_utf8_lossy(&bytes[..memchr::memchr(0, bytes).unwrap_or(bytes.len())]).into_owned())
}

pub(super) struct Elf {
    file: File,
    sections: Vec<(String, Extent)>,
    segments: Vec<Extent>,
}

/// A section or a loaded segment.
#[derive(Clone, Copy)]
struct Extent {
    address: u64,
    offset: u64,
    size: u64,
}

/// The function symbols of a file, ordered by address.
#[derive(Default)]
pub(super) struct Symbols {
    /// The address, the size, and the file offset of the name.
    functions: Vec<(u64, u64, u64)>,
}

impl Elf {
    pub(super) fn open(file: File) -> Option<Elf> {
        let mut elf = Elf { file, sections: Vec::new(), segments: Vec::new() };
        let header = elf.read(0, 64).filter(|header| header.starts_with(b"\x7fELF\x02\x01"))?;
        let field = |at, size| number(&header, at, size);
        for entry in elf.read(field(32, 8)?, field(56, 2)? * 56)?.chunks_exact(56) {
            if number(entry, 0, 4)? == u64::from(libc::PT_LOAD) {
                let [offset, address, size] = [8, 16, 32].map(|at| number(entry, at, 8).unwrap_or_default());
                elf.segments.push(Extent { address, offset, size });
            }
        }
        let table = elf.read(field(40, 8)?, field(60, 2)? * 64)?;
        let extent = |entry: &[u8]| {
            let [address, offset, size] = [16, 24, 32].map(|at| number(entry, at, 8).unwrap_or_default());
            Extent { address, offset, size }
        };
        let names = extent(table.chunks_exact(64).nth(field(62, 2)? as usize)?);
        let names = elf.read(names.offset, names.size)?;
        for entry in table.chunks_exact(64) {
            elf.sections.push((string(&names, number(entry, 0, 4)? as usize)?, extent(entry)));
        }
        Some(elf)
    }

    fn read(&self, offset: u64, size: u64) -> Option<Vec<u8>> {
        let mut bytes = vec![0; usize::try_from(size).ok().filter(|_| size <= SECTION_MAX)?];
        self.file.read_exact_at(&mut bytes, offset).ok()?;
        Some(bytes)
    }

    fn extent(&self, section: &str) -> Option<Extent> {
        self.sections.iter().find(|(name, _)| name == section).map(|(_, extent)| *extent)
    }

    pub(super) fn section_address(&self, name: &str) -> Option<u64> {
        self.extent(name).map(|extent| extent.address)
    }

    pub(super) fn section(&self, name: &str) -> Option<Vec<u8>> {
        self.extent(name).and_then(|extent| self.read(extent.offset, extent.size))
    }

    /// The link-time address of the byte at this file offset.
    pub(super) fn address_of(&self, offset: u64) -> Option<u64> {
        self.segments.iter().find_map(|it| it.address.checked_add(it.inside(offset, it.offset)?))
    }

    /// The bytes at a link-time address.
    pub(super) fn bytes_at(&self, address: u64, size: u64) -> Option<Vec<u8>> {
        let offset =
            self.segments.iter().find_map(|it| it.offset.checked_add(it.inside(address, it.address)?));
        self.read(offset?, size)
    }

    /// The full symbol table, or else the dynamic one, which a stripped file still has.
    pub(super) fn symbols(&self) -> Symbols {
        let tables = [(".symtab", ".strtab"), (".dynsym", ".dynstr")];
        let found =
            tables.iter().find_map(|(table, names)| Some((self.section(table)?, self.extent(names)?)));
        let Some((table, names)) = found else { return Symbols::default() };
        let function = |entry: &[u8]| {
            Some((
                number(entry, 8, 8)?,
                number(entry, 16, 8)?,
                names.offset.checked_add(number(entry, 0, 4)?)?,
            ))
        };
        let entries = table.chunks_exact(SYMBOL_SIZE).filter(|entry| entry[4] & 0xf == STT_FUNC);
        let mut functions: Vec<_> = entries.filter_map(function).filter(|(_, size, _)| *size > 0).collect();
        functions.sort_by_key(|(address, ..)| *address);
        Symbols { functions }
    }

    /// The name and the start of the function that contains an address.
    pub(super) fn function(&self, symbols: &Symbols, address: u64) -> Option<(String, u64)> {
        let after = symbols.functions.partition_point(|(start, ..)| *start <= address);
        let &(start, size, name) = symbols.functions.get(after.checked_sub(1)?)?;
        let mut bytes = [0; NAME_MAX];
        self.file.read_at(&mut bytes, name).ok().filter(|_| address - start < size)?;
        Some((string(&bytes, 0)?, start))
    }
}

impl Extent {
    /// The distance of `at` from `start`, if that is less than the size.
    fn inside(&self, at: u64, start: u64) -> Option<u64> {
        at.checked_sub(start).filter(|distance| *distance < self.size)
    }
}
