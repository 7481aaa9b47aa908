//! Tests of the rules by which findings become variants of others.

use squall_history::{DeadLoop, FinalRecovery, Rule};

use super::super::inquiry::tests::{hunt, titles};
use super::super::tests::{data, run};
use super::super::{HuntRule, HuntRun, Known, Signature};
use super::*;

/// A hunt in which each of these faults, with its settings, is established as a cause of the anomaly.
fn caused_by(kind: &str, faults: &[(&str, &str)]) -> Hunt {
    let runs = faults.iter().map(|&(fault, settings)| {
        let mut data = data(kind, &[(fault, 12, 21)]);
        data.faults.iter_mut().for_each(|event| event.what = settings.into());
        run(&data)
    });
    let mut hunt = hunt(runs, &Vec::from_iter((0..faults.len()).map(|at| (at, at, &[][..]))));
    for (trials, run) in hunt.header.inquiries.iter_mut().zip(&hunt.runs) {
        trials.needs.clone_from(&run.causes[0].earlier);
    }
    hunt
}

const FAULTS: [(&str, &str); 4] =
    [("partition", ""), ("kill", ""), ("clock", ""), ("disk", "slow-fsync=20ms")];

#[test]
fn faults_that_make_a_node_late_are_one_cause_only_if_a_delay_suffices() {
    assert_eq!(titles(&caused_by("duplicate", &FAULTS[..3])).len(), 3);
    assert_eq!(
        titles(&caused_by("duplicate", &FAULTS)),
        ["new 3: duplicate after a network fault", "new 1: duplicate after a clock skew"]
    );
    let lost = titles(&caused_by("lost-write", &FAULTS));
    assert_eq!(
        lost[..2],
        ["new 2: lost-write after a network fault", "new 1: lost-write after a kill or restart"]
    );
}

#[test]
fn a_known_finding_accepts_no_variant_without_an_entry() {
    let mut hunt = caused_by("duplicate", &FAULTS);
    let entry = |it: &Finding| Known::new("", it.signature.clone(), "reported");
    let entries = Vec::from_iter(hunt.findings()[0].with_variants().map(entry));
    let mut new_with = |entries: &[Known]| {
        hunt.header.known = entries.to_vec();
        hunt.findings().iter().filter(|it| it.status == Status::New).count()
    };
    assert_eq!([new_with(&entries[..1]), new_with(&entries)], [2, 1]);
}

#[test]
fn rules_that_one_fault_breaks_are_one_finding() {
    let broken = |(rule, act, call): (&str, &str, &str)| {
        let calls = vec![CallFault { act: act.into(), call: call.into(), ..CallFault::default() }];
        let cause = Cause { signature: Signature::of_rule(rule), calls, ..Cause::default() };
        HuntRun { causes: vec![cause], ..HuntRun::default() }
    };
    let runs = [
        ("a", "lose-reply", "api>pay POST"),
        ("b", "lose-reply", "api>pay POST"),
        ("c", "pause-after", "api>pay POST"),
        ("d", "error=deadlock", "api>db UPDATE"),
        ("e", "error=deadlock", "api>db INSERT"),
    ];
    let rules = |established: usize| {
        let trials = Vec::from_iter((0..established).map(|at| (at, at, &["network"][..])));
        let names = |it: &Finding| String::from_iter(it.with_variants().filter_map(|it| it.signature.rule()));
        Vec::from_iter(hunt(runs.map(broken), &trials).findings().iter().map(names))
    };
    assert_eq!(rules(5), ["ab", "c", "de"]);
    assert_eq!(rules(1), ["a", "b", "c", "d", "e"], "a guess without a trace may have another cause");
}

