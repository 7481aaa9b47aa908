//! Tests of schedules made from lists, files and journals.

mod timing;

use std::collections::BTreeMap;

use serde_json::{Value, json};
use squall_history::{FaultEvent, Phase as Progress, Type};
use squall_workloads::generator::{GeneratorExt as _, Reply, Simulation};

use super::*;
use crate::registry;

const SETTING: Setting = Setting {
    nodes: 5,
    names: Vec::new(),
    exemptions: Vec::new(),
    primaries: true,
    membership: true,
    transfer: true,
    flags: true,
    interval: Duration::from_secs(10),
};

/// The operations of a schedule during one minute, and its final healing.
fn played(schedule: Schedule, seed: u64) -> String {
    let composed = schedule.compose(seed);
    let all = composed.generator.time_limit(Duration::from_secs(60)).then(composed.final_generator);
    Simulation::new(1).run_with(all, |_, _| Reply::info()).unwrap().to_string()
}

fn listed(text: &str, seed: u64) -> String {
    played(Schedule::of_list(text, &SETTING, registry::BUILT_IN).unwrap(), seed)
}

/// Each operation takes a millisecond here, and the time of the next is counted from its end.
#[test]
fn a_seed_decides_the_schedule() {
    let text = listed("partition,kill,pause:one", 1);
    let expected = r#"8694.533 0 nemesis start-partition "majorities-ring"
8907.373 0 nemesis pause "one"
11824.296 0 nemesis kill "majority"
15610.944 0 nemesis resume null
20912.851 0 nemesis stop-partition null
23056.156 0 nemesis start null
27035.576 0 nemesis pause "one"
27880.785 0 nemesis start-partition "bridge"
32997.066 0 nemesis resume null
33349.303 0 nemesis stop-partition null
37471.552 0 nemesis kill "majority"
38710.681 0 nemesis pause "one"
42205.087 0 nemesis start-partition "minority"
44939.109 0 nemesis start null
51483.642 0 nemesis stop-partition null
52647.123 0 nemesis resume null
58482.091 0 nemesis start-partition "majorities-ring"
58985.655 0 nemesis kill "majority"
60000.000 0 nemesis stop-partition null
60001.000 0 nemesis start null
60002.000 0 nemesis resume null
"#;
    assert_eq!(text, expected);
    assert_ne!(listed("partition,kill,pause:one", 2), text);
}

#[test]
fn the_schedule_of_a_fault_does_not_depend_on_the_other_faults() {
    let kills = |text: &str| -> Vec<String> {
        let own = |line: &&str| line.contains(" kill ") || line.contains(" start ");
        listed(text, 1).lines().filter(own).map(str::to_owned).collect()
    };
    assert!(kills("kill").len() > 3);
    let but_for_healing = |text: &str| kills(text)[..kills(text).len() - 1].to_vec();
    assert_eq!(but_for_healing("kill"), but_for_healing("pause,partition,kill"));
}

#[test]
fn faults_alternate_with_healing_at_the_mean_interval() {
    let schedule = Schedule::of_list("partition", &SETTING, registry::BUILT_IN).unwrap();
    let forecast = schedule.forecast(0, Duration::from_secs(10_000));
    let ops: Vec<(&str, f64)> = forecast.acts.iter().map(|act| (act.f.as_str(), act.at_s)).collect();
    assert!((950..=1050).contains(&ops.len()), "{} in 10,000 s", ops.len());
    for (i, pair) in ops.windows(2).enumerate() {
        assert_eq!(pair[0].0, ["start-partition", "stop-partition"][i % 2]);
        let wait_s = pair[1].1 - pair[0].1;
        assert!((4.999..=15.001).contains(&wait_s), "{wait_s}");
    }
}

#[test]
fn none_is_no_fault() {
    let schedule = Schedule::of_list("none", &SETTING, registry::BUILT_IN).unwrap();
    assert!(schedule.kinds(1).is_empty());
    assert_eq!(played(schedule, 1), "");
}

