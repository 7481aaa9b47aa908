//! The reducer against simulated bugs.

use std::collections::VecDeque;

use rand::{Rng as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use super::choice::GIVE_UP;
use super::*;

/// Each fault is the name of a need; `|` begins a phase, a fault that ends in `?` waits for a call, and `SERVICE:` may
/// come before one.
fn parts(faults: &str) -> Vec<Part> {
    let phases = faults.split('|').enumerate();
    let faults =
        phases.flat_map(|(phase, faults)| faults.split_whitespace().map(move |fault| (phase, fault)));
    let part = |(phase, fault): (usize, &str)| {
        let (service, fault) = fault.split_once(':').map_or((None, fault), |(on, fault)| (Some(on), fault));
        let need = Need::named(fault.trim_end_matches('?'));
        Part::Fault { need, phase, waits: fault.ends_with('?'), service: service.map(str::to_owned) }
    };
    faults.map(part).chain([Part::Loss, Part::Option("a=1".into()), Part::Action("cas".into())]).collect()
}

/// Makes at most 60 trials of a hunt against a bug that shows at `rate` in tests with the `needed` parts.
fn reduce(faults: &str, guess: &str, needed: &[usize], rate: f64, seed: u64) -> Experiments {
    let parts = parts(faults);
    let all = (0..parts.len()).collect();
    let experiments = Experiments::new(parts, &all, Some(vec![Need::named(guess)]), Budget::Hunt);
    finish(experiments, 60, seed, |test| if needed.iter().all(|at| test.contains(at)) { rate } else { 0.0 })
}

/// Makes at most `most` trials, three at a time. `rate` gives the probability that a test shows the bug.
fn finish(mut experiments: Experiments, most: usize, seed: u64, rate: impl Fn(&Parts) -> f64) -> Experiments {
    let (mut pending, mut rng) = (VecDeque::new(), ChaCha8Rng::seed_from_u64(seed));
    loop {
        while let Some(test) = experiments.next().filter(|_| pending.len() < 3 && experiments.begun() < most)
        {
            pending.push_back(experiments.begin(test));
        }
        let Some(trial) = pending.pop_front() else { return experiments };
        let test = experiments.test(trial).clone();
        if rate(&test) > 0.0 && rng.random_bool(rate(&test)) {
            experiments.hit(trial, &test);
        } else {
            experiments.miss(trial, Answer::Clean);
        }
    }
}

fn classes(reduced: &Experiments) -> String {
    Vec::from_iter(reduced.needs().iter().map(Need::words)).join(", ")
}

#[test]
fn a_phase_of_forty_faults_comes_down_to_a_few_around_the_two_that_matter() {
    let faults = "partition kill pause partition kill ".repeat(8);
    for (seed, needed) in (0..).zip([[0, 1], [18, 21], [31, 33], [38, 39]]) {
        let reduced = reduce(&faults, "pause", &needed, 0.8, seed);
        assert!(reduced.is_established() && reduced.fault_count() <= 5, "{needed:?}: {:?}", reduced.best);
    }
}

#[test]
fn a_hit_that_is_taken_back_leaves_the_smallest_test_to_the_other_hits() {
    let parts = parts("partition clock pause");
    let all = (0..parts.len()).collect();
    let mut experiments = Experiments::new(parts, &all, None, Budget::Hunt);
    let whole = experiments.best.clone();
    let [(trial_of_two, two), (_, one)] = [&[0, 1][..], &[1]].map(|faults| {
        let test = experiments.with_faults(faults);
        let trial = experiments.begin(test.clone());
        let mut checkpoint = experiments.checkpoint(trial);
        experiments.assume_controls(2);
        assert!(experiments.hit(trial, &test));
        checkpoint.close(&experiments);
        (trial, checkpoint)
    });
    experiments.retract(one);
    assert_eq!(&experiments.best, experiments.test(trial_of_two));
    experiments.retract(two);
    assert_eq!(experiments.best, whole);
    assert_eq!(experiments.count(&experiments.with_faults(&[]), &[Answer::Clean]), 0);
}

/// Regression: nine controls ended while the three trials with the fault waited for their limit.
#[test]
fn controls_do_not_pile_up_while_the_hits_are_pending() {
    let parts = parts("kill");
    let all = (0..parts.len()).collect();
    let mut experiments = Experiments::new(parts, &all, None, Budget::Hunt);
    let mut pending = Vec::new();
    while let Some(test) = experiments.next() {
        let trial = experiments.begin(test.clone());
        match test.contains(&0) {
            true => pending.push((trial, test)),
            false => experiments.miss(trial, Answer::Clean),
        }
    }
    assert_eq!((pending.len(), experiments.begun()), (HITS, HITS + clean_runs_needed(HITS, HITS)));
    for (trial, test) in pending {
        experiments.hit(trial, &test);
    }
    assert!(experiments.is_established());
}

#[test]
fn hits_with_faults_do_not_count_for_a_test_without_any() {
    let parts = parts("partition clock");
    let all = (0..parts.len()).collect();
    let mut experiments = Experiments::new(parts, &all, None, Budget::Hunt);
    for faults in [&[0][..], &[]] {
        let test = experiments.with_faults(faults);
        let trial = experiments.begin(test.clone());
        experiments.hit(trial, &test);
    }
    assert_eq!(experiments.reported_rate(), (1, 1));
}

#[test]
fn the_needed_faults_are_established_whatever_the_guess() {
    let faults = "partition slow-disk power | clock kill";
    for (guess, needed, words) in [
        ("disk", &[2, 5][..], "a power failure"),
        ("power", &[2], "a kill or restart"),
        ("kill", &[1, 2], "a kill or restart, a slow disk"),
        ("network", &[3, 4], "a clock skew, a kill or restart"),
        ("network", &[1], "a slow disk"),
        ("clock", &[], ""),
    ] {
        let reduced = reduce(faults, guess, needed, 1.0, 0);
        assert_eq!((reduced.is_established(), classes(&reduced).as_str()), (true, words));
        assert!(reduced.begun() <= 40 && reduced.rate().0 >= HITS, "{words}: {} trials", reduced.begun());
        assert!(reduced.best.iter().filter(|&&at| at < 7).eq(needed), "{words}: {:?}", reduced.best);
    }
}

#[test]
fn needless_faults_all_go_although_concurrent_trials_each_leave_out_another() {
    for needed in (0..5).flat_map(|one| (0..one).map(move |other| [other, one])) {
        let reduced = reduce("partition clock kill pause memory", "disk", &needed, 1.0, 0);
        assert!(reduced.is_established() && reduced.best.range(..5).eq(&needed), "{:?}", reduced.best);
    }
}

#[test]
fn one_of_many_faults_at_calls_is_found_in_few_trials() {
    for needed in 0..16 {
        let reduced = reduce(&"call? kill? call? pause? ".repeat(4), "kill", &[needed], 1.0, 0);
        assert!(reduced.is_established() && reduced.best.iter().filter(|&&at| at < 16).eq(&[needed]));
        assert!(reduced.begun() <= 30, "{needed}: {} trials", reduced.begun());
    }
}

#[test]
fn the_option_and_the_operation_of_a_bug_without_faults_are_found() {
    let reduced = reduce("kill", "kill", &[2, 3], 1.0, 0);
    assert!(reduced.needed().eq(&[Part::Option("a=1".into()), Part::Action("cas".into())]));
    assert_eq!(reduce("kill", "kill", &[], 1.0, 0).needed().count(), 0);
}

#[test]
fn a_rare_bug_is_left_open_rather_than_blamed_on_the_wrong_fault() {
    for (rate, least) in [(0.7, 90), (0.3, 50), (0.05, 0)] {
        let all = (0..100).map(|seed| reduce("partition clock kill", "clock", &[0], rate, seed));
        let established = Vec::from_iter(all.filter(Experiments::is_established));
        let wrong = established.iter().filter(|reduced| classes(reduced) != "a network fault").count();
        assert!(established.len() >= least && wrong <= 3, "{rate}: {wrong} of {}", established.len());
    }
    assert_eq!(reduce("partition kill", "kill", &[0], 0.0, 0).begun(), GIVE_UP);
}

/// The parts are a partition (0), a kill (1), the nodes 2 to 5 (2 to 5), clients (6 to 8), keys (9), and the
/// repetitions of both faults (10, 11).
fn shrinking(budget: Budget) -> Experiments {
    let mut parts = parts("partition kill")[..2].to_vec();
    parts.extend([2, 3, 4, 5].map(|nodes| Part::Size(Size::Nodes, nodes)));
    parts.extend([2, 5, 10].map(|clients| Part::Size(Size::Clients, clients)));
    parts.extend([Part::Keys, Part::Timing { nth: 0, faults: 0..1 }, Part::Timing { nth: 1, faults: 1..2 }]);
    let mut experiments = Experiments::new(parts, &(0..12).collect(), None, budget);
    experiments.assume_rate(budget.hits(), budget.hits());
    experiments
}

#[test]
fn shrinking_keeps_only_the_nodes_clients_and_repetitions_that_are_needed() {
    for budget in [Budget::Shrink, Budget::ShrinkExactly] {
        // Three or five nodes show the bug, but four do not.
        let shows =
            |test: &Parts| test.is_superset(&[0, 3, 6, 10].into()) && test.contains(&4) == test.contains(&5);
        let reduced = finish(shrinking(budget), 500, 0, |test| shows(test).into());
        assert_eq!((&reduced.best, reduced.is_established()), (&[0, 2, 3, 6, 10].into(), true));
        assert!(reduced.begun() <= 70, "{budget:?}: {} trials", reduced.begun());
    }
}

#[test]
fn shrinking_seldom_accepts_a_size_that_makes_the_bug_much_rarer() {
    let rate = |test: &Parts| if test.contains(&6) { 1.0 } else { 0.1 };
    let rarer =
        (0..100).filter(|&seed| !finish(shrinking(Budget::Shrink), 500, seed, rate).best.contains(&6));
    assert!(rarer.clone().count() <= 10, "{}", rarer.count());
}

#[test]
fn shrinking_goes_on_if_a_fault_cannot_be_left_out() {
    let mut experiments = shrinking(Budget::Shrink);
    for need in experiments.essential() {
        experiments.rule_out(experiments.without(&need));
    }
    let reduced = finish(experiments, 500, 0, |test| test.is_superset(&[0, 1].into()).into());
    assert_eq!(reduced.best, [0, 1].into());
}

#[test]
fn the_needs_that_a_hunt_has_established_are_not_tried_again() {
    let mut experiments = shrinking(Budget::Shrink);
    experiments.assume_needed(&["network", "kill"].map(Need::named), |_| false);
    assert!(experiments.is_established());
    let earlier = experiments.begun();
    let reduced = finish(experiments, 500, 0, |_| 1.0);
    assert!((earlier..reduced.begun()).all(|trial| reduced.test(trial).is_superset(&[0, 1].into())));
    assert_eq!(reduced.best, [0, 1].into());
}

#[test]
fn a_suspect_that_is_in_the_trace_again_needs_only_one_control() {
    let parts = vec![Part::Fault { need: Need::named("call"), phase: 0, waits: true, service: None }; 50];
    // The traces point to the culprit, only to others, and to a bystander of a bug that needs no fault.
    for (needed, trials) in [(Parts::from([7]), 2..=3), (Parts::from([41]), 8..=30), (Parts::new(), 2..=5)] {
        let mut experiments = Experiments::new(parts.clone(), &(0..50).collect(), None, Budget::Hunt);
        experiments.suspects = vec![(3, Suspicion::InTrace), (7, Suspicion::Near)];
        while let Some(test) = experiments.next() {
            let trial = experiments.begin(test.clone());
            if needed.is_subset(&test) {
                experiments.traced = (test.len() == 1).then(|| (test.clone(), Suspicion::InTrace));
                experiments.hit(trial, &test);
            } else {
                experiments.miss(trial, Answer::Clean);
            }
        }
        assert!(experiments.is_established() && experiments.best == needed, "{:?}", experiments.best);
        assert!(trials.contains(&experiments.begun()), "{needed:?}: {}", experiments.begun());
    }
}

#[test]
fn a_fault_near_a_race_is_seldom_established() {
    let is_blamed = |&seed: &u64| {
        let parts = vec![Part::Fault { need: Need::named("call"), phase: 0, waits: true, service: None }];
        let mut experiments = Experiments::new(parts, &[0].into(), None, Budget::Hunt);
        experiments.traced = Some(([0].into(), Suspicion::Near));
        experiments.assume_controls(2);
        let reduced = finish(experiments, 60, seed, |_| 0.3);
        reduced.is_established() && !reduced.best.is_empty()
    };
    let blamed = (0..200).filter(is_blamed).count();
    assert!(blamed < 30, "{blamed}");
}

#[test]
fn the_halving_begins_after_the_first_suspect_and_follows_a_better_one() {
    let parts = vec![Part::Fault { need: Need::named("call"), phase: 0, waits: true, service: None }; 20];
    let mut experiments = Experiments::new(parts, &(0..20).collect(), None, Budget::Hunt);
    experiments.suspects = [3, 4, 5].map(|at| (at, Suspicion::Near)).into();
    let begin_due = |it: &mut Experiments| {
        Vec::from_iter(std::iter::from_fn(|| it.next().inspect(|test| _ = it.begin(test.clone()))))
    };
    assert_eq!(begin_due(&mut experiments), [[3].into()]);
    experiments.miss(0, Answer::Clean);
    let (earlier, later) = (Parts::from_iter(0..10), Parts::from_iter(10..20));
    assert_eq!(begin_due(&mut experiments), [[4].into(), later.clone(), earlier.clone()]);
    experiments.hit(3, &earlier);
    experiments.suspect(17, Suspicion::InTrace);
    experiments.hit(2, &later);
    assert_eq!(begin_due(&mut experiments), [[17].into()]);
    experiments.traced = Some(([17].into(), Suspicion::InTrace));
    experiments.assume_controls(1);
    experiments.hit(4, &[17].into());
    assert!(experiments.is_established() && !experiments.is_pending(), "the trial of 4 no longer matters");
}

#[test]
fn a_violation_on_a_warm_stack_needs_a_trial_to_need_no_fault() {
    for (rate, is_established) in [(0.0, false), (1.0, true)] {
        let mut experiments = Experiments::new(Vec::new(), &Parts::new(), None, Budget::Hunt);
        experiments.demand_hit();
        assert_eq!(finish(experiments, 60, 0, |_| rate).is_established(), is_established);
    }
}

#[test]
fn a_suspect_that_needs_a_kill_of_its_service_is_tried_with_that_next() {
    let parts = parts("a:call? a:call? a:kill b:call? b:call? b:kill c:call? c:kill");
    let all = (0..parts.len()).collect();
    let mut experiments = Experiments::new(parts, &all, None, Budget::Hunt);
    experiments.suspect(3, Suspicion::InTrace);
    let shows = |test: &Parts| f64::from([3, 4, 5].iter().all(|at| test.contains(at)));
    let reduced = finish(experiments, 2, 1, shows);
    assert_eq!(Vec::from_iter(reduced.faults(&reduced.best).map(|(at, _)| at)), [3, 4, 5]);
    assert!(finish(reduced, 20, 1, shows).is_established());
}
