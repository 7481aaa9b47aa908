//! `squall suite track-record`: repeats the recorded tests of real systems, and compares the results with the record.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, bail};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use squall_base::shell::shell_quoted;
use squall_results::TestRecord;
use squall_targets::systems::file::{missing, version_number};

use super::case::Case;
use super::{Options, Suite};
use crate::exit::{BadArgument, Exit};

/// The rows of the track record.
const RECORD: &str = include_str!("../../track-record.toml");

/// The page that `--markdown` writes, up to its table.
const HEAD: &str = include_str!("../../templates/systems.md");

/// The rest of that page, after the table.
const NOTES: &str = include_str!("../../templates/systems-notes.md");

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Record {
    schedules: BTreeMap<String, String>,
    system: Vec<System>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct System {
    name: String,
    /// A command that prints the system's version.
    version: Vec<String>,
    row: Vec<Row>,
}

/// A test and its expected result.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct Row {
    target: String,
    #[serde(default)]
    options: Vec<String>,
    #[serde(default = "register")]
    workload: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    nemesis: Option<String>,
    /// A name in `schedules`, instead of a nemesis.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    schedule: Option<String>,
    #[serde(default)]
    flags: String,
    expected: String,
    /// Anomalies of which at least one must be found. If empty, every run must be valid.
    #[serde(default, skip_serializing)]
    finds: Vec<String>,
    source: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    note: Option<String>,
    /// The first version to which the row applies, and the first to which it no longer does.
    #[serde(default, skip_serializing)]
    since: Option<String>,
    #[serde(default, skip_serializing)]
    before: Option<String>,
}

fn register() -> String {
    "register".to_owned()
}

impl Row {
    /// The arguments after `squall test`. `schedule` is the path of the row's schedule file, if it has one.
    fn words(&self, schedule: Option<&str>) -> Vec<String> {
        let mut words = vec!["-t".to_owned(), self.target.clone()];
        let mut add = |flag: &str, value: &str| words.extend([flag.to_owned(), value.to_owned()]);
        if self.workload != register() {
            add("-w", &self.workload);
        }
        self.options.iter().for_each(|option| add("-o", option));
        self.nemesis.iter().for_each(|nemesis| add("-n", nemesis));
        schedule.iter().for_each(|file| add("--schedule", file));
        words.extend(self.flags.split_whitespace().map(str::to_owned));
        words
    }

    /// Why the row does not apply to this version; `None` if it applies.
    fn unfit(&self, name: &str, version: &str) -> Option<String> {
        let early = self.since.as_ref().filter(|since| number(version) < number(since));
        let late = self.before.as_ref().filter(|before| number(version) >= number(before));
        let early =
            early.map(|since| format!("it applies to {name} {since} and later, but this is {version}"));
        early.or_else(|| {
            late.map(|before| format!("it applies to {name} before {before}, but this is {version}"))
        })
    }
}

/// Runs all rows, or those of some targets, and prints a table, JSON, or the page about systems.
pub(crate) fn run(only: &[String], runs: u32, markdown: bool, options: Options<'_>) -> Result<Exit> {
    let results = options.store.dir();
    let record: Record = toml::from_str(RECORD).context("the track record")?;
    let rows = chosen(&record, only)?;
    std::fs::create_dir_all(results).with_context(|| format!("making {}", results.display()))?;
    for (name, text) in &record.schedules {
        std::fs::write(results.join(format!("{name}.toml")), text).context("writing a schedule")?;
    }
    let mut versions = BTreeMap::new();
    let mut cases = Vec::new();
    for (system, row) in rows {
        let version =
            versions.entry(&system.name).or_insert_with(|| version(&system.version).unwrap_or_default());
        cases.push(case(system, version, row, runs, results)?.parsed(options.parse)?);
    }
    let suite = Suite {
        name: "track-record".to_owned(),
        title: "track record".to_owned(),
        columns: vec!["command", "expected"],
        cases,
    };
    let (done, exit) = super::run(&suite, &Options { is_silent: markdown, ..options })?;
    if markdown && !done.is_empty() {
        print!("{HEAD}{}{NOTES}", table(&done));
    }
    Ok(exit)
}

/// The rows of these targets; `redis` also selects `redis-sentinel`.
fn chosen<'a>(record: &'a Record, only: &[String]) -> Result<Vec<(&'a System, &'a Row)>> {
    let is_one = |row: &Row, name: &str| {
        row.target.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with('-'))
    };
    let all = || record.system.iter().flat_map(|system| system.row.iter().map(move |row| (system, row)));
    if let Some(name) = only.iter().find(|name| !all().any(|(_, row)| is_one(row, name))) {
        let names: BTreeSet<&str> = all().map(|(_, row)| row.target.as_str()).collect();
        bail!(BadArgument(squall_checkers::Unknown::new("row for target", name, names).to_string()));
    }
    Ok(all().filter(|(_, row)| only.is_empty() || only.iter().any(|name| is_one(row, name))).collect())
}

