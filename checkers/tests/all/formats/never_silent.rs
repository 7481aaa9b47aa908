//! Either a file is read correctly, or the verdict reports what was not understood.

use serde_json::{Value, json};
use squall_checkers::history::{Parsed, ReadOptions, read_with};
use squall_checkers::{Budget, Judge, Valid, Verdict};

fn parse(text: &str, options: &ReadOptions) -> Parsed {
    read_with(text.as_bytes(), "h", options).unwrap_or_else(|error| panic!("{error}\n{text}"))
}

/// The verdict of this model, or of the checkers that the operations suggest.
fn verdict(text: &str, model: Option<&str>) -> Verdict {
    let history = parse(text, &ReadOptions::default()).history;
    let judge = model.map_or_else(|| Judge::of(&history), |model| Judge::of_model(&history, model));
    judge.unwrap().judge(&history, &Budget::default())
}

/// The two lines of an acknowledged operation, with its argument and its result under `field`.
fn under(field: &str, process: u32, f: &str, [argument, result]: [Value; 2]) -> String {
    let line = |kind, value| json!({"process": process, "type": kind, "f": f, field: value});
    format!("{}\n{}\n", line("invoke", argument), line("ok", result))
}

fn write(process: u32, f: &str, value: Value) -> String {
    under("value", process, f, [value.clone(), value])
}

fn read(process: u32, value: Value) -> String {
    under("value", process, "read", [Value::Null, value])
}

fn final_read(process: u32, value: Value) -> String {
    read(process, value).replace('{', "{\"final?\":true,")
}

#[test]
fn values_under_an_unknown_field_are_unknown_until_the_field_is_named() {
    let text = under("v", 0, "write", [json!(1), json!(1)]) + &under("v", 1, "read", [Value::Null, json!(2)]);
    let unnamed = verdict(&text, None);
    assert_eq!(unnamed.valid, Valid::Unknown);
    assert!(format!("{unnamed:?}").contains("--field value=v"), "{unnamed:#?}");
    assert_eq!(parse(&text, &ReadOptions::default()).history.skipped_fields(), ["v"]);

    let history = parse(&text, &ReadOptions::default().field("value", "v").unwrap()).history;
    assert!(history.skipped_fields().is_empty());
    assert_eq!(squall_checkers::check(&history).valid, Valid::False);
}

/// Operations in turn, each with a process, a function, a value, and further fields for its two events.
fn with_fields(operations: &[(u32, &str, Value, [Value; 2])]) -> String {
    let mut text = String::new();
    for (process, f, value, more) in operations {
        for (kind, more) in ["invoke", "ok"].into_iter().zip(more) {
            let value = if kind == "invoke" && *f == "read" { &Value::Null } else { value };
            let mut event = json!({"process": process, "type": kind, "f": f, "value": value});
            event.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
            text += &format!("{event}\n");
        }
    }
    text
}

fn assert_unknown(verdict: &Verdict, hint: &str) {
    assert!(verdict.valid == Valid::Unknown && format!("{verdict:?}").contains(hint), "{hint}: {verdict:#?}");
}

/// The joined files of two clients were judged by the order of their lines, because their times were skipped.
#[test]
fn a_skipped_time_that_contradicts_the_lines_is_named() {
    let joined = |name: &str, times: [[u64; 2]; 3]| {
        let [first, second, third] = times.map(|times| times.map(|time| json!({name: time})));
        with_fields(&[
            (0, "write", json!(1), first),
            (0, "write", json!(2), second),
            (1, "read", json!(1), third),
        ])
    };
    let (early, late) = ([[10, 20], [50, 60], [30, 40]], [[10, 20], [30, 40], [50, 60]]);
    assert_eq!(verdict(&joined("t_ns", early), None).valid, Valid::True);
    assert_unknown(&verdict(&joined("at", early), None), "--field time=at");
    assert_eq!(verdict(&joined("at", late), None).valid, Valid::False);
    assert_eq!(verdict(&joined("seq", [[0, 1], [2, 3], [0, 1]]), None).valid, Valid::False);
    assert_eq!(verdict(&joined("id", [[7, 7], [9, 9], [8, 8]]), None).valid, Valid::False);
    for (name, valid) in [("at", Valid::True), ("", Valid::False)] {
        let history =
            parse(&joined("at", early), &ReadOptions::default().field("time", name).unwrap()).history;
        assert_eq!(squall_checkers::check(&history).valid, valid);
    }
}

