//! Stored hunts: known findings, resuming, shards and merging.

use std::fs;
use std::path::PathBuf;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use squall_testkit::has;

use super::files::fits;
use crate::squall::{Folder, SQUALL, Said, ended, said, until};

/// Nearly every run of this hunt is invalid.
const STALE: &str = "hunt --bug stale-read -w register -n partition --nodes 3 --rate 2000 --interval 500ms -j 2 \
                     --trials 0 --json";

/// The runs of this hunt are short and valid.
const CLEAN: &str = "hunt -w set -n none --nodes 1 -c 2 --time-limit 500ms -j 1 --for 10m --json";

/// The folders of the hunts in a store, oldest first.
fn hunts(folder: &Folder, store: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder.path().join(store).join("hunts")).into_iter().flatten();
    let mut hunts = Vec::from_iter(entries.map(|entry| entry.unwrap().path()));
    hunts.sort();
    hunts
}

/// The complete lines of `runs.jsonl` in the newest hunt of a store.
fn runs(folder: &Folder, store: &str) -> Vec<Value> {
    let text = hunts(folder, store).pop().and_then(|hunt| fs::read_to_string(hunt.join("runs.jsonl")).ok());
    text.unwrap_or_default().lines().filter_map(|line| serde_json::from_str(line).ok()).collect()
}

/// Runs a hunt in `store` until its recorded runs satisfy a condition, and then ends it with a signal.
fn hunt_until(
    folder: &Folder,
    args: &str,
    store: &str,
    signal: Signal,
    enough: impl Fn(&[Value]) -> bool,
) -> Said {
    let mut hunt = folder.command(SQUALL).args(args.split(' ')).args(["--results", store]).spawn().unwrap();
    until("enough runs", || {
        (enough(&runs(folder, store)) || hunt.try_wait().unwrap().is_some()).then_some(())
    });
    if hunt.try_wait().unwrap().is_none() {
        kill(Pid::from_raw(hunt.id().cast_signed()), signal).unwrap();
    }
    said(hunt)
}

fn text(folder: &Folder, name: &str) -> String {
    fs::read_to_string(folder.path().join(name)).unwrap()
}

#[test]
fn a_run_records_the_phase_of_the_fault_that_its_history_blames() {
    let folder = Folder::new();
    let phases = ["pause@n1", "kill@n1", "pause@n1"].map(|fault| {
        format!("{{ for = '1s', step = [{{ at = '500ms', for = '50ms', fault = '{fault}' }}] }}")
    });
    folder.write("phases.toml", format!("phase = [{}]", phases.join(", ")));
    let args = "hunt --bug ack-before-fsync -w set --nodes 1 -c 2 --rate 2000 --time-limit 3s --schedule phases.toml \
                -j 1 --trials 0 --for 5m --results out";
    let said = folder.squall_once(args).code(1);
    let hunt = squall_results::Store::open(folder.path().join("out")).hunts(|_| true).next().unwrap();
    let (_, cause) = hunt.findings()[0].example(&hunt).unwrap();
    let culprit = cause.culprit.as_ref().unwrap();
    assert_eq!((culprit.kind.as_str(), culprit.phase), ("kill", 1), "{said:#?}");
}

