//! Maelstrom's workloads, under Maelstrom's names: `echo`, `unique-ids` (also squall's name for it), `broadcast`,
//! `g-set`, `g-counter`, `pn-counter`, `lin-kv`, `txn-list-append`, `txn-rw-register` and `kafka`.
//!
//! **Promise.** The same as for the equivalent squall workload: `lin-kv` is `register`, `txn-list-append` is `append`,
//! `txn-rw-register` is `rw-register`, and `kafka` is `log`. A broadcast message, or an addition to a set or a counter,
//! may reach other nodes late, but must eventually reach all of them. `echo` returns what it was sent.
//!
//! **The end.** After the cluster is healed, clients pause for ten seconds, as in Maelstrom, because nodes written for
//! it gossip only every few seconds. Then every node is read. `broadcast` and `g-set` add one more element before the
//! pause.
//!
//! **Judged by** `convergence` with `set-full` (`broadcast`, `g-set`) or `pn-counter` (counters), `echo`, and a checker
//! of the committed offsets of `kafka`.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use rand::Rng as _;
use squall_checkers::Op;

use super::parts::last;
use super::registry::{Entry, entry};
use super::{Options, Workload, append, log, register, rw_register};
use crate::generator::{GeneratorExt as _, from_fn, sleep};

/// The pause in which nodes can gossip their updates.
const QUIET: Duration = Duration::from_secs(10);

/// Until this many elements have been added, half of the operations are reads, as in Maelstrom; messages per operation
/// and stable latencies depend on that mix. Reads then become rare: each returns all elements, so the history would
/// grow quadratically.
const MIXED_MAX: u64 = 3_000;

/// The time between reads after `MIXED_MAX` elements.
const READ_INTERVAL_NS: u64 = 1_000_000_000;

/// The Maelstrom workloads whose names are not in [`super::ALL`].
pub const ALL: &[Entry] = &[
    entry("broadcast", "messages that must reach all nodes (Maelstrom)", "broadcast", broadcast),
    entry("echo", "messages that must come back as they are (Maelstrom)", "echo", echo),
    entry(
        "g-counter",
        "additions to a counter, which all nodes know in the end (Maelstrom)",
        "counter",
        g_counter,
    ),
    entry("g-set", "elements of a set, which all nodes have in the end (Maelstrom)", "set", g_set),
    entry("kafka", "Maelstrom's name for log", "log", |options| named("kafka", log(options))),
    entry("lin-kv", "Maelstrom's name for register", "register", |options| {
        named("lin-kv", register(options))
    }),
    entry(
        "pn-counter",
        "additions to a counter and subtractions, which all nodes know in the end (Maelstrom)",
        "counter-negative",
        pn_counter,
    ),
    entry("txn-list-append", "Maelstrom's name for append", "txn", |options| {
        named("txn-list-append", append(options))
    }),
    entry("txn-rw-register", "Maelstrom's name for rw-register", "txn-register", |options| {
        named("txn-rw-register", rw_register(options))
    }),
];

fn named(name: &str, workload: Workload) -> Workload {
    Workload { name: name.to_owned(), ..workload }.built_in()
}

fn broadcast(options: &Options) -> Workload {
    elements("broadcast", "broadcast", options)
}

fn g_set(options: &Options) -> Workload {
    elements("g-set", "add", options).op_set("set")
}

/// A workload that adds unique elements with the function `f`, and reads them.
fn elements(name: &str, f: &'static str, options: &Options) -> Workload {
    let (added, mut last_read_ns) = (Arc::new(AtomicU64::new(0)), 0);
    let add = move |added: &AtomicU64| Op::new(f).value(added.fetch_add(1, Ordering::Relaxed));
    // `convergence` treats every read after the last update as final. Adding this last element excludes the reads of
    // the main phase, which came before the nodes had time to converge.
    let last_element = {
        let added = added.clone();
        from_fn(move |_| add(&added)).limit(1)
    };
    let operations = from_fn(move |ctx| {
        let is_due = ctx.time_ns >= last_read_ns + READ_INTERVAL_NS;
        if is_due || added.load(Ordering::Relaxed) < MIXED_MAX && ctx.rng.random() {
            last_read_ns = ctx.time_ns;
            return Op::new("read");
        }
        add(&added)
    });
    Workload::new(name, operations)
        .finally(last_element.then(sleep(QUIET)).then(last(options, Op::new("read"))))
        .rereading(options)
        .built_in()
}

fn g_counter(options: &Options) -> Workload {
    sum("g-counter", 1, options).op_set("counter")
}

fn pn_counter(options: &Options) -> Workload {
    sum("pn-counter", -5, options).op_set("counter-negative")
}

/// A counter workload with only final reads, because until the end a node may know any part of the sum.
fn sum(name: &str, least: i64, options: &Options) -> Workload {
    let add = from_fn(move |ctx| Op::new("add").value(ctx.rng.random_range(least..=5)));
    Workload::new(name, add)
        .finally(sleep(QUIET).then(last(options, Op::new("read"))))
        .rereading(options)
        .built_in()
}

fn echo(_: &Options) -> Workload {
    let mut sent = 0_u64;
    let echo = from_fn(move |_| {
        sent += 1;
        Op::new("echo").value(format!("Please echo {sent}"))
    });
    Workload::new("echo", echo).built_in()
}
