//! Runs every nemesis on the reference KV until it has taken effect a few times. Prints the table of
//! `harness/docs/reference/FAULTS.md`, with the median times from intent to receipt and from the start of healing to
//! its end. Exits with 1 if a run was not valid or a nemesis never took effect.
//!
//! `cargo bench -p squall --bench faults -- [--squall PATH] [NEMESIS...]`

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use clap::Parser;
use squall_checkers::history::faults;
use squall_checkers::{FaultEvent, Phase};
use squall_nemeses::{journal, registry};

const TEST: &str = "test -q --nodes 3 --time-limit 15s --interval 2s --seed 1";

#[derive(Parser)]
struct Args {
    /// The nemeses; all by default.
    nemeses: Vec<String>,
    /// The binary to measure.
    #[arg(long, default_value = env!("CARGO_BIN_EXE_squall"))]
    squall: PathBuf,
    /// Passed by `cargo bench`.
    #[arg(long, hide = true)]
    bench: bool,
}

/// The nemeses that do nothing, or that need more than the reference KV as it is.
const WITHOUT_FIGURES: [&str; 7] = ["none", "maintenance", "custom", "dns", "call", "upgrade", "restore"];

fn main() -> ExitCode {
    let Args { nemeses: asked, squall, .. } = Args::parse();
    let mut all_well = true;
    println!("| nemesis | mechanism | receipt | healing | confirmed | to inject | to heal |");
    println!("|---|---|---|---|---|---|---|");
    for entry in registry::BUILT_IN {
        if WITHOUT_FIGURES.contains(&entry.name)
            || !asked.is_empty() && !asked.iter().any(|name| name == entry.name)
        {
            continue;
        }
        match measured(&squall, entry.name) {
            Ok(columns) => println!("{} {columns}", entry.row()),
            Err(error) => {
                println!("{} {error} | | |", entry.row());
                all_well = false;
            }
        }
    }
    if all_well { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Runs a nemesis and returns the last columns of its row: how many faults took effect, and how long they took.
fn measured(squall: &Path, nemesis: &str) -> Result<String, String> {
    let folder = tempfile::tempdir().map_err(|error| error.to_string())?;
    let run = Command::new(squall)
        .args(TEST.split(' '))
        .args(["-n", nemesis, "--results"])
        .arg(folder.path())
        .output()
        .map_err(|error| error.to_string())?;
    let said = String::from_utf8_lossy(&run.stdout);
    if run.status.code() != Some(0) {
        let error = String::from_utf8_lossy(&run.stderr).lines().last().unwrap_or_default().to_owned();
        return Err(format!("{}: {} {error}", run.status, said.lines().next().unwrap_or_default()));
    }
    let events = events(folder.path()).ok_or("no journal")?;
    let injected: Vec<&FaultEvent> = events.iter().filter(|event| event.phase == Phase::Injected).collect();
    let confirmed = faults(&events, 0).iter().filter(|fault| fault.confirmed).count();
    if confirmed == 0 {
        return Err(format!("none of {} took effect", injected.len()));
    }
    let intent = |id: u64| events.iter().find(|event| event.id == id && event.phase == Phase::Intent);
    let apply = injected.iter().filter_map(|event| Some(event.time_ns - intent(event.id)?.time_ns)).collect();
    let healings = events.iter().filter(|event| event.phase == Phase::Healed);
    let heal = healings.filter_map(|event| Some(event.time_ns - event.began_ns?)).collect();
    Ok(format!("{confirmed} of {} | {} | {} |", injected.len(), median(apply), median(heal)))
}

fn events(results: &Path) -> Option<Vec<FaultEvent>> {
    let runs = fs::read_dir(results).ok()?.filter_map(|entry| Some(entry.ok()?.path().join("faults.jsonl")));
    runs.filter(|path| path.is_file()).find_map(|path| journal::read(&path).ok())
}

fn median(mut ns: Vec<u64>) -> String {
    ns.sort_unstable();
    match ns.get(ns.len() / 2) {
        None => "-".to_owned(),
        Some(&ns) if ns < 1_000_000 => format!("{} µs", ns / 1_000),
        Some(&ns) if ns < 10_000_000 => format!("{:.1} ms", ns as f64 / 1e6),
        Some(&ns) => format!("{} ms", ns / 1_000_000),
    }
}
