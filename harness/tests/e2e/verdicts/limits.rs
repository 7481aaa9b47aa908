//! No data is lost, no secret leaks, and exceeding a limit gives an error instead of an abort.

use std::fs;

use squall_testkit::has;

use super::{RUN, misbehaving, until_misbehaved};
use crate::squall::{Folder, SQUALL, Said, ended, said, until};

#[test]
fn a_log_that_grows_too_large_keeps_its_head_and_tail() {
    if has(&["python3"]) {
        let folder = misbehaving("");
        let is_warned = |said: &Said| said.stdout.contains("only the start and end were kept for n1/db.log");
        assert!(is_warned(&until_misbehaved(&folder, &format!("{RUN} -o mode=flood"))));
        let log = folder.run().text("nodes/n1/db.log");
        assert!(
            log.starts_with("20 writes are stored\nfirst words")
                && log.contains("lines are missing here")
                && log.len() < 70 << 20
        );
    }
}

#[test]
fn a_secret_option_is_stored_nowhere_and_a_rerun_asks_for_it() {
    if !has(&["python3"]) {
        return;
    }
    let folder = misbehaving("");
    let said =
        until_misbehaved(&folder, &format!("{RUN} -o mode=exit -o password=hunter2 -o fencing-token=off"))
            .code(1);
    assert!(said.line("again").contains("fencing-token=off"), "a listed value is no secret: {said:#?}");
    assert!(!format!("{said:?}").contains("hunter2"), "{said:#?}");
    ended(folder.command("grep").args(["-r", "hunter2", "results"])).code(1);
    let again = said.line("again").strip_prefix("squall ").unwrap();
    assert!(folder.squall(again).code(254).stderr.contains("set the variable SQUALL_SECRET_PASSWORD"));
    folder.squall("rerun latest").code(254);
    let mut dry_run = folder.command(SQUALL);
    ended(dry_run.args(again.split(' ')).arg("--dry-run").env("SQUALL_SECRET_PASSWORD", "hunter2")).code(0);
    let said = folder.squall("test -t redis --running me:hunter2@127.0.0.1:1").code(254);
    assert!(said.stderr.contains("password-env") && !said.stderr.contains("hunter2"), "{said:#?}");
}

