//! The command lines of the Gossip Glomers exercises, with `squall` in place of `maelstrom`.

use serde_json::Value;
use squall_checkers::Type;
use squall_testkit::has;

use super::{node, run_changed_or_skip};
use crate::squall::Folder;

fn replica_or_skip() -> Option<Folder> {
    has(&["python3"]).then(|| node("replica.py", include_str!("replica.py")))
}

/// The statistics of a part of the latest run's verdict.
fn stats(folder: &Folder, checker: &str) -> Value {
    let verdict = folder.latest().verdict();
    let part = verdict["parts"].as_array().unwrap().iter().find(|part| part["checker"] == checker);
    part.unwrap_or_else(|| panic!("no part {checker}: {verdict:#}"))["stats"].clone()
}

#[test]
fn a_broadcast_ends_with_its_messages_per_operation_and_stable_latencies() {
    let Some(folder) = replica_or_skip() else { return };
    let command =
        "test -w broadcast --bin ./replica.py --node-count 3 --time-limit 2 --rate 100 --latency 100";
    let said = folder.squall(&format!("{command} --topology total")).code(0);
    let history = folder.run().history();
    let invoked = |f: &str| history.iter().filter(|op| op.kind() == Type::Invoke && op.f() == f).count();
    let (messages, operations) = (2 * invoked("broadcast"), invoked("broadcast") + invoked("read"));
    assert_eq!(stats(&folder, "messages")["between_servers"], messages);
    let per_op = format!("{:.2} per operation: ", messages as f64 / operations as f64);
    assert!(said.line("messages").starts_with(&per_op), "{said:#?}");
    let max = stats(&folder, "set-full")["visible_ms"]["max"].as_f64().unwrap();
    assert!(said.line("stable").ends_with(&format!("max {max:.0} ms")), "{said:#?}");
    let checked = folder.squall("check latest").code(0);
    assert_eq!(checked.line("messages"), said.line("messages"));
}

#[test]
fn a_request_to_a_service_and_its_reply_are_both_delayed_and_counted() {
    let Some(folder) = replica_or_skip() else { return };
    folder
        .squall("test -w echo --bin replica.py --node-count 2 --time-limit 2 --concurrency 8 --latency 50")
        .code(0);
    assert_eq!(stats(&folder, "messages")["per_op"], 2.0);
    let history = folder.run().history();
    let pairs = history.pairs();
    for reply in history.iter().filter(|op| op.kind() == Type::Ok) {
        let request = history.get(pairs.of(reply.index()).unwrap());
        assert!(reply.time_ns() - request.time_ns() >= 100_000_000, "{}", reply.to_op());
    }
}

#[test]
fn a_totally_available_store_is_read_committed_and_not_serializable() {
    let Some(folder) = replica_or_skip() else { return };
    let command = "test -w txn-rw-register --bin replica.py --node-count 2 --concurrency 2n --time-limit 2 --rate 300 \
        --availability total --nemesis partition --nemesis-interval 1 --latency 200 --consistency-models";
    let said = folder.squall(&format!("{command} read-committed")).code(0);
    assert_eq!(folder.run().history().origin().unwrap().model.as_deref(), Some("pl-2"));
    assert!(
        said.line("again").contains("--consistency-models read-committed --availability total"),
        "{said:#?}"
    );
    folder.squall("check latest").code(0);
    folder.squall_finds_race(&format!("{command} serializable"));
}

#[test]
fn a_node_that_refuses_requests_is_not_available_in_the_run_its_repetition_and_its_history() {
    let refuses = r#"{"id": ids} if ids % 2 else {"type": "error", "code": 11}"#;
    let args = "--nodes 1 -w unique-ids --availability total";
    let Some((folder, said)) = run_changed_or_skip(r#"{"id": ids}"#, refuses, args) else { return };
    let said = said.code(1);
    assert!(said.stdout.contains("succeeded, but all must") && said.stdout.contains("error 11"), "{said:#?}");
    assert_eq!(said.line("next"), "squall explain unavailable");
    folder.squall("check latest").code(1);
    folder.squall(&format!("check {}", folder.run().path("history.jsonl.zst").display())).code(1);
    let again = said.line("again").strip_prefix("squall ").unwrap();
    folder.squall(again).code(1);
    folder.squall(&again.replace("total", "0.3")).code(0);
}

/// Regression: only the last three lines were shown, which in most languages are frames of a stack trace.
#[test]
fn a_program_that_ends_is_reported_with_the_cause_above_its_stack_trace() {
    if !has(&["node"]) {
        return;
    }
    let folder = node("broken.js", "#!/usr/bin/env node\nconst peers = null;\npeers.length;\n");
    let said = folder.squall("test -w echo --bin broken.js --node-count 1 --time-limit 2").code(4);
    assert!(said.stderr.contains("TypeError: Cannot read properties of null"), "{said:#?}");
}
