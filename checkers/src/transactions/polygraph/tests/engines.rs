//! Compares the search engines with each other, and tests their resource use.

use super::*;
use crate::testing::cases;

/// The number of events after which the frontier search gives up.
const FRONTIERS: u64 = 20_000;

/// The answers of the learning search and, where it applies, of the frontier search. Counts the former's decisions.
fn both(problem: &Problem, model: PolygraphModel, decisions: &mut u64) -> (bool, Option<bool>) {
    let budget = Budget::default();
    let decision = decide(problem, model, u64::MAX, &budget).unwrap();
    let holds = decision.answer == Answer::Holds;
    *decisions += decision.decisions;
    if model == PolygraphModel::ParallelSnapshotIsolation {
        return (holds, None);
    }
    // Skip the inferred edges, so that the two engines share as little logic as possible.
    let mut known = known::Known::new(problem, model, &budget).unwrap();
    if !known.carry(&budget).unwrap() {
        return (holds, Some(false));
    }
    let frontiers = frontier::Frontier::new(&known).search(FRONTIERS, &budget).unwrap();
    (holds, frontiers)
}

#[test]
fn both_engines_agree_on_random_histories() {
    let (decisions, given_up) = (AtomicU64::new(0), AtomicU64::new(0));
    let rounds = cases(100_000);
    let held = each(rounds, 2, |rng| {
        let count = size(rng);
        let txns = nearly(rng, count, Mops::Any);
        let problem = problem(&oracle::record(&txns));
        let holds = MODELS.map(|model| {
            let mut made = 0;
            let (holds, other) = both(&problem, model, &mut made);
            decisions.fetch_add(made, Ordering::Relaxed);
            let parallel = model == PolygraphModel::ParallelSnapshotIsolation;
            given_up.fetch_add(u64::from(other.is_none() && !parallel), Ordering::Relaxed);
            assert!(other.is_none_or(|other| other == holds), "{model:?} {holds} {txns:#?}");
            holds
        });
        let [strict, serial, snapshot, parallel, prefix] = holds;
        assert!(
            (!strict || serial) && (!serial || snapshot) && (!snapshot || parallel && prefix),
            "{txns:#?}"
        );
        holds
    });
    let [decisions, given_up] = [decisions.into_inner(), given_up.into_inner()];
    println!(
        "{rounds} histories of 10 to 60 transactions by 4 models and two engines, of which {given_up} were too \
         many frontiers; the models held {held:?} times, with {decisions} decisions"
    );
    assert!(held.iter().all(|&held| held > rounds / 50 && held < rounds * 19 / 20));
    assert!(decisions > cases(10_000) && given_up < rounds / 20);
}

/// An unknown outcome ends a process, and the memory per transaction grows with the number of sessions. These 2,000
/// consecutive processes fit into the budget only if they share sessions.
#[test]
fn processes_that_take_turns_need_no_memory() {
    let txn = |n: u64| {
        let before = if n < 2 { Value::Null } else { json!(n - 1 - u64::from(n % 10 == 1)) };
        let mops = |read: &Value| json!([["r", n % 7, null], ["r", "x", read], ["w", "x", n]]);
        let (kind, told) = match n % 10 {
            0 => (Type::Info, Value::Null),
            _ => (Type::Ok, mops(&before)),
        };
        let op = |kind, value| {
            Op::new("txn").process(Process::Client((n as u32 - 1) / 10)).kind(kind).value(value)
        };
        [op(Type::Invoke, mops(&Value::Null)), op(kind, told)]
    };
    let history: History = (1..20_000).flat_map(txn).collect();
    let budget = Budget::default().memory_bytes(64 << 20);
    let verdict = Polygraph::new(PolygraphModel::StrictSerializable).check_within(&history, &budget);
    assert_eq!(verdict.valid, Valid::True, "{}", verdict.summary.as_str());
}

