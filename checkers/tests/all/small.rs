//! Helpers for writing small histories and their verdicts concisely.

use squall_checkers::history::{Parsed, read};
use squall_checkers::{Valid, check, check_model};

pub(crate) fn parsed(text: &str) -> Parsed {
    read(text.as_bytes(), "h").unwrap_or_else(|error| panic!("{error} in {text}"))
}

/// Asserts the verdict on the history in `text`. If `model` is empty, the model is chosen automatically.
#[track_caller]
pub(crate) fn is(valid: Valid, model: &str, text: &str) {
    let history = parsed(text).history;
    let verdict = if model.is_empty() { check(&history) } else { check_model(&history, model).unwrap() };
    assert_eq!(verdict.valid, valid, "{model}: {verdict} of {text}");
}

/// Expands `f|input|output;…` into a history of acknowledged operations by process 0.
pub(crate) fn ops(text: &str) -> String {
    let op = |op: &str| {
        let parts: Vec<&str> = op.split('|').collect();
        format!("[0 :invoke :{f} {}] [0 :ok :{f} {}]\n", parts[1], parts[parts.len() - 1], f = parts[0])
    };
    text.split(';').map(op).collect()
}

/// Expands `process type f value time;…` into a history in JSON lines.
pub(crate) fn timed(text: &str) -> String {
    let event = |event: &str| {
        let [process, kind, f, value, time] = event.split(' ').collect::<Vec<_>>()[..] else {
            panic!("{event}")
        };
        format!(r#"{{"process":{process},"type":"{kind}","f":"{f}","value":{value},"time":{time}}}"#) + "\n"
    };
    text.split(';').map(event).collect()
}
