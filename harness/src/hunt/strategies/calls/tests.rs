//! Tests of the sweep of calls.

use rand::SeedableRng as _;
use serde_json::json;
use squall_nemeses::CallAct;
use squall_results::CrashPoint;

use super::*;
use crate::hunt::space::services::Services;

/// Takes each call as `FROM TO PROTOCOL NAME`. A name with `lock` sets a lease of 7 s, and no action causes one with
/// `alive`.
fn calls(lines: &[&str]) -> Services {
    let point = |line: &&str| {
        let [from, to, protocol, name] = line.splitn(4, ' ').collect::<Vec<_>>()[..] else {
            panic!("{line}")
        };
        let remote = json!({
            "from": from, "to": to, "protocol": protocol, "name": name, "has_reply": name != "basic.ack",
            "is_in_transaction": name.starts_with("INSERT"), "is_read_only": name.starts_with("GET"),
            "lease_ms": name.contains("lock").then_some(7000),
            "errors": if protocol == "http" { vec!["503"] } else { vec![] },
        });
        let mut point = CrashPoint::default();
        (point.key, point.while_running) = (format!("{from}>{to} {name}"), 1);
        point.actions.extend((!name.contains("alive")).then(|| "buy".to_owned()));
        point.remote = serde_json::from_value(remote).unwrap();
        point
    };
    let mut calls = Services::default();
    calls.add(&lines.iter().map(point).collect::<Vec<_>>(), &[], 1);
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
fn brief_faults_at_changes_come_first_and_a_transaction_fails_only_at_its_commit() {
    let services = calls(&[
        "api db postgres INSERT orders",
        "api db postgres COMMIT",
        "api pay http POST /charges",
        "job cache redis SET lock:N",
        "job cache redis GET price",
        "job cache redis GET alive",
    ]);
    let (acts, rng) = (Vec::from_iter(CallAct::all()), &mut ChaCha8Rng::seed_from_u64(1));
    let sweep = Sweep { services: &services, acts: &acts, mortal: &["db".to_owned()] };
    let (mut left, mut runs, mut steps) =
        (queue(&sweep, |fault| fault.rank as u64, &|_| 0, rng), Vec::new(), Vec::new());
    assert!(left.last().unwrap().1.key.ends_with("alive"));
    let mut rounds = left[..6].chunks(3).map(|round| BTreeSet::from_iter(round.iter().map(|(_, it)| it.key)));
    assert!(left[..3].iter().all(|(_, it)| it.loses_reply()) && rounds.all(|calls| calls.len() == 3));
    while !left.is_empty() {
        let mut table = Timetable::new(&sweep, 20.0, 1.0);
        let items = fill(&mut table, &left, (10.0, false), &|_| 0);
        left.retain(|(_, fault)| !items.contains(&fault.item()));
        runs.push((items, table.length()));
        steps.extend(table.steps);
    }
    assert!(runs[0].0.len() == 2 + 4 + 2 && runs[0].1 < 4.0 && runs.len() <= 14, "{runs:#?}");
    let lasts = |fault: &str| {
        steps.iter().find(|step| step.faults[0].to_string().contains(fault)).and_then(|step| step.lasts)
    };
    assert!(lasts("pause-after@job") > Some(7.0) && lasts("kill@db").is_some());
    assert_eq!(
        ["INSERT", "kill-after@job>cache GET", "delay-reply@job>cache GET"].map(lasts),
        [None, None, Some(0.2)]
    );

    let mut table = Timetable::new(&sweep, 20.0, 1.0);
    fill(&mut table, &queue(&sweep, |_| PASSED, &|_| 1, rng), (10.0, true), &|_| 1);
    assert!(
        table.steps.len() >= 2 && table.steps.chunks_exact(2).all(|two| (two[1].at - two[0].at).abs() < 0.1)
    );
}

#[test]
fn the_first_sends_of_an_unknown_protocol_are_usual_only_if_its_connections_are_short() {
    let is_usual = |first: u64, later: u64| {
        let points = [("send 1", first), ("send later", later)].map(|(name, times)| {
            let mut point = CrashPoint::default();
            (point.key, point.while_running) = (format!("hub>broker {name}"), times);
            point.remote =
                serde_json::from_value(json!({"from": "hub", "to": "broker", "name": name})).unwrap();
            point
        });
        let mut services = Services::default();
        services.add(&points, &[], 60);
        points.map(|point| services.uses[&point.key].per_operation > 0.0)
    };
    assert_eq!([is_usual(1, 60), is_usual(60, 120)], [[false, true], [true, true]]);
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
