//! Reads and writes the folder of a hunt.

use std::fs::{self, File, TryLockError};
use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use squall_history::text::count;

use super::{FORMAT, Finding, Header, Hunt, HuntRun, Links, Outcome, State, Trigger};
use crate::store::config::slug;
use crate::store::files;
use crate::{Run, Store};

const DIR: &str = "hunts";

impl Hunt {
    /// The name of the file that marks a folder as a hunt.
    pub const FILE: &str = "hunt.json";

    /// The name of the file with the runs.
    pub const RUNS_FILE: &str = "runs.jsonl";

    /// Reads a hunt. Adds a warning to the header if a record of a run is damaged or missing.
    ///
    /// # Errors
    /// `hunt.json` cannot be read, or has a newer format.
    pub fn load(dir: &Path) -> Result<Hunt> {
        Hunt { dir: dir.to_owned(), header: read_header(dir)?, runs: Vec::new() }.with_runs()
    }

    fn with_runs(mut self) -> Result<Hunt> {
        let warnings = std::mem::take(&mut self.header.warnings);
        let mut hunt = self.reread()?;
        let damage = std::mem::replace(&mut hunt.header.warnings, warnings);
        hunt.header.warnings.retain(|warning| !damage.contains(warning));
        hunt.header.warnings.extend(damage);
        Ok(hunt)
    }

    /// Reads the runs again, and replaces the warnings by those about their records.
    ///
    /// # Errors
    /// `runs.jsonl` cannot be read.
    pub fn reread(mut self) -> Result<Hunt> {
        let path = self.dir.join(Hunt::RUNS_FILE);
        let bytes = match fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            bytes => bytes.with_context(|| format!("cannot read {}", path.display()))?,
        };
        let (mut runs, mut unread) = (Vec::new(), Vec::new());
        for (line, number) in bytes.split(|&byte| byte == b'\n').zip(1..).filter(|(line, _)| !line.is_empty())
        {
            match serde_json::from_slice::<HuntRun>(line) {
                Ok(run) if run.outcome != Outcome::Invalid || !run.causes.is_empty() => runs.push(run),
                other => unread.push((number, line, other.is_err_and(|error| error.is_eof()))),
            }
        }
        // Each kill of the writer may have truncated one line. That is harmless unless a violation is lost with it.
        let mut kills = self.header.resumed as usize + usize::from(self.header.state != State::Finished);
        unread.retain(|&(_, line, is_truncated)| {
            let text = String::from_utf8_lossy(line);
            let is_recorded = |run: &HuntRun| !run.id.is_empty() && text.contains(&format!("\"{}\"", run.id));
            let is_harmless =
                is_truncated && kills > 0 && (!text.contains("\"invalid\"") || runs.iter().any(is_recorded));
            kills -= usize::from(is_harmless);
            !is_harmless
        });
        let (id, file) = (self.id(), Hunt::RUNS_FILE);
        let damaged = unread.first().map(|(number, ..)| {
            let records = count(unread.len(), "damaged record");
            format!("{id} may have lost a finding: {file} has {records}, the first in line {number}")
        });
        let missing = self.header.recorded.saturating_sub(runs.len() + unread.len());
        let missing = (missing > 0)
            .then(|| format!("{id} may have lost a finding: {file} lacks {}", count(missing, "run")));
        self.header.warnings = damaged.into_iter().chain(missing).collect();
        self.header.recorded = self.header.recorded.max(runs.len());
        // The header is written less often than the runs.
        self.header.elapsed_s = runs.iter().map(|run| run.after_s).fold(self.header.elapsed_s, f64::max);
        Ok(Hunt { runs, ..self }.with_effects())
    }

    /// Gives the needs, which are stored by name, the effects that the violations record.
    fn with_effects(mut self) -> Hunt {
        for cause in self.runs.iter_mut().flat_map(|run| &mut run.causes) {
            cause.earlier = cause.earlier.iter().map(|need| cause.with_effects(need.clone())).collect();
        }
        let mut all = std::mem::take(&mut self.header.inquiries);
        for trials in &mut all {
            if let Some((_, cause)) = self.sighted(&trials.smallest) {
                trials.needs = trials.needs.iter().map(|need| cause.with_effects(need.clone())).collect();
            }
        }
        self.header.inquiries = all;
        self
    }

    /// The hunt's page.
    pub fn page_path(&self) -> PathBuf {
        self.dir.join("report.html")
    }

    pub(super) fn write_page(&self, findings: &[Finding]) -> Result<()> {
        let page = self.page(findings, Links::Files);
        files::replace(&self.page_path(), |out| out.write_all(page.as_bytes()))
    }

    /// The folder of the fault schedules that the hunt generated.
    pub fn schedules_dir(&self) -> PathBuf {
        self.dir.join("schedules")
    }

    /// The folder of a run, unless it was removed.
    pub fn kept(&self, run: &HuntRun) -> Option<Run> {
        // A hunt may come from another machine, so do not trust the id: it must not be a path out of the store.
        let is_name = Path::new(&run.id).file_name().is_some_and(|name| *name == *run.id);
        let run = Run::at(self.dir.parent()?.parent()?.join(&run.id));
        (is_name && run.config_path().exists()).then_some(run)
    }

    /// Whether a process is writing the hunt.
    pub fn is_running(&self) -> bool {
        let file = File::open(self.dir.join(Hunt::RUNS_FILE));
        file.is_ok_and(|file| matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)))
    }
}

