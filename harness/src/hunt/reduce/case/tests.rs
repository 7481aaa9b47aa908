//! The reduction of whole tests.

use squall_results::hunt::{Outcome, Signature};

use super::*;
use crate::chance::clean_runs_needed;

/// The smallest test of a bug that shows in the tests for which `shows` holds, and the number of trials.
fn reduced(schedule: &str, budget: Budget, shows: impl Fn(&Candidate) -> bool) -> (Candidate, usize) {
    let (squall, dir) = (Squall::new(), tempfile::tempdir().unwrap());
    let (store, path) = (Store::open(dir.path()), dir.path().join("trial.toml"));
    let spec = TestSpec::from_flags("--nodes 5 -c 2n -o design=raft".split(' ')).unwrap();
    let options = &spec.options.clone();
    let cause = &Cause { earlier: ["kill", "pause"].map(Need::named).into(), ..Cause::default() };
    let origin =
        Origin { test: Candidate::with_schedule(spec, schedule).unwrap(), cause, guess: None, options };
    let mut case = Case::open(origin, Symptom::of(cause), budget, &squall, &store).unwrap();
    while let Some(trial) = case.begin(|_| None, |_| path.clone(), &squall, &store).unwrap() {
        let (outcome, causes) = if shows(&trial.test) {
            (Outcome::Invalid, vec![cause.clone()])
        } else {
            (Outcome::Valid, vec![])
        };
        case.learn(trial.nth, &HuntRun { outcome, causes, ..HuntRun::default() }, 0);
    }
    (case.smallest(), case.experiments.begun())
}

#[test]
fn shrink_also_reduces_nodes_clients_keys_and_timing_and_a_hunt_does_not() {
    let step = |fault| format!("{{ fault = '{fault}', for = '1s', every = '2s', times = 3 }}");
    let schedule = format!(
        "phase = [{{ for = '1s' }}, {{ for = '9s', step = [{}, {}] }}]",
        step("pause"),
        step("kill@n3")
    );
    let shows = |test: &Candidate| test.faults().contains(&"kill@n3".to_owned()) && test.clients() > 1;
    let [(hunted, trials), (shrunk, _)] =
        [Budget::Hunt, Budget::Shrink].map(|budget| reduced(&schedule, budget, shows));
    assert_eq!((hunted.faults().len(), hunted.nodes(), hunted.clients()), (1, 5, 10));
    assert!(trials <= 12 && hunted.schedule_text().contains("times"), "{trials} trials");
    // The fault names the third node, so no smaller cluster can be run.
    assert_eq!((shrunk.nodes(), shrunk.clients(), shrunk.keys().as_str()), (3, 2, "one"));
    assert!(shrunk.spec.options.is_empty());
    let once = "phase = [{ for = '9s', step = [{ fault = 'kill@n3', for = '1s' }] }]";
    assert_eq!(
        shrunk.schedule_text(),
        Candidate::with_schedule(shrunk.spec.clone(), once).unwrap().schedule_text()
    );
}

/// The case of a test with one kill and 5 operations per second, and a function that begins its next trial.
fn suspected_race(cause: &Cause) -> (Case, impl Fn(&mut Case) -> Option<Begun>) {
    let (mut case, begin) = opened("step = [{ fault = 'kill', for = '1s' }]", cause);
    case.suspect_race(0);
    (case, begin)
}

#[test]
fn a_suspected_race_is_tried_under_full_load_once_and_that_is_no_control() {
    for is_race in [true, false] {
        let cause = &Cause { earlier: vec![Need::named("kill")], ..Cause::default() };
        let (mut case, begin) = suspected_race(cause);
        let mut calm = Vec::new();
        while !case.experiments.is_established() {
            let is_burst = case.is_burst_next();
            let Begun { nth, test, .. } = begin(&mut case).unwrap();
            assert_eq!(is_burst, test.spec.rate == Some(0.0));
            let has_faults = !test.entries().is_empty();
            calm.extend(test.spec.rate.filter(|_| !has_faults));
            let causes = Vec::from_iter((is_race || has_faults).then(|| cause.clone()));
            case.learn(nth, &HuntRun { outcome: Outcome::Valid, causes, ..HuntRun::default() }, 0);
        }
        let controls = if is_race { 0 } else { clean_runs_needed(3, 3) };
        assert_eq!(calm, [vec![0.0], vec![5.0; controls]].concat());
        assert_eq!(case.smallest().spec.rate == Some(0.0), is_race);
    }
}

