//! The write-ahead log: one file of checksummed records.
//!
//! ```text
//! file   = MAGIC record*
//! record = MARK  length: u32 LE  crc32(length, payload): u32 LE  payload: JSON, whose meaning the design knows
//! ```
//!
//! That is format 1. In format 2 the checksum also covers the record's position in the file, so that a record which
//! the disk has written to the wrong place counts as damaged. A server that writes format 2 converts an older log at
//! its start; one that writes format 1 refuses a newer log.
//!
//! A crash can tear the last write, so a file may end in a record that is cut short or has unwritten sectors. That
//! record was never acknowledged, and is truncated. A damaged record that does not look like this, or that is followed
//! by an intact one, must once have been complete. That is disk corruption, and the node refuses to start rather than
//! forget what it acknowledged.
//!
//! A checkpoint record, which replaces all others, is written to a new file, fsynced, and renamed over the old one. The
//! whole log is rewritten in the same way at each start.

use crate::catalog::{BugKind, Bugs};
use crate::protocol::{RECOVERY_ADVICE, Record};
use anyhow::{Context, Result, bail};
use serde::de::IgnoredAny;
use std::fs::{File, OpenOptions};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

const MAGIC: &[u8] = b"refkv-wal-1\n";
const MARK: [u8; 4] = [0xf5, b'r', b'e', b'c'];
const HEADER_BYTES: usize = 12;

/// The unit in which a disk writes.
const SECTOR_BYTES: usize = 512;

/// The format of a log, which is what differs between the versions of the server.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, clap::ValueEnum)]
pub(crate) enum Format {
    #[default]
    #[value(name = "1")]
    One,
    #[value(name = "2")]
    Two,
}

impl Format {
    /// The beginning of a file.
    fn magic(self) -> &'static [u8] {
        match self {
            Format::One => MAGIC,
            Format::Two => b"refkv-wal-2\n",
        }
    }

    /// The checksum of a record that begins at byte `at` of its file.
    fn checksum(self, at: usize, length: &[u8], payload: &[u8]) -> [u8; 4] {
        let position = (at as u64).to_le_bytes();
        crc32(&[if self == Format::Two { &position } else { &[] }, length, payload]).to_le_bytes()
    }
}

/// An open write-ahead log.
#[derive(Debug)]
pub struct Wal {
    path: PathBuf,
    file: File,
    /// Records that are not written yet.
    buffer: Vec<u8>,
    /// The length of the file.
    written: usize,
    format: Format,
    stats: WalStats,
    bugs: Bugs,
}

/// Counts since the log was opened.
#[derive(Debug, Clone, Copy, Default)]
pub struct WalStats {
    /// How many fsyncs were done, of files and directories.
    pub fsyncs: u64,
    /// How long they took together.
    pub fsync_time: Duration,
    /// How long the slowest took.
    pub fsync_time_max: Duration,
    /// How many bytes were written.
    pub bytes: u64,
}

impl Wal {
    /// Opens the log in `dir`, which is created if it is missing, and passes its records to `replay` in order.
    ///
    /// # Errors
    ///
    /// Fails if the disk fails, the file is not a refkv log, a record is damaged other than by a torn write, or
    /// `replay` rejects a record.
    pub fn recover(dir: &Path, bugs: Bugs, replay: Replay<'_>) -> Result<Wal> {
        Wal::recover_as(Format::One, dir, bugs, replay)
    }

