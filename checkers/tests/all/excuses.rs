//! The rules that excuse, accept or skip something, each from both sides of its limit.

use serde_json::{Value, json};
use squall_checkers::Valid::{False, True, Unknown};
use squall_checkers::history::Origin;
use squall_checkers::{Budget, History, Judge, Op, Process, Type, Valid};

use crate::small::{is, ops};

const MS: u64 = 1_000_000;

fn push(history: &mut History, f: &'static str, kind: Type, value: Value, time_ms: u64) {
    let op = Op::new(f).process(Process::Client(history.len() as u32)).at(time_ms * MS);
    let asked = if f == "read" { json!([0, null]) } else { value.clone() };
    history.push(&op.clone().value(asked));
    history.push(&op.kind(kind).value(value));
}

/// A run that begins with this many acknowledged writes to a register.
fn run(workload: &str, model: Option<&str>, writes: u64) -> History {
    let mut history = History::new();
    (0..writes).for_each(|n| push(&mut history, "write", Type::Ok, json!([0, n]), 0));
    history.set_origin(Origin { workload: workload.to_owned(), model: model.map(str::to_owned) });
    history
}

fn valid(history: &History) -> Valid {
    Judge::of(history).unwrap().judge(history, &Budget::default()).valid
}

#[test]
fn failures_at_the_end_make_a_run_unknown_only_if_they_are_many_and_last_long() {
    for (failures, until_ms, expected) in [(10, 3_000, Unknown), (9, 3_000, True), (10, 2_999, True)] {
        let mut history = run("register", None, 10);
        (0..failures).for_each(|n| push(&mut history, "write", Type::Fail, json!([0, 100 + n]), until_ms));
        assert_eq!(valid(&history), expected, "{failures} until {until_ms} ms");
    }
}

#[test]
fn too_little_coverage_does_not_hide_a_violation() {
    let mut few = run("register", None, 2);
    assert_eq!(valid(&few), Unknown);
    push(&mut few, "read", Type::Ok, json!([0, 0]), 0);
    assert_eq!(valid(&few), False);
    let mut silent = run("register", None, 10);
    push(&mut silent, "read", Type::Ok, json!([0, 0]), 0);
    (0..10).for_each(|n| push(&mut silent, "write", Type::Fail, json!([0, 100 + n]), 60_000));
    assert_eq!(valid(&silent), False);
}

#[test]
fn a_refusal_counts_as_an_observation_and_another_failure_does_not() {
    let failed = |error: &str| {
        format!(
            "{{:process 0 :type :invoke :f :dequeue}} {{:process 0 :type :fail :f :dequeue :error :{error}}}"
        )
    };
    is(True, "queue", &failed("empty"));
    is(Unknown, "queue", &failed("timeout"));
}

#[test]
fn a_cut_off_excuses_neither_a_stale_read_of_a_strong_model_nor_a_share_that_was_reached() {
    let mut history = run("register", None, 10);
    history.push(&Judge::availability_event(0.9));
    push(&mut history, "write", Type::Fail, json!([0, 100]), 0);
    let mut stale = history.clone();
    push(&mut stale, "read", Type::Ok, json!([0, 0]), 0);
    for (mut history, expected) in [(history, True), (stale, False)] {
        history.mark_cut_off();
        assert_eq!(valid(&history), expected);
    }
}

#[test]
fn failures_are_no_violation_unless_an_availability_is_required() {
    let mut history = run("register", None, 10);
    (0..90).for_each(|n| push(&mut history, "write", Type::Fail, json!([0, 100 + n]), 0));
    assert_eq!(valid(&history), True);
    history.push(&Judge::availability_event(0.5));
    assert_eq!(valid(&history), False);
}

#[test]
fn a_promise_that_does_not_fit_the_operations_is_skipped_only_if_another_checker_judges_them() {
    assert_eq!(valid(&run("register", Some("bank"), 10)), Unknown);
    let set = |end: u64| {
        let mut history = run("set", Some("snapshot-isolation"), 0);
        (0..10).for_each(|n| push(&mut history, "add", Type::Ok, json!(n), 0));
        history.push(&Op::new("read"));
        history.push(&Op::new("read").kind(Type::Ok).value(Value::from_iter(0..end)));
        valid(&history)
    };
    assert_eq!([set(10), set(9)], [True, False]);
}

#[test]
fn a_write_of_an_unrecorded_value_excuses_only_a_phantom_of_its_key() {
    let after = |key: &str, rest: &str| {
        format!("[1 :invoke :write [{key} nil]] [1 :info :write [{key} nil]]") + &ops(rest)
    };
    let phantom = "write|[:x nil]|[:x 5];read|[:x nil]|[:x 4]";
    is(Unknown, "", &after(":x", phantom));
    is(False, "", &after(":y", phantom));
    // Clients choose their values here, so the null is what was written.
    is(False, "", &after(":x", "write|[:x 5];read|[:x nil]|[:x 4]"));
    let stale = "write|[:y nil]|[:y 1];write|[:y nil]|[:y 2];read|[:y nil]|[:y 1]";
    is(False, "", &after(":x", &format!("{phantom};{stale}")));
}

#[test]
fn a_dequeue_of_unknown_outcome_excuses_one_lost_element() {
    let lost =
        |enqueues: &str| ops(enqueues) + "[1 :invoke :dequeue] [1 :info :dequeue]" + &ops("drain|nil|[]");
    is(Unknown, "total-queue", &lost("enqueue|1"));
    is(False, "total-queue", &lost("enqueue|1;enqueue|2"));
}

#[test]
fn a_failed_read_excuses_only_the_set_of_its_key() {
    let failing = |key: &str| {
        ops("add|[:x 1];add|[:y 1];read|[:x nil]|[:x []];read|[:y nil]|[:y [1]]")
            + &format!("[1 :invoke :read [{key} nil]] [1 :fail :read [{key} nil]]")
    };
    is(Unknown, "set-full", &failing(":x"));
    is(False, "set-full", &failing(":y"));
}

/// Regression: the witness had only the cas, which is excused by its unknown outcome unless a read has seen it.
#[test]
fn the_witness_of_an_unacknowledged_cas_has_the_read_that_saw_it() {
    let text = "[0 :invoke :cas [5 2]] [0 :info :cas [5 2]] [1 :invoke :read nil] [1 :ok :read 2]";
    let history = squall_checkers::history::read(text.as_bytes(), "history.edn").unwrap().history;
    let verdict =
        Judge::of_model(&history, "forward-consistent-view").unwrap().judge(&history, &Budget::default());
    assert_eq!(verdict.all_anomalies()[0].witness, [1, 3]);
}
