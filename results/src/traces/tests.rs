//! Tests of the relation of calls to actions, and of the blame that follows from it.

use squall_checkers::{Budget, Judge};
use squall_history::{Op, Origin, Phase, Process, RemoteCall, Rule, RuleKind, Truth, Type};

use super::*;
use crate::calls::tests::entries;
use crate::hunt::Cause;
use crate::{CallStory, Report, RunConfig, RunData, Suspicion};

const MS: u64 = 1_000_000;
const FIRST: u64 = 100_001;

/// The calls of an order: start and end in milliseconds, connection, key, request and reply. `#` is its number, and `@`
/// the id of its job.
const ORDER: [(i64, i64, u64, &str, &str, &str); 9] = [
    (1, 20, 1, "test>api POST /orders", "{\"id\": #}", ""),
    (2, 3, 2, "api>cache GET price", "price", "3"),
    (4, 5, 3, "api>db INSERT orders", "order-#", ""),
    (6, 7, 3, "api>db COMMIT", "", ""),
    (8, 9, 4, "api>queue LPUSH jobs", "@", ""),
    (30, 31, 5, "worker>queue RPOP jobs", "", "@"),
    (32, 33, 6, "worker>pay POST /charges", "@ known Token=hunter", "hunter"),
    (50, 51, 5, "worker>queue SET alive", "17.# worker-1a2b3c4d", ""),
    (60, 61, 7, "test>api GET /orders", "", "#"),
];

/// An order every 100 ms, and a rule that names the third. Each fault is (order, index in `ORDER`).
fn traced(orders: u64, faults: &[(u64, usize)]) -> (RunData, PointsFile, String) {
    traced_beside(Vec::new(), orders, faults)
}

/// The same with further entries in the journal.
fn traced_beside(
    mut journal: Vec<FaultEvent>,
    orders: u64,
    faults: &[(u64, usize)],
) -> (RunData, PointsFile, String) {
    let (mut log, mut events) = (Exchanges::default(), Vec::new());
    for (.., key, _, _) in ORDER {
        let mut call = RemoteCall::default();
        [call.from, call.to, call.name] = crate::calls::parts(key).unwrap().map(str::to_owned);
        (call.is_of_test, call.is_read_only) = (call.from == "test", call.name.starts_with("GET"));
        log.kinds.push((call.clone(), [call.from + "-2", call.to + "-2"]));
    }
    for nth in 0..orders {
        let order = Op::new("order").value(FIRST + nth);
        events.extend([order.clone().at(100 * nth * MS), order.kind(Type::Ok).at((100 * nth + 21) * MS)]);
        for (kind, (start, end, link, key, request, reply)) in ORDER.into_iter().enumerate() {
            let fill =
                |it: &str| it.replace('#', &(FIRST + nth).to_string()).replace('@', &format!("f{nth:08x}"));
            let [start_ns, end_ns] = [start, end].map(|ms| (100 * nth as i64 + ms) * MS as i64);
            let arm = faults.iter().position(|&it| it == (nth, kind)).map(|at| at as u64 + 1);
            journal.extend(arm.iter().flat_map(|&arm| entries(("lose-reply", key, end_ns as u64 / MS), arm)));
            let (request, reply, end_ns) = (fill(request), fill(reply), Some(end_ns));
            let (is_in_transaction, commits) = (kind == 2, (3..8).contains(&kind));
            let call = Exchange { kind, start_ns, end_ns, link, request, reply, arm, ..Exchange::default() };
            log.calls.push(Exchange { is_in_transaction, commits, ..call });
        }
    }
    let mut broken = Evaluation::new(Rule::new("paid once", RuleKind::Always), Truth::False);
    (broken.time_ns, broken.details) = (100 * orders * MS, "order 100003 was paid twice".into());
    let mut history: History = events.into_iter().chain([broken.event().at(broken.time_ns)]).collect();
    history.set_origin(Origin { workload: Origin::ACTIONS.into(), model: None });
    let (verdict, folder) =
        (Judge::new(Vec::new()).judge(&history, &Budget::default()), tempfile::tempdir().unwrap());
    let (run, nodes) = (Run::at(folder.path()), ["db-2", "api-2"].map(String::from).into());
    run.write_config(&RunConfig {
        workload: Origin::ACTIONS.into(),
        nodes,
        concurrency: 1,
        ..RunConfig::default()
    })
    .unwrap();
    run.write_traces(&history, &journal, &verdict, &log, |text| text.replace("known", "***")).unwrap();
    let config = run.config().unwrap();
    let data = RunData { history, faults: journal, verdict: Some(verdict), config, ..RunData::default() };
    let page = Report::new(&data).with_evidence_of(&run).render();
    (data, run.points_file().unwrap(), page)
}

