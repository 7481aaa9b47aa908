//! No secret reaches any output, whichever way it came in.

use std::fs;

use super::builder::Images;
use crate::squall::{Folder, SQUALL, Said, ended};

/// A variable that is passed on, one that is a `secret`, a URL, and one that only the test program reads.
const SHELL: [(&str, &str); 5] = [
    ("OF_SHELL", "marker-shell-1"),
    ("OF_SECRETS", "marker-secrets-2"),
    ("HOOK", "https://hooks.example/T0/marker4url3Xk"),
    ("OF_TEST", "marker-test-4"),
    ("BUG", "broken"),
];

const FILES: [(&str, &str); 6] = [
    (".env", "OF_DOT_ENV=marker-dot-env-5"),
    ("settings", "OF_ENV_FILE=marker-env-file-6"),
    ("../first", "marker-secret-file\n"),
    ("login", "markerlogin\n"),
    ("mounted.json", "marker-mounted-7"),
    (".git/config", "marker-git"),
];

const EXPORTS: [&str; 8] = ["edn", "json", "jsonl", "csv", "perfetto", "otlp", "zip", "issue"];

/// Runs squall in the project, and keeps what it prints in the folder `out`.
fn squall(images: &Images, shell: &[(&str, &str)], args: &str) -> Said {
    let mut squall = images.folder.command(SQUALL);
    squall.envs(shell.iter().copied()).current_dir(images.folder.path().join("shop"));
    let said = images.run(squall, &format!("{args} --results ../out/runs"));
    let nth = fs::read_dir(images.folder.path().join("out")).unwrap().count();
    images.folder.write(&format!("out/terminal-{nth}"), format!("{}{}", said.stdout, said.stderr));
    said
}

fn shop_or_skip() -> Option<Images> {
    let images = Images::new();
    images.build_postgres_or_skip()?;
    images.build_python_or_skip()?;
    images.copy_fixture("leaks");
    images.shell("mkdir -p out shop/.git; cp compose.yaml *.py shop");
    for (name, text) in FILES {
        images.folder.write(&format!("shop/{name}"), text);
    }
    Some(images)
}

#[test]
fn no_output_of_a_test_or_a_hunt_has_a_secret_and_its_regression_file_follows_the_shell() {
    let Some(images) = shop_or_skip() else { return };
    let run = |args: &str| squall(&images, &SHELL, args);
    let said = run("test -t compose.yaml -w actions --points --pcap -c 1 --time-limit 60s").code(1);
    assert!(said.stdout.contains("control-assert"), "{said:#?}");
    for form in EXPORTS {
        run(&format!("export latest --to {form} -o ../out/export.{form}")).code(0);
    }
    for command in ["runs show latest", "logs latest", "ops latest", "points latest", "check latest --json"] {
        assert!(!run(command).stdout.is_empty(), "{command}");
    }
    run("new regression latest --folder ../out/regression").code(0);
    let outputs = "--junit ../out/junit.xml --summary ../out/summary.md";
    run(&format!("hunt -t compose.yaml -w actions --for 10m -j 1 --trials 1 {outputs}")).code(1);

    let regression = images.shell("ls out/regression");
    let suite = format!("suite ../out/regression/{}", regression.trim());
    let mut other = SHELL;
    other[0].1 = "marker-other-shell";
    let said = squall(&images, &other, &suite).code(1);
    assert!(said.stderr.contains("OF_SHELL differs from the first run."), "{said:#?}");
    let said = squall(&images, &SHELL[1..], &suite).code(254);
    assert!(said.stderr.contains("set the variable OF_SHELL, as in the first run"), "{said:#?}");
    other[4].1 = "fixed";
    images.shell("sed -i 's/^runs = .*/runs = 1/; s/^time-limit = .*/time-limit = \"5s\"/' out/regression/*");
    squall(&images, &other, &suite).code(0);

    images.shell("/usr/bin/python3 -m zipfile -e out/export.zip out/unpacked");
    for packed in images.shell("find out -name '*.zst'").lines() {
        let text = zstd::decode_all(fs::File::open(images.folder.path().join(packed)).unwrap()).unwrap();
        images.folder.write(&format!("{packed}.text"), text);
    }
    let holding = |text: &str| images.shell(&format!("grep -rlE '{text}' out || true"));
    // The capture has the packets as the system sent them, with values that squall does not know.
    let mut leaks = holding("marker(-[^e]|-env|4|login)").lines().map(str::to_owned).collect::<Vec<_>>();
    leaks.retain(|file| !file.ends_with("packets.pcapng"));
    assert_eq!(leaks, [""; 0]);
    assert_eq!(holding("marker(-shell|-secret|-env|-dot|4url|login)"), "");
    for (control, files) in [
        ("control-assert", &["report.html", "verdict.json", "junit.xml", "summary.md", "export.issue"][..]),
        ("control-assert", &["history.jsonl.zst.text", ".squall.toml", "hunts/", "unpacked/"]),
        ("control-mail", &["points.json", "packets.pcapng"]),
        ("SELECT users", &["points.json"]),
        ("control-log", &["shop.log"]),
        ("control-test", &["nodes/"]),
        ("control-data", &["app/written"]),
        ("unchanged files from mounts", &["report.html"]),
    ] {
        let found = holding(control);
        assert!(files.iter().all(|file| found.contains(file)), "{control} is only in {found}");
    }
}

#[test]
fn a_node_inherits_only_the_variables_that_are_named() {
    let folder = Folder::new();
    let target = r#"process = [{ name = "db", env.OWN = "1", argv = ["sh", "-c", "env; exec sleep 600"] }]
        client = { op-sets = ["echo"], argv = ["sed", "-u", 's/"f":"echo"/"type":"ok"/'] }"#;
    folder.write("db.toml", target);
    let shell =
        [("GITHUB_TOKEN", "1"), ("NODE_AUTH_TOKEN", "1"), ("WANTED", "1"), ("SQUALL_PASS_ENV", "WANTED")];
    let test = |args: &str| ended(folder.command(SQUALL).envs(shell).args(args.split(' ')));
    folder.repeated("test -t db.toml --nodes 1 --time-limit 1s", |_| true, test).code(0);
    let log = folder.latest().text("nodes/n1/db.log");
    assert!(
        ["OWN=1", "WANTED=1", "PATH=/"].iter().all(|it| log.contains(it)) && !log.contains("_TOKEN"),
        "{log}"
    );
}

const ACTION: &str = "
import os
from squall import action, run
@action
def get(t): return os.environ['TENANT']
run()";

const CHECKER: &str = r#"
import json, sys
for event in map(json.loads, sys.stdin):
    if str(event["value"]).endswith("4711"):
        print(json.dumps({"anomaly": "tenant", "message": "saw " + event["value"], "witness": [event["index"]]}))
print(json.dumps({"checked": 1}))"#;

/// Regression: a checker got stars in place of a value from the shell, and missed its violation.
#[test]
fn hiding_does_not_change_the_verdict_of_a_checker_program() {
    if !squall_testkit::has(&["python3"]) {
        return;
    }
    let folder = Folder::new();
    folder.write("db.toml", "process = [{ name = 'db', argv = ['sleep', '600'] }]");
    folder.write("get.py", ACTION);
    folder.write("checker.py", CHECKER);
    let test = "test -t db.toml --nodes 1 --test get.py --checker checker.py --time-limit 3s";
    let said = ended(folder.command(SQUALL).env("TENANT", "tenant-4711").args(test.split(' '))).code(1);
    assert!(said.stdout.contains("saw ***"), "{said:#?}");
}
