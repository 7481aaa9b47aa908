//! Sets an initial value other than null.

use serde_json::Value;

use super::{Facts, Object, named};
use crate::{Checker, History, models};

/// Declares that the history's objects held `initial` before their first operation. See [`History::set_initial`].
///
/// # Errors
/// If the object has no value, or `initial` has the wrong type for it.
pub fn begin_with(
    history: &mut History,
    facts: &Facts,
    checkers: &[Box<dyn Checker>],
    initial: &Value,
) -> Result<(), String> {
    let any = |fs: &[&str]| fs.iter().any(|f| facts.has(f));
    let of_elements = |checker: &dyn Checker| models::of(checker).is_some_and(|row| row.holds_elements);
    if facts.lists && !facts.registers
        || facts.has("add") && facts.reads_lists
        || checkers.iter().any(|checker| of_elements(checker.as_ref()))
    {
        if !initial.is_array() {
            return Err(format!(
                "--initial of a queue, a stack, a set or a list is a list in the order of insertion, such as '[1, \
                 2]', and not {initial}"
            ));
        }
        history.set_initial(initial.clone());
        return Ok(());
    }
    let on = |checker: &dyn Checker| named(checker.name()).map(|entry| entry.on);
    let counts = || checkers.iter().any(|checker| on(&**checker) == Some(Object::Counter));
    let counter = (any(&["add"]) || (!any(&["write", "cas"]) && counts())) && !facts.reads_lists;
    let integer = initial.is_i64() || initial.is_u64();
    let registers = facts.registers && !facts.lists
        || any(&["get", "put", "write", "cas"])
        || any(&["read"]) && !facts.reads_lists && !counter;
    if counter && !registers && !integer {
        return Err(format!("--initial of a counter is an integer, such as 5, and not {initial}"));
    }
    if !counter && !registers && !any(&["acquire", "inc", "transfer"]) {
        return Err(
            "--initial is for registers, maps, counters, banks, locks, permits, queues, stacks, sets and \
             transactions"
                .to_owned(),
        );
    }
    history.set_initial(initial.clone());
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::registry::all;
    use crate::registry::{find_model, fitting};
    use crate::{Op, Process, Type, Valid, Verdict};

    fn history(ops: &[(&'static str, Value)]) -> History {
        let events = ops.iter().flat_map(|(f, value)| [Type::Invoke, Type::Ok].map(|kind| (f, value, kind)));
        events.map(|(f, value, kind)| Op::new(*f).value(value.clone()).kind(kind)).collect()
    }

    /// The verdict on a history with an initial value. Without a `name`, the checker is chosen automatically.
    fn judge(history: &History, initial: Value, name: Option<&str>) -> Result<Verdict, String> {
        let (facts, mut history) = (Facts::of(history), history.clone());
        let named = name.and_then(|name| all().find(|entry| entry.name == name));
        let checker = (named.map_or_else(|| fitting(&facts), Ok)?.build)(&facts);
        begin_with(&mut history, &facts, &[checker], &initial)?;
        Ok((named.map_or_else(|| fitting(&facts), Ok)?.build)(&facts).check(&history))
    }

    #[test]
    fn an_initial_value_makes_its_reads_legal() {
        for ops in [
            vec![("read", json!(7)), ("cas", json!([7, 8]))],
            vec![("read", json!([1, 7])), ("write", json!([1, 8]))],
            vec![("get", json!(["k", 7])), ("put", json!(["k", 8]))],
            vec![("read", json!(7)), ("add", json!(1))],
            vec![("get", json!(7)), ("put", json!(3)), ("get", json!(3))],
            vec![("read", json!(["x", 7])), ("read", json!(["y", 7]))],
            vec![("add", json!(["x", 1])), ("read", json!(["x", 8])), ("read", json!(["y", 7]))],
            vec![("txn", json!([["r", 1, 7], ["w", 1, 8]])), ("txn", json!([["r", 1, 8], ["r", 2, 7]]))],
        ] {
            let history = history(&ops);
            let judge = |initial| judge(&history, initial, None).unwrap().valid;
            assert_eq!([judge(json!(7)), judge(json!(6))], [Valid::True, Valid::False], "{ops:?}");
        }
        for ops in [[("enqueue", json!(1))], [("add", json!(1))]] {
            assert!(judge(&history(&ops), json!("x"), None).is_err(), "{ops:?}");
        }
    }

    /// Models without real-time order must support an initial value too. Prepending a write would not work for them,
    /// because they need not order that write before the others.
    #[test]
    fn every_checker_of_registers_takes_an_initial_value() {
        let own =
            history(&[("read", json!(["x", 7])), ("write", json!(["x", 8])), ("read", json!(["x", 8]))]);
        let facts = Facts::of(&own);
        let registers = |object| matches!(object, Object::Registers | Object::KeyedRegisters);
        for entry in all().filter(|entry| registers(entry.on)) {
            let verdict = judge(&own, json!(7), Some(entry.name)).unwrap();
            assert_eq!(verdict.valid, Valid::True, "{verdict:?}");
            // Without the initial value, the read of 7 returns a value that was never written.
            let verdict = (entry.build)(&facts).check(&own);
            assert_eq!(verdict.valid == Valid::False, entry.name != "rw-register-open", "{verdict:?}");
        }
        for name in ["sequential", "causal", "session", "k-atomicity", "regular-register", "staleness"] {
            assert_eq!(judge(&own, json!(7), Some(name)).unwrap().valid, Valid::True, "{name}");
        }
    }

    #[test]
    fn a_counter_checker_accepts_a_read_only_history_with_an_initial_value() {
        let reads = history(&[("read", json!(7)), ("read", json!(7))]);
        for name in ["counter", "linearizable-counter"] {
            let judge = |initial| judge(&reads, initial, Some(name));
            let valid = [json!(7), json!(6)].map(|initial| judge(initial).unwrap().valid);
            assert_eq!(valid, [Valid::True, Valid::False], "{name}");
            assert!(judge(json!(1.5)).unwrap_err().contains("an integer"));
        }
    }

    /// With an initial value of 7, a read of null means that the store lost the key, and must be invalid. If 7 is also
    /// written later, a read of 7 must not always be attributed to that write.
    #[test]
    fn null_is_distinguished_from_the_initial_value_in_transactions() {
        let cases = [
            (vec![json!([["w", 2, 8]]), json!([["r", 1, null]])], Valid::False),
            (vec![json!([["w", 1, 8]]), json!([["r", 1, 7]])], Valid::False),
            // Null can be written like any other value, and differs from the string "null".
            (vec![json!([["w", 1, null]]), json!([["r", 1, null]])], Valid::True),
            (vec![json!([["w", 1, "null"]]), json!([["r", 1, null]])], Valid::False),
            (vec![json!([["r", 1, 7]]), json!([["w", 1, 7]])], Valid::True),
            (vec![json!([["w", 1, 8]]), json!([["r", 1, 7]]), json!([["w", 1, 7]])], Valid::False),
            // A write of 7 to another key, or a read of it by the writing transaction itself, is not ambiguous.
            (vec![json!([["r", 1, 7]]), json!([["w", 2, 7]])], Valid::True),
            (vec![json!([["r", 1, 7]]), json!([["w", 2, 7], ["r", 2, 7]])], Valid::True),
        ];
        for (txns, expected) in cases {
            let ops: Vec<_> = txns.iter().map(|txn| ("txn", txn.clone())).collect();
            let verdict = judge(&history(&ops), json!(7), None).unwrap();
            assert_eq!(verdict.valid, expected, "{txns:?}");
        }
        let mut untimed = history(&[("txn", json!([["r", 1, 7]])), ("txn", json!([["w", 1, 7]]))]);
        untimed.set_real_time(false);
        let reason = judge(&untimed, json!(7), None).unwrap().reason.unwrap();
        assert!(reason.contains("event 1 read 7 of key 1, which event 2 wrote to it"), "{reason:?}");
    }

    /// In a history that mixes transactions and single operations, both must start from the initial value, and neither
    /// may treat null as the initial value.
    #[test]
    fn single_operations_beside_transactions_have_the_same_initial_value() {
        let cases = [
            (json!([["w", "x", 1]]), ("read", json!(["y", 0])), Valid::True),
            (json!([["w", "x", 3]]), ("read", json!(["z", null])), Valid::False),
            (json!([["r", "y", 1]]), ("cas", json!(["y", [0, 1]])), Valid::True),
            (json!([["r", "x", 0]]), ("cas", json!(["y", [null, 1]])), Valid::False),
            (json!([["r", "x", 0]]), ("write", json!(["x", 0])), Valid::True),
            (json!([["w", "x", 0]]), ("cas", json!(["x", [0, 1]])), Valid::True),
            (json!([["w", "x", 1]]), ("read", json!(0)), Valid::True),
            (json!([["r", "x", 0]]), ("cas", json!([0, 1])), Valid::True),
        ];
        for (txn, (f, value), expected) in cases {
            for model in ["ser", "strict"] {
                // The two operations are concurrent, so that real-time order does not matter.
                let single = Op::new(f).value(value.clone()).process(Process::Client(1));
                let begin = [Op::new("txn").value(txn.clone()).process(Process::Client(0)), single];
                let history: History =
                    begin.clone().into_iter().chain(begin.map(|op| op.kind(Type::Ok))).collect();
                let entry = find_model(model).unwrap().checker(&Facts::of(&history)).unwrap();
                let valid = judge(&history, json!(0), Some(entry.name)).unwrap().valid;
                assert_eq!(valid, expected, "{model}: {txn} and {f} {value}");
            }
        }
    }

    /// A witness must be checked with the same initial value as its history, even after being written to a file.
    #[test]
    fn a_witness_keeps_the_initial_value() {
        let mut own = history(&[("write", json!(8)), ("read", json!(7)), ("read", json!(8))]);
        own.set_initial(7);
        let judge = |history: &History| {
            (fitting(&Facts::of(history)).unwrap().build)(&Facts::of(history)).check(history)
        };
        let verdict = judge(&own);
        assert_eq!((verdict.valid, &*verdict.anomalies[0].witness), (Valid::False, &[0, 1, 2, 3][..]));
        let mut text = Vec::new();
        crate::history::write_jsonl(&own.witness(&[2, 3]), &mut text).unwrap();
        assert_eq!(judge(&crate::history::read(&text, "witness.jsonl").unwrap().history).valid, Valid::True);
    }
}
