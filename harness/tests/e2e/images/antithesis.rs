//! Set-ups that were written for Antithesis: assertions, test templates, and the requests to stop the faults.

use serde_json::json;
use squall_checkers::Type;
use squall_checkers::history::{Evaluation, RuleTotals, Standing};
use squall_testkit::has;

use super::builder::Images;
use crate::squall::{Folder, RunDir};

const TEMPLATES: &str = "opt/antithesis/test/v1";

/// Signals the end of the set-up as real entry points do, by overwriting the file.
const COMPOSE: &str = r#"
services:
  client:
    image: ./sh.tar
    command:
      - sh
      - -c
      - |
        sleep 3; echo > /tmp/set-up
        echo '{"antithesis_setup": {"status": "complete"}}' > $$ANTITHESIS_OUTPUT_DIR/sdk.jsonl
        exec sleep 600
  server: {image: ./idle.tar, command: sleep 600}
  monitor:
    image: ./idle.tar
    command: sleep 600
    labels: {com.antithesis.exclude_from_faults: "network,kill,pause,stop"}
"#;

const ASSERT: &str = r#"always() {
    printf '{"antithesis_assert": {"id": "%s", "assert_type": "always", "condition": %s, "details": "%s"}}' "$@" \
        > $ANTITHESIS_OUTPUT_DIR/sdk.jsonl
}"#;

fn has_library() -> bool {
    let has_code = cfg!(target_arch = "x86_64");
    if !has_code {
        squall_testkit::skip("the library of the SDKs exists on x86-64 only");
    }
    has_code
}

/// A stack whose client has these commands, each as its path below the templates and its script.
fn set_up(commands: &[(&str, &str)]) -> Images {
    let images = Images::new();
    for (path, script) in commands {
        images.add("sh", &format!("{TEMPLATES}/{path}"), &format!("#!/bin/sh -e\n{ASSERT}\n{script}\n"));
    }
    images.build("sh", &["/bin/sh", "sleep", "mkdir", "rmdir"], &[], &json!({}));
    images.build("idle", &["sleep"], &[], &json!({}));
    images.folder.write("docker-compose.yaml", COMPOSE);
    images
}

fn standing(run: &RunDir, rule: &str) -> Option<Standing> {
    let totals = RuleTotals::merged(Evaluation::all(&run.history()).iter().map(|(_, it)| RuleTotals::of(it)));
    totals.iter().find(|it| it.rule.name == rule).map(RuleTotals::standing)
}

/// The completed operations, in order.
fn completions(run: &RunDir) -> Vec<(String, Type)> {
    let history = run.history();
    let events = history.iter().filter(|event| event.is_client() && event.kind() != Type::Invoke);
    events.map(|event| (event.f().to_owned(), event.kind())).collect()
}

/// Each command fails if it runs beside one that it must not meet.
#[test]
fn test_commands_run_in_the_order_of_their_prefixes() {
    let idle = "set -- /tmp/driver-*; [ ! -e \"$1\" ]";
    let images = set_up(&[
        ("a/first_one", "[ -e /tmp/set-up ]; sleep 0.2; mkdir /tmp/first"),
        ("a/first_other", "[ -e /tmp/set-up ]; sleep 0.2; mkdir /tmp/first"),
        (
            "a/parallel_driver_a",
            "[ -e /tmp/first ]; mkdir /tmp/driver-$$; sleep 0.1; [ ! -e /tmp/driver-serial ]; rmdir /tmp/driver-$$",
        ),
        (
            "a/serial_driver_a",
            &format!("{idle}; mkdir /tmp/driver-serial; sleep 0.1; rmdir /tmp/driver-serial"),
        ),
        ("a/anytime_a", "[ -e /tmp/first ]; always balanced true"),
        ("a/finally_a", &format!("{idle}; echo the end")),
        ("a/helper_a", "false"),
        ("a/notes", "false"),
        ("b/singleton_driver_b", "false"),
    ]);
    let test =
        "test -t docker-compose.yaml -o template=a --concurrency 4 --time-limit 5s --deterministic --seed 1";
    let said = images.squall_unprivileged(test).code(0);
    let (run, output) = (images.folder.latest(), format!("{said:?}"));
    let names = Vec::from_iter(completions(&run).into_iter().map(|(name, _)| name));
    assert!(names[0].starts_with("first_") && names.last().unwrap() == "finally_a", "{names:?}");
    for name in ["parallel_driver_a", "serial_driver_a", "anytime_a"] {
        assert_eq!(standing(&run, &format!("a/{name} exits with 0")), Some(Standing::Held), "{name}");
    }
    assert_eq!(standing(&run, "balanced"), Some(Standing::Held));
    assert!(run.holds("nodes/client/test-commands.log", "finally_a: the end"));
    assert!(output.contains("a/notes") && !output.contains("helper_a"), "{output}");

    let said = images.squall("test -t docker-compose.yaml -o template=b --time-limit 5s").code(1);
    assert!(said.stdout.contains("b/singleton_driver_b exits with 0"), "{said:?}");
}

