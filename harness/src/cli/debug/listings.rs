//! `squall logs` and `squall ops`.

use std::fmt::Write as _;

use anyhow::{Result, bail};
use squall_checkers::Value;
use squall_results::{Entry, Listing, Run, RunData, Selection, Store, target_logs};

use crate::cli::args::{LogsArgs, OpsArgs};
use crate::exit::{BadArgument, Exit, NothingRan};

/// The number of lines printed in one write.
const BATCH: usize = 1_000;

pub(in crate::cli) fn logs(args: &LogsArgs, store: &Store, json: bool) -> Result<Exit> {
    let run = store.find(&args.selection.run)?;
    let data = load(&run)?;
    let listing = select(&data, &args.selection)?;
    let mut entries = listing.events(&run);
    entries.extend(if args.no_ops { Vec::new() } else { listing.operations() });
    entries.sort_by_key(|entry| entry.time_ns);
    let has_logs = data.config.nodes.iter().any(|node| !target_logs(&run.node_dir(node)).is_empty());
    if has_logs && data.config.zero_unix_ns().is_none() && entries.iter().all(|entry| entry.kind != "log") {
        let nodes = run.dir().join("nodes");
        eprintln!(
            "warning  the log lines of this run have no times, so they are only in {}",
            nodes.display()
        );
    }
    print(&entries, "no event matches the selection", json)
}

pub(in crate::cli) fn ops(args: &OpsArgs, store: &Store, json: bool) -> Result<Exit> {
    let data = load(&store.find(&args.run)?)?;
    let nothing = args.key.as_ref().map(|key| format!("no selected operation is on key {key}"));
    print(
        &select(&data, args)?.operations(),
        nothing.as_deref().unwrap_or("no operation matches the selection"),
        json,
    )
}

fn load(run: &Run) -> Result<RunData> {
    let mut data = run.load_without_history()?;
    // A target that did not start has logs and no history.
    if let Some(Err(error)) = run.history_path().exists().then(|| run.load_history(&mut data)) {
        eprintln!("warning  {error}");
    }
    Ok(data)
}

fn select<'a>(data: &'a RunData, args: &OpsArgs) -> Result<Listing<'a>, BadArgument> {
    let key = args.key.as_deref().map(|key| serde_json::from_str(key).unwrap_or_else(|_| Value::from(key)));
    Listing::new(data, Selection { around: args.around, nodes: args.node.clone(), key }).map_err(BadArgument)
}

fn print(entries: &[Entry], if_empty: &str, json: bool) -> Result<Exit> {
    if json {
        println!("{}", serde_json::to_string_pretty(entries)?);
    }
    if entries.is_empty() {
        bail!(NothingRan(if_empty.to_owned()));
    }
    let width = entries.iter().filter_map(|entry| entry.node.as_ref()).map(String::len).max().unwrap_or(0);
    for batch in entries.chunks(BATCH).filter(|_| !json) {
        let mut text = String::new();
        for entry in batch {
            let (seconds, node) = (entry.time_ns as f64 / 1e9, entry.node.as_deref().unwrap_or_default());
            let star = if entry.is_witness { '*' } else { ' ' };
            write!(text, "{seconds:>8.3} {node:<width$} {:<5}{star}", entry.kind)?;
            match (&entry.process, entry.status) {
                (Some(process), Some(status)) => {
                    let end = entry.end_ns.map(|end_ns| format!("until {:.3}", end_ns as f64 / 1e9));
                    let end = end.as_deref().unwrap_or("never completed");
                    writeln!(text, "{status:<4} {} (process {process}, {end})", entry.text)?;
                }
                _ => writeln!(text, "{}", entry.text)?,
            }
        }
        print!("{text}");
    }
    Ok(Exit::Valid)
}
