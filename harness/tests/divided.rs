//! A user's crate whose checker declares a division: its long runs are checked in parts, like those of built-in
//! workloads.

use std::collections::HashSet;
use std::process::{Command, ExitCode};

use serde_json::Value;
use squall::{Squall, WorkloadEntry};
use squall_checkers::{Anomaly, Budget, Checker, Division, History, Properties, Type, Verdict};
use squall_workloads::workload::{self, Options, Workload};

/// Checks that each value that is read from a key was written to that key.
struct Written;

impl Checker for Written {
    fn name(&self) -> &str {
        "written"
    }

    fn properties(&self) -> Properties {
        Properties::default().divided(Division::Keys)
    }

    fn check_within(&self, history: &History, _budget: &Budget) -> Verdict {
        let (mut written, mut anomalies) = (HashSet::new(), Vec::new());
        for event in history.iter().filter(|event| event.is_client()) {
            let [key, value] = [0, 1].map(|at| event.value()[at].clone());
            match (event.f(), event.kind()) {
                ("write", Type::Invoke) => _ = written.insert((key, value)),
                ("cas", Type::Invoke) => _ = written.insert((key, value[1].clone())),
                ("read", Type::Ok) if !value.is_null() && !written.contains(&(key, value)) => {
                    anomalies.push(Anomaly::new("unwritten", "nobody wrote this value", [event.index()]));
                }
                _ => {}
            }
        }
        Verdict::of(self.name(), anomalies).stat("events", history.len())
    }
}

fn own(options: &Options) -> Workload {
    Workload::new("own", workload::register(options).generator).op_set("register").check(Box::new(Written))
}

fn main() -> ExitCode {
    let entry = WorkloadEntry { name: "own", about: "uses registers", op_set: "register", build: own };
    Squall::new().workload(entry).tests(|_| {
        let folder = tempfile::tempdir()?;
        let outcome = |limit: &str, args: &str| -> anyhow::Result<Value> {
            let mut squall = Command::new(std::env::current_exe()?);
            squall.current_dir(&folder).env_remove("SQUALL_RESULTS").env("SQUALL_LONG_HISTORY", limit);
            let output = squall.args(args.split(' ')).arg("--json").output()?;
            anyhow::ensure!(output.status.success(), "{output:#?}");
            Ok(serde_json::from_slice(&output.stdout)?)
        };
        let stats = |outcome: &Value| outcome["verdict"]["parts"][0]["stats"].clone();
        // A busy machine may get little done, so the run is repeated with more time until its history is long.
        for seconds in squall_testkit::tries([2, 8, 32], "the history was too short") {
            let test = format!("test -w own --nodes 1 --rate 500 --ops-per-key 10 --time-limit {seconds}s");
            let (run, again) = (outcome("4KiB", &test)?, outcome("4KiB", "check latest")?);
            if stats(&outcome("1GiB", "check latest")?)["events"].as_u64() > Some(600) {
                assert!(stats(&run)["parts"].as_u64() > Some(5), "{run:#}");
                assert_eq!(again["verdict"], run["verdict"]);
                return Ok(());
            }
        }
        anyhow::bail!("too few operations")
    })
}
