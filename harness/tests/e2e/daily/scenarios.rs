//! The plugin for pytest and the commands that it is built on, as an ordinary user.

use std::io::{BufRead as _, BufReader};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::process::CommandExt as _;
use std::process::Stdio;

use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::Pid;
use serde_json::{Value, json};
use squall_testkit::{has, skip};

use super::{checkout, prepare, sh, shell};
use crate::images::builder::Images;
use crate::leftovers::{MARKER, marked};
use crate::squall::{Folder, SQUALL, said, until};

pub(super) fn plugin_or_skip() -> Option<Folder> {
    let folder = has(&["python3", "pytest"]).then(checkout)?;
    prepare(&folder, "cp -R \"$CLONE/harness/sdk/wheel/pytest_squall\" .").code(0);
    folder.write("conftest.py", "pytest_plugins = ['pytest_squall']");
    folder.write("pytest.ini", "[pytest]\nsquall_up = -t app.toml");
    Some(folder)
}

#[test]
fn a_scenario_fails_at_a_broken_rule_a_crash_and_a_fault_without_effect() {
    let Some(folder) = plugin_or_skip() else { return };
    folder.write("test_scripted.py", include_str!("scripted.py"));
    let said = sh(&folder, "pytest test_scripted.py")
        .code(1)
        .says("F........FF.E")
        .says("3 failed, 9 passed, 1 error in");
    let said = said.says("order 1 was charged 2 times, after the reply").says("SIGABRT");
    let said = said.says(
        "never took effect: its call was not made (the nearest calls seen: `api>payments POST /charges`",
    );
    let said = said.says("the last test cannot be judged: error: the target on payments ended");
    let reports = said.stdout.split([' ', '#']).filter(|word| word.ends_with("/report.html"));
    let reports =
        std::collections::BTreeSet::from_iter(reports.filter(|it| folder.path().join(it).is_file()));
    assert_eq!(reports.len(), 3, "{said:#?}");
}

#[test]
fn scenarios_and_suites_run_in_parallel_and_pass_after_the_fix() {
    let Some(folder) = plugin_or_skip() else { return };
    if !sh(&folder, "pytest --help").stdout.contains("--numprocesses") {
        return skip("not installed: pytest-xdist");
    }
    let step = "{ fault = 'call:lose-reply@api>payments', for = '5ms' }";
    folder.write(
        "a.squall.toml",
        format!("target = 'app.toml'\nrate = 20\ntime-limit = '4s'\nschedule.step = [{step}]"),
    );
    sh(&folder, "cp test_checkout.py test_again.py; pytest -n 2").code(1).says("3 failed in").says("WRONG");
    sh(&folder, "sed -i 's/{order}-{attempt}/{order}/' app.py; pytest -n 2").code(0).says("3 passed in");
}

#[test]
fn nothing_is_left_when_pytest_is_killed_or_interrupted() {
    let Some(folder) = plugin_or_skip() else { return };
    folder.write(
        "long.squall.toml",
        "target = 'app.toml'\ntime-limit = '1h'\nfaults = 'pause'\ninterval = '1s'",
    );
    folder.write(
        "test_long.py",
        "import time\ndef test(stack):\n  with stack.fault('pause:api'): time.sleep(3600)",
    );
    let marker = folder.path().display().to_string();
    let files = ["test_long.py", "long.squall.toml"];
    for (file, signal) in files.into_iter().flat_map(|file| [(file, Signal::SIGKILL), (file, Signal::SIGINT)])
    {
        // A background job of a shell would ignore SIGINT.
        let mut pytest = shell(&folder, &format!("exec env --default-signal pytest {file}"))
            .env(MARKER, &marker)
            .process_group(0)
            .spawn()
            .unwrap();
        let run = folder.run_with("faults.jsonl", "injected");
        // A terminal sends Ctrl-C to the whole process group.
        let pid = Pid::from_raw(pytest.id() as i32);
        if signal == Signal::SIGINT { killpg(pid, signal) } else { kill(pid, signal) }.unwrap();
        pytest.wait().unwrap();
        until("the end of all processes", || marked(&marker).is_empty().then_some(()));
        assert!(run.open_faults().is_empty());
        sh(&folder, "rm -r results").code(0);
    }
}

#[test]
fn a_port_for_all_addresses_is_published_only_on_loopback() {
    let images = Images::new();
    let Some(()) = images.build_redis_or_skip() else { return };
    images.folder.write("compose.yaml", "services: {db: {image: ./redis.tar, ports: ['0.0.0.0::6379']}}");
    let mut up = images
        .with_cache(images.folder.command(SQUALL), "up -t compose.yaml -n call --publish --json --attached");
    let mut up = up.stdin(Stdio::piped()).spawn().unwrap();
    let line = BufReader::new(up.stdout.as_mut().unwrap()).lines().next().unwrap().unwrap();
    let ports = &serde_json::from_str::<Value>(&line).unwrap()["ports"];
    let address: SocketAddr = images.squall("port db 6379").code(0).stdout.trim().parse().unwrap();
    assert_eq!(
        *ports,
        json!([{ "service": "db", "port": 6379, "address": format!("127.0.0.1:{}", address.port()) }])
    );
    assert!(TcpStream::connect(("127.0.0.2", address.port())).is_err());

    let ask = |command| images.shell(&format!("redis-cli -p {} {command} || true", address.port()));
    until("an answer", || (ask("ping") == "PONG\n").then_some(()));
    images.squall("fault call:lose-reply@test>db").code(0).says("armed");
    assert!(images.squall("fault --begin early").code(254).stderr.contains("begins without faults"));
    assert_eq!([ask("incr n"), ask("incr n")], ["", "2\n"]);
    images.squall("fault heal:call:lose-reply@test>db").code(0).says("receipt");
    images.squall("fault --begin idle call:lose-reply@test>db heal").code(0);
    assert_eq!(images.squall("fault --end --json").code(2).json()["word"], "UNKNOWN");
    drop(up.stdin.take());
    said(up).code(0);
}
