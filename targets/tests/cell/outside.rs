//! The tests. Each runs a scenario in a cell (the namespaces of a local cluster) and checks the result from outside.

use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::PathBuf;
use std::process::{Child, Command, ExitCode, Output, Stdio};
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::{Pid, geteuid};
use squall_targets::cluster::local::Probe;

/// The id of the user "nobody" on Linux.
const NOBODY: u32 = 65_534;
const TOKEN: &str = "SQUALL_TEST_TOKEN";

type Test = fn(&Stage) -> Result<()>;
const TESTS: [(&str, Test); 17] = [
    ("probe_finds_what_the_cell_needs", probe_finds_what_the_cell_needs),
    ("five_nodes_meet_by_name", |stage| play(stage, "tour")),
    ("processes_are_seen_and_killed_with_a_receipt", |stage| play(stage, "processes")),
    ("faults_are_dispatched_and_healed", |stage| play(stage, "faults")),
    ("a_signal_before_the_program_runs_hangs_no_agent", |stage| play(stage, "signals-at-start")),
    ("a_node_is_brought_up_when_nothing_holds_it_down", |stage| play(stage, "holds")),
    ("a_dead_agent_is_an_error_that_names_its_node", |stage| play(stage, "agent-death")),
    ("a_hundred_nodes_are_in_order_and_need_no_arp", |stage| play(stage, "hundred")),
    ("clusters_follow_each_other_in_one_cell", |stage| play(stage, "twice")),
    ("refkv_serves_and_survives_its_leader", |stage| play(stage, "refkv")),
    ("the_exit_code_comes_through", the_exit_code_comes_through),
    ("a_signal_reaches_the_controller_and_ends_everything", a_signal_ends_everything),
    ("a_ctrl_c_comes_once", a_ctrl_c_comes_once),
    ("a_signal_ignored_at_the_start_stays_ignored", a_signal_ignored_at_the_start_stays_ignored),
    ("nothing_survives_a_sigkill_at_any_moment", nothing_survives_a_sigkill_at_any_moment),
    ("a_masked_proc_is_exit_code_3_with_a_remedy", a_masked_proc_is_exit_code_3),
    ("forbidden_namespaces_are_exit_code_3_with_a_remedy", forbidden_namespaces_are_exit_code_3),
];

/// Runs each test as root and without root.
pub(crate) fn run_all() -> ExitCode {
    let ways = |(name, test)| {
        [("root", true), ("rootless", false)].map(|(user, root)| (format!("{user}::{name}"), (test, root)))
    };
    squall_testkit::harness::main(TESTS.into_iter().flat_map(ways), |(test, root): (Test, bool)| {
        if root && !squall_testkit::has_root() {
            return Ok(());
        }
        Stage::build(root).and_then(|stage| test(&stage)).map_err(|error| format!("{error:#}"))
    })
}

/// The fixture of one test: a directory, a user, and an environment token that identifies the test's processes.
struct Stage {
    root: bool,
    directory: tempfile::TempDir,
    program: PathBuf,
    before: Host,
}

/// A snapshot of the host's network interfaces and mounts, for detecting any that a cell leaves behind.
struct Host {
    interfaces: BTreeSet<String>,
    mounts: BTreeSet<String>,
}

impl Host {
    fn look() -> Result<Host> {
        let names = fs::read_dir("/sys/class/net")?
            .flatten()
            .map(|entry| entry.file_name().to_string_lossy().into_owned());
        let mounts = fs::read_to_string("/proc/self/mountinfo")?;
        // Ignore the interfaces and mounts of containers, which other tests may be running concurrently.
        let names = names.filter(|name| !name.starts_with("veth") && !name.starts_with("br-"));
        let mounts =
            mounts.lines().filter(|line| !line.contains("/docker/") && !line.contains("/containers/"));
        Ok(Host { interfaces: names.collect(), mounts: mounts.map(str::to_owned).collect() })
    }

    /// The interfaces and mounts that have appeared since this snapshot was taken.
    fn added(&self) -> Result<Vec<String>> {
        let now = Host::look()?;
        Ok(now
            .interfaces
            .difference(&self.interfaces)
            .chain(now.mounts.difference(&self.mounts))
            .cloned()
            .collect())
    }
}

