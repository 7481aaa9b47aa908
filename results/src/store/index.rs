//! A cache of the summaries of a store's runs: `index.json`.
//!
//! Each entry records the sizes and modification times of its source files. If they have changed, the run is read
//! again, and entries without a directory are dropped. So the list is correct even if the index is missing, stale or
//! copied from another store.

use std::collections::BTreeMap;
use std::fs;

use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use serde::{Deserialize, Serialize};

use super::files;
use crate::{ListedRun, Run};

const FORMAT: u32 = 5;

#[derive(Default, Serialize, Deserialize)]
struct Stored {
    format: u32,
    runs: BTreeMap<String, Entry>,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Entry {
    /// Size and modification time (nanoseconds since 1970) of `run.toml`, then of `verdict.json`; zeros where missing.
    stamp: [u64; 4],
    summary: ListedRun,
    /// The figures that require reading the history. `None` until a trend needs them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    measured: Option<Measured>,
}

/// Figures for which the history has to be read.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Measured {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    worst_recovery_ns: Option<u64>,
}

pub(crate) struct Index {
    path: PathBuf,
    stored: BTreeMap<String, Entry>,
    fresh: BTreeMap<String, Entry>,
}

impl Index {
    pub(crate) fn load(store: &Path) -> Index {
        let path = store.join("index.json");
        let stored: Option<Stored> = fs::read(&path).ok().and_then(|json| serde_json::from_slice(&json).ok());
        let stored = stored.filter(|stored| stored.format == FORMAT).unwrap_or_default();
        Index { path, stored: stored.runs, fresh: BTreeMap::new() }
    }

    pub(crate) fn summary(&mut self, run: &Run) -> ListedRun {
        let stamp = stamp(run);
        let entry = match self.stored.get(run.id()) {
            Some(entry) if entry.stamp == stamp => {
                let mut entry = entry.clone();
                entry.summary.refresh(run);
                entry
            }
            _ => Entry { stamp, summary: ListedRun::read(run), measured: None },
        };
        self.fresh.insert(run.id().to_owned(), entry.clone());
        entry.summary
    }

    /// The worst recovery time of a run, cached or else computed by `measure`. Call `summary` for the run first.
    pub(crate) fn worst_recovery_ns(&mut self, run: &Run, measure: fn(&Run) -> Option<u64>) -> Option<u64> {
        let measured = &mut self.fresh.get_mut(run.id())?.measured;
        measured.get_or_insert_with(|| Measured { worst_recovery_ns: measure(run) }).worst_recovery_ns
    }

    /// Writes the index if it changed. A store that cannot be written to is still listed, only more slowly.
    pub(crate) fn save(self) {
        if self.fresh == self.stored {
            return;
        }
        let stored = Stored { format: FORMAT, runs: self.fresh };
        let _ = files::replace(&self.path, |out| Ok(serde_json::to_writer(out, &stored)?));
    }
}

fn stamp(run: &Run) -> [u64; 4] {
    let [config, verdict] = [run.config_path(), run.verdict_path()].map(|path| {
        let meta = fs::metadata(path).ok()?;
        let modified = meta.modified().ok()?.duration_since(UNIX_EPOCH).ok()?;
        Some((meta.len(), modified.as_nanos() as u64))
    });
    let ((a, b), (c, d)) = (config.unwrap_or_default(), verdict.unwrap_or_default());
    [a, b, c, d]
}