#[test]
fn a_violation_without_faults_is_tried_under_full_load_several_times_and_then_at_its_own_rate() {
    let cause = &Cause::default();
    let (mut case, begin) = suspected_race(cause);
    case.experiments.demand_hit();
    let rates = [(); 6].map(|()| {
        let Begun { nth, test, .. } = begin(&mut case).unwrap();
        case.learn(nth, &HuntRun { outcome: Outcome::Valid, ..HuntRun::default() }, 0);
        test.spec.rate.unwrap()
    });
    assert_eq!(rates, [0.0, 0.0, 0.0, 0.0, 5.0, 5.0]);
}

#[test]
fn a_trial_under_full_load_that_made_few_operations_is_repeated_once_for_longer() {
    for (ops, expected) in [(100, vec![2]), (80, vec![2, 6]), (0, vec![2, 8])] {
        let cause = &Cause { earlier: vec![Need::named("kill")], ..Cause::default() };
        let (mut case, begin) = suspected_race(cause);
        case.suspect_race(200);
        let seconds = std::iter::from_fn(|| {
            let Begun { nth, test, .. } = begin(&mut case)?;
            case.learn(nth, &HuntRun { outcome: Outcome::Valid, ops, ..HuntRun::default() }, 0);
            (test.spec.rate == Some(0.0)).then_some(test.spec.time_limit.as_secs())
        });
        assert_eq!(Vec::from_iter(seconds), expected);
    }
}

#[test]
fn faults_at_calls_that_a_run_did_not_reach_are_dropped_without_a_trial() {
    let faults = ["call:error@a>b GET", "partition:a>b", "call:error@a>b PUT", "call:kill-after@a>b PUT"];
    let faults = faults.map(|fault| (Mention::of(fault.into()), need_of(&fault.into())));
    let mut call = CallFault::default();
    (call.act, call.call) = ("error".into(), "a>b PUT /x".into());
    let cause = Cause { earlier: vec![Need::named("network")], calls: vec![call], ..Cause::default() };
    assert_eq!(reached(&faults, &(0..4).collect(), &cause, Need::clone), [1, 2].into());
}

/// The case of a violation in a run with this schedule, and a function that begins its next trial.
fn opened(schedule: &str, cause: &Cause) -> (Case, impl Fn(&mut Case) -> Option<Begun> + use<>) {
    let (squall, dir) = (Squall::new(), tempfile::tempdir().unwrap());
    let (store, spec) = (Store::open(dir.path()), TestSpec::from_flags(["--rate", "5"]).unwrap());
    let test = Candidate::with_schedule(spec, schedule).unwrap();
    let origin = Origin { test, cause, guess: None, options: &[] };
    let case = Case::open(origin, Symptom::of(cause), Budget::Hunt, &squall, &store).unwrap();
    (case, move |case: &mut Case| {
        case.begin(|_| None, |_| dir.path().join("trial.toml"), &squall, &store).unwrap()
    })
}

/// Regression: a restarted node's stale reads were established as writes that a kill had lost.
#[test]
fn only_trials_with_final_reads_establish_a_loss_that_may_be_a_stale_read() {
    let after_kill = |anomaly: &str, may_be_stale| Cause {
        signature: Signature { anomaly: anomaly.into(), ..Signature::default() },
        kind: anomaly.into(),
        earlier: vec![Need::named("kill")],
        losses: vec!["kill".into()],
        may_be_stale,
        ..Cause::default()
    };
    let unconfirmed = after_kill("lost-write", true);
    let is_established = |shown: Cause| {
        let (mut case, begin) = opened("step = [{ fault = 'kill', for = '1s' }]", &unconfirmed);
        for _ in 0..40 {
            let Some(Begun { nth, test, .. }) = begin(&mut case) else { break };
            let causes = Vec::from_iter((!test.entries().is_empty()).then_some(&shown));
            case.learn(nth, &showing(&causes), 0);
        }
        case.experiments.is_established()
    };
    assert!(is_established(after_kill("lost-write", false)));
    assert!(!is_established(after_kill("stale-read", false)));
    assert!(!is_established(unconfirmed.clone()), "the trials were interrupted");
}

fn broken(rule: &str, earlier: &[&str]) -> Cause {
    let earlier = earlier.iter().map(|class| Need::named(class)).collect();
    let signature = Signature { anomaly: format!("broken-rule:{rule}"), ..Signature::default() };
    Cause { signature, earlier, ..Cause::default() }
}

fn showing(causes: &[&Cause]) -> HuntRun {
    let outcome = if causes.is_empty() { Outcome::Valid } else { Outcome::Invalid };
    HuntRun { outcome, causes: causes.iter().copied().cloned().collect(), ops: 100, ..HuntRun::default() }
}

