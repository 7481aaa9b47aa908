//! An error goes only to a call at which the real server could send it, and is what that server would send.

use serde_json::{Value, json};
use squall_checkers::history::call_acts::CallError::{Deadlock, Serialization, Shutdown};
use squall_testkit::has;

use super::{has_libraries, installed, json_lines, prepare, receipts, run_until};
use crate::points::points;
use crate::squall::Folder;

#[test]
fn statements_of_postgres_are_listed_with_their_effects_and_their_possible_errors() {
    if !has(&["python3", "openssl", "psql"]) {
        return;
    }
    let folder = prepare("postgres", "reports", &["lost"]);
    // The client has made all its calls before it is ready.
    folder.squall_once("test -t app.toml --points --time-limit 1s");
    let calls = Vec::from_iter(points(&folder.latest()).into_iter().filter_map(|point| point.remote));
    for (name, commits, errors) in [
        ("SELECT add_jobs", false, &[Shutdown][..]),
        ("COMMIT after SELECT add_jobs", true, &[Shutdown]),
        ("INSERT unsent", true, &[Shutdown]),
        ("UPDATE deadlock", true, &[Deadlock, Shutdown]),
        ("SELECT serialization", false, &[Serialization, Shutdown]),
        ("SELECT shutdown", false, &[Shutdown]),
    ] {
        let call =
            calls.iter().find(|call| call.name == name).unwrap_or_else(|| panic!("{name}: {calls:#?}"));
        assert_eq!((call.commits(), &call.errors[..]), (commits, errors), "{name}");
    }
}

/// Regression: a hunt reported a client that did not survive READONLY, which Redis in cluster mode never sends.
#[test]
fn redis_in_cluster_mode_never_answers_readonly_even_if_its_client_does_not_ask_for_the_slots() {
    if !has(&["python3", "openssl", "redis-server"]) {
        return;
    }
    let folder = prepare("cluster", "counter", &["lost"]);
    let step = "[[step]]\nfault = 'call:error@client>server INCR'\nfor = '1ms'\nevery = '5ms'\ntimes = 2";
    let said = run_until(&folder, step, |lines| !lines.is_empty());
    let (receipts, seen) = (receipts(&folder.run(), "error"), json_lines(&folder.run(), "client"));
    assert!(matches!(&receipts[0], (false, evidence) if evidence.contains("cluster mode")), "{receipts:#?}");
    assert!(matches!(&receipts[1], (true, evidence) if evidence.contains("LOADING")), "{receipts:#?}");
    let is_loading = |line: &Value| line["error"].as_str().unwrap().contains("LOADING") && line["count"] == 0;
    assert!(seen.len() == 1 && is_loading(&seen[0]), "{seen:#?}\n{said:#?}");
}

/// Each case of `brokers.py`, with its act and its call.
const KAFKA: [(&str, &str, &str); 7] = [
    ("not-leader", "error=not-leader", "Produce"),
    ("not-enough-replicas", "error=not-enough-replicas", "Produce"),
    ("appended", "error-after=not-enough-replicas", "Produce"),
    ("rebalance", "error=rebalance", "OffsetCommit"),
    ("evicted", "error=evicted", "OffsetCommit"),
    ("evicted-consumer", "error", "OffsetCommit"),
    ("not-coordinator", "error=not-coordinator", "OffsetFetch"),
];

#[test]
fn clients_see_the_errors_of_kafka_as_they_see_those_of_the_mock_cluster() {
    if !has(&["python3"]) || !has_libraries() {
        return;
    }
    let folder = Folder::new();
    folder.write("brokers.py", include_str!("brokers.py"));
    let argv = [&["python3", "{folder}/brokers.py"][..], &KAFKA.map(|(case, ..)| case)].concat();
    let target = format!(
        "nodes = 1\nready = {{ tcp = 7000 }}\nload = [{{ name = 'wait', run = 'sleep 0.5' }}]
        [[process]]\nname = 'client'\nargv = {argv:?}\nenv = {{ PYTHONPATH = {:?} }}",
        installed().join("python")
    );
    folder.write("app.toml", target);
    let step =
        |(case, act, call)| format!("[[step]]\nfault = 'call:{act}@*>* {call} squall-{case}'\nfor = '1ms'\n");
    let said = run_until(&folder, &KAFKA.map(step).concat(), |lines| lines.len() == 2 * KAFKA.len());
    let (run, lines) = (folder.run(), json_lines(&folder.run(), "client"));
    assert_eq!(lines.len(), 2 * KAFKA.len(), "{lines:#?}\n{said:#?}");
    let (mocked, injected) = lines.split_at(KAFKA.len());
    for (((case, act, _), mocked), injected) in KAFKA.into_iter().zip(mocked).zip(injected) {
        let mut expected = mocked["seen"].clone();
        // The mock cluster appends nothing before any error.
        if case == "appended" {
            expected["is_stored"] = json!(true);
        }
        assert_eq!(injected["seen"], expected, "{case}");
        assert!(expected["goes_on"] == true || expected["is_redelivered"] == true, "{case}: {expected}");
        let receipts = receipts(&run, act);
        assert!(matches!(receipts[..], [(true, _)]), "{case}: {receipts:#?}");
    }
}
