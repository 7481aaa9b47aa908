//! The same history in many real-world layouts: each is read correctly and gets the same verdict.

use std::fmt::Write as _;
use std::io::Write as _;

use serde_json::{Value, json};
use squall_checkers::history::{ReadOptions, read, read_with};
use squall_checkers::registry::{Facts, find_model, fitting};
use squall_checkers::{Valid, Verdict};
use squall_testkit::Random;

/// A read or a write of a key.
#[derive(Clone, Debug)]
struct Call {
    process: usize,
    writes: bool,
    key: char,
    value: Value,
    /// How it ended: `ok`, `fail` or `info`.
    end: &'static str,
    /// When it began and ended, in microseconds.
    from: u64,
    to: u64,
}

/// An event of a call: the call, whether it is the completion, and when.
type Event<'a> = (&'a Call, bool, u64);

/// Random overlapping calls by a few clients. Each value is written once. Reads return plausible values or stale nulls.
fn calls(rng: &mut Random) -> Vec<Call> {
    let mut calls = Vec::new();
    let mut free = [0; 3];
    let mut written = vec![Value::Null; 2];
    for at in 0..4 + rng.below(5) {
        let client = rng.below(free.len());
        let from = free[client].max(10 * at as u64) + 1 + rng.below(8) as u64 * 100;
        let to = from + 1 + rng.below(20) as u64 * 100;
        free[client] = to;
        let (writes, key) = (rng.below(2) == 0, rng.below(2));
        let end = ["ok", "ok", "ok", "ok", "ok", "fail", "info"][rng.below(7)];
        let value = if writes {
            json!(at + 1)
        } else {
            [&written[key], &Value::Null][usize::from(rng.below(4) == 0)].clone()
        };
        if writes && end != "fail" {
            written[key] = value.clone();
        }
        calls.push(Call { process: client, writes, key: ['x', 'y'][key], value, end, from, to });
        // A process ends with an operation of unknown outcome.
        if end == "info" {
            calls.last_mut().unwrap().process = 10 + at;
        }
    }
    calls
}

/// The events in the order in which they happened. Times are distinct.
fn events(calls: &[Call]) -> Vec<Event<'_>> {
    let place = |at: usize, time: u64| time * 1000 + at as u64;
    let mut events: Vec<Event<'_>> = Vec::new();
    for (at, call) in calls.iter().enumerate() {
        events.push((call, false, place(at, 2 * call.from)));
        events.push((call, true, place(at, 2 * call.to + 1)));
    }
    events.sort_by_key(|&(.., time)| time);
    events
}

/// The events of each call together, in the order in which calls ended.
fn by_end(calls: &[Call]) -> Vec<Event<'_>> {
    let all = events(calls);
    let ends = all.iter().filter(|(_, ends, _)| *ends);
    ends.flat_map(|end| {
        [*all.iter().find(|(call, ends, _)| !ends && std::ptr::eq(*call, end.0)).unwrap(), *end]
    })
    .collect()
}

/// Returns an event's function and its remaining fields (`value` and perhaps `key`), without its time and process.
type Fields = fn(&Call, bool) -> (&'static str, Value);

fn f(call: &Call) -> &'static str {
    if call.writes { "write" } else { "read" }
}

/// The value as far as it is known at this event.
fn known(call: &Call, ends: bool) -> Value {
    if call.writes || ends && call.end == "ok" { call.value.clone() } else { Value::Null }
}

fn inside(call: &Call, ends: bool) -> (&'static str, Value) {
    (f(call), json!({"value": [call.key, known(call, ends)]}))
}

fn beside(call: &Call, ends: bool) -> (&'static str, Value) {
    (f(call), json!({"key": call.key, "value": known(call, ends)}))
}

/// A map whose `get` is invoked with just the key and returns just the value.
fn map(call: &Call, ends: bool) -> (&'static str, Value) {
    match (call.writes, ends) {
        (true, _) => ("put", json!({"value": [call.key, call.value]})),
        (false, false) => ("get", json!({"value": call.key})),
        (false, true) => ("get", json!({"value": known(call, ends)})),
    }
}

fn bare_answers(call: &Call, ends: bool) -> (&'static str, Value) {
    let value = if ends { known(call, !call.writes) } else { json!([call.key, known(call, ends)]) };
    (f(call), json!({ "value": if ends && call.writes { Value::Null } else { value } }))
}

fn chosen_by_the_server(call: &Call, ends: bool) -> (&'static str, Value) {
    match call.writes && !ends && call.end == "ok" {
        true => (f(call), json!({"value": [call.key, null]})),
        false => inside(call, ends),
    }
}

