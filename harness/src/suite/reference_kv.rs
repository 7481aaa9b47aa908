//! The nightly suite: correct designs of the reference KV must pass, and every bug must be found.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Result;
use serde_json::{Map, Value, json};
use squall_workloads::workload;

use super::case::Case;
use super::{Options, Suite};
use crate::exit::Exit;
use crate::spec::RECIPE;

/// The workloads and nemeses under which a correct design must stay valid.
const CORRECT: &[(&str, &str, &str, u8)] = &[
    ("raft", "register", "partition,kill,pause", 5),
    ("raft", "set", "partition,kill", 3),
    ("raft", "append", "partition,kill,pause", 5),
    ("raft", "register", "partition:primaries", 3),
    ("raft", "append", "membership,kill", 5),
    ("raft", "register", "packets,kill", 5),
    ("raft", "set", "clock,kill", 3),
    ("raft", "set", "power,disk", 3),
    ("raft", "append", "power:all", 5),
    ("raft", "set", "upgrade,kill", 3),
    ("raft", "register", "upgrade:next,partition,power", 5),
    ("raft", "queue", "partition,kill", 5),
    ("raft", "queue-fifo", "partition,kill", 5),
    ("raft", "bank", "partition,kill,pause", 5),
    ("raft", "rw-register", "partition,kill,pause", 5),
    ("raft", "session", "partition,pause", 5),
    ("raft", "lock", "clock,pause", 5),
    ("raft", "log", "partition,kill", 5),
    ("raft", "watch", "partition,kill", 5),
    ("raft", "exactly-once", "packets,kill", 5),
    // The clock drift stays within the 10 % bound that this design's leases assume.
    ("raft-lease", "register", "clock:drift=-90000ppm+clock=both,partition:primaries", 3),
    ("saga", "exactly-once", "partition,kill", 3),
];

/// Faults that every design must tolerate, tested with registers or else the first workload that the design supports.
const TOLERATED_FAULTS: [&str; 4] = ["partition,kill", "packets,pause", "power,restart", "clock,slow"];

/// How long clients run in a quick test of a correct design, and at most in one that looks for a bug.
const QUICK: Duration = Duration::from_secs(5);
const QUICK_SEARCH: Duration = Duration::from_secs(12);

/// One row of the matrix.
struct Row<'a> {
    design: &'static str,
    workload: &'a str,
    nemesis: &'a str,
    nodes: u8,
    /// The bug that is switched on and must be found; without one the run must be valid.
    bug: Option<&'static squall_refkv::catalog::Bug>,
}

/// The part of the matrix to run, and how thoroughly.
pub(crate) struct Selection {
    pub(crate) correct: bool,
    pub(crate) bugs: bool,
    pub(crate) quick: bool,
    /// Attempts to find each bug, and to make each fault of a correct design take effect.
    pub(crate) tries: u32,
    pub(crate) time_limit: Duration,
}

/// Runs the matrix, or the part of it that was asked for.
pub(crate) fn run(selection: &Selection, options: Options<'_>) -> Result<Exit> {
    let correct = CORRECT.iter().map(|&(design, workload, nemesis, nodes)| Row {
        design,
        workload,
        nemesis,
        nodes,
        bug: None,
    });
    let mut correct: Vec<Row<'_>> = correct.collect();
    for design in squall_refkv::catalog::DESIGNS {
        let serves =
            |entry: &&workload::Entry| design.promises.iter().any(|promise| promise.0 == entry.op_set);
        let registers = workload::ALL.iter().filter(|entry| entry.name == "register");
        let Some(workload) = registers.chain(workload::ALL).find(serves).map(|entry| entry.name) else {
            continue;
        };
        correct.extend(TOLERATED_FAULTS.map(|nemesis| Row {
            design: design.name,
            workload,
            nemesis,
            nodes: 3,
            bug: None,
        }));
    }
    if selection.quick {
        let mut seen = BTreeSet::new();
        correct.retain(|row| seen.insert(row.design));
    }
    let bugs = squall_refkv::catalog::BUGS.iter().filter(|bug| !bug.ends_with_its_fault()).map(|bug| Row {
        design: bug.design,
        workload: bug.workload,
        nemesis: RECIPE,
        nodes: bug.nodes as u8,
        bug: Some(bug),
    });
    let mut rows = Vec::new();
    if selection.correct {
        rows.extend(correct);
    }
    if selection.bugs {
        rows.extend(bugs);
    }
    let suite = Suite {
        // A quick suite has its own name, so that its latencies are compared only with those of other short runs.
        name: if selection.quick { "reference-kv-quick" } else { "reference-kv" }.to_owned(),
        title: "squall suite".to_owned(),
        columns: vec!["subject", "design", "workload", "nemesis", "nodes"],
        cases: rows.iter().map(|row| row.case(selection).parsed(options.parse)).collect::<Result<_, _>>()?,
    };
    Ok(super::run(&suite, &options)?.1)
}

impl Row<'_> {
    /// A correct design must be valid in its first run in which all faults take effect; a bug is tried until it is
    /// found. Both end when the tries are used up.
    fn case(&self, selection: &Selection) -> Case {
        let time_limit = match self.bug {
            _ if !selection.quick => selection.time_limit,
            None => QUICK,
            Some(_) => QUICK_SEARCH,
        };
        let time_limit = humantime::format_duration(time_limit).to_string().replace(' ', "");
        let (nodes, design) = (self.nodes.to_string(), format!("design={}", self.design));
        let mut words = vec!["-t", "refkv", "-w", self.workload, "-n", self.nemesis, "--nodes", &nodes];
        words.extend(["--time-limit", &time_limit, "--option", &design]);
        words.extend(["--versions", "1,2"].iter().filter(|_| self.nemesis.starts_with("upgrade")));
        if let Some(bug) = self.bug {
            words.extend(["--bug", bug.name]);
            words.extend(bug.test_args());
        } else if selection.quick {
            words.extend(["--interval", "1s"]);
        }
        let subject = self.bug.map_or(self.design, |bug| bug.name);
        let about = [
            ("subject", subject.into()),
            ("design", self.design.into()),
            ("workload", self.workload.into()),
            ("nemesis", self.nemesis.into()),
            ("nodes", json!(self.nodes)),
        ];
        Case {
            name: match self.bug {
                Some(bug) => bug.name.to_owned(),
                None => format!("{} {} {}", self.design, self.workload, self.nemesis),
            },
            words: words.into_iter().map(str::to_owned).collect(),
            finds: self
                .bug
                .iter()
                .flat_map(|bug| bug.anomalies.iter().map(|&kind| kind.to_owned()))
                .collect(),
            runs: if self.bug.is_some() { selection.tries } else { 1 },
            spare_runs: if self.bug.is_some() { 0 } else { selection.tries - 1 },
            until_found: true,
            strict: true,
            about: about
                .into_iter()
                .map(|(name, value): (&str, Value)| (name.to_owned(), value))
                .collect::<Map<_, _>>(),
            ..Case::default()
        }
    }
}
