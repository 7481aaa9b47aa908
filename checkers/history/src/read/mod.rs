//! Reads a history from a file or a stream, in any format.

mod ahead;
pub(crate) mod events;
pub(crate) mod fields;
pub(crate) mod file_order;
pub(crate) mod formats;
pub(crate) mod frames;
pub(crate) mod guesses;
pub(crate) mod lines;
pub(crate) mod loader;
mod options;
mod parsed;
pub(crate) mod process_names;
pub(crate) mod repeated_keys;
pub(crate) mod sessions;
pub(crate) mod shape;
pub(crate) mod spans;
pub(crate) mod synonyms;
mod times;

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use encoding_rs::{Encoding, UTF_8};
use flate2::read::MultiGzDecoder;
use lzma_rust2::XzReader;

use super::{FileFormat, History};
use crate::syntax::cursor::Cursor;
use crate::syntax::error::{Parse, ReadError, unreadable};
use ahead::{Division, ReadAhead};
use formats::awdit::AwditTest;
use formats::dbcop_text::DbcopText;
use formats::fastlin::Fastlin;
use formats::jepsen_log::JepsenLog;
use formats::jsonl::JsonLines;
use formats::plume::PlumeText;
use formats::{csv, dbcop, dbcop_json, detect, edn_file, etcd_report, jepsen_test, json_op};
use frames::Frames;
use lines::read_lines;
use loader::Loader;
pub use options::ReadOptions;

/// The number of leading bytes used to detect the format.
const HEAD_BYTES: usize = 4096;

/// The magic bytes of gzip and xz.
const GZIP: &[u8] = b"\x1f\x8b";
const XZ: &[u8] = b"\xfd7zXZ\0";

/// The memory limit for xz decompression. `xz -9` needs an eighth of this.
const XZ_KIB_MAX: u32 = 512 << 10;

/// A parsed history, with information about the file.
#[derive(Clone, Debug)]
pub struct Parsed {
    /// The events.
    pub history: History,
    /// Warnings about the file, such as times that run backwards.
    pub warnings: Vec<String>,
    /// Whether the file ended in the middle of a record, as after a crash. The history has all complete records.
    pub torn: bool,
}

impl Parsed {
    /// The format of the file.
    pub fn file_format(&self) -> FileFormat {
        self.history.about.format.unwrap_or(FileFormat::Jsonl)
    }
}

/// Reads a history in any format, plain or compressed with zstd, gzip or xz, in UTF-8 or UTF-16. `name` is the file
/// name to use in messages.
pub fn read(bytes: &[u8], name: &str) -> Result<Parsed, ReadError> {
    read_in(bytes, name, None)
}

/// As [`read`], from a stream. JSON lines are not held in memory.
pub fn read_from(source: impl Read, name: &str) -> Result<Parsed, ReadError> {
    read_in(source, name, None)
}

/// As [`read`], from a file.
pub fn read_file(path: impl AsRef<Path>) -> Result<Parsed, ReadError> {
    let name = path.as_ref().display().to_string();
    read_from(File::open(path).map_err(|e| unreadable(&name, &e))?, &name)
}

/// As [`read_from`], in the given format. With `None`, the format is detected from the content.
pub fn read_in(source: impl Read, name: &str, format: Option<FileFormat>) -> Result<Parsed, ReadError> {
    read_with(source, name, &ReadOptions::default().format(format))
}

/// As [`read_from`], with options that describe the file.
pub fn read_with(mut source: impl Read, name: &str, options: &ReadOptions) -> Result<Parsed, ReadError> {
    read_any(&mut source, name, options)
}

