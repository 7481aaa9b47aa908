//! User-defined suites: expected verdicts, results for CI, and resuming after an interruption.

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;

use super::cli::refused;
use crate::squall::{Folder, SQUALL, ended, said, until};

/// A correct design, and a bug that shows within moments.
const SUITE: &str = r#"
target = "refkv"
time-limit = "1s"
rate = 200
nodes = 3

[[test]]
name = "holds"
workload = ["register", "set"]

[[test]]
name = "finds the bug"
bug = "stale-read"
workload = "register"
faults = "recipe"
time-limit = "20s"
expect = "invalid"
"#;

#[test]
fn a_suite_writes_ci_reports_and_the_next_suite_reports_changes() {
    let folder = Folder::new();
    folder.write("own.toml", SUITE);
    let said = folder.squall("suite own.toml --junit out.xml --summary out.md").code(0);
    assert!(said.stdout.contains("3 right, 0 wrong"), "{said:#?}");
    let text = |name: &str| std::fs::read_to_string(folder.path().join(name)).unwrap();
    assert!(text("out.xml").contains("<testsuites tests=\"3\" failures=\"0\" errors=\"0\" time="));
    assert!(
        text("out.md").starts_with("## own: 3 tests, none wrong\n\n| | test | expected |"),
        "{}",
        text("out.md")
    );

    // An unexpectedly valid verdict is a failure, just like an unexpectedly invalid one.
    folder.write(
        "own.toml",
        SUITE.replace("\"register\", \"set\"]", "\"register\", \"set\"]\nexpect = \"stale-read\"\nruns = 1"),
    );
    let mut command = folder.command(SQUALL);
    command.args(["suite", "own.toml", "--junit", "out.xml", "--summary", "out.md"]);
    let said = ended(command.env("GITHUB_ACTIONS", "true")).code(1);
    assert!(said.stdout.contains("1 right, 2 wrong"), "{said:#?}");
    let annotation = "::error title=own%3A holds%3A workload set::expected stale-read, got VALID";
    assert!(said.stderr.contains(annotation), "{said:#?}");
    assert!(text("out.xml").contains("failures=\"2\"") && text("out.xml").contains("again: squall test "));
    let changed =
        "### Changes since the last time\n\n- **holds: workload register**: wrong, was right: VALID\n";
    assert!(text("out.md").contains(changed), "{}", text("out.md"));
    said.fits_80_columns();
    let trend = folder.squall("runs trend").code(0);
    trend.fits_80_columns();
    assert!(trend.stdout.contains("changed  holds: workload set: wrong, was right"), "{trend:#?}");
}

#[test]
fn a_junit_failure_has_the_sentence_and_the_path_of_the_report() {
    let folder = Folder::new();
    let test = "bug = \"stale-read\"\nworkload = \"register\"\nfaults = \"recipe\"\nnodes = 3\nrate = 200\n";
    // The bug causes a different anomaly from the expected one.
    folder.write("own.toml", format!("{test}time-limit = \"60s\"\nexpect = \"G1a\"\nruns = 1\n"));
    let said = folder.squall("suite own.toml --junit out.xml").code(1);
    said.fits_80_columns();
    let xml = std::fs::read_to_string(folder.path().join("out.xml")).unwrap();
    let (message, body) = xml.split_once("<failure message=").unwrap().1.split_once('>').unwrap();
    assert!([message, body].iter().all(|text| text.contains("is not linearizable")), "{xml}");
    let report = said.line("report");
    assert!(body.contains(&format!("\nreport: {report}\n")), "{xml}");
    assert!(folder.path().join(report.strip_suffix("#anomaly-1").unwrap()).is_file(), "{report}");
}