#[test]
fn mistakes_in_a_list_are_explained() {
    let error = |text, setting: &Setting| {
        format!("{:#}", Schedule::of_list(text, setting, registry::BUILT_IN).err().unwrap())
    };
    assert_eq!(
        error("partition:halfs", &SETTING),
        "nemesis partition: there is no shape of a partition `halfs`, did you mean `halves`? There are: halves, one, \
         majorities-ring, bridge, one-way, primaries, minority, isolate, or nodes such as n1+n3"
    );
    assert_eq!(error("kill,kill:one", &SETTING), "kill is given twice");
    assert!(error("kill,", &SETTING).starts_with("a nemesis is missing"));
    let small = Setting { nodes: 2, membership: false, ..SETTING };
    assert_eq!(error("kill:minority", &small), "nemesis kill: minority of 2 nodes selects no node");
    assert_eq!(error("partition:bridge", &small), "nemesis partition: bridge needs 3 nodes, and there are 2");
    assert_eq!(
        error("membership", &small),
        "nemesis membership: this target cannot add and remove nodes: see [members] in a target file"
    );
    let one = Setting { nodes: 1, ..SETTING };
    assert_eq!(error("partition", &one), "nemesis partition: 1 node cannot be partitioned");
}

#[test]
fn the_registry_and_the_nemeses_agree() {
    for entry in registry::BUILT_IN {
        let package = (entry.build)(&Injection::default(), &SETTING).unwrap();
        assert_eq!(package.is_none(), entry.name == "none");
        if let Some(package) = package {
            let ops = package.nemesis.ops();
            assert_eq!((package.name.as_str(), ops.inject.as_str(), ops.heal.as_str()), {
                (package.nemesis.fault(), entry.ops.0, entry.ops.1)
            });
        }
        for (parameter, _) in entry.parameters {
            Schedule::of_list(&format!("{}:{parameter}", entry.name), &SETTING, registry::BUILT_IN).unwrap();
        }
    }
}

fn file(text: &str) -> Schedule {
    Schedule::of_file("s.toml", text, &SETTING, registry::BUILT_IN)
        .unwrap_or_else(|error| panic!("{error:#}"))
}

/// Asserts the forecast of a schedule file, one line per operation.
#[track_caller]
fn does(text: &str, limit_s: u64, expected: &str) {
    let forecast = file(text).forecast(1, Duration::from_secs(limit_s)).to_string();
    let lines = |text: &str| -> Vec<String> {
        text.lines().map(|line| line.trim().to_owned()).filter(|line| !line.is_empty()).collect()
    };
    assert_eq!(lines(&forecast), lines(expected), "\n{forecast}");
}

#[test]
fn steps_start_and_end_at_their_times() {
    does(
        r#"
        step = [
            { at = "2s", for = "3s", fault = "partition:halves" },
            { at = "4s", for = "1500ms", every = "5s", times = 2, fault = "kill:one" },
        ]
        "#,
        20,
        "
        2.000 s  start-partition halves
        4.000 s  kill one
        5.000 s  stop-partition
        5.500 s  start
        9.000 s  kill one
        10.500 s  start
        20.000 s  heal, and wait until every node answers
        ",
    );
}

#[test]
fn faults_on_the_same_nodes_start_together_and_each_is_healed_at_its_own_time() {
    does(
        r#"
        [[step]]
        at = "1s"
        for = "4s"
        nodes = "primaries"
        faults = ["kill", "packets:loss=20%", "partition"]
        [[step]]
        at = "3s"
        for = "4s"
        fault = "kill:all"
        [[step]]
        at = "8s"
        for = "1s"
        nodes = "majority"
        fault = "partition:reset"
        "#,
        10,
        "
        1.000 s  together on primaries: kill, packets loss=20%, partition
        3.000 s  kill all
        5.000 s  start
        5.000 s  stop-packets
        5.000 s  stop-partition
        7.000 s  start
        8.000 s  start-partition reset@majority
        9.000 s  stop-partition
        10.000 s  heal, and wait until every node answers
        ",
    );
}

#[test]
fn faults_of_a_step_without_nodes_start_at_the_same_moment_too() {
    does(
        r#"
        [[step]]
        at = "1s"
        for = "4s"
        faults = ["kill:one", "partition:halves"]
        "#,
        10,
        "
        1.000 s  together: kill one, partition halves
        5.000 s  start
        5.000 s  stop-partition
        10.000 s  heal, and wait until every node answers
        ",
    );
}

