//! Tests of the export formats.

use std::collections::{BTreeMap, HashSet};

use serde_json::json;
use squall_checkers::{check, check_model};
use squall_history::{FaultEvent, Op, Phase, Process, Receipt, Type, Valid, read};

use super::*;
use crate::{RunConfig, RunData, Store};

fn events(events: &[(u32, Type, &'static str, Value)]) -> History {
    let at = |(nth, (process, kind, f, value)): (usize, &(u32, Type, &'static str, Value))| {
        Op::new(*f).process(Process::Client(*process)).kind(*kind).value(value.clone()).at(nth as u64 * 1000)
    };
    events.iter().enumerate().map(at).collect()
}

/// A register history on two keys, in which the last read of key 7 returns `last`.
fn registers(last: u64) -> History {
    let mut history = events(&[
        (0, Type::Invoke, "cas", json!([7, [null, 1]])),
        (1, Type::Invoke, "read", json!([7, null])),
        (0, Type::Ok, "cas", json!([7, [null, 1]])),
        (1, Type::Ok, "read", json!([7, null])),
        (0, Type::Invoke, "write", json!([8, 5])),
        (1, Type::Invoke, "cas", json!([7, [4, 9]])),
        (1, Type::Fail, "cas", json!([7, [4, 9]])),
        (2, Type::Invoke, "write", json!([7, 2])),
        (2, Type::Info, "write", json!([7, 2])),
        (3, Type::Invoke, "read", json!([7, null])),
        (3, Type::Info, "read", json!([7, null])),
        (0, Type::Fail, "write", json!([8, 5])),
        (1, Type::Invoke, "read", json!([7, null])),
        (1, Type::Ok, "read", json!([7, last])),
    ])
    .iter()
    .map(|event| event.to_op())
    .collect::<Vec<_>>();
    history[6].error = Some("cas-mismatch".into());
    history.into_iter().collect()
}

/// A history gets the same verdict after it is exported in another tool's format and read back.
#[test]
fn registers_are_judged_the_same_in_the_forms_of_porcupine_and_elle() {
    for (last, valid) in [(1, Valid::True), (2, Valid::True), (3, Valid::False)] {
        let history = registers(last);
        assert_eq!(check(&history).valid, valid);
        let Ok(Porcupine::Logs(logs)) = porcupine(&history) else { panic!("two keys have two logs") };
        assert_eq!(logs.iter().map(|(key, _)| key.as_str()).collect::<Vec<_>>(), ["7", "8"]);
        let log = read(logs[0].1.as_bytes(), "etcd.log").unwrap().history;
        assert_eq!(check_model(&log, "register").unwrap().valid, valid, "{}", logs[0].1);
        let elle = elle(&history).unwrap();
        assert_eq!(elle.model, "rw-register");
        let transactions = read(elle.edn.as_slice(), "h.edn").unwrap().history;
        assert_eq!(check(&transactions).valid, valid, "{}", String::from_utf8_lossy(&elle.edn));
    }
}

/// For a tool without deletes, a delete is exported as a write of the register's initial value.
#[test]
fn deletes_are_exported_as_writes_for_tools_without_deletes() {
    for (last, valid) in [(json!(null), Valid::True), (json!(1), Valid::False)] {
        let history = events(&[
            (0, Type::Invoke, "write", json!([7, 1])),
            (0, Type::Ok, "write", json!([7, 1])),
            (0, Type::Invoke, "delete", json!([7, null])),
            (0, Type::Ok, "delete", json!([7, null])),
            (1, Type::Invoke, "read", json!([7, null])),
            (1, Type::Ok, "read", json!([7, last])),
            (0, Type::Invoke, "cas", json!([7, [null, 2]])),
            (0, Type::Ok, "cas", json!([7, [null, 2]])),
        ]);
        assert_eq!(check(&history).valid, valid);
        let Ok(Porcupine::Logs(logs)) = porcupine(&history) else { panic!("it has a compare-and-set") };
        let log = read(logs[0].1.as_bytes(), "etcd.log").unwrap().history;
        assert_eq!(check_model(&log, "register").unwrap().valid, valid, "{}", logs[0].1);
        assert!(elle(&history).unwrap_err().contains("--key"));
        let one = elle(&only_key(&history, &json!(7))).unwrap();
        assert_eq!(one.model, "cas-register");
        let register = read(one.edn.as_slice(), "h.edn").unwrap().history;
        assert_eq!(check_model(&register, "register").unwrap().valid, valid, "{one:?}");
    }
}

#[test]
fn puts_and_gets_of_several_keys_are_one_log_of_porcupines() {
    let history = events(&[
        (0, Type::Invoke, "write", json!([1, "a"])),
        (0, Type::Ok, "write", json!([1, "a"])),
        (1, Type::Invoke, "read", json!([2, null])),
        (1, Type::Ok, "read", json!([2, null])),
    ]);
    let log = "{:process 0, :type :invoke, :f :put, :key \"1\", :value \"a\"}
{:process 0, :type :ok, :f :put, :key \"1\", :value \"a\"}
{:process 1, :type :invoke, :f :get, :key \"2\", :value nil}
{:process 1, :type :ok, :f :get, :key \"2\", :value \"\"}
";
    assert_eq!(porcupine(&history), Ok(Porcupine::Log(log.to_owned())));
    let queue = events(&[(0, Type::Invoke, "enqueue", json!(1))]);
    assert!(porcupine(&queue).unwrap_err().contains("enqueue"));
    assert!(elle(&queue).unwrap_err().contains("no model for enqueue"));
    assert!(elle(&History::new()).is_err() && porcupine(&History::new()).is_err());
}

#[test]
fn a_table_is_read_back_event_by_event() {
    let history = registers(1);
    let mut table = Vec::new();
    write_csv(&history, &mut table).unwrap();
    let back = read(table.as_slice(), "h.csv").unwrap().history;
    assert!(back.iter().map(|event| event.to_op()).eq(history.iter().map(|event| event.to_op())));
}

/// Regression test: a spreadsheet ran a server's error text, such as `=1+2`, as a formula.
#[test]
fn text_in_a_table_is_no_formula_and_is_read_back_unchanged() {
    let formulas = ["=1+2", "@SUM(1,2)", "-ERR upstream", "+1", "\t=1", "\r=1", "  =1", "＝1", "'=1", "''-1"];
    let plain = ["timeout", "'quoted'", "a=1", "'"];
    for (texts, apostrophe) in [(&formulas[..], "'"), (&plain[..], "")] {
        for &text in texts {
            let begun = Op::new(text).process(Process::Client(0)).value(json!(-1));
            let failed = Op { error: Some(text.into()), ..begun.clone().kind(Type::Fail) };
            let history: History = [begun, failed].into_iter().collect();
            let mut table = Vec::new();
            write_csv(&history, &mut table).unwrap();
            let row = format!(",fail,\"{apostrophe}{text}\",\"-1\",\"{apostrophe}{text}\"\n");
            assert!(table.ends_with(row.as_bytes()), "{:?}", String::from_utf8_lossy(&table));
            let back = read(table.as_slice(), "h.csv").unwrap().history;
            let last = back.iter().last().unwrap();
            assert_eq!((last.f(), last.error()), (text, Some(text)));
        }
    }
}

/// Regression test: the export recommended the model `counter`, whose checker stops at the first negative addition.
#[test]
fn a_counter_that_shrinks_is_not_exported_for_elle() {
    let model = |amount: i64, outcome: Type, seen: Value| {
        let history = events(&[
            (0, Type::Invoke, "add", json!(amount)),
            (0, outcome, "add", json!(amount)),
            (1, Type::Invoke, "read", Value::Null),
            (1, Type::Ok, "read", seen),
        ]);
        elle(&history).map(|elle| elle.model)
    };
    for outcome in [Type::Ok, Type::Info] {
        assert!(model(-2, outcome, json!(-2)).unwrap_err().contains("negative additions"));
    }
    assert_eq!(model(2, Type::Ok, json!(2)), Ok("counter"));
    assert_eq!(model(-2, Type::Fail, json!(0)), Ok("counter"));
    assert_eq!(model(-2, Type::Ok, json!([-2])), Ok("set-full"));
}

/// A run with two kills that overlap and one that could not be injected.
fn run() -> RunData {
    let line = |id, time_ns, phase, receipt: Option<Receipt>| FaultEvent {
        id,
        time_ns,
        phase,
        fault: "kill".into(),
        what: format!("n{id}"),
        nodes: vec![format!("n{id}")],
        receipt,
        ..FaultEvent::default()
    };
    let faults = vec![
        line(1, 1000, Phase::Injected, Some(Receipt::confirmed("pid 7 gone"))),
        line(2, 2000, Phase::Injected, Some(Receipt::confirmed("pid 8 gone"))),
        line(1, 5000, Phase::Healed, Some(Receipt::confirmed("pid 9 runs"))),
        line(3, 6000, Phase::Failed, Some(Receipt::unconfirmed("no such process"))),
    ];
    let config = RunConfig {
        target: "refkv".into(),
        workload: "register".into(),
        nodes: vec!["n1".into(), "n2".into()],
        concurrency: 4,
        ..RunConfig::default()
    };
    let history = registers(3);
    let verdict = Some(check(&history));
    RunData {
        id: "20261121-083012-refkv-register-7f3a".into(),
        config,
        history,
        faults,
        verdict,
        ..RunData::default()
    }
}

#[test]
fn a_trace_has_a_track_for_each_process_and_overlapping_faults_apart() {
    let mut text = Vec::new();
    write_perfetto(&run(), &mut text).unwrap();
    let trace: Value = serde_json::from_slice(&text).unwrap();
    let events = trace["traceEvents"].as_array().unwrap();
    let mut names = BTreeMap::new();
    let mut slices: BTreeMap<(u64, u64), Vec<(f64, f64)>> = BTreeMap::new();
    for event in events {
        let track = (event["pid"].as_u64().unwrap(), event["tid"].as_u64().unwrap_or(0));
        match event["ph"].as_str().unwrap() {
            "M" if event["name"] == "thread_name" => {
                names.insert(track, event["args"]["name"].as_str().unwrap());
            }
            "M" => {}
            _ => {
                let start = event["ts"].as_f64().unwrap();
                slices.entry(track).or_default().push((start, start + event["dur"].as_f64().unwrap()));
            }
        }
    }
    assert!(slices.keys().eq(names.keys()), "every track has a name, and something on it");
    assert!(slices.values().all(|track| track.windows(2).all(|pair| pair[0].1 <= pair[1].0)), "{slices:?}");
    let names: Vec<&str> = names.into_values().collect();
    let clients = ["process 0 on n1", "process 1 on n2", "process 2 on n1", "process 3 on n2"];
    assert_eq!(names, [&["anomalies", "kill", "kill"], &clients[..]].concat());
}

#[test]
fn a_run_is_one_trace_whose_spans_have_times_of_the_day_and_states() {
    let began_ns = 1_795_249_812_000_000_000;
    let requests: Vec<Value> = otlp(&run(), began_ns).collect();
    assert_eq!(requests.len(), 1);
    let spans = requests[0]["resourceSpans"][0]["scopeSpans"][0]["spans"].as_array().unwrap();
    assert_eq!(spans.len(), 1 + 3 + 7, "the run, its faults and its operations");
    let ids: HashSet<&str> = spans.iter().map(|span| span["spanId"].as_str().unwrap()).collect();
    assert_eq!(ids.len(), spans.len());
    assert!(
        spans.iter().all(|span| span["traceId"] == spans[0]["traceId"] && span["traceId"] != "0".repeat(32))
    );
    assert!(spans[1..].iter().all(|span| span["parentSpanId"] == spans[0]["spanId"]));
    assert_eq!(spans[1]["startTimeUnixNano"], (began_ns + 1000).to_string());
    let states: Vec<u64> = spans.iter().map(|span| span["status"]["code"].as_u64().unwrap_or(0)).collect();
    // Status 2 (error) marks the invalid run, the failed kill, both writes and the `info` read, but not the mismatch.
    assert_eq!(states, [2, 0, 0, 2, 0, 0, 2, 0, 2, 2, 0]);
}

#[test]
fn a_zip_file_holds_the_folder_of_the_run() {
    let dir = tempfile::tempdir().unwrap();
    let run = Store::open(dir.path()).create(&run().config).unwrap();
    let log = "up\n".repeat(1000);
    std::fs::write(run.create_node_dir("n1").unwrap().join("a b.log"), &log).unwrap();
    std::fs::write(dir.path().join("secret"), "do not tell").unwrap();
    std::os::unix::fs::symlink(dir.path().join("secret"), run.dir().join("link")).unwrap();
    let mut zip = Vec::new();
    write_zip(&run, &mut zip).unwrap();
    let mut archive = ::zip::ZipArchive::new(std::io::Cursor::new(zip)).unwrap();
    let mut files = BTreeMap::new();
    for at in 0..archive.len() {
        let file = archive.by_index(at).unwrap();
        files.insert(file.name().unwrap().to_string(), std::io::read_to_string(file).unwrap());
    }
    let id = run.id();
    assert_eq!(
        files.keys().cloned().collect::<Vec<_>>(),
        [format!("{id}/nodes/n1/a b.log"), format!("{id}/run.toml")]
    );
    assert_eq!(files[&format!("{id}/nodes/n1/a b.log")], log);
}

/// Regression: the zip file had the password file, of which runs of earlier versions have a copy.
#[test]
fn a_zip_file_leaves_out_the_inputs_that_hold_secrets() {
    let dir = tempfile::tempdir().unwrap();
    let mut config = run().config;
    config.extra.extend("inputs.target = 'inputs/secret-store.toml'".parse::<toml::Table>().unwrap());
    let run = Store::open(dir.path()).create(&config).unwrap();
    let names = ["inputs/secret-store.toml", "inputs/db.py", "inputs/pgpass"];
    std::fs::create_dir(run.dir().join("inputs")).unwrap();
    for name in names {
        std::fs::write(run.dir().join(name), "argv = ['db.py']\nlogin = { password-file = 'pgpass' }")
            .unwrap();
    }
    let mut zip = Vec::new();
    write_zip(&run, &mut zip).unwrap();
    assert_eq!(names.map(|name| String::from_utf8_lossy(&zip).contains(name)), [true, true, false]);
}

/// Regression: the zip file had the mounted project, which runs of earlier versions kept as data.
#[test]
fn a_zip_file_leaves_out_the_data_of_containers_in_an_older_run() {
    for (images, unchanged, is_exported) in
        [("tested.images.a = 'b'", None, false), ("tested.images.a = 'b'", Some(0), true), ("", None, true)]
    {
        let dir = tempfile::tempdir().unwrap();
        let mut config = run().config;
        config.extra.extend(images.parse::<toml::Table>().unwrap());
        let run = Store::open(dir.path()).create(&config).unwrap();
        let data = [("n1".to_owned(), crate::KeptData { unchanged, ..Default::default() })].into();
        run.write_evidence(&crate::Evidence { data, ..Default::default() }).unwrap();
        std::fs::create_dir_all(run.node_dir("n1").join("data")).unwrap();
        std::fs::write(run.node_dir("n1").join("data/.env"), "").unwrap();
        let mut zip = Vec::new();
        write_zip(&run, &mut zip).unwrap();
        assert_eq!(String::from_utf8_lossy(&zip).contains("data/.env"), is_exported);
    }
}

#[test]
fn a_log_of_porcupine_is_exported_as_it_was_read() {
    let log = r#"{:process 0, :type :invoke, :f :append, :key "a", :value "x"}
{:process 1, :type :invoke, :f :get, :key "a", :value nil}
{:process 0, :type :ok, :f :append, :key "a", :value "x"}
{:process 1, :type :ok, :f :get, :key "a", :value "x"}
"#;
    let history = squall_history::read(log.as_bytes(), "kv.txt").unwrap().history;
    assert_eq!(porcupine(&history), Ok(Porcupine::Log(log.to_owned())));
    let numbers = squall_history::read(log.replace("\"x\"", "1").as_bytes(), "kv.txt").unwrap().history;
    assert!(porcupine(&numbers).unwrap_err().contains("of strings"));
}
