//! Tests of the runs that a hunt generates, without executing them.

mod regions;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rand::SeedableRng as _;
use rand_chacha::ChaCha8Rng;
use squall_nemeses::{Effects, FaultSpec, Repeat, ScheduleSpec, Setting, StepSpec};
use squall_results::Store;

use super::*;
use crate::Squall;
use crate::exit::Exit;
use crate::hunt::space::Support;
use crate::hunt::space::cards::Cards;
use crate::hunt::strategies::Observed;
use crate::run::plan;
use crate::runner::{ChildRun, RunError};
use crate::spec::Faults;

/// The number of options with which a hunt shortens the time-outs of the reference KV.
const QUICK_OPTIONS: usize = 3;

/// A drawn run with the faults that its schedule names.
struct Planned {
    spec: TestSpec,
    faults: Vec<FaultSpec>,
    schedule: String,
    parsed: ScheduleSpec,
}

/// Generates `count` runs for shard `index` of five, and asserts that each can be planned.
fn runs(flags: &str, given: &[&str], without: &[&str], index: usize, count: usize) -> Vec<Planned> {
    runs_after(|_| {}, flags, given, without, index, count)
}

/// Like `runs`, but first calls `learn` on the space to simulate the results of earlier runs.
fn runs_after(
    learn: fn(&mut Space<'_>),
    flags: &str,
    given: &[&str],
    without: &[&str],
    index: usize,
    count: usize,
) -> Vec<Planned> {
    let (squall, folder) = (Squall::new(), tempfile::tempdir().unwrap());
    let store = Store::open(folder.path());
    let owned = |names: &[&str]| names.iter().map(ToString::to_string).collect::<Vec<_>>();
    let base = TestSpec::from_flags(flags.split_whitespace()).unwrap();
    let mut space = Space::new(&squall, &store, base, owned(given), &owned(without)).unwrap();
    space.shard(index, 5);
    learn(&mut space);
    if space.single_node == Support::Untried {
        space.single_node = Support::Works;
    }
    let rng = &mut ChaCha8Rng::seed_from_u64(1);
    let mut planner = Planner::new(space, &[]).unwrap();
    let mut draw = |_| {
        let (_, spec) = planner.draw(rng).unwrap().unwrap();
        planner.active.clear();
        let planned = plan(&squall, &spec, &store, spec.seed.unwrap());
        let text = planned.unwrap_or_else(|error| panic!("{error:#}: {spec:?}")).config.schedule;
        let parsed = ScheduleSpec::parse("drawn", &text).unwrap();
        assert_eq!(parsed.to_string(), text);
        Planned { faults: parsed.faults().cloned().collect(), parsed, spec, schedule: text }
    };
    (0..count).map(&mut draw).collect()
}

/// Simulates the first runs of a system with a failover of one second.
fn calibrate(space: &mut Space<'_>) {
    space.awaits_speed = false;
    space.calibration.add_failover(Duration::from_secs(1));
}

fn kinds(runs: &[Planned]) -> BTreeSet<&str> {
    runs.iter().flat_map(|run| &run.faults).map(FaultSpec::kind).collect()
}

#[test]
fn a_hunt_with_versions_upgrades_in_most_runs_and_uses_every_procedure() {
    let runs = runs_after(calibrate, "-t etcd --versions a,b", &["target"], &[], 0, 100);
    let has =
        |run: &Planned, fault: &str| run.faults.iter().any(|other| other.to_string().starts_with(fault));
    assert!(runs.iter().filter(|run| has(run, "upgrade")).count() > 50);
    for fault in
        "upgrade:rolling upgrade:at-once upgrade:half upgrade:back restore replace leader flags".split(' ')
    {
        assert!(runs.iter().any(|run| has(run, fault)), "{fault}");
    }
    assert!(runs.iter().any(|run| has(run, "upgrade:next") && run.schedule.contains("points = true")));
}

#[test]
fn some_runs_are_aged_once_large_values_have_worked() {
    let runs = runs_after(|space| space.large_values = Support::Works, "", &[], &[], 0, 200);
    let aged = Vec::from_iter(runs.iter().filter(|run| run.spec.value_size > 0));
    assert!((5..40).contains(&aged.len()), "{} of 200", aged.len());
    for run in &aged {
        let bytes_per_second = run.spec.rate.unwrap() * run.spec.value_size as f64;
        assert!((1.0..9e6).contains(&bytes_per_second) && !run.faults.is_empty(), "{:?}", run.spec);
    }
    let waits =
        |run: &&&Planned| run.parsed.phases.first().is_some_and(|it| it.injections == Default::default());
    assert!(aged.iter().filter(waits).count() > aged.len() / 2);
}

/// Regression: `replace`, `memory` and `cpu` were never chosen, and only 3 runs in 1,000 set a clock back.
#[test]
fn two_hundred_runs_have_every_kind_of_fault_and_of_run() {
    let runs = runs("", &[], &[], 0, 200);
    let dealt = |name: &&str| {
        !["none", "regions", "maintenance", "custom", "dns", "call", "upgrade", "restore"].contains(name)
    };
    let all: BTreeSet<&str> =
        squall_nemeses::registry::BUILT_IN.iter().map(|entry| entry.name).filter(dealt).collect();
    assert_eq!(kinds(&runs), all);
    assert!(runs.iter().any(|run| run.spec.environment.node_count() == 1 && !run.faults.is_empty()));
    assert!(
        runs.iter().any(|run| run.spec.rate == Some(0.0) && run.spec.faults == Faults::List("none".into()))
    );
    assert!(runs.iter().any(|run| run.spec.options.len() > QUICK_OPTIONS + 1), "options are combined");
    let general = |run: &&Planned| {
        ["register", "set", "set-reads", "append"].contains(&run.spec.workload.as_deref().unwrap())
    };
    assert!((170..200).contains(&runs.iter().filter(general).count()));
    let impatient = runs.iter().filter(|run| run.spec.op_timeout < Duration::from_millis(200));
    assert!(impatient.clone().count() > 0 && impatient.clone().all(|run| general(&run)));
}

#[test]
fn damage_is_followed_by_a_crash_of_the_same_nodes() {
    let runs = runs("--nodes 3", &["nodes"], &[], 0, 150);
    let planted = runs.iter().filter(|run| matches!(run.spec.faults, Faults::File(_)));
    let mut seen = 0;
    for run in planted {
        let damages = run.faults.iter().filter(|fault| ["files", "disk"].contains(&fault.kind()));
        for fault in damages.filter(|fault| !fault.settings().contains("slow")) {
            let hit = [fault.nodes().unwrap(), "all".into()].map(Some);
            let mut crashes = run.faults.iter().filter(|other| ["kill", "power"].contains(&other.kind()));
            assert!(crashes.any(|crash| hit.contains(&crash.nodes())), "{}", run.schedule);
            seen += 1;
        }
    }
    assert!(seen >= 3, "{seen}");
}

/// Regression: a slow system got 20 runs, none with `partition:reset`, and a full disk came in 1 of 94 runs.
#[test]
fn twenty_runs_of_a_system_that_starts_slowly_have_the_most_fruitful_settings() {
    let calibrate = |space: &mut Space<'_>| {
        space.awaits_speed = false;
        space.calibration.start_up = Some(Duration::from_secs(15));
        space.calibration.add_failover(Duration::from_secs(2));
    };
    for shard in 0..3 {
        let runs = runs_after(calibrate, "-t etcd", &["target"], &[], shard, 20);
        let faults: Vec<_> = runs.iter().flat_map(|run| &run.faults).collect();
        for setting in ["partition:reset", "disk:full", "power:torn"] {
            assert!(
                faults.iter().any(|fault| fault.to_string().starts_with(setting)),
                "{setting}: {faults:?}"
            );
        }
    }
}

