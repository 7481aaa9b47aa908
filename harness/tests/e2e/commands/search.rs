//! Many short runs: ending a run at a violation, and hunting for, repeating and shrinking violations.

use serde_json::Value;

use crate::squall::{Folder, RunDir, SQUALL, Said, until};

/// A store that answers reads from local state, so a partition causes stale reads at once.
const STALE: &str = "--bug stale-read -w register -n partition --nodes 3 --rate 2000 --interval 500ms";

#[test]
fn a_run_ends_at_its_first_violation_unless_it_keeps_going() {
    let folder = Folder::new();
    // The clients could run for ten minutes, which is longer than the test waits.
    let early = folder.squall(&format!("test {STALE} --time-limit 10m --json")).code(1).json();
    assert_eq!(early["word"], "INVALID");
    let run = folder.run();
    assert!(run.open_faults().is_empty(), "it ends healed");
    assert!(run.path("report.html").is_file());

    let folder = Folder::new();
    folder.squall_finds_race(&format!("test {STALE} --time-limit 4s --keep-going"));
    let config: squall_results::RunConfig = folder.run().config().try_into().unwrap();
    let (seconds, totals) = (config.time_limit_s as u64, &folder.run().verdict()["totals"]);
    assert!(totals["duration_ns"].as_u64().unwrap() >= seconds * 1_000_000_000, "{totals}");
}

#[test]
fn a_hunt_finds_a_bug_which_is_repeated_and_made_smaller() {
    let folder = Folder::new();
    // After a kill, a stale read at the end of a run counts as a lost write, which a repetition rarely shows.
    let found = folder
        .squall_once(
            "hunt --bug stale-read -n partition --nodes 3 -w register -j 3 --for 2m --trials 0 --json",
        )
        .code(1)
        .json();
    let finding = &found["findings"][0];
    assert_eq!(finding["workload"], "register");
    assert!(found["ops"].as_u64() > Some(0) && found["faults"].as_u64() > Some(0), "{found:#}");
    let run = finding["run"].as_str().unwrap().to_owned();
    assert!(folder.runs().iter().any(|kept| kept.id() == run && kept.path("report.html").is_file()));

    let again = folder.squall_once(&format!("rerun {run} --hits 1 -j 2 --json")).code(1).json();
    assert!(again["runs"].as_u64() > Some(0) && again["hits"].as_array().unwrap().len() == 1, "{again:#}");
    assert!(again["clean_runs_needed"].as_u64() > Some(1));

    let shrink = |seconds| folder.squall_once(&format!("shrink {run} -j 2 --for {seconds}s --json"));
    // The time limit may expire before any run has reproduced the violation.
    let has_hits = |said: &Said| {
        said.code != 4 && said.json()["trials"]["hits"].as_array().is_some_and(|hits| !hits.is_empty())
    };
    let smaller = squall_testkit::tries([10, 30, 90], "no trial showed the bug in time")
        .map(shrink)
        .find(has_hits)
        .expect("a trial that shows the bug");
    let smaller = smaller.code(1).json();
    assert_eq!(smaller["after"]["nodes"].as_str().map(|nodes| nodes <= "3"), Some(true));
}

#[test]
fn a_hunt_keeps_to_the_flags_that_are_given_and_leaves_nothing_of_clean_runs() {
    let hunt_for = |seconds: u32| {
        let (folder, each) = (Folder::new(), seconds / 4);
        // At the default interval, a run of 1 s ends before its first pause and has no verdict.
        let test = "-w set -n pause --interval 200ms --nodes 1 -c 2";
        let hunt = format!(
            "hunt {test} -j 2 --time-limit {each}s --for {seconds}s --seed 7 --json --accept inconclusive"
        );
        let said = folder.squall_once(&hunt);
        let hunted = said.json();
        assert_ne!(said.code, 1, "{said:#?}");
        // On a busy machine runs are few, or have too few operations for a verdict.
        let is_enough = hunted["runs"].as_u64() > Some(1) && hunted["unknown"] == 0;
        is_enough.then(|| (folder, said.code(0).json(), hunt))
    };
    let (folder, none, hunt) = squall_testkit::tries([4, 16, 64], "too few runs had a verdict")
        .find_map(hunt_for)
        .expect("a hunt with several clean runs");
    assert_eq!(none["findings"], Value::Array(Vec::new()), "{none:#}");
    assert!(folder.runs().is_empty(), "{:?} {none:#}", folder.runs());

    let kept = |_| {
        assert_ne!(folder.squall_once(&format!("{hunt} --keep-runs")).code, 1);
        Some(folder.runs()).filter(|runs| !runs.is_empty())
    };
    // On a busy machine the time may be up before a run has ended.
    let runs =
        squall_testkit::tries(0..10, "no run ended in time").find_map(kept).expect("a hunt with a run");
    for run in runs {
        let config = run.config();
        let text = |key: &str| config[key].as_str().unwrap().to_owned();
        assert_eq!((text("workload").as_str(), config["nodes"].as_array().unwrap().len()), ("set", 1));
        assert_eq!(config["nemeses"].to_string(), "[\"pause\"]");
    }
}

