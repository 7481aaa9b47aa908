//! Tests that schedules are loaded from files, previewed, followed and replayed.

use serde_json::Value;
use squall_checkers::{FaultEvent, Phase, Process, Type};

use super::squall::{Folder, RunDir, SQUALL, Said, ended};

/// Two faults on the same nodes, a wait for recovery, and a mixture.
const STORM: &str = r#"
[[phase]]
name = "quiet"
for = "500ms"

[[phase]]
name = "storm"
for = "2s"
[[phase.step]]
at = "200ms"
for = "800ms"
nodes = "one"
faults = ["pause", "packets:delay=20ms"]

[[phase]]
name = "calm"
until = "recovered"
within = "20s"

[[phase]]
name = "cuts"
mix = ["partition"]
interval = "300ms"
"#;

/// The nemesis's invocations, in order: seconds, operation, value.
fn acts(run: &RunDir) -> Vec<(f64, String, Value)> {
    let history = run.history();
    let begun = history
        .iter()
        .filter(|op| op.process() == Process::Nemesis && (op.kind() == Type::Invoke || op.f() == "log"));
    begun.map(|op| (op.time_ns() as f64 / 1e9, op.f().to_owned(), op.value())).collect()
}

#[test]
fn a_file_decides_which_fault_comes_when_and_recovery_is_measured() {
    let folder = Folder::new();
    folder.write("storm.toml", STORM);
    let args = "test --nodes 3 --time-limit 5s --op-timeout 1s --schedule storm.toml --seed 7";
    let planned = folder.squall(&format!("{args} --dry-run --json")).code(0).json();
    assert!(folder.runs().is_empty(), "a dry run leaves nothing");
    // On a busy machine faults start late, so the last planned ones may fall after the time limit.
    let planned = planned["schedule"]["acts"].as_array().unwrap();
    let in_time = planned.iter().filter(|planned| planned["at_s"].as_f64().unwrap() < 3.5);
    let cuts = in_time.clone().filter(|planned| planned["f"] == "start-partition").count();
    let went_further =
        |_: &Said| intents(&folder.run()).iter().filter(|it| it.fault == "partition").count() > cuts;
    let said = folder.squall_until(args, went_further).code(0);
    assert!(said.stderr.contains("schedule") && said.stderr.contains("phase storm"), "{said:#?}");

    let run = folder.run();
    let done = acts(&run);
    for ((at_s, f, value), planned) in done.iter().zip(in_time) {
        assert_eq!((f.as_str(), value), (planned["f"].as_str().unwrap(), &planned["value"]), "{done:?}");
        let late_s = at_s - planned["at_s"].as_f64().unwrap();
        assert!(late_s > -0.001, "{f} {late_s} s late");
        println!("{f:<16} {value:<60} {:>6.1} ms late", late_s * 1e3);
    }

    let intents: Vec<FaultEvent> = intents(&run);
    let [pause, packets] =
        ["pause", "packets"].map(|kind| intents.iter().find(|it| it.fault == kind).unwrap());
    assert!(packets.what.ends_with(&format!("around {}", pause.what)), "{} {}", pause.what, packets.what);
    assert!(run.open_faults().is_empty());
    // The history records two recoveries: the schedule's own wait, and the one after the last healing.
    let history = run.history();
    let recoveries: Vec<Value> = history
        .iter()
        .filter(|op| op.f() == "recover" && op.kind() == Type::Info)
        .map(|op| op.value())
        .collect();
    assert_eq!(recoveries.len(), 2);
    assert!(recoveries.iter().all(|it| it["nodes"].as_object().unwrap().len() == 3), "{recoveries:?}");
    assert!(run.verdict()["totals"]["recovery_ns"].as_u64().is_some());
    assert!(said.stdout.contains("recovered in "), "{said:#?}");
    assert!(run.text("report.html").contains("recovered in "));
    let checked = folder.squall("check latest --json").code(0).json();
    assert_eq!(checked["recovery"], recoveries[1], "it is read off the history");
    assert_eq!(run.config()["schedule"].as_str(), Some(STORM), "the file goes with the run");
    assert!(said.line("again").contains("--schedule storm.toml"));
}

fn intents(run: &RunDir) -> Vec<FaultEvent> {
    run.faults().into_iter().filter(|event| event.phase == Phase::Intent).collect()
}