fn read_header(dir: &Path) -> Result<Header> {
    let path = dir.join(Hunt::FILE);
    let read = || {
        let document: serde_json::Value = serde_json::from_slice(&fs::read(&path)?)?;
        let format = document["format"].as_u64().context("it has no format number")?;
        ensure!(format <= FORMAT.into(), "it has format {format}, which needs a newer squall");
        Ok(serde_json::from_value(document)?)
    };
    read().with_context(|| format!("cannot read {}", path.display()))
}

impl Store {
    /// The stored hunts whose header passes a filter, newest first. Folders that cannot be read are left out.
    pub fn hunts(&self, wanted: impl Fn(&Header) -> bool) -> impl Iterator<Item = Hunt> {
        let dirs =
            fs::read_dir(self.dir().join(DIR)).into_iter().flatten().flatten().map(|entry| entry.path());
        let mut hunts: Vec<Hunt> = dirs
            .filter_map(|dir| {
                Some(Hunt { header: read_header(&dir).ok().filter(&wanted)?, dir, runs: Vec::new() })
            })
            .collect();
        hunts.sort_by(|a, b| (b.header.started, &b.dir).cmp(&(a.header.started, &a.dir)));
        hunts.into_iter().filter_map(|hunt| hunt.with_runs().ok())
    }

    /// The hunt with exactly this id.
    pub(crate) fn hunt(&self, id: &str) -> Option<Hunt> {
        let mut entries = fs::read_dir(self.dir().join(DIR)).ok()?.flatten();
        Hunt::load(&entries.find(|entry| entry.file_name() == id)?.path()).ok()
    }

    /// The last hunt of the same target that has runs. A shard is compared with the same shard.
    fn previous_hunt(&self, header: &Header) -> Option<Hunt> {
        let part = |header: &Header| header.shard.as_ref().map(|shard| (shard.index, shard.count));
        // Merging the same shards again must not compare them with themselves.
        let is_same = |other: &Header| other.merged.iter().any(|id| header.merged.contains(id));
        let mut earlier = self
            .hunts(|other| other.target == header.target && part(other) == part(header) && !is_same(other));
        earlier.find(|hunt| !hunt.runs.is_empty() && !header.merged.contains(&hunt.id()))
    }
}

/// A hunt that this process writes. It holds a lock, so that no other process resumes the hunt meanwhile.
#[derive(Debug)]
pub struct HuntWriter {
    pub hunt: Hunt,
    /// The result of [`Hunt::findings`] for the runs so far.
    pub findings: Vec<Finding>,
    runs: File,
}

