//! Divides a suite among shards, and joins their results.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use serde::{Deserialize, Serialize};
use squall_results::hunt::{Shard, suite_page};
use squall_results::{Run, Store, SuiteRecord, TestRecord};

use super::Suite;
use super::outputs::{self, Screen};
use crate::exit::{BadArgument, Exit};
use crate::output::ci;

/// The extension of a shard's file, in the folder `suites` of a store.
pub(crate) const EXTENSION: &str = "shard";

const FORMAT: u32 = 1;

/// The result of one shard of a suite.
#[derive(Serialize, Deserialize)]
pub(crate) struct SuiteShard {
    format: u32,
    title: String,
    columns: Vec<String>,
    pub(crate) shard: Shard,
    /// All tests of the suite. Those of other shards are recorded as not run.
    pub(crate) record: SuiteRecord,
    /// The store that holds the runs.
    #[serde(skip)]
    store: PathBuf,
}

/// Whether the test at this index belongs to the shard. Adjacent tests often take equally long, so tests are assigned
/// round-robin.
pub(super) fn has(shard: &Shard, at: usize) -> bool {
    at % shard.count + 1 == shard.index
}

/// Stores the result of a shard for `squall merge`.
pub(super) fn keep(suite: &Suite, shard: &Shard, record: SuiteRecord, store: &Store) -> Result<()> {
    let path = store.suite_path(&record, &format!("{}of{}.{EXTENSION}", shard.index, shard.count));
    let columns = suite.columns.iter().map(ToString::to_string).collect();
    let (title, shard, store) = (suite.title.clone(), shard.clone(), PathBuf::new());
    let text =
        serde_json::to_string_pretty(&SuiteShard { format: FORMAT, title, columns, shard, record, store })?;
    write(&path, &text)
}

fn write(path: &Path, text: &str) -> Result<()> {
    let written = path.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| fs::write(path, text));
    written.with_context(|| format!("cannot write {}", path.display()))
}

impl SuiteShard {
    pub(crate) fn load(path: &Path) -> Result<SuiteShard> {
        let read = || {
            let part: SuiteShard = serde_json::from_slice(&fs::read(path)?)?;
            ensure!(part.format <= FORMAT, "it has format {}, which needs a newer squall", part.format);
            ensure!((1..=part.shard.count).contains(&part.shard.index), "there is no shard {}", part.shard);
            Ok(SuiteShard {
                store: path.canonicalize()?.ancestors().nth(2).unwrap_or(path).to_owned(),
                ..part
            })
        };
        read().with_context(|| format!("cannot read {}", path.display()))
    }

    /// Returns the result of the test at this index, and copies its run into `store`.
    fn import(&self, at: usize, store: &Store) -> Result<TestRecord> {
        let mut test = self.record.tests[at].clone();
        let run = Run::at(self.store.join(&test.run));
        let is_kept = run.id() == test.run && run.config_path().exists();
        test.run = if is_kept { store.import(&run)? } else { String::new() };
        Ok(test)
    }
}

/// Joins the shards of one job, and reports the result as that of a whole suite. `parts` must not be empty.
pub(crate) fn merge(
    parts: &[SuiteShard],
    store: &Store,
    (junit, summary): (Option<&Path>, Option<&Path>),
    json: bool,
) -> Result<Exit> {
    let first = &parts[0];
    let names = |part: &SuiteShard| Vec::from_iter(part.record.tests.iter().map(|test| test.name.clone()));
    if let Some(other) = parts.iter().find(|part| names(part) != names(first)) {
        let (one, other) = (&first.shard, &other.shard);
        return Err(
            BadArgument(format!("the suite had other tests in shard {other} than in shard {one}")).into()
        );
    }
    let mut all = Vec::new();
    for (at, absent) in first.record.tests.iter().enumerate() {
        // If a shard ran several times, a later attempt must not hide the failure of an earlier one.
        let attempts = parts.iter().filter(|part| has(&part.shard, at));
        let rank = |part: &&SuiteShard| {
            let test = &part.record.tests[at];
            (!test.is_wrong() || test.unable, outputs::is_not_run(test))
        };
        all.push(match attempts.min_by_key(rank) {
            Some(part) => part.import(at, store)?,
            None => {
                TestRecord { verdicts: vec!["not run: its shard is missing".to_owned()], ..absent.clone() }
            }
        });
    }
    let ended = parts.iter().map(|part| part.record.ended).max().unwrap_or_default();
    let record = SuiteRecord { ended, tests: all.clone(), ..first.record.clone() };
    // `Suite` needs `&'static str` column names. Leaking them is fine, because a process merges only once.
    let columns = first.columns.iter().map(|column| &*column.clone().leak()).collect();
    let suite = Suite { name: record.suite.clone(), title: first.title.clone(), columns, cases: Vec::new() };
    let (end, page) = (outputs::end(&all), store.suite_path(&record, "html"));
    write(&page, &suite_page(&suite.title, end.lines().next().unwrap_or_default(), &all))?;
    let done = Vec::from_iter(all.iter().filter(|test| !outputs::is_not_run(test)).cloned());
    let is_whole = done.len() == all.len();
    let trend = if is_whole { super::keep(record, store) } else { None };
    if let Some(missing) = Shard::missing(&Vec::from_iter(parts.iter().map(|part| &part.shard))) {
        eprintln!("warning  {missing}");
    }
    for attempts in parts.chunk_by(|one, other| one.shard == other.shard).filter(|it| it.len() > 1) {
        let (shard, times) = (&attempts[0].shard, attempts.len());
        eprintln!(
            "warning  shard {shard} ran {times} times: a test that failed in any of them counts as failed"
        );
    }
    let tests = Vec::from_iter(all.iter().map(|test| ci::Test::of(test, store)));
    if json {
        println!("{}", serde_json::to_string_pretty(&all)?);
    } else {
        let screen = Screen::new(&suite, all.iter().map(|test| test.name.as_str()));
        let rows: String = tests.iter().map(|test| screen.row(test)).collect();
        println!("# {}\n\n{}{rows}\n{end}report   {}", suite.title, screen.head(), page.display());
    }
    let junit = junit.map(|path| ci::write_junit(path, &suite.title, &tests));
    let summary = summary.map(|path| outputs::write_summary(path, &suite, &all, trend.as_ref()));
    junit.into_iter().chain(summary).collect::<Result<()>>()?;
    Ok(match super::exit(&done) {
        Exit::Valid if !is_whole => Exit::Unknown,
        exit => exit,
    })
}