/// Regression: the password file was copied into the run, and its password stayed in the logs.
#[test]
fn the_password_of_a_login_is_stored_nowhere_in_any_encoding() {
    let folder = Folder::new();
    let target = r#"nodes = 1
        process = [{ name = "db", argv = ["sh", "{folder}/db.sh", "{folder}/pgpass"] }]
        ready = { tcp = 7000, within = "10m" }
        client = { driver = "redis", login = { user = "app", password-file = "pgpass" } }"#;
    folder.write("db.toml", target);
    folder.write("pgpass", "open sesame!\n");
    folder.write("db.sh", r#"cat "$1"; sed 's/ /%20/' "$1"; base64 "$1"; echo end; exec sleep 600"#);
    let mut squall = folder.command(SQUALL).args("test -q -t db.toml".split(' ')).spawn().unwrap();
    let run = folder.run_with("nodes/n1/db.log", "************\n**************\n****************Cg==\nend");
    squall.kill().unwrap();
    squall.wait().unwrap();
    assert!(run.path("inputs/db.sh").exists());
    ended(folder.command("grep").args(["-r", "sesame", "results"])).code(1);
    fs::write(run.path("nodes/n1/db.log"), "bye, open+sesame%21\n").unwrap();
    until("heal to hide it", || {
        folder.squall_once("heal").code(0);
        run.holds("nodes/n1/db.log", "bye, **************\n").then_some(())
    });
}

#[test]
fn the_logs_of_a_killed_run_keep_no_secret() {
    let folder = Folder::new();
    let target = r#"nodes = 1
        options = { password = "" }
        process = [{ name = "db", argv = ["sh", "-c", "echo password {password}; exec sleep 600"] }]
        ready = { tcp = 7000, within = "10m" }
        client = { op-sets = ["register"], argv = ["cat"] }"#;
    folder.write("db.toml", target);
    let mut squall =
        folder.command(SQUALL).args("test -q -t db.toml -o password=hunter2".split(' ')).spawn().unwrap();
    let run = folder.run_with("nodes/n1/db.log", "password *******\n");
    squall.kill().unwrap();
    squall.wait().unwrap();
    // Simulate a line with a secret that a node logged just before squall was killed.
    fs::write(run.path("nodes/n1/db.log"), "bye, hunter2\n").unwrap();
    until("heal to hide it", || {
        ended(folder.command(SQUALL).arg("heal").env("SQUALL_SECRET_PASSWORD", "hunter2")).code(0);
        run.holds("nodes/n1/db.log", "bye, *******\n").then_some(())
    });
}

#[test]
fn a_client_gets_the_placeholders_of_its_node_and_may_not_print_an_endless_line() {
    let folder = Folder::new();
    let target = |client: &str| {
        let process = "process = [{ name = 'idle', argv = ['sleep', '1000'] }]";
        folder.write("db.toml", format!("{process}\nclient = {{ op-sets = ['set'], argv = {client} }}"));
        folder.squall("test -q -t db.toml --nodes 2 -c 1 --time-limit 1s").code(4).stderr
    };
    let said = target("['sh', '-c', 'echo $0 $1 $2 $3 >&2', '{node}', '{cluster}', '{each.id}']");
    assert!(said.contains(": n1 10.92.0.1,10.92.0.2 1 2"), "{said}");
    let said = target("['cat', '/dev/zero']");
    assert!(said.contains("a line is longer than 64 MiB"), "{said}");
}

#[test]
fn a_run_whose_history_was_truncated_keeps_its_verdict() {
    let folder = Folder::new();
    folder.squall("test -q --nodes 1 --rate 100 --time-limit 3s").code(0);
    let (run, verdict) = (folder.run(), folder.run().text("verdict.json"));
    let history = fs::read(run.path("history.jsonl.zst")).unwrap();
    fs::write(run.path("history.jsonl.zst"), &history[..history.len() / 2]).unwrap();
    assert!(folder.squall("check latest").code(2).stdout.contains("the run is damaged"));
    assert_eq!(run.text("verdict.json"), verdict);

    let label = |n| {
        folder.command(SQUALL).args(["runs", "label", "latest", &format!("tag{n}\u{1b}")]).spawn().unwrap()
    };
    Vec::from_iter((0..12).map(label)).into_iter().for_each(|child| drop(said(child).code(0)));
    assert_eq!(
        folder.squall("runs list").stdout.matches("\\u001b]").count(),
        12,
        "no label is lost or obeyed"
    );
}

#[test]
fn a_history_that_is_empty_or_larger_than_the_memory_cap_is_unknown() {
    let event =
        |kind| format!(r#"{{"process":0,"type":"{kind}","f":"write","value":"{}"}}"#, "x".repeat(999));
    let endless = format!("yes '{}\n{}' | \"$0\" check - --memory-cap 1MiB", event("invoke"), event("ok"));
    let said = ended(Folder::new().command("sh").args(["-c", &endless, SQUALL])).code(2);
    assert!(said.stdout.contains("the history was still being read"), "{said:#?}");

    let folder = Folder::new();
    folder.squall("test -q --nodes 1 --time-limit 1s").code(0);
    let (run, verdict) = (folder.run(), folder.run().verdict());
    fs::write(run.path("history.jsonl.zst"), "").unwrap();
    let said = folder.squall("check latest").code(2);
    assert!(said.stdout.contains(" the history holds no operation of a client\n"), "{said:#?}");
    fs::write(
        run.path("history.jsonl.zst"),
        format!("{}\n{}\n", event("invoke"), event("ok")).repeat(100_000),
    )
    .unwrap();
    let said = folder.squall("check latest --memory-cap 1MiB").code(2);
    assert!(said.stdout.contains("the history was still being read"), "{said:#?}");
    assert_eq!(run.verdict(), verdict);
}

#[test]
fn a_suite_of_too_many_tests_is_refused() {
    let folder = Folder::new();
    let options = (0..30).map(|n| format!("o{n} = ['a', 'b']\n"));
    folder.write("huge.toml", format!("target = 'refkv'\n[options]\n{}", String::from_iter(options)));
    assert!(folder.squall("suite huge.toml").code(254).stderr.contains("more than 10000 tests"));
}

/// The second node sends more datagrams than the switch can hold back for the delay.
#[test]
fn a_run_warns_of_packets_that_overflowed_the_switch() {
    if !has(&["python3"]) {
        return;
    }
    let folder = misbehaving("");
    let flood = "import socket, sys\nout = socket.socket(type=socket.SOCK_DGRAM)\n\
                 while sys.argv[1] != sys.argv[2]: out.sendto(b'x', (sys.argv[2], 9))\nout.recv(1)";
    folder.write("flood.py", flood);
    let process =
        r#"process = [{ name = "flood", argv = ["python3", "{folder}/flood.py", "{ip}", "{first.ip}"] }, "#;
    let target = fs::read_to_string(folder.path().join("db.toml")).unwrap();
    folder.write("db.toml", target.replace("nodes = 1", "nodes = 2").replace("process = [", process));
    folder.write("slow.toml", "step = [{ at = '0s', for = '1m', fault = 'packets:delay=10s@n1' }]");
    let is_warned = |said: &Said| said.stdout.contains("\nwarning  The switch lost ");
    let said = folder
        .squall_until("test -q -t db.toml -c 1 --sticky --time-limit 2s --schedule slow.toml", is_warned);
    assert!(is_warned(&said) && folder.run().holds("report.html", "to full buffers"), "{said:#?}");
}