impl HuntWriter {
    /// Creates the folder of a new hunt, and looks up the findings of the previous one.
    ///
    /// # Errors
    /// The store cannot be written.
    pub fn create(store: &Store, mut header: Header) -> Result<HuntWriter> {
        (header.format, header.version) = (FORMAT, env!("CARGO_PKG_VERSION").to_owned());
        if let Some(previous) = store.previous_hunt(&header) {
            for finding in previous.findings().into_iter().filter(|finding| finding.status.is_seen()) {
                header.triggers.insert(finding.signature.key(), Trigger::of(&finding, &previous));
                header.previous.push(finding.signature);
            }
        }
        let parent = store.dir().join(DIR);
        fs::create_dir_all(&parent).with_context(|| format!("cannot create {}", parent.display()))?;
        let part = match &header.shard {
            Some(shard) => format!("-{}of{}", shard.index, shard.count),
            None if header.merged.is_empty() => String::new(),
            None => "-merged".to_owned(),
        };
        let seed: String = header.seed.chars().take(4).collect();
        let id = format!("{}-{}-{}{part}", header.started.compact(), slug(&header.target), slug(&seed));
        let dir = files::create_unique(&parent, &id)?;
        HuntWriter::open(Hunt { dir, header, runs: Vec::new() })
    }

    /// Opens a hunt to add runs to it.
    ///
    /// # Errors
    /// Another process is writing the hunt, or the folder cannot be written.
    pub fn open(hunt: Hunt) -> Result<HuntWriter> {
        let path = hunt.dir.join(Hunt::RUNS_FILE);
        let open = || {
            let mut runs = File::options().create(true).append(true).open(&path)?;
            // Some network file systems do not support locks, so fail only if another process actually holds the lock.
            if matches!(runs.try_lock(), Err(TryLockError::WouldBlock)) {
                bail!("another process is running this hunt");
            }
            // The last line may be incomplete if the previous writer was killed.
            if fs::read(&path)?.last().is_some_and(|&byte| byte != b'\n') {
                runs.write_all(b"\n")?;
            }
            Ok(runs)
        };
        let runs = open().with_context(|| format!("cannot write {}", path.display()))?;
        let writer = HuntWriter { findings: hunt.findings(), hunt, runs };
        writer.save()?;
        Ok(writer)
    }

    /// Appends runs, and removes the folders of the runs that exceed the cap of their findings.
    ///
    /// # Errors
    /// `runs.jsonl` cannot be written.
    pub fn add(&mut self, runs: impl IntoIterator<Item = HuntRun>) -> Result<()> {
        let mut has_causes = false;
        for run in runs {
            let line = serde_json::to_string(&run)? + "\n";
            let failed = || format!("cannot write {}", self.hunt.dir.join(Hunt::RUNS_FILE).display());
            self.runs.write_all(line.as_bytes()).with_context(failed)?;
            has_causes |= run.trial || !run.causes.is_empty();
            self.hunt.runs.push(run);
            self.hunt.header.recorded += 1;
        }
        if has_causes {
            self.findings = self.hunt.findings();
            for run in self.hunt.surplus(&self.findings).iter().filter(|run| run.remarks().labels.is_empty())
            {
                // Ignore errors: a leftover folder is harmless.
                let _ = fs::remove_dir_all(run.dir());
            }
        }
        for finding in self.findings.iter_mut().filter(|finding| !finding.status.is_seen()) {
            finding.status = self.hunt.status_of_unseen(&finding.signature);
        }
        Ok(())
    }

    /// Writes the header and the page.
    ///
    /// # Errors
    /// Fails if either file cannot be written.
    pub fn save(&self) -> Result<()> {
        files::replace_json(&self.hunt.dir.join(Hunt::FILE), &self.hunt.header)?;
        self.hunt.write_page(&self.findings)
    }
}
