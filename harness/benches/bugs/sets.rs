//! The sets of bugs, and the hunts for one of them and in the version without it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::read_to_string;
use std::process::{Command, Stdio};

use squall_refkv::catalog::BUGS;
use squall_results::hunt::{Cause, HuntRun, Outcome, Signature};
use squall_results::{Store, TestRecord};

use crate::Args;
use crate::tables::Attempt;

const HARNESS: &str = env!("CARGO_MANIFEST_DIR");

pub(crate) struct Bug {
    pub(crate) name: String,
    pub(crate) set: String,
    /// Whether its patch says that it needs two or more faults.
    pub(crate) is_hard: bool,
    /// Its place in the set.
    nth: usize,
    source: Source,
}

#[derive(Clone)]
enum Source {
    BuiltIn { design: &'static str },
    Patch { programs: String },
    Known { has_control: bool },
}

pub(crate) fn bugs(set: &str) -> Vec<Bug> {
    let read = |file: &str| read_to_string(format!("{HARNESS}/{file}")).expect("a known set");
    let mut hard = Vec::new();
    let bugs = match set {
        "built-in" => {
            let lasting = BUGS.iter().filter(|bug| !bug.ends_with_its_fault());
            Vec::from_iter(lasting.map(|bug| (bug.name.to_owned(), Source::BuiltIn { design: bug.design })))
        }
        "known" => {
            let table: toml::Table = read("known-bugs/bugs.toml").parse().expect("TOML");
            Vec::from_iter(table["bug"].as_array().into_iter().flatten().filter_map(|row| {
                Some((
                    row["name"].as_str()?.to_owned(),
                    Source::Known { has_control: row.get("fixed").is_some() },
                ))
            }))
        }
        _ => {
            let patch = read(&format!("benches/{set}.patch"));
            let listed = patch.lines().find_map(|line| line.strip_prefix("+// hard: ")).unwrap_or_default();
            hard.extend(listed.split(',').map(str::to_owned));
            let names = patch.split("unseen::on(\"").skip(1).filter_map(|rest| rest.split('"').next());
            let mut build = Command::new(format!("{HARNESS}/benches/patched-refkv.sh"));
            let built = build.arg(set).stderr(Stdio::inherit()).output().expect("bash");
            assert!(built.status.success(), "{set}.patch cannot be built");
            let source = Source::Patch { programs: String::from_utf8_lossy(&built.stdout).trim().to_owned() };
            BTreeSet::from_iter(names).into_iter().map(|name| (name.to_owned(), source.clone())).collect()
        }
    };
    bugs.into_iter()
        .enumerate()
        .map(|(nth, (name, source))| Bug {
            is_hard: hard.contains(&name),
            name,
            set: set.to_owned(),
            nth,
            source,
        })
        .collect()
}

/// Hunts in one way.
pub(crate) struct Hunter<'a> {
    args: &'a Args,
    way: &'a str,
    /// The findings that the reference KV shows without a bug, by the option that selects its design or its build.
    of_servers: BTreeMap<String, BTreeSet<Signature>>,
    /// Whether the fixed version of each known bug lacks it.
    of_rows: BTreeMap<String, bool>,
}

/// A command that has ended.
pub(crate) struct Ended {
    pub(crate) runs: Vec<HuntRun>,
    /// The rows of `suite known-bugs`.
    rows: Vec<TestRecord>,
    pub(crate) cpu_s: f64,
}

