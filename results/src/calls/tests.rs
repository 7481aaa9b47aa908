//! Tests of the story of faults at calls: its words, its diagram, and its findings.

use std::path::PathBuf;

use serde_json::json;
use squall_checkers::{Budget, Judge};
use squall_history::{Evaluation, History, Op, Origin, Phase, Receipt, Rule, RuleKind, Truth, Type, Verdict};

use super::*;
use crate::hunt::{Cause, Header, Hunt, HuntRun, Known, Links, Outcome, Status};
use crate::{CallRecord, Coverage, Report, Run, RunConfig};

const MS: u64 = 1_000_000;
const CHARGE: &str = "api>payments POST /charges";
const COMMIT: &str = "api>db COMMIT";
const POP: &str = "worker>redis BRPOP";
const LOST: &str = "the reply to `POST /charges` from payments to api-2 was lost";

/// A fault as (act, call, time in milliseconds).
type Injected<'a> = (&'a str, &'a str, u64);

/// The journal's entries for a fault at a call of the second replica of a service. The fault's id is also its arm.
pub(crate) fn entries((act, call, ms): Injected<'_>, id: u64) -> [FaultEvent; 3] {
    let [from, to, name] = parts(call).unwrap();
    let is_ordinary = matches!(Act::of(act), Act::Kill | Act::Pause | Act::Other);
    let (kind, args) =
        if is_ordinary { (act.split('-').next().unwrap(), json!(null)) } else { ("call", json!(act)) };
    let is_at_reply = act.contains("-reply") || act.contains("-after");
    let (side, key) =
        if is_at_reply { ("reply", format!("reply:{call}")) } else { ("request", call.to_owned()) };
    let node = format!("{from}-2");
    let point = json!({
        "key": key, "call": side, "file": call, "stack": [], "node": node, "peer": to, "arm": id,
        "remote": {"from": from, "to": to, "name": name},
    });
    let entry = |phase, ms: u64| FaultEvent {
        id,
        phase,
        time_ns: ms * MS,
        fault: kind.into(),
        what: node.clone(),
        nodes: vec![node.clone()],
        ..FaultEvent::default()
    };
    let receipt = Some(Receipt::confirmed("measured").with("point", point));
    [
        FaultEvent { args, ..entry(Phase::Intent, ms) },
        FaultEvent { receipt, ..entry(Phase::Injected, ms + 1) },
        entry(Phase::Healed, ms + 2),
    ]
}