#[test]
fn trials_find_the_one_fault_that_is_needed_also_after_a_kill_of_the_hunt() {
    if !squall_testkit::has_fuse() {
        return;
    }
    let folder = Folder::new();
    let steps = "{ fault = 'disk:slow-fsync=5ms' }, { at = '200ms', for = '100ms', fault = 'pause' }, \
                 { at = '600ms', every = '700ms', for = '50ms', fault = 'power' }";
    folder.write("steps.toml", format!("step = [{steps}]"));
    let args = "hunt --bug ack-before-fsync -w set --nodes 1 -c 2 --rate 100 --time-limit 2s --schedule steps.toml \
                -j 4 --keep-going --resume --json";
    hunt_until(&folder, args, "runs", Signal::SIGKILL, |runs| runs.iter().any(|run| run["trial"] == true));
    let page = hunts(&folder, "runs")[0].join("report.html");
    let is_established =
        |_: &[Value]| fs::read_to_string(&page).unwrap().contains("trials show that it needs");
    let hunt = hunt_until(&folder, args, "runs", Signal::SIGTERM, is_established).code(1).json();
    // The entries are lost from a buffer in the process, so a kill does as much as a power failure.
    let finding = &hunt["findings"][0];
    assert_eq!(finding["title"], "lost-write after a kill or restart", "{hunt:#}");
    let schedule = finding["inquiries"][0]["schedule"].as_str().unwrap();
    assert!(
        schedule.contains("kill") && !schedule.contains("power") && !schedule.contains("pause"),
        "{schedule}"
    );
    fits(
        "hunt.json",
        &[serde_json::from_slice(&fs::read(page.with_file_name("hunt.json")).unwrap()).unwrap()],
    );
    assert!(!page.with_file_name("under-way").exists());
}

#[test]
fn a_correct_system_that_settles_slowly_after_a_restart_is_suspected_but_has_no_finding() {
    if !has(&["python3"]) {
        return;
    }
    let folder = Folder::new();
    folder.write("queue.toml", include_str!("slow_queue/queue.toml"));
    folder.write("server.py", include_str!("slow_queue/server.py"));
    folder.write("test.py", include_str!("slow_queue/test.py"));
    let args = "hunt -t queue.toml -n kill --rate 20 --time-limit 3s --interval 1s -j 2 --for 10m --json";
    let mut command = folder.command(SQUALL);
    command.env("SQUALL_DEBUG_LOG", "debug.log").args(args.split(' ')).args(["--results", "runs"]);
    let hunt = command.spawn().unwrap();
    until("the verdict of a suspected run", || {
        let log = fs::read_to_string(folder.path().join("debug.log")).ok()?;
        (log.contains("a suspicion is cleared") && !runs(&folder, "runs").is_empty()).then_some(())
    });
    kill(Pid::from_raw(hunt.id().cast_signed()), Signal::SIGTERM).unwrap();
    let hunt = said(hunt).json();
    let runs = runs(&folder, "runs");
    assert!(runs.iter().all(|run| run["outcome"] != "invalid"), "{runs:#?}");
    assert_eq!(hunt["findings"], Value::Array(Vec::new()), "{hunt:#}");
}

#[test]
fn a_hunt_leaves_out_the_operation_that_a_loud_bug_needs() {
    let folder = Folder::new();
    let args = "hunt --bug cas-judged-early -w register -n none --nodes 3 -c 12 --rate 0 --time-limit 1s -j 2 \
                --keep-going --json";
    let avoids = |_: &[Value]| {
        let header =
            hunts(&folder, "runs").pop().and_then(|hunt| fs::read_to_string(hunt.join("hunt.json")).ok());
        header.is_some_and(|header| header.contains("the operation cas"))
    };
    let hunt = hunt_until(&folder, args, "runs", Signal::SIGTERM, avoids).code(1).json();
    let finding = &hunt["findings"][0];
    assert!(finding["title"].as_str().unwrap().contains(" without faults, with cas"), "{hunt:#}");
    assert!(finding["inquiries"][0]["actions"].as_array().unwrap().contains(&"cas".into()), "{hunt:#}");
    let said = folder.squall_once("test -w register --actions read,cas").code(254);
    assert!(said.stderr.contains("include read and write"), "{said:#?}");
}

