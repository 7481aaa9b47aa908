//! `squall runs`, `report` and `serve`.

use std::io::{self, ErrorKind};

use anyhow::Result;
use serde_json::json;
use squall_checkers::history::text::{count, thousands};
use squall_results::{Comparison, ListedRun, Remarks, RunStatus, Store, Timestamp, Trend};
use squall_targets::cluster::Unavailable;

use super::args::{DiffArgs, LabelArgs, PruneArgs, RunsCommand};
use super::export;
use crate::exit::{BadArgument, Exit, NothingRan};
use crate::output::table::Align::{Left, Right};
use crate::output::table::{Table, paragraph};

/// The number of recent results shown per test in the trend.
const MARKS: usize = 20;

/// `squall runs` with any of its commands.
pub(super) fn runs(command: Option<RunsCommand>, store: &Store, json: bool) -> Result<Exit> {
    match command.unwrap_or(RunsCommand::List) {
        RunsCommand::List => list(store, json),
        RunsCommand::Show(args) => show(store, &args.run, json),
        RunsCommand::Diff(args) => diff(store, &args, json),
        RunsCommand::Trend(args) => trend(store, args.html, json),
        RunsCommand::Label(args) => label(store, &args, json),
        RunsCommand::Prune(args) => prune(store, &args, json),
        RunsCommand::Export(args) => export::export(&args, store),
    }
}

/// Lists the stored runs, newest first.
fn list(store: &Store, json: bool) -> Result<Exit> {
    let runs = store.listed()?;
    if json {
        println!("{}", serde_json::to_string_pretty(&runs)?);
    } else if runs.is_empty() {
        eprintln!("no runs in {}; squall demo makes one", store.dir().display());
    }
    if runs.is_empty() {
        return Ok(Exit::NothingRan);
    }
    if !json {
        print!("{}", list_text(&runs));
    }
    Ok(Exit::Valid)
}

/// Formats one row per run, followed by the run's nemeses, anomalies and labels.
fn list_text(runs: &[ListedRun]) -> String {
    let cells = |run: &ListedRun| {
        let (ops, seconds) = run.totals.map_or_else(Default::default, |totals| {
            (thousands(totals.ops), format!("{:.1} s", totals.duration_ns as f64 / 1e9))
        });
        let cut_off = if run.is_cut_off() { ", cut off" } else { "" };
        [run.id.clone(), format!("{}{cut_off}", run.shown_status()), ops, seconds]
    };
    let mut rows = vec![["run", "verdict", "ops", "time"].map(str::to_owned)];
    rows.extend(runs.iter().map(cells));
    let table = Table::fitting(&[Left, Left, Right, Right], &rows);
    let mut text = table.row(&rows[0]);
    for (run, row) in runs.iter().zip(&rows[1..]) {
        text += &table.row(row);
        let lists = [("nemeses", &run.nemeses), ("anomalies", &run.anomalies)];
        let lists = lists.iter().filter(|(_, items)| !items.is_empty());
        let mut details =
            Vec::from_iter(lists.map(|(name, items)| format!("{name}: {}", items.join(", ")))).join("; ");
        details.extend(run.labels.iter().map(|label| format!(" [{label}]")));
        if !details.is_empty() {
            text += &paragraph("  ", &details);
        }
    }
    text
}

fn show(store: &Store, wanted: &str, json: bool) -> Result<Exit> {
    let run = store.find(wanted)?;
    let summary = ListedRun::read(&run);
    let again = run.repeatable_config().map(|config| config.again()).unwrap_or_default();
    if json {
        println!("{}", serde_json::to_string_pretty(&json!({ "run": summary, "again": again }))?);
        return Ok(Exit::Valid);
    }
    println!("{}  {}", summary.shown_status().to_string().to_uppercase(), summary.id);
    let labels = summary.labels.join(", ");
    let report = run.report_path();
    let report = if report.exists() { report.display().to_string() } else { String::new() };
    let lines = [
        ("found", &summary.summary),
        ("labels", &labels),
        ("note", &summary.note),
        ("report", &report),
        ("again", &again),
    ];
    for (name, text) in lines.into_iter().filter(|(_, text)| !text.is_empty()) {
        match name {
            // A path or a command stays on one line.
            "report" | "again" => println!("{name:<8} {text}"),
            _ => {
                let labels = [name].into_iter().chain(std::iter::repeat(""));
                labels
                    .zip(text.lines())
                    .for_each(|(label, line)| print!("{}", paragraph(&format!("{label:<9}"), line)));
            }
        }
    }
    Ok(Exit::Valid)
}