fn txn(call: &Call, ends: bool) -> (&'static str, Value) {
    ("txn", json!({"value": [[if call.writes { "w" } else { "r" }, call.key, known(call, ends)]]}))
}

/// A transaction with the micro-operation names that Jepsen's long-fork and Knossos' multi-register use.
fn txn_by_other_names(call: &Call, ends: bool) -> (&'static str, Value) {
    (f(call), json!({"value": [[f(call), call.key, known(call, ends)]]}))
}

fn kind(call: &Call, ends: bool) -> &'static str {
    if ends { call.end } else { "invoke" }
}

fn objects(events: &[Event<'_>], fields: Fields, process: impl Fn(usize) -> Value) -> Vec<Value> {
    let object = |&(call, ends, time): &Event<'_>| {
        let (f, mut object) = fields(call, ends);
        object["f"] = json!(f);
        object["type"] = json!(kind(call, ends));
        object["time"] = json!(time);
        object["process"] = process(call.process);
        object
    };
    events.iter().map(object).collect()
}

fn lines(objects: &[Value]) -> String {
    objects.iter().fold(String::new(), |text, object| text + &object.to_string() + "\n")
}

/// A value in EDN, with strings written as keywords.
fn edn(value: &Value) -> String {
    match value {
        Value::Null => "nil".to_owned(),
        Value::String(text) => format!(":{text}"),
        Value::Array(items) => format!("[{}]", items.iter().map(edn).collect::<Vec<_>>().join(" ")),
        Value::Object(map) => {
            let entries: Vec<String> =
                map.iter().map(|(key, value)| format!(":{key} {}", edn(value))).collect();
            format!("{{{}}}", entries.join(", "))
        }
        other => other.to_string(),
    }
}

fn edn_lines(objects: &[Value]) -> String {
    objects.iter().fold(String::new(), |text, object| text + &edn(object) + "\n")
}

