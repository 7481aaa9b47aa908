//! The run store: a folder of runs, and the files of each run.

use std::cmp::Reverse;
use std::fmt;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::store::index::Index;
use crate::{ListedRun, Run, RunConfig, RunStatus, Timestamp};

/// A folder of runs. It need not exist until the first run is created.
#[derive(Clone, Debug)]
pub struct Store {
    dir: PathBuf,
}

/// Why a run could not be found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FindError {
    /// The store holds no runs at all.
    Empty {
        /// The store's directory.
        store: PathBuf,
    },
    /// The path does not exist, or is not a run.
    NoRun {
        /// The path.
        path: PathBuf,
    },
    /// No run matches; the newest are offered instead.
    Unmatched {
        /// The search string.
        wanted: String,
        /// The newest ids.
        newest: Vec<String>,
    },
    /// Several runs match.
    Ambiguous {
        /// The search string.
        wanted: String,
        /// Every id that matches, newest first.
        candidates: Vec<String>,
    },
}

/// How many ids an error message lists.
const LISTED: usize = 8;

impl fmt::Display for FindError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ids = match self {
            FindError::Empty { store } => {
                return write!(f, "there are no runs in {}; `squall test` makes one", store.display());
            }
            FindError::NoRun { path } => {
                let shown = path.display();
                match path.exists() {
                    true => write!(f, "{shown} is not a run (it has no run.toml and no history)")?,
                    false => write!(f, "there is nothing at {shown}")?,
                }
                return f.write_str(": give a run's directory, its id, a prefix of its id, or latest");
            }
            FindError::Unmatched { wanted, newest } => {
                write!(f, "no run matches {wanted:?}; the newest are:")?;
                newest
            }
            FindError::Ambiguous { wanted, candidates } => {
                write!(f, "{wanted:?} matches {} runs:", candidates.len())?;
                candidates
            }
        };
        for id in ids.iter().take(LISTED) {
            write!(f, "\n  {id}")?;
        }
        if ids.len() > LISTED {
            write!(f, "\n  and {} more", ids.len() - LISTED)?;
        }
        Ok(())
    }
}

impl std::error::Error for FindError {}

impl Store {
    /// The store in that directory, by convention `results/runs`.
    pub fn open(dir: impl Into<PathBuf>) -> Store {
        Store { dir: dir.into() }
    }

    /// Its directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Creates the directory of a new run with its `run.toml`. Creating the directory claims the id atomically, so if
    /// two runs would get the same id, the later one gets the suffix `-2`.
    pub fn create(&self, config: &RunConfig) -> Result<Run> {
        fs::create_dir_all(&self.dir).with_context(|| format!("cannot create {}", self.dir.display()))?;
        let run = Run::at(files::create_unique(&self.dir, &config.run_id())?);
        run.write_config(config)?;
        Ok(run)
    }

    /// Every run, newest first.
    pub fn runs(&self) -> Result<Vec<Run>> {
        let mut runs: Vec<Run> =
            files::paths_in(&self.dir)?.into_iter().map(Run::at).filter(looks_like_a_run).collect();
        runs.sort_by(|a, b| sort_key(b.id()).cmp(&sort_key(a.id())));
        // An id has a resolution of one second, so break ties by the start time in `run.toml`.
        for tied in
            runs.chunk_by_mut(|a, b| sort_key(a.id()).0 == sort_key(b.id()).0).filter(|tied| tied.len() > 1)
        {
            tied.sort_by_cached_key(|run| Reverse(run.config().ok().map(|config| config.started)));
        }
        Ok(runs)
    }

    /// The run with exactly this id. Paths are not accepted.
    pub(crate) fn run(&self, id: &str) -> Result<Option<Run>> {
        Ok(self.runs()?.into_iter().find(|run| run.id() == id))
    }

    /// The summary of every run, newest first. Partially written or damaged runs are listed as incomplete.
    pub fn listed(&self) -> Result<Vec<ListedRun>> {
        let runs = self.runs()?;
        let mut index = Index::load(&self.dir);
        let list = runs.iter().map(|run| index.summary(run)).collect();
        index.save();
        Ok(list)
    }

    /// Removes a run of this store with all its files.
    ///
    /// # Errors
    /// Fails if the run is still in progress, does not belong to this store, or cannot be removed.
    pub fn remove(&self, run: &Run) -> Result<()> {
        let own = self.runs()?.into_iter().find(|own| own.id() == run.id() && own.dir() == run.dir());
        let own =
            own.with_context(|| format!("{} is not a run in {}", run.dir().display(), self.dir.display()))?;
        check_origin(&own)?;
        // Hold the lock, so that no run starts in the folder while it is being removed.
        let _held = own.hold().with_context(|| format!("{} is still running", run.id()))?;
        fs::remove_dir_all(own.dir()).with_context(|| format!("cannot remove {}", own.dir().display()))
    }

    /// The runs that began before `than`, oldest first, except for labelled runs and runs in progress. Folders that
    /// might not be runs, or whose labels cannot be read, are skipped too, and `warn` is called with the reason.
    ///
    /// # Errors
    /// The store cannot be read.
    pub fn older(&self, than: Timestamp, mut warn: impl FnMut(anyhow::Error)) -> Result<Vec<ListedRun>> {
        let is_older = |run: &ListedRun| match run.started.parse::<Timestamp>() {
            Ok(started) => started < than,
            // Fall back on the timestamp in the id.
            Err(_) => run.id.get(..15).is_some_and(|id| *id < *than.compact()),
        };
        let mut older = self.listed()?;
        older.retain(|run| is_older(run) && run.labels.is_empty() && run.status != RunStatus::Running);
        older.retain(|summary| {
            let run = Run::at(self.dir.join(&summary.id));
            check_origin(&run).and_then(|()| run.check_remarks()).map_err(&mut warn).is_ok()
        });
        older.reverse();
        Ok(older)
    }

