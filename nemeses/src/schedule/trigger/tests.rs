//! Tests of steps that wait for an event on a node.

use std::collections::VecDeque;
use std::time::Duration;

use serde_json::{Value, json};
use squall_history::{Op, Type};
use squall_workloads::generator::{GeneratorExt as _, Reply, Simulation};
use squall_workloads::{Completion, Context, Generator, Next};

use super::super::Schedule;
use super::Triggers;
use crate::entry::{Entry, Setting};
use crate::registry;
use crate::runner::roles::FIND_LEADER;

const SETTING: Setting = Setting {
    nodes: 3,
    names: Vec::new(),
    exemptions: Vec::new(),
    primaries: true,
    membership: true,
    transfer: true,
    flags: true,
    interval: Duration::from_secs(1),
};

fn read(text: &str) -> Result<Schedule, String> {
    let schedule = Schedule::of_file("s.toml", text, &SETTING, registry::BUILT_IN);
    schedule.map_err(|error| format!("{error:#}"))
}

/// A simulated event: its time in milliseconds, and the function that reports it.
type Report = (u64, fn(&Triggers, u64));

/// A schedule's generator, together with a simulated watcher that reports events on the nodes.
struct Watched {
    generator: Box<dyn Generator>,
    triggers: Triggers,
    reports: VecDeque<Report>,
}

impl Generator for Watched {
    fn next(&mut self, ctx: &mut Context<'_>) -> Next {
        while let Some(&(at_ms, report)) = self.reports.front().filter(|it| it.0 * 1_000_000 <= ctx.time_ns) {
            self.reports.pop_front();
            report(&self.triggers, at_ms * 1_000_000);
        }
        // The generator is not notified of events, so it must ask to be polled again.
        self.generator.next(ctx)
    }

    fn update(&mut self, ctx: &mut Context<'_>, event: &Op) {
        self.generator.update(ctx, event);
    }
}

/// Plays a schedule for one minute with these reports. Returns its operations (tenths of a second, operation, value)
/// and its warnings about missed events.
fn played(text: &str, reports: &[Report]) -> (Vec<(u64, String, Value)>, Vec<String>) {
    let schedule = read(text).unwrap();
    let triggers = schedule.triggers();
    let (generator, reports) = (schedule.compose(1).generator, reports.iter().copied().collect());
    let watched = Watched { generator, triggers: triggers.clone(), reports };
    let run = watched.time_limit(Duration::from_secs(60));
    let reply = |op: &Op, _: &mut _| match op.f == FIND_LEADER {
        true => Reply {
            after: Duration::from_secs(1),
            completion: Completion { kind: Type::Info, value: Some(json!("n3")), error: None },
        },
        false => Reply::info(),
    };
    let events = Simulation::new(1).run_with(run, reply).unwrap().events;
    let begun = events.into_iter().filter(|op| op.kind == Type::Invoke);
    (begun.map(|op| (op.time_ns / 100_000_000, op.f.into_owned(), op.value)).collect(), triggers.unmet())
}

fn acts(expected: &[(u64, &str, Value)]) -> Vec<(u64, String, Value)> {
    expected.iter().map(|(at, f, value)| (*at, (*f).to_owned(), value.clone())).collect()
}

#[test]
fn a_step_with_a_delay_returns_to_the_node_of_an_earlier_event() {
    let text = r#"step = [
        { when = "leader", for = "1s", fault = "pause@event" },
        { when = "leader", delay = "1500ms", for = "1s", fault = "kill@event" },
    ]"#;
    let reports: [Report; 2] =
        [(3000, |board, at| board.leads(at, "n2")), (3500, |board, at| board.leads(at, "n3"))];
    let on_n2 = json!({ "after": "n2 became leader", "inject": "n2" });
    let expected = [
        (30, "pause", on_n2.clone()),
        (40, "resume", json!(null)),
        (45, "kill", on_n2),
        (55, "start", json!(null)),
    ];
    assert_eq!(played(text, &reports).0, acts(&expected));

    let error =
        |keys: &str| read(&format!("step = [{{ {keys} delay = '1s', fault = 'kill' }}]")).err().unwrap();
    assert!(error("").contains("counts from an event"), "{}", error(""));
    assert!(error("when = 'point:fsync:wal',").contains("cannot follow a crash point"));
}

