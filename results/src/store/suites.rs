//! The results of suites, kept in `suites/` of a store, so that the next one can be compared with the last.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::files;
use crate::{Store, Timestamp};

const DIR: &str = "suites";

/// The result of one pass through a suite.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct SuiteRecord {
    /// Name of the suite, which is part of a file name.
    pub suite: String,
    /// Version of squall.
    pub version: String,
    /// When the suite ended.
    pub ended: Timestamp,
    /// The seed of every random choice, in hexadecimal.
    pub seed: String,
    /// Its tests, in their order.
    pub tests: Vec<TestRecord>,
}

/// The result of one test of a suite.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct TestRecord {
    /// Name in the suite.
    pub name: String,
    /// The anomalies of which at least one must be found. If empty, every run must be valid.
    pub finds: Vec<String>,
    /// Whether the test reached the expected verdict.
    pub right: bool,
    /// Why the test was skipped.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub skipped: Option<String>,
    /// Whether this machine was unable to run the test.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub unable: bool,
    /// Number of runs.
    pub runs: usize,
    /// Number of runs with the expected verdict.
    pub as_expected: usize,
    /// The verdict of each run in a few words.
    pub verdicts: Vec<String>,
    /// The distinct unexpected verdicts.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unexpected: Vec<String>,
    /// The distinct kinds of anomaly that were found.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub anomalies: Vec<String>,
    /// How long the clients ran in the last run: until the first violation, if one was detected while they ran.
    pub seconds: f64,
    /// The shortest and the longest time to find the anomaly.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub found_after_s: Option<(f64, f64)>,
    /// The 99th percentile latency in the representative run, `run`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub p99_ns: Option<u64>,
    /// The longest time from a healing until every node answered, in the representative run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recovery_ns: Option<u64>,
    /// The total duration of all runs, including start-up, healing and checking.
    pub took_s: f64,
    /// The id of the representative run: one with an unexpected verdict, or else the last.
    pub run: String,
    /// The command that repeats that run.
    pub again: String,
    /// Further columns of the suite's table.
    #[serde(flatten)]
    pub about: Map<String, Value>,
}

/// The word in [`TestRecord::finds`] for any anomaly.
pub const ANY_ANOMALY: &str = "any";

impl TestRecord {
    /// The expected verdict: `valid`, `invalid`, or the anomalies one of which must be found.
    pub fn expected(&self) -> String {
        match self.finds.as_slice() {
            [] => "valid".to_owned(),
            [any] if any == ANY_ANOMALY => "invalid".to_owned(),
            kinds => kinds.join(" or "),
        }
    }

    /// Whether the test failed: it was not skipped, and did not reach the expected verdict.
    pub fn is_wrong(&self) -> bool {
        !self.right && self.skipped.is_none()
    }

    /// The verdicts in a line.
    pub fn seen(&self) -> String {
        match &self.skipped {
            Some(why) => format!("skipped: {why}"),
            None => self.verdicts.join(", "),
        }
    }
}

impl Store {
    /// Stores the result of a suite: `suites/<YYYYMMDD-HHMMSS>-<suite>.json`.
    ///
    /// # Errors
    /// The store cannot be written.
    pub fn keep_suite(&self, record: &SuiteRecord) -> Result<()> {
        let dir = self.dir().join(DIR);
        fs::create_dir_all(&dir).with_context(|| format!("cannot create {}", dir.display()))?;
        files::replace_json(&self.suite_path(record, "json"), record)
    }

    /// The path of a file of a suite's result, with this extension.
    pub fn suite_path(&self, record: &SuiteRecord, extension: &str) -> PathBuf {
        let name = format!("{}-{}.{extension}", record.ended.compact(), super::config::slug(&record.suite));
        self.dir().join(DIR).join(name)
    }

    /// The stored results of suites, oldest first. Files that do not parse as a result are skipped.
    ///
    /// # Errors
    /// The folder cannot be read.
    pub fn suites(&self) -> Result<Vec<SuiteRecord>> {
        let paths = files::paths_in(&self.dir().join(DIR))?;
        let read = |path: PathBuf| {
            let is_json = path.extension().is_some_and(|extension| extension == "json");
            serde_json::from_slice(&fs::read(path).ok().filter(|_| is_json)?).ok()
        };
        let mut records: Vec<SuiteRecord> = paths.into_iter().filter_map(read).collect();
        records.sort_by_key(|record| record.ended);
        Ok(records)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_come_back_in_their_order_and_other_files_are_left_out() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path());
        assert_eq!(store.suites().unwrap(), []);
        let record = |second: u64| SuiteRecord {
            suite: "../own".into(),
            ended: Timestamp::from_unix_ms(1_795_249_812_000 + second * 1000),
            tests: vec![TestRecord { name: "a".into(), right: true, ..TestRecord::default() }],
            ..SuiteRecord::default()
        };
        store.keep_suite(&record(60)).unwrap();
        store.keep_suite(&record(0)).unwrap();
        fs::write(dir.path().join("suites/notes.json"), "none").unwrap();
        assert_eq!(store.suites().unwrap(), [record(0), record(60)]);
        assert!(dir.path().join("suites/20261121-083012-_own.json").exists());
        assert_eq!(store.listed().unwrap(), [], "the folder is no run");
    }
}