fn diff(store: &Store, args: &DiffArgs, json: bool) -> Result<Exit> {
    let runs = [store.find(&args.before)?, store.find(&args.after)?];
    let comparison = Comparison::of([&runs[0], &runs[1]])?;
    if json {
        println!("{}", serde_json::to_string_pretty(&comparison)?);
        return Ok(Exit::Valid);
    }
    println!("before   {}\nafter    {}\n", comparison.runs[0], comparison.runs[1]);
    let mut rows = vec![["", "before", "after"].map(str::to_owned)];
    let mut section = "";
    for row in comparison.rows.iter().filter(|row| args.all || row.differs) {
        if row.section != section {
            section = row.section;
            rows.push([section, "", ""].map(str::to_owned));
        }
        let [a, b] = row.values.each_ref().map(|value| if value.is_empty() { "-" } else { value });
        rows.push([format!("  {}", row.name), a.to_owned(), b.to_owned()]);
    }
    print!("{}", Table::of(&[Left; 3], &rows));
    Ok(Exit::Valid)
}

fn trend(store: &Store, html: bool, json: bool) -> Result<Exit> {
    let trends = store.trends()?;
    if html {
        let path = store.dir().join("trend.html");
        std::fs::create_dir_all(store.dir())
            .and_then(|()| std::fs::write(&path, Trend::page(&trends)))
            .map_err(|error| BadArgument(format!("{}: {error}", path.display())))?;
        println!("{}", path.display());
    } else if json {
        println!("{}", serde_json::to_string_pretty(&trends)?);
    } else {
        trends.iter().for_each(|trend| print!("{}", trend_text(trend)));
    }
    if trends.is_empty() {
        let what = "no test has two results yet: each pass through squall suite adds one, and so does each \
            repeated run";
        return Err(NothingRan(what.to_owned()).into());
    }
    Ok(Exit::Valid)
}

fn trend_text(trend: &Trend) -> String {
    let (mut text, legend) = match trend.suite.as_str() {
        "" => ("# repeated runs\n\n".to_owned(), ". valid, X invalid, ? unknown or no verdict"),
        suite => (format!("# suite {suite}\n\n"), ". right, X wrong"),
    };
    for change in &trend.changes {
        text += &paragraph("changed  ", &format!("{}: {}", change.test, change.sentence));
    }
    let seconds = |ns: Option<u64>| ns.map_or("-".to_owned(), |ns| format!("{:.3} s", ns as f64 / 1e9));
    let mut rows = vec![["test", "p99", "recovery", "time to find", "results"].map(str::to_owned)];
    for test in &trend.tests {
        let mark = |status: &str| match status {
            "right" | "valid" => '.',
            "wrong" | "invalid" => 'X',
            _ => '?',
        };
        let recent = &test.points[test.points.len().saturating_sub(MARKS)..];
        let marks: String = recent.iter().map(|point| mark(&point.status)).collect();
        let last = recent.last().cloned().unwrap_or_default();
        let [p99, recovery, found] = [last.p99_ns, last.recovery_ns, last.found_ns].map(seconds);
        rows.push([test.name.clone(), p99, recovery, found, marks]);
    }
    text += &Table::of(&[Left, Right, Right, Right, Left], &rows);
    text + &format!("results, the last on the right: {legend}\n\n")
}

fn label(store: &Store, args: &LabelArgs, json: bool) -> Result<Exit> {
    if args.labels.is_empty() && args.note.is_none() && !args.clear {
        let what = "name a label, or write a --note; --clear removes both";
        return Err(BadArgument(what.to_owned()).into());
    }
    let run = store.find(&args.run)?;
    let _lock = run.lock_remarks();
    if !args.clear {
        run.check_remarks().map_err(|error| BadArgument(format!("{error:#}; correct it, or use --clear")))?;
    }
    let mut remarks = if args.clear { Remarks::default() } else { run.remarks() };
    remarks.labels.extend(args.labels.iter().cloned());
    remarks.note = args.note.clone().unwrap_or(remarks.note);
    run.write_remarks(&remarks).map_err(BadArgument::of)?;
    show(store, &run.dir().display().to_string(), json)
}

