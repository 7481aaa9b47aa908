//! The histories that are measured.

use std::io::{self, Write};

use squall_history::{History, Type, write_jsonl};
use squall_testkit::Random;
use squall_testkit::histories::collections::{Order, Use, collection};
use squall_testkit::histories::isolated::{self, Store};
use squall_testkit::histories::simulated::{Shape, simulate};
use squall_testkit::histories::{registers as sessions, stores, with_stale_read};

use crate::registers::{self, Load, foreign, jepsen, own, porcupine};

/// Writes a history.
type Writer = Box<dyn Fn(&mut dyn Write) -> io::Result<()>>;

pub(crate) struct Row {
    pub(crate) name: &'static str,
    /// Rows with the same file name have the same history.
    pub(crate) file: &'static str,
    pub(crate) write: Writer,
    /// The flags of `squall check`.
    pub(crate) flags: &'static str,
    pub(crate) is_valid: bool,
    /// The name of the fastest other checker, followed by its arguments.
    pub(crate) peer: &'static str,
}

impl Row {
    fn new(name: &'static str, file: &'static str, write: Writer) -> Row {
        Row { name, file, write, flags: "", is_valid: true, peer: "" }
    }

    fn flags(self, flags: &'static str) -> Row {
        Row { flags, ..self }
    }

    fn peer(self, peer: &'static str) -> Row {
        Row { peer, ..self }
    }

    fn invalid(self) -> Row {
        Row { is_valid: false, ..self }
    }
}

pub(crate) fn all() -> Vec<Row> {
    [of_registers(), of_collections(), of_weak_isolation(), of_strong_models()]
        .into_iter()
        .flatten()
        .collect()
}

fn jsonl(history: impl Fn() -> History + 'static) -> Writer {
    Box::new(move |out| write_jsonl(&history(), out))
}

fn of_registers() -> Vec<Row> {
    let row = |name, file, load: Load| Row::new(name, file, Box::new(move |out| registers::write(load, out)));
    let plain = Load { ops: 1_000_000, keys: 1_000, appends: 0.0, time_outs: 0.0, line: own };
    let kv = Load { keys: 10_000, line: porcupine, ..plain };
    vec![
        row("10^6 register operations on 1,000 keys, JSON lines", "registers.jsonl", plain),
        row(
            "the same with named processes and a further field",
            "named.jsonl",
            Load { line: foreign, ..plain },
        ),
        row(
            "10^6 operations on one register, Jepsen's log",
            "jepsen.log",
            Load { keys: 1, line: jepsen, ..plain },
        ),
        row("10^6 puts and gets on 10^4 keys, Porcupine's format", "kv.edn", kv).peer("porcupine"),
        row("the same with 40 % appends", "appends.edn", Load { appends: 0.4, ..kv }).peer("porcupine"),
        row(
            "10^5 operations on one key, 10 % time-outs",
            "time-outs.jsonl",
            Load { ops: 100_000, keys: 1, time_outs: 0.1, ..plain },
        ),
    ]
}

fn of_collections() -> Vec<Row> {
    let row = |name, file, order, words| {
        Row::new(name, file, Box::new(move |out| write_fastlin(order, words, out))).peer("fastlin -x")
    };
    vec![
        row("queue, 10^6 operations", "queue.log", Order::Fifo, ["queue", "enq", "deq"]),
        row("stack, 10^6 operations", "stack.log", Order::Lifo, ["stack", "push", "pop"]),
        row("set, 10^6 operations", "set.log", Order::Named, ["set", "insert", "remove"]),
        row("priority queue, 10^6 operations", "heap.log", Order::Least, ["priorityqueue", "insert", "poll"]),
    ]
}

/// Writes a history in fastlin's format, whose values have 31 bits and whose priority queues return the greatest.
fn write_fastlin(order: Order, [object, add, remove]: [&str; 3], out: &mut dyn Write) -> io::Result<()> {
    let history = collection(Use { order, ops: 1_000_000, clients: 10, crash_every: 0, empties: false }, 1);
    let mut values = Vec::from_iter(history.iter().filter_map(|event| event.value().as_i64()));
    values.sort_unstable();
    values.dedup();
    let pairs = history.pairs();
    writeln!(out, "# {object}")?;
    for end in history.iter().filter(|event| event.kind() == Type::Ok) {
        let method = if ["enqueue", "push", "add", "insert"].contains(&end.f()) { add } else { remove };
        let value = end.value().as_i64().expect("the collection is never empty");
        let rank = values.partition_point(|&other| other < value);
        let value = if order == Order::Least { values.len() - rank } else { rank + 1 };
        let start = pairs.of(end.index()).expect("an invocation");
        writeln!(out, "{method} {value} {} {}", start + 1, end.index() + 1)?;
    }
    Ok(())
}