#[test]
fn a_skipped_key_is_named_and_a_node_is_no_key() {
    let history = |name: &str, [first, second, third]: [&str; 3]| {
        let of = |id| [json!({name: id}), json!({name: id})];
        let writes = [(0, "write", json!(1), of(first)), (0, "write", json!(2), of(second))];
        with_fields(&writes) + &with_fields(&[(1, "read", json!(1), of(third))])
    };
    assert_unknown(&verdict(&history("x", ["a", "b", "a"]), None), "--field key=x");
    for (name, ids) in [("x", ["a", "b", "b"]), ("x", ["a", "b", "c"]), ("node", ["a", "b", "a"])] {
        assert_eq!(verdict(&history(name, ids), None).valid, Valid::False, "{name} {ids:?}");
    }
}

/// The hint named the first skipped field as the value, whatever it held.
#[test]
fn hints_name_the_fields_that_fit() {
    let csv = "p,type,f,k,v\n0,invoke,write,a,1\n0,ok,write,a,1\n1,invoke,read,a,\n1,ok,read,a,2\n";
    assert_unknown(&verdict(csv, None), "--field process=p,value=v");
    let edn = "{:c 0 :type :invoke :f :write :value 1} {:c 0 :type :ok :f :write :value 1}
        {:c 0 :type :invoke :f :read} {:c 0 :type :ok :f :read :value nil}";
    assert_unknown(&verdict(edn, Some("sequential")), "--field process=c");
    let refused = [
        (r#"{"process":0,"n":7,"e":"invoke","f":"read"}"#, "--field type=e"),
        (r#"{"process":0,"type":"invoke","a":"x","o":"read"}"#, "--field f=o"),
        (r#"{"process":0,"f":"read","t0":1,"t1":2}"#, "--field start=NAME,end=NAME"),
        ("x,type,f\n0,invoke,read\n1,invoke,read", "--field process=x"),
        ("p,e,o,v\n0,invoke,read,", "p, e, o and v are the columns"),
    ];
    for (text, hint) in refused {
        let error = read_with(format!("{text}\n").as_bytes(), "h", &ReadOptions::default()).unwrap_err();
        assert!(error.to_string().contains(hint), "{error}");
    }
}

#[test]
fn a_stated_field_replaces_the_usual_one_and_may_be_nested() {
    let text = r#"{"process":0,"type":"invoke","value":"noise","request":{"verb":"store","body":7}}"#;
    let options =
        ReadOptions::default().field("f", "request.verb").unwrap().field("value", "request.body").unwrap();
    let history = parse(text, &options.function("store", "write")).history;
    assert_eq!((history.get(0).f(), history.get(0).value()), ("write", json!(7)));
    assert_eq!(history.skipped_fields(), ["value"]);
}

#[test]
fn a_transaction_that_loses_a_step_is_unknown() {
    let invoked = json!([["append", 1, 1], ["r", 2, null]]);
    let completed_as = |done: Value| verdict(&under("value", 0, "txn", [invoked.clone(), done]), None).valid;
    assert_eq!(completed_as(json!([["append", 1, 1], ["r", 2, []]])), Valid::True);
    assert_eq!(completed_as(json!([["r", 2, []], ["append", 1, 1]])), Valid::True);
    assert_eq!(completed_as(json!([["append", 1, 1]])), Valid::Unknown);
    assert_eq!(completed_as(json!([["append", 1, 1], ["append", 2, 5]])), Valid::Unknown);
}

#[test]
fn marked_final_reads_must_have_everything_and_earlier_ones_need_not() {
    let adds = write(0, "add", json!(1)) + &write(0, "add", json!(2)) + &read(1, json!([1]));
    let ending_with =
        |last: Value| verdict(&(adds.clone() + &final_read(0, json!([1, 2])) + &final_read(1, last)), None);
    assert_eq!(ending_with(json!([1, 2])).valid, Valid::True);
    assert_eq!(ending_with(json!([1])).valid, Valid::False);
}

#[test]
fn a_session_must_find_its_own_write_with_a_cas() {
    let cas = write(0, "cas", json!([1, 2]))
        .replace("\"type\":\"ok\"", "\"type\":\"fail\",\"error\":\"cas-mismatch\"");
    let alone = write(0, "write", json!(1)) + &cas;
    for model in ["sequential", "causal"] {
        assert_eq!(verdict(&alone, Some(model)).valid, Valid::False, "{model}");
        assert_eq!(
            verdict(&(write(1, "write", json!(3)) + &alone), Some(model)).valid,
            Valid::True,
            "{model}"
        );
    }
}

#[test]
fn a_single_reader_is_enough_and_an_add_after_the_last_read_does_no_harm() {
    let one_reader = write(0, "add", json!(1)) + &read(1, json!([1]));
    assert_eq!(verdict(&one_reader, Some("convergence")).valid, Valid::True);
    assert_eq!(verdict(&(one_reader + &write(0, "add", json!(2))), Some("set-full")).valid, Valid::True);
}

#[test]
fn a_bank_may_allow_overdrafts_and_list_its_balances() {
    let transfer = write(0, "transfer", json!({"from": 0, "to": 1, "amount": 15}));
    let bank = |last: Value| read(1, json!([10, 10])) + &transfer + &read(1, last);
    assert_eq!(verdict(&bank(json!([-5, 25])), Some("bank")).valid, Valid::False);
    assert_eq!(verdict(&bank(json!([-5, 25])), Some("bank-overdrafts")).valid, Valid::True);
    assert_eq!(verdict(&bank(json!([-5, 20])), Some("bank-overdrafts")).valid, Valid::False);
}

#[test]
fn reads_may_return_what_the_server_stored_for_a_write() {
    let stored = |value: &str| under("value", 0, "write", [json!(value), json!(format!("{value}@v"))]);
    let ending_with = |last: &str| verdict(&(stored("a") + &stored("b") + &read(1, json!(last))), None).valid;
    assert_eq!((ending_with("b@v"), ending_with("a@v")), (Valid::True, Valid::False));
}

#[test]
fn the_keys_of_a_map_with_a_namespace_get_its_prefix() {
    let text = "{:process 0, :type :invoke, :f :write, :value #:db{:code 1, :other/code 2, :_/plain 3}}";
    let value = parse(text, &ReadOptions::default()).history.get(0).value();
    assert_eq!(value, json!({"db/code": 1, "other/code": 2, "plain": 3}));
}

#[test]
fn times_get_their_unit_from_the_user_the_name_or_the_date() {
    let text = |name: &str, [start, end]: [&str; 2]| {
        let line =
            |kind, time| format!("{{\"process\":0,\"type\":\"{kind}\",\"f\":\"read\",\"{name}\":{time}}}\n");
        line("invoke", start) + &line("ok", end)
    };
    let inferred = ReadOptions::default();
    let cases = [
        ("time", ["5", "7"], &inferred, 2),
        ("time", ["1E9", "2.5E9"], &inferred, 1_500_000_000),
        ("time", ["1.0", "2.0"], &inferred, 1_000_000_000),
        ("time", ["1", "2.0"], &inferred, 1_000_000_000),
        ("time", ["1790000000.0", "1790000002.0"], &inferred, 2_000_000_000),
        ("time_ms", ["5.0", "7.0"], &inferred, 2_000_000),
        ("time", ["5.0", "7.0"], &ReadOptions::default().time_unit_ns(1000), 2000),
        ("time", ["\"2026/03/04 10:00:01.25\"", "\"2026/03/04 10:00:01.5\""], &inferred, 250_000_000),
        ("time", ["0.004", "1"], &inferred, 996_000_000),
        ("time", ["1", "1.5"], &inferred, 500_000_000),
        ("time", ["1790000000", "1790000002"], &inferred, 2_000_000_000),
        ("time", ["1790000000000", "1790000000002"], &inferred, 2_000_000),
        ("time", ["1790000000000000000", "1790000000000000002"], &inferred, 2),
        ("time", ["\"2026-01-31T00:00:00Z\"", "\"2026-01-31T00:00:01Z\""], &inferred, 1_000_000_000),
        ("time_ms", ["5", "7"], &inferred, 2_000_000),
        ("time", ["5", "7"], &ReadOptions::default().time_unit_ns(1000), 2000),
    ];
    for (name, times, options, lasts_ns) in cases {
        let history = parse(&text(name, times), options).history;
        assert_eq!(history.get(1).time_ns() - history.get(0).time_ns(), lasts_ns, "{name} {times:?}");
    }
    for (times, unit) in
        [(["0.5", "1.5"], "seconds"), (["1.0", "2.0"], "seconds"), (["1E9", "2E9"], "nanoseconds")]
    {
        let warnings = parse(&text("time", times), &inferred).warnings;
        assert_eq!(warnings, [format!("times are read as {unit}; --time-unit states another unit")]);
    }
    for time in ["-7", "\"noon\""] {
        let error = read_with(text("time", [time, "1"]).as_bytes(), "h", &inferred).unwrap_err().to_string();
        assert!(error.contains("a number from 0, or a date with a time"), "{error}");
    }
}

#[test]
fn a_store_that_gives_every_request_the_same_answer_is_invalid() {
    for answer in [json!(-1), json!("OK")] {
        let stored = |value| under("value", 0, "write", [json!(value), answer.clone()]);
        assert_eq!(verdict(&(stored(1) + &stored(2) + &read(1, answer.clone())), None).valid, Valid::False);
    }
}

#[test]
fn the_outcome_of_a_whole_operation_follows_from_its_other_fields() {
    let cases = [
        (r#""error":false"#, r#""f":"read""#, Valid::False),
        (r#""status":"timeout""#, r#""f":"read""#, Valid::True),
        (r#""result":"ok""#, r#""f":"read","result":1"#, Valid::True),
        (r#""error":"""#, r#""f":"cas","value":[1,2],"error":"cas-mismatch""#, Valid::False),
    ];
    for (of_write, next, valid) in cases {
        let write = format!(r#"{{"process":0,"f":"write","value":1,"start":1,"end":2,{of_write}}}"#);
        let text = format!("{write}\n{{\"process\":1,\"start\":3,\"end\":4,{next}}}\n");
        assert_eq!(verdict(&text, None).valid, valid, "{text}");
    }
}

#[test]
fn a_time_that_overflows_is_refused_and_a_field_like_final_is_skipped() {
    let text = r#"{"process":0,"f":"read","start":1700000000000,"end":1700000000001,"finalized":true}"#;
    let in_seconds = ReadOptions::default().time_unit_ns(1_000_000_000);
    let error = read_with(format!("{text}\n").as_bytes(), "h", &in_seconds).unwrap_err().to_string();
    assert!(error.contains("--time-unit"), "{error}");
    assert_eq!(parse(text, &ReadOptions::default()).history.skipped_fields(), ["finalized"]);
}

/// A start or an end in an unknown notation was skipped, and the verdict said only that the file has no times.
#[test]
fn a_start_or_an_end_that_is_no_time_is_quoted_in_a_warning() {
    let (known, unknown) = ("2026/03/04 10:00:01", "4.3.2026 10:00:01");
    for (start, end, quoted) in
        [(known, known, None), (unknown, unknown, Some("start")), (known, unknown, Some("end"))]
    {
        let text = format!("process,type,f,value,start,end\n0,ok,write,1,{start},{end}\n");
        let warnings = parse(&text, &ReadOptions::default()).warnings;
        let warning = warnings.iter().find(|warning| warning.contains("not read as a time"));
        let named = warning.and_then(|warning| warning.split(", ").next());
        assert_eq!(named, quoted.map(|name| format!("\"{name}\" holds \"{unknown}\"")).as_deref());
    }
}