#[test]
fn the_setting_of_a_round_that_was_not_reached_is_untried_and_comes_again() {
    let (squall, folder) = (Squall::new(), tempfile::tempdir().unwrap());
    let store = Store::open(folder.path());
    let space = Space::new(&squall, &store, TestSpec::new("refkv"), Vec::new(), &[]).unwrap();
    let mut planner = Planner::new(space, &[]).unwrap();
    let rng = &mut ChaCha8Rng::seed_from_u64(1);
    planner.draw(rng).unwrap();
    let mut next =
        |planner: &mut Planner<'_>| planner.space.cards[&3].card("disk", &mut planner.dealer, rng).unwrap();
    let (_, mut drawn) = planner.active.drain().next().unwrap();
    drawn.outline.cards = vec![next(&mut planner), next(&mut planner), next(&mut planner)];
    planner.count_faults(&Default::default(), &drawn);
    let tried = |setting| planner.space.coverage.get(Coverage::SETTINGS, setting).tried;
    assert_eq!(["disk:full", "disk:eio-fsync", "disk:eio-write=1%"].map(tried), [1, 1, 0]);
    let again: Vec<_> = (0..7).filter_map(|_| next(&mut planner).setting()).collect();
    assert!(again.contains(&"disk:eio-write=1%".to_owned()) && !again.contains(&"disk:full".to_owned()));
}

