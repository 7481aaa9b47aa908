//! `register`: reads, writes and compare-and-set on independent keys.
//!
//! # What it does
//!
//! Each key is a register that starts as `null`. Each group of threads has its own keys. A group has two threads per
//! node (or all threads, if there are fewer), so every node serves a reader and a writer of the same key at the same
//! time. Half of a group only read; the others write and compare-and-set. The halves are separate because a leaderless
//! cluster blocks writers for seconds, and that is exactly when a deposed leader may still answer reads. With a single
//! node, all threads do everything. After [`Options::ops_per_key`] operations a new key takes a key's place. In a
//! cluster of more than nine nodes a group has about 18 threads, and so uses only some nodes.
//!
//! Keys bound the cost of checking. In the worst case, linearizability checking is exponential in the number of
//! concurrent operations, and an indeterminate operation stays concurrent forever. A new key starts without any.
//!
//! # Which values
//!
//! Every `write` and every `cas` sets a value that the key has never had before: 1, 2, 3, … Jepsen's register draws
//! from 0 to 4 instead, so that a random `cas` sometimes succeeds. But then a stale read can pass by chance, because
//! the same value was written again. With unique values a read identifies the write that it saw. So violations cannot
//! hide, and the same history can be checked for causal consistency and session guarantees, which need the reads-from
//! relation.
//!
//! A `cas` must still succeed often enough to matter. So it expects one of the last three values observed by an
//! acknowledged read, write or `cas`, most often the last. With several writers that is only sometimes the current
//! value, so both outcomes are tested.
//!
//! # Keys that only grow
//!
//! A `write` or a `delete` destroys the evidence that an earlier update was lost, or that a replica has missed it. So
//! each group works on two keys at a time, and after its first write the odd one is changed only by a `cas` from its
//! latest value. A replica that lacks one of these updates can apply none of the later ones.
//!
//! # The end
//!
//! After the cluster is healed, every written key is read again. This detects lost writes that no earlier read
//! observed, and replicas that disagree.
//!
//! # Deletes
//!
//! If a target's clients support deletes ([`register_with_deletes`]), one in nine updates of an even key is a `delete`,
//! and one in three on every second of them: only a delete takes a key back to a state that it has had before. Some
//! keys end up deleted, so a deleted value that reappears is detected. A deleted key reads as `null`, like one that was
//! never written, and a `cas` may expect `null` too. The checkers work out which delete a `null` came from.

use std::sync::{Arc, Mutex};

use squall_checkers::parallel::Locked;
use squall_checkers::{Op, Type, Value};

use super::final_reads::{Shape, WrittenKeys};
use super::{Options, Workload};
use crate::Generator;
use crate::generator::{
    Context, GeneratorExt as _, concurrent_keys, forever, from_fn, mix, mix_weighted, reserve,
};

/// The number of recent values that a `cas` may expect.
const RECENT: usize = 3;

/// How many observations ago the value that a `cas` expects was seen. One entry is picked uniformly, so the latest
/// value is twice as likely as each other.
const LOOK_BACK: [usize; 4] = [0, 0, 1, 2];

/// The maximum number of threads on one key. The cost of checking grows exponentially with their number.
const GROUP_MAX: usize = 18;

/// The operations that change a key.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Updates {
    /// A write, and then only `cas`.
    Growing,
    Overwriting,
    /// Also deletes, with this weight against 8 for the others.
    Deleting(u32),
}

/// The generator's state for one key.
#[derive(Debug, Default)]
struct Register {
    /// The value written last: values count from 1.
    last: u64,
    /// The recently observed values, with 0 for `null`. The `i`-th observed value is at `i % RECENT`.
    recent: [u64; RECENT],
    seen: usize,
    /// Whether the workload deletes keys.
    deletes: bool,
}

impl Register {
    fn fresh(&mut self) -> u64 {
        self.last += 1;
        self.last
    }

    fn saw(&mut self, value: u64) {
        self.recent[self.seen % RECENT] = value;
        self.seen += 1;
    }

