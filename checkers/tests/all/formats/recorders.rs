//! Regression tests with small histories from other recorders that were once rejected or misjudged.

use serde_json::json;
use squall_checkers::Valid::{False, True, Unknown};
use squall_checkers::registry::{Facts, begin_with, fitting};
use squall_checkers::{check, check_model};

use crate::small::{is, ops, parsed, timed};

/// Every layout must parse, including unquoted errors. A process with a name instead of a number must keep its read, or
/// the log would appear valid.
#[test]
fn every_layout_of_a_log_has_the_same_operations() {
    let lines = "0|:invoke|:write|[:x 1];0|:ok|:write|[:x 1];0|:invoke|:cas|[:x 1 2];0|:ok|:cas|[:x 1 \
        2];:clock|:info|:bump|nil;\
                 1|:invoke|:write|[:x 3];1|:info|:write|[:x 3]|indeterminate: Read [timed out;\
                 :final|:invoke|:read|[:x nil];:final|:ok|:read|[:x 1]";
    for layout in [
        "",
        "INFO  jepsen.util - ",
        "2024-01-01 00:00:00,000{GMT}\tINFO\t[jepsen worker 0] jepsen.util: ",
        "INFO [2024-01-01 00:00:00,000] jepsen worker 0 - jepsen.util ",
    ] {
        for (title, logger) in [("", "util"), ("# run 1\n", "util"), ("lein test\n\n", "print")] {
            let line = |line: &str| layout.replace("util", logger) + &line.replace('|', "\t") + "\n";
            let text = title.to_owned() + &lines.split(';').map(line).collect::<String>();
            is(False, "", &text);
            assert_eq!(parsed(&text).history.get(6).error(), Some("indeterminate: Read [timed out"));
        }
    }
    let other = "INFO  jepsen.util - 0\t:invoke\t:read\tnil\nINFO  mine - 0\t:ok\t:read\t1\n";
    assert!(parsed(other).warnings[0].starts_with("line 2 looks like an operation"));
}

