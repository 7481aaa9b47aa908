//! The bugs that hunts and their strategies find for each CPU minute: `cargo bench -p squall --bench bugs`.
//!
//! Each bug gets one hunt for each way and seed, which ends when it finds the bug. The machine should be idle.

mod sets;
mod tables;

use std::path::PathBuf;
use std::time::Duration;

use clap::Parser;

use self::sets::Hunter;

#[derive(Parser)]
struct Args {
    /// Bugs to look for; all of the sets if none is named.
    bugs: Vec<String>,
    /// Sets of bugs: `built-in`, `known`, or the name of a patch in harness/benches.
    #[arg(long, value_delimiter = ',', default_value = "unseen,fresh,blind")]
    sets: Vec<String>,
    /// Ways to hunt: `hunt`, `swarm` (with `-n swarm`), `deterministic`, or the name of one strategy.
    #[arg(long, value_delimiter = ',', default_value = "hunt,swarm")]
    ways: Vec<String>,
    #[arg(long, value_delimiter = ',', default_value = "1,2,3")]
    seeds: Vec<u32>,
    /// The time limit of each hunt.
    #[arg(long = "for", default_value = "1m", value_parser = humantime::parse_duration)]
    max: Duration,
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
    let mut attempts = Vec::new();
    println!("{}", tables::ATTEMPTS);
    for way in &args.ways {
        let mut hunter = Hunter::new(&args, way);
        for &seed in &args.seeds {
            let made = bugs.iter().filter_map(|bug| hunter.attempt(bug, seed));
            attempts.extend(made.inspect(|attempt| println!("{attempt}")));
        }
    }
    tables::print_ways(&attempts);
    tables::print_strategies(&attempts);
}