    /// Like [`Wal::recover`], for a server that writes this format.
    pub(crate) fn recover_as(format: Format, dir: &Path, bugs: Bugs, replay: Replay<'_>) -> Result<Wal> {
        std::fs::create_dir_all(dir)
            .with_context(|| format!("cannot make the data directory {}", dir.display()))?;
        let path = dir.join("wal");
        if !path.exists() {
            replace(&path, format.magic()).with_context(|| format!("cannot make {}", path.display()))?;
        }
        let mut bytes = std::fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
        if format > Format::One && bytes.starts_with(MAGIC) {
            eprintln!("refkv: {}: converting the log to format 2", path.display());
            bytes = convert(&bytes, bugs).with_context(|| format!("cannot convert {}", path.display()))?;
        }
        let sound = read(format, &bytes, replay).with_context(|| format!("cannot use {}", path.display()))?;
        // Broken under the bug: once records follow the torn one, it is indistinguishable from disk corruption.
        let kept = if bugs.has(BugKind::TornTailKept) { bytes.len() } else { sound };
        if kept < bytes.len() {
            eprintln!("refkv: {}: cut off {} bytes of a torn write", path.display(), bytes.len() - kept);
        }
        // The data may be only in the page cache: the previous process may have died between a write and its fsync, or
        // after a failed fsync, which a second fsync does not repair. Rewriting the file makes the data durable.
        replace(&path, &bytes[..kept]).with_context(|| format!("cannot rewrite {}", path.display()))?;
        let file = OpenOptions::new().append(true).open(&path)?;
        Ok(Wal { path, file, buffer: Vec::new(), written: kept, format, stats: WalStats::default(), bugs })
    }

    /// Appends records. They are durable after the next [`Wal::sync`]; a record that replaces all others is made
    /// durable immediately.
    ///
    /// # Errors
    ///
    /// Fails if the disk fails. The file's contents are then unknown, and the process must exit (an fsync that failed
    /// once may succeed the next time without having written anything).
    pub fn push(&mut self, records: &[Record]) -> Result<()> {
        for record in records {
            if record.replaces_all {
                self.checkpoint(record)?;
            } else {
                encode(self.format, self.written, &record.json, &mut self.buffer)?;
            }
        }
        Ok(())
    }

    /// Makes all appended records durable.
    ///
    /// # Errors
    ///
    /// As for [`Wal::push`].
    pub fn sync(&mut self) -> Result<()> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        self.file.write_all(&self.buffer).context("cannot write the log")?;
        self.stats.bytes += self.buffer.len() as u64;
        self.written += self.buffer.len();
        self.buffer.clear();
        let begin = Instant::now();
        self.file.sync_data().context("cannot fsync the log")?;
        self.stats.count_fsyncs(1, begin);
        Ok(())
    }

    /// The counters since the log was opened.
    pub fn stats(&self) -> WalStats {
        self.stats
    }

    fn checkpoint(&mut self, record: &Record) -> Result<()> {
        // The checkpoint supersedes all earlier records, including the buffered ones.
        self.buffer.clear();
        let mut bytes = self.format.magic().to_vec();
        encode(self.format, 0, &record.json, &mut bytes)?;
        self.written = bytes.len();
        let begin = Instant::now();
        // Broken under the bug: the directory is not synced, so a power failure may bring back the old log.
        let put = if self.bugs.has(BugKind::DirectoryNotSynced) { rename_over } else { replace };
        put(&self.path, &bytes).context("cannot write a checkpoint")?;
        self.stats.count_fsyncs(2, begin);
        self.stats.bytes += bytes.len() as u64;
        self.file = OpenOptions::new().append(true).open(&self.path)?;
        Ok(())
    }
}

impl WalStats {
    fn count_fsyncs(&mut self, count: u64, begin: Instant) {
        let time = begin.elapsed();
        self.fsyncs += count;
        self.fsync_time += time;
        self.fsync_time_max = self.fsync_time_max.max(time);
    }
}

/// Replaces the file at `path` atomically and durably: syncs the new file, renames it, and syncs the directory.
pub(crate) fn replace(path: &Path, bytes: &[u8]) -> Result<()> {
    rename_over(path, bytes)?;
    Ok(File::open(path.parent().unwrap_or(Path::new(".")))?.sync_all()?)
}

/// Writes and syncs a temporary file next to `path`, and renames it to `path`. Does not sync the directory.
fn rename_over(path: &Path, bytes: &[u8]) -> Result<()> {
    let new = path.with_extension("new");
    let mut file = File::create(&new)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    std::fs::rename(&new, path)?;
    Ok(())
}