/// Converts a row into a test. All of its runs are made, even after the anomaly is found.
fn case(system: &System, version: &str, row: &Row, runs: u32, results: &Path) -> Result<Case> {
    let file = row.schedule.as_ref().map(|name| format!("{name}.toml"));
    let command =
        row.words(file.as_deref()).iter().map(|word| shell_quoted(word)).collect::<Vec<_>>().join(" ");
    let lacks = missing(&row.target);
    let lacks: Vec<String> =
        lacks.iter().map(|(program, how)| format!("{program} is missing: {how}")).collect();
    let Value::Object(mut about) = serde_json::to_value(row)? else { bail!("a row is a table") };
    let of_system = [("system", &system.name[..]), ("version", version), ("command", &command)];
    about.extend(
        of_system.map(|(name, value)| (name.to_owned(), value.into())).into_iter().collect::<Map<_, _>>(),
    );
    let schedule = file.map(|file| results.join(file).display().to_string());
    Ok(Case {
        words: row.words(schedule.as_deref()),
        finds: row.finds.clone(),
        runs,
        skipped: if lacks.is_empty() { row.unfit(&system.name, version) } else { Some(lacks.join("; ")) },
        about,
        name: command,
        ..Case::default()
    })
}

/// Runs a command that prints a version, and returns the first dotted number in its output.
pub(super) fn version(command: &[String]) -> Option<String> {
    let [program, arguments @ ..] = command else { return None };
    let output = Command::new(program).args(arguments).output().ok()?;
    let text = [output.stdout, output.stderr].concat();
    version_number(&String::from_utf8_lossy(&text)).map(str::to_owned)
}

fn number(version: &str) -> Vec<u32> {
    version.split('.').filter_map(|part| part.parse().ok()).collect()
}

/// Summarises a result: in how many runs the expected outcome was seen, and after how long.
fn told(done: &TestRecord) -> String {
    if let Some(why) = &done.skipped {
        return format!("skipped: {why}");
    }
    let mut told = format!("{} of {}", done.as_expected, done.runs);
    if let Some((first, last)) = done.found_after_s {
        let [first, last] = [first, last].map(|seconds| format!("{seconds:.0}"));
        let until = if first == last { String::new() } else { format!(" to {last}") };
        let _ = write!(told, ", after {first}{until} s");
    }
    if !done.unexpected.is_empty() {
        let _ = write!(told, " ({})", done.unexpected.join("; "));
    }
    told
}

/// The rows as Markdown, one system below the other.
fn table(done: &[TestRecord]) -> String {
    let mut text = "| system | `squall test` | expected | seen |\n|---|---|---|---|\n".to_owned();
    let mut last = "";
    for done in done {
        let about = |name: &str| done.about.get(name).and_then(Value::as_str).unwrap_or_default();
        let name = about("system");
        let system = if last == name { String::new() } else { format!(" {name} {}", about("version")) };
        last = name;
        let expected = match about("source") {
            "seen" => about("expected").to_owned(),
            source => format!("[{}]({source})", about("expected")),
        };
        let note = Some(about("note")).filter(|note| !note.is_empty());
        let note = note.map(|note| format!("; {note}")).unwrap_or_default();
        let told = told(done).replace('|', "\\|");
        let _ =
            writeln!(text, "|{} | `{}` | {expected} | {told}{note} |", system.trim_end(), about("command"));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record() -> Record {
        toml::from_str(RECORD).unwrap()
    }

    #[test]
    fn every_row_is_a_run_that_squall_supports() {
        let record = record();
        for (_, row) in chosen(&record, &[]).unwrap() {
            let words = row.words(row.schedule.as_ref().map(|name| record.schedules[name].as_str()));
            assert_eq!(crate::TestSpec::from_flags(words).unwrap().target, row.target);
            let options = squall_targets::target::TargetOptions::parse(&row.options).unwrap();
            let target = squall_targets::target::find(&row.target).unwrap().make(&options).unwrap();
            let squall = crate::Squall::new();
            let workload = squall.find_workload_for(&row.workload, target.op_sets()).unwrap();
            assert!(target.op_sets().contains(&workload.op_set), "{row:?}");
            assert!(row.finds.iter().all(|kind| crate::explain::topic(kind).is_some()), "{row:?}");
        }
    }

    #[test]
    fn rows_are_chosen_by_target_and_version() {
        let record = record();
        let of = |name: &str| chosen(&record, &[name.to_owned()]).map(|rows| rows.len());
        assert_eq!((of("redis").unwrap(), of("redis-cluster").unwrap()), (5, 1));
        assert!(of("redi").unwrap_err().to_string().contains("did you mean `redis`?"));
        let rows = chosen(&record, &["nats".to_owned()]).unwrap();
        let fit = |version: &str| rows.iter().filter(|(_, row)| row.unfit("NATS", version).is_none()).count();
        assert_eq!((fit("2.9.10"), fit("2.12"), fit("2.15.1")), (4, 5, 5));
        assert_eq!(
            version(&["echo".to_owned(), "nats-server: v2.9.10.".to_owned()]).as_deref(),
            Some("2.9.10")
        );
    }

    #[test]
    fn the_page_lists_each_system_once_with_its_findings() {
        let record = record();
        let rows = chosen(&record, &["redis".to_owned()]).unwrap();
        let of = |at: usize| {
            let case = case(rows[at].0, "7.0", rows[at].1, 3, Path::new("r")).unwrap();
            TestRecord { runs: 3, as_expected: 2, skipped: None, ..case.begin() }
        };
        let found = TestRecord { found_after_s: Some((2.0, 8.4)), unexpected: vec!["VALID".into()], ..of(0) };
        let text = table(&[found, of(1)]);
        let lines: Vec<&str> = text.lines().skip(2).collect();
        assert!(
            lines[0].starts_with("| Redis 7.0 | `-t redis") && lines[1].starts_with("| | `-t redis"),
            "{text}"
        );
        assert!(lines[0].contains("| 2 of 3, after 2 to 8 s (VALID)"), "{text}");
    }
}