#[test]
fn a_finding_is_new_then_known_then_untested() {
    let folder = Folder::new();
    let found = folder.squall_once(&format!("{STALE} --junit new.xml --summary new.md")).code(1).json();
    let finding = &found["findings"][0];
    let id = finding["id"].as_str().unwrap();
    assert_eq!(finding["status"], "new");
    assert!(text(&folder, "new.xml").contains(&format!("[{id}]\" time=\"0.000\"><failure ")));
    assert!(text(&folder, "new.md").contains(&format!("squall known add {id} --reason")));
    let page = text(&folder, found["report"].as_str().unwrap());
    let link = format!("../../{}/report.html", finding["run"].as_str().unwrap());
    assert!(page.contains(&link) && hunts(&folder, "results/runs")[0].join(link).is_file());

    assert!(folder.squall_once(&format!("known add {id} --reason ...")).code(254).stderr.contains("say why"));
    folder.squall_once(&format!("known add {id} --reason reported")).code(0);
    let known = text(&folder, "squall-known.toml");
    fits("squall-known.toml", &[serde_json::to_value(known.parse::<toml::Table>().unwrap()).unwrap()]);
    // Match the finding under any fault: on a busy machine a follower can serve a stale read before the first one.
    // Accept the bug's other symptoms, too: a write that only stale reads have followed counts as lost.
    let entry = |anomaly| format!("[[known]]\nanomaly = '{anomaly}'\nreason = 'reported'\n");
    let others =
        ["stale-read", "lost-write", "nonlinearizable"].into_iter().filter(|name| !known.contains(name));
    let known = known.replace("faults = [\"network\"]", "") + &String::from_iter(others.map(entry));
    folder.write("squall-known.toml", &known);

    // Two runs are under way at a time, so the third run of a finding began after the first had ended.
    let three = |runs: &[Value]| {
        let signatures = Vec::from_iter(runs.iter().map(|run| &run["causes"][0]["signature"]));
        signatures
            .iter()
            .any(|one| !one.is_null() && signatures.iter().filter(|other| *other == one).count() >= 3)
    };
    // On a busy machine, hardly any operation of a run with short time-outs succeeds.
    let args = format!("{STALE} --keep-per-finding 2 --junit known.xml --accept load --accept errors");
    let again = hunt_until(&folder, &args, "second", Signal::SIGTERM, three).code(143).json();
    let findings = again["findings"].as_array().unwrap();
    let finding = findings.iter().max_by_key(|finding| finding["runs"].as_u64()).unwrap();
    assert_eq!((&finding["status"], &finding["reason"]), (&"known".into(), &"reported".into()), "{again:#}");
    // A run with two violations may be kept for its other finding.
    let kept = |finding: &Value| finding["kept"].as_array().unwrap().clone();
    let of_others = Vec::from_iter(findings.iter().filter(|other| *other != finding).flat_map(kept));
    let own = kept(finding).into_iter().filter(|run| !of_others.contains(run)).count();
    assert!(own <= 2 && kept(finding).len() >= 2, "{again:#}");
    assert!(text(&folder, "known.xml").contains("<skipped message=\"known: reported\"/>"));
    fits("runs.jsonl", &runs(&folder, "second"));
    let header = fs::read(hunts(&folder, "second")[0].join("hunt.json")).unwrap();
    let header: Value = serde_json::from_slice(&header).unwrap();
    let seconds = header["elapsed_s"].as_f64().unwrap() as u64 + 1;
    let resumed = format!("{args} --results second --resume --for {seconds}s --accept inconclusive");
    let finished = folder.squall_once(&resumed).code(0);
    assert_eq!(
        (&finished.json()["id"], &finished.json()["findings"][0]["status"]),
        (&again["id"], &"known".into())
    );
    fits("hunt.json", &[header]);

    let fixed = hunt_until(&folder, CLEAN, "results/runs", Signal::SIGTERM, |runs| {
        runs.iter().any(|run| run["workload"] == "set")
    });
    let fixed = fixed.json();
    assert_eq!(fixed["findings"], Value::Array(Vec::new()));
    assert!(fixed["untested"].as_array().unwrap().iter().any(|it| it["id"] == id), "{fixed:#}");

    folder.write("squall-known.toml", known + "faults = [\"partiton\"]\n");
    assert!(folder.squall_once(CLEAN).code(254).stderr.contains("did you mean `partition`"));
    folder.write("squall-known.toml", "[[known]]\nanomaly = 'lost-wirte'\nreason = 'reported'\n");
    assert!(folder.squall_once("known").code(254).stderr.contains("did you mean `lost-write`"));
    assert!(folder.squall_once("known --known nope.toml").code(254).stderr.contains("no such file"));
}

