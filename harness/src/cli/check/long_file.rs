//! Judges a long history file in parts, without loading it. Standard input is such a file once it is spooled.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;
use std::time::Instant;

use anyhow::Result;
use squall_checkers::history::{self, FileFormat, Parsed};
use squall_checkers::{RecordedBy, StoredRun};

use super::sources::Named;
use super::{Checking, Judged, still_open};
use crate::long_run;

/// A file is long if its history takes more memory than this. The limit is higher than that for a run, because loading
/// a file is faster than checking it in parts, and no cluster needs the memory.
const FILE_BYTES_MAX: usize = 1 << 30;

/// The size of a history is extrapolated from this many bytes of its file.
const SAMPLE_BYTES: u64 = 1 << 16;

/// This many bytes of a file choose its checkers.
const BEGINNING_BYTES: u64 = 1 << 20;

impl Checking<'_> {
    /// Judges a file in parts. Returns `None` if it is to be loaded as a whole.
    pub(super) fn long_file(
        &self,
        path: &Path,
        name: &str,
        named: &Named,
        begun: Instant,
    ) -> Result<Option<Judged>> {
        let bytes_max = long_run::limit(FILE_BYTES_MAX)?;
        let estimate = || {
            let samples = (path.metadata().ok()?.len() as f64 / SAMPLE_BYTES as f64).max(1.0);
            Some(self.beginning(path, SAMPLE_BYTES)?.history.memory_bytes() as f64 * samples)
        };
        let is_long = long_run::may_exceed(path, bytes_max) && estimate() > Some(bytes_max as f64);
        Ok(is_long.then(|| self.in_parts(path, name, named, false, begun)).flatten())
    }

    /// Judges a file in parts, if it is long and its form, its checkers and the flags allow that. `is_open` says that
    /// the writer has not finished.
    pub(super) fn in_parts(
        &self,
        path: &Path,
        name: &str,
        named: &Named,
        is_open: bool,
        begun: Instant,
    ) -> Option<Judged> {
        if self.args.report.is_some() || self.args.profile {
            return None;
        }
        let mut parsed = self.beginning(path, BEGINNING_BYTES)?;
        let (chosen, facts) = self.prepare(&mut parsed, name, named).ok()?;
        self.begin_with_initial(&chosen.judge, &mut parsed.history).ok()?;
        let stored = StoredRun {
            path,
            recorded_by: RecordedBy::Other(&parsed.history),
            is_cut_off: is_open || parsed.history.is_cut_off(),
            bytes_max: long_run::bytes_max().ok()?,
        };
        let (verdict, excerpt) = chosen.judge.judge_long_run(&stored, &self.budget(begun)).ok()??;
        // The excerpt ends with the event that marks it as cut off.
        parsed.warnings.extend(is_open.then(|| still_open(excerpt.len_of_run() - 1)));
        parsed.history = excerpt;
        Some(Judged::of_import(name, parsed, (chosen, facts), (verdict, None)))
    }

    /// The complete events in the first bytes of a file, if that is JSON lines in real-time order.
    fn beginning(&self, path: &Path, bytes: u64) -> Option<Parsed> {
        let mut parsed =
            history::read_with(File::open(path).ok()?.take(bytes), "", &self.read_options).ok()?;
        if std::mem::take(&mut parsed.torn) {
            parsed.warnings.pop();
        }
        (parsed.file_format() == FileFormat::Jsonl && parsed.history.has_real_time()).then_some(parsed)
    }
}