    /// Takes note of an acknowledged operation.
    fn observe(&mut self, event: &Op) {
        let value = match event.f.as_ref() {
            "read" | "write" | "delete" => &event.value,
            "cas" => &event.value[1],
            _ => return,
        };
        let null = (self.deletes && value.is_null()).then_some(0);
        if let (Type::Ok, Some(value)) = (event.kind, value.as_u64().or(null)) {
            self.saw(value);
        }
    }

    fn write(&mut self) -> Op {
        Op::new("write").value(self.fresh())
    }

    /// A `cas` from a recently observed value, or a write if no value has been observed yet.
    fn cas(&mut self, ctx: &mut Context<'_>) -> Op {
        let back = *ctx.choose(&LOOK_BACK);
        self.cas_from(back)
    }

    /// A `cas` from the value that was observed `back` observations before the latest.
    fn cas_from(&mut self, back: usize) -> Op {
        let Some(at) = self.seen.checked_sub(1 + back.min(self.seen.saturating_sub(1))) else {
            return self.write();
        };
        let old = match self.recent[at % RECENT] {
            0 => Value::Null,
            value => value.into(),
        };
        Op::new("cas").value(Value::Array(vec![old, self.fresh().into()]))
    }
}

/// The generator for one key. If `apart`, half of the threads read and the others update. Otherwise all threads do
/// everything.
fn one_key(threads: usize, apart: bool, updates: Updates) -> impl Generator + use<> {
    let deletes = matches!(updates, Updates::Deleting(_));
    let register = Arc::new(Mutex::new(Register { deletes, ..Register::default() }));
    let change = |make: fn(&mut Register, &mut Context<'_>) -> Op| {
        let register = register.clone();
        from_fn(move |ctx| make(&mut register.locked(), ctx))
    };
    let read = || forever(Op::new("read")).boxed();
    let write = change(|register, _| register.write()).boxed();
    let cas = change(Register::cas).boxed();
    let changes = match updates {
        Updates::Growing => vec![(1, change(|register, _| register.cas_from(0)).boxed())],
        Updates::Overwriting => vec![(1, write), (1, cas)],
        Updates::Deleting(weight) => vec![(4, write), (4, cas), (weight, forever(Op::new("delete")).boxed())],
    };
    let all = match threads {
        _ if !apart => {
            let half = changes.iter().map(|(weight, _)| weight).sum();
            mix_weighted([(half, read())].into_iter().chain(changes)).boxed()
        }
        _ => reserve([(threads / 2, read())], mix_weighted(changes).boxed()).boxed(),
    };
    all.on_update(move |event| register.locked().observe(event))
}

/// Reads, writes and compare-and-set on independent keys; op set `register`.
pub fn register(options: &Options) -> Workload {
    workload(options, false)
}

/// Like [`register()`], with deletes; op set `register-delete`.
pub(crate) fn register_with_deletes(options: &Options) -> Workload {
    workload(options, true).op_set("register-delete")
}