/// Not generic, so that the readers have this crate's optimizations even if the caller's crate is a debug build.
fn read_any(source: &mut dyn Read, name: &str, options: &ReadOptions) -> Result<Parsed, ReadError> {
    let format = options.format;
    let mut magic = Vec::new();
    (&mut *source).take(XZ.len() as u64).read_to_end(&mut magic).map_err(|e| unreadable(name, &e))?;
    let (is_gzip, is_xz) = (magic.starts_with(GZIP), magic == XZ);
    let packed = io::Cursor::new(magic).chain(source);
    let source: Box<dyn Read> = match (is_gzip, is_xz) {
        (true, _) => Box::new(MultiGzDecoder::new(packed)),
        (_, true) => Box::new(XzReader::new_mem_limit(packed, true, XZ_KIB_MAX)),
        _ => Box::new(packed),
    };
    let mut frames = Frames::new(source).map_err(|e| unreadable(name, &e))?;
    let mut head = Vec::new();
    (&mut frames).take(HEAD_BYTES as u64).read_to_end(&mut head).map_err(|e| unreadable(name, &e))?;
    match Encoding::for_bom(&head) {
        Some((encoding, mark)) if encoding == UTF_8 => drop(head.drain(..mark)),
        // PowerShell saves the output of commands in UTF-16.
        Some((encoding, _)) => {
            frames.read_to_end(&mut head).map_err(|e| unreadable(name, &e))?;
            head = encoding.decode_with_bom_removal(&head).0.into_owned().into_bytes();
        }
        None => {}
    }
    if format.is_none() {
        detect::blank_preamble(&mut head);
    }
    let first_line = head.trim_ascii_start().split(|&byte| byte == b'\n').next().unwrap_or_default();
    let as_table = || csv::separator_with(first_line, options).map(|_| FileFormat::Csv);
    let format = match format.or_else(|| FileFormat::detect(&head)).or_else(as_table) {
        Some(format) => format,
        None => {
            let names = FileFormat::ALL.iter().map(|format| format.name()).collect::<Vec<_>>().join(", ");
            let mut expected = format!("a history in one of the formats {names}");
            if let Some(columns) = csv::plain_header(first_line) {
                expected += &format!(
                    " (if {columns} are the columns of a table, say which is which: --field type=NAME,f=NAME)"
                );
            }
            let misread = Cursor::new(&head).misread(expected);
            return Err(misread.locate(name, &head, 1));
        }
    };
    let mut loader = Loader::new(format, options);
    let of_etcd = format == FileFormat::Jsonl && etcd_report::is_report(&head);
    let text = head.as_slice().chain(&mut frames);
    if of_etcd {
        whole(text, name, etcd_report::read, &mut loader)?
    } else if format == FileFormat::Jsonl && json_op::spans_lines(&head) {
        whole(text, name, json_op::sequence, &mut loader)?
    } else {
        stream(format, text, Division::for_this_machine(), name, &mut loader)?
    }
    loader.torn |= frames.torn();
    loader.finish();
    loader.history.about.format = Some(format);
    Ok(Parsed { history: loader.history, warnings: loader.warnings, torn: loader.torn })
}

fn stream(
    format: FileFormat,
    text: impl Read,
    division: Division,
    name: &str,
    loader: &mut Loader,
) -> Result<(), ReadError> {
    let mut text = ReadAhead::new(text, division, loader.ahead.clone());
    let end = |end: Parse<()>| end.map_err(|misread| misread.locate(name, b"", 1));
    match format {
        FileFormat::Jsonl => read_lines(text, name, &mut JsonLines::new(loader)),
        FileFormat::JepsenLog => read_lines(text, name, &mut JepsenLog::new(loader)),
        FileFormat::AwditTest => {
            let mut lines = AwditTest::new(loader);
            read_lines(text, name, &mut lines)?;
            end(lines.finish())
        }
        FileFormat::PlumeText => {
            let mut lines = PlumeText::new(loader);
            read_lines(text, name, &mut lines)?;
            end(lines.finish())
        }
        FileFormat::DbcopText => read_lines(text, name, &mut DbcopText::new(loader)),
        FileFormat::Fastlin => {
            let mut lines = Fastlin::new(loader);
            read_lines(text, name, &mut lines)?;
            lines.finish();
            Ok(())
        }
        FileFormat::Dbcop => dbcop::read_binary(text, name, loader),
        FileFormat::JepsenTest => {
            let mut all = Vec::new();
            text.read_to_end(&mut all).map_err(|e| unreadable(name, &e))?;
            jepsen_test::read(&all, name, loader)
        }
        FileFormat::JsonArray => whole(text, name, json_op::array, loader),
        FileFormat::Csv => whole(text, name, csv::table, loader),
        FileFormat::DbcopJson => whole(text, name, dbcop_json::history, loader),
        FileFormat::Edn | FileFormat::KvEdn => edn_file::read(text, name, loader),
    }
}

/// Reads the whole text into memory and then parses it.
fn whole(
    mut text: impl Read,
    name: &str,
    read: fn(&mut Cursor<'_>, &mut Loader) -> Parse<()>,
    loader: &mut Loader,
) -> Result<(), ReadError> {
    let mut all = Vec::new();
    text.read_to_end(&mut all).map_err(|e| unreadable(name, &e))?;
    read(&mut Cursor::new(&all), loader).map_err(|misread| misread.locate(name, &all, 1))
}
