//! Exports the two log formats that Porcupine's tests read: Jepsen's 2014 log format for one register, and a key-value
//! format with puts and gets.

use squall_history::{History, Raw, Type, Value, split_input, split_output};

use super::registers::{is_numeric, numbered, without_deletes};
use super::{functions, keys, only_key};
use crate::stats::operations::{Operation, client_operations};

/// A history in a format that Porcupine reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Porcupine {
    /// One log: of one register (`parseJepsenLog`), or of puts and gets of several keys (`parseKvLog`).
    Log(String),
    /// One log per key, since Porcupine's key-value model has no compare-and-set.
    Logs(Vec<(String, String)>),
}

/// Converts reads, writes, deletes and compare-and-sets to the format of Porcupine's tests. Operations that definitely
/// did not take effect are omitted.
///
/// # Errors
/// Returns a message for the user if neither log format can express the history.
pub fn porcupine(history: &History) -> Result<Porcupine, String> {
    let history = &without_deletes(history);
    let functions = functions(history);
    let of_map = |f: &&str| ["get", "put", "append", "write"].contains(f);
    if history.is_keyed()
        && !functions.is_empty()
        && functions.iter().all(of_map)
        && client_operations(history).all(is_of_texts)
    {
        return Ok(Porcupine::Log(key_value(history)));
    }
    if let Some(other) = functions.iter().find(|f| !["read", "write", "cas"].contains(f)) {
        return Err(format!(
            "Porcupine's logs hold read, write and cas, or get, put and append of strings by key, and this history \
             has {other}: --to jsonl holds everything"
        ));
    }
    if functions.is_empty() {
        return Err("no client operations: there is nothing to export".to_owned());
    }
    match (history.is_keyed(), functions.contains(&"cas")) {
        (false, _) => Ok(Porcupine::Log(register(history))),
        (true, false) => Ok(Porcupine::Log(key_value(history))),
        (true, true) => {
            let log = |key: Value| (key.to_string(), register(&only_key(history, &key)));
            Ok(Porcupine::Logs(keys(history).into_iter().map(log).collect()))
        }
    }
}

/// Formats the log in event order: a line per invocation, and a line per completion for which `ended` returns one.
fn lines(
    history: &History,
    begun: impl Fn(&Operation<'_>) -> String,
    ended: impl Fn(&Operation<'_>) -> Option<String>,
) -> String {
    let mut lines = Vec::new();
    for span in client_operations(history).filter(is_exported) {
        lines.push((span.begun.index(), begun(&span)));
        lines.extend(span.ended.and_then(|end| Some((end.index(), ended(&span)?))));
    }
    lines.sort_unstable();
    lines.into_iter().fold(String::new(), |text, (_, line)| text + &line + "\n")
}

/// Whether an operation belongs in the log. Failed operations and `info` reads carry no information. The exception is a
/// compare-and-set mismatch, which is an observation.
fn is_exported(span: &Operation<'_>) -> bool {
    match span.outcome() {
        Type::Ok | Type::Invoke => true,
        Type::Fail => span.begun.f() == "cas" && span.ended.is_some_and(|ended| ended.is_mismatch()),
        Type::Info => !is_read(span),
    }
}

/// Whether the operation's key and value are strings, as Porcupine's key-value model requires. Null is a missing key.
fn is_of_texts(span: Operation<'_>) -> bool {
    let [key, argument, result] = split(&span);
    let value = if is_read(&span) { result } else { argument };
    key.is_string() && (value.is_string() || value.is_null() && matches!(span.begun.f(), "get" | "write"))
}

/// The key, the argument and the result of an operation on a map.
fn split(span: &Operation<'_>) -> [Value; 3] {
    let (key, argument) = split_input(true, span.begun.f(), span.begun.raw());
    let (late, result) = split_output(true, key, span.ended.unwrap_or(span.begun).raw());
    [key.or(late).unwrap_or(Raw::Null), argument, result].map(Raw::to_value)
}

fn is_read(span: &Operation<'_>) -> bool {
    matches!(span.begun.f(), "read" | "get")
}

/// Formats the log of one register. The format allows only numbers as values, and no null in a compare-and-set.
fn register(history: &History) -> String {
    let numbers;
    let history = if is_numeric(history) {
        history
    } else {
        numbers = numbered(history);
        &numbers
    };
    let name = |value: &Value| if value.is_null() { "nil".to_owned() } else { value.to_string() };
    let tell = |span: &Operation<'_>, kind: &str, value: &Value| {
        let (process, f) = (span.begun.process(), span.begun.f());
        let value = match value {
            Value::Array(change) if f == "cas" && change.len() == 2 => {
                format!("[{} {}]", name(&change[0]), name(&change[1]))
            }
            _ if f == "read" && kind == "invoke" => "nil".to_owned(),
            value => name(value),
        };
        format!("INFO  jepsen.util - {process}\t:{kind}\t:{f}\t{value}")
    };
    let ended = |span: &Operation<'_>| {
        let value = if span.begun.f() == "read" { span.value() } else { span.begun.value() };
        // An operation of unknown outcome stays open.
        (span.outcome() != Type::Info).then(|| tell(span, span.outcome().name(), &value))
    };
    lines(history, |span| tell(span, "invoke", &span.begun.value()), ended)
}

/// Formats puts, appends and gets of several keys. Values are strings; a key that was never written reads as `""`.
fn key_value(history: &History) -> String {
    let text = |value: &Value| match value {
        Value::Null => "\"\"".to_owned(),
        Value::String(_) => value.to_string(),
        value => Value::from(value.to_string()).to_string(),
    };
    let line = |span: &Operation<'_>, kind: &str, value: Option<&Value>| {
        let f = match span.begun.f() {
            "read" => "get",
            "write" => "put",
            f => f,
        };
        let [key, ..] = split(span);
        let value = value.map_or("nil".to_owned(), text);
        format!(
            "{{:process {}, :type :{kind}, :f :{f}, :key {}, :value {value}}}",
            span.begun.process(),
            text(&key)
        )
    };
    let begun = |span: &Operation<'_>| line(span, "invoke", (!is_read(span)).then_some(&split(span)[1]));
    let ended = |span: &Operation<'_>| {
        (span.outcome() == Type::Ok)
            .then(|| line(span, "ok", Some(&split(span)[if is_read(span) { 2 } else { 1 }])))
    };
    lines(history, begun, ended)
}
