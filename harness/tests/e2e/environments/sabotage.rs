//! A running server is valid only if nothing is sabotaged: not the faults, the load, the rule, or its recovery.

use std::fs;
use std::process::Command;

use squall_testkit::{has, ports, runs_long_tests};

use crate::squall::{Folder, Said, ended};

/// `PORT` is that of the server. The load `accident` does nothing, unless a test replaces its script.
const FILE: &str = "
running = { clients = ['127.0.0.1:PORT'], pids = 'cat 127.0.0.1.pid', start = 'bash start', allow = ['kill'] }
ready.tcp = PORT
rule = [{ name = 'audit', run = 'bash get PORT audit' }]
load = [{ name = 'order', run = 'bash get PORT order' }, { name = 'accident', run = 'bash accident' }]";

/// The other files of a test, each with its text.
const FILES: [(&str, &str); 5] = [
    ("shelf.py", include_str!("../obligations/shelf.py")),
    ("get", "exec 3<> /dev/tcp/127.0.0.1/$1 && echo GET /$2 >&3 && grep fine <&3"),
    (
        "start",
        "exec &> /dev/null\nsetsid python3 shelf.py 127.0.0.1 PORT none &\nuntil bash get PORT; do sleep 0.1; done",
    ),
    ("kill.toml", "step = [{ at = '1s', for = '100ms', fault = 'kill@n1' }]"),
    ("accident", "true"),
];

/// A folder whose server is killed when it is dropped.
struct Started(Folder);

impl Drop for Started {
    fn drop(&mut self) {
        if let Ok(pid) = fs::read_to_string(self.0.path().join("127.0.0.1.pid")) {
            let _ = Command::new("sh").args(["-c", &format!("kill {pid}")]).status();
        }
    }
}

/// Tests a new server, after one replacement in the files.
fn test_with(old: &str, new: &str) -> Said {
    let Started(folder) = &Started(Folder::new());
    let (port, unused) = (ports::reserve().to_string(), ports::reserve().to_string());
    for (name, text) in FILES.into_iter().chain([("running.toml", FILE)]) {
        let text = if name == "shelf.py" { text.to_owned() } else { text.replace(old, new) };
        folder.write(name, text.replace("PORT", &port).replace("UNUSED", &unused));
    }
    ended(folder.command("bash").arg("start")).code(0);
    let within = if old == new { "30s" } else { "3s" };
    // A run removes its copy of squall at its end, so runs on one machine must not share the folder.
    let flags = format!("--recover-within {within} --ssh-dir {}", folder.path().display());
    folder.squall_once(&format!(
        "test --running running.toml --schedule kill.toml -c 2 --rate 40 --time-limit 2s {flags}"
    ))
}

#[test]
fn a_running_server_is_valid_only_with_its_faults_its_load_its_rule_and_its_recovery() {
    if !has(&["python3", "bash"]) {
        return;
    }
    test_with("true", "true").code(0);
    test_with("at = '1s'", "at = '1h'").code(2);
    if runs_long_tests() {
        for (old, new) in [("PORT order", "UNUSED order"), ("PORT audit", "UNUSED audit"), ("none", "jams")] {
            let said = test_with(old, new);
            assert!([1, 2].contains(&said.code), "{new}: {said:#?}");
        }
    }
}

/// Regression: the next kill found no process, the healing started the server again, and the run was valid.
#[test]
fn a_running_server_that_dies_by_itself_has_crashed_even_if_it_is_restarted() {
    if !has(&["python3", "bash"]) {
        return;
    }
    for then in ["", "; sleep 0.2; bash start"] {
        let script = format!("mkdir once || exit 0; kill -SEGV $(cat 127.0.0.1.pid){then}");
        test_with("true", &script).code(1).says("service on n1 ended by itself");
    }
}
