//! Large histories of simulated collections: valid ones, and ones with a violation at a known place.

use squall_checkers::{Checker, Collection, History, Linearizable, Op, Type, Valid, Verdict, model};
use squall_testkit::histories::collections::{Order, Use, collection};

const QUEUE: Use = Use { order: Order::Fifo, ops: 100_000, clients: 10, crash_every: 0, empties: false };

fn check(order: Order, history: &History) -> Verdict {
    match order {
        Order::Fifo => Collection::queue().check(history),
        Order::Lifo => Collection::stack().check(history),
        Order::Least => Collection::priority_queue().check(history),
        Order::Named => Collection::set().check(history),
    }
}

#[test]
fn large_collections_are_linearizable() {
    for order in [Order::Fifo, Order::Lifo, Order::Least, Order::Named] {
        for with in [
            Use { order, ..QUEUE },
            Use { order, empties: true, ..QUEUE },
            Use { order, crash_every: 20, ..QUEUE },
            Use { order, crash_every: 20, empties: true, ..QUEUE },
        ] {
            let verdict = check(order, &collection(with, 1));
            assert_eq!(verdict.valid, Valid::True, "{with:?} {verdict:?}");
        }
    }
}

#[test]
fn the_model_of_a_queue_gets_the_engine_of_queues() {
    let verdict = Linearizable::new("mine", model::Queue).steps_max(1).check(&collection(QUEUE, 1));
    assert_eq!((verdict.valid, verdict.checker.as_str()), (Valid::True, "mine"));
}

/// Exchanges the results of two removals that are far from each other.
#[test]
fn removals_out_of_order_are_found() {
    for order in [Order::Fifo, Order::Lifo, Order::Least] {
        let mut ops: Vec<Op> =
            collection(Use { order, ops: 20_000, ..QUEUE }, 2).iter().map(|op| op.to_op()).collect();
        let removal = |op: &Op| op.kind == Type::Ok && matches!(&*op.f, "dequeue" | "pop" | "poll");
        let first = (10_000..ops.len()).find(|&at| removal(&ops[at])).unwrap();
        let second = (first + 500..ops.len()).find(|&at| removal(&ops[at])).unwrap();
        let value = std::mem::take(&mut ops[first].value);
        ops[first].value = std::mem::replace(&mut ops[second].value, value);
        let history: History = ops.iter().cloned().collect();
        let verdict = check(order, &history);
        assert_eq!(verdict.valid, Valid::False, "{order:?} {verdict:?}");
        let witness = &verdict.anomalies[0].witness;
        let part: History = witness.iter().map(|&at| ops[at].clone()).collect();
        assert!(witness.len() <= 16 && check(order, &part).valid == Valid::False, "{order:?} {verdict:?}");
    }
}

/// A few values that are inserted twice must not send the whole history to the general search, which would give up.
#[test]
fn a_few_repeated_values_need_no_search() {
    for (order, crash_every) in
        [Order::Fifo, Order::Lifo, Order::Least].into_iter().flat_map(|order| [(order, 0), (order, 20)])
    {
        let history = collection(Use { order, crash_every, ops: 20_000, ..QUEUE }, 3);
        // Merge adjacent values, which preserves the order of priorities.
        let mut values: Vec<i64> = history.iter().filter_map(|op| op.value().as_i64()).collect();
        values.sort_unstable();
        values.dedup();
        let merged = |value: i64| match values.binary_search(&value) {
            Ok(at) if at % 1_000 == 1 => values[at - 1],
            _ => value,
        };
        let repeated: History =
            history.iter().map(|op| op.to_op().value(op.value().as_i64().map(merged))).collect();
        let verdict = check(order, &repeated);
        assert_eq!(
            (verdict.valid, &verdict.stats["keys_searched"]),
            (Valid::True, &0.into()),
            "{order:?} {crash_every}"
        );
    }
}