fn prune(store: &Store, args: &PruneArgs, json: bool) -> Result<Exit> {
    let now = Timestamp::now().unix_ms;
    let age = u64::try_from(args.older.as_millis()).unwrap_or(u64::MAX);
    let warn = |why| eprintln!("warning  not deleted: {why:#}");
    let mut old = store.older(Timestamp::from_unix_ms(now.saturating_sub(age)), warn)?;
    old.retain(|run| !args.valid || run.status == RunStatus::Valid);
    let mut bytes = 0;
    for summary in &old {
        let run = squall_results::Run::at(store.dir().join(&summary.id));
        bytes += run.load_without_history().map_or(0, |data| data.files.iter().map(|file| file.bytes).sum());
        if !args.dry_run {
            store.remove(&run)?;
        }
        if !json {
            println!("{:<44} {}", summary.id, summary.shown_status());
        }
    }
    if json {
        let ids: Vec<&str> = old.iter().map(|run| run.id.as_str()).collect();
        println!("{}", json!({ "runs": ids, "bytes": bytes, "deleted": !args.dry_run }));
    } else {
        let what = if args.dry_run { "would be deleted" } else { "deleted" };
        println!("{} {what}, {:.1} MB", count(old.len(), "run"), bytes as f64 / 1e6);
    }
    Ok(Exit::Valid)
}

/// Writes the report of a run again.
pub(super) fn report(store: &Store, wanted: &str) -> Result<Exit> {
    let run = store.find(wanted)?;
    run.write_report()?;
    println!("{}", run.report_path().display());
    Ok(Exit::Valid)
}

/// Serves the runs until Ctrl-C.
pub(super) fn serve(store: Store, listen: std::net::SocketAddr) -> Result<Exit> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(squall_results::serve(store, listen)).map_err(|error| {
        match error.downcast_ref::<io::Error>().map(io::Error::kind) {
            Some(ErrorKind::AddrInUse | ErrorKind::AddrNotAvailable | ErrorKind::PermissionDenied) => {
                let what = format!("cannot listen on {listen}: {}", error.root_cause());
                Unavailable::new(what, "--listen 127.0.0.1:0 takes a free port").into()
            }
            _ => error,
        }
    })?;
    Ok(Exit::Valid)
}

#[cfg(test)]
mod tests {
    use squall_results::{Change, ChangeKind, Point, RunConfig, TestTrend};

    use super::*;
    use crate::output::table::assert_fits;

    #[test]
    fn the_list_fits_80_columns_with_a_long_id_and_many_nemeses() {
        let dir = tempfile::tempdir().unwrap();
        let mut run = ListedRun::read(&Store::open(dir.path()).create(&RunConfig::default()).unwrap());
        run.id = "20261218-021631-my-database-with-a-long-name-exactly-once-append-7f3a".into();
        run.nemeses = vec!["partition:primaries".into(); 7];
        run.anomalies = vec!["lost-write".into(), "stale-read".into()];
        run.totals = Some(squall_results::Totals { ops: 1_234_567, ..Default::default() });
        assert_fits(&list_text(std::slice::from_ref(&run)), &[&run.id, "1,234,567", "stale-read"]);
    }

    #[test]
    fn the_trend_fits_80_columns_and_explains_its_marks() {
        let name =
            "--nemesis partition,kill,pause --target refkv --time-limit 5s --option design=primary-async";
        let point = Point { status: "wrong".into(), p99_ns: Some(12_000_000_000), ..Point::default() };
        let trend = Trend {
            suite: "own".into(),
            changes: vec![Change { test: name.into(), kind: ChangeKind::New, sentence: "new, VALID".into() }],
            tests: vec![TestTrend { name: name.into(), points: vec![point; 50] }],
        };
        assert_fits(&trend_text(&trend), &[&"X".repeat(MARKS), "12.000 s", "X wrong"]);
    }
}