#[test]
fn a_command_that_is_killed_breaks_no_rule_and_is_followed_by_an_eventually_command() {
    let images = set_up(&[
        ("a/parallel_driver_a", "sleep 600; false"),
        ("a/eventually_a", "always recovered true"),
        ("a/finally_a", "false"),
    ]);
    images.folder.write("kill.toml", "[[step]]\nat = '1s'\nfor = '1s'\nfault = 'kill@client'\n");
    images
        .squall("test -t docker-compose.yaml --schedule kill.toml --time-limit 4s --deterministic --seed 1")
        .code(0);
    let run = images.folder.latest();
    assert!(run.history().iter().any(|event| event.error() == Some("killed by a fault")));
    assert_eq!(completions(&run).pop(), Some(("eventually_a".to_owned(), Type::Ok)));
    assert_eq!(standing(&run, "a/parallel_driver_a exits with 0"), Some(Standing::NeverReached));
}

#[test]
fn a_long_driver_gets_its_time_and_a_finally_command_runs() {
    let images = set_up(&[
        ("long/singleton_driver_a", "sleep 30"),
        ("long/finally_a", "echo the books differ; false"),
        ("endless/singleton_driver_a", "sleep 600"),
        ("endless/anytime_a", "always fine true"),
        ("killed/parallel_driver_a", "sleep 0.9"),
        ("killed/finally_a", "echo the books differ; false"),
    ]);
    images.folder.write("kill.toml", "step = [{ at = '500ms', for = '100ms', fault = 'kill@client' }]");
    for (flags, code, text) in [
        ("long", 1, "the books differ"),
        ("endless", 2, "singleton_driver_a was killed before its result"),
        ("killed --schedule kill.toml", 2, "it failed after another command was killed"),
    ] {
        images
            .squall(&format!(
                "test -t docker-compose.yaml --time-limit 3s --deterministic --seed 1 -o template={flags}"
            ))
            .code(code);
        assert!(images.folder.latest().holds("verdict.json", text), "{flags}");
    }
}

#[test]
fn a_command_can_stop_the_faults() {
    if !has_library() {
        return;
    }
    let images = set_up(&[("a/singleton_driver_a", "sleep 2; $ANTITHESIS_STOP_FAULTS 3")]);
    let steps = [(1, 10, "partition:server"), (4, 1, "pause@server"), (7, 1, "kill@server")];
    let step = |(at, time, fault)| format!("[[step]]\nat = '{at}s'\nfor = '{time}s'\nfault = '{fault}'\n");
    images.folder.write("faults.toml", String::from_iter(steps.map(step)));
    images
        .squall("test -t docker-compose.yaml --schedule faults.toml --time-limit 9s --deterministic --accept fault")
        .code(0);
    let faults = squall_checkers::history::faults(&images.folder.latest().faults(), u64::MAX);
    assert_eq!(Vec::from_iter(faults.iter().map(|it| it.fault.as_str())), ["partition", "kill"]);
    assert!(faults[0].end_ns < 4_000_000_000, "{faults:?}");
}

#[test]
fn a_plain_hunt_finds_a_false_assertion_with_network_faults_and_pauses_only() {
    let count = "n=0; while ! mkdir /tmp/$n 2> /dev/null; do n=$((n + 1)); done";
    let check = format!("{count}; [ $n != 12 ] || always 'no order is lost' false \"order $n\"; sleep 0.2");
    let images = set_up(&[("a/serial_driver_a", &check)]);
    let said = images.squall("hunt -t docker-compose.yaml --for 10m").code(1);
    assert!(said.stdout.contains("no order is lost"), "{said:?}");
    for event in images.folder.runs().iter().flat_map(RunDir::faults) {
        assert!(["partition", "packets", "pause"].contains(&event.fault.as_str()), "{event:?}");
        assert!(!event.nodes.contains(&"monitor".to_owned()), "{event:?}");
    }
}

/// Reports a random number through the library, from threads and from a forked child.
const USES_LIBRARY: &str = r#"
import ctypes, json, os, threading, time
library = ctypes.CDLL("/usr/lib/libvoidstar.so")
library.fuzz_get_random.restype = ctypes.c_uint64
library.coverage_lease_generation_addr.restype = ctypes.POINTER(ctypes.c_uint64)
assert library.coverage_lease_generation_addr()[0] == 0 and library.instrumentation_request_abi_version(2) == 2
library.fuzz_info_message(b"started"), library.fuzz_error_message(b"none")
if os.fork() == 0:
    library.fuzz_exit(7)
assert os.WEXITSTATUS(os.wait()[1]) == 7
assert library.fuzz_get_random() != library.fuzz_get_random()

def always(name, condition, details):
    record = {"id": name, "assert_type": "always", "condition": condition, "details": details}
    line = json.dumps({"antithesis_assert": record}).encode()
    library.fuzz_json_data(line + b"beyond the length", len(line))
    library.fuzz_flush()

