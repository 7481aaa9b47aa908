//! Compose stacks: those that `docker compose up` has started, tested in place, and those that squall starts.

use std::fs;
use std::process::Child;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::json;
use squall_checkers::history::{Fault, faults};
use squall_checkers::{Phase, Process, Type};
use squall_testkit::{has, has_root, runs_long_tests};

use super::builder::Images;
use super::project::Project;
use super::up::Up;
use super::{etcd_or_skip, postgres_or_skip};
use crate::squall::{RunDir, Said, ended, said, until};

impl Project {
    /// Starts `first` before the other services, so that it has the lowest address.
    fn up_or_skip(images: Option<Images>, image: &str, first: &str) -> Option<Project> {
        let images = images.filter(|_| has_root() && has(&["nft", "iptables", "nsenter"]))?;
        let stack = Project::load_or_skip(images, image, "")?;
        let Project { images, compose, .. } = &stack;
        let file = fs::read_to_string(images.folder.path().join("compose.yaml")).unwrap();
        let file = file.replace("&etcd", "&etcd\n  restart: always\n  ports: ['127.0.0.1::2379']");
        // Set `dns`, because the engine would otherwise ask external servers for the name of a service that is down.
        let with_dns = |line: &str| match line.strip_suffix("restart: always") {
            Some(indent) => format!("{line}\n{indent}dns: 127.0.0.1\n"),
            None => format!("{line}\n"),
        };
        images.folder.write("compose.yaml", String::from_iter(file.lines().map(with_dns)));
        images.shell(&format!("{compose} up -d {first}; {compose} up -d"));
        Some(stack)
    }

    /// One line for each container, ordered by name.
    fn inspect(&self, format: &str) -> Vec<String> {
        let filter = format!("label=com.docker.compose.project={}", self.name);
        let names = format!("$(docker ps -a --format '{{{{.Names}}}}' --filter {filter} | sort)");
        self.images
            .shell(&format!("docker inspect -f '{format}' {names}"))
            .lines()
            .map(String::from)
            .collect()
    }

    /// Starts a run with steps that are given as their start, their length and their fault.
    fn test(&self, args: &str, steps: &[(u32, u32, &str)]) -> Child {
        let step = |(at, lasts, fault): &(u32, u32, &str)| {
            format!("[[step]]\nat = '{at}s'\nfor = '{lasts}s'\nfault = '{fault}'\n")
        };
        self.images.folder.write("faults.toml", String::from_iter(steps.iter().map(step)));
        let mut squall = self.images.folder.command(env!("CARGO_BIN_EXE_squall"));
        squall.args("test --allow partition,packets,kill,restart,pause --schedule faults.toml".split(' '));
        squall.args(["--time-limit", "10m", "--ssh-dir"]).arg(self.images.scratch());
        squall.args(args.split(' ')).spawn().unwrap()
    }

    /// Sends the signal once the journal has `count` entries of this phase. For healings, also waits for a later `ok`.
    fn end_after(&self, mut squall: Child, count: usize, phase: Phase, signal: Signal) -> (Said, RunDir) {
        let is_due = |run: &RunDir| {
            let events = run.faults();
            let last = events.iter().filter(|event| event.phase == phase).nth(count - 1);
            // On a busy machine the faults may leave no time for operations, which would make the verdict unknown.
            let has_ok_after = |time_ns| {
                run.history()
                    .iter()
                    .any(|op| op.is_client() && op.kind() == Type::Ok && op.time_ns() > time_ns)
            };
            last.is_some_and(|last| phase != Phase::Healed || has_ok_after(last.time_ns))
        };
        let run = until("the faults", || match squall.try_wait().unwrap() {
            Some(_) => Some(None),
            None => self.images.folder.runs().pop().filter(is_due).map(Some),
        });
        let Some(run) = run else { panic!("it ended early: {:#?}", said(squall)) };
        kill(Pid::from_raw(squall.id() as i32), signal).unwrap();
        (said(squall), run)
    }

