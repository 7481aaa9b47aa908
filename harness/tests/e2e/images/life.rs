//! The life of a service: its users, its process 1, its output, its restarts, its health and its end.

use std::collections::BTreeSet;
use std::process::Command;

use serde_json::json;
use squall_testkit::{has, has_fuse, skip};

use super::builder::Images;
use super::project::Project;
use crate::squall::{Folder, Said, until};

/// The users that squall may have.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Users {
    OfRoot,
    Subordinate,
    One,
}

/// Starts squall as root, or as `nobody`. The subordinate ids exist only in a mount namespace.
fn squall_with(users: Users, images: &Images) -> Command {
    let squall = images.folder.own_squall();
    images.clear_cache();
    images.shell("rm -rf results; chmod 777 .; echo nobody:1900000000:65536 > ids");
    let lend = "mount --bind ids /etc/subuid; mount --bind ids /etc/subgid;";
    let drop = "exec setpriv --reuid 65534 --regid 65534 --clear-groups \"$@\"";
    let script = match users {
        Users::OfRoot => "exec \"$@\"".to_owned(),
        Users::Subordinate => [lend, drop].concat(),
        Users::One => drop.to_owned(),
    };
    let mut command = images.folder.command("unshare");
    command.args(["--mount", "sh", "-ec", &script, "sh"]).arg(squall);
    command
}

fn answers(logs: &str) -> BTreeSet<String> {
    logs.lines().filter(|line| line.contains(" = ")).map(str::to_owned).collect()
}

#[test]
fn services_live_as_under_docker_compose() {
    if !nix::unistd::geteuid().is_root() {
        return skip("needs root");
    }
    let images = Images::new();
    images.add("python", "etc/passwd", "root:x:0:0::/:/bin/sh\napp:x:1000:1000::/home/app:/bin/sh\n");
    images.add("python", "etc/group", "root:x:0:\napp:x:1000:\nstaff:x:50:app\n");
    images.shell(
        "cd python.root; install -d -o 1000 -g 1000 -m 700 home/app volume
        install -o 1000 -g 50 /dev/null home/app/key; install -D -m 4755 /usr/bin/id usr/bin/id-as-root",
    );
    let Some(()) =
        has(&["newuidmap", "setpriv"]).then(|| images.build("python", &["id", "setpriv"], &[], &json!({})))
    else {
        return;
    };
    let Some(()) = images.build_python_or_skip() else { return };
    images.copy_fixture("life");
    images.folder.write("stop.toml", "step = [{ at = '1s', for = '2s', fault = 'term@slow' }]");
    let Some(project) = Project::load_or_skip(images, "python", "") else { return };
    let Project { images, compose, .. } = &project;

    let finished = |services: usize| {
        let all = answers(&images.shell(&format!("{compose} logs --no-color --no-log-prefix")));
        (all.iter().filter(|line| line.ends_with("has = finished")).count() == services).then_some(all)
    };
    images.shell(&format!("{compose} up --detach"));
    until("the services under Docker", || finished(5));
    images.shell(&format!("{compose} stop slow"));
    let of_docker = until("the restarts under Docker", || finished(6));
    images.shell(&format!("{compose} start slow"));
    let states = format!("{compose} ps --format '{{{{.Service}}}} {{{{.Health}}}}'");
    until("the health under Docker", || images.shell(&states).contains("slow unhealthy").then_some(()));
    images.shell(&format!("{compose} down --volumes --timeout 0"));

    let exact = [Users::OfRoot, Users::One].map(|users| (users, " --deterministic --seed 1"));
    let ordinary = [Users::OfRoot, Users::Subordinate, Users::One].map(|users| (users, ""));
    for (users, flags) in
        ordinary.into_iter().chain(exact.into_iter().filter(|_| cfg!(target_arch = "x86_64")))
    {
        let args = "test -t compose.yaml -o var.IMAGE=./python.tar --schedule stop.toml --time-limit 15s";
        let said = images.run(squall_with(users, images), &format!("{args} --recover-within 4s{flags}"));
        let of_squall = answers(&images.shell("cat results/runs/*/nodes/*/*.log"));
        let differences = of_docker.symmetric_difference(&of_squall);
        let differences =
            Vec::from_iter(differences.filter(|it| users != Users::One || !it.contains(" owners ")));
        assert!(
            differences.is_empty(),
            "{users:?}{flags}: {differences:#?}\nDocker: {of_docker:#?}\n{said:#?}"
        );
        said.code(1).says("the health check of slow failed");
        assert!(images.folder.latest().holds("verdict.json", "4 expected stops"));
    }
}

/// Tests a worker that has a policy, and runs `then` in each of its lives from the kill of its peer on.
fn worker_that(then: &str) -> Said {
    let images = Images::new();
    images.build("sh", &["/bin/sh", "sleep", "getent"], &[], &json!({}));
    images.folder.write("worker.sh", format!(
        "[ -e /hit ] && again=1 || {{ while getent ahostsv4 peer > /dev/null; do sleep 0.1; done; : > /hit; }}\n{then}"
    ));
    images.folder.write(
        "compose.yaml",
        "services:
  peer: { image: ./sh.tar, command: sleep 600, healthcheck: { test: 'true' } }
  worker: { image: ./sh.tar, command: sh /w, volumes: ['./worker.sh:/w'], restart: always, init: true }",
    );
    images.folder.write("kill.toml", "step = [{ at = '100ms', for = '2s', fault = 'kill@peer' }]");
    images.squall("test -t compose.yaml --schedule kill.toml --time-limit 3s --recover-within 3s")
}

