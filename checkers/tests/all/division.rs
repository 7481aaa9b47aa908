//! Tests that a history that is divided as its checkers declare gets the verdict of the whole check, from a run's
//! folder, from a file and in the live checker.

use std::collections::HashMap;

use serde_json::{Value, json};
use squall_checkers::history::{Origin, write_jsonl};
use squall_checkers::model::Register;
use squall_checkers::{
    Anomaly, Append, Budget, Causal, CausalModel, Checker, Division, History, Judge, Linearizable, LiveJudge,
    LiveVerdict, Op, Process, Properties, RecordedBy, StoredRun, Type, Valid, Verdict,
};
use squall_testkit::Random;

/// A user's checker: each `hit` returns the number of hits on its key so far, and `total` that on all keys.
struct Hits(Properties);

impl Checker for Hits {
    fn name(&self) -> &str {
        "hits"
    }

    fn judges_prefixes(&self) -> bool {
        true
    }

    fn properties(&self) -> Properties {
        self.0.clone()
    }

    fn check_within(&self, history: &History, _budget: &Budget) -> Verdict {
        let (mut counts, mut wrong) = (HashMap::<String, u64>::new(), Vec::new());
        for answer in history.iter().filter(|event| event.kind() == Type::Ok) {
            let value = answer.value();
            let is_right = if answer.f() == "total" {
                value == counts.values().sum::<u64>()
            } else {
                let count = counts.entry(value[0].to_string()).or_default();
                *count += 1;
                value[1] == *count
            };
            let sentence = || format!("{} is {value}", answer.name());
            wrong.extend((!is_right).then(|| Anomaly::new("miscount", sentence(), [answer.index()])));
        }
        Verdict::of("hits", wrong)
    }
}

fn by_keys() -> Properties {
    Properties::default().divided(Division::Keys)
}

fn hits() -> Box<dyn Checker> {
    Box::new(Hits(by_keys()))
}

fn registers() -> Box<dyn Checker> {
    Box::new(Linearizable::new("registers", Register).independent())
}

/// About 1,500 operations of four clients, which take effect when they complete: hits, or reads and writes. Keys are
/// integers or strings, and come and go; a few old ones are used again. With `has_bug`, a kill resets one key.
fn events(rng: &mut Random, are_hits: bool, has_bug: bool) -> Vec<Op> {
    let (has_names, bug_at) = (rng.below(2) == 0, has_bug.then(|| 200 + rng.below(2_400)));
    let (mut open, mut values, mut events) = ([const { None }; 4], HashMap::new(), Vec::new());
    let mut last_changed = 0;
    for step in 0..3_000 {
        if Some(step) == bug_at {
            values.remove(&last_changed);
            events.push(Op::new("kill").process(Process::Nemesis).kind(Type::Info));
        }
        let client = rng.below(4);
        let (kind, (key, f, argument)) = match open[client].take() {
            Some(call) => (if rng.below(20) == 0 { Type::Fail } else { Type::Ok }, call),
            None => {
                let key =
                    if rng.below(100) == 0 { rng.below(1 + step / 30) } else { step / 30 + rng.below(2) };
                let f = if are_hits { "hit" } else { ["read", "read", "write"][rng.below(3)] };
                (Type::Invoke, *open[client].insert((key, f, (f == "write").then_some(step))))
            }
        };
        if kind == Type::Ok && f != "read" {
            values.insert(key, argument.unwrap_or(values.get(&key).map_or(1, |count| count + 1)));
            last_changed = key;
        }
        let value = if kind == Type::Ok { values.get(&key).copied() } else { argument };
        let key = if has_names { json!(format!("key {key}")) } else { json!(key) };
        events.push(Op::new(f).process(Process::Client(client as u32)).kind(kind).value(json!([key, value])));
    }
    events.into_iter().zip(1..).map(|(event, at)| event.at(at * 1_000)).collect()
}

/// Judges the events in parts, as those of a user's run or of a file. A verdict must be that of the whole check.
fn in_parts(judge: &Judge, events: &[Op], is_of_run: bool) -> Option<Verdict> {
    let (mut whole, origin) =
        (History::from_iter(events.to_vec()), Origin { workload: "own".into(), model: None });
    let (beginning, file) =
        (History::from_iter(events[..150].to_vec()), tempfile::NamedTempFile::new().unwrap());
    if is_of_run {
        whole.set_origin(origin.clone());
    }
    write_jsonl(&whole, std::io::BufWriter::new(file.as_file())).unwrap();
    let recorded_by = if is_of_run { RecordedBy::Squall(origin) } else { RecordedBy::Other(&beginning) };
    let stored = StoredRun { path: file.path(), recorded_by, is_cut_off: false, bytes_max: 1 << 14 };
    let (verdict, excerpt) = judge.judge_long_run(&stored, &Budget::default()).unwrap()?;
    let (verdict, expected) = (excerpt.with_indices_in_run(verdict), judge.judge(&whole, &Budget::default()));
    assert_eq!(verdict.valid, expected.valid, "{verdict}\n{expected}");
    assert_eq!(verdict.parts[0].anomalies, expected.parts[0].anomalies);
    assert!(
        verdict.valid == Valid::False || verdict.parts[0].stats["parts"].as_u64() > Some(5),
        "{verdict:?}"
    );
    Some(verdict)
}

