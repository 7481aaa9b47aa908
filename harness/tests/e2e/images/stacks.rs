//! Stacks that `docker compose up` has started, tested in place.

use std::fs;
use std::process::Child;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use squall_checkers::history::{Fault, faults};
use squall_checkers::{Phase, Process, Type};
use squall_testkit::{has, has_root, runs_long_tests, skip};

use super::builder::{Images, has_docker};
use super::{etcd_or_skip, postgres_or_skip};
use crate::squall::{RunDir, Said, ended, said, until};

/// A compose project that is taken down when the test ends.
struct Stack {
    images: Images,
    /// The name of the project, and also of its image.
    project: String,
    compose: &'static str,
}

impl Stack {
    /// Starts `first` before the other services, so that it has the lowest address.
    fn up_or_skip(images: Option<Images>, image: &str, first: &str) -> Option<Stack> {
        let images = images.filter(|_| has_root() && has_docker() && has(&["nft", "iptables", "nsenter"]))?;
        let works = |compose: &&str| {
            ended(images.folder.command("sh").args(["-c", &format!("{compose} version")])).code == 0
        };
        let Some(compose) = ["docker compose", "docker-compose"].into_iter().find(works) else {
            skip("not installed: docker-compose");
            return None;
        };
        let project = format!(
            "squall-test-{}",
            images.folder.path().to_string_lossy().rsplit(".tmp").next()?.to_lowercase()
        );
        images.folder.write(
            ".env",
            format!("COMPOSE_PROJECT_NAME={project}\nIMAGE={project}\nETCD_IMAGE={project}\n"),
        );
        images.shell(&format!("docker tag \"$(docker load -q -i {image}.tar | sed 's/.*: //')\" {project}"));
        let file = fs::read_to_string(images.folder.path().join("compose.yaml")).unwrap();
        let file = file.replace("&etcd", "&etcd\n  restart: always\n  ports: ['127.0.0.1::2379']");
        // Set `dns`, because the engine would otherwise ask external servers for the name of a service that is down.
        let with_dns = |line: &str| match line.strip_suffix("restart: always") {
            Some(indent) => format!("{line}\n{indent}dns: 127.0.0.1\n"),
            None => format!("{line}\n"),
        };
        images.folder.write("compose.yaml", String::from_iter(file.lines().map(with_dns)));
        let stack = Stack { images, project, compose };
        stack.images.shell(&format!("{compose} up -d {first}; {compose} up -d"));
        Some(stack)
    }

    /// One line for each container, ordered by name.
    fn inspect(&self, format: &str) -> Vec<String> {
        let filter = format!("label=com.docker.compose.project={}", self.project);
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

impl Drop for Stack {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let logs = format!("{} logs --no-color --tail 20", self.compose);
            eprintln!("{}", ended(self.images.folder.command("sh").args(["-c", &logs])).stdout);
        }
        let script = format!("{} down --volumes --timeout 0; docker rmi {}", self.compose, self.project);
        ended(self.images.folder.command("sh").args(["-c", &script]));
    }
}

#[test]
fn clients_and_faults_follow_containers_that_swap_their_addresses() {
    if !runs_long_tests() {
        return;
    }
    let Some(stack) = Stack::up_or_skip(etcd_or_skip(), "etcd", "a") else { return };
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
    let Some(stack) = Stack::up_or_skip(etcd_or_skip(), "etcd", "a") else { return };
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
    let said = stack.end_after(squall, 1, Phase::Injected, Signal::SIGINT).0;
    assert!(said.stdout.contains("(n1) ended by itself and was restarted, 1 time"), "{said:#?}");
}

#[test]
fn a_stack_found_by_its_project_name_is_restored_when_squall_is_killed() {
    if !runs_long_tests() {
        return;
    }
    let Some(stack) = Stack::up_or_skip(etcd_or_skip(), "etcd", "a") else { return };
    until("etcd", || {
        (stack
            .images
            .squall(&format!("test --running {} -t etcd --dry-run", stack.project))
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
    let squall = stack.test(&format!("--running {} -t etcd", stack.project), &steps);
    stack.end_after(squall, steps.len(), Phase::Injected, Signal::SIGKILL).0.code(137);
    stack.assert_restored();
    // Two containers swap their addresses before the keys are removed.
    stack.images.shell(&format!("c='{}'; $c stop -t 0 a c; $c start c; $c start a", stack.compose));
    until("the removal of the keys", || (stack.images.squall("heal").code == 0).then_some(()));
    let hunt = format!(
        "hunt --running compose.yaml --driver etcd --for 1s --ssh-dir {}",
        stack.images.scratch().display()
    );
    assert_ne!(stack.images.squall(&hunt).code, 254);
    let said = stack.images.squall(&format!("test --running {}x -t etcd", stack.project)).code(254);
    assert!(said.stderr.contains("no container of the compose project"), "{said:#?}");
}

#[test]
fn a_primary_and_its_replica_are_tested_in_place() {
    if !runs_long_tests() {
        return;
    }
    let Some(stack) = Stack::up_or_skip(postgres_or_skip(), "pg", "primary") else { return };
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