fn story(faults: &[(u64, usize)]) -> CallStory {
    let (data, ..) = traced(20, faults);
    CallStory::before(data.verdict.as_ref().unwrap().all_anomalies()[0], &data)
}

#[test]
fn a_trace_leads_through_a_queue_and_has_neither_heartbeats_nor_secrets() {
    use Basis::{Time, Transaction, Value};
    let (data, file, page) = traced(20, &[(0, 3), (2, 6)]);
    let Comparison { failed, good, .. } = &file.traces[0];
    let bases = Vec::from_iter(failed.steps.iter().map(|step| step.basis));
    assert_eq!(bases, [Value, Time, Value, Transaction, Value, Value, Value]);
    assert_eq!([failed.number, good.as_ref().unwrap().number], [FIRST + 2, FIRST + 1]);
    assert_eq!([&failed.steps[6].request, &failed.steps[6].reply], ["f00000002 *** Token ***", "***"]);
    assert_eq!(page.matches("<small>inferred").count(), 2);
    assert_eq!(data.config.node_of(squall_history::Process::Client(0)), Some("api"));
}

#[test]
fn the_fault_in_the_trace_is_blamed_among_many() {
    let story = story(&[(1, 6), (2, 6), (3, 5), (15, 3)]);
    let suspicions = Vec::from_iter(story.faults.iter().map(|fault| fault.suspicion));
    assert_eq!(suspicions, [None, Some(Suspicion::InTrace), Some(Suspicion::Near), None]);
    assert_eq!(story.cause.unwrap().arm, 2);
    assert_eq!(self::story(&[(2, 3), (2, 6), (15, 4)]).lines(9).last().unwrap(), "and 1 more");
}

#[test]
fn the_outage_of_a_node_that_was_at_work_on_the_failing_action_is_blamed_and_not_the_last() {
    let blamed = |outages: &[(&str, &str, u64)], faults| {
        let entries = outages.iter().zip(10..).flat_map(|(&(kind, node, ms), id)| {
            [(Phase::Intent, ms), (Phase::Injected, ms + 30), (Phase::Healed, ms + 40)].map(|(phase, ms)| {
                FaultEvent {
                    id,
                    phase,
                    time_ns: ms * MS,
                    fault: kind.into(),
                    nodes: vec![node.into()],
                    ..FaultEvent::default()
                }
            })
        });
        let (data, ..) = traced_beside(entries.collect(), 20, faults);
        let Cause { culprit, blamed, .. } = Cause::of_run(&data).remove(0);
        [blamed, culprit.unwrap().traced_nodes].concat().join(" ")
    };
    let (idle, last) = (("pause", "mail-2", 220), ("pause", "db-2", 1500));
    assert_eq!(blamed(&[("kill", "db-2", 190), last], &[]), "kill db-2", "it acted after its intent");
    assert_eq!(blamed(&[("kill", "db-2", 150), last], &[]), "pause");
    assert_eq!(blamed(&[idle, ("kill", "db-2", 250), last], &[]), "kill db-2");
    assert_eq!(blamed(&[idle, ("kill", "db-2", 900), last], &[]), "pause");
    assert_eq!(blamed(&[("kill", "db-2", 250), last], &[(2, 6)]), "pause", "a call is suspect");
}

#[test]
fn a_count_in_a_rule_does_not_name_an_action() {
    let named = |details: &str| {
        let [failed, done] = [FIRST, FIRST + 1].map(|number| Op::new("like").value(number));
        let ends = [
            Op { error: Some("test.py:5".into()), ..failed.clone().kind(Type::Fail) },
            done.clone().kind(Type::Ok).value(7),
        ];
        let mut broken = Evaluation::new(Rule::new("counted", RuleKind::Always), Truth::False);
        broken.details = details.into();
        let history = History::from_iter([failed, done].into_iter().zip(ends).flat_map(<[Op; 2]>::from));
        let mentioned = if details.contains('5') { [0, 1] } else { [2, 3] };
        Relation::of(&history, &Exchanges::default()).named_by(
            &history,
            &Anomaly::new("", "", mentioned),
            &broken,
        )
    };
    assert!(named("5 are stored").0.is_empty());
    assert_eq!(named("7 are stored"), (vec![1], Suspicion::Near));
    assert_eq!(named("100002 is lost"), (vec![1], Suspicion::InTrace));
}

