//! Reads and writes the directory of one run.

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use squall_history::{self as history, ReadError};
use squall_history::{FaultEvent, History, Verdict};

use super::config::slug;
use squall_history::node_names;

use super::files;
use crate::{Figures, Remarks, RunConfig, RunData, RunFile, Totals};

const HISTORY: &str = "history.jsonl.zst";

/// One run's directory. Cheap to construct: files are read only on demand.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Run {
    dir: PathBuf,
    id: String,
}

/// The contents of `verdict.json`: the verdict's fields, plus `totals`.
#[derive(Serialize, Deserialize)]
pub(crate) struct JudgedRun {
    #[serde(flatten)]
    pub(crate) verdict: Verdict,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) totals: Option<Figures>,
}

impl RunData {
    /// Sets the history of a stored run, and adds the parser's warnings to the notes.
    pub fn set_history(&mut self, parsed: history::Parsed) {
        self.history = parsed.history;
        self.notes.extend(parsed.warnings.into_iter().map(|warning| format!("{HISTORY}: {warning}")));
    }
}

impl Run {
    /// The run in that directory, which need not exist yet.
    pub fn at(dir: impl Into<PathBuf>) -> Run {
        let dir = dir.into();
        let named = dir.file_name().map(|name| name.to_string_lossy().into_owned());
        Run { id: named.unwrap_or_else(|| dir.to_string_lossy().into_owned()), dir }
    }

    /// The run's id: the name of its directory.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// The run's directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// `run.toml`: the configuration.
    pub fn config_path(&self) -> PathBuf {
        self.dir.join("run.toml")
    }

    /// `history.jsonl.zst`: the history of operations.
    pub fn history_path(&self) -> PathBuf {
        self.dir.join(HISTORY)
    }

    /// `faults.jsonl`: the fault journal with its receipts.
    pub fn faults_path(&self) -> PathBuf {
        self.dir.join("faults.jsonl")
    }

    /// `clocks.jsonl`: samples of the nodes' clocks, in runs that skew them.
    pub fn clocks_path(&self) -> PathBuf {
        self.dir.join("clocks.jsonl")
    }

    /// `verdict.json`: the verdict and the totals.
    pub fn verdict_path(&self) -> PathBuf {
        self.dir.join("verdict.json")
    }

    /// `schedule.toml`: a copy of the fault schedule, for repeating the run.
    pub fn schedule_path(&self) -> PathBuf {
        self.dir.join("schedule.toml")
    }

    /// `report.html`.
    pub fn report_path(&self) -> PathBuf {
        self.dir.join("report.html")
    }

    /// `squall.log`: the controller's log.
    pub fn log_path(&self) -> PathBuf {
        self.dir.join("squall.log")
    }

    /// `nodes/<node>/`, where that node's logs go.
    pub fn node_dir(&self, node: &str) -> PathBuf {
        self.dir.join("nodes").join(slug(node))
    }

    /// Makes `nodes/<node>/` and returns it.
    pub fn create_node_dir(&self, node: &str) -> Result<PathBuf> {
        let dir = self.node_dir(node);
        fs::create_dir_all(&dir).with_context(|| format!("cannot create {}", dir.display()))?;
        Ok(dir)
    }

    /// Reads `run.toml`.
    pub fn config(&self) -> Result<RunConfig> {
        self.read_config().with_context(|| format!("cannot read {}", self.config_path().display()))
    }

    fn read_config(&self) -> Result<RunConfig> {
        Ok(toml::from_str(&fs::read_to_string(self.config_path())?)?)
    }

    /// Replaces `run.toml` atomically.
    pub fn write_config(&self, config: &RunConfig) -> Result<()> {
        let text = toml::to_string(config).context("cannot write the run's configuration as TOML")?;
        files::replace(&self.config_path(), |out| out.write_all(text.as_bytes()))
    }

    /// Replaces `verdict.json` atomically. From then on the run is no longer listed as incomplete.
    pub fn write_verdict(&self, verdict: &Verdict, totals: &Totals) -> Result<()> {
        self.write_verdict_with(verdict, Figures { totals: *totals, ..Figures::default() })
    }

    /// Like [`write_verdict`](Run::write_verdict), but also stores latencies.
    ///
    /// # Errors
    /// `verdict.json` cannot be written.
    pub fn write_verdict_with(&self, verdict: &Verdict, figures: Figures) -> Result<()> {
        let judged = JudgedRun { verdict: verdict.clone(), totals: Some(figures) };
        files::replace_json(&self.verdict_path(), &judged)
    }