#[test]
fn faults_that_break_one_rule_are_two_findings_only_in_traces_and_at_different_calls() {
    let broken = |act: &str, call: &str, suspicion| {
        let (stage, suspicion) = (format!("{act} {call}"), Some(suspicion));
        let calls =
            vec![CallFault { act: act.into(), call: call.into(), stage, suspicion, ..CallFault::default() }];
        let points = vec![call.to_owned()];
        let cause = Cause { signature: Signature::of_rule("sent"), calls, points, ..Cause::default() };
        HuntRun { causes: vec![cause], ..HuntRun::default() }
    };
    let variants = |call, suspicion| {
        let runs = [broken("error", call, suspicion), broken("lose-request", "a>b POP", Suspicion::InTrace)];
        let findings = hunt(runs, &[(0, 0, &["network"]), (1, 1, &["network"])]).findings();
        Vec::from_iter(findings.iter().map(|it| (it.hits[0].0, it.variants.len())))
    };
    assert_eq!(variants("a>b PUSH", Suspicion::InTrace), [(0, 0), (1, 0)]);
    assert_eq!(variants("a>b POP", Suspicion::InTrace), [(0, 1)]);
    assert_eq!(variants("a>b PUSH", Suspicion::Near), [(1, 1)], "the fault in a trace leads");
    assert_eq!(variants("c>b PUSH", Suspicion::Near), [(0, 0), (1, 0)], "another service has another bug");
    let beside_race = |suspicion| {
        let causes = vec![Cause { signature: Signature::of_rule("sent"), ..Cause::default() }];
        let runs = [broken("error", "a>b PUSH", suspicion), HuntRun { causes, ..HuntRun::default() }];
        let findings = hunt(runs, &[(0, 0, &["network"]), (1, 1, &[])]).findings();
        Vec::from_iter(findings.iter().map(|it| it.hits[0].0))
    };
    assert_eq!(beside_race(Suspicion::Near), [1]);
    assert_eq!(beside_race(Suspicion::InTrace), [0, 1]);
}

fn traced(call: &str) -> Vec<CallFault> {
    let suspicion = Some(Suspicion::InTrace);
    vec![CallFault { act: "error".into(), call: call.into(), suspicion, ..CallFault::default() }]
}

fn dead(line: &str) -> Cause {
    let signature =
        Signature { anomaly: FinalRecovery::ANOMALY.into(), log: line.into(), ..Signature::default() };
    Cause { signature, kind: DeadLoop::ANOMALY.into(), line: line.into(), ..Cause::default() }
}

#[test]
fn a_dead_loop_is_titled_with_its_symptom_first_and_names_the_fault_of_a_variant_once() {
    let dead = Cause { calls: traced("a>b POLL"), ..dead("a timer of a no longer calls b") };
    let calls = vec![CallFault { act: "lose-request".into(), ..traced("a>b POLL").remove(0) }];
    let broken = Cause { signature: Signature::of_rule("sent"), calls, ..Cause::default() };
    let runs = [dead, broken].map(|cause| HuntRun { causes: vec![cause], ..HuntRun::default() });
    let hunt = hunt(runs, &[]);
    let mut findings = hunt.findings();
    let title = findings[0].title(&hunt);
    let expected = "not-recovered: a timer of a no longer calls b, after the call `POLL` from a to b was";
    assert!(title.starts_with(expected) && title.ends_with("(a guess)"), "{title}");
    let variant = findings.remove(1);
    findings[0].absorb(variant);
    assert_eq!(findings[0].other_causes(&hunt), BTreeSet::new());
}

#[test]
fn loops_and_rules_that_fail_together_after_one_fault_are_one_finding() {
    let broken = Cause { signature: Signature::of_rule("billed"), ..Cause::default() };
    let findings = |causes_of_last: Vec<Cause>, fault_of_last: &str| {
        let causes = [vec![dead("fetch")], vec![dead("fetch"), dead("timer")], causes_of_last];
        let runs = causes.map(|causes| HuntRun { causes, ..HuntRun::default() });
        let mut hunt = hunt(runs, &[0, 1, 2].map(|at| (at, at, &["kill"][..])));
        for (trials, fault) in hunt.header.inquiries.iter_mut().zip(["kill@db", "kill@db", fault_of_last]) {
            trials.faults = vec![fault.to_owned()];
        }
        hunt.findings().len()
    };
    let both = vec![dead("fetch"), broken.clone()];
    assert_eq!(findings(both.clone(), "kill@db"), 1);
    assert_eq!(findings(both, "kill@web"), 2, "the rule needs another fault");
    assert_eq!(findings(vec![broken], "kill@db"), 2, "the rule breaks while the loops live");
    assert_eq!(findings(vec![dead("timer")], "kill@web"), 2, "the timer also dies of another fault");
}