impl Stage {
    fn build(root: bool) -> Result<Stage> {
        let directory = tempfile::Builder::new().prefix("cell-test-").tempdir()?;
        let own = std::env::current_exe()?;
        let program = directory.path().join("squall-cell-test");
        // Link or copy the test binary, because an unprivileged user may not have access to its original path.
        if fs::hard_link(&own, &program).is_err() {
            fs::copy(&own, &program)?;
        }
        fs::create_dir(directory.path().join("tmp"))?;
        fs::create_dir(directory.path().join("logs"))?;
        for path in [".", "tmp", "logs"] {
            fs::set_permissions(directory.path().join(path), fs::Permissions::from_mode(0o777))?;
        }
        Ok(Stage { root, directory, program, before: Host::look()? })
    }

    fn token(&self) -> String {
        self.directory.path().display().to_string()
    }

    fn command(&self, args: &[&str]) -> Command {
        self.prepare(Command::new(&self.program), args)
    }

    /// Sets the arguments, user, environment and pipes of a test's process.
    fn prepare(&self, mut command: Command, args: &[&str]) -> Command {
        command.args(args).env(TOKEN, self.token()).env("TMPDIR", self.path("tmp"));
        command.env("SQUALL_PASS_ENV", TOKEN);
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        if geteuid().is_root() && !self.root {
            command.uid(NOBODY).gid(NOBODY);
        }
        command
    }

    fn controller(&self, scenario: &str) -> Command {
        self.command(&["--controller", scenario, &self.path("logs")])
    }

    /// A command that runs the controller under a wrapper such as `nohup`.
    fn controller_under(&self, wrapper: &[&str], scenario: &str) -> Command {
        let mut command = Command::new(wrapper[0]);
        command.args(&wrapper[1..]).arg(&self.program);
        self.prepare(command, &["--controller", scenario, &self.path("logs")])
    }

    fn path(&self, name: &str) -> String {
        self.directory.path().join(name).display().to_string()
    }

    /// The live processes of this test, identified by the token in their environment.
    fn processes(&self) -> Result<Vec<String>> {
        let token = format!("{TOKEN}={}", self.token());
        let mut found = Vec::new();
        for entry in fs::read_dir("/proc")?.flatten() {
            let Ok(environment) = fs::read(entry.path().join("environ")) else { continue };
            if environment.split(|&byte| byte == 0).any(|variable| variable == token.as_bytes()) {
                found.push(fs::read_to_string(entry.path().join("stat")).unwrap_or_default());
            }
        }
        Ok(found)
    }

    /// Waits until all processes of the test have exited, and checks that no interfaces, mounts or files are left.
    fn nothing_is_left(&self) -> Result<()> {
        // Only interfaces and mounts that persist count, because concurrent tests create and remove their own.
        let mut added = self.before.added()?;
        let (mut left, mut empty_scans) = (Vec::new(), 0);
        for _ in 0..6000 {
            let present = self.before.added()?;
            added.retain(|item| present.contains(item));
            // One scan can miss a process: its environment reads as empty while it is in `execve`.
            left = self.processes()?;
            empty_scans = if left.is_empty() { empty_scans + 1 } else { 0 };
            if empty_scans >= 2 && added.is_empty() {
                break;
            }
            sleep(Duration::from_millis(10));
        }
        ensure!(left.is_empty(), "processes are left: {left:?}");
        ensure!(added.is_empty(), "interfaces or mounts are left: {added:?}");
        ensure!(
            fs::read_dir(self.directory.path().join("tmp"))?.next().is_none(),
            "files are left in the tmp directory"
        );
        let entries = fs::read_dir(self.directory.path())?.count();
        ensure!(entries == 3, "{entries} files, not the program, logs and tmp");
        Ok(())
    }
}

fn play(stage: &Stage, scenario: &str) -> Result<()> {
    expect(&stage.controller(scenario).output()?, 0)?;
    stage.nothing_is_left()
}

fn expect(output: &Output, code: i32) -> Result<()> {
    let said = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.code() == Some(code), "{}, not {code}: {said}", output.status);
    Ok(())
}

fn probe_finds_what_the_cell_needs(stage: &Stage) -> Result<()> {
    let output = stage.command(&["--probe"]).output()?;
    expect(&output, 0)?;
    let probes: Vec<Probe> = serde_json::from_slice(&output.stdout)?;
    let missing: Vec<&Probe> = probes.iter().filter(|probe| !probe.ok).collect();
    ensure!(probes.len() == 6 && missing.is_empty(), "{missing:#?}");
    stage.nothing_is_left()
}

fn the_exit_code_comes_through(stage: &Stage) -> Result<()> {
    expect(&stage.controller("exit-7").output()?, 7)?;
    expect(&stage.controller("no-such-scenario").output()?, 1)?;
    stage.nothing_is_left()
}

