//! Tests against brute force for registers whose values are each set once.

use serde_json::json;

use super::generate::{Shape, random};
use super::oracle::{agree, show};
use super::{Timed, problem};
use crate::model::{Counter, CounterOp, Model, Register, RegisterOp, Symbol};
use crate::objects::linear::problem::NEVER;
use crate::objects::linear::zones::UniqueWrites;
use crate::objects::linear::{Keys, Objects, unique_writes};
use crate::testing::{Random, cases};
use crate::{Budget, Checker, History, Linearizable, Op, Process, Type, Valid};

/// Compares both forms of the unique-write check, on a `Problem` and directly on a history, with brute force.
#[test]
fn random_unique_values_agree_with_brute_force() {
    let histories: usize = cases(100_000);
    let mut source = Random::of(4);
    let (mut legal, mut unique) = (0, 0);
    for round in 0..histories {
        let (ops, processes) = (2 + source.below(9), 1 + source.below(4));
        let raw = unique_values(&mut source, Shape { ops, processes, crash_every: 6 });
        let problem = problem(&Register, &raw);
        unique += usize::from(UniqueWrites::new(&problem).is_some());
        let expected = agree(&Register, &raw);
        legal += usize::from(expected);
        if round % 4 == 0 {
            let checker = Linearizable::new("register", Register);
            let verdict = checker.check(&history(&raw));
            assert_eq!(verdict.valid == Valid::True, expected, "{} {verdict:?}", show(&raw));
            assert!(!expected || verdict.stats["configurations"] == 0, "it is not searched: {}", show(&raw));
        }
    }
    println!(
        "unique values: {histories} random histories, {legal} linearizable, a fourth straight from events"
    );
    assert_eq!(unique, histories);
    assert!(histories / 20 < legal && legal < histories * 19 / 20, "{legal} of {histories}");
}

/// The events of several registers, interleaved. Clients move from key to key, and some events are unusual.
fn with_keys(source: &mut Random) -> History {
    let mut registers = Vec::from_iter((0..1 + source.below(8)).map(|number| {
        let key = [json!(number), json!(format!("k{number}")), json!(1_u64 << (40 + number))]
            [source.below(3)]
        .clone();
        let shape = Shape { ops: 2 + source.below(9), processes: 1 + source.below(4), crash_every: 6 };
        let events = Vec::from_iter(history(&unique_values(source, shape)).iter().map(|event| event.to_op()));
        (number, key, events.into_iter())
    }));
    let (mut clients, mut all) = (Vec::new(), History::new());
    while !registers.is_empty() {
        let at = source.below(registers.len());
        let (number, key, events) = &mut registers[at];
        let Some(op) = events.next() else {
            registers.swap_remove(at);
            continue;
        };
        let operation = Some((*number, op.process));
        let wanted = operation.filter(|_| op.kind != Type::Invoke);
        clients.push(None);
        let client = clients.iter().position(|&open| open == wanted).expect("a free client or the invoker");
        clients[client] = operation.filter(|_| op.kind == Type::Invoke);
        let value = json!([key, op.value]);
        let op = op.process(Process::Client(client as u32)).value(value);
        match source.below(400) {
            0 => all.push(&op.value(json!(null))),
            1 => all.push(&op.process(Process::Nemesis)),
            2 => all.push(&Op { error: Some("no match".to_owned()), ..op.kind(Type::Fail) }),
            _ => all.push(&op),
        }
    }
    all
}

