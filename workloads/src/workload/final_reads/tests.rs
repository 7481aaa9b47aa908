//! Tests that the final reads of each workload reach its oldest keys, also if nodes fail.

use squall_checkers::checker::check_all;
use squall_checkers::{Budget, Op, Process, Valid, Value};

use crate::client::AtomClient;
use crate::generator::{Gaps, GeneratorExt as _, Reply, Simulation, clients};
use crate::workload::find;
use crate::workload::testing::test_options;

const OPS: usize = 1500;

/// The verdict and the gaps of a run with very many keys. `last` answers the final reads, given the store.
fn run(name: &str, mut last: impl FnMut(&AtomClient, &Op) -> Reply) -> (Valid, Gaps) {
    let entry = find(name).unwrap();
    let workload = (entry.build)(&test_options(6, 3, 1));
    let reads = workload.final_generator.unwrap();
    let keys = reads.written_keys().unwrap();
    let store = AtomClient::new().serving(entry.op_set);
    let mut invoked = 0;
    let reply = |op: &Op, _: &mut _| {
        invoked += 1;
        if invoked <= OPS { Reply::from(store.apply(op)) } else { last(&store, op) }
    };
    let schedule = Simulation::new(6).run_with(clients(workload.generator.limit(OPS).then(reads)), reply);
    let history = schedule.unwrap().events.into_iter().collect();
    (check_all(name, &workload.checkers, &history, &Budget::default()).valid, keys.gaps())
}

/// The answer of a store that has lost its keys below 10.
fn without_oldest(store: &AtomClient, op: &Op) -> Reply {
    let mut completion = store.apply(op);
    let is_old = |key: &Value| key.as_u64().is_some_and(|key| key < 10);
    match (&*op.f, &mut completion.value) {
        ("read", Some(pair)) if is_old(&pair[0]) => pair[1] = Value::Null,
        ("txn", Some(Value::Array(steps))) => {
            steps.iter_mut().filter(|step| is_old(&step[1])).for_each(|step| step[2] = Value::Null);
        }
        ("poll", Some(steps)) => steps[0][1] = serde_json::json!({}),
        _ => {}
    }
    Reply::from(completion)
}

/// Regression: only the youngest keys were read at the end, or none, so a store that lost cold data passed.
#[test]
fn the_loss_of_the_oldest_keys_is_a_violation_or_a_gap() {
    for name in ["append", "append-short", "rw-register", "multi-register", "register", "overload"] {
        assert_eq!(run(name, without_oldest).0, Valid::False, "{name}");
    }
    for name in
        ["write-skew", "long-fork", "causal", "sequential", "session", "staleness", "convergence-register"]
    {
        let (_, gaps) = run(name, without_oldest);
        assert!(!gaps.lost.is_empty() && gaps.lost.iter().all(|&key| key < 10), "{name}: {gaps:?}");
    }
    assert_eq!(run("log", without_oldest).1.lost, [0, 1, 2, 3]);
}

#[test]
fn one_node_that_answers_reads_every_key() {
    for name in ["append", "register", "long-fork", "causal"] {
        let (valid, gaps) = run(name, |store, op| match op.process {
            Process::Client(id) if id % 3 == 2 => Reply::from(store.apply(op)),
            _ => Reply::fail(),
        });
        assert_eq!((valid, gaps), (Valid::True, Gaps::default()), "{name}");
    }
}

#[test]
fn a_key_whose_reads_always_fail_is_the_only_gap() {
    let mut failed = None;
    let (_, gaps) =
        run("register", |store, op| match *failed.get_or_insert(op.value[0].clone()) == op.value[0] {
            true => Reply::info(),
            false => Reply::from(store.apply(op)),
        });
    assert_eq!(gaps.unread, [failed.unwrap().as_u64().unwrap() as usize]);
}
