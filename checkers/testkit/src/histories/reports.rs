//! Histories and faults for the tests and the benchmark of reports.

use serde_json::{Value, json};
use squall_history::{FaultEvent, History, Op, Phase, Process, Receipt, Type};

const MS: u64 = 1_000_000;
/// The number of clients in [`registers`].
pub const CLIENTS: usize = 5;

/// A register history on several keys, with one operation per millisecond. During the [`partition`], `stale` reads miss
/// a write to their key.
pub fn registers(ops: usize, stale: usize) -> History {
    let mut values = vec![Vec::new(); 40];
    let mut events = Vec::new();
    let mut left = stale;
    for at in 0..ops {
        // Seven consecutive operations use one key. Each lasts half the interval between two operations of its process.
        let (key, turn) = (at / 7 % values.len(), at % 7);
        let known: &mut Vec<usize> = &mut values[key];
        let begun = at as u64 * MS;
        let op = |f: &'static str, kind, at, value: Value| {
            Op::new(f)
                .process(Process::Client((begun / MS) as u32 % CLIENTS as u32))
                .kind(kind)
                .at(at)
                .value(json!([key, value]))
        };
        let (f, argument, result) = if turn == 0 {
            known.push(at);
            ("write", json!(at), json!(at))
        } else {
            // A stale read is planted at turn 4, the first read that begins after the write has ended.
            let old = turn == 4 && known.len() > 1 && left > 0 && (1_000..2_000).contains(&at);
            left -= usize::from(old);
            // Only a read that begins after the write has ended is certain to see it.
            let seen = known.len() - 1 - usize::from(old);
            ("read", json!(null), json!(known[seen]))
        };
        events.push(op(f, Type::Invoke, begun, argument));
        events.push(op(f, Type::Ok, begun + 5 * MS / 2, result));
    }
    assert_eq!(left, 0, "there is no room for so many stale reads");
    events.sort_by_key(|event| event.time_ns);
    events.into_iter().collect()
}

/// List-append transactions, the last of which misses an append that completed before it began.
pub fn transactions() -> History {
    let mut events = Vec::new();
    let mut list: Vec<u32> = Vec::new();
    let mut push = |at: u64, process: u32, asked: Value, did: Value| {
        let op = Op::new("txn").process(Process::Client(process));
        events.push(op.clone().at(at * MS).value(asked));
        events.push(op.kind(Type::Ok).at(at * MS + MS / 2).value(did));
    };
    for value in 1..=65 {
        let append = json!([["append", 26, value], ["r", 5, null]]);
        push(u64::from(value), value % 3, append, json!([["append", 26, value], ["r", 5, []]]));
        if value < 65 {
            list.push(value);
        }
    }
    push(70, 4, json!([["r", 26, null]]), json!([["r", 26, list]]));
    events.into_iter().collect()
}

/// A partition that isolates n1 from 0.9 s to 2.1 s.
pub fn partition() -> Vec<FaultEvent> {
    let event = |at: u64, phase, receipt| FaultEvent {
        id: 1,
        time_ns: at * MS,
        phase,
        fault: "partition".into(),
        what: "{n1} | {n2,n3}".into(),
        nodes: ["n1", "n2", "n3"].map(String::from).into(),
        receipt,
        ..FaultEvent::default()
    };
    let grudge = json!({"grudge": {"n1": ["n2", "n3"], "n2": ["n1"], "n3": ["n1"]}});
    vec![
        FaultEvent { args: grudge, ..event(895, Phase::Intent, None) },
        event(900, Phase::Injected, Some(Receipt::confirmed("4 directions cut"))),
        event(2_100, Phase::Healed, Some(Receipt::confirmed("1,204 packets dropped"))),
    ]
}
