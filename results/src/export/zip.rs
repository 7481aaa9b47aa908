//! Exports a run as a zip file, for attaching to an issue or for archiving.

use std::fs;
use std::io::{self, Write};
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use flate2::write::DeflateEncoder;
use flate2::{Compression, Crc};

use crate::Run;

/// The zip format stores sizes and offsets in 32 bits, and the number of files in 16.
const BYTES_MAX: usize = u32::MAX as usize;
const FILES_MAX: usize = u16::MAX as usize;

/// The metadata of a file, for its local header and its central directory header.
struct Entry {
    name: String,
    crc: u32,
    packed: u32,
    bytes: u32,
    at: u32,
}

impl Entry {
    /// The fields that both headers share, from "version needed to extract" to "extra field length".
    fn fields(&self) -> Vec<u8> {
        // Version 2.0, names in UTF-8, deflated, and 1980-01-01 as the time.
        let mut fields: Vec<u8> =
            [20u16, 1 << 11, 8, 0, 33].iter().flat_map(|field| field.to_le_bytes()).collect();
        fields.extend([self.crc, self.packed, self.bytes].iter().flat_map(|field| field.to_le_bytes()));
        fields.extend((self.name.len() as u16).to_le_bytes());
        fields.extend(0u16.to_le_bytes());
        fields
    }
}

/// Writes a zip file with the files of a run, in a folder named after the run. Skips symlinks, `.tmp` files, and
/// the copies of the user's files that only older runs have.
///
/// # Errors
/// Fails if a file cannot be read or the output cannot be written.
pub fn write_zip(run: &Run, out: &mut dyn Write) -> Result<()> {
    let mut paths = Vec::new();
    find_files(run.dir(), String::new(), &mut paths)
        .with_context(|| format!("cannot read {}", run.dir().display()))?;
    let is_foreign = run.is_foreign();
    paths.retain(|path| !is_foreign(path));
    ensure!(paths.len() <= FILES_MAX, "{} has too many files for a zip file", run.id());
    let (mut entries, mut at) = (Vec::new(), 0);
    for path in paths {
        let bytes = fs::read(run.dir().join(&path)).with_context(|| format!("cannot read {path}"))?;
        let mut packed = DeflateEncoder::new(Vec::new(), Compression::fast());
        packed.write_all(&bytes)?;
        let packed = packed.finish()?;
        ensure!(bytes.len().max(at + packed.len()) < BYTES_MAX, "{} is too large for a zip file", run.id());
        let mut crc = Crc::new();
        crc.update(&bytes);
        let name = format!("{}/{path}", run.id());
        let (length, bytes) = (packed.len() as u32, bytes.len() as u32);
        let entry = Entry { name, crc: crc.sum(), packed: length, bytes, at: at as u32 };
        let header = [b"PK\x03\x04", entry.fields().as_slice(), entry.name.as_bytes()].concat();
        out.write_all(&header)?;
        out.write_all(&packed)?;
        at += header.len() + packed.len();
        entries.push(entry);
    }
    let mut directory = Vec::new();
    for entry in &entries {
        // The central directory header: made on Unix, no comment, first disk, and a regular file of mode 644.
        directory.extend([b"PK\x01\x02\x14\x03", entry.fields().as_slice(), &[0; 6]].concat());
        directory.extend((0o100_644u32 << 16).to_le_bytes());
        directory.extend(entry.at.to_le_bytes());
        directory.extend(entry.name.as_bytes());
    }
    let count = (entries.len() as u16).to_le_bytes();
    out.write_all(&directory)?;
    let end = [
        &b"PK\x05\x06\0\0\0\0"[..],
        &count,
        &count,
        &(directory.len() as u32).to_le_bytes(),
        &(at as u32).to_le_bytes(),
        &[0; 2],
    ];
    Ok(out.write_all(&end.concat())?)
}

/// Collects the relative paths of all regular files under a folder.
fn find_files(dir: &Path, below: String, paths: &mut Vec<String>) -> io::Result<()> {
    let mut entries: Vec<fs::DirEntry> = fs::read_dir(dir)?.collect::<io::Result<_>>()?;
    entries.sort_by_key(fs::DirEntry::file_name);
    for entry in entries {
        let name = entry.file_name().to_string_lossy().into_owned();
        let kind = entry.file_type()?;
        if kind.is_dir() {
            find_files(&entry.path(), format!("{below}{name}/"), paths)?;
        } else if kind.is_file() && !name.ends_with(".tmp") {
            paths.push(format!("{below}{name}"));
        }
    }
    Ok(())
}