/// The intact records of a log in format 1, as a log in format 2.
fn convert(old: &[u8], bugs: Bugs) -> Result<Vec<u8>> {
    let mut new = Format::Two.magic().to_vec();
    read(Format::One, old, &mut |json| {
        // Broken under the bug: only the first record is converted, as if the checkpoint were the whole log.
        let is_dropped = bugs.has(BugKind::MigrationDropsEntries) && new.len() > MAGIC.len();
        if is_dropped { Ok(()) } else { encode(Format::Two, 0, json, &mut new) }
    })?;
    Ok(new)
}

/// Appends a record to `to`, which will follow `offset` bytes in the file.
fn encode(format: Format, offset: usize, payload: &[u8], to: &mut Vec<u8>) -> Result<()> {
    let length = u32::try_from(payload.len()).context("a record is longer than 4 GiB")?.to_le_bytes();
    let checksum = format.checksum(offset + to.len(), &length, payload);
    to.extend(MARK);
    to.extend(length);
    to.extend(checksum);
    to.extend(payload);
    Ok(())
}

/// The payload of the record that begins at `at`, if the record is complete and its checksum is correct.
fn payload_at(format: Format, bytes: &[u8], at: usize) -> Option<&[u8]> {
    let header = bytes.get(at..at + HEADER_BYTES)?;
    let (mark, length, crc) = (&header[..4], &header[4..8], &header[8..]);
    let end = at + HEADER_BYTES + u32::from_le_bytes(length.try_into().ok()?) as usize;
    let payload = bytes.get(at + HEADER_BYTES..end)?;
    (mark == MARK && crc == format.checksum(at, length, payload)).then_some(payload)
}

/// A callback that applies one record of the log, or returns why the record is invalid.
pub type Replay<'a> = &'a mut dyn FnMut(&[u8]) -> Result<()>;

/// Passes the records of a file to `replay`. Returns the length of the intact prefix.
fn read(format: Format, bytes: &[u8], replay: Replay<'_>) -> Result<usize> {
    let magic = format.magic();
    if !bytes.starts_with(magic) {
        bail!("not a refkv log: the file does not begin with {:?}", String::from_utf8_lossy(magic));
    }
    let mut at = magic.len();
    while let Some(payload) = payload_at(format, bytes, at) {
        replay(payload).with_context(|| format!("the record at byte {at}"))?;
        at += HEADER_BYTES + payload.len();
    }
    if let Some(next) = (at + 1..bytes.len()).find(|next| payload_at(format, bytes, *next).is_some()) {
        bail!(
            "the record at byte {at} is damaged, but the one at byte {next} is intact, so this is not a \
             torn write. {RECOVERY_ADVICE}"
        );
    }
    if !is_torn(bytes, at) {
        bail!(
            "the record at byte {at} is damaged, but complete, so this is not a torn write. {RECOVERY_ADVICE}"
        );
    }
    Ok(at)
}

/// Whether a write that did not finish can have left the bytes from `at` on, which begin with no intact record. Up to
/// their first unwritten sector, they must then be the beginning of a record.
fn is_torn(bytes: &[u8], at: usize) -> bool {
    let (first, others) = bytes[at..].split_at((SECTOR_BYTES - at % SECTOR_BYTES).min(bytes.len() - at));
    let sectors = [first].into_iter().chain(others.chunks(SECTOR_BYTES));
    let written: usize = sectors.take_while(|it| it.iter().any(|&byte| byte != 0)).map(<[u8]>::len).sum();
    let Some((header, payload)) = bytes[at..at + written].split_at_checked(HEADER_BYTES) else { return true };
    let length = u32::from_le_bytes([header[4], header[5], header[6], header[7]]) as usize;
    // The length may be damaged too, so the payload must confirm that it is incomplete.
    header.starts_with(&MARK) && length > payload.len() && is_unfinished_json(payload)
}

fn is_unfinished_json(text: &[u8]) -> bool {
    // The beginning of a number can be a whole number, or a syntax error.
    let end = text.iter().rposition(|byte| !b"0123456789+-.eE".contains(byte)).map_or(0, |last| last + 1);
    serde_json::from_slice::<IgnoredAny>(&text[..end]).is_err_and(|error| error.is_eof())
}