    /// Waits until every container runs and has no firewall rule of squall. Asserts that each has its original restart
    /// policy, and was never restarted by it.
    fn assert_restored(&self) {
        let is_restored = |pid: &String| {
            let rules = format!(
                "cat /proc/{pid}/status && nsenter -n -t {pid} sh -c 'nft list ruleset; iptables-save'"
            );
            let seen = ended(self.images.folder.command("sh").args(["-c", &rules]));
            seen.code == 0 && !seen.stdout.contains("squall") && !seen.stdout.contains("(stopped)")
        };
        until("the restored stack", || self.inspect("{{.State.Pid}}").iter().all(is_restored).then_some(()));
        let states = self.inspect("{{.HostConfig.RestartPolicy.Name}} {{.RestartCount}}");
        assert!(states.iter().all(|state| state == "always 0"), "{states:?}");
    }
}

#[test]
fn clients_and_faults_follow_containers_that_swap_their_addresses() {
    if !runs_long_tests() {
        return;
    }
    let Some(stack) = Project::up_or_skip(etcd_or_skip(), "etcd", "a") else { return };
    let addresses = || stack.inspect("{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}");
    let before = addresses();
    let steps =
        [(1, 7, "kill:n1"), (2, 1, "restart:n2"), (9, 3, "partition:n1"), (13, 2, "packets:delay=20ms@n2")];
    let squall = stack.test("--running compose.yaml --driver etcd --sticky -c 3 --op-timeout 1s", &steps);
    let (said, run) = stack.end_after(squall, steps.len(), Phase::Healed, Signal::SIGINT);
    assert!(said.stdout.starts_with("VALID") && !said.stdout.contains("by itself"), "{}", said.stdout);
    assert!(run.confirms(&["kill", "partition", "packets"]), "{:#?}", run.faults());
    assert_eq!(addresses()[1], before[0], "n2 has taken the address of n1");
    assert!(stack.images.squall("logs latest --node n2").code(0).stdout.contains("restarting member"));

    // The first client stays at n1, which can do nothing while it is down or cut off.
    let (events, history) = (run.faults(), run.history());
    let injected = |fault: &Fault| {
        events.iter().find(|it| it.id == fault.id && it.phase == Phase::Injected).unwrap().time_ns
    };
    let outages =
        faults(&events, 0).into_iter().filter(|fault| ["kill", "partition"].contains(&&*fault.fault));
    for fault in outages {
        // A fault is never healed before the time that the schedule gives.
        let end_ns = if fault.fault == "kill" { 8_000_000_000 } else { 12_000_000_000 };
        let (mut invoked_ns, mut tried) = (0, 0);
        for op in history.iter().filter(|op| matches!(op.process(), Process::Client(id) if id % 3 == 0)) {
            let is_within = invoked_ns > injected(&fault) && op.time_ns() < end_ns;
            match op.kind() {
                Type::Invoke => invoked_ns = op.time_ns(),
                Type::Ok => assert!(!is_within, "n1 answered during {fault:?}: {op:?}"),
                _ => tried += 1,
            }
        }
        assert!(tried > 0);
    }
    stack.assert_restored();
}

#[test]
fn a_restart_by_the_engine_is_followed_and_reported() {
    let Some(stack) = Project::up_or_skip(etcd_or_skip(), "etcd", "a") else { return };
    let squall = stack.test("--running compose.yaml --driver etcd", &[(2, 600, "partition:n1")]);
    let is_injected = |run: &RunDir| run.faults().iter().any(|event| event.phase == Phase::Injected);
    until("the partition", || stack.images.folder.runs().pop().filter(is_injected));
    let pid = || stack.inspect("{{.State.Pid}}").remove(0);
    let old = pid();
    stack.images.shell(&format!("kill -KILL {old}"));
    until("the partition in the new network", || {
        let new = Some(pid()).filter(|new| ![&*old, "0"].contains(&new.as_str()))?;
        stack
            .images
            .shell(&format!("nsenter -n -t {new} nft list ruleset || true"))
            .contains("squall")
            .then_some(())
    });
    let (said, run) = stack.end_after(squall, 1, Phase::Injected, Signal::SIGINT);
    let crashes = squall_checkers::history::Crash::all(&run.history());
    let [(_, crash)] = crashes.as_slice() else { panic!("{crashes:#?} {said:#?}") };
    assert!(crash.node == "n1" && crash.restart.is_some() && crash.excused.is_some(), "{crash:#?}");
}