fn of_weak_isolation() -> Vec<Row> {
    let awdit = |txns| -> Writer {
        let load = sessions::Load { txns, mops: 8, sessions: 100, keys: 1_000, lag: 0 };
        Box::new(move |out| {
            writeln!(out, "{}=====", sessions::awdit(&sessions::registers(&mut Random(1), load)))?;
            // AWDIT has no initial values.
            (0..load.keys).try_for_each(|key| writeln!(out, "w {key} 0"))
        })
    };
    let row = |name| Row::new(name, "sessions-5.txt", awdit(100_000));
    vec![
        row("read committed, 10^5 transactions")
            .flags("-m read-committed")
            .peer("awdit check -f test -i read-committed"),
        row("read atomic, 10^5 transactions")
            .flags("-m read-atomic")
            .peer("awdit check -f test -i read-atomic"),
        row("causal, 10^5 transactions").flags("-m causal").peer("awdit check -f test -i causal"),
        Row::new("causal, 10^6 transactions", "sessions-6.txt", awdit(1_000_000)).flags("-m causal"),
    ]
}

/// Writes a serializable history of 20 sessions in dbcop's binary format.
fn write_dbcop(txns: usize, mops: usize, out: &mut dyn Write) -> io::Result<()> {
    let load = sessions::Load { txns, mops, sessions: 20, keys: 1_000, lag: 0 };
    let all = sessions::registers(&mut Random(1), load);
    let integer = |n: usize| (n as u64).to_le_bytes();
    out.write_all(&[0, load.sessions, load.keys, txns, mops].map(integer).concat())?;
    for text in ["generated", "2026-01-01T00:00:00+00:00", "2026-01-01T00:00:01+00:00"] {
        out.write_all(&[&integer(text.len()), text.as_bytes()].concat())?;
    }
    out.write_all(&integer(load.sessions))?;
    for session in 0..load.sessions {
        let own = || all.iter().filter(|(of, _)| *of == session);
        out.write_all(&integer(own().count()))?;
        for (_, steps) in own() {
            out.write_all(&integer(steps.len()))?;
            for step in steps {
                let kind = [u8::from(step.write)];
                out.write_all(&[&kind[..], &integer(step.key), &integer(step.value), &[1]].concat())?;
            }
            out.write_all(&[1])?;
        }
    }
    Ok(())
}

fn of_strong_models() -> Vec<Row> {
    let store = |txns, store| {
        let load = isolated::Load { txns, clients: 20, mops: 8, keys: 1_000, reads: 50, skew: 0.0 };
        isolated::transactions(&mut Random(1), load, store)
    };
    let valid = |name, file, txns, kind| Row::new(name, file, jsonl(move || store(txns, kind)));
    let stale = |name, file, kind| {
        Row::new(name, file, jsonl(move || with_stale_read(&store(100_000, kind), 20))).invalid()
    };
    let shape = Shape { ops: 100_000, clients: 10, keys: 10, values: 0, crash_every: 0, cas: false };
    let single = move || simulate(shape, 1).into_iter().collect::<History>();
    let (serial, snapshots) = ("-c txn-serializable", "-c txn-snapshot-isolation");
    vec![
        Row::new(
            "list-append, 10^5 transactions",
            "lists.jsonl",
            jsonl(|| stores::lists(&mut Random(1), 100_000, 20)),
        )
        .peer("adya check -m list-append -c strict-serializable"),
        Row::new(
            "serializable, 2,000 transactions without times",
            "sessions.bincode",
            Box::new(|out| write_dbcop(2_000, 15, out)),
        )
        .flags(serial)
        .peer("veristrong --pruning fast"),
        valid("serializable, 10^4 transactions", "serial-4.jsonl", 10_000, Store::Serial).flags(serial),
        valid("serializable, 10^5 transactions", "serial-5.jsonl", 100_000, Store::Serial).flags(serial),
        stale("serializable, 10^5 with a stale read", "serial-stale.jsonl", Store::Serial).flags(serial),
        valid("snapshot isolation, 10^5 transactions", "si.jsonl", 100_000, Store::Snapshot).flags(snapshots),
        stale("snapshot isolation, 10^5 with a stale read", "si-stale.jsonl", Store::Snapshot)
            .flags(snapshots),
        Row::new("sequential, 10^5 operations", "single.jsonl", jsonl(single)).flags("-m sequential"),
        Row::new(
            "sequential, 10^5 with a stale read",
            "stale.jsonl",
            jsonl(move || with_stale_read(&single(), 20)),
        )
        .flags("-m sequential")
        .invalid(),
    ]
}
