//! Models and checkers that are programs: their verdicts, their failures, and runs that use them.

use std::fs;
use std::path::PathBuf;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};
use squall_checkers::history::write_jsonl;
use squall_checkers::{History, Op, Process, Type};
use squall_node::procfs;
use squall_testkit::histories::foreign;
use squall_testkit::histories::simulated::{Shape, simulate};
use squall_testkit::{Random, has};

use crate::squall::{Folder, SQUALL, Said, ended, said, until};

/// A folder with the examples as `model.py` and `checker.py`. `None` without Python.
fn examples_or_skip() -> Option<Folder> {
    let folder = has(&["python3"]).then(Folder::new)?;
    folder.write("model.py", include_str!("../../../examples/register_model.py"));
    folder.write("checker.py", include_str!("../../../examples/charges_checker.py"));
    Some(folder)
}

fn write_history(folder: &Folder, name: &str, events: impl IntoIterator<Item = Op>) {
    let file = fs::File::create(folder.path().join(name)).unwrap();
    write_jsonl(&History::from_iter(events), file).unwrap();
}

/// Writes operations that follow each other, given as function, argument and result.
fn write_operations(folder: &Folder, name: &str, operations: &[(&'static str, Value, Value)]) {
    let events = operations.iter().zip(0..).flat_map(|((f, input, output), n): (_, u32)| {
        let event =
            |ms: u64| Op::new(*f).process(Process::Client(n % 2)).at((10 * u64::from(n) + ms) * 1_000_000);
        [event(1).value(input.clone()), event(5).kind(Type::Ok).value(output.clone())]
    });
    write_history(folder, name, events);
}

/// A model with this declaration, whose answer is a Python expression of `state` and `op`.
fn model(declaration: &str, states: &str) -> String {
    format!(
        "import json, sys
print(json.dumps({declaration}), flush=True)
for line in sys.stdin:
    request = json.loads(line)
    state, op = request.get('state'), request['op']
    answer = {{'key': op['input']['key']}} if request['ask'] == 'key' else {{'states': {states}}}
    print(json.dumps({{'id': request['id'], **answer}}), flush=True)
"
    )
}

fn words(said: &Said) -> Vec<String> {
    said.json().as_array().unwrap().iter().map(|it| it["word"].as_str().unwrap().to_owned()).collect()
}

fn first_anomaly(said: &Said) -> Value {
    said.json()["verdict"]["parts"][0]["anomalies"][0].clone()
}

#[track_caller]
fn says(said: &Said, text: &str) {
    assert!(said.stdout.contains(text) || said.stderr.contains(text), "{text:?} is not in {said:#?}");
}

/// The rows of Porcupine's etcd histories. `None` without the recorded histories.
fn etcd_histories_or_skip() -> Option<Vec<(PathBuf, [String; 5])>> {
    let mut rows = Some(foreign::rows()).filter(|rows| !rows.is_empty())?;
    rows.retain(|(_, [file, ..])| file.starts_with("porcupine/jepsen/etcd_"));
    Some(rows)
}

#[test]
fn the_register_model_gives_porcupines_verdicts_on_its_etcd_histories() {
    let Some((folder, rows)) = examples_or_skip().zip(etcd_histories_or_skip()) else { return };
    let mut check = folder.command(SQUALL);
    check.args(["check", "--json", "--model", "model.py"]).args(rows.iter().map(|(path, _)| path));
    let expected = rows.iter().map(|(_, [.., holds])| if holds == "true" { "VALID" } else { "INVALID" });
    assert_eq!(words(&ended(&mut check)), Vec::from_iter(expected));
}

#[test]
fn the_register_model_agrees_with_the_built_in_one_on_random_histories() {
    let Some(folder) = examples_or_skip() else { return };
    let mut names = String::new();
    for seed in 0..120 {
        let (mut random, values) = (Random::of(seed), 3 * (seed as usize % 2));
        let shape =
            Shape { ops: 40, clients: 4, keys: 1 + random.below(2), values, crash_every: 10, cas: true };
        let mut events = simulate(shape, seed);
        for event in &mut events {
            match event.kind {
                Type::Fail => event.error = Some("cas-mismatch".to_owned()),
                Type::Ok if event.f == "read" && random.below(12) == 0 => {
                    event.value[1] = json!(random.below(3))
                }
                Type::Ok if event.f == "cas" && random.below(12) == 0 => {
                    (event.kind, event.error) = (Type::Fail, Some("cas-mismatch".to_owned()));
                }
                _ => {}
            }
        }
        write_history(&folder, &format!("{seed}.jsonl"), events);
        names += &format!(" {seed}.jsonl");
    }
    let verdicts = |model| words(&folder.squall_once(&format!("check --json --model {model}{names}")));
    let own = verdicts("model.py");
    assert_eq!(own, verdicts("register"));
    for word in ["VALID", "INVALID"] {
        assert!(own.iter().filter(|it| *it == word).count() >= 15, "{own:?}");
    }
}

#[test]
fn a_model_judges_its_own_functions_by_key_and_has_a_witness() {
    let Some(folder) = examples_or_skip() else { return };
    // The built-in checkers would rename `set`, and take these maps for `[key, value]`.
    let states = "[op['input']['value']] if op['f'] == 'set' else [state] * (op['output'] == state)";
    folder.write("map.py", model("{'initial': 0, 'reads': ['get'], 'keys': 'ask'}", states));
    let set = |key: &str, value: u32| ("set", json!({ "key": key, "value": value }), Value::Null);
    let get = |key: &str, value: u32| ("get", json!({ "key": key }), json!(value));
    write_operations(&folder, "good.jsonl", &[set("a", 1), get("b", 0), set("b", 2), get("a", 1)]);
    write_operations(&folder, "bad.jsonl", &[set("a", 1), set("b", 2), get("a", 1), get("b", 0)]);
    says(&folder.squall_once("check good.jsonl --model map.py").code(0), "2 keys linearizable");
    folder.squall_once("check good.jsonl --model map.py --initial 7").code(1);
    let bad =
        folder.squall_once("check bad.jsonl --model map.py --json --witness w.jsonl --report r.html").code(1);
    let anomaly = first_anomaly(&bad);
    assert_eq!((&anomaly["key"], &anomaly["witness"]), (&json!("b"), &json!([2, 3, 6, 7])));
    says(&bad, "squall check --model map.py can check");
    folder.squall_once("check w.jsonl --model map.py").code(1);
    assert!(fs::read_to_string(folder.path().join("r.html")).unwrap().contains("anomaly-1"));
}

#[test]
fn a_read_narrows_the_states_of_a_nondeterministic_model() {
    let Some(folder) = examples_or_skip() else { return };
    // The states are too large for a machine word, and must come back unchanged.
    let states = "[state, state + 1] if op['f'] == 'bump' else [state] * (op['output'] == state - 2**80)";
    folder.write("lossy.py", model("{'initial': 2**80, 'reads': ['look']}", states));
    let (bump, look) = (("bump", Value::Null, Value::Null), |n: u32| ("look", Value::Null, json!(n)));
    for (looks, code) in [([1, 1], 0), ([0, 0], 0), ([1, 0], 1), ([2, 2], 1)] {
        write_operations(&folder, "h.jsonl", &[bump.clone(), look(looks[0]), look(looks[1])]);
        folder.squall_once("check h.jsonl --model lossy.py").code(code);
    }
}

#[test]
fn equal_requests_are_answered_from_the_cache() {
    let Some(folder) = examples_or_skip() else { return };
    let writes = Vec::from_iter((0..100).map(|key| ("write", json!([key, 1]), json!([key, 1]))));
    write_operations(&folder, "h.jsonl", &writes);
    let said = folder.squall_once("check h.jsonl --model model.py --json").code(0).json();
    let stats = &said["verdict"]["parts"][0]["stats"];
    assert_eq!((&stats["keys"], &stats["requests"]), (&json!(100), &json!(1)));
}

fn write_charges(folder: &Folder, orders: &[u32]) {
    let charge = |order| ("charge", json!({ "order": order }), json!({ "order": order }));
    write_operations(folder, "h.jsonl", &Vec::from_iter(orders.iter().map(charge)));
}

#[test]
fn a_checker_names_anomalies_with_their_operations() {
    let Some(folder) = examples_or_skip() else { return };
    write_charges(&folder, &[12, 13]);
    says(&folder.squall_once("check h.jsonl --checker checker.py").code(0), "no anomaly in 2 operations");
    write_charges(&folder, &[13, 12, 13]);
    says(&folder.squall_once("check h.jsonl -c stats,checker.py").code(1), "order 13 was charged 2 times");
    let anomaly = first_anomaly(&folder.squall_once("check h.jsonl -c checker.py --json").code(1));
    assert_eq!((&anomaly["kind"], &anomaly["witness"]), (&json!("double-charge"), &json!([0, 1, 4, 5])));
}

#[test]
fn the_text_of_a_checker_stays_text_and_is_limited() {
    let Some(folder) = examples_or_skip() else { return };
    write_charges(&folder, &[1]);
    let anomaly =
        r"{'anomaly': 'odd', 'message': '\x1b[2J<script>alert(1)</script>' + 'x' * 9999, 'witness': [0]}";
    folder.write("loud.py", format!("import json\nfor _ in range(500): print(json.dumps({anomaly}))"));
    let said = folder.squall_once("check h.jsonl -c loud.py --report r.html").code(1);
    assert!(!said.stdout.contains('\x1b') && said.stdout.len() < 5000, "{said:#?}");
    says(&said, "at least 99 more");
    assert!(!fs::read_to_string(folder.path().join("r.html")).unwrap().contains("<script>alert"));
}

#[test]
fn a_program_that_fails_is_neither_valid_nor_invalid() {
    let folder = Folder::new();
    write_charges(&folder, &[1, 2]);
    const BEGIN: &str = r#"echo '{"initial": 0}'; read -r request"#;
    const ANOMALY: &str = r#"echo '{"anomaly": "a", "witness": [1]}'"#;
    let cases = [
        ("model", "echo 'no module' >&2; exit 3".to_owned(), 4, "no module"),
        ("model", "echo hello".to_owned(), 4, "printed `hello`"),
        ("model", "true".to_owned(), 4, "ended without printing"),
        ("model", format!("{BEGIN}; echo broken >&2; exit 1"), 2, "exited with code 1: broken"),
        ("model", format!("{BEGIN}; kill -TERM $$"), 2, "killed by SIGTERM"),
        ("model", format!("{BEGIN}; echo '[]'"), 2, "printed `[]`"),
        ("model", format!(r#"{BEGIN}; echo '{{"id": 1}}'"#), 2, "without states"),
        ("model", format!(r#"{BEGIN}; echo '{{"id": 7, "states": []}}'"#), 2, "with the id 7"),
        ("model", format!(r#"{BEGIN}; echo '{{"id": 1, "error": "no charge"}}'"#), 2, "an error: no charge"),
        ("model", format!("{BEGIN}; cat /dev/zero"), 2, "a line of more than 1 MiB"),
        ("checker", "true".to_owned(), 2, "ended without printing"),
        ("checker", "sleep 600 &".to_owned(), 2, "ended without printing"),
        ("checker", r#"echo '{"checked": 0}'"#.to_owned(), 2, "examined no operation"),
        ("checker", r#"echo '{"checked": 2}'; exit 1"#.to_owned(), 2, "exited with code 1"),
        ("checker", r#"echo '{"unknown": "too few"}'"#.to_owned(), 2, "could not decide: too few"),
        ("checker", format!("{ANOMALY}; exit 1"), 2, "exited with code 1"),
        ("checker", format!("{ANOMALY}; echo done"), 2, "printed `done`"),
        ("checker", ANOMALY.replace("[1]", "[4]"), 2, "named event 4"),
        ("checker", ANOMALY.replace("[1]", "[]"), 2, "without a witness"),
        ("checker", ANOMALY.replace(r#""a""#, r#""a b""#), 2, "named an anomaly `a b`"),
    ];
    for (flag, script, code, text) in cases {
        folder.write("p.sh", &script);
        says(&folder.squall_once(&format!("check h.jsonl --{flag} p.sh")).code(code), text);
    }
    folder.write("plain", "");
    says(&folder.squall_once("check h.jsonl -c plain").code(4), "make it executable");
    says(&folder.squall_once("test --model plain").code(4), "make it executable");
    says(&folder.squall_once("hunt --checker plain").code(4), "make it executable");
    assert!(folder.runs().is_empty());
}

#[test]
fn a_misspelled_name_is_not_taken_for_a_command() {
    let folder = Folder::new();
    write_charges(&folder, &[1]);
    for command in ["check h.jsonl", "test"] {
        says(&folder.squall_once(&format!("{command} --model seq")).code(254), "did you mean `sequential`");
        says(
            &folder.squall_once(&format!("{command} --model gone.py")).code(254),
            "there is no file gone.py",
        );
    }
    says(&folder.squall_once("check h.jsonl -c set-ful").code(254), "did you mean `set-full`");
    let command = r#"test $(wc -l) = 2 && echo '{"anomaly": "a", "witness": [0, 1]}'"#;
    ended(folder.command(SQUALL).args(["check", "h.jsonl", "-c", &format!("env {command}")])).code(1);
}

#[test]
fn a_program_that_hangs_ends_with_its_descendants() {
    for (flag, signal) in [
        ("model", None),
        ("checker", None),
        ("model", Some(Signal::SIGINT)),
        ("checker", Some(Signal::SIGKILL)),
    ] {
        let folder = Folder::new();
        write_charges(&folder, &[1]);
        let begin = if flag == "model" { r#"echo '{"initial": 0}'; read -r request"# } else { "" };
        folder.write("p.sh", format!("{begin}\nsleep 600 &\necho $! > pid\nwait"));
        let mut check = folder.command(SQUALL);
        check.args(["check", "h.jsonl", &format!("--{flag}"), "p.sh"]);
        let squall =
            check.envs(signal.is_none().then_some(("SQUALL_PROGRAM_TIMEOUT", "3s"))).spawn().unwrap();
        let pid = || fs::read_to_string(folder.path().join("pid")).ok()?.trim().parse::<i32>().ok();
        let sleeper = until("the program hangs", pid);
        if let Some(signal) = signal {
            kill(Pid::from_raw(squall.id().cast_signed()), signal).unwrap();
            said(squall).code(128 + signal as i32);
        } else {
            says(&said(squall).code(2), "did not answer within 3s");
        }
        let is_gone = || procfs::Process::of(sleeper).stat().is_none_or(|stat| stat.state == 'Z');
        until("its child ends", || is_gone().then_some(()));
    }
}

/// A checker that accepts everything, and leaves the file `ran`.
const ACCEPTS: &str = r#"touch ran; echo "{\"checked\": $(grep -c '"type":"ok"')}""#;

#[test]
fn the_programs_of_a_run_are_run_again_only_if_they_are_named() {
    let Some(folder) = examples_or_skip() else { return };
    folder.write("accepts.sh", ACCEPTS);
    let flags = "--model model.py --checker accepts.sh";
    folder.squall(&format!("test -q --nodes 1 -c 3 --time-limit 1s {flags}")).code(0);
    let (run, ran) = (folder.run(), folder.path().join("ran"));
    let checkers = Vec::from_iter((0..3).map(|at| run.verdict()["parts"][at]["checker"].clone()));
    assert_eq!(checkers, ["model.py", "accepts.sh", "stats"]);
    fs::copy(run.path("history.jsonl.zst"), folder.path().join("copy.jsonl.zst")).unwrap();
    for history in ["latest", "copy.jsonl.zst"] {
        fs::remove_file(&ran).unwrap();
        says(&folder.squall_once(&format!("check {history}")).code(2), flags);
        assert!(!ran.exists() && run.verdict()["valid"] == true);
        folder.squall_once(&format!("check {history} {flags}")).code(0);
    }
    assert!(ran.exists());
}

#[test]
fn a_model_ends_a_run_at_its_violation_and_judges_a_long_run_in_parts() {
    let Some(folder) = examples_or_skip() else { return };
    folder.write("frozen.py", model("{'initial': None, 'keys': 'pairs'}", "[state] * (op['f'] != 'write')"));
    folder.squall_once("test -q --nodes 1 -c 3 --time-limit 10m --model frozen.py").code(1);
    let args = "test -q --nodes 1 -c 3 --rate 1000 --ops-per-key 20 --time-limit 2s --model model.py";
    let is_long = |_: &Said| folder.latest().holds("verdict.json", "holds in every part");
    let run =
        |args: &str| ended(folder.command(SQUALL).env("SQUALL_LONG_HISTORY", "8KiB").args(args.split(' ')));
    assert!(is_long(&folder.repeated(args, is_long, run).code(0)));
}

#[test]
fn a_model_and_a_checker_judge_the_actions_of_a_test_program() {
    let Some(folder) = examples_or_skip() else { return };
    let actions = "import itertools
from squall import action, run
orders = itertools.count()
@action
def charge(t):
    return {'order': next(orders) % 5}
run()";
    folder.write("test.py", actions);
    let states = "[state + 1] * (op['type'] != 'ok' or op['output']['order'] == state % 5)";
    folder.write("cycle.py", model("{'initial': 0}", states));
    let flags = "--model cycle.py --checker checker.py";
    folder.squall_finds(&format!("test -q --nodes 1 -c 2 --time-limit 1s --test test.py {flags}"));
    let parts = &folder.run().verdict()["parts"];
    assert_eq!(
        (&parts[0]["valid"], &parts[1]["anomalies"][0]["kind"]),
        (&json!(true), &json!("double-charge"))
    );
    says(&folder.squall_once("check latest").code(2), flags);
    says(&folder.squall_once(&format!("check latest {flags}")).code(1), "order 0 was charged");
}

#[test]
fn a_hunt_finds_the_anomaly_of_a_checker_and_can_know_it() {
    let folder = Folder::new();
    let first_ok = r#"sed -n 's/^{"index":\([0-9]*\).*"type":"ok".*/\1/p' | head -1"#;
    folder.write("strict.sh", format!(r#"echo "{{\"anomaly\": \"any-ok\", \"witness\": [$({first_ok})]}}""#));
    let hunt = "hunt --nodes 1 -n none --time-limit 1s -j 1 --checker strict.sh";
    says(&folder.squall_once(&format!("{hunt} --junit j.xml")).code(1), "any-ok");
    assert!(fs::read_to_string(folder.path().join("j.xml")).unwrap().contains("any-ok"));
    says(&folder.squall_once("rerun latest --runs 1").code(1), "any-ok");
    folder.write("known.toml", "[[known]]\nanomaly = \"any-ok\"\nreason = \"planted\"\n");
    let accepting = "--known known.toml --accept inconclusive";
    let mut hunts = squall_testkit::tries([3, 10, 30], "no run ended in time")
        .map(|seconds| folder.squall_once(&format!("{hunt} {accepting} --for {seconds}s")));
    says(&hunts.find(|said| said.code != 2).unwrap().code(0), "any-ok");
}

#[cfg(target_arch = "x86_64")]
#[test]
fn a_model_does_not_change_a_deterministic_run() {
    let Some(folder) = examples_or_skip() else { return };
    let test = "test -q --deterministic --seed 1 --nodes 1 -c 3 --rate 30 --time-limit 2s";
    let history = |model: &str| {
        folder.squall_once(&format!("{test} --model {model}")).code(0);
        Vec::from_iter(folder.latest().history().iter().map(|event| event.to_op()))
    };
    assert_eq!(history("model.py"), history("register"));
    assert_eq!(folder.runs()[0].verdict()["parts"][0]["checker"], "model.py");
}