/// Writes each event as the columns `process type f value`, with the given opening, separator and closing text.
fn columns(events: &[Event<'_>], [open, between, close]: [&str; 3]) -> String {
    let mut text = String::new();
    for &(call, ends, _) in events {
        let (f, fields) = inside(call, ends);
        let value = edn(&fields["value"]);
        let columns = [call.process.to_string(), format!(":{}", kind(call, ends)), format!(":{f}"), value];
        writeln!(text, "{open}{}{close}", columns.join(between)).unwrap();
    }
    text
}

/// The objects with other names for some fields.
fn renamed(objects: &[Value], names: &[(&str, &str)]) -> Vec<Value> {
    let rename = |(name, value): (&String, &Value)| {
        let other = names.iter().find(|(usual, _)| usual == name);
        (other.map_or(name.as_str(), |(_, other)| other).to_owned(), value.clone())
    };
    objects.iter().map(|object| object.as_object().unwrap().iter().map(rename).collect()).collect()
}

/// The objects with `change` applied to one field.
fn changed(objects: &[Value], field: &str, change: impl Fn(&Value) -> Value) -> Vec<Value> {
    let mut objects = objects.to_vec();
    objects.iter_mut().for_each(|object| object[field] = change(&object[field]));
    objects
}

/// One object for each operation, with its start and its end.
fn whole_operations(by_end: &[Event<'_>], fields: impl Fn(&Call, u64, u64) -> Value) -> Vec<Value> {
    by_end.chunks(2).map(|pair| fields(pair[0].0, pair[0].2, pair[1].2)).collect()
}

/// Porcupine's `Operation` as Go writes it. It has no outcome, so this form adds one.
fn porcupine(call: &Call, start: u64, end: u64) -> Value {
    let input = json!({"Op": f(call), "Key": call.key, "Value": known(call, false)});
    let output = json!({"Value": if call.writes { Value::Null } else { known(call, true) }});
    json!({
        "ClientId": call.process, "Input": input, "Call": start, "Output": output, "Return": end, "Status": call.end
    })
}

fn with_start_and_end(call: &Call, start: u64, end: u64) -> Value {
    let (process, value) = (call.process, known(call, true));
    json!({
        "process": process, "type": call.end, "f": f(call), "key": call.key, "value": value, "start": start, "end": end
    })
}

fn csv_with_spaces(events: &[Event<'_>]) -> String {
    let row = |&(call, ends, _): &Event<'_>| {
        format!("{}, {}, {}, {}, {}\n", call.process, kind(call, ends), f(call), call.key, known(call, ends))
    };
    events.iter().map(row).fold("Process, Type, F, Key, Value\n".to_owned(), |text, row| text + &row)
}

fn utf16(text: &str) -> Vec<u8> {
    format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect()
}

fn gzip(text: &str) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(text.as_bytes()).unwrap();
    encoder.finish().unwrap()
}

/// The same history in every form.
fn forms(calls: &[Call]) -> Vec<(&'static str, Vec<u8>)> {
    let (events, by_end) = (events(calls), by_end(calls));
    let number = |process: usize| json!(process);
    let own = |fields: Fields| objects(&events, fields, number);
    let named = objects(&events, inside, |process| json!(format!("client-{process}")));
    let plain = own(inside);
    let capitals = |name: &Value| json!(name.as_str().unwrap().to_uppercase());
    let since_1970 = |per_second: u64| {
        // Use each event's rank as its time, so that times stay distinct even at a resolution of seconds.
        let rank = |time: &Value| events.iter().position(|event| *time == event.2).unwrap() as u64;
        changed(&plain, "time", |time| json!(1_790_000_000 * per_second + rank(time)))
    };
    let mut by_process = events.clone();
    by_process.sort_by_key(|(call, ..)| call.process);
    let other_names = [("process", "client_id"), ("type", "Status"), ("f", "op"), ("time", "timestamp")];
    let texts = [
        ("JSON lines", lines(&plain)),
        ("a JSON array", json!(plain).to_string()),
        ("under \"history\"", json!({"name": "a test", "history": plain}).to_string()),
        ("after a comment", format!("// my history\n# of today\n{}", lines(&plain))),
        ("after a title", format!("My history\n\n{}", lines(&plain))),
        ("EDN", edn_lines(&plain)),
        ("an EDN vector", format!("[{}]", edn_lines(&plain))),
        ("tuples", columns(&events, ["[", " ", "]"])),
        ("history.txt", columns(&events, ["", "\t", ""])),
        (
            "jepsen.log",
            columns(
                &events,
                ["2026-01-31 12:00:00,000{GMT}\tINFO\t[jepsen worker 0] jepsen.util: ", "\t", ""],
            ),
        ),
        ("keys beside, JSON", lines(&own(beside))),
        ("keys beside, EDN", edn_lines(&own(beside))),
        ("a map", lines(&own(map))),
        ("bare answers", lines(&own(bare_answers))),
        ("values of the server", lines(&own(chosen_by_the_server))),
        ("named processes", lines(&named)),
        ("written at the end, JSON", lines(&objects(&by_end, inside, number))),
        ("written at the end, EDN", edn_lines(&objects(&by_end, inside, number))),
        ("other names", lines(&renamed(&plain, &other_names))),
        ("capitals", lines(&changed(&changed(&plain, "type", capitals), "f", capitals))),
        ("printed by jq", plain.iter().fold(String::new(), |text, object| text + &format!("{object:#}\n"))),
        ("CSV with spaces", csv_with_spaces(&events)),
        ("seconds since 1970", lines(&since_1970(1))),
        ("milliseconds since 1970", lines(&since_1970(1000))),
        ("seconds with a point", lines(&changed(&plain, "time", |time| json!(time.as_f64().unwrap() / 1e9)))),
        ("files of clients, joined", lines(&objects(&by_process, inside, number))),
        ("a line for each operation", lines(&whole_operations(&by_end, with_start_and_end))),
        ("Porcupine's operations", json!(whole_operations(&by_end, porcupine)).to_string()),
        ("names that the user states", lines(&stated(&own(beside)))),
        ("transactions", lines(&own(txn))),
        ("transactions by other names", edn_lines(&own(txn_by_other_names))),
    ];
    let packed = [("gzip", gzip(&texts[0].1)), ("UTF-16", utf16(&texts[5].1))];
    texts.into_iter().map(|(name, text)| (name, text.into_bytes())).chain(packed).collect()
}

/// The objects with non-standard names, which can be read only with the options from [`options_for`].
fn stated(objects: &[Value]) -> Vec<Value> {
    let fetching = changed(objects, "f", |f| if f == "read" { json!("fetch") } else { f.clone() });
    renamed(&fetching, &[("key", "path"), ("value", "payload")])
}

fn options_for(text: &str) -> ReadOptions {
    let options = ReadOptions::default();
    match text.contains("payload") {
        true => {
            options.field("key", "path").unwrap().field("value", "payload").unwrap().function("fetch", "read")
        }
        false => options,
    }
}

/// The verdicts under the automatically chosen model and under a weak model.
fn judge(text: &[u8]) -> [Verdict; 2] {
    let shown = String::from_utf8_lossy(text);
    let history =
        read_with(text, "h", &options_for(&shown)).unwrap_or_else(|error| panic!("{error}\n{shown}")).history;
    let facts = Facts::of(&history);
    let weak = find_model("serializable").unwrap().checker(&facts);
    [fitting(&facts), weak].map(|entry| (entry.unwrap().build)(&facts).check(&history))
}

#[test]
fn the_form_of_a_history_changes_no_verdict() {
    let rounds: usize = squall_testkit::cases(5_000);
    let mut rng = Random::of(12);
    let mut valid = 0;
    // Without an acknowledged read, some forms carry less information than others, so skip such histories.
    let has_read = |calls: &Vec<Call>| calls.iter().any(|call| call.end == "ok" && !call.writes);
    for calls in std::iter::repeat_with(|| calls(&mut rng)).filter(has_read).take(rounds) {
        let forms = forms(&calls);
        let expected = judge(&forms[0].1);
        for (form, text) in &forms[1..] {
            let verdict = judge(text);
            let text = String::from_utf8_lossy(text);
            for (verdict, expected) in verdict.iter().zip(&expected) {
                assert_eq!(verdict.valid, expected.valid, "{form}:\n{text}\n{verdict:#?}\n{expected:#?}");
            }
        }
        valid += usize::from(expected[0].valid == Valid::True);
    }
    println!("{rounds} histories, of which {valid} are valid");
    assert!(valid > rounds / 10 && valid < rounds * 9 / 10);
}

/// Checks the verdict on a history in each form, under the named model or the automatically chosen one.
#[test]
fn each_form_means_what_it_says() {
    let line = |process: u32, kind: &str, f: &str, rest: &str| {
        format!("{{\"process\":{process},\"type\":\"{kind}\",\"f\":\"{f}\"{rest}}}\n")
    };
    let both = |process: u32, f: &str, asked: &str, told: &str| {
        line(process, "invoke", f, asked) + &line(process, "ok", f, told)
    };
    let value = |value: &str| format!(",\"value\":{value}");
    let put = both(0, "put", &value("[\"x\",1]"), &value("[\"x\",1]"));
    let delete = both(0, "delete", &value("\"x\""), &value("\"x\""));
    let get = |told: &str| both(1, "get", &value("[\"x\",null]"), &value(told));
    let pair = |f: &str, pair: &str| both(0, f, &value(pair), &value(pair));
    let set = |told: &str| {
        pair("add", "1") + &both(1, "read", "", &value(told)) + &both(2, "read", "", &value(told))
    };
    let server = both(0, "write", &value("null"), &value("5"));
    let cases = [
        ("a deleted key is read", put.clone() + &delete + &get("[\"x\",1]"), None, Valid::False),
        ("a deleted key is gone", put.clone() + &delete + &get("[\"x\",null]"), None, Valid::True),
        (
            "a register holds pairs",
            pair("write", "[1,2]") + &pair("write", "[3,4]") + &both(1, "read", "", &value("[1,2]")),
            None,
            Valid::False,
        ),
        ("the server chose 5", server.clone() + &both(1, "read", "", &value("5")), None, Valid::True),
        ("the server chose 5, not 6", server + &both(1, "read", "", &value("6")), None, Valid::False),
        ("null is the empty set", set("null"), Some("set"), Valid::False),
        ("a set", set("[1]"), Some("set"), Valid::True),
        (
            "completions alone",
            line(0, "ok", "txn", ",\"value\":[[\"append\",1,1],[\"r\",2,[7]]]")
                + &line(1, "ok", "txn", ",\"value\":[[\"r\",1,[1]],[\"append\",2,7]]"),
            Some("serializable"),
            Valid::False,
        ),
        (
            "a keyed cas",
            pair("write", "[\"k\",1]")
                + &pair("cas", "[\"k\",1,2]")
                + &both(1, "read", &value("[\"k\",null]"), &value("[\"k\",2]")),
            None,
            Valid::True,
        ),
        ("nothing ok", line(0, "ok", "read", ",\"value\":null"), None, Valid::Unknown),
    ];
    for (name, text, model, expected) in cases {
        let history = read(text.as_bytes(), name).unwrap().history;
        let facts = Facts::of(&history);
        let entry = model.map_or_else(
            || fitting(&facts).unwrap(),
            |model| find_model(model).unwrap().checker(&facts).unwrap(),
        );
        let verdict = (entry.build)(&facts).check(&history);
        assert_eq!(verdict.valid, expected, "{name}: {verdict:#?}");
    }
}