#[test]
fn a_guess_that_mostly_comes_with_a_dead_loop_is_its_variant_until_runs_or_a_trace_part_them() {
    let dead = Cause { calls: traced("a>b POLL"), ..dead("timer") };
    let race = Cause { signature: Signature::of_rule("sent"), ..Cause::default() };
    let broken = Cause { earlier: vec![Need::named("network")], ..race.clone() };
    let lost = Cause { calls: traced("a>b POP"), ..broken.clone() };
    // With two runs, the second is the smallest trial of the loop.
    let leads = |runs: &[&[&Cause]]| {
        let run = |causes: &&[&Cause]| HuntRun {
            causes: causes.iter().copied().cloned().collect(),
            ..HuntRun::default()
        };
        let trials = Vec::from_iter((runs.len() > 1).then_some((0, 1, &["network"][..])));
        let findings = hunt(runs.iter().map(run), &trials).findings();
        Vec::from_iter(findings.iter().map(|it| it.signature.rule().unwrap_or("loop"))).join(" ")
    };
    assert_eq!(leads(&[&[&broken, &dead]]), "loop");
    assert_eq!(leads(&[&[&broken, &dead], &[&broken, &dead]]), "loop");
    assert_eq!(leads(&[&[&broken, &dead], &[&dead]]), "sent loop", "the loop dies without it");
    assert_eq!(leads(&[&[&broken, &dead], &[&broken, &dead], &[&broken]]), "loop");
    assert_eq!(leads(&[&[&broken, &dead], &[&broken, &dead], &[&broken], &[&broken]]), "sent loop");
    let hung = Cause { calls: traced("c>b POLL"), ..self::dead("listener") };
    let (with_timer, with_listener) = (&[&broken, &dead][..], &[&broken, &hung][..]);
    assert_eq!(leads(&[with_timer, with_timer, with_listener, with_listener]), "loop loop");
    assert_eq!(leads(&[&[&lost, &dead]]), "sent loop", "its trace has another fault");
    for own_cause in [&lost, &race] {
        assert_eq!(leads(&[&[&broken, &dead], &[&broken, &dead], &[own_cause]]), "sent loop");
    }
}

#[test]
fn a_guess_whose_trials_have_come_down_to_a_run_with_a_dead_loop_is_its_variant() {
    let earlier = vec![Need::named("network")];
    let broken = Cause { signature: Signature::of_rule("sent"), earlier, ..Cause::default() };
    let findings = |smallest, searched: usize| {
        let runs = [vec![broken.clone()], vec![broken.clone()], vec![dead("timer"), broken.clone()]];
        let runs = runs.into_iter().enumerate();
        let runs = runs.map(|(at, causes)| HuntRun { causes, trial: at >= searched, ..HuntRun::default() });
        let mut hunt = hunt(runs, &[(0, smallest, &["network"])]);
        (hunt.header.inquiries[0].is_established, hunt.header.inquiries[0].hits) = (false, 1);
        hunt.findings().len()
    };
    assert_eq!([findings(2, 1), findings(1, 1)], [1, 2]);
    assert_eq!(findings(2, 2), 2, "another run has broken the rule while the loop lived");
}

#[test]
fn a_rule_that_needs_a_fault_at_a_call_of_a_dead_loop_is_its_variant_unless_its_own_trace_has_the_fault() {
    let findings = |call: &str, suspicion| {
        let earlier = vec![Need::named("network")];
        let broken = Cause { signature: Signature::of_rule("sent"), earlier, ..Cause::default() };
        let both = vec![broken.clone(), Cause { calls: traced("a>b POLL"), ..dead("timer") }];
        let calls = vec![CallFault { suspicion, ..traced(call).remove(0) }];
        let runs = [both, vec![Cause { calls, ..broken }]];
        let runs = runs.map(|causes| HuntRun { causes, ..HuntRun::default() });
        let mut hunt = hunt(runs, &[(0, 0, &["network"]), (1, 1, &["network"])]);
        hunt.header.inquiries[1].faults = vec![format!("call:error@{call}")];
        hunt.findings().len()
    };
    assert_eq!(findings("a>b POLL", None), 1);
    assert_eq!(findings("a>b POP", None), 2);
    assert_eq!(findings("a>b POLL", Some(Suspicion::InTrace)), 2);
}

/// Regression: a scheduler's death was two findings, because one trial of its rule was too short to know the loop.
#[test]
fn a_traced_rule_is_the_variant_of_a_loop_that_dies_of_the_fault_in_its_trace() {
    let broken = |call| {
        let earlier = vec![Need::named("network")];
        Cause { signature: Signature::of_rule("sent"), earlier, calls: traced(call), ..Cause::default() }
    };
    let findings = |call| {
        let both = vec![broken("a>b POLL"), Cause { calls: traced("a>b POLL"), ..dead("timer") }];
        let runs = [vec![broken(call)], both].map(|causes| HuntRun { causes, ..HuntRun::default() });
        let mut hunt = hunt(runs, &[0, 1].map(|at| (at, at, &["network"][..])));
        for (trials, act) in hunt.header.inquiries.iter_mut().zip(["lose-request", "error"]) {
            trials.faults = vec![format!("call:{act}")];
        }
        hunt.findings().len()
    };
    assert_eq!(["a>b POLL", "a>b POP"].map(findings), [1, 2]);
}