#[test]
fn a_hunt_says_that_no_node_became_ready() {
    let folder = Folder::new();
    let target = r#"nodes = 1
        process = [{ name = "db", argv = ["sleep", "600"] }]
        ready = { tcp = 7000, within = "10m" }
        client = { op-sets = ["set"], argv = ["cat"] }"#;
    folder.write("db.toml", target);
    // On a busy machine the time may be up before the nodes exist.
    let says_why = |seconds: u32| {
        let said = folder.squall_once(&format!("hunt -t db.toml -j 1 --for {seconds}s"));
        assert!(said.code > 1, "{said:#?}");
        said.stdout.contains("no node became ready (n1: ") && said.stdout.contains("port 7000")
    };
    assert!(squall_testkit::tries([2, 10, 60], "the time was up before the nodes existed").any(says_why));
}

#[test]
fn a_hunt_names_a_maintenance_operation_that_never_succeeds() {
    if !squall_testkit::has(&["redis-server"]) {
        return;
    }
    let folder = Folder::new();
    let redis = folder.squall("explain redis").code(0).stdout;
    let operations = "[maintenance]\nfine = { run = ['true'] }\nbroken = { run = ['false'] }\n";
    folder.write("own.toml", redis.replace("[maintenance]\n", operations));
    folder.write(
        "steps.toml",
        "step = [{ for = '300ms', faults = ['maintenance:fine', 'maintenance:broken'] }]",
    );
    let args = "hunt -t own.toml -w set --schedule steps.toml --nodes 1 --time-limit 1s -j 1 --for 10m";
    let has_both = |run: &Value| run["maintenance"]["fine"] == "" && run["maintenance"]["broken"].is_string();
    let said = hunt_until(&folder, args, "one", Signal::SIGTERM, |runs| runs.iter().any(has_both));
    assert!(said.stdout.contains("operation broken never succeeded"), "{said:#?}");
    assert!(!said.stdout.contains("operation fine"), "{said:#?}");
    fits("runs.jsonl", &runs(&folder, "one"));
}

#[test]
fn a_killed_shard_is_resumed_and_merged_with_the_other() {
    let folder = Folder::new();
    let shard = |index: usize| format!("{CLEAN} --seed 7 --keep-runs --resume --shard {index}/2");
    hunt_until(&folder, &shard(1), "one", Signal::SIGKILL, |runs| !runs.is_empty());
    let before = runs(&folder, "one").len();
    hunt_until(&folder, &shard(1), "one", Signal::SIGTERM, |runs| runs.len() > before).code(143);
    assert_eq!(hunts(&folder, "one").len(), 1);
    let half = folder.squall_once("merge one --results half").code(2);
    assert!(half.stdout.contains("there are no results of shard 2 of 2"), "{half:#?}");

    hunt_until(&folder, &shard(2), "two", Signal::SIGTERM, |runs| !runs.is_empty());
    let merged = folder.squall_once("merge one two --json").json();
    let count = runs(&folder, "one").len() + runs(&folder, "two").len();
    assert_eq!((merged["runs"].as_u64(), folder.runs().len()), (Some(count as u64), count), "{merged:#}");
    assert!(!merged["warnings"].to_string().contains("no results of shard"), "{merged:#}");
    let assessment = &merged["assessment"];
    assert!(
        assessment["conclusion"] != "passed" && assessment["behaviour"]["kinds"].as_u64() > Some(0),
        "{merged:#}"
    );
    let kinds = Vec::from_iter(
        runs(&folder, "one").into_iter().flat_map(|run| run["behaviour"].as_array().cloned()).flatten(),
    );
    let distinct = std::collections::BTreeSet::from_iter(kinds.iter().map(Value::as_u64));
    assert_eq!(distinct.len(), kinds.len(), "the resumed shard took old behaviour for new");
    let seeds = folder.runs().into_iter().map(|run| run.config()["seed"].to_string());
    assert_eq!(std::collections::BTreeSet::from_iter(seeds).len(), count, "a run was made twice");

    // `half` holds a hunt that is not a shard.
    let refused = folder.squall_once("merge one two half --results all").code(254);
    assert!(refused.stderr.contains("the results in half do not belong"), "{refused:#?}");
}

