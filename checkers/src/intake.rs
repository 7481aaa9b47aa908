//! Tests of how checkers read keys and values.

use serde_json::{Value, json};
use squall_history::Kind;

use crate::domain::UniqueIds;
use crate::model::Register;
use crate::registers;
use crate::registry::{Facts, all};
use crate::testing::{Random, cases};
use crate::transactions::txn::{Shape, Txns};
use crate::{
    Budget, Checker, History, Linearizable, Op, Process, RwRegister, SetFull, Type, Valid, Verdict, history,
};

/// A function, the value of its invocation and the value of its completion.
type Case = (&'static str, Value, Value);

/// All parsers must use one definition of a keyed history. Two easy mistakes are to look only at reads and writes, so
/// that a history of only cas operations seems keyed, and to treat null in a read's invocation as a value without a
/// key.
#[test]
fn all_readers_of_a_history_agree_on_whether_it_has_keys() {
    let cases: [(&[Case], Option<bool>); 12] = [
        (&[("cas", json!([1, 2]), json!([1, 2]))], Some(false)),
        (&[("cas", json!([0, [1, 2]]), json!([0, [1, 2]]))], Some(true)),
        (&[("read", json!(null), json!(["x", 2]))], Some(true)),
        (&[("read", json!([0, null]), json!([0, null]))], Some(true)),
        (&[("read", json!(null), json!(null))], Some(false)),
        (&[("write", json!(["x", 1]), json!(null)), ("read", json!(null), json!(["x", 1]))], Some(true)),
        // No read asks for a key: the register holds pairs.
        (&[("read", json!(null), json!([0, 2]))], Some(false)),
        (&[("write", json!([0, 1]), json!(null)), ("read", json!(null), json!([0, 1]))], Some(false)),
        (
            &[
                ("write", json!([0, 1]), json!(null)),
                ("write", json!(1), json!(1)),
                ("read", json!(null), json!(1)),
            ],
            Some(false),
        ),
        // An invocation may hold only the key, and a completion need not repeat it.
        (&[("put", json!([0, 1]), json!(null)), ("get", json!(0), json!(1))], Some(true)),
        (&[("put", json!([0, 1]), json!(null)), ("get", json!([0, null]), json!(1))], Some(true)),
        (&[("write", json!([0, 1]), json!([0, 1])), ("cas", json!([1, 2]), json!([1, 2]))], None),
    ];
    for (ops, expected) in cases {
        let events = ops.iter().flat_map(|(f, asked, told)| {
            [Op::new(*f).value(asked.clone()), Op::new(*f).value(told.clone()).kind(Type::Ok)]
        });
        let (history, budget): (History, Budget) = (events.collect(), Budget::default());
        assert_eq!(Facts::of(&history).keyed, expected == Some(true), "{ops:?}");
        let registers = registers::resolve(&history, true, &budget).map(|kv| kv.registers.keyed);
        assert_eq!(registers.ok(), expected, "{ops:?}");
        let keyed = |txns: Txns| txns.key(0).is_some();
        let txns = Txns::parse(&history, Shape::Registers, &budget).map(keyed);
        assert_eq!(txns.ok(), expected, "{ops:?}");
    }
}

/// A read that is invoked with null and returns `["x", 1]` reads key `x`. If the linearizability checker assigned it to
/// a separate, unwritten object, it would report a phantom read.
#[test]
fn a_read_may_name_its_key_at_its_end() {
    let case = |f: &'static str, told: Value| {
        let asked = if Kind::of(f) == Some(Kind::Read) { Value::Null } else { told.clone() };
        [Op::new(f).value(asked), Op::new(f).value(told).kind(Type::Ok)]
    };
    let judge = |checker: &str, ops: &[[Op; 2]]| {
        let history: History = ops.iter().flatten().cloned().collect();
        let entry = all().find(|entry| entry.name == checker).unwrap();
        let verdict = (entry.build)(&Facts::of(&history)).check(&history);
        (verdict.valid, verdict.figures()["keys"].clone())
    };
    let writes = [case("write", json!(["x", 1])), case("write", json!(["y", 2]))];
    for (value, valid) in [(json!(["x", 1]), Valid::True), (json!(["x", 2]), Valid::False)] {
        let mut ops = writes.to_vec();
        // The key of a read that did not succeed is unknown.
        ops.push([Op::new("read"), Op::new("read").kind(Type::Fail)]);
        ops.push(case("read", value.clone()));
        assert_eq!(judge("linearizable-registers", &ops), (valid, json!(2)), "{value}");
        // The same holds if values are written twice, and if the object is a map.
        ops.insert(1, case("write", json!(["x", 1])));
        assert_eq!(judge("linearizable-registers", &ops), (valid, json!(2)), "{value}");
        let map = [case("put", json!(["x", 1])), case("append", json!(["y", "a"])), case("get", value)];
        assert_eq!(judge("linearizable-kv", &map), (valid, json!(2)));
    }
    let bare = [case("put", json!(1)), case("get", json!(1))];
    assert_eq!(judge("linearizable-kv", &bare), (Valid::True, json!(1)));
}