#[test]
fn the_number_of_shards_does_not_change_the_result() {
    let (mut source, names) = (Random::of(5), Register.register_names().unwrap());
    let (mut decided, mut undecided) = (0, 0);
    for _ in 0..cases(30_000) {
        let history = with_keys(&mut source);
        let [one, two, three] = [1, 2, 3].map(|shards| {
            let (keys, mut objects) = (Keys::Independent, Objects::default());
            let direct = unique_writes::judge(
                &names,
                keys,
                shards,
                (&json!(null), false),
                &history,
                &mut objects,
                &Budget::default(),
            );
            let direct = direct.expect("no limit")?;
            Some((Vec::from_iter((0..direct.decided.len()).map(|number| objects.key(number))), direct))
        });
        assert_eq!(
            [&one, &one],
            [&two, &three],
            "{:#?}",
            Vec::from_iter(history.iter().map(|it| it.to_op()))
        );
        for &is_decided in one.iter().flat_map(|(_, direct)| &direct.decided[1..]) {
            *(if is_decided { &mut decided } else { &mut undecided }) += 1;
        }
    }
    assert!(decided > undecided && undecided > decided / 20, "{decided} {undecided}");
}

/// A random execution of a register in which every write or cas sets a new value. In half of the cases, one read is
/// then changed.
fn unique_values(source: &mut Random, shape: Shape) -> Vec<Timed<RegisterOp>> {
    let mut raw = random(&Counter, &[CounterOp::Add(0)], shape, source);
    raw.iter_mut().for_each(|timed| timed.op = CounterOp::Add(0));
    // Let each operation take effect at a random moment in its interval, and apply them in that order.
    let end =
        raw.iter().map(|t| if t.complete == NEVER { t.invoke + 2 } else { t.complete }).max().unwrap_or(0);
    let mut moments: Vec<(u32, usize)> = Vec::new();
    for (at, timed) in raw.iter().enumerate() {
        let last = if timed.complete == NEVER { end } else { timed.complete - 1 };
        moments.push((timed.invoke + source.below((last - timed.invoke.min(last) + 1) as usize) as u32, at));
    }
    moments.sort_unstable();
    let (mut value, mut next) = (Symbol::NIL, 0);
    let mut set = vec![RegisterOp::Read(Symbol::NIL); raw.len()];
    for (_, at) in moments {
        let op = match source.below(5) {
            0 | 1 => RegisterOp::Read(value),
            2 => RegisterOp::Cas(value, value),
            kind => {
                next += 1;
                if kind == 3 { RegisterOp::Write(Symbol(next)) } else { RegisterOp::Cas(value, Symbol(next)) }
            }
        };
        // A crashed operation need not take effect.
        if raw[at].complete != NEVER || source.below(2) == 0 {
            value = op.sets().unwrap_or(value);
        }
        set[at] = op;
    }
    if source.below(2) == 0 {
        let (at, other) = (source.below(set.len()), Symbol(source.below(next as usize + 1) as u32));
        set[at] = match set[at] {
            RegisterOp::Cas(old, new) if old != new && new != other => RegisterOp::Cas(other, new),
            RegisterOp::Write(value) => RegisterOp::Write(value),
            _ => RegisterOp::Read(other),
        };
    }
    raw.into_iter().zip(set).map(|(t, op)| Timed { op, invoke: t.invoke, complete: t.complete }).collect()
}

/// The history of these operations, each in a separate process.
fn history(raw: &[Timed<RegisterOp>]) -> History {
    let mut events: Vec<(u32, Op)> = Vec::new();
    for (at, timed) in raw.iter().enumerate() {
        let value = |symbol: Symbol| if symbol == Symbol::NIL { json!(null) } else { json!(symbol.0) };
        let (f, asked, returned) = match timed.op {
            RegisterOp::Read(v) => ("read", json!(null), value(v)),
            RegisterOp::Write(v) => ("write", value(v), value(v)),
            RegisterOp::Cas(a, b) => ("cas", json!([value(a), value(b)]), json!([value(a), value(b)])),
            RegisterOp::Mismatch(_) => unreachable!("no execution of unique values has one"),
        };
        let event = |kind, value| Op::new(f).process(Process::Client(at as u32)).kind(kind).value(value);
        events.push((timed.invoke, event(Type::Invoke, asked)));
        if timed.complete != NEVER {
            events.push((timed.complete, event(Type::Ok, returned)));
        }
    }
    events.sort_by_key(|&(time, _)| time);
    events.into_iter().map(|(_, op)| op).collect()
}