/// CRC-32 as in zlib and Ethernet (reflected polynomial 0xEDB88320).
fn crc32(parts: &[&[u8]]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    parts.iter().for_each(|part| hasher.update(part));
    hasher.finalize()
}

#[cfg(test)]
mod tests {
    use super::*;

    const RECORDS: [&str; 4] = [r#"{"vote":1}"#, r#"{"entry":1}"#, r#"{"entry":2}"#, r#"{"entry":3}"#];

    fn records() -> Vec<Record> {
        RECORDS.iter().map(|text| Record { json: (*text).into(), replaces_all: false }).collect()
    }

    fn open(dir: &Path) -> (Wal, Vec<String>) {
        open_as(Format::One, dir, Bugs::default()).unwrap()
    }

    fn open_as(format: Format, dir: &Path, bugs: Bugs) -> Result<(Wal, Vec<String>)> {
        let mut found = Vec::new();
        let mut replay = |json: &[u8]| {
            found.push(String::from_utf8(json.to_vec())?);
            Ok(())
        };
        let wal = Wal::recover_as(format, dir, bugs, &mut replay)?;
        Ok((wal, found))
    }

    /// The bytes of a log file with the first `count` test records.
    fn file(count: usize) -> Vec<u8> {
        let mut bytes = MAGIC.to_vec();
        RECORDS[..count].iter().for_each(|text| encode(Format::One, 0, text.as_bytes(), &mut bytes).unwrap());
        bytes
    }

    #[test]
    fn crc32_of_the_standard_check_string() {
        assert_eq!(crc32(&[b"1234", b"56789"]), 0xcbf4_3926);
    }

    #[test]
    fn synced_records_are_read_back_and_unsynced_ones_are_lost() {
        let dir = tempfile::tempdir().unwrap();
        let (mut wal, empty) = open(dir.path());
        assert!(empty.is_empty());
        wal.push(&records()[..3]).unwrap();
        wal.sync().unwrap();
        wal.push(&records()[3..]).unwrap();
        drop(wal);
        assert_eq!(open(dir.path()).1, RECORDS[..3]);
    }

    #[test]
    fn the_second_version_converts_a_log_that_the_first_then_refuses() {
        let dir = tempfile::tempdir().unwrap();
        let second = |bugs| open_as(Format::Two, dir.path(), bugs).unwrap();
        std::fs::write(dir.path().join("wal"), file(2)).unwrap();
        let (mut wal, found) = second(Bugs::default());
        assert_eq!(found, RECORDS[..2]);
        for record in records()[2..].chunks(1) {
            wal.push(record).and_then(|()| wal.sync()).unwrap();
        }
        assert_eq!(second(Bugs::default()).1, RECORDS);
        assert!(open_as(Format::One, dir.path(), Bugs::default()).is_err());
        std::fs::write(dir.path().join("wal"), file(3)).unwrap();
        assert_eq!(second(Bugs::only(BugKind::MigrationDropsEntries)).1, RECORDS[..1]);
    }

    #[test]
    fn a_replace_all_record_discards_earlier_records() {
        let dir = tempfile::tempdir().unwrap();
        let (mut wal, _) = open(dir.path());
        wal.push(&records()).unwrap();
        wal.push(&[Record { json: b"{}".to_vec(), replaces_all: true }]).unwrap();
        wal.push(&records()[..1]).unwrap();
        wal.sync().unwrap();
        drop(wal);
        assert_eq!(open(dir.path()).1, ["{}", RECORDS[0]]);
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1, "no half-made file is left");
    }