#[test]
fn where_a_read_names_its_key_changes_no_verdict() {
    let rounds: usize = cases(5_000);
    let mut rng = Random::of(11);
    let mut valid = 0;
    for _ in 0..rounds {
        let (mut early, mut late) = (Vec::new(), Vec::new());
        let mut open: Vec<(u32, &'static str, Value)> = Vec::new();
        for process in 0..6 {
            while !open.is_empty() && rng.below(2) == 0 {
                let (process, f, value) = open.swap_remove(rng.below(open.len()));
                let kind = [Type::Ok, Type::Ok, Type::Ok, Type::Info, Type::Fail][rng.below(5)];
                let op = Op::new(f).process(Process::Client(process)).value(value).kind(kind);
                early.push(op.clone());
                late.push(op);
            }
            let (key, value) = (rng.below(2), 1 + rng.below(3));
            let (f, asked, told) = match rng.below(5) {
                0 | 1 => ("write", json!([key, value]), json!([key, value])),
                2 => ("cas", json!([key, [value, value + 1]]), json!([key, [value, value + 1]])),
                _ => ("read", json!([key, null]), json!([key, value])),
            };
            let op = Op::new(f).process(Process::Client(process)).value(asked);
            early.push(op.clone());
            late.push(if f == "read" { op.value(Value::Null) } else { op });
            open.push((process, f, told));
        }
        let judge = |ops: Vec<Op>| {
            let history: History = ops.into_iter().collect();
            Linearizable::new("registers", Register)
                .independent()
                .check_within(&history, &crate::Budget::default())
        };
        let (early, late) = (judge(early), judge(late));
        assert_eq!(
            (early.valid, early.counts[&crate::Count::Ops]),
            (late.valid, late.counts[&crate::Count::Ops])
        );
        // Keys come in the order in which they are first named.
        let kinds = |verdict: &Verdict| {
            let mut kinds: Vec<_> = verdict.anomalies.iter().map(|anomaly| anomaly.kind.clone()).collect();
            kinds.sort_unstable();
            kinds
        };
        assert_eq!(kinds(&early), kinds(&late));
        valid += usize::from(early.valid == Valid::True);
    }
    println!("{rounds} histories, of which {valid} are valid");
    assert!(valid > rounds / 10 && valid < rounds * 9 / 10);
}

/// Integers beyond 64 bits must not be rounded to floating point. Otherwise neighbouring values are equal: distinct ids
/// are reported as duplicates, and lost writes, phantom reads and stale reads go unnoticed.
#[test]
fn integers_beyond_64_bits_are_distinguished() {
    let (b, next) = ("12345678901234567890123", "12345678901234567890124");
    let judged = |checker: &dyn Checker, ops: &[(&str, &str)]| {
        let lines = (0..).zip(ops).flat_map(|(process, (f, value))| {
            let asked = if matches!(*f, "generate" | "read") { "null" } else { value };
            [("invoke", asked), ("ok", value)].map(|(kind, value)| {
                format!(r#"{{"process":{process},"type":"{kind}","f":"{f}","value":{value}}}"#)
            })
        });
        let lines: Vec<String> = lines.collect();
        let [lines, array] = [lines.join("\n"), format!("[{}]", lines.join(","))]
            .map(|text| checker.check(&history::read(text.as_bytes(), "h").unwrap().history).valid);
        assert_eq!(lines, array);
        lines
    };
    let ids = UniqueIds::new();
    assert_eq!(judged(&ids, &[("generate", b), ("generate", next)]), Valid::True);
    assert_eq!(judged(&ids, &[("generate", b), ("generate", b)]), Valid::False);
    let set = SetFull::new();
    let added = |read: &str| judged(&set, &[("add", b), ("add", next), ("read", read)]);
    assert_eq!(added(&format!("[{b},{next}]")), Valid::True);
    assert_eq!(added(&format!("[{b}]")), Valid::False);
    let register = Linearizable::new("register", Register);
    assert_eq!(judged(&register, &[("write", b), ("read", b)]), Valid::True);
    assert_eq!(judged(&register, &[("write", b), ("read", next)]), Valid::False);
    let txns = |read: &str| {
        let [write, read] = [format!(r#"[["w",0,{b}]]"#), format!(r#"[["r",0,{read}]]"#)];
        judged(&RwRegister::default(), &[("txn", &write), ("txn", &read)])
    };
    assert_eq!((txns(b), txns(next)), (Valid::True, Valid::False));
}

/// A `key` field distinguishes objects of any kind, such as two locks. An operation without a key among keyed ones must
/// not be treated as acting on a separate object.
#[test]
fn a_key_beside_the_value_names_an_object_of_any_kind() {
    let judged = |ops: &[(&str, &str, &str, &str)]| {
        let lines = (0..).zip(ops).flat_map(|(process, (f, key, asked, told))| {
            let [begin, end] = [("invoke", asked), ("ok", told)].map(|(kind, value)| {
                let key = if key.is_empty() { String::new() } else { format!(r#""key":"{key}","#) };
                format!(r#"{{"process":{process},"type":"{kind}","f":"{f}",{key}"value":{value}}}"#)
            });
            [begin, end]
        });
        let text = lines.collect::<Vec<_>>().join("\n");
        crate::check(&history::read(text.as_bytes(), "h").unwrap().history)
    };
    let valid = |ops: &[(&str, &str, &str, &str)]| judged(ops).valid;
    let locks = |key| valid(&[("acquire", "a", "null", "null"), ("acquire", key, "null", "null")]);
    assert_eq!((locks("b"), locks("a")), (Valid::True, Valid::False));
    for (put, take) in [("enqueue", "dequeue"), ("push", "pop")] {
        let taken =
            |key| valid(&[(put, "a", "1", "1"), (take, key, "null", "null"), (take, "a", "null", "1")]);
        assert_eq!((taken("b"), taken("a")), (Valid::True, Valid::False), "{put}");
    }
    let removed =
        |key| valid(&[("add", "a", "1", "1"), ("remove", key, "1", "1"), ("read", "a", "null", "[1]")]);
    assert_eq!((removed("b"), removed("a")), (Valid::True, Valid::False));
    let mixed = judged(&[("write", "x", "1", "1"), ("read", "", "null", "1")]);
    assert_eq!(mixed.valid, Valid::Unknown);
    assert!(mixed.to_string().contains("give every read, write and cas a key, or none"), "{mixed}");
    let late = r#"{"process":0,"type":"invoke","f":"write","value":1}
{"process":0,"type":"ok","f":"write","key":"x","value":1}
{"process":1,"type":"invoke","f":"read"}
{"process":1,"type":"ok","f":"read","key":"x","value":1}"#;
    assert_eq!(crate::check(&history::read(late.as_bytes(), "h").unwrap().history).valid, Valid::True);
}