is_child = os.fork() == 0
threads = [threading.Thread(target=always, args=(f"{is_child} {n}", True, "x" * 20000)) for n in range(8)]
[thread.start() for thread in threads]
time.sleep(1)
if not is_child:
    always("the number is small", False, library.fuzz_get_random())
time.sleep(600)
"#;

/// The details of the broken rule, after checking that all other assertions have arrived.
fn number(run: &RunDir) -> String {
    let evaluations = Evaluation::all(&run.history());
    assert_eq!(evaluations.len(), 17);
    evaluations.iter().find(|(_, it)| it.breaks_rule()).unwrap().1.details_text()
}

#[test]
fn the_library_reports_from_a_process_of_a_target_file_beside_another_workload() {
    if !has_library() || !has(&["/usr/bin/python3"]) {
        return;
    }
    let (folder, existed) = (Folder::new(), std::path::Path::new("/usr/lib/libvoidstar.so").exists());
    folder.write("server.py", USES_LIBRARY);
    let target = r#"
        process = [{ name = "server", argv = ["/usr/bin/python3", "{folder}/server.py"] }]
        client = { op-sets = ["echo"], argv = ["sed", "-u", 's/"f":"echo"/"type":"ok"/'] }
    "#;
    folder.write("server.toml", target);
    let number_of = |seed: u32| {
        folder
            .squall(&format!("test -t server.toml -w echo --nodes 1 --rate 20 --deterministic --seed {seed}"))
            .code(1);
        number(&folder.latest())
    };
    let first = number_of(1);
    assert!(first == number_of(1) && first != number_of(2));
    assert_eq!(std::path::Path::new("/usr/lib/libvoidstar.so").exists(), existed);
}

#[test]
fn the_library_covers_that_of_an_image_unless_it_is_left_out() {
    let images = Images::new();
    images.add("python", "usr/lib/libvoidstar.so", "not a library");
    images.add("python", "server.py", USES_LIBRARY);
    let Some(()) = images.build_python_or_skip().filter(|()| has_library()) else { return };
    let services =
        "services: {server: {image: ./python.tar, command: python3 /server.py, user: '7', read_only: true}}";
    images.folder.write("compose.yaml", format!("{services}\nx-squall: {{sdk: {{set-up-within: 1s}}}}"));
    images.squall_unprivileged("test -t compose.yaml --time-limit 60s").code(1);
    number(&images.folder.latest());

    images
        .folder
        .write("compose.yaml", format!("{services}\nx-squall: {{sdk: {{without-library: [server]}}}}"));
    let said = images.squall("test -t compose.yaml --deterministic").code(4);
    assert!(said.stderr.contains("libvoidstar.so: file too short"), "{said:?}");
}

/// The workload is a service's entry point, which declares only a place that it must not reach.
#[test]
fn an_entry_point_with_only_unreachable_assertions_is_valid_unless_it_is_sabotaged() {
    let images = set_up(&[]);
    let unreachable = |hit: bool| {
        let fields = json!({ "id": "lost", "assert_type": "reachability", "display_type": "Unreachable",
            "must_hit": false, "condition": false, "hit": hit });
        format!("echo '{}' >> $$ANTITHESIS_OUTPUT_DIR/sdk.jsonl", json!({ "antithesis_assert": fields }))
    };
    let (declare, reach) = (unreachable(false), unreachable(true));
    let set_up =
        r#"echo '{"antithesis_setup": {"status": "complete"}}' >> $$ANTITHESIS_OUTPUT_DIR/sdk.jsonl"#;
    for (sabotage, script, at, codes) in [
        ("nothing", format!("{declare}; {set_up}; exec sleep 600"), "1s", [0, 0]),
        ("the system", format!("{declare}; {set_up}; sleep 2; {reach}; exec sleep 600"), "1s", [1, 1]),
        ("the fault", format!("{declare}; {set_up}; exec sleep 600"), "1h", [2, 2]),
        ("the load", format!("{declare}; {set_up}; sleep 3"), "1s", [1, 2]),
        ("the rule", format!("{set_up}; exec sleep 600"), "1s", [2, 2]),
        ("the recovery", format!("{declare}; {set_up}; mkdir /tmp/once && exec sleep 600"), "1s", [1, 2]),
    ] {
        let client =
            json!({ "image": "./sh.tar", "command": ["sh", "-c", script], "volumes": ["data:/tmp"] });
        let file = json!({ "services": { "client": client }, "volumes": { "data": null } });
        images.folder.write("docker-compose.yaml", file.to_string());
        images
            .folder
            .write("kill.toml", format!("step = [{{ at = '{at}', for = '100ms', fault = 'kill' }}]"));
        let flags = "--schedule kill.toml --time-limit 6s --deterministic --seed 1";
        let said = images.folder.squall_once(&format!("test -t docker-compose.yaml {flags}"));
        assert!(codes.contains(&said.code), "{sabotage}: {said:#?}");
    }
}