#[test]
fn titles_and_wrappers_are_skipped() {
    let json = timed("0 invoke read null 1;0 ok read 1 2");
    let edn =
        "{:process 0 :type :invoke :f :read :index -1} {:process 0 :type :ok :f :read :value 1 :index -1}";
    for text in [
        format!(r#"{{"type":"register","history":[{}]}}"#, json.trim().replace('\n', ",")),
        format!("{{:type :register :history [{edn}] :nodes [1]}}"),
        json,
        edn.to_owned(),
    ] {
        for title in ["", "#comment\n", "# queue\n", "; a [b]\n", "====\nrun\n====\n"] {
            is(False, "", &format!("{title}{text}"));
        }
    }
}

#[test]
fn times_count_where_they_refute_the_order_of_lines() {
    for (valid, rest) in [
        (True, "\"nemesis\" info start null 25;1 invoke write 1 10;1 ok write 1 40"),
        (True, "0 invoke write 1 10;0 ok write 1 40"),
        (True, "1 invoke write 1 10;2 invoke write 2 5"),
        // A coarse clock, a nemesis event that was logged late, or a clock that was set back does not override the
        // order of the lines.
        (False, "1 invoke write 1 30;1 ok write 1 31"),
        (False, "\"nemesis\" info start null 25;1 invoke write 1 30;1 ok write 1 31"),
        (False, "0 invoke write 1 10;0 ok write 1 11"),
    ] {
        is(valid, "", &timed(&format!("0 invoke read null 20;0 ok read 1 30;{rest}")));
    }
}

#[test]
fn events_become_the_operations_that_were_recorded() {
    is(True, "sequential", "[:a :invoke :write 1] [:a :ok :write 1] [0 :invoke :read] [0 :ok :read]");
    assert!(parsed("[0 :invoke :write 1] [0 :ok :read 7]").warnings[0].contains("completes as read"));
    let (alone, whole) = ("[1 :ok :txn [[:append :x 1]]]", ops("txn|[[:r :x nil]]|[[:r :x [1]]]"));
    is(True, "serializable", &format!("{alone} {whole}"));
    is(True, "serializable", &format!("{whole} {alone}"));
    for (early, late) in [(":key 1", ""), ("", ":key 1")] {
        let op = |(f, input, output)| {
            format!(
                "{{:process 0 :type :invoke :f :{f} {early} :value {input}}} {{:process 0 :type :ok :f :{f} {late} \
                 :value {output}}}"
            )
        };
        is(True, "", &[("write", "[1 2]", "[1 2]"), ("read", "nil", "[1 2]")].map(op).concat());
        is(
            True,
            "",
            &[("write", "1", "1"), ("cas", "[1 2]", "[1 2]"), ("read", "nil", "2")].map(op).concat(),
        );
    }
}

#[test]
fn the_server_may_choose_values() {
    for model in ["", "linearizable", "linearizable-set"] {
        is(True, model, &ops("add|nil|5;read|nil|[5]"));
        is(False, model, &ops("add|1;read|nil"));
    }
    for (valid, value) in [(True, "4"), (Unknown, "nil"), (False, "3")] {
        let timed_out = |f: &str| format!("[1 :invoke :{f}] [1 :info :{f} {value}]");
        is(valid, "", &(timed_out("add") + &ops("read|nil|[4]")));
        for model in ["", "sequential", "causal", "regular", "serializable"] {
            is(valid, model, &(timed_out("write") + &ops("write|nil|5;read|nil|4")));
        }
    }
    is(False, "", &(ops("read|nil|4") + "[1 :invoke :write]"));
}

/// A write of `[nil 3]` that completed as `[1 3]` was taken to write `[nil 3]`, so reading `[1 3]` was a violation.
#[test]
fn the_server_may_fill_in_a_part_of_a_value() {
    let two = "write|[nil 3]|[1 3];write|[nil 4]|[2 4]";
    for model in ["", "sequential", "causal"] {
        // One register that holds a version and a value.
        is(True, model, &ops(&format!("{two};read|nil|[2 4]")));
        is(False, model, &ops(&format!("{two};read|nil|[1 3]")));
        is(False, model, &ops(&format!("{two};read|nil|[1 4]")));
        // The server chooses the key.
        is(True, model, &ops(&format!("{two};read|[1 nil]|[1 3];read|[2 nil]|4")));
        is(False, model, &ops(&format!("{two};read|[1 nil]|[1 nil]")));
        for (valid, end, value) in [(True, "info", 5), (False, "info", 6), (False, "fail", 5)] {
            let third = format!("{}[1 :invoke :write [nil 5]] [1 :{end} :write [nil 5]]", ops(two));
            is(valid, model, &(third.clone() + &ops(&format!("read|nil|[3 {value}]"))));
            is(valid, model, &(third + &ops(&format!("read|[3 nil]|[3 {value}]"))));
        }
    }
    is(True, "", &ops("write|[3 nil]|[3 1];read|nil|[3 1]"));
    is(True, "", &ops("write|{:id nil :n 3}|{:id 1 :n 3};read|nil|{:id 1 :n 3}"));
    is(True, "", &ops("add|[nil 3]|[1 3];read|nil|[[1 3]]"));
    is(True, "", &ops("enqueue|[nil 3]|[1 3];dequeue|nil|[1 3]"));
    // Reads show that the null is stored, and a completion that changes the argument is not believed.
    is(True, "", &ops("write|[nil 3]|[1 3];read|nil|[nil 3]"));
    is(False, "", &ops("write|[nil 3]|[1 4];read|nil|[1 4]"));
}

/// The sentence claimed that the read would be right had the write been `info`, even if the write began after the read.
#[test]
fn a_failed_write_that_began_after_the_read_is_not_blamed_on_its_client() {
    let (read, write) =
        (ops("txn|[[:r :x nil]]|[[:r :x 7]]"), "[1 :invoke :txn [[:w :x 7]]] [1 :fail :txn [[:w :x 7]]]");
    let advises = |text: String| format!("{:?}", check(&parsed(&text).history)).contains("as info");
    assert!(advises(format!("{write} {read}")));
    assert!(!advises(format!("{read} {write}")));
}

#[test]
fn models_have_the_names_that_users_try() {
    is(True, "eventual-consistency", &(ops("write|1;read|nil|1") + "[1 :invoke :read] [1 :ok :read 1]"));
    for (models, before, right, wrong) in [
        ("linearizable lin-kv safe-register", "write|1;read|nil|", "1", "2"),
        (
            "linearizable strong-snapshot-isolation txn-list-append",
            "txn|[[:append 1 1]];txn|",
            "[[:r 1 [1]]]",
            "[[:r 1 []]]",
        ),
        ("broadcast g-set", "broadcast|1;read|nil|[];read|nil|", "[1]", "[]"),
        ("pn-counter g-counter", "add|2;read|nil|0;add|-1;read|nil|2;read|nil|", "1", "2"),
        (" echo", "echo|:a|", "{:type :echo_ok :echo :a}", "{:echo :b}"),
    ] {
        for model in models.split(' ') {
            is(True, model, &ops(&format!("{before}{right}")));
            is(False, model, &ops(&format!("{before}{wrong}")));
        }
    }
}

#[test]
fn collections_and_locks_have_initial_values() {
    for (text, right, wrong) in [
        ("dequeue|nil|1", json!([1, 2]), json!([2, 1])),
        ("pop|nil|1", json!([2, 1]), json!([1, 2])),
        ("poll|nil|1", json!([2, 1]), json!([1, 0])),
        ("drain|nil|[1]", json!([1]), json!([1, 2])),
        ("add|[:k 2];read|[:k nil]|[:k [1 2]]", json!([1]), json!([1, 3])),
        ("contains|1|true", json!([1]), json!([2])),
        ("txn|[[:append :x 3]];txn|[[:r :x [1 2 3]] [:r :y [1 2]]]", json!([1, 2]), json!([1])),
        ("txn|[[:append :x 3]];txn|[[:r :x [3]]]", json!([]), json!([1])),
        ("release|nil;acquire|nil", json!(true), json!(false)),
    ] {
        for (initial, valid) in [(right, True), (wrong, False)] {
            let mut history = parsed(&ops(text)).history;
            let facts = Facts::of(&history);
            let checkers = [(fitting(&facts).unwrap().build)(&facts)];
            begin_with(&mut history, &facts, &checkers, &initial).unwrap();
            let verdict = check(&history);
            assert_eq!(verdict.valid, valid, "{text} after {initial}: {verdict}");
            for anomaly in verdict.anomalies {
                assert_eq!(checkers[0].check(&history.witness(&anomaly.witness)).valid, False, "{text}");
            }
        }
    }
}

/// The fast path treats the empty string as a missing key for maps, but must not do so for registers.
#[test]
fn the_empty_string_is_the_initial_value_of_maps_only() {
    is(True, "kv", &ops(r#"get|nil|"";put|"a";put|"";get|nil"#));
    is(False, "kv", &ops(r#"put|"a";get|nil|"""#));
    is(False, "register", &ops(r#"read|nil|"""#));
}

#[test]
fn a_cas_that_returns_false_found_another_value() {
    for model in ["", "sequential", "serializable"] {
        is(True, model, &ops("write|1;cas|[2 3]|false;cas|[1 4]|true;read|nil|4"));
        is(False, model, &ops("write|1;cas|[2 3]|false;read|nil|3"));
    }
    is(False, "", &ops("write|1;cas|[1 3]|false"));
    is(True, "", &ops("cas|[nil true]|true;cas|[nil true]|false"));
    for result in ["false", "[:x false]"] {
        is(True, "", &ops(&format!("write|[:x 1];cas|[:x [2 3]]|{result};read|[:x nil]|[:x 1]")));
    }
    for result in ["false", "[true false]"] {
        is(True, "", &ops(&format!("write|true;cas|[true false]|{result};read|nil|false")));
    }
}

#[test]
fn a_key_may_appear_both_beside_and_inside_the_value() {
    let keyed = |text: &str| {
        let event = |line: &str| line.replacen('{', r#"{"key":1,"#, 1) + "\n";
        timed(text).lines().map(event).collect::<String>()
    };
    let changed = "0 invoke write [1,5] 1;0 ok write [1,5] 2;0 invoke cas [1,[5,6]] 3;0 ok cas [1,[5,6]] 4";
    for (valid, read) in [(True, "[1,6]"), (True, "6"), (False, "[1,5]")] {
        for asked in ["[1,null]", "[1]", "1"] {
            is(valid, "", &keyed(&format!("{changed};0 invoke read {asked} 5;0 ok read {read} 6")));
        }
    }
    // The first item of a value happens to equal the key, and must not be mistaken for it.
    is(True, "", &keyed("0 invoke cas [1,2] 1;0 info cas [1,2] 2;1 invoke read null 3;1 ok read null 4"));
    is(
        True,
        "",
        &keyed(
            "0 invoke add 1 1;0 ok add 1 2;0 invoke add 2 3;0 ok add 2 4;0 invoke read null 5;0 ok read [1,2] 6",
        ),
    );
}

#[test]
fn keys_may_be_named_alone_and_left_out_of_answers() {
    is(True, "", &ops(r#"append|[:x "a"];get|:x|"a";get|:y|nil"#));
    is(True, "", &ops("enqueue|[:a 1];enqueue|[:b 2];dequeue|:b|2"));
    is(False, "", &ops("enqueue|[:a 1];dequeue|[:b nil]|[:a 1]"));
    is(True, "", &ops("put|[1 [1 2]];get|1|[1 2]"));
    is(True, "", &ops("add|[1 1];read|[2 nil]|[];add|[1 2];read|[1 nil]|[1 2]"));
    for model in ["causal", "sequential", "session", "register"] {
        is(True, model, &ops("put|[:x 1];delete|:x;get|:x|nil"));
    }
    for (key, valid) in [(":a", False), (":b", True)] {
        is(valid, "", &ops(&format!("txn|[:a [[:w :x 1]]];txn|[{key} [[:r :x nil]]]")));
    }
    let repeated = "{:process 0 :type :invoke :f :write :key :x :value 1} {:process 0 :type :ok :f :write \
        :key :x :value 1}
                    {:process 0 :type :invoke :f :read :key :x} {:process 0 :type :ok :f :read :key :x :value [:x 1]}";
    is(True, "", repeated);
}

#[test]
fn a_completion_may_bring_the_value_or_the_result_of_an_update() {
    for model in ["", "sequential", "strict"] {
        is(True, model, &ops("write|1;cas|[1 nil]|[1 2];read|nil|2"));
        is(True, model, &ops("put|:x|[:x 5];get|:x|5"));
        is(True, model, &ops("write|1;cas|[2 3]|[2 3 false];read|nil|1"));
        is(True, model, &ops("put|[:x 1];cas|[:x 2 3]|[:x 2 3 false];get|:x|1"));
        is(False, model, &ops("write|1;cas|[2 3]|[2 3 true];read|nil|1"));
    }
    is(True, "long-fork", &ops("txn|[[:w 1 nil]]|[[:w 1 5]];txn|[[:r 1 5]]"));
}

#[test]
fn every_model_respects_the_initial_value() {
    let fork = "txn|[[:w 1 1]];txn|[[:w 2 1]];txn|[[:r 1 1] [:r 2 0]];txn|[[:r 1 0] [:r 2 1]]";
    let two_reads = ops("add|2;read|nil|[2]") + "[1 :invoke :read nil] [1 :ok :read [2]]";
    for (model, text, initial, valid) in [
        ("bank", ops("read|nil|{0 4 1 5}"), json!({"0": 5, "1": 5}), False),
        ("bank", ops("read|nil|{0 4 1 6}"), json!({"0": 5, "1": 5}), True),
        ("monotonic", ops("read|nil|1"), json!(5), False),
        ("monotonic", ops("read|nil|5"), json!(5), True),
        ("long-fork", ops(fork), json!(0), False),
        ("convergence", two_reads, json!([1]), False),
        ("kv", ops("delete|:x;get|:y|0"), json!(0), True),
    ] {
        let mut history = parsed(&text).history;
        history.set_initial(initial);
        assert_eq!(check_model(&history, model).unwrap().valid, valid, "{model}: {text}");
    }
}

#[test]
fn a_model_forbids_what_its_name_says() {
    is(False, "ryw", &ops("write|1;read|nil|77"));
    for (write, one) in [(":w", "1"), (":append", "[1]")] {
        let both = format!("txn|[[{write} :x 1] [{write} :y 1]]");
        is(False, "MAV", &ops(&format!("{both};txn|[[:r :x {one}] [:r :y nil]]")));
        is(True, "MAV", &ops(&format!("{both};txn|[[:r :y nil] [:r :x {one}]]")));
    }
    let history = parsed(&ops("txn|[[:w 1 1]];txn|[[:r 1 nil]]")).history;
    let summary = check_model(&history, "txn-serializable").unwrap().summary;
    assert!(summary.starts_with("not serializable in the order of sessions"), "{summary:?}");
}

#[test]
fn a_verdict_needs_an_acknowledgement_and_an_age_needs_times() {
    is(Unknown, "", "[0 :invoke :write 1] [0 :info :write 1]");
    for model in ["staleness", "delta-atomicity"] {
        is(Unknown, model, &ops("write|1;write|2;read|nil|1"));
    }
}

#[test]
fn a_table_may_follow_a_title() {
    for title in ["# of today", "My history", "// notes\n"] {
        is(False, "", &format!("{title}\nprocess,type,f,value\n0,invoke,read,\n0,ok,read,1\n"));
    }
}

#[test]
fn the_anomaly_of_a_key_names_events_of_the_whole_history() {
    let history = parsed(&ops("generate|[:a nil]|1;generate|[:b nil]|1;generate|[:b nil]|1")).history;
    let anomaly = &check(&history).anomalies[0];
    assert_eq!((&anomaly.key, &anomaly.witness[..]), (&Some(json!("b")), &[2, 3, 4, 5][..]));
    assert!(anomaly.sentence.contains("event 5"), "{}", anomaly.sentence.as_str());
}

#[test]
fn an_argument_is_not_always_a_key() {
    is(True, "queue", &ops("enqueue|[:p 1];poll|100|[:p 1]"));
    is(True, "", &ops("add|[:p 1];read|:final|[[:p 1]]"));
    is(False, "bank", &ops("read|[0 1]|{0 5 1 5};read|[1 0]|{0 5 1 6}"));
    is(Unknown, "monotonic", &ops("inc|nil|5;read|[:a nil]|1"));
    is(True, "", &ops("txn|[:a [[:w :x 1]]]|[[:w :x 1]];txn|[:b [[:r :x nil]]]|[[:r :x nil]]"));
    is(True, "", &ops("read|[:a nil]|[];read|[:b nil]|[];add|[:a 1];read|[:a nil]|[:a [1]]"));
}

#[test]
fn the_empty_string_of_a_map_is_a_missing_key() {
    for model in ["", "register", "session", "causal"] {
        is(True, model, &ops(r#"get|:x|"";put|[:x "a"];get|:x|"a""#));
        is(True, model, &ops(r#"get|:x|"";cas|[:x ["" "a"]];get|:x|"a""#));
        is(False, model, &ops(r#"put|[:x "a"];get|:x|"""#));
    }
}

#[test]
fn a_transaction_without_a_time_is_named_by_its_event() {
    let verdict = check(&parsed(&ops("txn|[[:w :y 1]];txn|[[:r :x 1]]")).history);
    assert!(verdict.summary.contains("transaction at event 3"), "{verdict}");
}