#[test]
fn no_run_has_two_kinds_of_fault_that_may_destroy_a_replica() {
    let runs = runs("", &[], &[], 0, 200);
    for run in runs.iter().filter(|run| matches!(run.spec.faults, Faults::File(_))) {
        let kinds = run.faults.iter().filter(|fault| !fault.settings().contains("slow")).map(FaultSpec::kind);
        let losing = kinds.filter(|kind| ["files", "disk", "replace", "membership"].contains(kind));
        assert!(losing.collect::<BTreeSet<_>>().len() <= 1, "{}", run.schedule);
    }
}

#[test]
fn dense_runs_overlap_their_faults_return_to_a_node_and_never_wait() {
    let runs = runs("", &[], &[], 0, 150);
    let dense =
        runs.iter().filter(|run| run.parsed.phases.len() == 1 && run.parsed.repeat == Repeat::Forever);
    let dense = Vec::from_iter(dense.map(|run| &run.parsed.phases[0].injections.steps));
    assert!(dense.len() > 20, "{}", dense.len());
    let overlaps = |steps: &[StepSpec], kind: &str| {
        let timed = steps.iter().filter(|step| step.when.is_none() && step.faults[0].kind() == kind);
        timed
            .clone()
            .any(|one| timed.clone().any(|other| one.at < other.at && other.at < one.at + one.lasts.unwrap()))
    };
    for kind in ["partition", "kill", "power"] {
        assert!(dense.iter().any(|steps| overlaps(steps, kind)), "{kind}");
    }
    let steps = dense.iter().copied().flatten();
    assert!(steps.clone().any(|step| step.when.is_some() && !step.delay.is_zero()));
    let lengths = BTreeSet::from_iter(steps.filter_map(|step| step.lasts));
    assert!(*lengths.last().unwrap() > 100 * *lengths.first().unwrap());
    let subsets =
        dense.iter().map(|steps| BTreeSet::from_iter(steps.iter().map(|step| step.faults[0].kind())));
    assert!(BTreeSet::from_iter(subsets).len() > 15);
}

#[test]
fn some_runs_have_nothing_but_damaged_files_and_restarts() {
    let runs = runs("", &[], &[], 0, 120);
    let is_damage = |run: &&Planned| {
        let kinds = kinds(std::slice::from_ref(run));
        kinds.contains("files") && kinds.is_subset(&["files", "kill", "power", "disk", "packets"].into())
    };
    assert!(runs.iter().filter(is_damage).count() >= 3);
}

#[test]
fn the_files_of_a_leader_are_damaged_in_only_one_round() {
    let runs = runs("", &[], &[], 0, 120);
    let of_leader: Vec<_> = runs.iter().filter(|run| run.schedule.contains("while it leads")).collect();
    assert!(of_leader.len() >= 2 && of_leader.iter().all(|run| !run.schedule.contains("repeat")));
}