impl<'a> Hunter<'a> {
    pub(crate) fn new(args: &'a Args, way: &'a str) -> Hunter<'a> {
        Hunter { args, way, of_servers: BTreeMap::new(), of_rows: BTreeMap::new() }
    }

    /// `None` if the system is not installed.
    pub(crate) fn attempt(&mut self, bug: &'a Bug, seed: u32) -> Option<Attempt<'a>> {
        // With one seed, all bugs would get the same runs, and share their luck.
        let own = format!("{seed:x}{:03x}", bug.nth);
        let Ended { mut runs, rows, cpu_s } = match &bug.source {
            Source::BuiltIn { .. } => self.hunt(&["--bug", &bug.name, "--seed", &own], ""),
            Source::Patch { programs } => {
                self.hunt(&["-o", &format!("programs={programs}"), "--seed", &own], &bug.name)
            }
            Source::Known { .. } => self.suite(&["--only", &bug.name, "--no-controls", "--seed", &own]),
        };
        if let Some(why) = rows.first().and_then(|row| row.skipped.as_ref()) {
            eprintln!("no hunt for {}: {why}", bug.name);
            return None;
        }
        runs.retain(|run| run.after_s <= self.args.max.as_secs_f64());
        let found = runs.iter().position(|run| match bug.source {
            Source::BuiltIn { design } => self.is_beyond(&format!("design={design}"), run),
            Source::Patch { ref programs } => self.is_beyond(&format!("programs={programs}"), run),
            Source::Known { has_control } => {
                rows.iter().any(|row| row.right && row.run == run.id)
                    && (!has_control || self.is_fixed(&bug.name))
            }
        });
        runs.truncate(found.map_or(usize::MAX, |at| at + 1));
        Some(Attempt { bug, way: self.way, seed, is_found: found.is_some(), runs, cpu_s })
    }

    /// One hunt that goes on after findings, with all these bugs of one patch.
    pub(crate) fn together(&self, bugs: &[&Bug], seed: u32) -> Ended {
        let Some(Source::Patch { programs }) = bugs.first().map(|bug| &bug.source) else {
            panic!("--together needs a patch that lists its hard bugs")
        };
        let names = Vec::from_iter(bugs.iter().map(|bug| bug.name.as_str())).join(",");
        self.hunt(
            &["-o", &format!("programs={programs}"), "--keep-going", "--seed", &seed.to_string()],
            &names,
        )
    }

    /// Whether a run has an anomaly that a hunt of the correct server lacks, or shows only after other faults.
    fn is_beyond(&mut self, server: &str, run: &HuntRun) -> bool {
        if !self.of_servers.contains_key(server) {
            let control = self.hunt(&["-o", server, "--keep-going", "--seed", "1"], "").runs;
            let causes = control.iter().flat_map(|run| &run.causes);
            let findings = BTreeSet::from_iter(causes.map(|cause| cause.signature.clone()));
            eprintln!("control {server}, {}: {} runs, findings {findings:?}", self.way, control.len());
            self.of_servers.insert(server.to_owned(), findings);
        }
        let may_be = |cause: &Cause, Signature { anomaly, faults, .. }: &Signature| {
            // The faults of the control are a guess, so any one of them is enough.
            let has_fault =
                faults.is_empty() || cause.earlier.iter().any(|it| faults.contains(&it.class().to_owned()));
            cause.signature.anomaly == *anomaly && has_fault
        };
        run.causes.iter().any(|cause| !self.of_servers[server].iter().any(|other| may_be(cause, other)))
    }

    fn is_fixed(&mut self, row: &str) -> bool {
        if !self.of_rows.contains_key(row) {
            // The control is the second of the two tests of a row.
            let control =
                self.suite(&["--only", row, "--shard", "2/2"]).rows.pop().expect("the row of the control");
            eprintln!(
                "control {row}, {}: {}",
                self.way,
                control.skipped.unwrap_or(control.verdicts.concat())
            );
            self.of_rows.insert(row.to_owned(), control.as_expected > 0);
        }
        self.of_rows[row]
    }

    fn hunt(&self, flags: &[&str], patched_bug: &str) -> Ended {
        let variables = [("REFKV_UNSEEN", patched_bug), ("SQUALL_PASS_ENV", "REFKV_UNSEEN")];
        self.run(Command::new(&self.args.squall).arg("hunt").args(flags).envs(variables), None)
    }

    fn suite(&self, flags: &[&str]) -> Ended {
        self.run(
            Command::new(&self.args.squall).args(["suite", "known-bugs", "--tries", "1"]).args(flags),
            Some("--"),
        )
    }

    /// Completes a command and runs it. The `separator` comes before the flags of its hunt.
    fn run(&self, command: &mut Command, separator: Option<&str>) -> Ended {
        let parent = self.args.results.clone().unwrap_or_else(std::env::temp_dir);
        let made = std::fs::create_dir_all(&parent)
            .and_then(|()| tempfile::TempDir::with_prefix_in("hunt-", parent));
        let mut folder = made.expect("a folder for the runs");
        folder.disable_cleanup(self.args.results.is_some());
        command
            .args(["--json", "--for", &format!("{}ms", self.args.max.as_millis()), "--results"])
            .arg(folder.path());
        command.args(separator).arg("--trials=0").args(match self.way {
            "hunt" => None,
            "swarm" => Some(format!("--schedule={HARNESS}/benches/swarm.toml")),
            "deterministic" => Some("--deterministic".to_owned()),
            strategy => Some(format!("--strategies={strategy}")),
        });
        let before = busy_seconds();
        let output = command.output().expect("squall starts");
        let cpu_s = busy_seconds() - before;
        let hunt = Store::open(folder.path()).hunts(|_| true).next();
        let rows: Vec<TestRecord> = serde_json::from_slice(&output.stdout).unwrap_or_default();
        assert!(hunt.is_some() || !rows.is_empty(), "{command:?}: {output:?}");
        let runs = hunt.map(|hunt| hunt.runs).unwrap_or_default();
        // A hunt whose servers never started must not count as one that missed its bug.
        if let Some(first) = runs.first().filter(|_| runs.iter().all(|run| run.outcome == Outcome::Error)) {
            panic!("{command:?}: no run has a verdict: {}", first.reason);
        }
        Ended { runs, rows, cpu_s }
    }
}

/// The CPU seconds of the whole machine so far. Unlike the records of a hunt, they include the runs that it stopped.
fn busy_seconds() -> f64 {
    let stat = read_to_string("/proc/stat").expect("Linux");
    // Hundredths of a second: user, nice, system, idle, iowait, irq, softirq.
    let ticks: Vec<f64> = stat.split_whitespace().skip(1).take(7).flat_map(str::parse).collect();
    [0, 1, 2, 5, 6].iter().map(|&at| ticks[at]).sum::<f64>() / 100.0
}
