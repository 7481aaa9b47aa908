//! Decides which histories are too long to load, and judges the stored history of such a run.

use std::path::Path;

use anyhow::Result;
use squall_checkers::{Budget, History, Judge, RecordedBy, StoredRun, Verdict};
use squall_results::{Run, RunConfig};

use crate::exit::BadArgument;
use crate::spec::values::parse_size;

/// The variable that sets the size above which a history is long.
const VARIABLE: &str = "SQUALL_LONG_HISTORY";

/// A history that takes more memory than this is long: about 700,000 operations on registers.
const BYTES_MAX: usize = 32 << 20;

/// A history takes less than this many times the size of its file in memory, so a smaller file need not be examined.
const COMPRESSION_MAX: u64 = 256;

/// The memory that a history may take before it counts as long.
pub(crate) fn bytes_max() -> Result<usize, BadArgument> {
    limit(BYTES_MAX)
}

/// The size that the variable gives, or else the default.
pub(crate) fn limit(default: usize) -> Result<usize, BadArgument> {
    let Ok(text) = std::env::var(VARIABLE) else { return Ok(default) };
    parse_size(&text).map_err(|why| BadArgument(format!("{VARIABLE}={text}: {why}")))
}

/// Whether this is a regular file that is large enough to hold a history of more than `bytes_max` in memory.
pub(crate) fn may_exceed(path: &Path, bytes_max: usize) -> bool {
    path.metadata()
        .is_ok_and(|file| file.is_file() && file.len().saturating_mul(COMPRESSION_MAX) >= bytes_max as u64)
}

/// The verdict on a long run, and the excerpt of its history to which the verdict refers. Returns `None` if the history
/// is to be loaded as a whole.
pub(crate) fn judge(
    judge: &Judge,
    run: &Run,
    config: &RunConfig,
    is_cut_off: bool,
    budget: &Budget,
) -> Result<Option<(Verdict, History)>> {
    let (path, bytes_max) = (&run.history_path(), bytes_max()?);
    if !may_exceed(path, bytes_max) {
        return Ok(None);
    }
    let recorded_by = RecordedBy::Squall(config.origin());
    Ok(judge.judge_long_run(&StoredRun { path, recorded_by, is_cut_off, bytes_max }, budget)?)
}