#[test]
fn faults_that_are_left_out_are_in_no_run() {
    let runs = runs("", &[], &["kill", "partition", "set"], 0, 60);
    assert!(runs.iter().all(|run| !run.spec.workload.as_ref().unwrap().starts_with("set")));
    let kinds = kinds(&runs);
    assert!(kinds.contains("pause"));
    assert!(["kill", "power", "restart", "partition"].iter().all(|kind| !kinds.contains(kind)), "{kinds:?}");
}

/// Regression: schedules aimed faults at the leader, although this target cannot report its leader.
#[test]
fn a_target_without_a_leader_probe_gets_only_runs_that_it_supports() {
    let runs = runs("-o design=quorum", &["option"], &[], 0, 40);
    assert!(runs.iter().any(|run| matches!(run.spec.faults, Faults::File(_)) && run.faults.len() > 1));
}

#[test]
fn shards_have_no_run_in_common() {
    let [first, second] = [0, 1].map(|index| runs("", &[], &[], index, 30));
    assert!(first.iter().all(|one| second.iter().all(|other| one.spec.seed != other.spec.seed)));
    assert!(first.iter().zip(&second).any(|(one, other)| one.faults != other.faults));
}

#[test]
fn an_option_that_is_given_stops_only_its_own_variations() {
    let varies = |flags| {
        runs(flags, &["option"], &[], 0, 12)
            .iter()
            .any(|run| run.spec.options[1..].concat().contains("flag=--snapshot"))
    };
    assert!(varies("-o design=raft") && !varies("-o flag=--snapshot-every=7"));
}

#[test]
fn runs_are_long_enough_for_an_interval_that_is_given() {
    let runs = runs("--interval 10s -n kill", &["interval", "nemesis"], &[], 0, 10);
    assert!(runs.iter().all(|run| (50..=70).contains(&run.spec.time_limit.as_secs())));
}

#[test]
fn the_first_runs_on_a_quick_system_play_every_pattern() {
    let runs = runs("", &[], &[], 0, 16);
    let names = runs.iter().flat_map(|run| &run.parsed.phases).filter_map(|phase| phase.name.as_deref());
    let names: BTreeSet<&str> = names.collect();
    let (squall, setting) = (Squall::new(), Setting::of(None, 5, Duration::from_secs(1)));
    for theme in squall_nemeses::Theme::patterns() {
        let round = theme.round(1, &setting, &squall.nemeses, &["a line"]).unwrap();
        assert!(names.contains(round.name.as_deref().unwrap()), "{round:?}");
    }
}

/// Regression: a hunt of 5 minutes missed that etcd's watches lose events in a compaction.
#[test]
fn the_first_runs_on_a_cluster_have_maintenance_under_every_op_set() {
    let runs = runs_after(calibrate, "-t etcd", &["target"], &[], 0, 10);
    let maintained = runs.iter().filter(|run| run.faults == ["maintenance".into()]);
    let workloads = BTreeSet::from_iter(maintained.filter_map(|run| run.spec.workload.as_deref()));
    assert!(workloads.is_superset(&["append", "register", "set", "watch"].into()), "{workloads:?}");
}

/// Regression: in 24 runs of ZooKeeper, both turns of the crash points only discovered points.
#[test]
fn the_first_runs_on_a_cluster_arm_the_points_of_a_single_node_unless_they_are_too_many() {
    let (squall, folder) = (Squall::new(), tempfile::tempdir().unwrap());
    let store = Store::open(folder.path());
    let armed_of = |count: usize| {
        let mut points = Vec::from_iter((0..count).map(|nth| {
            let mut point = squall_results::CrashPoint::default();
            (point.call, point.file, point.while_running) = ("fsync".into(), format!("file{nth}.log"), 1);
            point.key = format!("fsync:{}", point.file);
            point
        }));
        let mut space = Space::new(&squall, &store, TestSpec::new("zookeeper"), Vec::new(), &[]).unwrap();
        calibrate(&mut space);
        space.single_node = Support::Works;
        let (mut planner, rng) = (Planner::new(space, &[]).unwrap(), &mut ChaCha8Rng::seed_from_u64(1));
        let mut schedules = String::new();
        for _ in 0..12 {
            let (strategy, spec) = planner.draw(rng).unwrap().unwrap();
            let drawn = &planner.active.remove(&spec.seed.unwrap()).unwrap();
            planner.space.coverage.add(Coverage::RUNS, strategy, true);
            if strategy == "crash points" {
                schedules += &std::fs::read_to_string(drawn.schedule.as_ref().unwrap()).unwrap();
                points.iter_mut().for_each(|point| point.hits = schedules.contains(&point.key).into());
                let folder = &squall_results::Run::at(folder.path());
                let run =
                    Observed { folder, drawn, is_invalid: false, causes: &[], journal: &[], points: &points };
                let its = planner.strategies.iter_mut().find(|it| it.name() == strategy).unwrap();
                its.learn(&run, &mut planner.space);
            }
        }
        points.iter().filter(|point| point.hits > 0).count()
    };
    assert_eq!(armed_of(15), 15);
    assert!((18..=36).contains(&armed_of(100)));
}