#[test]
fn a_phase_heals_what_it_broke_and_the_next_begins_when_the_nodes_answer() {
    does(
        r#"
        repeat = 2
        [[phase]]
        name = "quiet"
        for = "2s"
        [[phase]]
        name = "storm"
        for = "4s"
        step = [{ at = "1s", fault = "pause:one" }]
        [[phase]]
        name = "calm"
        until = "recovered"
        within = "20s"
        "#,
        30,
        "
        0.000 s  phase quiet, round 1
        2.000 s  phase storm, round 1
        3.000 s  pause one
        6.000 s  resume
        6.000 s  phase calm, round 1
        6.000 s  wait until every node answers, at most 20 s
        ≥   6.001 s  phase quiet, round 2
        ≥   8.001 s  phase storm, round 2
        ≥   9.001 s  pause one
        ≥  12.001 s  resume
        ≥  12.001 s  phase calm, round 2
        ≥  12.001 s  wait until every node answers, at most 20 s
        30.000 s  heal, and wait until every node answers
        ",
    );
}

#[test]
fn a_swarm_is_a_choice_of_the_seed_once_or_phase_by_phase() {
    let text = r#"
        repeat = true
        swarm = ["partition", "kill", "pause", "packets"]
        [[phase]]
        for = "30s"
        swarm = true
        [[phase]]
        for = "30s"
        swarm = ["partition", "kill", "pause", "clock"]
    "#;
    let phases = |seed| -> Vec<String> {
        let forecast = file(text).forecast(seed, Duration::from_secs(600));
        let phases = forecast.acts.iter().filter(|act| act.act == ActKind::Phase);
        phases
            .map(|act| act.value.as_str().unwrap().split_once(", swarm of ").unwrap().1.to_owned())
            .collect()
    };
    let (once, each): (Vec<_>, Vec<_>) = phases(7).into_iter().enumerate().partition(|(at, _)| at % 2 == 0);
    assert!(once.windows(2).all(|pair| pair[0].1 == pair[1].1), "{once:?}");
    assert!(each.windows(2).any(|pair| pair[0].1 != pair[1].1), "{each:?}");
    assert_eq!(phases(7), phases(7));
    // Each fault is enabled in about half of the runs, and at least one always is.
    let with_kill =
        (0..200).filter(|&seed| phases(seed)[0].split("; ").next().unwrap().contains("kill")).count();
    assert!((80..=130).contains(&with_kill), "{with_kill} of 200");
    // A fault that the swarm has not enabled is never injected.
    let text = r#"swarm = ["partition", "kill", "pause", "packets"]"#;
    for seed in 0..20 {
        let forecast = file(text).forecast(seed, Duration::from_secs(200));
        let told = forecast.acts[0].value.as_str().unwrap().to_owned();
        let off = told.split_once("; without ").map_or("", |(_, off)| off);
        assert!(!forecast.acts.iter().any(|act| off.split(", ").any(|off| off == act.f)), "{told}");
        assert!(forecast.acts.iter().any(|act| act.act == ActKind::Inject), "{told}");
    }
}