/// Regression: `merge` said "nothing found" if a shard with a finding ran again, or if its record was damaged.
#[test]
fn merge_loses_no_finding_to_a_second_attempt_or_to_damage() {
    const VALID: &str = r#"{"outcome": "valid", "faults": 1}"#;
    const INVALID: &str = r#"{"outcome": "invalid", "causes": [{"signature": {"anomaly": "lost-write"}}]}"#;
    // The files of a first attempt, which a valid one follows.
    let merge = |shard: &str, header: Option<&str>, runs: &str| {
        let folder = Folder::new();
        for (name, minute, runs) in [("first", 0, runs), ("second", 5, VALID)] {
            fs::create_dir_all(folder.path().join("in/hunts").join(name)).unwrap();
            let started = format!("2026-01-01T00:0{minute}:00.000Z");
            let own = format!(
                r#"{{"format": 1, "state": "finished", "started": "{started}", {shard} "job": "7",
                "accepted": ["inconclusive"]}}"#
            );
            folder
                .write(&format!("in/hunts/{name}/hunt.json"), header.filter(|_| minute == 0).unwrap_or(&own));
            folder.write(&format!("in/hunts/{name}/runs.jsonl"), format!("{runs}\n"));
        }
        folder.squall_once("merge in")
    };
    for shard in [r#""shard": {"index": 1, "count": 1, "job": "7"},"#, ""] {
        assert!(merge(shard, None, VALID).code(0).stdout.contains("inconclusive: nothing found in 2 runs"));
        merge(shard, None, INVALID).code(1);
        assert!(merge(shard, None, &INVALID.replace(',', ";")).code(2).stdout.contains("1 damaged record"));
        assert!(merge(shard, Some("{"), INVALID).code(2).stdout.contains("cannot read"));
    }
}