#[test]
fn only_a_new_anomaly_earns_extra_turns_which_come_one_at_a_time() {
    let (squall, folder) = (Squall::new(), tempfile::tempdir().unwrap());
    let store = Store::open(folder.path());
    let mut space = Space::new(&squall, &store, TestSpec::new("refkv"), Vec::new(), &[]).unwrap();
    calibrate(&mut space);
    space.single_node = Support::Works;
    let (mut planner, rng) = (Planner::new(space, &[]).unwrap(), &mut ChaCha8Rng::seed_from_u64(1));
    // The first pass through the scenarios comes before extra turns.
    while planner.draw(rng).unwrap().unwrap().0 != "damaged files" {}
    planner.active.clear();
    let mut damage_of_eight = |anomaly: &str, do_runs_end: bool| {
        let mut cause = squall_results::hunt::Cause::default();
        cause.signature.anomaly = anomaly.to_owned();
        planner.extra_turns.learn("damaged files", &[cause]);
        let is_damage = |_: &usize| {
            let (strategy, _) = planner.draw(rng).unwrap().unwrap();
            planner.active.retain(|_, _| !do_runs_end);
            strategy == "damaged files"
        };
        (0..8).filter(is_damage).count()
    };
    assert_eq!(damage_of_eight("crash", true), 8);
    assert!(damage_of_eight("crash", true) <= 2);
    assert!((1..=3).contains(&damage_of_eight("lost-write", false)));
}

#[test]
fn time_outs_are_shortened_only_where_the_hunt_times_the_faults_on_few_nodes() {
    let is_quick = |flags, given: &[&str]| {
        let run = &runs(flags, given, &[], 0, 1)[0].spec;
        let is_quick = run.options.iter().any(|option| option.contains("--heartbeat-ms=25"));
        assert_eq!(is_quick, run.interval < Duration::from_millis(700), "{run:?}");
        is_quick
    };
    assert!(is_quick("", &[]) && is_quick("-n swarm", &["nemesis"]));
    assert!(!is_quick("-n kill", &["nemesis"]) && !is_quick("--interval 2s", &["interval"]));
    assert!(
        !is_quick("--nodes 25", &["nodes"]) && !is_quick("-o flag=--election-timeout-ms=900", &["option"])
    );
}

#[test]
fn an_ordinary_hunt_pauses_the_commits_of_a_single_server_unless_flags_forbid_it() {
    let pauses = |flags, given| {
        runs_after(calibrate, flags, given, &[], 0, 20)
            .iter()
            .any(|run| run.spec.deterministic && run.spec.has_pauses())
    };
    assert!(pauses("--nodes 1", &["nodes"][..]));
    assert!(!pauses("--nodes 3", &["nodes"]));
    assert!(!pauses("--nodes 1 --rate 5", &["nodes", "rate"]));
    assert!(!pauses("--nodes 1 -w set", &["nodes", "workload"]));
}