#[test]
fn a_stack_found_by_its_project_name_is_restored_when_squall_is_killed() {
    if !runs_long_tests() {
        return;
    }
    let Some(stack) = Project::up_or_skip(etcd_or_skip(), "etcd", "a") else { return };
    until("etcd", || {
        (stack
            .images
            .squall(&format!("test --running {} -t etcd --dry-run", stack.name))
            .stdout
            .contains("n3"))
        .then_some(())
    });
    let steps = [
        (0, 600, "partition:n1"),
        (0, 600, "packets:loss=10%@all"),
        (1, 600, "kill:n2"),
        (1, 600, "pause:n3"),
    ];
    let squall = stack.test(&format!("--running {} -t etcd", stack.name), &steps);
    stack.end_after(squall, steps.len(), Phase::Injected, Signal::SIGKILL).0.code(137);
    stack.assert_restored();
    // Two containers swap their addresses before the keys are removed.
    stack.images.shell(&format!("{0} stop -t 0 a c; {0} start c; {0} start a", stack.compose));
    until("the removal of the keys", || (stack.images.squall("heal").code == 0).then_some(()));
    let hunt = format!(
        "hunt --running compose.yaml --driver etcd --for 1s --ssh-dir {}",
        stack.images.scratch().display()
    );
    assert_ne!(stack.images.squall(&hunt).code, 254);
    let said = stack.images.squall(&format!("test --running {}x -t etcd", stack.name)).code(254);
    assert!(said.stderr.contains("no container of the compose project"), "{said:#?}");
}

#[test]
fn a_primary_and_its_replica_are_tested_in_place() {
    if !runs_long_tests() {
        return;
    }
    let Some(stack) = Project::up_or_skip(postgres_or_skip(), "postgres", "primary") else { return };
    let steps =
        [(5, 2, "partition:n1"), (8, 3, "packets:delay=20ms@all"), (12, 1, "kill:n2"), (18, 1, "pause:n1")];
    let squall = stack.test("--running compose.yaml -w append", &steps);
    let (said, run) = stack.end_after(squall, steps.len(), Phase::Healed, Signal::SIGINT);
    assert!(
        said.stdout.starts_with("VALID") && run.confirms(&["partition", "packets", "kill", "pause"]),
        "{said:#?}"
    );
    assert!(run.holds("nodes/n2/container.log", "ready to accept connections"));
    stack.assert_restored();
}

/// Writes a compose file with these services, which can merge `*sh` to run a script, and a client that needs no server.
fn scripts(services: &str) -> Images {
    let images = Images::new();
    let programs = ["/bin/sh", "bash", "cat", "chown", "id", "rm", "setpriv", "sleep", "timeout"];
    let config =
        json!({"Entrypoint": ["/bin/sh", "-ec"], "Cmd": ["exec sleep 600"], "Env": ["PATH=/usr/bin:/bin"]});
    images.build("sh", &programs, &[], &config);
    rewrite(&images, services);
    images
}

fn rewrite(images: &Images, services: &str) {
    let client = r#"{op-sets: [echo], argv: [sed, -u, 's/"f":"echo"/"type":"ok"/']}"#;
    let start = format!("x-squall: {{client: {client}}}\nx-sh: &sh {{image: ./sh.tar}}\nservices:");
    images.folder.write("compose.yaml", start + services);
}

const ECHO: &str = "test -t compose.yaml -w echo --time-limit 1s";

const JOBS: &str = "
  migrate: {<<: *sh, command: ['echo migrated > /shared/schema; echo done'], volumes: [shared:/shared]}
  app:
    <<: *sh
    command: ['cat /shared/schema; exec sleep 600']
    volumes: [shared:/shared]
    depends_on: {migrate: {condition: service_completed_successfully}}
  seed: {<<: *sh, command: [echo seeded]}