#[test]
fn an_interrupted_suite_resumes_where_it_stopped() {
    let folder = Folder::new();
    // The second test lasts until it is interrupted.
    let tests = "time-limit = \"1s\"\nrate = 200\n[[test]]\nseed = 1\n[[test]]\nseeds = [2, 3]\n";
    folder.write("own.toml", format!("{tests}time-limit = \"5m\""));
    let suite = "suite own.toml --jobs 1 --junit out.xml --summary out.md";
    let child = folder.command(SQUALL).args(suite.split(' ')).spawn().unwrap();
    let log = folder.results().join("suite-own.jsonl");
    let first = until("the result of the first test", || {
        let text = std::fs::read_to_string(&log).ok()?;
        serde_json::from_str::<Value>(text.lines().nth(1)?).ok()
    });
    kill(Pid::from_raw(child.id() as i32), Signal::SIGINT).unwrap();
    let stopped = said(child).code(130);
    assert!(stopped.stderr.contains("--resume continues from here"), "{stopped:#?}");
    let lines = std::fs::read_to_string(&log).unwrap();
    let lines: Vec<Value> = lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    super::files::fits("suite.jsonl", &lines);
    // Both output files must list the tests that did not run, not just the first test as a success.
    let text = |name: &str| std::fs::read_to_string(folder.path().join(name)).unwrap();
    assert!(text("out.xml").contains(r#"tests="3" failures="0" errors="2""#), "{}", text("out.xml"));
    assert!(text("out.md").starts_with("## own: interrupted, 2 of 3 tests not run, 0 wrong"));

    folder.write("own.toml", tests);
    let results = folder.squall("suite own.toml --resume --json").code(0).json();
    let runs: Vec<&Value> = results.as_array().unwrap().iter().map(|test| &test["run"]).collect();
    assert_eq!((runs.len(), runs[0]), (3, &first["done"]["run"]), "the first one was not run again");
    assert!(!log.exists(), "a complete suite has nothing to resume");
}

#[test]
fn mistakes_in_a_suite_are_reported_before_anything_runs() {
    let folder = Folder::new();
    for (text, says) in [
        ("target = \"refkw\"", ["own.toml", "`refkv`"]),
        ("workloda = \"set\"", ["own.toml", "--workload"]),
        ("target = \"refkv\"\nfaults = \"kil\"", ["own.toml", "`kill`"]),
        ("target = \"refkv\"\nexpect = \"stale\"", ["verdict or anomaly", "`stale-read`"]),
    ] {
        folder.write("own.toml", text);
        refused(&folder, "suite own.toml", &says);
    }
    refused(&folder, "suite none.toml", &["none.toml", "squall explain suites"]);
    folder.write("own.toml", SUITE);
    refused(&folder, "suite own.toml --junit missing/out.xml", &["--junit"]);
    refused(&folder, "suite own.toml --summary .", &["--summary"]);
    assert!(folder.runs().is_empty(), "something ran");
    let dry = folder.squall("suite own.toml --dry-run").code(0);
    assert!(dry.stdout.contains("valid     squall test --nodes 3 "), "{dry:#?}");
    assert_eq!(dry.stdout.lines().count(), 3);
}

/// Regression: `runs` was ignored for a test that was expected to be valid, and all runs shared one short id.
#[test]
fn each_run_of_a_test_has_a_short_id_of_its_own() {
    let folder = Folder::new();
    folder.write("own.toml", "time-limit = \"1s\"\nnodes = 1\nruns = 2\n");
    folder.squall("suite own.toml --seed 7f3a0000").code(0);
    let ids: Vec<String> = folder.runs().iter().map(|run| run.id()).collect();
    assert_eq!(ids.len(), 2);
    assert_ne!(ids[0].rsplit('-').next(), ids[1].rsplit('-').next());
}

/// Regression: two tests injected their faults into the same cluster at once.
#[test]
fn tests_of_a_running_cluster_take_turns() {
    let folder = Folder::new();
    let node = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let takes_turns =
        || folder.squall("suite own.toml --dry-run").code(0).stderr.contains("one test at a time");
    let running = format!("running = \"{}\"\n", node.local_addr().unwrap());
    folder.write("own.toml", SUITE);
    assert!(!takes_turns());
    folder.write("own.toml", format!("target = \"etcd\"\n{running}"));
    assert!(takes_turns());
    folder.write("own.toml", "target = \"etcd\"\n");
    folder.write("squall.toml", format!("[test]\n{running}"));
    assert!(takes_turns());
}

#[test]
fn a_known_bug_whose_version_is_absent_is_skipped_with_the_command_that_installs_it() {
    let folder = Folder::new();
    let mut command = folder.command(SQUALL);
    command.args(["suite", "known-bugs", "--only", "postgres"]).env("XDG_CACHE_HOME", folder.path());
    let said = ended(&mut command).code(4);
    assert!(said.stdout.contains("-c conda-forge postgresql=12.3"), "{said:#?}");
    assert!(said.stdout.contains("0 right, 0 wrong, 2 skipped"), "{said:#?}");
    refused(&folder, "suite known-bugs --only etcd-wach", &["did you mean `etcd-watch`?"]);
}

#[test]
fn a_hunt_finds_the_known_bug_of_debians_nats() {
    if !squall_testkit::runs_long_tests() {
        return;
    }
    let said =
        Folder::new().squall_once("suite known-bugs --only nats-double-cas --tries 1 --no-controls --json");
    let row = said.json()[0].clone();
    if let Some(why) = row["skipped"].as_str() {
        squall_testkit::skip(why);
        return;
    }
    said.code(0);
    assert!(row["verdicts"][0].as_str().unwrap().starts_with("found after "), "{row}");
}
