//! Upgrades and scaling of the services of a compose file.

use squall_testkit::has;

use super::builder::Images;
use crate::operator::{confirmed, in_turn};

const STACK: &str = r#"
services:
  db:
    image: ./redis.tar
    command: [redis-server, --protected-mode, "no", --appendonly, "yes"]
  web:
    image: ./old.tar
    command: [python3, -u, /web.py]
    stop_signal: SIGUSR1
    stop_grace_period: 5s
x-squall:
  clients: [db]
  members: { services: [web], most: 3 }
  upgrade: { services: [web] }
"#;

/// Logs its version, whether it finds the file of an earlier start, and each new number of replicas. Process 1
/// ignores a signal for which it has no handler, so a stop during a slow start cannot suppress the first line.
const WEB: &str = r#"
import os, signal, socket, time
print("version VERSION", "used" if os.path.exists("/used") else "fresh")
open("/used", "w").close()
signal.signal(signal.SIGUSR1, lambda *_: os._exit(0))
seen = 0
while True:
    count = len(socket.gethostbyname_ex("web")[2])
    if count != seen:
        print("replicas", seen := count)
    time.sleep(0.02)
"#;

#[test]
fn a_service_is_scaled_and_gets_a_new_image() {
    let images = Images::new();
    let Some(()) = images.build_redis_or_skip() else { return };
    for version in ["old", "new"] {
        images.add("python", "web.py", &WEB.replace("VERSION", version));
        let Some(()) = images.build_python_or_skip() else { return };
        images.shell(&format!("mv python.tar {version}.tar"));
    }
    images.folder.write("compose.yaml", STACK);
    in_turn(&images.folder, &["membership", "upgrade", "membership@web-2"]);
    let args =
        "test -t compose.yaml -w set --versions ./old.tar,./new.tar --schedule turns.toml --time-limit 9s";
    let lines = |node: &str, word| {
        let log = images.folder.latest().text(&format!("nodes/{node}/web.log"));
        Vec::from_iter(log.lines().filter_map(|line| line.strip_prefix(word))).join(", ")
    };
    // The run may end before the last replica has logged its start.
    let is_done = |_: &_| {
        confirmed(&images.folder.latest()).len() == 3 && lines("web-2", "version ").split(',').count() >= 3
    };
    let said = images.folder.repeated(args, is_done, |args| images.squall(args)).code(0);
    let run = images.folder.latest();
    assert_eq!(confirmed(&run)[0], "membership web-2 joins", "{said:#?}");
    assert_eq!(lines("web-1", "version "), "old fresh, new fresh");
    assert_eq!(lines("web-2", "version "), "old fresh, new fresh, new fresh");
    assert!(lines("web-1", "replicas ").starts_with("1, 2") && !run.path("nodes/web-3/web.log").exists());
}

/// Regression: a test program was given the addresses of replicas that did not exist yet.
#[test]
fn a_test_program_sees_only_the_replicas_that_exist() {
    const TEST: &str = "from squall import *\n\
        @action\ndef count(t): return f\"{len(t.addresses('db'))} replicas\"\n\
        @always\ndef some(t): assert t.addresses('db')\nrun()\n";
    let images = Images::new();
    let Some(()) = images.build_redis_or_skip().filter(|()| has(&["python3"])) else { return };
    let stack = "services: { db: { image: ./redis.tar, command: [redis-server] } }\n\
                 x-squall: { test: test.py, members: { services: [db], most: 3 } }";
    images.folder.write("compose.yaml", stack);
    images.folder.write("test.py", TEST);
    in_turn(&images.folder, &["membership"]);
    let has_seen = |text: &str| images.folder.latest().history().iter().any(|op| op.to_op().value == text);
    let args = "test -t compose.yaml --schedule turns.toml --time-limit 3s";
    images.folder.repeated(args, |_| has_seen("2 replicas"), |args| images.squall(args)).code(0);
    assert!(has_seen("2 replicas") && !has_seen("3 replicas"));
}