/// Ignoring sessions must give the same verdict as putting each transaction into its own session, although the checker
/// groups transactions into chains of reads instead.
#[test]
fn without_sessions_each_transaction_is_its_own_session() {
    let (rounds, invalid) = (squall_testkit::cases(200_000), AtomicU64::new(0));
    let held = each(rounds, 3, |rng| {
        let count = size(rng);
        let shape = [Mops::Any, Mops::Updates][rng.below(2)];
        let txns = nearly(rng, count, shape);
        let apart: Vec<TinyTxn> =
            (0..).zip(&txns).map(|(process, txn)| TinyTxn { process, ..txn.clone() }).collect();
        let (history, problem) = (oracle::record(&txns), problem(&oracle::record(&apart)));
        let model = MODELS[1 + rng.below(4)];
        let holds = decide(&problem, model, u64::MAX, &Budget::default()).unwrap().answer == Answer::Holds;
        let free = |history: &History| Polygraph::new(model).without_sessions().check(history);
        let verdict = free(&history);
        assert_eq!(
            verdict.valid,
            if holds { Valid::True } else { Valid::False },
            "{model:?} {txns:#?} {verdict:#?}"
        );
        for anomaly in &verdict.anomalies {
            closes(anomaly);
            assert!(anomaly.edges.iter().all(|edge| edge.kind != "session order"), "{anomaly:#?}");
            assert_eq!(free(&history.witness(&anomaly.witness)).valid, Valid::False);
            invalid.fetch_add(1, Ordering::Relaxed);
        }
        [holds, Polygraph::new(model).check(&history).valid == Valid::True]
    });
    println!("{rounds} histories, of which {held:?} held without sessions and with them");
    assert!(held[0] > held[1] + rounds / 50 && invalid.into_inner() > rounds / 50);
}

#[test]
fn the_shortcut_by_times_agrees_with_the_search() {
    let (budget, models) = (Budget::default(), [MODELS[1], MODELS[2], MODELS[4]]);
    let (proved, refuted) = (AtomicU64::new(0), AtomicU64::new(0));
    let rounds = cases(100_000);
    each(rounds, 3, |rng| {
        let count = size(rng);
        let txns = if rng.below(2) == 0 { nearly(rng, count, Mops::Any) } else { random(rng, 6) };
        let history = oracle::record(&txns);
        let parsed = Txns::parse(&history, Shape::Registers, &budget).unwrap();
        let reads = collect(&parsed, false, &budget).unwrap();
        let mut problem = Problem::new(&reads.draft, &budget).unwrap();
        models.map(|model| {
            let holds = |problem: &Problem| {
                decide(problem, model, u64::MAX, &budget).unwrap().answer == Answer::Holds
            };
            let expected = holds(&problem);
            match timed::decide_by_times(&mut problem, model, u64::MAX, &budget).unwrap().map(|it| it.answer)
            {
                Some(Answer::Fails(core)) => {
                    assert!(
                        !expected && !holds(&problem.only(&core, &budget).unwrap()),
                        "{model:?} {txns:#?}"
                    );
                    refuted.fetch_add(1, Ordering::Relaxed);
                }
                Some(answer) => {
                    assert!(expected && answer == Answer::Holds, "{model:?} {txns:#?}");
                    proved.fetch_add(1, Ordering::Relaxed);
                }
                None => {}
            }
            expected
        })
    });
    assert!(proved.into_inner() > rounds as u64 / 10 && refuted.into_inner() > rounds as u64 / 10);
}

#[test]
fn inference_in_windows_of_time_finds_the_same_order() {
    let budget = Budget::default();
    let rounds = cases(100_000);
    let acyclic = each(rounds, 4, |rng| {
        let count = size(rng);
        let txns = if rng.below(2) == 0 { nearly(rng, count, Mops::Any) } else { random(rng, 6) };
        let history = oracle::record(&txns);
        let parsed = Txns::parse(&history, Shape::Registers, &budget).unwrap();
        let mut reads = collect(&parsed, false, &budget).unwrap();
        reads.draft.real_time = true;
        let problem = Problem::new(&reads.draft, &budget).unwrap();
        MODELS.map(|model| {
            let [mut slow, mut quick] =
                [(); 2].map(|()| known::Known::new(&problem, model, &budget).unwrap());
            let is_acyclic = slow.grow(&budget).unwrap();
            assert_eq!(quick.grow_quickly(&budget).unwrap(), is_acyclic, "{model:?} {txns:#?}");
            let nodes = 0..if is_acyclic { slow.layout.nodes } else { 0 };
            for (from, to) in nodes.clone().flat_map(|from| nodes.clone().map(move |to| (from, to))) {
                assert_eq!(
                    quick.reaches(from, to),
                    slow.reaches(from, to),
                    "{model:?} {from} {to} {txns:#?}"
                );
            }
            is_acyclic
        })
    });
    assert!(acyclic.iter().all(|&count| count > rounds / 50));
}