    #[test]
    fn a_tail_torn_at_any_byte_is_cut_off_and_the_log_goes_on() {
        let bytes = file(RECORDS.len());
        for length in MAGIC.len()..bytes.len() {
            let dir = tempfile::tempdir().unwrap();
            std::fs::write(dir.path().join("wal"), &bytes[..length]).unwrap();
            let whole = (0..RECORDS.len()).rfind(|count| file(*count).len() <= length).unwrap();
            let (mut wal, found) = open(dir.path());
            assert_eq!(found, RECORDS[..whole], "torn at {length}");
            assert_eq!(std::fs::metadata(dir.path().join("wal")).unwrap().len(), file(whole).len() as u64);
            wal.push(&records()[..1]).unwrap();
            wal.sync().unwrap();
            let expected = [&RECORDS[..whole], &RECORDS[..1]].concat();
            assert_eq!(open(dir.path()).1, expected, "torn at {length}, then written");
        }
    }

    /// Regression: damage to the last record was taken for a torn write, so an acknowledged entry was cut off.
    #[test]
    fn a_flipped_bit_is_refused_in_any_record() {
        let bytes = file(RECORDS.len());
        for (at, bit) in (0..bytes.len()).flat_map(|at| (0..8).map(move |bit| (at, bit))) {
            let mut flipped = bytes.clone();
            flipped[at] ^= 1 << bit;
            assert!(read(Format::One, &flipped, &mut |_| Ok(())).is_err(), "byte {at} bit {bit}");
        }
    }

    #[test]
    fn a_length_beyond_the_end_of_the_file_does_not_hide_other_damage() {
        let (bytes, begins) = (file(2), [file(0).len(), file(1).len()]);
        let flips = (begins[1]..bytes.len()).flat_map(|at| (0..8).map(move |bit| (at, bit)));
        for (begin, (at, bit)) in flips.flat_map(|flip| begins.map(|begin| (begin, flip))) {
            let mut flipped = bytes.clone();
            flipped[at] ^= 1 << bit;
            flipped[begin + 7] |= 0x40;
            // Only a change to the structure of the last payload can make it look unfinished.
            let is_structure = at >= begins[1] + HEADER_BYTES && b"{}\":".contains(&bytes[at])
                || b"{[\"\\".contains(&flipped[at]);
            let is_refused = read(Format::One, &flipped, &mut |_| Ok(())).is_err();
            assert!(is_refused || begin == begins[1] && is_structure, "record {begin} byte {at} bit {bit}");
        }
    }

    #[test]
    fn damage_before_a_torn_record_is_refused() {
        let (bytes, second) = (file(2), file(1).len());
        for at in MAGIC.len()..second {
            for zeros in [0, 2 * SECTOR_BYTES] {
                let mut damaged = [&bytes[..bytes.len() - 1], &vec![0; zeros]].concat();
                damaged[at] ^= 0x40;
                assert!(read(Format::One, &damaged, &mut |_| Ok(())).is_err(), "byte {at}, {zeros} zeros");
            }
        }
    }

    #[test]
    fn every_beginning_of_a_json_value_is_unfinished() {
        let text = r#"{"a":[-1.5e+10,0,true,false,null,{}],"é\u00e9\"\\":"1e"}"#.as_bytes();
        assert!((0..text.len()).all(|end| is_unfinished_json(&text[..end])) && !is_unfinished_json(text));
    }

    #[test]
    fn a_last_record_with_any_unwritten_sector_is_cut_off() {
        let (mut bytes, sound) = (file(1), file(1).len());
        encode(Format::One, 0, format!("{:?}", "x".repeat(3 * SECTOR_BYTES)).as_bytes(), &mut bytes).unwrap();
        for sector in (0..bytes.len()).step_by(SECTOR_BYTES) {
            let mut torn = bytes.clone();
            torn[sector.max(sound)..bytes.len().min(sector + SECTOR_BYTES)].fill(0);
            assert_eq!(read(Format::One, &torn, &mut |_| Ok(())).unwrap(), sound, "byte {sector}");
        }
    }

    #[test]
    fn the_corruption_error_gives_the_position_and_a_remedy() {
        let mut bytes = file(RECORDS.len());
        bytes[MAGIC.len() + HEADER_BYTES + 2] ^= 1;
        let error = read(Format::One, &bytes, &mut |_| Ok(())).unwrap_err().to_string();
        assert!(
            error.contains("the record at byte 12 is damaged") && error.contains("add a new one"),
            "{error}"
        );
    }
}