#[test]
fn a_deterministic_hunt_draws_only_faults_that_it_can_simulate() {
    let runs = runs_after(calibrate, "--deterministic", &["deterministic"], &[], 0, 120);
    assert!(
        runs.iter().all(|run| run.spec.rate > Some(0.0)),
        "full load would keep virtual time from advancing"
    );
    assert!(runs.iter().any(|run| run.spec.has_pauses()));
    assert!(runs.iter().all(|run| run.spec.deterministic));
    assert!(
        kinds(&runs).contains("power") && ["cpu", "memory"].iter().all(|kind| !kinds(&runs).contains(kind))
    );
}

#[test]
fn a_target_with_maintenance_operations_gets_runs_with_nothing_else() {
    let runs = runs_after(calibrate, "-t etcd", &["target"], &[], 0, 120);
    assert!(runs.iter().any(|run| kinds(std::slice::from_ref(run)) == ["maintenance"].into()));
}

#[test]
fn only_a_stack_gets_faults_on_names_and_on_the_links_of_clients() {
    let settings = |is_stack| {
        let mut coverage = Coverage::default();
        Cards::new(3, is_stack, &Squall::new().nemeses, &|_| true).expect(&mut coverage);
        let settings = coverage.groups().filter(|(group, _)| *group == Coverage::SETTINGS);
        settings.flat_map(|(_, items)| items.keys().cloned()).collect::<BTreeSet<_>>()
    };
    assert_eq!(
        settings(true).difference(&settings(false)).cloned().collect::<Vec<_>>().join(" "),
        "dns:nxdomain dns:stale dns:timeout packets:delay=200ms+clients packets:loss+clients partition:clients+reset \
         partition:to-clients"
    );
}

#[test]
fn a_hunt_stops_drawing_only_the_faults_that_were_refused_in_a_run() {
    let (squall, folder) = (Squall::new(), tempfile::tempdir().unwrap());
    let store = Store::open(folder.path());
    let space = Space::new(&squall, &store, TestSpec::new("refkv"), Vec::new(), &[]).unwrap();
    let mut planner = Planner::new(space, &[]).unwrap();
    let power = planner.space.cards[&3].kinds().find(|card| card.kind == "power").unwrap().clone();
    let mut counts = |strategy, refused: Option<&str>| {
        let outline = Outline::new(&planner.space, 3, &mut ChaCha8Rng::seed_from_u64(1));
        let outline = Outline { cards: vec![power.clone()], ..outline };
        planner.active.insert(1, Drawn { strategy, outline, options: Vec::new(), schedule: None });
        let child = ChildRun {
            unconfirmed: None,
            cpu: None,
            spec: TestSpec::new("refkv").seed(1),
            exit: Some(Exit::Environment),
            run: None,
            totals: Default::default(),
            outcome: Err(RunError::Failed(Exit::Environment, "the nemesis power at a point".to_owned())),
            not_begun: None,
            refused_fault: refused.map(str::to_owned),
        };
        let counts = planner.learn(&child, &[], Duration::ZERO);
        let has_points =
            planner.shares().iter().any(|&(at, _)| planner.strategies[at].name() == "crash points");
        (counts, planner.space.allows(3, &"power".into()), has_points)
    };
    assert_eq!(counts("pairs of faults", None), (true, true, true), "the message decides nothing");
    assert_eq!(counts("crash points", Some("clock")), (true, true, true));
    assert_eq!(counts("pairs of faults", Some("power")), (false, false, true));
    assert_eq!(counts("crash points", None), (false, false, false));
}

/// Regression: a system that fails over quickly got 8 s to recover, so a slow restart was a finding.
#[test]
fn a_run_has_the_full_time_to_recover_unless_the_user_shortens_it() {
    let calibrate = |space: &mut Space<'_>| {
        space.awaits_speed = false;
        space.calibration.add_failover(Duration::from_millis(250));
    };
    let limits = |flags, given| {
        runs_after(calibrate, flags, given, &[], 0, 10)
            .iter()
            .map(|run| run.spec.recover_within)
            .collect::<BTreeSet<_>>()
    };
    assert_eq!(limits("", &[]), [None].into());
    assert_eq!(limits("--recover-within 3s", &["recover_within"]), [Some(Duration::from_secs(3))].into());
}