volumes: {shared: {}}";

#[test]
fn a_job_runs_before_its_dependents_and_may_exit_with_0() {
    let images = scripts(JOBS);
    images.squall(ECHO).code(0);
    let run = images.folder.latest();
    assert_eq!(run.text("nodes/migrate/migrate.log"), "done\n");
    assert_eq!(run.text("nodes/app/app.log"), "migrated\n");
    assert_eq!(run.text("nodes/seed/seed.log"), "seeded\n");
    assert_eq!(run.config()["nodes"], toml::Value::from(vec!["app", "seed"]));
}

/// The service fails at its first start, and 2 s after each later one.
const RESTARTED: &str = "
  app:
    <<: *sh
    restart: always
    command: ['[ -e /tried ] || { echo > /tried; exit 3; }; echo > /up; sleep 2; exit 5']
    healthcheck: {test: test -e /up, interval: 100ms, retries: 1000}";

#[test]
fn a_service_is_restarted_while_the_stack_comes_up_but_a_later_exit_is_a_finding() {
    let images = scripts(RESTARTED);
    // In virtual time, the workload begins before the exit however busy the machine is.
    let said =
        images.squall("test -t compose.yaml -w echo --time-limit 3s --rate 20 --deterministic").code(1);
    assert!(said.line("INVALID").contains("app exited with code 5"), "{said:#?}");

    rewrite(&images, &RESTARTED.replace("always", "'no'"));
    assert!(images.squall(ECHO).code(4).stderr.contains("app exited with code 3"));
}

const WRITERS: &str = "
  first: {<<: *sh, command: ['echo changed > /d/kept; echo > /d/new; rm /d/doomed'], volumes: [./data:/d]}
  second:
    <<: *sh
    command: ['echo /d/*; cat /d/kept; echo changed > /single; echo > /absent/new; exec sleep 600']
    healthcheck: {test: test -e /absent/new}
    volumes: [./data:/d, ./single:/single, ./absent:/absent]
    depends_on: {first: {condition: service_completed_successfully}}";

#[test]
fn services_share_a_mounted_folder_and_the_original_is_unchanged() {
    let images = scripts(WRITERS);
    images.shell("mkdir data; echo original | tee data/kept data/doomed single");
    images.squall(ECHO).code(0);
    assert_eq!(images.folder.latest().text("nodes/second/second.log"), "/d/kept /d/new\nchanged\n");
    let left = images.shell("test ! -e absent; echo data/*; cat data/kept single");
    assert_eq!(left, "data/doomed data/kept\noriginal\noriginal\n");
}

const FIXED_ADDRESSES: &str = "
  api: {<<: *sh, networks: {inner: {ipv4_address: 172.28.5.2}}}
  db: {<<: *sh, networks: {inner: {ipv4_address: 172.28.5.3}}}
  cache: {<<: *sh, networks: {inner: {ipv4_address: 172.28.5.4}}}
networks: {inner: {ipam: {config: [{subnet: 172.28.5.0/24}]}}}";

#[test]
fn a_partition_separates_services_with_fixed_addresses() {
    let images = scripts(FIXED_ADDRESSES);
    let up = Up::start(&images);
    // Nothing listens, so a refusal shows that the packets have arrived.
    let reaches = |host: &str| {
        let said = up.squall("exec api -- timeout 2 bash -c", &format!(": </dev/tcp/{host}/80"));
        said.stderr.contains("refused")
    };
    let reach = |host: &str| until(&format!("a reply from {host}"), || reaches(host).then_some(()));
    reach("172.28.5.3");
    up.squall("fault", "partition:db").code(0);
    assert!(!reaches("172.28.5.3") && !reaches("db"));
    reach("172.28.5.4");
    up.squall("fault", "heal").code(0);
    reach("172.28.5.3");
    reach("db");
}