/// A run in which order 13 is placed from 1.9 s to 2.2 s, and a rule about it is broken at 9 s.
fn run(faults: &[Injected<'_>]) -> RunData {
    let mut broken = Evaluation::new(Rule::new("each order is charged once", RuleKind::Always), Truth::False);
    (broken.time_ns, broken.details) = (9000 * MS, "order 13 was charged twice".into());
    let order = Op::new("order").value(json!({"order": 13}));
    let events =
        [order.clone().at(1900 * MS), order.kind(Type::Ok).at(2200 * MS), broken.event().at(9900 * MS)];
    let mut history: History = events.into_iter().collect();
    history.set_origin(Origin { workload: "actions".into(), model: None });
    let nodes = ["api-1", "api-2", "payments", "db", "redis", "worker-2"].map(String::from).into();
    RunData {
        verdict: Some(Judge::new(Vec::new()).judge(&history, &Budget::default())),
        history,
        faults: faults.iter().zip(1..).flat_map(|(&fault, id)| entries(fault, id)).collect(),
        config: RunConfig { nodes, concurrency: 1, ..RunConfig::default() },
        ..RunData::default()
    }
}

fn story(data: &RunData) -> CallStory {
    CallStory::before(data.verdict.as_ref().unwrap().all_anomalies()[0], data)
}

/// The calls of an order whose charge has the fault `arm` and is retried, among 200 calls of other threads.
fn calls(arm: u64) -> Vec<CallRecord> {
    let call = |ms: u64, from: &str, to: &str, name: &str, thread| CallRecord {
        time_ns: ms * MS,
        from: from.into(),
        to: to.into(),
        name: name.into(),
        thread,
        ..CallRecord::default()
    };
    let mut calls = vec![
        call(1950, "api-2", "redis", "SET lock:N", 7),
        call(1960, "api-2", "db", "BEGIN", 7),
        call(1970, "api-2", "db", "INSERT INTO orders", 7),
        CallRecord { arm: Some(arm), ..call(1990, "api-2", "payments", "POST /charges", 7) },
        call(1992, "payments", "db", "INSERT INTO charges", 3),
        call(1994, "payments", "db", "COMMIT", 3),
        call(2100, "api-2", "payments", "POST /charges", 7),
        call(2102, "payments", "db", "INSERT INTO charges", 4),
        call(2104, "payments", "db", "COMMIT", 4),
        call(2110, "api-2", "db", "COMMIT", 7),
        call(2120, "api-2", "redis", "DEL <lock>", 7),
        // This call belongs to the window of another fault.
        call(8000, "api-2", "db", "BEGIN", 7),
    ];
    for nth in 0..100 {
        calls.push(call(1003 + 30 * nth, "api-2", "db", "SELECT noise", 8));
        calls.push(call(1005 + 30 * nth, "api-1", "payments", "POST /charges", 7));
    }
    calls.sort_by_key(|call| call.time_ns);
    calls
}

/// The report and the issue of a run with these recorded calls.
fn rendered(data: &RunData, calls: Vec<CallRecord>) -> (String, String) {
    let folder = tempfile::tempdir().unwrap();
    let stored = Run::at(folder.path());
    stored.write_points(Vec::new(), calls).unwrap();
    (Report::new(data).with_evidence_of(&stored).render(), stored.issue(data).unwrap())
}

/// The rows of a page's first diagram, each as its classes and its label.
fn rows(page: &str) -> Vec<String> {
    let diagram = page.split_once("Sequence diagram\">").unwrap().1.split_once("</ol>").unwrap().0;
    let row = |row: &str| {
        let classes = row.split('"').nth(1).unwrap();
        let label = row.split_once("<p>").unwrap().1.split('<').filter_map(|it| Some(it.split_once('>')?.1));
        format!("{classes}: {}", Vec::from_iter(label.filter(|it| !it.is_empty())).join(", "))
    };
    diagram.split("<li ").skip(1).map(row).collect()
}

#[test]
fn each_call_fault_has_its_description() {
    let (call, reply) =
        ("the call `COMMIT` from api-2 to db was", "the reply to `COMMIT` from db to api-2 was");
    for (act, expected) in [
        ("lose-request", format!("{call} lost")),
        ("lose-request+silent", format!("{call} lost silently")),
        ("lose-reply", format!("{reply} lost")),
        ("delay-reply", format!("{reply} delayed")),
        ("error=500", format!("{call} answered with 500 without taking effect")),
        ("error-after", format!("{call} answered with 503 after it had taken effect")),
        ("kill-before", "api-2 was killed just before its call `COMMIT` to db".into()),
        ("pause-after", "api-2 was paused just after the reply to `COMMIT` from db".into()),
        ("power-before", "api-2 was given the fault power just before its call `COMMIT` to db".into()),
    ] {
        assert_eq!(story(&run(&[(act, COMMIT, 2000)])).cause.unwrap().to_string(), expected);
    }
    let mut data = run(&[("kill-before", "api>db SELECT `a`\n\u{1b}", 2000)]);
    let hit = PointHit::of(&entries(("lose-reply", COMMIT, 0), 1)[1]).unwrap();
    assert_eq!(hit.to_string(), "api-2 was about to read the reply to `COMMIT` from db");
    data.faults[1].nodes = vec!["db".into()];
    let expected = "after db was killed just before the call `SELECT a \\u001b` from api-2 to db";
    assert_eq!(story(&data).clause().unwrap(), expected);
}

#[test]
fn one_run_names_a_call_only_if_no_other_had_a_fault_before_the_anomaly() {
    let told = |faults: &[Injected<'_>]| story(&run(faults)).told("It broke.");
    let lost = ("lose-reply", CHARGE, 2000);
    assert_eq!(told(&[]), "It broke.");
    assert_eq!(told(&[lost, ("kill-before", COMMIT, 9500)]), format!("It broke, after {LOST}"));
    let twice = format!("It broke, after {LOST} (one of 2 faults at calls in this run)");
    assert_eq!(told(&[lost, ("lose-reply", CHARGE, 3000)]), twice);

    let data = run(&[("error", COMMIT, 500), lost, ("kill-after", POP, 8900)]);
    assert_eq!(story(&data).told("It broke"), "It broke, after 3 faults at calls");
    assert_eq!(story(&data).lines(2)[1..], [format!("at 2.000 s, {LOST}"), "and 1 more".into()]);
    assert_eq!(Report::new(&data).outline_and_nearest_fault().1, None, "the nearest fault is not blamed");
    let (page, issue) = rendered(&data, calls(2));
    assert!(page.contains("order 13 was charged twice, after 3 faults at calls</p>"));
    assert!(page.contains("<details class=\"call-fault\" open><summary><time>2.000 s"));
    assert!(!page.contains("Crash point") && !page.contains("class=\"during\""));
    assert!(
        issue.contains(&format!("\n- at 2.000 s, {LOST}\n")) && !issue.contains("Crash point"),
        "{issue}"
    );
}

#[test]
fn the_diagram_follows_the_threads_of_the_caller_and_the_callee() {
    let data = run(&[("lose-reply", CHARGE, 2000)]);
    let (page, issue) = rendered(&data, calls(1));
    let expected = [
        ": SET lock:N",
        ": BEGIN",
        ": INSERT INTO orders",
        "hit: POST /charges",
        ": INSERT INTO charges",
        ": COMMIT",
        "reply bad cut: reply lost",
        "repeated: POST /charges",
        ": INSERT INTO charges",
        ": COMMIT",
        ": COMMIT",
        ": DEL &lt;lock&gt;",
    ];
    assert_eq!(rows(&page), expected);
    assert!(page.contains("200 other calls are left out."));
    assert!(
        page.contains("twice, after the reply to <code>POST /charges</code> from payments to api-2 was lost")
    );
    assert!(issue.contains(&format!("\n\norder 13 was charged twice, after {LOST}.\n")), "{issue}");
    assert!(issue.contains("\n1.990 s api-2 -> payments POST /charges   <- the fault\n"), "{issue}");

    let (page, _) = rendered(&data, Vec::new());
    assert!(page.contains("The fault at a call") && !page.contains("<figure class=\"sequence"));
    assert!(!rendered(&run(&[]), Vec::new()).0.contains("class=\"call-fault"));
}

#[test]
fn the_hit_call_shows_its_fault() {
    let handled = ["hit: POST /charges", ": INSERT INTO charges", ": COMMIT"];
    for (act, expected) in [
        ("lose-request", vec!["hit bad cut: POST /charges, lost", "repeated: POST /charges"]),
        ("error", vec!["hit: POST /charges", "reply bad: answered with 503 without taking effect"]),
        ("kill-before", vec!["mark: api-2 killed", "hit cut unsent: POST /charges, never sent"]),
        ("pause-before", vec!["mark: api-2 paused", "hit: POST /charges"]),
        ("delay-reply", [&handled[..], &["reply bad: reply delayed"]].concat()),
        ("kill-after", [&handled[..], &["reply: reply", "mark: api-2 killed"]].concat()),
    ] {
        let (page, _) = rendered(&run(&[(act, CHARGE, 2000)]), calls(1));
        assert_eq!(rows(&page)[3..3 + expected.len()], expected, "{act}");
    }
}

#[test]
fn a_busy_thread_does_not_crowd_out_the_retry_and_an_ended_one_is_followed_by_others() {
    let data = run(&[("lose-reply", CHARGE, 2000)]);
    let mut one_thread = calls(1);
    let noise = one_thread.iter().find(|call| call.thread == 8).unwrap().clone();
    one_thread.extend((2001..2050).map(|ms| CallRecord { time_ns: ms * MS, thread: 7, ..noise.clone() }));
    one_thread.sort_by_key(|call| call.time_ns);
    let shown = rows(&rendered(&data, one_thread).0);
    assert!(shown.len() == 15 && shown.contains(&"repeated: POST /charges".into()), "{shown:?}");

    let mut ended = calls(1);
    ended.retain(|call| call.from != "api-2" || call.thread != 7 || call.time_ns < 2000 * MS);
    let (_, issue) = rendered(&run(&[("kill-after", CHARGE, 2000)]), ended);
    assert!(
        issue.contains("2.023 s api-2 -> db SELECT noise\n2.025 s api-1 -> payments POST /charges\n"),
        "{issue}"
    );
}

/// A hunt with these runs, each shorter than the one before. A run's command is its index.
fn hunt(runs: &[RunData]) -> Hunt {
    let record = |(at, data): (usize, &RunData)| {
        let run = HuntRun {
            outcome: Outcome::Invalid,
            duration_s: 60.0 - at as f64,
            faults: data.faults.len() as u64 / 3,
            again: at.to_string(),
            causes: Cause::of_run(data),
            ..HuntRun::default()
        };
        serde_json::from_value(json!(run)).unwrap()
    };
    Hunt {
        dir: PathBuf::new(),
        header: Header::default(),
        runs: runs.iter().enumerate().map(record).collect(),
    }
}

/// The title of a hunt's only finding, and the command that repeats it.
fn finding(hunt: &Hunt) -> String {
    let [finding] = &hunt.findings()[..] else { panic!("{:?}", hunt.findings()) };
    format!("{}: {}", finding.example(hunt).unwrap().0.again, finding.title(hunt))
}

#[test]
fn a_finding_names_the_call_that_its_runs_single_out() {
    let (lost, error) = (("lose-reply", CHARGE, 2000), ("error-after", CHARGE, 2000));
    let (kill, pause, pop) =
        (("kill-before", COMMIT, 5000), ("pause-after", COMMIT, 6000), ("error", POP, 7000));
    let title = |runs: &[&[Injected<'_>]]| finding(&hunt(&Vec::from_iter(runs.iter().map(|it| run(it)))));
    let rule = "broken rule \"each order is charged once\"";
    let named = format!("{rule} after the reply to `POST /charges` from payments to api was lost (a guess)");
    assert_eq!(title(&[&[lost, kill, pop]]), format!("0: {rule} after 3 faults at calls (a guess)"));
    assert_eq!(
        title(&[&[lost, kill], &[lost, kill, pop]]),
        format!("0: {rule} after 2 faults at calls (a guess)")
    );
    assert_eq!(title(&[&[lost, kill], &[lost, pause, pop]]), format!("0: {named}"));
    assert_eq!(title(&[&[lost, kill], &[lost], &[error, pop]]), format!("1: {named}"));
    assert_eq!(title(&[&[], &[lost]]), format!("0: {rule}"));
    // Only one fault of the second run came before the anomaly.
    let late = ("error", POP, 9500);
    assert_eq!(title(&[&[lost, kill], &[lost, late, late], &[error, pop, kill]]), format!("0: {named}"));

    let hunt = hunt(&[run(&[error]), run(&[lost]), run(&[lost, kill])]);
    let findings = hunt.findings();
    let other =
        "the call `POST /charges` from api to payments was answered with 503 after it had taken effect";
    assert_eq!(Vec::from_iter(findings[0].other_causes(&hunt)), [other]);
    let page = hunt.page(&findings, Links::Files);
    assert!(
        page.contains("twice, after the reply to <code>POST /charges</code> from payments to api-2 was lost")
    );
    assert!(!page.contains("Crash point"));
}

#[test]
fn accepting_a_lost_call_does_not_accept_a_silent_connection_at_that_call_or_the_reverse() {
    let runs = ["lose-request", "lose-request+forever"].map(|act| run(&[(act, POP, 2000)]));
    for (accepted, point) in [POP, "silent:worker>redis BRPOP"].into_iter().enumerate() {
        let seen = hunt(&runs[accepted..=accepted]);
        let entry = seen.findings()[0].accepting(&seen).remove(0);
        assert_eq!(entry.point, point);
        let matches = runs.each_ref().map(|data| entry.matches(&Cause::of_run(data)[0]));
        assert_eq!(matches, [accepted == 0, accepted == 1]);
    }
}

/// Regression: the entry of a guess accepted its rule after every fault at any call, or left some of its runs new.
#[test]
fn accepting_a_guess_accepts_each_of_its_runs_and_no_fault_at_another_call() {
    let (charge, commit, pop) = (("lose-reply", CHARGE, 2000), ("error", COMMIT, 3000), ("error", POP, 4000));
    let unseen = Cause::of_run(&run(&[("error", "api>redis SET", 2000)])).remove(0);
    for (runs, entries) in [
        (&[&[charge, commit][..]][..], 1),
        (&[&[charge, commit], &[charge, commit, pop]], 1),
        (&[&[charge], &[commit, pop]], 2),
    ] {
        let mut seen = hunt(&Vec::from_iter(runs.iter().map(|faults| run(faults))));
        let signatures = seen.findings()[0].accepting(&seen);
        assert_eq!(signatures.len(), entries, "{signatures:?}");
        assert!(signatures.iter().all(|signature| !signature.matches(&unseen)), "{signatures:?}");
        seen.header.known = signatures.into_iter().map(|it| Known::new("", it, "reported")).collect();
        assert!(seen.findings().iter().all(|finding| finding.status == Status::Known), "{runs:?}");
    }
}

/// Regression: accepting a guess also accepted another bug that had broken the same rule.
#[test]
fn a_run_of_a_guess_stays_new_if_its_trace_points_to_another_mistake() {
    let mut seen = hunt(&[run(&[("error", POP, 4000)]), run(&[("lose-reply", CHARGE, 2000)])]);
    seen.runs[1].faults = 9;
    seen.runs[1].causes[0].calls[0].suspicion = Some(crate::Suspicion::InTrace);
    let guess = seen.findings().remove(0);
    seen.header.known = guess.accepting(&seen).into_iter().map(|it| Known::new("", it, "reported")).collect();
    let points = Vec::from_iter(seen.header.known.iter().map(|it| it.point.as_str()));
    assert_eq!((points, guess.runs_still_new(&seen)), (vec![POP], 1));
}

#[test]
fn a_run_of_a_guess_stays_new_if_its_entry_would_accept_every_call() {
    let data = run(&[("lose-reply", CHARGE, 2000)]);
    let mut seen = hunt(&[data.clone(), data]);
    // The second run has had partitions instead.
    let partitioned = &mut seen.runs[1];
    partitioned.faults = 9;
    partitioned.causes[0].calls.clear();
    partitioned.causes[0].points.clear();
    let guess = seen.findings().remove(0);
    seen.header.known = guess.accepting(&seen).into_iter().map(|it| Known::new("", it, "reported")).collect();
    let points = Vec::from_iter(seen.header.known.iter().map(|it| it.point.clone()));
    assert_eq!((points, guess.runs_still_new(&seen)), (vec![format!("reply:{CHARGE}")], 1));
}

#[test]
fn an_anomaly_of_a_workload_is_not_split_by_the_last_fault_and_stays_known() {
    let duplicate = |faults: &[Injected<'_>]| {
        let verdict = Verdict::of("queue", vec![Anomaly::new("duplicate", "13 is there twice", [1])]);
        let mut data = RunData { verdict: Some(verdict), ..run(faults) };
        data.history = [Op::new("read").at(8000 * MS), Op::new("read").kind(Type::Ok).at(9000 * MS)]
            .into_iter()
            .collect();
        data
    };
    let lost = ("lose-reply", CHARGE, 2000);
    let runs = [&[lost, ("kill-before", COMMIT, 8500)][..], &[lost], &[lost, ("pause-after", POP, 8500)]];
    let mut hunt = hunt(&runs.map(duplicate));
    assert_eq!(
        finding(&hunt),
        "1: duplicate after the reply to `POST /charges` from payments to api was lost (a guess)"
    );
    hunt.header.known = vec![Known::new("", hunt.findings()[0].signature.without_point(), "reported")];
    assert_eq!(Vec::from_iter(hunt.findings().iter().map(|it| it.status)), [Status::Known]);
}

/// A hunt whose services form a cycle, and of which one calls itself.
fn covered() -> Hunt {
    let mut hunt = hunt(&[]);
    let coverage = &mut hunt.header.coverage;
    let more = [
        "api>db SELECT <b>",
        "payments>db COMMIT",
        "payments>api POST /hook",
        "db>db 5432#1",
        "api>redis SET",
    ];
    for (call, nth) in [CHARGE, COMMIT, POP].into_iter().chain(more).zip(0..) {
        let acts = acts()
            .iter()
            // The sweep leaves this act to the stalls.
            .filter(|act| act.deed != Deed::Forget)
            .map(|act| (act.name, Act::of(act.name)))
            .filter(|(_, act)| *act != Act::Duplicate)
            .filter(|(_, act)| call.contains("POST") || ![Act::Error, Act::ErrorAfter].contains(act));
        for ((act, _), at) in acts.zip(nth..) {
            let item = format!("{act}@{call}");
            coverage.expect(Coverage::CALLS, &item);
            if at < 10 {
                coverage.add(Coverage::CALLS, &item, at < 9 || call == COMMIT);
            }
        }
    }
    hunt
}

#[test]
fn coverage_is_a_map_of_links_with_a_table_for_each() {
    let hunt = covered();
    assert_eq!(hunt.header.coverage.gaps(), ["45 of 76 faults at 8 calls on 7 links were injected"]);
    let page = hunt.page(&[], Links::Files);
    let number = |text: &str| page.matches(text).count();
    let cells =
        ["injected", "unreached", "untried", "inapplicable"].map(|it| number(&format!("<td class=\"{it}\"")));
    assert_eq!(cells, [45, 7, 24, 12]);
    assert_eq!([number("class=\"service\""), number("class=\"wire\""), number("marker-start")], [5, 7, 1]);
    assert!(page.contains("SELECT &lt;b&gt;") && page.contains("api → db: 15 of 18 faults injected"));
    assert!(!page.contains("lose-reply@"), "the items are not listed again");
}

#[test]
fn a_hunt_names_the_links_that_it_could_not_read() {
    let mut hunt = covered();
    assert!(hunt.header.coverage.unread_links().is_empty());
    hunt.header.coverage.expect(Coverage::CALLS, "lose-reply@api>vault send 1");
    assert!(hunt.header.coverage.unread_links().contains_key("api>vault"));
}