#[test]
fn the_fault_that_the_history_blames_is_tried_first_alone_and_then_with_its_phase() {
    let schedule = "phase = [
        { for = '2s', step = [{ fault = 'kill@n1', for = '1s' }] },
        { for = '2s', step = [{ fault = 'kill@n2', for = '1s' }, { fault = 'pause@n1', for = '1s' }] },
        { for = '2s', step = [{ fault = 'kill@n3', for = '1s' }] },
    ]";
    let culprit = Some(Culprit { kind: "kill".into(), phase: 1, ..Culprit::default() });
    let (mut case, begin) = opened(schedule, &Cause { culprit, ..broken("kept", &["kill", "pause"]) });
    assert_eq!(begin(&mut case).unwrap().test.faults(), ["kill@n2"]);
    assert_eq!(begin(&mut case).unwrap().test.faults(), ["kill@n2", "pause@n1"]);
}

#[test]
fn a_blamed_crash_point_is_tried_with_the_restart_that_leads_to_it() {
    let schedule = "step = [
        { when = 'point:fsync:log:00000a#2', fault = 'kill@n1', for = '1s' },
        { when = 'point:fsync:log:00000b', fault = 'kill@n2', for = '1s' },
        { fault = 'kill@n3', for = '1s' },
    ]";
    let culprit =
        Some(Culprit { kind: "kill".into(), point: Some("fsync:log:00000a".into()), ..Culprit::default() });
    let (mut case, begin) = opened(schedule, &Cause { culprit, ..broken("kept", &["kill"]) });
    assert_eq!(begin(&mut case).unwrap().test.faults(), ["kill@n1", "kill@n3"]);
}

/// A test with only one fault of a case, which is longer by `more`.
fn alone(case: &Case, fault: usize, more: Duration) -> (Variation, Candidate) {
    let test =
        case.test.with_entries(|at, entry| (at == fault).then(|| entry.fault.clone())).with_lead_in(more);
    (case.with_only(Some(&case.faults[fault].0.fault), &test).unwrap(), test)
}

const THREE: &str = "step = [
    { fault = 'kill@n1', for = '1s' }, { fault = 'pause@n2', for = '1s' }, { fault = 'clock@n3', for = '1s' },
]";

#[test]
fn the_trials_of_one_violation_establish_another_that_needs_the_same_fault() {
    let [one, other] = ["paid", "sent"].map(|rule| broken(rule, &["kill", "pause", "clock"]));
    let ((mut owner, begin), (mut taker, _)) = (opened(THREE, &one), opened(THREE, &other));
    while !owner.experiments.is_established() {
        let Begun { nth, test, .. } = begin(&mut owner).unwrap();
        let variation = owner.variation(nth).unwrap();
        let is_hit = test.faults().contains(&"pause@n2".to_owned());
        let run = if is_hit { showing(&[&one, &other]) } else { showing(&[]) };
        owner.learn(nth, &run, 0);
        if let Some(nth) = taker.adopt(&variation, &run) {
            taker.learn(nth, &run, 0);
        }
    }
    assert!(taker.experiments.is_established());
    assert_eq!(taker.experiments.needs(), [Need::named("pause")]);
}

#[test]
fn one_trial_establishes_the_outage_at_which_a_loop_has_stopped_but_not_that_of_a_rule() {
    let culprit = Some(Culprit { kind: "pause".into(), ..Culprit::default() });
    for (kind, is_enough) in [(DeadLoop::ANOMALY, true), ("broken-rule", false)] {
        let cause = Cause {
            kind: kind.into(),
            culprit: culprit.clone(),
            ..broken("sent", &["kill", "pause", "clock"])
        };
        let (mut case, begin) = opened(THREE, &cause);
        let Begun { nth, test, .. } = begin(&mut case).unwrap();
        assert_eq!(test.faults(), ["pause@n2"]);
        assert_eq!(begin(&mut case).is_none(), is_enough, "the other trials wait for the first");
        case.learn(nth, &showing(&[&cause]), 100);
        assert_eq!(case.experiments.is_established(), is_enough);
    }
}

#[test]
fn a_trial_that_was_stopped_counts_for_nothing_and_is_made_again() {
    let culprit = Some(Culprit { kind: "pause".into(), ..Culprit::default() });
    let cause =
        Cause { kind: DeadLoop::ANOMALY.into(), culprit, ..broken("sent", &["kill", "pause", "clock"]) };
    for was_overdue in [false, true] {
        let (mut case, begin) = opened(THREE, &cause);
        let first = begin(&mut case).unwrap();
        if was_overdue {
            case.learn_early(first.nth, &showing(&[&cause]), 100);
        }
        case.withdraw(first.nth);
        assert!(case.is_confirmed() && case.experiments.is_untried() && !case.experiments.is_established());
        assert_eq!(begin(&mut case).unwrap().test.faults(), first.test.faults());
    }
}