/// Starts a scenario that runs until it gets a signal, and waits until it prints `up`.
fn hold(command: &mut Command) -> Result<Child> {
    let mut child = command.spawn()?;
    let mut line = String::new();
    BufReader::new(child.stdout.as_mut().context("its output")?).read_line(&mut line)?;
    if line != "up\n" {
        let output = child.wait_with_output()?;
        anyhow::bail!("{}: {}", output.status, String::from_utf8_lossy(&output.stderr));
    }
    Ok(child)
}

fn a_signal_ends_everything(stage: &Stage) -> Result<()> {
    for (signal, code) in [(Signal::SIGINT, 130), (Signal::SIGTERM, 143), (Signal::SIGHUP, 129)] {
        let child = hold(&mut stage.controller("hold"))?;
        ensure!(
            stage.processes()?.len() > 12,
            "the token does not find the processes: {:?}",
            stage.processes()?
        );
        send(&child, signal)?;
        expect(&child.wait_with_output()?, code)?;
        stage.nothing_is_left()?;
    }
    Ok(())
}

/// A terminal sends SIGINT to its whole foreground process group, but the controller must receive it only once.
fn a_ctrl_c_comes_once(stage: &Stage) -> Result<()> {
    let child = hold(stage.controller("count-interrupts").process_group(0))?;
    killpg(Pid::from_raw(child.id() as i32), Signal::SIGINT)?;
    expect(&child.wait_with_output()?, 41)?;
    stage.nothing_is_left()
}

fn a_signal_ignored_at_the_start_stays_ignored(stage: &Stage) -> Result<()> {
    let child = hold(&mut stage.controller_under(&["nohup"], "hold"))?;
    send(&child, Signal::SIGHUP)?;
    send(&child, Signal::SIGTERM)?;
    expect(&child.wait_with_output()?, 143)?;
    stage.nothing_is_left()
}

fn send(child: &Child, signal: Signal) -> Result<()> {
    Ok(kill(Pid::from_raw(child.id() as i32), signal)?)
}

/// Kills the outermost process (the keeper) at different moments while the cluster starts and while it runs. Multiples
/// of the golden ratio spread the moments evenly.
fn nothing_survives_a_sigkill_at_any_moment(stage: &Stage) -> Result<()> {
    const SPREAD: Duration = Duration::from_millis(250);
    let mut came_up = 0;
    for round in 0..20 {
        let mut child = stage.controller("hold").spawn()?;
        sleep(SPREAD.mul_f64((f64::from(round) * 0.618_034).fract()));
        child.kill()?;
        let status = child.wait()?;
        ensure!(status.signal() == Some(Signal::SIGKILL as i32), "{status}");
        stage.nothing_is_left().with_context(|| format!("round {round}"))?;
        // Read the output only after that check, because a surviving process would hold the pipe open.
        came_up += u32::from(std::io::read_to_string(child.stdout.context("its output")?)? == "up\n");
    }
    let mut child = hold(&mut stage.controller("hold"))?;
    child.kill()?;
    child.wait()?;
    stage.nothing_is_left().with_context(|| format!("once up, after {came_up} others"))
}

/// Runs squall in a user namespace whose limits forbid creating further user and network namespaces.
fn forbidden_namespaces_are_exit_code_3(stage: &Stage) -> Result<()> {
    let script = "echo 0 > /proc/sys/user/max_net_namespaces && echo 0 > /proc/sys/user/max_user_namespaces \
        && exec \"$@\"";
    unavailable_after(stage, script, "sudo sysctl user.max_user_namespaces=")
}

/// Hides a part of `/proc`, as container engines do. A nested user namespace then cannot mount its own `/proc`.
fn a_masked_proc_is_exit_code_3(stage: &Stage) -> Result<()> {
    let script = "mount -t tmpfs none /proc/sys && exec unshare --user --map-root-user --mount \"$@\"";
    unavailable_after(stage, script, "systempaths=unconfined")
}

/// Checks that squall cannot create the cell in a user namespace prepared by `script`, and that it prints `remedy`.
fn unavailable_after(stage: &Stage, script: &str, remedy: &str) -> Result<()> {
    let wrapper = ["unshare", "--user", "--map-root-user", "--mount", "sh", "-c", script, "sh"];
    let output = stage.controller_under(&wrapper, "exit-7").output()?;
    expect(&output, 3)?;
    let said = String::from_utf8_lossy(&output.stderr);
    ensure!(said.contains(remedy), "{said}");
    stage.nothing_is_left()
}
