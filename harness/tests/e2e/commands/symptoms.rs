//! `rerun` and `shrink` keep to the violation that they were given, and report others separately.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use squall_testkit::has;

use crate::squall::Folder;

const FLAGS: &str = "-t two.toml -w set -c 4 --rate 200 --time-limit 1s";

/// A target with one bug for a single client, and another for several.
fn with_bugs(bugs: &str) -> Folder {
    let folder = Folder::new();
    folder.write("two_bugs.py", include_str!("../mydb/two_bugs.py"));
    folder.write("bugs", bugs);
    let target = r#"
        process = [{ name = "db", argv = ["python3", "{folder}/two_bugs.py", "{folder}"] }]
        client = { argv = ["python3", "two_bugs.py"], op-sets = ["set"], shared = true }
    "#;
    folder.write("two.toml", target);
    folder
}

/// Shrinks a run with four clients, and reruns it once its bug is replaced by the other. The `field` of the runs must
/// contain `own` for the bug of several clients, and `other` for that of one.
fn assert_kept_apart([of_one, of_several]: [&str; 2], field: &str, own: &str, other: &str) {
    let folder = with_bugs(&format!("{of_one} {of_several}"));
    let all_have = |runs: &Value, text: &str| {
        let found: BTreeSet<bool> =
            runs.as_array().unwrap().iter().map(|run| run[field].as_str().unwrap().contains(text)).collect();
        found == [true].into()
    };
    folder.squall_until(&format!("test {FLAGS} --nodes 1"), |_| folder.latest().oks("add") > 20).code(1);
    let run = folder.latest().id();
    let shrunk = folder.squall_once(&format!("shrink {run} -j 1 --json")).code(1).json();
    assert!(all_have(&shrunk["trials"]["hits"], own) && all_have(&shrunk["others"], other), "{shrunk:#}");
    assert_eq!((&shrunk["after"]["clients"], &shrunk["after"]["keys"]), (&json!("2"), &json!("one")));
    assert!(folder.runs().iter().any(|kept| shrunk["others"][0]["run"] == kept.id()), "{shrunk:#}");

    folder.write("bugs", format!("{of_one} {of_one}"));
    let rerun = folder.squall_once(&format!("rerun {run} --runs 2 -j 1 --json")).code(2).json();
    assert!(rerun["hits"] == json!([]) && all_have(&rerun["others"], other), "{rerun:#}");
}

/// Regression: `shrink` accepted any anomaly of the same checker, and turned a lost write into a phantom read.
#[test]
fn two_bugs_of_one_checker_are_kept_apart() {
    if has(&["python3"]) {
        assert_kept_apart(["invent", "lose"], "kind", "lost-write", "phantom-read");
    }
}

#[test]
fn two_crashes_are_kept_apart() {
    if has(&["python3"]) {
        assert_kept_apart(["alone!", "crowded!"], "sentence", "crowded!", "alone!");
    }
}

#[test]
fn shrink_continues_the_trials_of_a_hunt_and_reduces_the_nodes() {
    if !has(&["python3"]) {
        return;
    }
    let hunt = |_| {
        let folder = with_bugs("lose lose");
        let command = format!("hunt {FLAGS} --nodes 2 -n pause --interval 100ms -j 2 --json");
        let findings = folder.squall_once(&command).code(1).json()["findings"].take();
        // `shrink` would seek the other finding, since the first run is its example.
        (findings.as_array().unwrap().len() == 1).then_some((folder, findings))
    };
    let (folder, findings) = squall_testkit::tries(0..3, "the first run also had a stale read")
        .find_map(hunt)
        .expect("a hunt with one finding");
    let trials = &findings[0]["inquiries"][0];
    assert!(trials["trials"].as_u64() > Some(0), "{trials:#}");
    let said =
        folder.squall_once(&format!("shrink {} -j 2 --json", trials["origin"]["run"].as_str().unwrap()));
    let shrunk = said.code(1).json();
    assert_eq!((&shrunk["earlier_trials"], &shrunk["needs"]), (&trials["trials"], &json!([])));
    let sizes = |test: &str| json!(["faults", "nodes", "clients"].map(|size| &shrunk[test][size]));
    assert_eq!([sizes("before"), sizes("after")], [json!(["pause", "2", "4"]), json!(["none", "1", "1"])]);
}