#[test]
fn exec_runs_inside_the_service_unless_the_tools_of_the_host_are_asked_for() {
    let images = scripts("\n  db: {<<: *sh, user: '70:71', working_dir: /work, environment: {MODE: fast}}");
    let up = Up::start(&images);
    let report = "echo $MODE $(id -u):$(id -g) $PWD; command -v sed || echo no sed";
    assert_eq!(up.squall("exec db -- sh -c", report).code(0).stdout, "fast 70:71 /work\nno sed\n");
    assert!(up.squall("exec db --host-tools -- sh -c", report).code(0).stdout.ends_with("/sed\n"));
}

#[test]
fn the_error_of_a_failed_start_shows_the_lines_with_the_cause() {
    let lines = "echo starting; echo FATAL: no license key; for n in 1 2 3; do echo closing pool $$n; done";
    let service = format!("\n  db: {{<<: *sh, command: ['{lines}; exit 3'], healthcheck: {{test: exit 1}}}}");
    let said = scripts(&service).squall(ECHO).code(4);
    assert!(said.stderr.contains("db") && said.stderr.contains("FATAL: no license key"), "{said:#?}");
}

/// Each server has data of its own, so clients that use both get an invalid history.
const TWO_PORTS: &str = "
services:
  usual: {image: ./redis.tar, command: redis-server --protected-mode no}
  other:
    image: ./redis.tar
    command: redis-server /redis.conf
    configs: [redis.conf]
configs:
  redis.conf: {content: \"port 7000\\nprotected-mode no\"}
";

#[test]
fn clients_connect_only_to_the_services_that_listen_on_their_port() {
    let images = Images::new();
    let Some(()) = images.build_redis_or_skip() else { return };
    images.folder.write("compose.yaml", TWO_PORTS);
    for (option, used, unused) in [("", "usual", "other"), (" -o port=7000", "other", "usual")] {
        images
            .squall(&format!("test -t compose.yaml --time-limit 1s{option} --accept setup:{unused}"))
            .code(0);
        let spans = images.squall("export latest --to perfetto").code(0).stdout;
        assert!(spans.contains(&format!(" on {used}")) && !spans.contains(&format!(" on {unused}")));
    }
}

#[test]
fn a_client_program_resolves_the_names_of_services() {
    if !has(&["getent"]) {
        return;
    }
    let images = scripts("\n  app: {<<: *sh, networks: {default: {aliases: [backend]}}}");
    let file = fs::read_to_string(images.folder.path().join("compose.yaml")).unwrap();
    let first = r#"[sh, -ec, 'getent hosts backend > resolved; exec "$$@"', sh, sed,"#;
    images.folder.write("compose.yaml", file.replace("[sed,", first));
    images.squall(ECHO).code(0);
    let resolved = fs::read_to_string(images.folder.path().join("resolved")).unwrap();
    assert_eq!(Vec::from_iter(resolved.split_whitespace()), ["10.92.0.1", "backend"]);
}

/// Proxies such as nginx give their folders to a user, and then become that user.
#[test]
fn without_root_a_service_can_still_drop_its_privileges() {
    let script = "chown 101:101 /data; setpriv --reuid 101 --regid 101 --clear-groups sh -c \"echo dropped\"";
    let images =
        scripts(&format!("\n  app: {{<<: *sh, volumes: [/data], command: ['{script}; exec sleep 600']}}"));
    images.squall_unprivileged(ECHO).code(0);
    assert_eq!(images.folder.latest().text("nodes/app/app.log"), "dropped\n");
}

const OPTIONAL: &str = "
  app: {<<: *sh, depends_on: {cache: {condition: service_healthy, required: false}}}
  cache: {<<: *sh, healthcheck: {test: exit 1, interval: 100ms, retries: 1}}";

#[test]
fn an_optional_service_that_stays_unhealthy_lets_the_stack_start_and_is_a_doubt() {
    let images = scripts(OPTIONAL);
    let file = fs::read_to_string(images.folder.path().join("compose.yaml")).unwrap();
    images
        .folder
        .write("compose.yaml", file.replace("{client:", "{clients: app, ready: {within: 3s}, client:"));
    let said = images.squall(&format!("{ECHO} --rate 50 --deterministic")).code(2);
    assert!(said.stdout.contains("cache did not become healthy"), "{said:#?}");
}