#[test]
fn a_fault_hits_the_node_that_became_leader_but_not_too_early_nor_too_often() {
    let text = r#"
        [[step]]
        when = "leader"
        at = "2s"
        for = "1s"
        every = "5s"
        times = 2
        fault = "kill@event"
    "#;
    let reports: [Report; 6] = [
        (1000, |board, at| board.leads(at, "n1")),
        (2500, |board, at| board.recovered(at, "n1")),
        (3000, |board, at| board.leads(at, "n2")),
        (5000, |board, at| board.leads(at, "n3")),
        (9000, |board, at| board.leads(at, "n1")),
        (20000, |board, at| board.leads(at, "n2")),
    ];
    let (done, missed) = played(text, &reports);
    let after = |node: &str| json!({ "after": format!("{node} became leader"), "inject": node });
    let expected = [
        (30, "kill", after("n2")),
        (40, "start", json!(null)),
        (90, "kill", after("n1")),
        (100, "start", json!(null)),
    ];
    assert_eq!(done, acts(&expected));
    assert!(missed.is_empty(), "{missed:?}");
}

/// Regression: the fault hit the first node, which had nothing to do with the event.
#[test]
fn a_fault_for_an_event_of_the_test_is_not_moved_to_a_node() {
    let text = "[[step]]\nwhen = 'leader'\nfor = '1s'\nfault = 'kill@event'";
    let reports: [Report; 1] = [(1000, |board, at| board.leads(at, "test"))];
    let (done, _) = played(text, &reports);
    assert_eq!(done[0].2["inject"], "@test");
}

#[test]
fn steps_wait_for_log_lines_and_recoveries_of_their_phase_and_report_missing_events() {
    let text = r#"
        [[phase]]
        for = "2s"
        [[phase]]
        for = "20s"
        [[phase.step]]
        when = "log:installed a snapshot"
        for = "500ms"
        nodes = "event"
        faults = ["pause", "packets:loss=5%"]
        [[phase.step]]
        when = "recovered"
        for = "1s"
        fault = "kill:n1"
        [[phase.step]]
        when = "log:panic"
        fault = "kill:one"
        [[phase]]
        for = "1h"
        [[phase]]
        step = [{ when = "leader", fault = "kill" }]
    "#;
    let reports: [Report; 4] = [
        (1000, |board, at| board.recovered(at, "n3")),
        (4000, |board, at| board.logged(at, "n2", "db n2: took a snapshot")),
        (5000, |board, at| board.logged(at, "n3", "db n3: installed a snapshot\tup to 7")),
        (8000, |board, at| board.recovered(at, "n2")),
    ];
    let (done, missed) = played(text, &reports);
    let expected = [
        (
            50,
            "together",
            json!({
                "nodes": "n3", "faults": [["pause", ""], ["packets", "loss=5%"]],
                "after": "n3 logged: db n3: installed a snapshot up to 7",
            }),
        ),
        (55, "resume", json!(null)),
        (55, "stop-packets", json!(null)),
        (80, "kill", json!({ "after": "n2 answered again", "inject": "n1" })),
        (90, "start", json!(null)),
    ];
    assert_eq!(done, acts(&expected));
    // A phase that never began has not waited for any event.
    assert_eq!(missed, ["The event `log:panic` never occurred: kill:one was not injected."]);
}

#[test]
fn a_forecast_assumes_that_each_event_occurs_once_at_the_earliest_time() {
    let text = r#"
        [[step]]
        when = "leader"
        at = "2s"
        for = "1s"
        every = "5s"
        fault = "partition@event"
        [[step]]
        at = "4s"
        for = "1s"
        fault = "kill:one"
    "#;
    let schedule = read(text).unwrap();
    let told = schedule.forecast(1, Duration::from_secs(30)).to_string();
    let expected = "≥   2.000 s  start-partition event, after a node became leader
≥   3.000 s  stop-partition
    4.000 s  kill one
    5.000 s  start
   30.000 s  heal, and wait until every node answers
";
    assert_eq!(told, expected);
    assert!(schedule.triggers().unmet().is_empty(), "nobody waits in a forecast");
}

#[test]
fn mistakes_about_events_are_reported_with_their_position() {
    let step = |line: &str| format!("[[step]]\nfault = \"kill@event\"\n{line}");
    for (text, expected) in [
        (
            step("when = \"leadr\""),
            "s.toml:3:8: there is no event `leadr`, did you mean `leader`? There are: leader, ",
        ),
        (step("when = \"log:\""), "s.toml:3:8: log: must be followed by a part of the line to wait for"),
        (step("when = \"log:a\\nb\""), "s.toml:3:8: log: waits for one line, and this text has several"),
        (step("when = 3"), "s.toml:3:8: when must be a string"),
        (step(""), "s.toml:2:9: the node `event` needs a step that waits for one: add when = \"leader\""),
        (
            step("nodes = \"event\""),
            "s.toml:3:9: the node `event` needs a step that waits for one: add when = \"leader\"",
        ),
        (
            step("nodes = \"n1\"\nwhen = \"leader\""),
            "s.toml:2:9: kill@event does not accept a choice of nodes",
        ),
        (step("when = \"leader\"\nevery = \"3s\""), "s.toml:4:9: a repeated step needs a duration"),
    ] {
        let error = read(&text).err().unwrap();
        assert!(error.starts_with(expected), "{error}");
    }
    let blind = Setting { primaries: false, ..SETTING };
    let error =
        Schedule::of_file("s.toml", &step("when = \"leader\""), &blind, registry::BUILT_IN).err().unwrap();
    assert_eq!(error.to_string(), "s.toml:3:8: this target cannot tell which node leads");
}