#[test]
fn a_trial_of_another_form_counts_only_if_it_shows_the_violation_and_then_gives_the_test_its_form() {
    let cause = broken("sent", &["kill", "pause", "clock"]);
    let (mut case, _) = opened(THREE, &cause);
    let (longer, test) = alone(&case, 1, Duration::from_secs(7));
    assert_eq!(case.adopt(&longer, &showing(&[])), None);
    let nth = case.adopt(&longer, &showing(&[&cause])).unwrap();
    case.learn(nth, &showing(&[&cause]), 0);
    assert_eq!(case.smallest(), test);
}

#[test]
fn one_trial_establishes_a_silent_connection_only_beside_a_control_and_many_valid_actions() {
    let schedule = "step = [
        { fault = 'call:lose-request+forever@n1>n2 GET', for = '1s' },
        { fault = 'call:lose-request+forever@n1>n2 PUT', for = '1s' },
    ]";
    let calls = ["n1>n2 GET", "n1>n2 PUT"].map(|name| {
        let mut fault = CallFault::default();
        (fault.act, fault.call) = ("lose-request+forever".into(), name.into());
        fault
    });
    let cause = Cause { calls: calls.into(), active_s: 200.0, ..broken("fresh", &["network"]) };
    let needs = |valid_ops, control: Option<HuntRun>| {
        let (mut case, _) = opened(schedule, &cause);
        let calm = case.with_only(None, &case.test.with_entries(|_, _| None)).unwrap();
        let hit = (alone(&case, 1, Duration::ZERO).0, showing(&[&cause]));
        for (variation, run) in [hit].into_iter().chain(control.map(|run| (calm, run))) {
            if let Some(nth) = case.adopt(&variation, &run) {
                case.learn(nth, &run, valid_ops);
            }
        }
        if !case.experiments.is_established() {
            let own_control = case.candidate(&case.experiments.with_faults(&[]));
            assert!(own_control.spec.time_limit > Duration::from_secs(200));
        }
        case.experiments.is_established().then(|| case.experiments.needs())
    };
    let clean = |duration_s| Some(HuntRun { duration_s, ..showing(&[]) });
    assert_eq!(needs(500, clean(200.0)), Some(vec![Need::named("network")]));
    assert_eq!(needs(400, clean(200.0)), None, "a race may have caused the hit");
    assert_eq!(needs(500, clean(190.0)), None, "the violation may need only time");
    assert_eq!(needs(500, None), None);
    assert_eq!(needs(500, Some(showing(&[&cause]))), Some(Vec::new()));
}

/// Regression: a job that was lost at its fetch got no trial, because a run with a fault near it had come first.
#[test]
fn a_case_without_a_fault_in_a_trace_does_not_stand_in_for_a_run_with_one() {
    let schedule = "step = [{ fault = 'call:error@n1>n2 GET', for = '1s' }]";
    let [near, traced] = [Suspicion::Near, Suspicion::InTrace].map(|suspicion| {
        let mut fault = CallFault::default();
        (fault.act, fault.call, fault.suspicion) = ("error".into(), "n1>n2 GET".into(), Some(suspicion));
        Cause { calls: vec![fault], ..broken("sent", &["network"]) }
    });
    let is_vaguer = |examined, other| opened(schedule, examined).0.is_vaguer_than(&showing(&[other]), other);
    assert!(is_vaguer(&near, &traced));
    assert!(!is_vaguer(&near, &near) && !is_vaguer(&traced, &traced) && !is_vaguer(&traced, &near));
}

#[test]
fn the_kill_of_a_node_that_was_at_work_on_the_failing_action_is_tried_first_and_needs_fewer_trials() {
    let schedule = "step = [
        { fault = 'kill@n1', for = '1s' }, { fault = 'kill@n2', for = '1s' }, { fault = 'kill@n3', for = '1s' },
    ]";
    let tests = |traced_nodes: Vec<String>| {
        let culprit = Some(Culprit { kind: "kill".into(), traced_nodes, ..Culprit::default() });
        let cause = Cause { culprit, ..broken("kept", &["kill"]) };
        let (mut case, begin) = opened(schedule, &cause);
        let mut tests = Vec::new();
        while !case.experiments.is_established() {
            let Begun { nth, test, .. } = begin(&mut case).unwrap();
            let is_hit = test.faults().contains(&"kill@n2".to_owned());
            case.learn(nth, &if is_hit { showing(&[&cause]) } else { showing(&[]) }, 1000);
            tests.push(test.faults().join(" "));
        }
        tests
    };
    let traced = tests(vec!["n2".into()]);
    assert_eq!(traced[0], "kill@n2");
    assert_eq!(traced.iter().filter(|test| !test.is_empty()).count(), 2, "{traced:?}");
    assert!(traced.contains(&String::new()), "a control is still made");
    assert!(traced.len() + 2 <= tests(Vec::new()).len(), "{traced:?}");
}
