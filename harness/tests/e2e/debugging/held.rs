//! `squall up` and `--hold`, with `shell`, `exec` and `fault`, as an ordinary user.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, Command, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use squall_testkit::has;

use super::LOSES;
use crate::leftovers::{MARKER, Machine, end_marked};
use crate::squall::{Folder, Said, ended, said, until};

/// A simulated user who holds a cluster. Dropping this ends all processes that the user has started.
struct User {
    folder: Folder,
    /// The binary has its own folder, because `folder` must contain only the results at the end.
    binary: (Folder, std::path::PathBuf),
    marker: String,
}

impl User {
    fn new() -> User {
        let (folder, own) = (Folder::new(), Folder::new());
        let path = own.own_squall();
        drop(own.unprivileged(&path));
        User { marker: folder.path().display().to_string(), folder, binary: (own, path) }
    }

    fn command(&self, args: &str) -> Command {
        let mut command = self.folder.unprivileged(&self.binary.1);
        command.args(args.split_whitespace()).env(MARKER, &self.marker).env("SHELL", "/bin/sh");
        command
    }

    fn squall(&self, args: &str) -> Said {
        ended(&mut self.command(args))
    }

    fn on(&self, node: &str, script: &str) -> Said {
        ended(self.command(&format!("exec {node} -- sh -c")).arg(script))
    }

    /// Starts a command, and waits until its cluster is held.
    fn holds(&self, args: &str) -> Child {
        let mut child = self.command(args).spawn().unwrap();
        let is_held = until("a held cluster", || match child.try_wait().unwrap() {
            Some(_) => Some(false),
            None => (self.squall("fault").code == 0).then_some(true),
        });
        if !is_held {
            panic!("{args} has ended: {:#?}", said(child));
        }
        child
    }
}

impl Drop for User {
    fn drop(&mut self) {
        end_marked(&self.marker);
    }
}

fn signal(child: &Child, signal: Signal) {
    kill(Pid::from_raw(child.id() as i32), signal).unwrap();
}

/// Prints the pid of the reference KV on a node, if it runs.
const PID: &str = "grep -slzx 'ref[k]v' /proc/[0-9]*/cmdline | cut -d/ -f3 | head -1";

