//! Plants a stale read in a valid history of registers or of transactions over registers.

use std::collections::HashMap;

use serde_json::Value;
use squall_history::{History, Type};

/// Copies the history and makes one read in its last tenth stale: the read returns a value that is `age` writes older.
/// The order of writes is taken from their completions.
pub fn with_stale_read(history: &History, age: usize) -> History {
    let (mut written, mut is_planted) = (HashMap::<Value, Vec<Value>>::new(), false);
    let events = history.iter().map(|event| {
        let mut op = event.to_op();
        if op.kind != Type::Ok || is_planted {
            return op;
        }
        let is_late = event.index() >= history.len() / 10 * 9;
        let mut visit = |writes: bool, may_plant: bool, key: &Value, value: &mut Value| {
            let values = written.entry(key.clone()).or_default();
            if writes {
                values.push(value.clone());
            } else if let Some(older) =
                values.iter().rposition(|it| it == value).and_then(|at| at.checked_sub(age))
                && may_plant
            {
                (*value, is_planted) = (values[older].clone(), true);
            }
        };
        match op.value.as_array_mut().map(Vec::as_mut_slice) {
            Some(steps) if op.f == "txn" => {
                for (nth, step) in steps.iter_mut().filter_map(Value::as_array_mut).enumerate() {
                    if let [f, key, value] = step.as_mut_slice() {
                        visit(f == "w", is_late && nth == 0, key, value);
                    }
                }
            }
            Some([key, value]) => visit(op.f == "write", is_late, key, value),
            _ => {}
        }
        op
    });
    let copy = events.collect();
    assert!(is_planted, "no read has a value that is {age} writes older");
    copy
}