#[test]
fn silent_connections_from_one_service_to_another_are_one_missing_time_out() {
    let after = |act: &str, call, cause: Cause| {
        let calls = vec![CallFault { act: act.into(), ..traced(call).remove(0) }];
        HuntRun { causes: vec![Cause { calls, ..cause }], ..HuntRun::default() }
    };
    let silent = |call, cause| after("lose-request+forever", call, cause);
    let broken = |name| Cause { signature: Signature::of_rule(name), ..Cause::default() };
    let rule = || broken("sent");
    let findings = |others: Vec<HuntRun>, established: usize| {
        let runs = [silent("a>b POLL", dead("a timer of a stopped"))].into_iter().chain(others);
        let mut hunt = hunt(runs, &Vec::from_iter((0..established).map(|at| (at, at, &["network"][..]))));
        for (trials, nth) in hunt.header.inquiries.iter_mut().zip(0..) {
            trials.faults = vec![format!("fault {nth}")];
        }
        for (name, kind) in [("sent", RuleKind::Eventually), ("paid once", RuleKind::Always)] {
            let mut rule = HuntRule::default();
            rule.totals.rule = Rule::new(name, kind);
            hunt.header.rules.push(rule);
        }
        hunt.findings().len()
    };
    for established in [1, 2] {
        assert_eq!(findings(vec![silent("a>b PUT", rule())], established), 1);
        assert_eq!(findings(vec![silent("a>b PUT", dead("LISTEN stopped"))], established), 1);
        assert_eq!(findings(vec![silent("c>b PUT", rule())], established), 2, "another client");
        assert_eq!(findings(vec![silent("a>c PUT", rule())], established), 2, "another server");
        assert_eq!(findings(vec![after("error", "a>b PUT", rule())], established), 2);
        assert_eq!(findings(vec![silent("a>b PUT", broken("paid once"))], established), 2);
    }
    let untraced = |classes: &[&str]| {
        let mut run = silent("a>b PUT", rule());
        run.causes[0].calls[0].suspicion = None;
        run.causes[0].earlier = classes.iter().map(|class| Need::named(class)).collect();
        findings(vec![run], 1)
    };
    assert_eq!([untraced(&["network"]), untraced(&["kill", "network"])], [1, 2]);
    assert_eq!(findings(vec![silent("a>b PUT", rule())], 0), 2, "two guesses");
    assert_eq!(findings(vec![silent("a>b PUT", rule()), after("error", "a>b PUT", rule())], 1), 2);
}

/// Regression: only the first of the earlier guesses became a variant.
#[test]
fn the_order_of_the_runs_does_not_decide_which_guesses_are_variants() {
    let runs = ["POLL", "LISTEN", "PING"].map(|name| {
        let fault = traced(&format!("a>b {name}")).remove(0);
        let calls = vec![CallFault { act: "lose-request+forever".into(), ..fault }];
        HuntRun { causes: vec![Cause { calls, ..dead(&format!("{name} stopped")) }], ..HuntRun::default() }
    });
    for established in 0..runs.len() {
        let mut hunt = hunt(runs.clone(), &[(established, established, &["network"])]);
        hunt.header.inquiries[0].faults = vec!["the fault".into()];
        let [finding] = &hunt.findings()[..] else { panic!("{:?}", titles(&hunt)) };
        assert!(finding.is_established && finding.variants.len() == 2);
    }
}

#[test]
fn a_wrong_order_that_mostly_comes_with_another_is_its_variant() {
    let shows = |kinds: &[&str]| {
        let causes = kinds.iter().flat_map(|kind| run(&data(kind, &[("partition", 9, 21)])).causes);
        HuntRun { causes: causes.collect(), ..HuntRun::default() }
    };
    let runs = [shows(&["lost-update", "G-single", "write-skew", "duplicate"]), shows(&["write-skew"])];
    let names = |it: &Finding| Vec::from_iter(it.with_variants().map(|it| &*it.signature.anomaly)).join(" ");
    let findings = Vec::from_iter(hunt(runs, &[]).findings().iter().map(names));
    assert_eq!(findings, ["lost-update G-single", "write-skew", "duplicate"]);
}