#[test]
fn a_policy_excuses_an_error_after_a_fault_but_no_defect() {
    let once = |end: &str| worker_that(&format!("[ $again ] && exec sleep 600\n{end}"));
    once("echo 'panic: dial tcp: connection refused'; exit 2").code(0).says("Only health checks and crashes");
    once("kill -SEGV $$").code(1).says("exited with code 139");
    once("echo '==1==ERROR: LeakSanitizer: detected memory leaks'; exit 23").code(1).says("LeakSanitizer");
    worker_that("exit 0").code(1).says("worker does not stay up");
    worker_that("sleep 0.3; exit 1").code(1).says("worker does not stay up");
}

#[test]
fn a_target_file_can_give_a_policy_which_excuses_no_error_without_a_fault() {
    let run = |end: &str, policy: &str| {
        let folder = Folder::new();
        let script =
            format!("mkdir once || exec sleep 600; until [ -e {{folder}}/go ]; do sleep 0.1; done; {end}");
        folder.write("job.toml", format!(
            "nodes = 1\nload = [{{ name = 'go', run = 'touch go' }}]\nrule = [{{ name = 'up', exec = 'true' }}]
            process = [{{ name = 'job', argv = ['sh', '-c', '{script}'], restart = '{policy}' }}]"
        ));
        folder.squall_once("test -t job.toml --time-limit 3s")
    };
    run("exit 0", "always").code(0);
    run("exit 0", "no").code(1).says("set its `restart`");
    run("exit 3", "on-failure:2").code(1).says("which no fault explains");
    run("echo panic: lost; echo on > /dev/stderr; exec sleep 600", "no").code(1).says("panic: lost");
    run("", "often").code(254).says("not often");
}

#[test]
fn a_deterministic_run_outlasts_the_end_of_process_1_beside_its_commands() {
    let images = Images::new();
    let Some(()) = images.build_python_or_skip().filter(|()| cfg!(target_arch = "x86_64")) else { return };
    let run = |end: &str| {
        images.folder.write("compose.yaml", format!(
            "x-squall: {{ load: [{{ name: nap, in: app, run: [python3, -Sc, 'import time; time.sleep(0.7)'] }}] }}
services:
  app:
    image: ./python.tar
    restart: always
    command: [python3, -Sc, 'import _thread, ctypes, time; _thread.start_new(time.sleep, (9,)); time.sleep(4); {end}']"
        ));
        images.squall("test -t compose.yaml -n kill --deterministic --seed 1 --accept errors:nap")
    };
    let hash =
        |said: Said| said.code(0).stdout.lines().find(|line| line.contains("hash")).unwrap().to_owned();
    assert_eq!(hash(run("pass")), hash(run("pass")));
    run("ctypes.string_at(0)").code(1).says("exited with code 139");
}

#[test]
fn the_data_of_the_first_start_survives_a_power_failure() {
    let images = Images::new();
    let Some(()) = images.build_postgres_or_skip().filter(|()| has_fuse()) else { return };
    images.folder.write("compose.yaml", "services: { db: { image: ./postgres.tar } }");
    images.folder.write("power.toml", "step = [{ at = '1s', for = '100ms', fault = 'power:lost@all' }]");
    let args = "test -t compose.yaml -w set --rate 50 --schedule power.toml --time-limit 3s";
    images.folder.repeated(args, |_| true, |args| images.squall(args)).code(0);
}

#[test]
fn faults_reach_a_service_with_its_own_user_under_an_init() {
    let images = Images::new();
    images.build("sh", &["/bin/sh", "sleep"], &[], &json!({}));
    let service = "image: ./sh.tar, command: sleep 600, user: '7', init: true, healthcheck: { test: 'true' }";
    images.folder.write("compose.yaml", format!("services: {{ app: {{ {service} }} }}"));
    let clock = cfg!(target_arch = "x86_64").then_some("clock:hour");
    let faults = ["memory", "pause", "term"].into_iter().chain(clock).enumerate();
    let steps =
        faults.map(|(at, fault)| format!("[[step]]\nat = '{at}s'\nfor = '300ms'\nfault = '{fault}@app'\n"));
    images.folder.write("faults.toml", String::from_iter(steps));
    images.squall("test -t compose.yaml --schedule faults.toml --time-limit 5s").code(0);
    assert!(images.folder.latest().holds("faults.jsonl", "exit status: 143"));
}

#[test]
fn all_missing_images_are_named_at_once() {
    let images = Images::new();
    images.folder.write("compose.yaml", "services: { a: { image: ./a.tar }, b: { image: ./b.tar } }");
    images.squall("up -t compose.yaml").says("2 images cannot be loaded: ./a.tar and ./b.tar");
}