fn workload(options: &Options, deletes: bool) -> Workload {
    // Use at least four threads, so that even a single node gets concurrent updates of one key.
    let threads = options.concurrency.clamp(1, (2 * options.nodes.len()).clamp(4, GROUP_MAX));
    let apart = threads > 1 && options.nodes.len() > 1;
    let ops_per_key = options.ops_per_key.max(1);
    let every_second_key = |first: u64| {
        concurrent_keys(threads, (first..).step_by(2), move |key| {
            let updates = match key.as_u64().unwrap_or_default() % 4 {
                1 | 3 => Updates::Growing,
                _ if !deletes => Updates::Overwriting,
                0 => Updates::Deleting(1),
                _ => Updates::Deleting(4),
            };
            one_key(threads, apart, updates).limit(ops_per_key)
        })
    };
    let main = mix([every_second_key(0), every_second_key(1)]);
    Workload::new("register", main)
        .covering_repeatedly(WrittenKeys::new(Shape::Registers, options))
        .built_in()
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use squall_checkers::{Valid, Verdict};

    use super::*;
    use crate::client::{AtomClient, Fault};
    use crate::generator::{Reply, Schedule, Simulation, assert_text, clients};
    use crate::workload::testing::{simulate, test_options};

    fn play(concurrency: usize, nodes: usize) -> Schedule {
        let options = test_options(concurrency, nodes, 100);
        simulate(&options, register(&options), &AtomClient::new(), 1000.0, 2000).0
    }

    #[test]
    fn the_operations_on_a_key_match_the_expected_schedule() {
        let workload = register(&test_options(4, 2, 8));
        let client = AtomClient::new();
        let schedule = Simulation::new(4)
            .run_with(clients(workload.generator.limit(12)), |op, _| Reply::from(client.apply(op)))
            .unwrap();
        assert_text(
            &schedule,
            "
                0.000 4 3 write [1,1]
                0.000 1 0 read [0,null]
                0.000 3 2 write [1,2]
                0.000 2 1 read [1,null]
                1.000 1 0 read [0,null]
                1.000 4 3 write [0,1]
                1.000 3 2 cas [1,[2,3]]
                1.000 2 1 read [1,null]
                2.000 4 3 cas [0,[1,2]]
                2.000 3 2 cas [0,[1,3]]
                2.000 2 1 read [1,null]
                2.000 1 0 read [1,null]
            ",
        );
    }

    #[test]
    fn values_are_never_written_twice() {
        let schedule = play(10, 5);
        let mut written = HashSet::new();
        for op in schedule.invocations() {
            let value = match op.f.as_ref() {
                "write" => &op.value[1],
                "cas" => &op.value[1][1],
                _ => continue,
            };
            assert!(written.insert((op.value[0].clone(), value.clone())), "{op} writes an old value");
        }
    }

    #[test]
    fn cas_succeeds_and_fails() {
        let schedule = play(10, 5);
        let count = |kind| schedule.events.iter().filter(|op| op.f == "cas" && op.kind == kind).count();
        assert!(count(Type::Ok) > 100 && count(Type::Fail) > 50, "{} {}", count(Type::Ok), count(Type::Fail));
    }

    #[test]
    fn a_replica_that_misses_any_update_of_an_odd_key_ends_with_another_value() {
        let options = test_options(1, 1, 40);
        let client = AtomClient::new();
        let main = clients(register_with_deletes(&options).generator.limit(2000));
        let schedule = Simulation::new(1).run_with(main, |op, _| Reply::from(client.apply(op))).unwrap();
        let is_update = |op: &&Op| op.kind == Type::Ok && op.f != "read";
        let last_value = |key: u64, missed: Option<usize>| {
            let replica = AtomClient::new();
            let updates = schedule.events.iter().filter(is_update).filter(|op| op.value[0] == key);
            for (_, op) in updates.enumerate().filter(|(nth, _)| Some(*nth) != missed) {
                replica.apply(op);
            }
            replica.apply(&Op::new("read").value(serde_json::json!([key, null]))).value
        };
        let shows_every_miss = |key| (0..8).all(|nth| last_value(key, Some(nth)) != last_value(key, None));
        assert_eq!(Vec::from_iter((0..8).filter(|&key| shows_every_miss(key))), [1, 3, 5, 7]);
    }

    #[test]
    fn one_thread_reads_and_writes() {
        let schedule = play(1, 5);
        let fs: HashSet<_> = schedule.invocations().map(|op| op.f.clone()).collect();
        assert_eq!(fs.len(), 3);
    }

    fn judge(fault: Fault) -> Verdict {
        let options = test_options(10, 5, 100);
        simulate(&options, register(&options), &AtomClient::with_fault(fault), 1000.0, 2000).1
    }

    #[test]
    fn a_correct_store_passes() {
        let verdict = judge(Fault::None);
        assert_eq!(verdict.valid, Valid::True, "{verdict:?}");
    }

    #[test]
    fn stale_reads_and_lost_writes_are_found() {
        assert_eq!(judge(Fault::StaleRead(50)).valid, Valid::False);
        assert_eq!(judge(Fault::LostWrite(50)).valid, Valid::False);
    }
}
