//! All small histories: every interval order with every assignment of operations.

use super::{LEAST_FIRST, QUEUE, STACK, brute};
use crate::objects::collection::decision::Decision;
use crate::objects::collection::object::{Effect, NEVER, Object, Op};
use crate::objects::collection::{Kind, judge_container, set};

/// All ways for `count` intervals to overlap (interval orders). Each interval is given by its first and last block of
/// time, and every block starts one interval and ends one. These are Fishburn's matrices: 1, 2, 5, 15, 53, 217, ….
fn interval_orders(count: usize) -> Vec<Vec<(usize, usize)>> {
    let mut all = Vec::new();
    for blocks in 1..=count {
        let cells: Vec<(usize, usize)> =
            (0..blocks).flat_map(|first| (first..blocks).map(move |last| (first, last))).collect();
        let mut stack = vec![(0, Vec::new())];
        while let Some((cell, order)) = stack.pop() {
            if order.len() == count {
                let full = |pick: fn(&(usize, usize)) -> usize| {
                    (0..blocks).all(|block| order.iter().any(|cell| pick(cell) == block))
                };
                if full(|cell| cell.0) && full(|cell| cell.1) {
                    all.push(order);
                }
            } else if cell < cells.len() {
                stack.push((cell + 1, order.clone()));
                let mut more = order;
                more.push(cells[cell]);
                stack.push((cell, more));
            }
        }
    }
    all
}

/// An operation to be placed: what it does, to which value, and whether it returns.
type Todo = (Effect, u32, bool);

/// Builds an object in which operation `i` of `todo` has interval `i` of `order`. `None` if an operation that never
/// returns would get an interval that ends before the last block.
fn object(order: &[(usize, usize)], todo: &[Todo], values: u32) -> Option<Object> {
    // Block `b` starts at position `2 * b * count`. Its first half holds invocations, and its second half completions.
    let (count, blocks) = (order.len() as u32, order.iter().map(|cell| cell.1).max()? + 1);
    let mut ops = Vec::new();
    for (at, (&(first, last), &(act, value, returns))) in order.iter().zip(todo).enumerate() {
        if !returns && last + 1 < blocks {
            return None;
        }
        let end = if returns { (2 * last as u32 + 1) * count + at as u32 } else { NEVER };
        ops.push(Op { start: 2 * first as u32 * count + at as u32, end, value, act });
    }
    ops.sort_unstable_by_key(|op| op.start);
    Some(Object::of(ops, 2 * blocks as u32 * count, values))
}

/// Calls `visit` with every distinct permutation of `todo`.
fn permutations(todo: &[Todo], visit: &mut impl FnMut(&[Todo])) {
    let mut todo: Vec<(usize, Todo)> =
        todo.iter().map(|op| (todo.iter().position(|other| other == op).unwrap(), *op)).collect();
    todo.sort_unstable_by_key(|&(number, _)| number);
    loop {
        visit(&todo.iter().map(|&(_, op)| op).collect::<Vec<_>>());
        let Some(at) = todo.windows(2).rposition(|pair| pair[0].0 < pair[1].0) else { break };
        let with = todo.iter().rposition(|&(number, _)| number > todo[at].0).unwrap();
        todo.swap(at, with);
        todo[at + 1..].reverse();
    }
}

#[derive(Default, Debug)]
struct Count {
    all: usize,
    legal: usize,
    unsure: usize,
}

impl Count {
    fn compare(&mut self, kind: Kind, object: &Object) {
        let expected = brute::linearizable(kind, &object.ops);
        self.all += 1;
        self.legal += usize::from(expected);
        if kind == Kind::Set {
            let judged = set::judge(object);
            if judged.repeated.is_empty() {
                assert_eq!(judged.illegal.is_empty(), expected, "{}", brute::show(&object.ops));
            } else {
                self.unsure += 1;
            }
            return;
        }
        let (facts, decision) = judge_container(kind, object);
        let illegal = !facts.flaws.is_empty() || matches!(decision, Decision::Illegal(_));
        if !illegal && (!facts.distinct || decision == Decision::Unsure) {
            self.unsure += 1;
        } else {
            assert_eq!(
                !illegal,
                expected,
                "{kind:?} {decision:?} {:?} {}",
                facts.flaws,
                brute::show(&object.ops)
            );
        }
    }
}

/// Checks all histories of `count` operations built from `units`. A unit is all operations on one value, or a single
/// operation.
fn exhaust(kind: Kind, count: usize, units: &[&[(Effect, bool)]], tally: &mut Count) {
    let orders = interval_orders(count);
    let mut stack: Vec<(Vec<usize>, usize)> = vec![(vec![], 0)];
    while let Some((chosen, size)) = stack.pop() {
        // The values of a priority queue have different priorities, so the order of the units matters for it.
        let least =
            if matches!(kind, Kind::PriorityQueue { .. }) { 0 } else { chosen.last().copied().unwrap_or(0) };
        for (unit, ops) in units.iter().enumerate().skip(least) {
            if size + ops.len() <= count {
                stack.push(([chosen.clone(), vec![unit]].concat(), size + ops.len()));
            }
        }
        if size < count {
            continue;
        }
        let todo: Vec<Todo> = (0..)
            .zip(&chosen)
            .flat_map(|(value, &unit)| {
                units[unit].iter().map(move |&(act, returns)| match act {
                    Effect::Empty | Effect::RemoveAny => (act, 0, returns),
                    _ => (act, value, returns),
                })
            })
            .collect();
        permutations(&todo, &mut |todo| {
            for order in &orders {
                // Skip symmetric duplicates: operations with equal intervals must be in ascending order.
                let twice =
                    (1..count).any(|at| order[at - 1] == order[at] && key(todo[at - 1]) > key(todo[at]));
                if let Some(object) = object(order, todo, chosen.len() as u32).filter(|_| !twice) {
                    tally.compare(kind, &object);
                }
            }
        });
    }
}