#[test]
fn the_last_fault_before_an_action_fails_is_its_first_suspect() {
    let action = Op::new("create").value(FIRST);
    let history = History::from_iter([action.clone(), action.kind(Type::Fail).at(25 * MS)]);
    let call = |arm: u64| Exchange {
        start_ns: (10 * arm * MS) as i64,
        request: FIRST.to_string(),
        arm: Some(arm),
        ..Exchange::default()
    };
    let log = Exchanges { kinds: vec![Default::default()], calls: [1, 2, 3].map(call).into() };
    let faults = [1, 2, 3].map(|arm| CallFault {
        act: "lose-reply".into(),
        arm,
        time_ns: 10 * arm * MS,
        ..CallFault::default()
    });
    let suspects =
        Relation::of(&history, &log).suspects(0, &faults, &HashMap::new(), u64::MAX, Suspicion::InTrace);
    let seen = Vec::from_iter(suspects.iter().map(|it| (it.arm, it.stage.as_str())));
    assert_eq!(seen, [(2, "create fails"), (1, "create fails"), (3, "stops after create")]);
}

#[test]
fn a_pause_that_began_before_an_action_is_a_suspect_if_the_action_met_it() {
    let action = Op::new("ship").value(FIRST).at(5000 * MS);
    let history = History::from_iter([action.clone(), action.kind(Type::Ok)]);
    let call = Exchange { start_ns: 5000 * MS as i64, request: FIRST.to_string(), ..Exchange::default() };
    let log = Exchanges { kinds: vec![Default::default()], calls: vec![call] };
    let is_suspect = |act: &str, healed_ms: u64| {
        let fault = CallFault { act: act.into(), nodes: vec![String::new()], ..CallFault::default() };
        let healed_ns = [(fault.id, healed_ms * MS)].into();
        !Relation::of(&history, &log)
            .suspects(0, &[fault], &healed_ns, u64::MAX, Suspicion::InTrace)
            .is_empty()
    };
    assert!(
        is_suspect("pause-after", 4900)
            && !is_suspect("pause-after", 1000)
            && !is_suspect("lose-reply", 4900)
    );
}

#[test]
fn a_fault_in_another_action_of_the_same_batch_is_a_suspect() {
    let ops = (FIRST..FIRST + 3).map(|number| Op::new("order").value(number));
    let history = History::from_iter(ops.flat_map(|op| [op.clone(), op.kind(Type::Ok)]));
    let calls = [("100001 100002", None), ("100002", Some(1)), ("100003", Some(2))];
    let calls = calls.map(|(request, arm)| Exchange { request: request.into(), arm, ..Exchange::default() });
    let log = Exchanges { kinds: vec![Default::default()], calls: calls.into() };
    let faults = [1, 2].map(|arm| CallFault { act: "error".into(), arm, ..CallFault::default() });
    let suspects =
        Relation::of(&history, &log).suspects(0, &faults, &HashMap::new(), u64::MAX, Suspicion::InTrace);
    assert_eq!(Vec::from_iter(suspects.iter().map(|it| (it.arm, it.suspicion))), [(1, Suspicion::Near)]);
}

#[test]
fn a_caller_that_never_retries_a_conflict_has_one_mistake() {
    let conflict = |call| CallFault { act: "error=deadlock".into(), ..story(&[(2, call)]).cause.unwrap() };
    assert_eq!([4, 6].map(|call| conflict(2).meets_same_mistake(&conflict(call))), [Some(true), Some(false)]);
}

#[test]
fn two_faults_are_reported_as_a_sequence_only_if_they_hit_one_action() {
    let mut story = story(&[(2, 3), (2, 6)]);
    assert!(story.clause().unwrap().contains(" and then ") && story.faults[1].action == Some(FIRST + 2));
    story.faults[1].action = Some(FIRST);
    assert_eq!(story.clause().unwrap(), "after 2 faults at calls");
}

