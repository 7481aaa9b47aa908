//! Whether a hunt tells several bugs apart: `cargo bench -p squall --bench causes`.
//!
//! Each case switches on a loud bug and quiet ones at once. A bug is reported rightly if exactly one finding has its
//! symptom, and that finding names a fault that the bug needs. Each quiet bug is also hunted alone, to compare the
//! number of runs until it is found; trials are not counted. `-- --for 2m 3` runs only the third case, for two minutes.
//! `--shop DIR` adds the cases of the example shop, from a copy of it in which its images can be found.

use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use clap::Parser;
use squall::Exit;
use squall_results::Store;
use squall_results::hunt::{Finding, Hunt, Need};

/// A planted bug, with parts of the anomalies by which it shows, and the sets of faults that suffice for it.
struct Bug(&'static str, &'static [&'static str], &'static [&'static str]);

const LEADER_LOST: &[&str] = &["network", "kill", "pause", "leader"];

const NO_FSYNC: Bug = Bug("ack-before-fsync", &["lost-write"], &["kill"]);
const EARLY_CAS: Bug = Bug("cas-judged-early", &["stale-read", "nonlinearizable"], &[""]);
const STALE: Bug = Bug("stale-read", &["stale-read"], &["network", "pause", "kill", ""]);
const TWICE: Bug = Bug("double-apply", &["duplicate"], &["network", "kill", "pause", "leader", ""]);
const REFUSAL: Bug = Bug("false-refusal", &["aborted-read"], LEADER_LOST);
const TORN: Bug = Bug("torn-tail-kept", &["crash", "not-recovered"], &["power", "disk"]);

/// The loud bug comes first.
const REFKV: [&[Bug]; 3] = [&[NO_FSYNC, TWICE], &[EARLY_CAS, REFUSAL], &[STALE, TORN]];

const SHOP: [&[Bug]; 2] = [
    &[
        Bug("oversell", &["oversold"], &[""]),
        Bug("new-key", &["charged twice"], &["network"]),
        Bug("retry-commit", &["booked twice"], &["network"]),
    ],
    &[
        Bug("double-charge", &["charged twice"], &[""]),
        Bug("ack-first", &["order is charged"], &["kill", "network"]),
    ],
];

#[derive(Parser)]
struct Args {
    /// The numbers of the cases to run, from 1; all if none is named.
    cases: Vec<usize>,
    /// The time limit of each hunt.
    #[arg(long = "for", default_value = "5m", value_parser = humantime::parse_duration)]
    max: Duration,
    /// A copy of examples/shop.
    #[arg(long)]
    shop: Option<PathBuf>,
    /// Keep the results in this folder.
    #[arg(long)]
    results: Option<PathBuf>,
    /// Given by cargo.
    #[arg(long, hide = true)]
    bench: bool,
}

impl Bug {
    fn shows_as(&self, finding: &Finding) -> bool {
        self.1.iter().any(|part| finding.signature.anomaly.contains(part))
    }

    fn is_blamed_rightly(&self, finding: &Finding, hunt: &Hunt) -> bool {
        let needs = Need::essential(&finding.needs(hunt));
        self.2.contains(&Vec::from_iter(needs.iter().map(Need::class)).join("+").as_str())
    }

    /// The number of runs of the search up to the first that shows the bug.
    fn found_in(&self, hunt: &Hunt) -> Option<usize> {
        let findings = hunt.findings().into_iter().filter(|finding| self.shows_as(finding));
        let first_s = findings.map(|finding| finding.after_s(hunt)).reduce(f64::min)?;
        Some(hunt.runs.iter().filter(|run| !run.trial && run.after_s <= first_s).count())
    }
}

fn main() {
    let args = Args::parse();
    let temporary = tempfile::tempdir().expect("a folder for the runs");
    let results = std::path::absolute(args.results.as_deref().unwrap_or(temporary.path())).expect("a path");
    let shop = args.shop.iter().flat_map(|folder| SHOP.map(|bugs| (Some(folder), bugs)));
    let cases = REFKV.map(|bugs| (None, bugs)).into_iter().chain(shop).zip(1..);
    let (mut right, mut all) = (0, 0);
    for ((shop, bugs), nth) in cases.filter(|(_, nth)| args.cases.is_empty() || args.cases.contains(nth)) {
        let hunt = |bugs: &[Bug], flags: &[&str]| {
            let names = Vec::from_iter(bugs.iter().map(|bug| bug.0)).join(",");
            let (mut command, store) = (Command::new(env!("CARGO_BIN_EXE_squall")), results.join(&names));
            command.args(["hunt", "-q", "--for", &format!("{}s", args.max.as_secs())]).args(flags);
            match shop {
                Some(folder) => command
                    .args(["-t", "compose.yaml", "-o", &format!("var.BUG={names}")])
                    .current_dir(folder),
                None => command.args(["--bug", &names]),
            };
            command.arg("--results").arg(&store).stdout(Stdio::null());
            let status = command.status().expect("squall starts");
            assert_ne!(status.code(), Some(Exit::NothingRan as i32), "{command:?}: no run has a verdict");
            Store::open(store).hunts(|_| true).next().expect("a stored hunt")
        };
        let together = hunt(bugs, &["--keep-going"]);
        let (findings, trials) = (together.findings(), together.runs.iter().filter(|run| run.trial).count());
        println!("case {nth}: {} runs and {trials} trials", together.runs.len() - trials);
        for (at, bug) in bugs.iter().enumerate() {
            let own = Vec::from_iter(findings.iter().filter(|finding| bug.shows_as(finding)));
            let is_right = matches!(own[..], [one] if bug.is_blamed_rightly(one, &together));
            (right, all) = (right + usize::from(is_right), all + 1);
            let runs = |hunt: &Hunt| bug.found_in(hunt).map_or("-".to_owned(), |runs| runs.to_string());
            let alone =
                (at > 0).then(|| format!(", alone {}", runs(&hunt(&bugs[at..=at], &["--trials", "0"]))));
            let word = if is_right { "right" } else { "WRONG" };
            println!("  {word}  {}: found in run {}{}", bug.0, runs(&together), alone.unwrap_or_default());
            own.iter().for_each(|finding| println!("           {}", finding.title(&together)));
        }
        for finding in findings.iter().filter(|finding| !bugs.iter().any(|bug| bug.shows_as(finding))) {
            println!("  other  {}", finding.title(&together));
        }
    }
    println!("{right} of {all} bugs are one finding with a fault that they need");
}
