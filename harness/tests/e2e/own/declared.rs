//! Rules without a program: queries and commands in a target file.

use squall_targets::systems::file::shipped;
use squall_testkit::has;

use super::totals;
use crate::declared::has_postgres;
use crate::squall::Folder;

fn rule(name: &str, keys: &str) -> String {
    format!("\n[[rule]]\nname = '{name}'\n{keys}\n")
}

#[test]
fn a_query_must_return_no_rows() {
    if !has_postgres() {
        return;
    }
    let folder = Folder::new();
    let test = |keys: &str, time_limit: &str| {
        folder.write("db.toml", format!("{}{}", shipped("postgres").unwrap(), rule("own", keys)));
        folder.squall(&format!("test -t db.toml -w bank --time-limit {time_limit}"))
    };
    test("sql = 'SELECT k FROM squall WHERE v::int < 0'", "1s").code(0);
    assert_ne!(totals(&folder.latest(), "own")["true_count"], 0);
    let said =
        test("sql = \"SELECT 'too rich', v::int > 10 FROM squall WHERE v::int > 10 LIMIT 1\"", "10m").code(1);
    assert!(said.stdout.contains("(too rich, t)"), "{said:#?}");
    test("sql = 'SELECT * FROM nowhere'", "1s").code(2);
    assert!(folder.latest().holds("verdict.json", "could not be evaluated even once"));
    assert!(folder.latest().holds("verdict.json", "does not exist"));
}

#[test]
fn a_command_must_succeed_except_while_faults_prevent_it() {
    if !has(&["python3"]) {
        return;
    }
    let connects = "run = ['python3', '-c', 'import socket; socket.create_connection((\"{ip}\", 8080))']";
    let faults = "test -t system.toml -n kill --interval 500ms --time-limit 2s";
    let folder = super::till(&rule("it listens", &format!("{connects}\nevery = '50ms'")));
    folder.squall_with_faults(faults, &["kill"]).code(0);
    assert_ne!(totals(&folder.run(), "it listens")["true_count"], 0);

    let folder =
        super::till(&rule("it listens", &format!("{connects}\nevery = '50ms'\nduring-faults = true")));
    folder.squall_finds_race(faults);
    assert!(folder.run().holds("verdict.json", "ConnectionRefusedError"));

    let third = "run = 'echo >> tries; test $(wc -l < tries) = 3'\nwithin = '1m'";
    let folder = super::till(
        &(rule("the third try", third) + &rule("missing", "run = 'no-such-program'\nin = 'till'")),
    );
    folder.squall("test -t system.toml --time-limit 1s").code(2);
    let tries = totals(&folder.run(), "the third try");
    assert_eq!((&tries["false_count"], &tries["true_count"]), (&2.into(), &1.into()));
    assert!(folder.run().holds("verdict.json", "no-such-program: not found"));
}