#[test]
fn a_replay_injects_exactly_what_the_journal_says() {
    let folder = Folder::new();
    let faults = "-n partition:primaries,kill,pause,packets,clock --interval 500ms --op-timeout 1s";
    let early = |run: &RunDir| {
        let half_ns = run.config()["time_limit_s"].as_float().unwrap() * 0.5e9;
        intents(run).iter().filter(|event| event.time_ns < half_ns as u64).count()
    };
    let args = format!("test -w set --nodes 3 --time-limit 5s --rate 200 {faults} --seed 77");
    folder.squall_until(&args, |_| early(&folder.run()) >= 4).code(0);
    let original = folder.run();
    let said = folder.squall_once("test --replay latest --rate 100").code(0);
    let again = said.line("again");
    assert!(
        again.contains(&format!("--replay {}", original.id())) && again.contains("--seed 00000077"),
        "{again}"
    );

    let runs = folder.runs();
    let replay = runs.iter().find(|run| run.id() != original.id()).expect("a second run");
    let (config, first) = (replay.config(), original.config());
    for key in ["seed", "target", "workload", "nodes", "concurrency", "time_limit_s", "target_options"] {
        assert_eq!(config.get(key), first.get(key), "{key}");
    }
    assert_eq!(config["rate_hz"].as_float(), Some(100.0), "a flag beside it beats the run's");

    let (one, two) = (intents(&original), intents(replay));
    assert!(one.len() >= 4 && two.len() == one.len(), "{} {}", one.len(), two.len());
    let mut late_ms: Vec<f64> = Vec::new();
    for (one, two) in one.iter().zip(&two) {
        let what = |event: &FaultEvent| {
            (event.fault.clone(), event.what.clone(), event.nodes.clone(), event.args.clone())
        };
        assert_eq!(what(one), what(two));
        late_ms.push((two.time_ns as f64 - one.time_ns as f64) / 1e6);
    }
    println!(
        "{} faults again, at most {:.1} ms late",
        late_ms.len(),
        late_ms.iter().copied().fold(0.0, f64::max)
    );
    assert!(late_ms.iter().all(|late| *late > -5.0), "{late_ms:?}");
    assert!(replay.open_faults().is_empty());
}

/// Regression: a replay healed the fault at the time when the violation had ended the run, and left out all later
/// faults.
#[test]
fn the_replay_of_a_run_that_ended_at_its_violation_plays_the_whole_schedule() {
    let folder = Folder::new();
    let steps = r#"step = [{ at = "300ms", for = "1m", fault = "partition:one" },
        { at = "2m", for = "5s", faults = ["kill", "pause"], nodes = "n2" }]"#;
    folder.write("long.toml", steps);
    let run = "test --bug stale-read --nodes 3 --sticky --schedule long.toml --time-limit 3m";
    folder.squall_once(run).code(1);
    let acts = folder.squall_once("test --replay latest --dry-run --json").code(0).json();
    let acts = acts["schedule"]["acts"].as_array().unwrap_or_else(|| panic!("{acts:#}"));
    let at_s = |f: &str| acts.iter().find(|act| act["f"] == f).and_then(|act| act["at_s"].as_f64());
    assert!(at_s("stop-partition") > Some(60.0) && at_s("together") >= Some(120.0), "{acts:#?}");
}

/// Kills the leader, and pauses its successor as soon as that is elected.
const SUCCESSION: &str = r#"
[[step]]
at = "1s"
for = "4s"
fault = "kill:primaries"

[[step]]
when = "leader"
for = "300ms"
fault = "pause@event"

[[step]]
when = "log:became leader of term"
fault = "packets:delay=2ms@event"

[[step]]
when = "log:no node says this"
fault = "kill:one"
"#;

#[test]
fn a_fault_is_injected_right_after_another_node_was_elected() {
    let folder = Folder::new();
    folder.write("succession.toml", SUCCESSION);
    // On a busy machine an election may come before the kill, or only after it.
    let is_in_order = |_: &Said| {
        let begun = intents(&folder.run());
        let at_ns = |kind: &str| begun.iter().find(|it| it.fault == kind).map(|it| it.time_ns);
        let (Some(kill), Some(pause), Some(_)) = (at_ns("kill"), at_ns("pause"), at_ns("packets")) else {
            return false;
        };
        (kill + 100_000_000..kill + 3_500_000_000).contains(&pause)
    };
    let args = "test --nodes 3 --time-limit 6s --op-timeout 1s --schedule succession.toml";
    let said = folder.squall_until(args, is_in_order).code(2);
    let run = folder.run();
    let injected = intents(&run);
    let of = |kind: &str| injected.iter().find(|it| it.fault == kind).unwrap_or_else(|| panic!("{said:#?}"));
    let (kill, pause, packets) = (of("kill"), of("pause"), of("packets"));
    let [elected] = &pause.nodes[..] else { panic!("{pause:?}") };
    assert!(!kill.nodes.contains(elected), "{kill:?} {pause:?}");
    assert_eq!(pause.what, format!("{elected} (after {elected} became leader)"));
    assert!(run.text(&format!("nodes/{elected}/refkv.log")).contains("became leader of term"));
    assert!(packets.what.contains("(after n") && packets.what.contains(" logged: refkv n"), "{packets:?}");
    let waited_s = (pause.time_ns - kill.time_ns) as f64 / 1e9;
    println!("{elected} was paused {waited_s:.3} s after the leader was killed");
    assert!((0.1..4.0).contains(&waited_s), "{waited_s}");
    assert!(run.text("report.html").contains("became leader"));
    let vain = "the event `log:no node says this` never occurred: kill:one was not injected";
    assert!(said.stdout.contains(vain), "{said:#?}");

    // A replay injects the same faults without waiting for their triggering events.
    folder
        .squall_until("test --replay latest", |_| intents(&folder.latest()).len() >= injected.len())
        .code(0);
    let replay = folder.runs().into_iter().find(|other| other.id() != run.id()).expect("a second run");
    let what = |run: &RunDir| -> Vec<(String, String)> {
        intents(run).into_iter().map(|event| (event.fault, event.what)).collect()
    };
    assert_eq!(what(&replay), what(&run));
}

