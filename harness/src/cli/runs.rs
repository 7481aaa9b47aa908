//! `squall runs`, `report` and `serve`.

use std::io::{self, ErrorKind};

use anyhow::Result;
use serde_json::json;
use squall_checkers::history::text::count;
use squall_results::{Comparison, ListedRun, Remarks, RunStatus, Store, Timestamp, Trend};
use squall_targets::cluster::Unavailable;

use super::args::{DiffArgs, LabelArgs, PruneArgs, RunsCommand};
use super::export;
use crate::exit::{BadArgument, Exit, NothingRan};

/// Results of a test in a line of the trend.
const MARKS: usize = 30;

/// The widest name in a table.
const NAME_CHARS: usize = 60;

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
        println!("{:<44} {:<16} {:>9} {:>7}  {:<24} anomalies", "run", "verdict", "ops", "time", "nemeses");
        for run in runs {
            let (ops, seconds) = run.totals.map_or_else(Default::default, |totals| {
                (totals.ops.to_string(), format!("{} s", totals.duration_ns / 1_000_000_000))
            });
            let labels = run.labels.iter().map(|label| format!(" [{label}]")).collect::<String>();
            println!(
                "{:<44} {:<16} {ops:>9} {seconds:>7}  {:<24} {}{labels}",
                run.id,
                format!("{}{}", run.status, if run.is_cut_off() { ", cut off" } else { "" }),
                run.nemeses.join(","),
                run.anomalies.join(",")
            );
        }
    }
    Ok(Exit::Valid)
}

fn show(store: &Store, wanted: &str, json: bool) -> Result<Exit> {
    let run = store.find(wanted)?;
    let summary = ListedRun::read(&run);
    let again = run.repeatable_config().map(|config| config.again()).unwrap_or_default();
    if json {
        println!("{}", serde_json::to_string_pretty(&json!({ "run": summary, "again": again }))?);
        return Ok(Exit::Valid);
    }
    println!("{}  {}", summary.status.to_string().to_uppercase(), summary.id);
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
        println!("{name:<8} {}", text.replace('\n', "\n         "));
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
    let shown: Vec<_> = comparison.rows.iter().filter(|row| args.all || row.differs).collect();
    let width = |texts: &mut dyn Iterator<Item = &str>| {
        texts.map(|text| text.chars().count()).max().unwrap_or(0).min(NAME_CHARS)
    };
    let name = width(&mut shown.iter().map(|row| row.name.as_str()));
    let before =
        width(&mut shown.iter().map(|row| row.values[0].as_str()).chain([comparison.runs[0].as_str()]));
    println!("{:name$}  {:before$}  {}", "", comparison.runs[0], comparison.runs[1]);
    let mut section = "";
    for row in shown {
        if row.section != section {
            section = row.section;
            println!("{section}");
        }
        let [a, b] = row.values.each_ref().map(|value| if value.is_empty() { "-" } else { value });
        println!("{:name$}  {a:before$}  {b}", row.name);
    }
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
        trends.iter().for_each(print_trend);
    }
    if trends.is_empty() {
        let what = "no test has two results yet: each pass through squall suite adds one, and so does each \
            repeated run";
        return Err(NothingRan(what.to_owned()).into());
    }
    Ok(Exit::Valid)
}

fn print_trend(trend: &Trend) {
    match trend.suite.as_str() {
        "" => println!("# repeated runs\n"),
        suite => println!("# suite {suite}\n"),
    }
    for change in &trend.changes {
        println!("changed  {}: {}", change.test, change.sentence);
    }
    let names = trend.tests.iter().map(|test| test.name.chars().count()).max().unwrap_or(0).min(NAME_CHARS);
    let seconds = |ns: Option<u64>| ns.map_or("-".to_owned(), |ns| format!("{:.3} s", ns as f64 / 1e9));
    println!(
        "{:names$}  {:>10} {:>10} {:>12}  results, the last on the right",
        "test", "p99", "recovery", "time to find"
    );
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
        println!("{:names$}  {p99:>10} {recovery:>10} {found:>12}  {marks}", test.name);
    }
    print!("\n");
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
    run.write_remarks(&remarks).map_err(|error| BadArgument(format!("{error:#}")))?;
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
            println!("{:<44} {}", summary.id, summary.status);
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