#[test]
fn faults_between_the_same_two_changes_meet_one_mistake() {
    let [read, insert, commit] = [1, 2, 3].map(|call| story(&[(2, call)]).cause.unwrap());
    assert_eq!([&insert, &commit].map(|other| read.meets_same_mistake(other)), [Some(true), Some(false)]);
}

#[test]
fn the_stored_traces_do_not_grow_with_the_number_of_calls() {
    let [few, many] =
        [200, 900].map(|orders| serde_json::to_string(&traced(orders, &[(2, 6)]).1).unwrap().len());
    assert_eq!(few, many);
}

#[test]
fn no_part_of_a_secret_is_stored() {
    let shown = |request: &str, errors| {
        let (call, mut kind) =
            (Exchange { request: request.into(), ..Exchange::default() }, RemoteCall::default());
        kind.errors = errors;
        without_secrets(&call, &kind, FIRST, |text| {
            text.replace("my-secret-9", "***").replace("password", "***")
        })[0]
            .clone()
    };
    assert_eq!(shown("user=a&pass=hunter", vec![]), "user=a&pass ***");
    assert_eq!(shown("x=my-secret-9", vec![]), "x= ***");
    assert_eq!(shown("password=hunter", vec![]), "*** ***");
    assert_eq!(shown("3, ann-100001, hunter654321", vec![CallError::Unavailable]), "3, *100001*, ***");
}

/// Ten orders, 100 ms apart, each with a change by `api` and, unless it is `lost`, one by `worker`. The arm of a call
/// is its time in milliseconds.
fn handed_over(lost: u64, arms: &[u64]) -> (History, Exchanges) {
    let (mut log, mut events) = (Exchanges::default(), Vec::new());
    for from in ["api", "worker"] {
        let mut call = RemoteCall::default();
        call.from = from.into();
        log.kinds.push((call, [from, "db"].map(String::from)));
    }
    for nth in 0..10 {
        let order = Op::new("order").value(FIRST + nth).at(100 * nth * MS);
        events.extend([order.clone(), order.kind(Type::Ok)]);
        log.calls.extend((0..if nth == lost { 1 } else { 2 }).map(|kind| {
            let (ms, request) = (100 * nth + kind as u64, (FIRST + nth).to_string());
            let (start_ns, arm) = ((ms * MS) as i64, arms.contains(&ms).then_some(ms));
            Exchange { kind, start_ns, request, arm, commits: true, ..Exchange::default() }
        }));
    }
    (History::from_iter(events), log)
}

#[test]
fn an_action_is_unfinished_if_it_lacks_a_usual_change_after_its_fault() {
    let (history, log) = handed_over(4, &[200, 400]);
    assert_eq!(Relation::of(&history, &log).unfinished(), [4]);
}

#[test]
fn a_fault_of_the_service_that_an_action_never_reached_is_its_first_suspect() {
    let (history, log) = handed_over(4, &[301, 500]);
    let faults = [("api", 500), ("worker", 301)].map(|(node, arm)| {
        let (caller, nodes) = (node.into(), vec![node.into()]);
        CallFault { act: "lose-reply".into(), caller, nodes, arm, time_ns: arm * MS, ..CallFault::default() }
    });
    let suspects =
        Relation::of(&history, &log).suspects(4, &faults, &HashMap::new(), u64::MAX, Suspicion::InTrace);
    assert_eq!(Vec::from_iter(suspects.iter().map(|it| it.arm)), [301, 500]);
}

#[test]
fn a_fault_in_one_of_many_named_actions_is_weak_evidence() {
    let (history, log) = handed_over(4, &[100]);
    let most = |details: &str| {
        let mut broken = Evaluation::new(Rule::new("once", RuleKind::Always), Truth::False);
        broken.details = details.into();
        Relation::of(&history, &log).named_by(&history, &Anomaly::new("", "", []), &broken).1
    };
    assert_eq!(most("100002 and 100003 have one seat"), Suspicion::InTrace);
    assert_eq!(most("100002, 100003 and 100004 are doubled"), Suspicion::Near);
}