/// Feeds the events to a live checker. Returns its first other verdict than `NothingFound`, and its greatest memory.
fn live(judge: &Judge, events: &[Op]) -> (Option<LiveVerdict>, usize) {
    let (mut live, mut bytes_max) = (LiveJudge::new(judge).window_bytes(8_000), 0);
    let mut verdicts = events.chunks(50).map(|chunk| {
        chunk.iter().for_each(|event| live.push(event.clone()));
        bytes_max = bytes_max.max(live.memory_bytes());
        live.check(&Budget::default())
    });
    (verdicts.find(|verdict| *verdict != LiveVerdict::NothingFound), bytes_max)
}

#[test]
fn random_histories_get_the_verdict_and_the_witness_of_the_whole_check() {
    let (mut rng, mut kinds) = (Random::of(1), Vec::new());
    for round in 0..squall_testkit::cases(3_200) {
        let [are_hits, has_bug, is_of_run] = [1, 2, 4].map(|bit| round & bit != 0);
        let judge = Judge::new(vec![if are_hits { hits() } else { registers() }]);
        let verdict = in_parts(&judge, &events(&mut rng, are_hits, has_bug), is_of_run).expect("it divides");
        assert!(has_bug || verdict.valid == Valid::True, "{verdict}");
        kinds.extend(verdict.all_anomalies().first().map(|anomaly| anomaly.kind.clone()));
    }
    // A write counts as lost because of the kill, so the parts must have the events of the nemesis.
    assert!(["miscount", "lost-write"].iter().all(|kind| kinds.iter().any(|it| it == kind)), "{kinds:?}");
}

#[test]
fn the_live_checker_forgets_the_keys_of_a_users_checker() {
    let (mut rng, judge, mut found) = (Random::of(2), Judge::new(vec![hits()]), 0);
    for round in 0..squall_testkit::cases(2_000) {
        let events = events(&mut rng, true, round % 2 == 0);
        let ((verdict, bytes_max), whole) = (live(&judge, &events), History::from_iter(events));
        assert!(bytes_max < whole.memory_bytes() / 4, "{bytes_max}");
        if let Some(verdict) = verdict {
            let valid = judge.judge(&whole, &Budget::default()).valid;
            assert_eq!((verdict, valid), (LiveVerdict::Violation, Valid::False));
            found += 1;
        }
    }
    assert!(found > 10, "{found}");
}

#[test]
fn several_checkers_divide_a_history_only_if_each_allows_it() {
    let causal = || -> Box<dyn Checker> { Box::new(Causal::new(CausalModel::Cc)) };
    let own = |properties| -> Box<dyn Checker> { Box::new(Hits(properties)) };
    // The checkers, whether they judge hits, and whether the final check and the live checker divide the history.
    let cases = [
        (vec![hits(), hits()], true, [true, true]),
        (vec![hits(), own(Properties::default())], true, [false, false]),
        (vec![hits(), own(by_keys().spanning_parts(true))], true, [false, true]),
        (vec![hits(), Box::new(Append::default())], true, [false, false]),
        (vec![causal()], false, [false, true]),
        (vec![registers(), causal()], false, [true, true]),
    ];
    for (checkers, are_hits, expected) in cases {
        let (judge, events) = (Judge::new(checkers), events(&mut Random::of(3), are_hits, false));
        let (verdict, bytes_max) = live(&judge, &events);
        assert_eq!(verdict, None, "{judge:?}");
        assert_eq!([in_parts(&judge, &events, true).is_some(), bytes_max < 40_000], expected, "{judge:?}");
    }
}

#[test]
fn an_operation_without_a_key_is_never_judged_against_a_part() {
    let judge = Judge::new(vec![hits()]);
    for (at, live_verdict) in [(100, None), (2_500, Some(LiveVerdict::FellBehind))] {
        let mut events = events(&mut Random::of(4), true, false);
        let total = events[..at].iter().filter(|event| event.kind == Type::Ok).count();
        let op = Op::new("total").process(Process::Client(9)).at(events[at].time_ns);
        events.splice(at..at, [op.clone(), op.kind(Type::Ok).value(Value::from(total))]);
        assert_eq!(judge.judge(&History::from_iter(events.clone()), &Budget::default()).valid, Valid::True);
        assert!([true, false].iter().all(|&is_of_run| in_parts(&judge, &events, is_of_run).is_none()));
        assert_eq!(live(&judge, &events).0, live_verdict);
    }
}