/// Every fault that accepts a node also accepts the node of an event.
#[test]
fn every_fault_that_takes_a_node_takes_that_of_an_event() {
    let takes = |entry: &&Entry, nodes: &str| {
        read(&format!("[[step]]\nwhen = \"recovered\"\nfault = \"{}@{nodes}\"", entry.name)).is_ok()
    };
    let taken: Vec<&str> =
        registry::BUILT_IN.iter().filter(|entry| takes(entry, "n2")).map(|entry| entry.name).collect();
    assert!(taken.len() > 10, "{taken:?}");
    for entry in registry::BUILT_IN {
        assert_eq!(takes(&entry, "event"), takes(&entry, "n2"), "{}", entry.name);
    }
}

#[test]
fn about_a_fifth_of_the_drawn_schedules_wait_for_an_event() {
    let lines = ["took a snapshot"];
    let drawn = |seed, setting: &Setting| Schedule::drawn(seed, setting, registry::BUILT_IN, &lines);
    let waits: Vec<String> =
        (0..600).map(|seed| drawn(seed, &SETTING)).filter(|text| text.contains("when = ")).collect();
    assert!((100..140).contains(&waits.len()), "{} of 600", waits.len());
    for when in ["leader", "recovered", "log:took a snapshot"] {
        assert!(waits.iter().any(|text| text.contains(&format!("when = {when:?}"))), "{when}");
    }
    for text in waits {
        assert!(!read(&text).unwrap_or_else(|error| panic!("{error}\n{text}")).triggers().is_empty());
    }
    let blind = Setting { primaries: false, ..SETTING };
    assert!((0..600).all(|seed| !drawn(seed, &blind).contains("when = \"leader\"")));
}

#[test]
fn a_name_may_alias_the_leader_and_events_keep_their_nodes() {
    let text = r#"
        [[phase]]
        leader = "n1"
        step = [{ at = "1s", fault = "partition:{n1>n2,n3}" }, { when = "leader", fault = "kill@event" }]
    "#;
    // n3 is identified as leader after a second. Its election came earlier, so it does not trigger the step.
    let reports: [Report; 2] =
        [(500, |board, at| board.leads(at, "n3")), (3000, |board, at| board.leads(at, "n1"))];
    let expected = [
        (0, FIND_LEADER, json!("n1")),
        (20, "start-partition", json!("{n3>n1,n2}")),
        (30, "kill", json!({ "after": "n1 became leader", "inject": "n1" })),
    ];
    assert_eq!(played(text, &reports).0, acts(&expected));
    let error = read("[[phase]]\nleader = \"n7\"").err().unwrap();
    assert!(error.starts_with("s.toml:2:10: there is no node n7"), "{error}");
}

#[test]
fn an_event_is_awaited_from_the_phase_before_until_its_step_is_done() {
    let text = "phase = [{ for = '3s' }, { for = '2s' }, { for = '5s', step = [
        { when = 'leader', fault = 'kill', for = '1s' },
        { when = 'log:up', fault = 'pause', for = '1s', every = '2s' },
    ] }, { for = '5s', step = [{ at = '4s', fault = 'term' }] }]";
    fn awaited(triggers: &Triggers) -> [bool; 2] {
        ["leader", "log:up"].map(|event| triggers.awaits(|it| it.to_string() == event))
    }
    let reports: [Report; 6] = [
        (2000, |triggers, _| assert_eq!(awaited(triggers), [false, false])),
        (3100, |triggers, _| assert_eq!(awaited(triggers), [true, true])),
        (6000, |triggers, ns| triggers.leads(ns, "n2")),
        (6000, |triggers, ns| triggers.logged(ns, "n1", "up")),
        (9000, |triggers, _| assert_eq!(awaited(triggers), [false, true])),
        (11000, |triggers, _| assert_eq!(awaited(triggers), [false, false])),
    ];
    assert!(played(text, &reports).0.iter().any(|(at, f, _)| (*at, f.as_str()) == (140, "term")));
}
