//! Faults of the resolver of a compose stack.

use squall_checkers::history::faults;

use super::builder::Images;
use super::up::Up;
use crate::squall::Folder;

/// Prints the results of two lookups whenever they change, or with an argument only once.
const LOOKUPS: &str = r#"
import socket, sys, time

def address(name: str) -> str:
    try:
        return socket.gethostbyname(name)
    except socket.gaierror as error:
        return {socket.EAI_AGAIN: "timeout", socket.EAI_NONAME: "unknown"}[error.errno]

last = ""
while True:
    now = f"{address('db')} {address('cache')}"
    if now != last:
        print(now, flush=True)
    if sys.argv[1:]:
        break
    last = now
    time.sleep(0.2)
"#;

const STACK: &str = r#"
x-squall: {client: {op-sets: [echo], argv: [sed, -u, 's/"f":"echo"/"type":"ok"/']}}
x-idle: &idle {image: ./python.tar, command: [python3, -c, 'import time; time.sleep(600)']}
services:
  app:
    image: ./python.tar
    command: [python3, /lookups.py]
    volumes: [./lookups.py:/lookups.py:ro]
    dns_opt: ['timeout:1', 'attempts:1']
  cache: *idle
  db: *idle
"#;

const HEALTHY: &str = "10.92.0.3 10.92.0.2\n";

/// Each fault, with the results of the lookups of `db` and `cache` during it.
const FAULTS: [(&str, &str); 3] = [
    ("dns:timeout+name=db", "timeout 10.92.0.2\n"),
    ("dns:nxdomain@app", "unknown unknown\n"),
    ("dns:stale+name=cache@app", "10.92.0.3 10.92.0.253\n"),
];

fn stack_or_skip() -> Option<Images> {
    let images = Images::new();
    images.build_python_or_skip()?;
    images.folder.write("lookups.py", LOOKUPS);
    images.folder.write("compose.yaml", STACK);
    Some(images)
}

#[test]
fn lookups_fail_on_the_chosen_nodes_until_the_fault_is_healed() {
    let Some(images) = stack_or_skip() else { return };
    let up = Up::start(&images);
    let lookups = || up.squall("exec app -- python3 /lookups.py", "once").code(0).stdout;
    for (fault, expected) in FAULTS.into_iter().chain([("dns:nxdomain@db", HEALTHY)]) {
        up.squall("fault", fault).code(0);
        assert_eq!(lookups(), expected, "{fault}");
        up.squall("fault", "heal").code(0);
        assert_eq!(lookups(), HEALTHY, "after {fault}");
    }
}

#[test]
fn failed_lookups_are_counted_in_a_deterministic_run_and_replayed() {
    let Some(images) = stack_or_skip() else { return };
    let steps = FAULTS.iter().map(|(fault, _)| *fault).chain(["dns:nxdomain+name=other"]).zip(0..);
    let step = |(fault, at)| format!("[[step]]\nat = '{}s'\nfor = '1s'\nfault = '{fault}'\n", 1 + 3 * at);
    images.folder.write("steps.toml", String::from_iter(steps.map(step)));
    let first = "test -t compose.yaml -w echo --deterministic --seed 1 --rate 5 --schedule steps.toml --time-limit 12s \
                 --accept fault:dns:nxdomain+name=other";
    let hashes = [first, first, "test --replay latest"].map(|args| {
        images.squall(args).code(0);
        let run = images.folder.latest();
        let expected = String::from_iter(FAULTS.map(|(_, during)| format!("{during}{HEALTHY}")));
        assert_eq!(run.text("nodes/app/app.log"), HEALTHY.to_owned() + &expected);
        let all = faults(&run.faults(), 0);
        assert!(all.iter().map(|fault| fault.confirmed).eq([true, true, true, false]), "{all:#?}");
        for text in ["queries answered with NXDOMAIN", "the resolver does not have the name other"] {
            assert!(run.holds("faults.jsonl", text), "{all:#?}");
        }
        run.config()["deterministic"]["hash"].clone()
    });
    assert_eq!(hashes[0], hashes[1]);
}

#[test]
fn a_target_without_a_resolver_is_refused() {
    let said = Folder::new().squall("test -n dns --nodes 1 --time-limit 1s").code(3);
    assert!(said.stderr.contains("compose stack"), "{said:#?}");
}
