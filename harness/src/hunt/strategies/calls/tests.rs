//! Tests of the sweep of calls.

use std::collections::BTreeMap;

use rand::SeedableRng as _;
use serde_json::json;
use squall_results::CrashPoint;

use super::*;

/// Takes each call as `FROM TO PROTOCOL NAME`. A name with `lock` sets a lease of 7 s.
fn calls(lines: &[&str]) -> Services {
    let point = |line: &&str| {
        let [from, to, protocol, name] = line.splitn(4, ' ').collect::<Vec<_>>()[..] else {
            panic!("{line}")
        };
        let remote = json!({
            "from": from, "to": to, "protocol": protocol, "name": name, "has_reply": name != "basic.ack",
            "lease_ms": name.contains("lock").then_some(7000),
            "errors": if protocol == "http" { vec!["503"] } else { vec![] },
        });
        let mut point = CrashPoint::default();
        (point.key, point.while_running) = (format!("{from}>{to} {name}"), 1);
        point.remote = serde_json::from_value(remote).unwrap();
        point
    };
    let mut calls = Services::default();
    calls.add(&lines.iter().map(point).collect::<Vec<_>>(), &[]);
    calls
}

#[test]
fn calls_show_the_kind_of_system() {
    let shape = |lines: &[&str]| (calls(lines).is_application(), calls(lines).has_replication());
    assert_eq!(shape(&["api db postgres COMMIT"]), (true, false));
    assert_eq!(shape(&["etcd1 etcd2 http POST /raft", "etcd2 etcd1 http POST /raft"]), (false, true));
    assert_eq!(shape(&["service1 service2 http POST /charges"]), (true, false));
    assert_eq!(shape(&["node node:2380 unknown send 1"]), (false, true));
    assert_eq!(shape(&["node localhost:6379 redis INCR counter"]), (true, false));
    assert_eq!(shape(&["api standby redis GET a", "standby primary redis PSYNC"]), (true, true));
}

#[test]
fn every_fault_comes_once_before_any_comes_in_a_pair() {
    let calls =
        calls(&["api pay http POST /charges", "job queue amqp basic.ack", "job cache redis SET lock:N"]);
    let (acts, rng) = (CallAct::all().collect::<Vec<_>>(), &mut ChaCha8Rng::seed_from_u64(1));
    let mut tried = BTreeMap::<String, u64>::new();
    let mut deal = |tried: &BTreeMap<String, u64>| {
        Sweep { services: &calls, acts: &acts }.deal(
            10.0,
            true,
            &|item| tried.get(item).copied().unwrap_or(0),
            rng,
        )
    };
    // HTTP has all 11 faults, Redis no error status, and a call without a reply only the four at its request.
    let mut runs = 0;
    while tried.len() < 11 + 9 + 4 {
        runs += 1;
        for fault in deal(&tried) {
            let outlasts_lease =
                fault.act.kind() != "pause" || fault.key.starts_with("api") || fault.lasts > 7.0;
            assert!(runs <= 8 && !fault.follows && outlasts_lease, "run {runs}: {fault:?}");
            *tried.entry(fault.item()).or_default() += 1;
        }
    }
    let paired = deal(&tried);
    let is_pair = |two: &[PlannedFault]| two[1].follows && two[0].key[..3] == two[1].key[..3];
    assert!(paired.len() >= 2 && paired.chunks_exact(2).all(is_pair), "{paired:#?}");
}

#[test]
fn a_key_that_would_select_other_calls_too_is_made_exact() {
    let names = ["COMMIT after INSERT b", "COMMIT after INSERT a and INSERT b"];
    let services = calls(&names.map(|name| format!("api db postgres {name}")).each_ref().map(String::as_str));
    assert_eq!(
        names.map(|name| services.pattern(&format!("api>db {name}")).contains(" =COMMIT")),
        [true, false]
    );
}