/// Regression: the death was filed under the harmless line, and the hunt said "nothing new found".
#[test]
fn a_known_log_line_does_not_hide_a_later_crash() {
    let folder = Folder::new();
    // The node misbehaves once a client has begun.
    let server = r#"rm -f "$1/begun"; until [ -e "$1/begun" ]; do sleep 0.1; done
        echo AssertionError: gauge; echo fatal: index 7; kill -SEGV $$"#;
    folder.write("db.sh", server);
    let target = r#"process = [{ name = "db", argv = ["sh", "{folder}/db.sh", "{folder}"] }]
        client = { op-sets = ["set"], argv = ["sh", "client.sh"] }"#;
    folder.write("db.toml", target);
    let client = r#"while read -r op; do
        id=${op#*:}; echo "{\"id\":${id%%,*},\"type\":\"ok\"}"; case $op in *add*) : > begun ;; esac; done"#;
    folder.write("client.sh", client);
    folder.write("squall-known.toml", "[[known]]\nanomaly = 'crash'\nlog = 'gauge'\nreason = 'harmless'\n");
    let args =
        "hunt -t db.toml -w set -n none --nodes 1 -c 1 --rate 20 --time-limit 2s -j 1 --keep-going --json";
    let has_died = |runs: &[Value]| runs.iter().any(|run| run.to_string().contains("SIGSEGV"));
    let found = hunt_until(&folder, args, "one", Signal::SIGTERM, has_died).code(1).json();
    let status = |title: &str| {
        let findings = found["findings"].as_array().unwrap();
        findings.iter().find(|it| it["title"] == title).unwrap_or_else(|| panic!("{found:#}"))["status"]
            .clone()
    };
    assert_eq!([status("crash without faults: fatal: index N"), status("crash: gauge")], ["new", "known"]);
}

#[test]
fn shards_of_a_suite_run_each_test_once() {
    let folder = Folder::new();
    folder.write(
        "own.toml",
        "nodes = 1\ntime-limit = \"1s\"\nworkload = [\"register\", \"set\", \"append\"]\n",
    );
    let shard = |index: &str| {
        let args = ["suite", "own.toml", "--json", "--shard", "auto/2"];
        ended(folder.command(SQUALL).args(args).env("JOB_COMPLETION_INDEX", index)).json()
    };
    let second = shard("1");
    let partial = folder.squall_once("merge --junit half.xml");
    assert!(partial.code != 0 && partial.stdout.contains("2 not run"), "{partial:#?}");
    let first = shard("0");
    let merged = folder.squall_once("merge results --results joined --json --junit all.xml").json();
    assert_eq!(merged, Value::from_iter([&first[0], &second[0], &first[1]].map(Value::clone)));
    assert_eq!(folder.runs().len(), 3);
    assert!(text(&folder, "all.xml").contains("<testsuites tests=\"3\" "));
    assert!(
        folder.path().join("joined").join(merged[1]["run"].as_str().unwrap()).join("report.html").is_file()
    );

    // An earlier attempt of a shard had a failure.
    let files = fs::read_dir(folder.results().join("suites")).unwrap().map(|entry| entry.unwrap().path());
    let file = files.filter(|file| file.to_string_lossy().ends_with("2of2.shard")).min().unwrap();
    let mut earlier: Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
    earlier["record"]["ended"] = "2020-01-01T00:00:00.000Z".into();
    earlier["record"]["tests"][1]["right"] = false.into();
    earlier["record"]["tests"][1]["verdicts"] = ["failed at first"].into();
    fs::write(file.with_file_name("earlier.shard"), earlier.to_string()).unwrap();
    let retried = folder.squall_once("merge results --results retried --json").code(1);
    assert!(retried.stdout.contains("failed at first") && retried.stderr.contains("shard 2/2 ran 2 times"));
}

/// Regression: without the keys all readers shared one position, so hunts, which vary this option, accused the store.
#[test]
fn readers_of_logs_keep_their_sessions_without_idempotency_keys() {
    for workload in ["watch", "log"] {
        let args = format!("test -w {workload} --nodes 1 -o idempotency-keys=no --time-limit 1s");
        Folder::new().squall(&args).code(0);
    }
}

#[test]
fn a_run_records_its_strategy_and_the_cpu_time_of_its_nodes() {
    if !squall_testkit::has(&["python3"]) {
        return;
    }
    let folder = Folder::new();
    // The process is still alive at the end of the run, so its time counts only if the node reaps it.
    let target = r#"
        nodes = 1
        ready = { exec = ["test", "-e", "{data}/done"], within = "5m" }
        load = [{ name = "idle", run = "sleep 0.1" }]
        [[process]]
        name = "busy"
        argv = ["python3", "-c", """
import time
while time.process_time() < 2: pass
open('{data}/done', 'w')
time.sleep(600)"""]"#;
    folder.write("busy.toml", target);
    let hunt = "hunt -t busy.toml -n none --time-limit 500ms -j 1 --strategies given-faults";
    let said = hunt_until(&folder, hunt, "store", Signal::SIGTERM, |runs| !runs.is_empty());
    let run = runs(&folder, "store").pop().unwrap_or_else(|| panic!("{}", said.stderr));
    assert!(run["strategy"] == "given faults" && run["cpu_s"].as_f64() >= Some(2.0), "{run}");
}
