//! Small histories that distinguish a model from a weaker one that could be checked by mistake.

use squall_checkers::Valid::{False, True};
use squall_checkers::{check, check_model};

use crate::small::{is, ops, parsed};

/// A history of concurrent transactions, each in a separate process.
fn at_once(txns: &str) -> String {
    let events =
        |kind| txns.split(';').zip(0..).map(move |(txn, process)| format!("[{process} {kind} :txn {txn}]\n"));
    events(":invoke").chain(events(":ok")).collect()
}

#[test]
fn the_reader_of_a_list_sees_all_its_appenders() {
    let appends = "[[:append :x 1] [:append :y 1]];[[:append :x 2]]";
    for model in ["read-atomic", "update-atomic", "causal", "causal+", "causal-cerone", "MAV"] {
        is(False, model, &at_once(&format!("{appends};[[:r :x [1 2]] [:r :y []]]")));
        is(True, model, &at_once(&format!("{appends};[[:r :x [1 2]] [:r :y [1]]]")));
    }
    let chain = "[[:append :z 1]];[[:r :z [1]] [:append :x 1]];[[:append :x 2]];[[:r :x [1 2]] [:r :z []]]";
    is(True, "read-atomic", &at_once(chain));
    let verdict = check_model(&parsed(&at_once(chain)).history, "causal-cerone").unwrap();
    assert!(verdict.summary.contains("saw 1 of key \"x\", which process 1's"), "{verdict}");
}

#[test]
fn weak_models_of_registers_hold_for_no_order_of_versions() {
    let fractured = at_once("[[:w :x 1] [:w :y 1]];[[:w :x 2] [:w :y 2]];[[:r :x 1] [:r :y 2]]");
    for model in ["read-atomic", "update-atomic", "causal-cerone", "consistent-view"] {
        is(False, model, &fractured);
    }
    let chain = "[[:w :y 1]];[[:r :y 1] [:w :y 3]];[[:r :y 3] [:w :y 2] [:w :x 2]];[[:r :x 2] [:r :y 1]]";
    is(False, "MAV", &at_once(chain));
    is(True, "pl-2", &at_once(chain));
    // None of these models requires session order.
    for model in ["MAV", "update-atomic", "causal-cerone", "consistent-view"] {
        is(True, model, &ops("txn|[[:w :x 1]];txn|[[:r :x nil]]"));
    }
}

#[test]
fn a_final_sum_is_made_of_whole_adds() {
    for (valid, sum) in [(True, 2), (True, 7), (False, 4), (False, 8)] {
        let text = "[1 :invoke :add 5] [1 :info :add 5]".to_owned() + &ops(&format!("add|2;read|nil|{sum}"));
        is(valid, "pn-counter", &text);
    }
}

#[test]
fn stats_do_not_require_a_crash_operation_to_succeed() {
    is(True, "stats", &(ops("send|1") + "[1 :invoke :crash] [1 :info :crash]"));
}

#[test]
fn sentences_name_an_element_and_a_model_once() {
    let empty = check(&parsed(&ops("enqueue|2;dequeue|nil|nil")).history);
    assert!(empty.summary.ends_with("but 2 was in the collection the whole time"), "{empty}");
    let lost = parsed(&at_once("[[:r :x nil] [:w :x 1]];[[:r :x nil] [:w :x 2]]")).history;
    let summary = check_model(&lost, "update-atomic").unwrap().summary;
    assert!(summary.starts_with("not ROLA (nor cursor-stability):"), "{summary:?}");
}
