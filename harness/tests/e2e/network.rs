//! Network faults through the switch, which needs no external programs, and with `--network kernel`.

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, chown};

use super::squall::{Folder, NOBODY, RunDir, SQUALL, ended};

/// The nodes send heartbeats all the time, so each fault has packets to act on.
const RUN: &str = "test --nodes 3 --time-limit 4s --interval 500ms --rate 100 --seed 1 \
    -n partition:reset@n1,packets:delay=5ms@all,regions:a-b=10ms";

const KINDS: [&str; 3] = ["partition", "packets", "regions"];

/// Asserts that each kind of fault was confirmed, and returns the journal.
fn all_confirmed(run: &RunDir) -> String {
    assert!(run.confirms(&KINDS), "{:#?}", run.faults());
    let journal = run.text("faults.jsonl");
    assert!(journal.contains("4 directions cut") && journal.contains("packets from 2 senders"), "{journal}");
    journal
}

/// Runs squall in new namespaces in which the system's program folders are hidden.
#[test]
fn faults_need_no_program_and_no_root() {
    if !squall_testkit::has(&["unshare", "mount", "setpriv"]) {
        return;
    }
    // `mount` and `setpriv` are copied out before they are hidden.
    const HIDE: &str = r#"cp "$(command -v setpriv)" "$(command -v mount)" .
        for folder in /usr/local/sbin /usr/local/bin /sbin /bin /usr/sbin /usr/bin; do
            [ -L $folder ] || [ ! -d $folder ] || ./mount -t tmpfs none $folder || exit 99
        done
        exec "$@""#;
    const AS_NOBODY: &str = "./setpriv --reuid 65534 --regid 65534 --clear-groups --inh-caps=-all ./squall";
    let is_root = nix::unistd::geteuid().is_root();
    for as_nobody in [false].into_iter().chain(is_root.then_some(true)) {
        let folder = Folder::new();
        if as_nobody {
            fs::set_permissions(folder.own_squall(), fs::Permissions::from_mode(0o755)).unwrap();
            chown(folder.path(), Some(NOBODY), Some(NOBODY)).unwrap();
        }
        let run = |args: &str| {
            let mut command = folder.command("unshare");
            command.args((!is_root).then_some("--map-root-user")).args(["--mount", "sh", "-c", HIDE, "sh"]);
            match as_nobody {
                true => command.args(AS_NOBODY.split(' ')),
                false => command.arg(SQUALL),
            };
            ended(command.args(args.split_whitespace()).env("PATH", "/usr/bin:/usr/sbin"))
        };
        let said = folder.repeated(RUN, |_| folder.latest().confirms(&KINDS), run);
        assert!(matches!(said.code, 0 | 2), "{said:#?}");
        let journal = all_confirmed(&folder.run());
        assert!(journal.contains(r#""by":"switch""#) && journal.contains("held by switch"), "{journal}");

        // Each fault is tried on a scratch process before the run begins.
        let mut args = vec!["demo", "test --nodes 1 --time-limit 500ms -n slow,cpu,memory"];
        args.extend(cfg!(target_arch = "x86_64").then_some("test --nodes 1 --time-limit 500ms -n clock"));
        for said in args.into_iter().map(run) {
            assert!(matches!(said.code, 0 | 2), "{said:#?}");
        }
        let doctor = run("doctor");
        assert!(!doctor.stdout.contains("cannot be watched"), "{doctor:#?}");
    }
}

#[test]
fn the_kernel_makes_the_same_faults_when_it_is_asked_to() {
    if !squall_testkit::has(&["nft", "iptables", "ss"]) {
        return;
    }
    let folder = Folder::new();
    let said = folder.squall_with_faults(&format!("{RUN} --network kernel"), &KINDS);
    assert!(matches!(said.code, 0 | 2), "{said:#?}");
    let journal = all_confirmed(&folder.run());
    assert!(!journal.contains("switch") && journal.contains("cut on 3 nodes"), "{journal}");
    assert!(folder.run().text("run.toml").contains("--network"), "`again` and `rerun` keep the flag");
}

#[test]
fn the_switch_is_only_for_local_nodes() {
    let folder = Folder::new();
    for (flags, why) in [
        ("--network switch --env ssh --nodes 127.0.0.1:9", "is for local nodes"),
        ("--network switch -t redis --running 127.0.0.1:9", "is for local nodes"),
        ("--network nft", "must be switch or kernel"),
    ] {
        let said = folder.squall(&format!("test --dry-run {flags}")).code(254);
        assert!(said.stderr.contains(why), "{said:#?}");
    }
}

/// n2 keeps one idle connection to n1, and never connects again. A node is ready once it has that connection.
const IDLE: &str = r#"
nodes = 2
ready.run = ["test", "-e", "{folder}/{node}.connected"]
client = { op-sets = ["echo"], argv = ["sed", "-u", 's/"f":"echo"/"type":"ok"/'] }
[[process]]
name = "idle"
argv = ["python3", "-c", """
import socket, time
kept = socket.create_server(("", 7000)).accept() if "{node}" == "n1" else None
while not kept:
    try:
        kept = socket.create_connection(("{first.ip}", 7000))
    except OSError:
        time.sleep(0.05)
open("{folder}/{node}.connected", "w").close()
time.sleep(3600)
"""]
"#;

/// Regression: a partition that had reset a connection was not confirmed unless it also dropped a packet.
#[test]
fn a_reset_connection_confirms_a_partition_that_drops_no_packet() {
    if !squall_testkit::has(&["python3"]) {
        return;
    }
    let folder = Folder::new();
    folder.write("idle.toml", IDLE);
    let step = |at| format!("[[step]]\nat = '{at}'\nfor = '20ms'\nfault = 'partition:reset@n1'\n");
    folder.write("resets.toml", step("200ms") + &step("1s"));
    let run = |args: &str| {
        ["n1", "n2"]
            .iter()
            .for_each(|node| drop(fs::remove_file(folder.path().join(format!("{node}.connected")))));
        folder.squall_once(args)
    };
    let faults = || squall_checkers::history::faults(&folder.latest().faults(), 0);
    let args = "test -t idle.toml -w echo --schedule resets.toml --time-limit 2s --accept fault";
    folder.repeated(args, |_| faults().len() == 2, run);
    // The second partition finds no connection.
    assert_eq!(
        Vec::from_iter(faults().iter().map(|fault| fault.confirmed)),
        [true, false],
        "{:#?}",
        faults()
    );
}