#[test]
fn a_dry_run_prints_the_same_for_the_same_seed_and_runs_nothing() {
    let folder = Folder::new();
    let dry = |seed: &str| {
        folder.squall(&format!("test -n swarm --dry-run --time-limit 1m --seed {seed}")).code(0).stdout
    };
    let one = dry("1");
    assert!(one.starts_with("seed     00000001\n") && one.lines().count() > 5, "{one}");
    assert!(one.trim_end().ends_with("heal, and wait until every node answers"), "{one}");
    assert_eq!(one, dry("1"));
    assert!((2..8).any(|seed| dry(&seed.to_string()) != one));
    assert!(!folder.results().exists());
}

#[test]
fn every_example_of_the_page_is_a_schedule() {
    let page = concat!(
        include_str!("../../docs/guide/SCHEDULES.md"),
        include_str!("../../docs/guide/CRASH-POINTS.md"),
        include_str!("../../docs/guide/CALLS.md")
    );
    let examples: Vec<&str> =
        page.split("```toml\n").skip(1).map(|rest| rest.split("```").next().unwrap()).collect();
    assert!(examples.len() >= 5, "{}", examples.len());
    for example in examples {
        let folder = Folder::new();
        folder.write("s.toml", example);
        for seed in 1..4 {
            let dry = format!("test --schedule s.toml --dry-run --json --time-limit 2m --seed {seed}");
            let acts = folder.squall(&dry).code(0).json()["schedule"]["acts"].as_array().unwrap().clone();
            assert!(acts.iter().any(|act| act["act"] == "inject"), "{example}");
        }
    }
}

#[test]
fn mistakes_are_reported_with_their_position_and_never_start_a_run() {
    let folder = Folder::new();
    folder.write("bad.toml", "[[phase]]\nfor = \"5s\"\nmix = [\"kill\",\n  \"partiton\"]\n");
    for (args, says) in [
        ("--schedule bad.toml", "bad.toml:4:3: there is no nemesis `partiton`, did you mean `partition`?"),
        ("--schedule none.toml", "cannot read the schedule none.toml"),
        ("--schedule storm.toml -n kill", "cannot be used with"),
        ("--replay latest", "--replay latest: "),
        ("--replay /", "--replay /: / is not a run"),
        ("--replay latest -n kill", "cannot be used with"),
    ] {
        let said = folder.squall(&format!("test {args}")).code(254);
        assert!(said.stderr.contains(says), "{said:#?}");
    }
    assert!(folder.runs().is_empty());
}

#[test]
fn a_defaults_file_may_name_a_schedule_and_a_nemesis_list_overrides_it() {
    let folder = Folder::new();
    folder.write("storm.toml", STORM);
    folder.write("squall.toml", "[test]\nschedule = \"storm.toml\"\n");
    let dry = |args: &str| folder.squall(&format!("test --dry-run {args}")).code(0).stdout;
    assert!(dry("").contains("phase storm"));
    let with = |name: &str, value: &str, args: &str| {
        let mut command = folder.command(SQUALL);
        command.args(["test", "--dry-run"]).args(args.split_whitespace()).env(name, value);
        ended(&mut command).code(0).stdout
    };
    assert!(with("SQUALL_NEMESIS", "pause", "").contains(" pause "), "the environment beats the file");
    assert!(
        with("SQUALL_SCHEDULE", "storm.toml", "-n pause").contains(" pause "),
        "a flag beats the environment"
    );
    assert!(with("SQUALL_NEMESIS", "pause", "--schedule storm.toml").contains("phase storm"));
    let listed = dry("-n kill");
    assert!(listed.contains(" kill ") && !listed.contains("phase storm"), "{listed}");
}

#[test]
fn a_fault_on_the_leader_alias_hits_the_leader() {
    let folder = Folder::new();
    // Keep n1 from being the leader before the phase in which the name `n1` refers to whichever node leads.
    let schedule = r#"
        [[phase]]
        for = "1s"
        step = [{ fault = "kill:n1" }]
        [[phase]]
        leader = "n1"
        step = [{ fault = "pause:n1", for = "100ms" }]
    "#;
    folder.write("s.toml", schedule);
    folder.squall_with_faults("test --schedule s.toml --nodes 3 --time-limit 4s", &["pause"]).code(0);
    let run = squall_results::Run::at(folder.run().path("")).load().unwrap();
    let found =
        run.history.iter().find(|op| op.f() == "find-leader" && op.kind() == Type::Info).unwrap().value();
    let paused = run.faults.iter().find(|event| event.fault == "pause").unwrap();
    assert_eq!(paused.nodes, [found.as_str().unwrap_or("n1")]);
}