    /// Stores a verdict that refers to the positions in `history`, which may be an excerpt, with the figures.
    ///
    /// # Errors
    /// `verdict.json` cannot be written.
    pub fn write_verdict_on(
        &self,
        verdict: &Verdict,
        history: &History,
        faults: &[FaultEvent],
    ) -> Result<()> {
        self.write_verdict_with(&history.with_indices_in_run(verdict.clone()), Figures::of(history, faults))
    }

    /// Records why the run could not start.
    ///
    /// # Errors
    /// `run.toml` cannot be read or written.
    pub fn refuse(&self, why: &str) -> Result<()> {
        let mut config = self.config()?;
        config.extra.insert("refused".to_owned(), why.into());
        self.write_config(&config)
    }

    /// Marks the run as in progress by locking its directory, until the result is dropped or the process ends.
    ///
    /// # Errors
    /// Fails if the directory cannot be opened, or another process holds the lock.
    pub fn hold(&self) -> Result<File> {
        let dir = File::open(&self.dir).with_context(|| format!("cannot open {}", self.dir.display()))?;
        dir.try_lock().with_context(|| format!("cannot lock {}", self.dir.display()))?;
        Ok(dir)
    }

    /// Whether a process holds the run's lock, which means that the run is in progress.
    pub fn is_running(&self) -> bool {
        File::open(&self.dir).is_ok_and(|dir| matches!(dir.try_lock_shared(), Err(TryLockError::WouldBlock)))
    }

    /// The run's labels and note. Empty if `remarks.toml` is missing or cannot be parsed.
    pub fn remarks(&self) -> Remarks {
        Remarks::load(&self.dir)
    }

    /// Checks that [`remarks`](Run::remarks) leaves nothing out.
    ///
    /// # Errors
    /// Fails if `remarks.toml` exists and cannot be read or parsed.
    pub fn check_remarks(&self) -> Result<()> {
        Remarks::check(&self.dir)
    }

    /// Replaces labels and note.
    ///
    /// # Errors
    /// Fails if the remarks exceed their size limits, or the file cannot be written.
    pub fn write_remarks(&self, remarks: &Remarks) -> Result<()> {
        remarks.save(&self.dir)
    }

    /// Takes an exclusive lock until the result is dropped, so that concurrent updates of the remarks are not lost.
    /// Locks `run.toml`, because a running test holds the lock on the folder. Returns `None` if locking fails.
    pub fn lock_remarks(&self) -> Option<File> {
        File::open(self.config_path()).ok().filter(|file| file.lock().is_ok())
    }

    /// The totals in `verdict.json`; `None` if there are none yet.
    pub fn totals(&self) -> Option<Totals> {
        self.figures().map(|figures| figures.totals)
    }

    /// Like [`totals`](Run::totals), but with latencies.
    pub fn figures(&self) -> Option<Figures> {
        self.judged()?.totals
    }

    /// The contents of `verdict.json`, if it can be read.
    pub(crate) fn judged(&self) -> Option<JudgedRun> {
        serde_json::from_slice(&fs::read(self.verdict_path()).ok()?).ok()
    }

    /// Loads the run. A missing or damaged file becomes a note; only an unreadable directory is an error.
    pub fn load(&self) -> Result<RunData> {
        let mut data = self.load_without_history()?;
        if let Err(error) = self.load_history(&mut data) {
            data.notes.push(format!("{HISTORY}: {error}"));
        }
        Ok(data)
    }

    /// Reads the history into `data`, which was loaded without it.
    ///
    /// # Errors
    /// Fails if the history is missing, or is damaged anywhere but at its end.
    pub fn load_history(&self, data: &mut RunData) -> Result<(), ReadError> {
        data.set_history(history::read_file(self.history_path())?);
        Ok(())
    }

    /// Adds metadata that only the run's folder records to its history: the header, which format 1 lacks, and the mark
    /// that the run was cut off, which a killed controller could not write.
    pub fn complete_history(&self, config: &RunConfig, history: &mut History) {
        history.set_origin(config.origin());
        if self.is_cut_off(config) {
            history.mark_cut_off();
        }
    }

