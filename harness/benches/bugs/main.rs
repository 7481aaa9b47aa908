//! The bugs that hunts and their strategies find for each CPU minute: `cargo bench -p squall --bench bugs`.
//!
//! Each bug gets one hunt for each way and seed, which ends when it finds the bug. The machine should be idle.

mod sets;
mod tables;

use std::path::PathBuf;
use std::time::Duration;

use clap::Parser;
use squall_results::hunt::Outcome;

use self::sets::{Bug, Ended, Hunter};

#[derive(Parser)]
struct Args {
    /// Bugs to look for; all of the sets if none is named.
    bugs: Vec<String>,
    /// Sets of bugs: `built-in`, `known`, or the name of a patch in harness/benches.
    #[arg(long, value_delimiter = ',', default_value = "deep")]
    sets: Vec<String>,
    /// Ways to hunt: `hunt`, `swarm` (a schedule with `swarm = "all"`), `deterministic`, or the name of one strategy.
    #[arg(long, value_delimiter = ',', default_value = "hunt,swarm")]
    ways: Vec<String>,
    #[arg(long, value_delimiter = ',', default_value = "1,2,3")]
    seeds: Vec<u32>,
    /// The time limit of each hunt.
    #[arg(long = "for", default_value = "1m", value_parser = humantime::parse_duration)]
    max: Duration,
    /// Plant the hard bugs of each patch together, and count the invalid runs of one hunt for each way and seed.
    #[arg(long)]
    together: bool,
    /// Print only the totals, so that the bugs stay unknown to someone who changes the search.
    #[arg(long)]
    totals: bool,
    /// The binary to measure.
    #[arg(long, default_value = env!("CARGO_BIN_EXE_squall"))]
    squall: PathBuf,
    /// Keep the hunts in this folder.
    #[arg(long)]
    results: Option<PathBuf>,
    /// Given by cargo.
    #[arg(long, hide = true)]
    bench: bool,
}

fn main() {
    let args = Args::parse();
    // Below /tmp, nodes see only the folder in which squall starts, and the patched servers are in its `target`.
    std::env::set_current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/..")).expect("the repository");
    let mut bugs = Vec::from_iter(args.sets.iter().flat_map(|set| sets::bugs(set)));
    bugs.retain(|bug| args.bugs.is_empty() || args.bugs.contains(&bug.name));
    assert!(!bugs.is_empty(), "the sets have no such bug");
    if args.together {
        return count_invalid_runs(&args, &bugs);
    }
    let mut attempts = Vec::new();
    if !args.totals {
        println!("{}", tables::ATTEMPTS);
    }
    for way in &args.ways {
        let mut hunter = Hunter::new(&args, way);
        for &seed in &args.seeds {
            let made = bugs.iter().filter_map(|bug| hunter.attempt(bug, seed));
            attempts.extend(made.inspect(|attempt| {
                if !args.totals {
                    println!("{attempt}");
                }
            }));
        }
    }
    tables::print_ways(&attempts);
    tables::print_strategies(&attempts);
}

/// Rare bugs seldom mask each other, so one hunt measures them all.
fn count_invalid_runs(args: &Args, bugs: &[Bug]) {
    println!("| bugs | way | seed | runs | invalid | CPU minutes | invalid runs per CPU minute |");
    println!("|---|---|---|---|---|---|---|");
    for set in &args.sets {
        let hard = Vec::from_iter(bugs.iter().filter(|bug| bug.set == *set && bug.is_hard));
        for way in &args.ways {
            for &seed in &args.seeds {
                let Ended { runs, cpu_s, .. } = Hunter::new(args, way).together(&hard, seed);
                let invalid = runs.iter().filter(|run| run.outcome == Outcome::Invalid).count();
                let minutes = cpu_s / 60.0;
                let rate = invalid as f64 / minutes;
                println!(
                    "| {set} | {way} | {seed} | {} | {invalid} | {minutes:.1} | {rate:.2} |",
                    runs.len()
                );
            }
        }
    }
}