fn key(todo: Todo) -> (u8, u32, bool) {
    (todo.0 as u8, todo.1, todo.2)
}

const INSERT: &[(Effect, bool)] = &[(Effect::Insert, true)];
const BOTH: &[(Effect, bool)] = &[(Effect::Insert, true), (Effect::Remove, true)];
const CRASHED: &[(Effect, bool)] = &[(Effect::Insert, false)];
const CRASHED_BOTH: &[(Effect, bool)] = &[(Effect::Insert, false), (Effect::Remove, true)];
const NOWHERE: &[(Effect, bool)] = &[(Effect::Remove, true)];
const TWICE: &[(Effect, bool)] = &[(Effect::Insert, true), (Effect::Remove, true), (Effect::Remove, true)];
const EMPTY: &[(Effect, bool)] = &[(Effect::Empty, true)];
const ANY: &[(Effect, bool)] = &[(Effect::RemoveAny, false)];
const PEEKED: &[(Effect, bool)] = &[(Effect::Insert, true), (Effect::Peek, true)];
const PEEKED_BOTH: &[(Effect, bool)] =
    &[(Effect::Insert, true), (Effect::Peek, true), (Effect::Remove, true)];

const UNITS: &[&[(Effect, bool)]] = &[INSERT, BOTH, CRASHED, CRASHED_BOTH, NOWHERE, TWICE, EMPTY, ANY];

fn all_small(kind: Kind, more: &[&[(Effect, bool)]]) {
    let units = [UNITS, more].concat();
    let mut tally = Count::default();
    for count in 1..=4 {
        exhaust(kind, count, &units, &mut tally);
    }
    exhaust(kind, 5, &[INSERT, BOTH, CRASHED_BOTH, EMPTY, ANY], &mut tally);
    println!("{kind:?}: {tally:?} histories of up to 5 operations");
    assert!(0 < tally.legal && tally.legal < tally.all && tally.unsure * 20 < tally.all, "{tally:?}");
}

#[test]
fn all_small_queues() {
    assert_eq!([1, 2, 3, 4, 5, 6].map(|count| interval_orders(count).len()), [1, 2, 5, 15, 53, 217]);
    all_small(QUEUE, &[]);
}

#[test]
fn all_small_stacks() {
    all_small(STACK, &[]);
}

#[test]
fn all_small_priority_queues() {
    all_small(LEAST_FIRST, &[PEEKED, PEEKED_BOTH]);
}

#[test]
fn all_queues_and_stacks_of_six_operations_on_three_values() {
    for kind in [QUEUE, STACK, LEAST_FIRST] {
        let mut tally = Count::default();
        exhaust(kind, 6, &[BOTH], &mut tally);
        println!("{kind:?}: {tally:?} histories of 6 operations");
        assert!(0 < tally.legal && tally.legal < tally.all && tally.unsure == 0, "{tally:?}");
    }
}

/// The elements of a set are independent, so histories of a single element cover all cases.
#[test]
fn all_small_sets() {
    let acts = [
        (Effect::Insert, true),
        (Effect::Insert, false),
        (Effect::Remove, true),
        (Effect::Remove, false),
        (Effect::RemovePresent, true),
        (Effect::Present, true),
        (Effect::Absent, true),
    ];
    let mut tally = Count::default();
    for count in 1..=6 {
        let orders = interval_orders(count);
        for choice in 0..acts.len().pow(count as u32) {
            let todo: Vec<Todo> = (0..count as u32)
                .map(|at| acts[choice / acts.len().pow(at) % acts.len()])
                .map(|(act, returns)| (act, 0, returns))
                .collect();
            let number = |wanted: &[Effect]| todo.iter().filter(|op| wanted.contains(&op.0)).count();
            if number(&[Effect::Insert]) > 1 || number(&[Effect::Remove, Effect::RemovePresent]) > 1 {
                continue;
            }
            for order in &orders {
                let twice =
                    (1..count).any(|at| order[at - 1] == order[at] && key(todo[at - 1]) > key(todo[at]));
                if let Some(object) = object(order, &todo, 1).filter(|_| !twice) {
                    tally.compare(Kind::Set, &object);
                }
            }
        }
    }
    println!("{tally:?} sets of up to 6 operations");
    assert!(0 < tally.legal && tally.legal < tally.all && tally.unsure == 0, "{tally:?}");
}