    /// Whether the run ended before its final reads, or has not reached them yet.
    pub fn is_cut_off(&self, config: &RunConfig) -> bool {
        config.is_cut_off() || !self.verdict_path().exists()
    }

    /// Like [`load`](Run::load), but skips the history, for callers that already have it or read it separately.
    ///
    /// # Errors
    /// The directory cannot be read.
    pub fn load_without_history(&self) -> Result<RunData> {
        fs::read_dir(&self.dir).with_context(|| format!("cannot read the run {}", self.dir.display()))?;
        let mut data = RunData { id: self.id.clone(), ..RunData::default() };
        match self.read_config() {
            Ok(config) => (data.notes, data.config) = (config.notes.clone(), config),
            Err(error) => data.notes.push(format!("run.toml: {error}")),
        }
        match fs::read(self.verdict_path()).map(|json| serde_json::from_slice::<JudgedRun>(&json)) {
            Ok(Ok(judged)) => data.verdict = Some(judged.verdict),
            Ok(Err(error)) => data.notes.push(format!("verdict.json: {error}")),
            // A missing verdict needs no note: the report already says so at the top.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => data.notes.push(format!("verdict.json: {error}")),
        }
        data.faults = Run::load_lines(&self.faults_path(), &mut data.notes);
        data.clocks = Run::load_lines(&self.clocks_path(), &mut data.notes);
        let evidence = fs::read(self.dir.join("evidence.json")).map(|json| serde_json::from_slice(&json));
        if let Ok(Err::<serde::de::IgnoredAny, _>(error)) = evidence {
            data.notes.push(format!("evidence.json: {error}"));
        }
        self.list_files(&mut data);
        Ok(data)
    }

    /// Parses an optional JSON Lines file. Errors other than a missing file are added to `notes`.
    pub(super) fn load_lines<T: DeserializeOwned>(path: &Path, notes: &mut Vec<String>) -> Vec<T> {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let bytes = fs::read(path).unwrap_or_else(|error| {
            notes.extend((error.kind() != io::ErrorKind::NotFound).then(|| format!("{name}: {error}")));
            Vec::new()
        });
        let mut lines = Vec::new();
        for (nth, line) in bytes.split(|&byte| byte == b'\n').enumerate().filter(|(_, line)| !line.is_empty())
        {
            match serde_json::from_slice(line) {
                Ok(line) => lines.push(line),
                Err(error) => notes.push(format!("{name}, line {}: {error}", nth + 1)),
            }
        }
        lines
    }

    fn list_files(&self, data: &mut RunData) {
        let kept = [
            "run.toml",
            HISTORY,
            "faults.jsonl",
            "clocks.jsonl",
            "points.json",
            "pauses.json",
            "verdict.json",
            "evidence.json",
            "traffic.json",
            "packets.pcapng",
            "squall.log",
        ]
        .map(str::to_owned);
        let mut nodes = entries(&self.dir.join("nodes"));
        // A named node also has a link by its number.
        nodes.retain(|node| !self.dir.join("nodes").join(node).is_symlink());
        nodes.sort_by(|a, b| node_names::order(a).cmp(&node_names::order(b)));
        let logs = nodes.into_iter().flat_map(|node| {
            let files = entries(&self.dir.join("nodes").join(&node)).into_iter();
            let files = files.filter(|file| !file.ends_with(".times"));
            files.map(move |file| format!("nodes/{node}/{file}"))
        });
        for path in kept.into_iter().chain(logs) {
            if let Ok(meta) = fs::metadata(self.dir.join(&path))
                && meta.is_file()
            {
                data.files.push(RunFile { path, bytes: meta.len() });
            }
        }
    }
}

/// The sorted names in a directory; empty if it cannot be read.
fn entries(dir: &Path) -> Vec<String> {
    let Ok(read) = fs::read_dir(dir) else { return Vec::new() };
    let mut names: Vec<String> =
        read.flatten().filter_map(|entry| entry.file_name().into_string().ok()).collect();
    names.sort();
    names
}

#[cfg(test)]
mod tests {
    use squall_history::JsonlWriter;
    use squall_history::{Op, Phase, Receipt, Type};

    use super::*;
    use crate::Store;