#[test]
fn mistakes_end_a_search_before_its_first_run() {
    let folder = Folder::new();
    for (args, says) in [
        ("hunt -w regsiter", "did you mean `register`"),
        ("hunt --replay latest", "takes neither --replay nor --dry-run"),
        ("hunt --for 0s", "greater than zero"),
        ("rerun latest", "there are no runs"),
        ("shrink latest", "there are no runs"),
    ] {
        let said = folder.squall(args).code(254);
        assert!(said.stderr.contains(says), "{said:#?}");
    }
    folder.squall("test --nodes 1 --time-limit 1s -w set").code(0);
    let said = folder.squall("shrink latest").code(254);
    assert!(said.stderr.contains("is not invalid: there is nothing to shrink"), "{said:#?}");
    assert_eq!(folder.runs().len(), 1);
}

/// Regression: the first runs of `shrink` had no deadline, and at its time limit it waited for the active runs.
#[test]
fn shrink_ends_its_runs_when_its_time_is_up() {
    let folder = Folder::new();
    folder.squall_once(&format!("test {STALE} --time-limit 10m")).code(1);
    // Without the bug, each run would last ten minutes.
    let config = folder.run().path("run.toml");
    let fixed = folder.run().text("run.toml").replace("\"--bug\", \"stale-read\"", "\"-w\", \"register\"");
    std::fs::write(config, fixed).unwrap();
    let said = folder.squall_once("shrink latest -j 1 --for 1s").code(4);
    assert!(said.stderr.contains("the time was up after 0 runs"), "{said:#?}");
}

/// Regression: the runs continued, because creating their namespaces had cleared the parent-death signal.
#[test]
fn the_runs_of_a_hunt_that_is_killed_end() {
    let folder = Folder::new();
    let hunt = "hunt -w set -n pause --nodes 1 -c 2 -j 2 --time-limit 10m --for 10m";
    let mut hunt = folder.command(SQUALL).args(hunt.split(' ')).spawn().unwrap();
    let recorded = |run: &RunDir| run.path("history.jsonl.zst").exists();
    until("two runs", || (folder.runs().iter().filter(|run| recorded(run)).count() == 2).then_some(()));
    hunt.kill().unwrap();
    hunt.wait().unwrap();
    let is_here = |entry: std::fs::DirEntry| {
        std::fs::read_link(entry.path().join("cwd")).is_ok_and(|cwd| cwd == folder.path())
    };
    until("the end of its runs", || {
        (!std::fs::read_dir("/proc").unwrap().flatten().any(is_here)).then_some(())
    });
}

/// Regression: only models with real-time order were checked while a run was in progress.
#[test]
fn a_run_that_is_judged_by_a_weak_model_ends_at_its_first_violation() {
    // The delay is longer than an operation takes on a busy machine.
    let faults = "-n packets:delay=3s --interval 3s";
    Folder::new()
        .squall(&format!("test --bug token-ignored -w session {faults} --nodes 3 --time-limit 10m"))
        .code(1);
}

/// Regression: a system that had stopped answering was reported as fixed.
#[test]
fn runs_that_are_unknown_are_not_clean() {
    let folder = Folder::new();
    folder.squall_once("test --nodes 1 --rate 0.1 --time-limit 200ms").code(2);
    let said = folder.squall_once("rerun --runs 2").code(2);
    assert!(said.stdout.starts_with("UNKNOWN"), "{said:#?}");
}

/// Regression: faults were healed before a real server had elected a new leader.
#[test]
fn a_hunt_measures_the_failover_of_a_real_server() {
    if !squall_testkit::runs_long_tests() {
        return;
    }
    if !squall_testkit::has(&["etcd"]) {
        return;
    }
    let measured = |seconds: u32| {
        let folder = Folder::new();
        let flags = "-t etcd --nodes 3 -w register -n partition -j 1 --keep-runs --json";
        let hunted = folder.squall_once(&format!("hunt {flags} --for {seconds}s")).json();
        assert_eq!(hunted["findings"], Value::Array(Vec::new()), "{hunted:#}");
        let (_, failover) = hunted["calibration"].as_str()?.split_once("failover ")?;
        Some((failover.trim_end_matches(" s").parse::<f64>().unwrap(), hunted.clone(), folder))
    };
    let (failover, hunted, folder) =
        squall_testkit::tries([14, 45, 150], "the calibration did not end in time")
            .find_map(measured)
            .expect("a failover");
    // No follower campaigns before its election time-out of a second.
    assert!(failover >= 0.5, "{hunted:#}");
    let isolated = &hunted["coverage"]["leader changes"]["runs that isolated the leader"];
    assert!(isolated["tried"].as_u64() > Some(0), "{hunted:#}");
    let argv: Vec<_> =
        folder.runs().iter().flat_map(|run| run.config()["argv"].as_array().unwrap().clone()).collect();
    let schedule = argv.iter().skip_while(|word| word.as_str() != Some("--schedule")).nth(1).unwrap();
    assert!(folder.path().join(schedule.as_str().unwrap()).is_file(), "a kept run keeps its schedule");
}