    /// Finds a run by `latest`, by a path to the run or to a file in it, by its id or a prefix of the id, or by a
    /// prefix of any part of the id (`7f3a`, `083012`). The match must be unique.
    pub fn find(&self, wanted: &str) -> Result<Run> {
        let path = Path::new(wanted);
        let names_a_place = wanted.contains(std::path::MAIN_SEPARATOR);
        if names_a_place {
            return run_at_path(path).ok_or_else(|| FindError::NoRun { path: path.to_owned() }.into());
        }
        let runs = self.runs()?;
        let matches: [&dyn Fn(&str) -> bool; 3] =
            [&|id| id == wanted, &|id| !wanted.is_empty() && id.starts_with(wanted), &|id| {
                !wanted.is_empty() && id.split('-').any(|part| part.starts_with(wanted))
            }];
        if wanted == "latest"
            && let Some(run) = runs.first()
        {
            return Ok(run.clone());
        }
        for matches in matches {
            let mut found: Vec<&Run> = runs.iter().filter(|run| matches(run.id())).collect();
            match found.len() {
                0 => {}
                1 => return Ok(found.remove(0).clone()),
                _ => {
                    let candidates = found.iter().map(|run| run.id().to_owned()).collect();
                    return Err(FindError::Ambiguous { wanted: wanted.to_owned(), candidates }.into());
                }
            }
        }
        if path.exists() {
            return run_at_path(path).ok_or_else(|| FindError::NoRun { path: path.to_owned() }.into());
        }
        if runs.is_empty() {
            return Err(FindError::Empty { store: self.dir.clone() }.into());
        }
        let newest = runs.iter().take(LISTED).map(|run| run.id().to_owned()).collect();
        Err(FindError::Unmatched { wanted: wanted.to_owned(), newest }.into())
    }
}

fn run_at_path(path: &Path) -> Option<Run> {
    let dir = if path.is_file() { path.parent()? } else { path };
    let run = Run::at(dir.canonicalize().ok()?);
    looks_like_a_run(&run).then_some(run)
}

/// Whether the directory contains a run's file, or is named like a run: squall may have crashed before writing a file.
fn looks_like_a_run(run: &Run) -> bool {
    run.dir().is_dir()
        && (has_the_shape_of_an_id(run.id()) || run.config_path().exists() || run.history_path().exists())
}

/// The other files and folders that a run may contain, besides those whose paths come from methods of [`Run`].
const OTHER_FILES: [&str; 11] = [
    "evidence.json",
    "inputs",
    "manual-faults",
    "nodes",
    "packets.pcapng",
    "pauses.json",
    "points.json",
    "remarks.toml",
    "roles.jsonl",
    "steps.log.zst",
    "traffic.json",
];

/// Fails unless squall created the folder: it must have a valid `run.toml`, or a run's name and only a run's files.
fn check_origin(run: &Run) -> Result<()> {
    if run.config().is_ok_and(|config| config.started.unix_ms > 0) {
        return Ok(());
    }
    let own = [
        run.config_path(),
        run.history_path(),
        run.faults_path(),
        run.clocks_path(),
        run.leaders_path(),
        run.verdict_path(),
        run.report_path(),
        run.log_path(),
        run.schedule_path(),
    ];
    let own = [&own[..], &OTHER_FILES.map(|name| run.dir().join(name))].concat();
    let shown = run.dir().display();
    let mut entries = fs::read_dir(run.dir()).with_context(|| format!("cannot read {shown}"))?.peekable();
    let has_begun = entries.peek().is_none() || run.config_path().exists();
    let only_own = entries.all(|entry| entry.is_ok_and(|entry| own.contains(&entry.path())));
    anyhow::ensure!(
        has_the_shape_of_an_id(run.id()) && has_begun && only_own,
        "{shown} has no run.toml written by squall, and may not be a run"
    );
    Ok(())
}

fn has_the_shape_of_an_id(id: &str) -> bool {
    let shape =
        |(at, byte): (usize, u8)| if at == 8 || at == 15 { byte == b'-' } else { byte.is_ascii_digit() };
    id.len() > 16 && id.bytes().take(16).enumerate().all(shape)
}

/// Orders ids by time, and ids with the same name by their numeric suffix, so that `-10` comes after `-9`.
fn sort_key(id: &str) -> (&str, usize, &str) {
    (id.get(..15).unwrap_or(id), id.len(), id)
}

pub(crate) mod clocks;
pub(crate) mod config;
pub(crate) mod data;
pub(crate) mod determinism;
pub(crate) mod evidence;
pub(crate) mod files;
pub(crate) mod futures;
pub(crate) mod index;
pub(crate) mod leaders;
pub(crate) mod points;
pub(crate) mod remarks;
pub(crate) mod run;
pub(crate) mod schemas;
pub(crate) mod standings;
pub(crate) mod suites;
pub(crate) mod summary;
pub(crate) mod tested;
#[cfg(test)]
mod tests;
pub(crate) mod timestamp;
pub(crate) mod traces;