    fn fault(id: u64, phase: Phase) -> FaultEvent {
        let receipt = Some(Receipt::confirmed("pid 7 is gone"));
        FaultEvent {
            id,
            time_ns: 5,
            phase,
            fault: "kill".into(),
            what: "n1".into(),
            nodes: vec!["n1".into()],
            receipt,
            ..FaultEvent::default()
        }
    }

    /// Creates a complete stored run, whose history has one compressed frame per event.
    fn recorded(dir: &Path) -> (Run, RunConfig) {
        let config = RunConfig {
            target: "refkv".into(),
            workload: "register".into(),
            seed: 9,
            ..RunConfig::default()
        };
        let run = Store::open(dir).create(&config).unwrap();
        let mut writer = JsonlWriter::new(File::create(run.history_path()).unwrap()).unwrap();
        for at in 0..10 {
            let kind = if at % 2 == 0 { Type::Invoke } else { Type::Ok };
            writer.push(&Op::new("read").kind(kind).at(at).value(at)).unwrap();
            writer.flush().unwrap();
        }
        let lines = [Phase::Intent, Phase::Injected]
            .map(|phase| serde_json::to_string(&fault(1, phase)).unwrap() + "\n");
        fs::write(run.faults_path(), lines.concat()).unwrap();
        fs::write(run.create_node_dir("n1").unwrap().join("server.log"), "up").unwrap();
        fs::write(run.log_path(), "done").unwrap();
        run.write_verdict(&Verdict::unknown("all", "too few ok ops"), &Totals::default()).unwrap();
        (run, config)
    }

    #[test]
    fn a_stored_run_round_trips() {
        let dir = tempfile::tempdir().unwrap();
        let (run, config) = recorded(dir.path());
        let data = run.load().unwrap();
        assert_eq!((data.notes.as_slice(), data.history.len()), (&[][..], 10));
        assert_eq!((data.id.as_str(), data.config), (run.id(), config));
        assert_eq!(data.faults, [fault(1, Phase::Intent), fault(1, Phase::Injected)]);
        assert_eq!(data.verdict, Some(Verdict::unknown("all", "too few ok ops")));
        let files: Vec<&str> = data.files.iter().map(|file| file.path.as_str()).collect();
        let kept = ["run.toml", "history.jsonl.zst", "faults.jsonl", "verdict.json", "squall.log"];
        assert_eq!(files, [&kept[..], &["nodes/n1/server.log"]].concat());
        let report = run.write_report().unwrap();
        assert!(fs::read_to_string(report).unwrap().contains("too few ok ops"));
    }

    #[test]
    fn verdict_json_deserializes_as_a_plain_verdict() {
        let dir = tempfile::tempdir().unwrap();
        let (run, _) = recorded(dir.path());
        let verdict: Verdict = serde_json::from_slice(&fs::read(run.verdict_path()).unwrap()).unwrap();
        assert_eq!(verdict, Verdict::unknown("all", "too few ok ops"));
        assert_eq!(run.totals(), Some(Totals::default()));
    }

    #[test]
    fn a_truncated_run_loads_its_intact_parts_and_notes_the_damage() {
        let dir = tempfile::tempdir().unwrap();
        let (run, _) = recorded(dir.path());
        let cut = |path: &Path, less: usize| {
            let bytes = fs::read(path).unwrap();
            fs::write(path, &bytes[..bytes.len() - less]).unwrap();
        };
        cut(&run.history_path(), 40);
        cut(&run.faults_path(), 9);
        cut(&run.verdict_path(), 20);
        fs::write(run.config_path(), "seed = ").unwrap();
        let data = run.load().unwrap();
        assert_eq!((data.history.len(), data.faults.len(), data.verdict), (9, 1, None));
        let about: Vec<&str> =
            data.notes.iter().map(|note| note.split([':', ',', ' ']).next().unwrap()).collect();
        assert_eq!(
            about,
            ["run.toml", "verdict.json", "faults.jsonl", "history.jsonl.zst"],
            "{:?}",
            data.notes
        );
        let page = fs::read_to_string(run.write_report().unwrap()).unwrap();
        assert!(page.contains("There is no verdict."));
    }

    #[test]
    fn an_empty_directory_is_a_run_and_a_missing_one_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let data = Run::at(dir.path()).load().unwrap();
        assert_eq!((data.history.len(), data.verdict), (0, None));
        let error = Run::at(dir.path().join("gone")).load().unwrap_err();
        assert!(error.to_string().contains("cannot read the run"), "{error}");
    }
}