#[test]
fn a_cluster_without_a_workload_takes_commands_and_faults_until_ctrl_c() {
    let (user, machine) = (User::new(), Machine::now());
    assert!(user.squall("shell n1").code(4).stderr.contains("start one with squall up"));
    let up = user.holds("up --nodes 3");
    assert_eq!(
        user.on("n2", "cat /proc/sys/kernel/hostname; pwd; ls wal; exit 7").code(7).stdout,
        "n2\n/run/data\nwal\n"
    );
    user.squall("exec n1 -- ./no-such-program").code(127);
    assert!(user.squall("shell n4").code(254).stderr.contains("there is no node `n4`"));
    assert!(user.squall("fault partiton").code(254).stderr.contains("did you mean `partition`?"));
    assert!(
        user.squall("fault power:n1").code(254).stderr.contains("start the cluster again with -n power:n1")
    );

    if has(&["bash", "timeout"]) {
        let reaches = || user.on("n1", "timeout 2 bash -c ': </dev/tcp/n2/7080'").code == 0;
        until("a connection", || reaches().then_some(()));
        assert!(
            user.squall("fault partition:n1")
                .code(0)
                .stdout
                .starts_with("injected partition {n1} | {n2,n3} (")
        );
        assert_eq!(user.squall("fault").stdout, "partition {n1} | {n2,n3}\n");
        assert!(!reaches());
        assert!(user.squall("fault heal").code(0).stdout.contains("packets dropped"));
        until("a connection after healing", || reaches().then_some(()));
    }

    // A shell is not one of the target's processes, so a kill leaves it alone.
    let mut shell = user.command("shell n3").stdin(Stdio::piped()).spawn().unwrap();
    let (mut input, mut line) = (shell.stdin.take().unwrap(), String::new());
    writeln!(input, "echo $SQUALL_NODE").unwrap();
    BufReader::new(shell.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
    assert_eq!(line, "n3\n");
    user.squall("fault kill:n3").code(0);
    assert_eq!(user.on("n3", PID).stdout, "");
    writeln!(input, "exit 5").unwrap();
    said(shell).code(5);

    if has(&["gdb"]) {
        let attached =
            user.on("n1", &format!("gdb -nx -batch -iex 'set debuginfod enabled off' -p $({PID}) -ex bt"));
        assert!(attached.stdout.contains("#0 "), "{attached:#?}");
    }
    signal(&up, Signal::SIGINT);
    let said = said(up).code(0);
    assert_eq!(said.line("n1"), "10.92.0.1");
    let lines = user.squall(&format!("logs {} --node n3", said.line("folder"))).code(0).stdout;
    assert!(lines.contains("design raft") && lines.contains(" fault injected kill n3 "), "{lines}");
    machine.is_clean_after(&user.folder, &user.marker);
}

/// Regression: when the cluster ended, the terminal that had started `squall exec` was left with echo turned off.
#[test]
fn the_terminal_is_restored_after_a_command_that_was_killed() {
    if !has(&["script", "stty"]) {
        return;
    }
    let user = User::new();
    let up = user.holds("up --nodes 1");
    let line = format!("{} exec n1 -- sh -c 'stty -echo; kill -9 $$'; stty -a", user.binary.1.display());
    let mut script = user.folder.unprivileged("script");
    let settings = ended(script.args(["-qc", &line, "/dev/null"]).env("SHELL", "/bin/sh")).stdout;
    assert!(settings.contains(" echo ") && !settings.contains("has ended"), "{settings}");
    signal(&up, Signal::SIGTERM);
    said(up).code(0);
}

/// The partition is never healed by the schedule, so it is in force whenever the violation is noticed.
fn hold_a_violation(user: &User) -> Child {
    let cut = "step = [{ at = '500ms', for = '1h', fault = 'partition:primaries' }]";
    user.binary.0.write("cut.toml", cut);
    let schedule = format!("--schedule {}", user.binary.0.path().join("cut.toml").display());
    user.holds(&format!("{} --hold", LOSES.replace("-n recipe", &schedule)))
}

#[test]
fn a_violation_is_held_with_its_faults_in_force_and_examined_after_ctrl_c() {
    let user = User::new();
    let held = hold_a_violation(&user);
    let run = user.folder.run();
    assert!(run.holds("report.html", " is lost"), "the report is there during the hold");
    assert!(user.squall("fault").stdout.starts_with("partition {n"));
    assert_eq!(run.open_faults().len(), 1);
    assert!(user.squall("heal").stderr.contains("still running, left alone"));
    user.on("n1", "true").code(0);
    signal(&held, Signal::SIGINT);
    let said = said(held).code(1);
    assert!(said.stderr.contains("commands of the user during the hold may have caused this"), "{said:#?}");
    assert!(said.stdout.starts_with("INVALID  set: ") && !said.line("again").contains("--hold"), "{said:#?}");
    assert!(said.stderr.contains("after healing, lost for good"), "{said:#?}");
    assert!(
        run.open_faults().is_empty()
            && run.path("nodes/n1/data/wal").exists()
            && !run.path("control.sock").exists()
    );
}

#[test]
fn nothing_is_left_when_squall_is_killed_while_a_shell_is_open() {
    let (user, machine) = (User::new(), Machine::now());
    let held = hold_a_violation(&user);
    let mut shell = user.command("shell n1").stdin(Stdio::piped()).spawn().unwrap();
    let mut input = shell.stdin.take().unwrap();
    writeln!(input, "sleep 1000 & echo open; wait").unwrap();
    BufReader::new(shell.stdout.as_mut().unwrap()).read_line(&mut String::new()).unwrap();
    signal(&held, Signal::SIGKILL);
    said(held).code(137);
    assert!(said(shell).code(137).stderr.contains("the cluster has ended"));
    machine.is_clean_after(&user.folder, &user.marker);
    user.squall("fault").code(4);
    assert!(fs::symlink_metadata(user.folder.run().path("control.sock")).is_err());
}

#[test]
fn heal_removes_secrets_from_the_logs_of_a_killed_cluster() {
    let user = User::new();
    let argv = r#"["sh", "-c", "echo {password}; exec sleep 600"]"#;
    user.folder.write("db.toml", format!("options.password = ''\n[[process]]\nname = 'db'\nargv = {argv}"));
    let mut up = user.holds("up -t db.toml --nodes 1 -o password=hunter2222");
    up.kill().unwrap();
    up.wait().unwrap();
    let cluster = fs::read_dir(user.folder.results().join("up")).unwrap().next().unwrap().unwrap().path();
    until("the end of the cluster", || fs::File::open(&cluster).unwrap().try_lock().ok());
    let log = cluster.join("nodes/n1/db.log");
    fs::write(&log, "hunter2222\n").unwrap();
    ended(user.command("heal").env("SQUALL_SECRET_PASSWORD", "hunter2222")).code(0);
    assert!(!fs::read_to_string(log).unwrap().contains("hunter"));
}
