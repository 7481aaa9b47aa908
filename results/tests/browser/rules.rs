//! Tests the report of a run with the user's own rules.

use serde_json::json;
use squall_checkers::{Budget, Judge};
use squall_history::{
    Evaluation, FaultEvent, History, Op, Origin, Phase, Process, Rule, RuleKind, Truth, Type,
};
use squall_results::{Report, Reread, Run, RunConfig, RunData};
use squall_testkit::logs::write_stamped;

use crate::reader::Reader;

const MS: u64 = 1_000_000;
const NAME: &str = "nobody is <b>charged</b> twice</script>";

/// A rule is broken at 3 s, after a kill. The history records that at 5 s, during a pause. The actions have names and
/// values like those of a register.
fn run(actions: u64) -> RunData {
    let mut events = Vec::new();
    for nth in 0..actions {
        let op = Op::new(["write", "read"][nth as usize % 2]).process(Process::Client(0));
        events.push(op.clone().at(nth * 100 * MS));
        events.push(op.kind(Type::Ok).value(json!([nth % 2, 1000 + nth])).at((nth * 100 + 20) * MS));
    }
    let mut broken = Evaluation::new(Rule::new(NAME, RuleKind::Always), Truth::False);
    (broken.time_ns, broken.details) = (3000 * MS, "order 1013 was charged\n2 times <img src=x>".into());
    broken.rule.source = Some("test.py:12".into());
    let others = [("held", RuleKind::Always, Truth::True), ("sold out", RuleKind::Sometimes, Truth::False)];
    let others = others.map(|(name, kind, result)| Evaluation::new(Rule::new(name, kind), result));
    events.extend(others.iter().chain([&broken]).map(|evaluation| evaluation.event().at(5000 * MS)));
    let mut history: History = events.into_iter().collect();
    history.set_origin(Origin { workload: "actions".into(), model: None });
    let faults =
        [(1, "kill", 500, 800), (2, "pause", 4000, 5000)].into_iter().flat_map(|(id, fault, from, to)| {
            [(Phase::Injected, from), (Phase::Healed, to)].map(|(phase, ms)| FaultEvent {
                id,
                phase,
                time_ns: ms * MS,
                fault: fault.into(),
                what: "n1".into(),
                ..FaultEvent::default()
            })
        });
    let config = RunConfig { nodes: vec!["n1".into()], concurrency: 1, ..RunConfig::default() };
    let verdict = Some(Judge::new(Vec::new()).judge(&history, &Budget::default()));
    RunData { history, verdict, config, faults: faults.collect(), ..RunData::default() }
}

#[test]
fn a_broken_rule_is_shown_with_its_actions_log_lines_and_earlier_faults() {
    let (data, folder) = (&run(40), tempfile::tempdir().unwrap());
    let lines = [
        (1300, "charged order=1013 <i>"),
        (1400, "charged order=10130 in 2 ms"),
        (4900, "refunded order=1013"),
    ];
    write_stamped(folder.path(), "n1", "db.log", lines.map(|(ms, line)| (ms * MS, line.to_owned())));
    let script = r##"
        const texts = selector => $$(selector).map(element => element.textContent);
        expect("the name is text", $("h1").textContent.includes("nobody is <b>charged</b> twice<\/script>"));
        expect("the details", texts("#anomaly-1 pre"), ["order 1013 was charged\n2 times <img src=x>"]);
        expect("no markup", $$("main img, main h1 b").length, 0);
        expect("the source", texts("#anomaly-1 .stats code"), ["test.py:12"]);
        expect("the action", texts("#anomaly-1 .steps li"), ["read by process 0 on n1 was ok at 1.320 s: [1,1013]"]);
        expect("the log line", texts("#anomaly-1 .mentions code"), ["charged order=1013 <i>"]);
        expect("the faults", texts("#anomaly-1 .chip b"), ["kill"]);
        expect("the table", texts("#rules .word"), ["broken", "never true", "held"]);
        expect("its link", $("#rules a").hash, "#anomaly-1");
        expect("the mark", squall.run.meta.anomalies[0].end_ns, 3e9);
        expect("only actions", [squall.run.functions, squall.run.keyed], [["write", "read"], false]);
        expect("no stale reads", $("#scorecard").textContent.includes("stale"), false);
    "##;
    let stored = Run::at(folder.path());
    let report = Report::new(data).with_evidence_of(&stored);
    Reader { data, width: 1300, hash: "#anomaly-1" }.acts_on(&report, script);
    Reader { data, width: 390, hash: "" }.acts_on(&report, include_str!("phone.js"));
    assert_eq!(stored.log_mentions(data), ["1.300 s n1 charged order=1013 <i>"]);
    let (outline, near) = report.outline_and_nearest_fault();
    assert!(outline.during.is_empty() && near.unwrap().starts_with("2.20 s after kill n1 was healed"));
    let anomaly = data.verdict.as_ref().unwrap().all_anomalies()[0];
    assert!(
        Reread::of(&data.config, &data.history, anomaly, &Op::new("read").value(json!([0, null]))).is_none()
    );
}

#[test]
fn a_run_without_clients_has_a_timeline_of_its_faults_and_rules() {
    let script = r##"
        expect("the coverage", $(".coverage").textContent.includes("no client operations in "));
        const tracks = squall.tracks.map(track => track.constructor.name);
        expect("the tracks", ["Marks", "Faults", "Latency"].map(name => tracks.includes(name)), [true, true, false]);
        expect("no scorecard", $("#scorecard"), null);
    "##;
    Reader { data: &run(0), width: 1300, hash: "#anomaly-1" }.acts(script);
}