#[test]
fn the_suspects_of_an_outage_are_the_faults_around_its_start() {
    let (_, mut log) = handed_over(9, &[]);
    log.calls.retain(|call| call.kind == 0 || call.start_ns < 700 * MS as i64);
    let suspects = |failing_from: u64| {
        let history = History::from_iter((0..10).flat_map(|nth| {
            let order = Op::new("order").value(FIRST + nth).at(100 * nth * MS);
            [order.clone(), order.kind(if nth == 1 || nth >= failing_from { Type::Fail } else { Type::Ok })]
        }));
        let faults = [("worker", 50), ("worker", 610), ("api", 650), ("api", 710), ("worker", 950)].map(
            |(node, arm)| CallFault { caller: node.into(), arm, time_ns: arm * MS, ..CallFault::default() },
        );
        let relation = Relation::of(&history, &log);
        Some(Vec::from_iter(
            relation.suspects_of_outage(&relation.outage()?, &faults, 0).iter().map(|it| it.arm),
        ))
    };
    assert_eq!(suspects(7), Some(vec![610, 650, 710]));
    assert_eq!(suspects(9), None);
}

#[test]
fn an_outage_is_first_blamed_on_the_commit_of_the_call_that_has_failed_since() {
    let (_, mut log) = handed_over(10, &[]);
    for ((kind, _), name) in log.kinds.iter_mut().zip(["UPDATE stock", "INSERT locks"]) {
        (kind.to, kind.name) = ("db".into(), name.into());
    }
    let history = History::from_iter((0..10).flat_map(|nth| {
        let order = Op::new("order").value(FIRST + nth).at(100 * nth * MS);
        [order.clone(), order.kind(if nth >= 7 { Type::Fail } else { Type::Ok })]
    }));
    let faults =
        [(750, "INSERT locks"), (650, "INSERT locks_seen"), (690, "UPDATE stock")].map(|(arm, change)| {
            let call = format!("worker>db COMMIT after {change}");
            CallFault { callee: "db".into(), call, arm, time_ns: arm * MS, ..CallFault::default() }
        });
    let mut suspects = |later: &str| {
        for (nth, call) in log.calls.iter_mut().enumerate() {
            call.status = match call.kind {
                0 => format!("UPDATE {nth}"),
                _ if call.start_ns < 700 * MS as i64 => "INSERT 0 1".into(),
                _ => later.into(),
            };
        }
        let relation = Relation::of(&history, &log);
        Vec::from_iter(
            relation.suspects_of_outage(&relation.outage().unwrap(), &faults, 0).iter().map(|it| it.arm),
        )
    };
    assert_eq!(suspects("INSERT 0 1"), [690, 650, 750]);
    assert_eq!(suspects("error 23505"), [750, 690, 650], "the first failure may have another cause");
}

/// Regression: among concurrent actions, a trace lacked the requests without a value, even the one that had failed.
#[test]
fn a_call_of_the_test_belongs_to_the_action_of_its_thread() {
    let visits =
        [0, 1].map(|nth| Op::new("visit").process(Process::Client(nth)).value(FIRST + u64::from(nth)));
    let history =
        History::from_iter(visits.clone().into_iter().chain(visits.map(|it| it.kind(Type::Ok).at(99))));
    let owners = |[a, b, rule]: [i32; 3]| {
        let mut kind = RemoteCall::default();
        kind.is_of_test = true;
        let calls = [
            (1, a, "100001"),
            (2, b, "100002"),
            (10, b, ""),
            (20, a, ""),
            (30, rule, "100001"),
            (40, rule, ""),
            (100, a, ""),
        ];
        let mut log = Exchanges::default();
        log.kinds.push((kind, ["test", "api"].map(String::from)));
        log.calls.extend(calls.map(|(start_ns, thread, request)| Exchange {
            start_ns,
            end_ns: Some(start_ns + 5),
            thread,
            request: request.into(),
            ..Exchange::default()
        }));
        let owners = Relation::of(&history, &log).owners.into_iter();
        Vec::from_iter(owners.map(|it| it.actions.first().copied().filter(|_| it.basis > Basis::Overlap)))
    };
    assert_eq!(owners([1, 2, 3]), [Some(0), Some(1), Some(1), Some(0), Some(0), None, None]);
    assert_eq!(owners([1, 1, 1]), [Some(0), Some(1), None, None, Some(0), None, None], "an event loop");
}