#[test]
fn a_list_called_swarm_is_a_swarm_of_all_that_suits() {
    let small = Setting { nodes: 1, membership: false, primaries: false, ..SETTING };
    let mut injected: BTreeMap<String, usize> = BTreeMap::new();
    for seed in 0..100 {
        let schedule = Schedule::of_list("swarm", &small, registry::BUILT_IN).unwrap();
        let kinds = schedule.kinds(seed);
        kinds.iter().for_each(|kind| *injected.entry(kind.clone()).or_default() += 1);
        // The faults that the seed leaves out have no nemesis at all.
        let composed = schedule.compose(seed);
        assert_eq!(composed.nemeses.iter().map(|nemesis| nemesis.fault()).collect::<Vec<_>>(), kinds);
    }
    assert!(injected["kill"] > 20 && injected["kill"] < 80, "{injected:?}");
    assert!(!injected.contains_key("partition") && !injected.contains_key("membership"), "{injected:?}");
    let error = Schedule::of_list("swarm,kill", &SETTING, registry::BUILT_IN).err().unwrap().to_string();
    assert!(error.starts_with("swarm cannot be combined in a list"), "{error}");
    // A node sends no packets to itself, so such a run would have no fault at all.
    let error = Schedule::of_list("packets:loss=5%@n1>n1", &SETTING, registry::BUILT_IN).err().unwrap();
    assert!(format!("{error:#}").contains("no packets travel from n1 to n1"), "{error:#}");
    let list = Schedule::of_list("swarm", &SETTING, registry::BUILT_IN).unwrap();
    let with_newer = Schedule::of_list("swarm", &SETTING, registry::BUILT_IN).unwrap();
    assert!((0..20).all(|seed| list.kinds(seed) == with_newer.kinds(seed)), "a swarm has no `dns`");
    assert_eq!(played(list, 3), played(file(r#"swarm = "all""#), 3));
}

/// Regression: on a machine that cannot skew clocks, a swarm failed for every seed that enabled the clock fault.
#[tokio::test]
async fn an_unavailable_fault_is_left_out_of_a_swarm_and_nothing_else_changes() {
    let (cluster, target, _) = crate::testing::cluster(3, true);
    let on = Scene::new(&cluster, target.as_ref());
    let text = r#"swarm = ["partition", "kill", "clock"]"#;
    let injected = |schedule: &Schedule, seed| -> Vec<(String, String)> {
        let acts = schedule.forecast(seed, Duration::from_secs(100)).acts.into_iter();
        let acts = acts.filter(|act| act.act != ActKind::Phase && !act.f.contains("clock"));
        acts.map(|act| (format!("{:.3}", act.at_s), act.f)).collect()
    };
    let mut without = 0;
    for seed in 0..20 {
        let (whole, mut schedule) = (file(text), file(text));
        let left_out = match schedule.probe(seed, &on).await {
            Ok(left_out) => left_out,
            Err(error) => {
                assert!(error.is::<Unavailable>() && whole.kinds(seed) == ["clock"], "{error:#}");
                continue;
            }
        };
        assert_eq!(left_out.is_empty(), !whole.kinds(seed).contains(&"clock".to_owned()), "{left_out:?}");
        assert_eq!(injected(&schedule, seed), injected(&whole, seed));
        assert!(schedule.compose(seed).nemeses.iter().all(|nemesis| nemesis.fault() != "clock"));
        without += left_out.len();
    }
    assert!(without > 5, "{without}");
    // A fault that is requested by name is not skipped.
    for text in ["swarm = [\"kill\", \"clock\"]\nmix = [\"clock\"]", "mix = [\"kill\", \"clock\"]"] {
        let error = file(text).probe(0, &on).await.unwrap_err();
        assert_eq!(
            format!("{error:#}"),
            "the nemesis clock cannot run here: there is no vDSO; use another machine"
        );
    }
}

#[test]
fn some_of_a_steps_faults_are_picked_each_time() {
    let text = r#"step = [{ for = "1s", every = "2s", faults = ["kill", "pause", "clock"], pick = 1 }]"#;
    let forecast = file(text).forecast(1, Duration::from_secs(100));
    let injected: Vec<&str> =
        forecast.acts.iter().filter(|act| act.act == ActKind::Inject).map(|act| act.f.as_str()).collect();
    assert_eq!(injected.len(), 50);
    for f in ["kill", "pause", "start-clock"] {
        assert!(injected.contains(&f), "{f} in {injected:?}");
    }
}

#[test]
fn a_mix_in_a_file_equals_the_same_nemesis_list() {
    let text = r#"mix = ["partition", "kill", "pause:one"]"#;
    assert_eq!(played(file(text), 5), listed("partition,kill,pause:one", 5));
    let twice_as_fast = file(&format!("interval = \"5s\"\n{text}")).forecast(5, Duration::from_secs(1000));
    let normal = file(text).forecast(5, Duration::from_secs(1000));
    let ratio = twice_as_fast.acts.len() as f64 / normal.acts.len() as f64;
    assert!((1.7..2.3).contains(&ratio), "{ratio}");
}

#[test]
fn mistakes_in_a_file_are_reported_with_their_position() {
    for (text, expected) in [
        ("mix = [\"kil\"]", "1:8: there is no nemesis `kil`, did you mean `kill`? There are: kill, "),
        (
            "\n[[step]]\nat = \"1s\"\nfro = \"2s\"\nfault = \"kill\"",
            "4:1: there is no key `fro`, did you mean `for`? There are: at, for, every, times, fault, faults, \
             pick, nodes, when",
        ),
        ("mix = [\"kill\", \"kill:one\"]", "1:16: kill is given twice"),
        // This conflict must be reported when the file is parsed, not when the second fault is injected.
        (
            "[[step]]\nfault = \"clock:hour\"\n[[step]]\nfault = \"clock:hour+machine\"",
            "4:9: clock:hour+machine uses a different mechanism than clock:hour: a run can have only one of them",
        ),
        ("mix = 3", "1:7: mix must be a string or a list of strings"),
        ("mix = [", "1:8: "),
        ("", "1:1: the schedule is empty: it needs a mix, a swarm, a [[step]] or a [[phase]]"),
        ("[[step]]\nat = \"soon\"\nfault = \"kill\"", "2:6: at: a time is written as 500ms, 30s or 1m30s"),
        (
            "[[step]]\nat = \"1s\"",
            "1:1: this step has no fault: fault = \"kill:one\", or faults = [\"kill\", \"clock\"]",
        ),
        (
            "[[step]]\nevery = \"2s\"\nfault = \"kill\"",
            "2:9: a repeated step needs a duration: add for = \"3s\"",
        ),
        (
            "[[step]]\nevery = \"2s\"\nfor = \"2s\"\nfault = \"kill\"",
            "3:7: the step must be shorter than its repeat interval",
        ),
        (
            "[[step]]\nfault = \"kill\"\nnodes = \"minorty\"",
            "3:9: there is no choice of nodes `minorty`, did you mean `minority`? There are: one, minority, majority, \
             minority-third, primaries, followers, all, live, or nodes such as n1+n3",
        ),
        (
            "[[step]]\nfault = \"kill\"\nnodes = \"n9\"",
            "3:9: there is no node n9; the nodes are n1, n2, n3, n4, n5",
        ),
        (
            "[[step]]\nfault = \"partition:halves\"\nnodes = \"one\"",
            "2:9: partition:halves does not accept a choice of nodes",
        ),
        (
            "[[step]]\nfault = \"clock:hour@one\"\nnodes = \"one\"",
            "2:9: clock:hour@one does not accept a choice of nodes",
        ),
        ("[[step]]\nfault = \"kill\"\npick = 2", "3:8: pick 2 of 1 faults"),
        (
            "[[phase]]\nmix = [\"kill\"]\n[[phase]]\nfor = \"1s\"",
            "1:1: how long does this phase last? for = \"10s\", or until = \"recovered\"",
        ),
        (
            "[[phase]]\nuntil = \"healed\"",
            "2:9: unknown end of a phase `healed`: until must be \"recovered\" or \"settled\"",
        ),
        (
            "[[phase]]\nuntil = \"recovered\"\nmix = [\"kill\"]",
            "3:1: mix makes no sense in a phase that only waits until all nodes answer: give it a phase of its own",
        ),
        (
            "repeat = true\n[[phase]]\nuntil = \"recovered\"",
            "1:1: none of the phases that are repeated lasts for any time",
        ),
        (
            "[[phase]]\nfor = \"5s\"\n[[phase.step]]\nat = \"6s\"\nfault = \"kill\"",
            "4:6: the phase is over by then: it lasts 5s",
        ),
        ("mix = [\"kill\"]\n[[phase]]\nfor = \"5s\"", "1:1: there is no key `mix`"),
        (
            "repeat = true\n[[phase]]\nfor = \"1us\"\nmix = [\"kill\"]",
            "3:7: for: a phase lasts 10 ms or more",
        ),
        ("[[phase]]\nswarm = true\nfor = \"5s\"", "1:1: swarm = true needs a top-level swarm list"),
        ("repeat = 0\n[[phase]]\nfor = \"5s\"", "1:10: repeat must be a positive integer"),
    ] {
        let error = Schedule::of_file("s.toml", text, &SETTING, registry::BUILT_IN).err();
        let error = format!("{:#}", error.unwrap_or_else(|| panic!("no error: {text}")));
        assert!(error.starts_with(&format!("s.toml:{expected}")), "{text}\n{error}");
    }
}

#[test]
fn a_schedule_says_whether_it_needs_the_leader() {
    let needs = |text: &str| {
        let schedule = Schedule::of_file("test", text, &SETTING, registry::BUILT_IN).unwrap();
        (schedule.aims_at_primaries(), schedule.follows_leader())
    };
    assert_eq!(needs("# primaries\nmix = ['leader', 'kill:one']"), (false, false));
    for fault in ["kill:primaries", "partition:primaries+reset", "packets:loss@n1<>primaries"] {
        assert_eq!(needs(&format!("mix = ['{fault}']")), (true, false), "{fault}");
    }
    assert_eq!(needs("[[step]]\nat = '1s'\nfaults = ['kill', 'clock']\nnodes = 'primaries'"), (true, false));
    assert_eq!(needs("[[step]]\nwhen = 'leader'\nfault = 'kill@event'"), (false, true));
    assert_eq!(needs("[[phase]]\nleader = 'n1'\nmix = ['kill:n1']"), (false, true));
}
