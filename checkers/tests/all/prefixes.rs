//! Checkers that judge prefixes: a violation in a prefix is also a violation in the whole history.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};

use squall_checkers::registry::{self, Facts};
use squall_checkers::{Budget, Checker, DeltaAtomicity, History, KAtomicity, Op, Process, Type, Valid};
use squall_testkit::Random;

/// The operations to choose from for one family of checkers, each as a function, an argument and a possible result.
pub(crate) type Menu = Vec<(&'static str, Value, Value)>;

/// The number of random histories per list of operations.
const ROUNDS: u64 = 500;

pub(crate) fn menus() -> Vec<Menu> {
    let keyed = |menu: &Menu| -> Menu {
        let on = |key: i64| menu.iter().map(move |(f, a, b)| (*f, json!([key, a]), json!([key, b])));
        on(1).chain(on(2)).collect()
    };
    let null = Value::Null;
    let register: Menu = vec![
        ("write", json!(1), json!(1)),
        ("write", json!(2), json!(2)),
        ("write", json!(3), json!(3)),
        ("cas", json!([1, 4]), json!([1, 4])),
        ("cas", json!([2, 5]), json!([2, 5])),
        ("read", null.clone(), null.clone()),
        ("read", null.clone(), json!(1)),
        ("read", null.clone(), json!(2)),
        ("read", null.clone(), json!(3)),
        ("read", null.clone(), json!(4)),
    ];
    let keyed_register = keyed(&register);
    let map: Menu = vec![
        ("put", json!(["x", 1]), json!(["x", 1])),
        ("put", json!(["y", 2]), json!(["y", 2])),
        ("delete", json!(["x", null]), json!(["x", null])),
        ("get", json!(["x", null]), json!(["x", null])),
        ("get", json!(["x", null]), json!(["x", 1])),
        ("get", json!(["y", null]), json!(["y", 2])),
    ];
    let list = |f: &'static str, values: &[&str]| -> Menu {
        values.iter().map(|v| (f, null.clone(), serde_json::from_str(v).unwrap())).collect()
    };
    let each = |f: &'static str, n: i64| -> Menu { (1..=n).map(|v| (f, json!(v), json!(v))).collect() };
    let set =
        [each("add", 3), list("read", &["[]", "[1]", "[2]", "[3]", "[1,2]", "[1,2,3]", "[1,3]"])].concat();
    let small_set = [each("add", 2), list("read", &["[]", "[1]", "[1,2]"])].concat();
    let removable =
        [each("add", 3), each("remove", 2), list("read", &["[]", "[1]", "[2]", "[1,2]", "[1,3]"])].concat();
    let counter = [each("add", 2), list("read", &["0", "1", "2", "3", "4"])].concat();
    let queue = [each("enqueue", 3), list("dequeue", &["null", "1", "2", "3"])].concat();
    let stack = [each("push", 3), list("pop", &["null", "1", "2", "3"])].concat();
    let priority = [each("insert", 3), list("poll", &["null", "1", "2", "3"])].concat();
    let ids = list("generate", &["1", "2", "3", "4", "5", "6", "7", "8", "9"]);
    let leaders = list(
        "read",
        &[r#"{"term":1,"leader":"a"}"#, r#"{"term":1,"leader":"b"}"#, r#"{"term":2,"leader":"b"}"#],
    );
    let lock: Menu = vec![("acquire", null.clone(), null.clone()), ("release", null.clone(), null.clone())];
    let bank = [
        list("read", &[r#"{"0":5,"1":5}"#, r#"{"0":4,"1":6}"#, r#"{"0":4,"1":5}"#]),
        vec![(
            "transfer",
            json!({"from": 0, "to": 1, "amount": 1}),
            json!({"from": 0, "to": 1, "amount": 1}),
        )],
    ]
    .concat();
    let txn = |all: &[(&str, &str)]| -> Menu {
        let value = |text: &str| serde_json::from_str(text).unwrap();
        all.iter().map(|(asked, told)| ("txn", value(asked), value(told))).collect()
    };
    let lists = txn(&[
        (r#"[["append",1,1]]"#, r#"[["append",1,1]]"#),
        (r#"[["append",1,2],["r",2,null]]"#, r#"[["append",1,2],["r",2,[1]]]"#),
        (r#"[["append",1,2],["r",2,null]]"#, r#"[["append",1,2],["r",2,[]]]"#),
        (r#"[["r",1,null],["append",2,1]]"#, r#"[["r",1,[]],["append",2,1]]"#),
        (r#"[["r",1,null],["append",2,1]]"#, r#"[["r",1,[1]],["append",2,1]]"#),
        (r#"[["r",1,null]]"#, r#"[["r",1,[]]]"#),
        (r#"[["r",1,null]]"#, r#"[["r",1,[1]]]"#),
        (r#"[["r",1,null]]"#, r#"[["r",1,[1,2]]]"#),
        (r#"[["r",1,null],["r",2,null]]"#, r#"[["r",1,[2]],["r",2,[]]]"#),
    ]);
    let registers = txn(&[
        (r#"[["w",1,1]]"#, r#"[["w",1,1]]"#),
        (r#"[["w",1,2],["r",2,null]]"#, r#"[["w",1,2],["r",2,1]]"#),
        (r#"[["w",1,2],["r",2,null]]"#, r#"[["w",1,2],["r",2,null]]"#),
        (r#"[["r",1,null],["w",2,1]]"#, r#"[["r",1,null],["w",2,1]]"#),
        (r#"[["r",1,null],["w",2,1]]"#, r#"[["r",1,1],["w",2,1]]"#),
        (r#"[["r",1,null]]"#, r#"[["r",1,null]]"#),
        (r#"[["r",1,null]]"#, r#"[["r",1,1]]"#),
        (r#"[["r",1,null]]"#, r#"[["r",1,2]]"#),
        (r#"[["r",1,null],["r",2,null]]"#, r#"[["r",1,2],["r",2,null]]"#),
    ]);
    vec![
        register,
        keyed_register,
        map,
        set,
        small_set,
        removable,
        counter,
        queue,
        stack,
        priority,
        ids,
        leaders,
        lock,
        bank,
        lists,
        registers,
        [each("echo", 3), list("echo", &["1"])].concat(),
    ]
}

/// A random history of operations from `menu`. Each operation with an argument is invoked at most once, and one in ten
/// fails or has an unknown outcome.
pub(crate) fn history(random: &mut Random, menu: &Menu) -> History {
    let (ops, clients) = (2 + random.below(4), 1 + random.below(3));
    let mut open: Vec<Option<usize>> = vec![None; clients];
    let mut process: Vec<u32> = (0..clients as u32).collect();
    let (mut history, mut begun, mut used) = (History::new(), 0, Vec::new());
    while begun < ops || open.iter().any(Option::is_some) {
        let client = random.below(clients);
        let event = |at: usize, kind, value: &Value| {
            let op = Op::new(menu[at].0).process(Process::Client(process[client])).kind(kind);
            op.value(value.clone()).at(history.len() as u64 * 1_000_000)
        };
        match open[client].take() {
            None if begun < ops => {
                begun += 1;
                let at = random.below(menu.len());
                let (f, asked, _) = &menu[at];
                // Checkers may refuse values that are written twice.
                if !["read", "generate", "acquire", "release"].contains(f) && !asked.is_null() {
                    let writes: Vec<&Value> = match asked.as_array() {
                        Some(mops) if *f == "txn" => mops.iter().filter(|mop| mop[0] != "r").collect(),
                        _ => vec![asked],
                    };
                    if writes.iter().any(|write| used.contains(*write)) {
                        continue;
                    }
                    used.extend(writes.into_iter().cloned());
                }
                open[client] = Some(at);
                let event = event(at, Type::Invoke, asked);
                history.push(&event);
            }
            None => {}
            Some(at) => {
                let (_, asked, told) = &menu[at];
                let event = match random.below(20) {
                    0 => event(at, Type::Fail, asked),
                    1 => event(at, Type::Info, asked),
                    _ => event(at, Type::Ok, told),
                };
                history.push(&event);
                if event.kind == Type::Info {
                    process[client] += clients as u32;
                }
            }
        }
    }
    history
}

pub(crate) fn text(history: &History) -> String {
    history.iter().map(|op| format!("{:>4} {}\n", op.index(), op.to_op())).collect()
}

/// The built-in checkers that judge prefixes, plus two that must be constructed with a bound.
fn checkers(facts: &Facts) -> Vec<Box<dyn Checker>> {
    let bounded: [Box<dyn Checker>; 2] =
        [Box::new(KAtomicity::at_most(1)), Box::new(DeltaAtomicity::at_most(Duration::ZERO))];
    let ready = registry::all().map(|entry| (entry.build)(facts));
    ready.chain(bounded).filter(|checker| checker.judges_live_prefixes()).collect()
}

/// Whether a read returns a value, or a compare-and-set expects one, whose write is invoked later.
pub(crate) fn reads_ahead(history: &History) -> bool {
    let mut read: Vec<(Value, Value)> = Vec::new();
    for op in history.iter().map(|op| op.to_op()) {
        let is_keyed = if op.f == "cas" { op.value[1].is_array() } else { op.value.is_array() };
        let (key, value) = if is_keyed { (&op.value[0], &op.value[1]) } else { (&Value::Null, &op.value) };
        let steps = match op.f.as_ref() {
            "txn" => op.value.clone(),
            "cas" => json!([["r", key, value[0]], ["w", key, value[1]]]),
            "read" | "get" => json!([["r", key, value]]),
            _ => json!([["w", key, value]]),
        };
        for step in steps.as_array().unwrap() {
            if step[0] == "r" {
                let values = step[2].as_array().cloned().unwrap_or_else(|| vec![step[2].clone()]);
                read.extend(values.into_iter().map(|value| (step[1].clone(), value)));
            } else if op.kind == Type::Invoke && read.contains(&(step[1].clone(), step[2].clone())) {
                return true;
            }
        }
    }
    false
}

/// A run stops at its first violation, so a violation in a prefix of a valid history would be a false alarm.
#[test]
fn no_prefix_of_a_valid_history_is_invalid() {
    let rounds = squall_testkit::cases(7 * ROUNDS);
    let mut seen: BTreeMap<String, [u64; 2]> = BTreeMap::new();
    for (seed, menu) in (0..).zip(&menus()) {
        let mut random = Random::of(seed);
        for _ in 0..rounds {
            let whole = history(&mut random, menu);
            for checker in checkers(&Facts::of(&whole)) {
                let verdict = checker.check(&whole);
                let [valid, invalid] = seen.entry(checker.name().to_owned()).or_default();
                *invalid += u64::from(verdict.valid == Valid::False);
                if verdict.valid != Valid::True || (!checker.judges_prefixes() && reads_ahead(&whole)) {
                    continue;
                }
                *valid += 1;
                for end in 1..whole.len() {
                    let beginning: History = whole.iter().take(end).map(|op| op.to_op()).collect();
                    let verdict = checker.check(&beginning);
                    let name = checker.name();
                    assert!(
                        verdict.valid != Valid::False,
                        "{name}, {end} events: {verdict:#?}\n{}",
                        text(&whole)
                    );
                }
            }
        }
    }
    println!("valid and invalid histories: {seen:#?}");
    assert!(seen.len() > 20);
    // Five random operations rarely violate these models. The workloads' tests cover long forks and session guarantees
    // on long histories.
    let is_rare = |name: &str| ["long-fork", "monotonic-reads", "monotonic-writes"].contains(&name);
    let few = rounds.min(ROUNDS) / 25;
    assert!(
        seen.iter().all(|(name, [valid, invalid])| *valid > few && (*invalid > few || is_rare(name))),
        "too few of one kind: {seen:#?}"
    );
}

#[test]
fn an_append_that_fails_later_does_not_hide_an_invented_element() {
    let event =
        |process, kind, value| Op::new("txn").process(Process::Client(process)).kind(kind).value(value);
    let whole = History::from_iter([
        event(0, Type::Invoke, json!([["append", 1, 1]])),
        event(1, Type::Invoke, json!([["r", 1, null]])),
        event(1, Type::Ok, json!([["r", 1, [1, 2]]])),
        event(0, Type::Fail, json!([["append", 1, 1]])),
    ]);
    let weakest = checkers(&Facts::of(&whole)).into_iter().find(|it| it.name() == "append-read-uncommitted");
    assert_eq!(weakest.unwrap().check(&whole).valid, Valid::False);
}

/// The names of statistics become keys in `--json` output, so jq must be able to address them without quotes.
#[test]
fn the_figures_of_a_verdict_have_plain_names() {
    for (seed, menu) in (0..).zip(&menus()) {
        let history = history(&mut Random(seed), menu);
        let facts = Facts::of(&history);
        for entry in registry::all() {
            let verdict = (entry.build)(&facts).check(&history);
            let odd =
                verdict.stats.keys().find(|name| name.contains(|c: char| c != '_' && !c.is_alphanumeric()));
            assert_eq!(odd, None, "{}", entry.name);
        }
    }
}

/// Readers would have to guess the processes and the headline of a sentence that was made from a string.
#[test]
fn every_checker_composes_its_sentences_and_stores_their_meanings() {
    let mut anomalies = 0;
    for (seed, menu) in (0..).zip(&menus()) {
        let mut random = Random(seed);
        for _ in 0..ROUNDS / 25 {
            let history = history(&mut random, menu);
            let facts = Facts::of(&history);
            for entry in registry::all() {
                let verdict = (entry.build)(&facts).check_within(&history, &Budget::default());
                let json = serde_json::to_string(&verdict).unwrap();
                assert_eq!(serde_json::from_str::<squall_checkers::Verdict>(&json).unwrap(), verdict);
                for anomaly in verdict.all_anomalies() {
                    anomalies += 1;
                    for text in anomaly.steps.iter().chain([&anomaly.sentence]) {
                        assert!(!text.is_opaque(), "{} made a string: {text:?}", entry.name);
                    }
                }
            }
        }
    }
    assert!(anomalies > 1000, "{anomalies}");
}
