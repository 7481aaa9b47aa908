//! SQL statements from a target file, with the example of the manual.

use std::fs;

use squall_targets::systems::file::shipped;
use squall_testkit::{has, skip};

use super::error_of;
use crate::documented::example;
use crate::squall::Folder;

fn postgres() -> String {
    format!("{}\n{}", shipped("postgres").unwrap(), example("toml", "[client.sql.register]"))
}

pub(crate) fn has_postgres() -> bool {
    let mut versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let is_installed = versions.any(|version| version.path().join("bin/postgres").exists());
    if !is_installed {
        skip("not installed: postgresql");
    }
    is_installed
}

#[test]
fn postgres_runs_the_statements_of_the_file() {
    if !has_postgres() {
        return;
    }
    let folder = Folder::new();
    folder.write("db.toml", postgres());
    for (workload, count) in [("register", 6), ("append", 3)] {
        let tried = folder.squall(&format!("client db.toml -w {workload}")).code(0);
        assert!(tried.stdout.ends_with(&format!("{count} of {count} answers are right\n")), "{tried:#?}");
    }
    folder.squall("test -t db.toml -w append --time-limit 1s").code(0);
    // This cas does not compare.
    folder.write("db.toml", postgres().replace("v = {old}", "{old} = {old}"));
    folder.squall("test -t db.toml -w register --time-limit 1m").code(1);
}

/// Tables for the op sets that the manual has no example of.
const MORE: &str = r#"
    [client.sql.set]
    setup = "CREATE TABLE t (v int)"
    add = "INSERT INTO t VALUES ({value})"
    remove = "DELETE FROM t WHERE v = {value}"
    read = "SELECT string_agg(v::text, ', ') FROM t"
    [client.sql.counter-negative]
    setup = "CREATE TABLE t (v int)"
    add = "INSERT INTO t VALUES ({value})"
    read = "SELECT sum(v) FROM t"
    [client.sql.queue-fifo]
    setup = "CREATE TABLE t (id serial, v int)"
    enqueue = "INSERT INTO t (v) VALUES ({value})"
    dequeue = "DELETE FROM t WHERE id = (SELECT min(id) FROM t) RETURNING v"
    [client.sql.monotonic]
    setup = ["CREATE TABLE t (v int)", "INSERT INTO t VALUES (0)"]
    inc = ["UPDATE t SET v = v + 1", "SELECT v FROM t"]
    read = "SELECT v FROM t"
"#;

#[test]
fn lists_sums_and_empty_results_are_read_from_rows() {
    if !has_postgres() {
        return;
    }
    let folder = Folder::new();
    folder.write("db.toml", format!("{}{MORE}", shipped("postgres").unwrap()));
    for (workload, count) in [("set", 4), ("counter", 4), ("queue-fifo", 5), ("monotonic", 3)] {
        let tried = folder.squall(&format!("client db.toml -w {workload}")).code(0);
        assert!(tried.stdout.ends_with(&format!("{count} of {count} answers are right\n")), "{tried:#?}");
    }
}

#[test]
fn a_list_of_statements_is_one_transaction_in_mariadb() {
    if !has(&["mariadbd"]) {
        return;
    }
    // The first statement of a cas changes the value, and must be rolled back after a mismatch.
    let statements = r#"
        [client.sql.register]
        setup = "CREATE TABLE kv (k int PRIMARY KEY, v int)"
        read = "SELECT v FROM kv WHERE k = {key}"
        write = "REPLACE INTO kv VALUES ({key}, {value})"
        cas = ["UPDATE kv SET v = -v WHERE k = {key}", "UPDATE kv SET v = {new} WHERE k = {key} AND v = -{old}"]
    "#;
    let folder = Folder::new();
    folder.write("db.toml", format!("{}{statements}", shipped("mariadb").unwrap()));
    let tried = folder.squall("client db.toml").code(0);
    assert!(tried.stdout.ends_with("6 of 6 answers are right\n"), "{tried:#?}");
}

#[test]
fn mistakes_in_statements_are_named() {
    for (right, wrong, error) in [
        ("driver = \"postgres\"", "driver = \"redis\"", "[client.sql] needs the driver postgres"),
        ("read = \"SELECT", "read = \"BEGIN; SELECT", "register.read: remove the BEGIN"),
        ("v = {old}", "v = {odl}", "register.cas must use {old}"),
        ("\nappend =", "\nw =", "there is no operation `w`"),
    ] {
        let said = error_of(&postgres(), right, wrong);
        assert!(said.contains(error), "{wrong}: {said}");
    }
}

#[test]
fn arrays_decimals_and_functions_do_not_make_a_correct_database_wrong() {
    if !has_postgres() {
        return;
    }
    let decimal = postgres().replace("k bigint, v bigint,", "k bigint, v numeric(10, 2),");
    let of_query = decimal.replace("cas = \"UPDATE", "cas = \"WITH u AS (UPDATE");
    let of_query = of_query.replace("v = {old}", "v = {old} RETURNING 1) SELECT count(*) > 0 FROM u");
    let folder = Folder::new();
    for (workload, file) in [
        ("register", of_query),
        ("append", postgres().replace("unnest(v)", "v")),
        ("append", postgres().replace("unnest(v)", "to_json(v::text[])")),
    ] {
        folder.write("db.toml", file);
        folder.squall(&format!("client db.toml -w {workload}")).code(0);
    }
}

/// Regression: a `CALL` has no row count, so a committed cas was recorded as `fail`.
#[test]
fn a_cas_that_does_not_report_its_outcome_is_unknown() {
    if !has_postgres() {
        return;
    }
    const ROUTINES: &str = r#"
        [client.sql.register]
        setup = [
            "CREATE TABLE kv (k int PRIMARY KEY, v int)",
            "CREATE PROCEDURE silent(int, int, int) AS 'UPDATE kv SET v = $3 WHERE k = $1 AND v = $2' LANGUAGE sql",
            """CREATE FUNCTION empty(int, int, int) RETURNS void LANGUAGE plpgsql
               AS 'BEGIN CALL silent($1, $2, $3); END'""",
            """CREATE PROCEDURE late(int, int, int) LANGUAGE plpgsql
               AS 'BEGIN CALL silent($1, $2, $3); COMMIT; RAISE unique_violation; END'""",
            """CREATE PROCEDURE reporting(int, int, int, INOUT swapped bool = null) LANGUAGE plpgsql
               AS 'BEGIN UPDATE kv SET v = $3 WHERE k = $1 AND v = $2; swapped = FOUND; END'""",
        ]
        read = "SELECT v FROM kv WHERE k = {key}"
        write = "INSERT INTO kv VALUES ({key}, {value})"
    "#;
    let folder = Folder::new();
    for (call, expected) in [
        ("CALL silent", ["info mistake in the client"; 2]),
        ("SELECT empty", ["info mistake in the client"; 2]),
        ("CALL late", ["info 23505"; 2]),
        ("CALL reporting", ["ok", "fail cas-mismatch"]),
    ] {
        let cas = format!("cas = '{call}({{key}}, {{old}}, {{new}})'");
        folder.write("db.toml", format!("{}{ROUTINES}{cas}", shipped("postgres").unwrap()));
        let input = "write [1,1]\ncas [1,[1,2]]\ncas [1,[1,3]]\nread [1,null]\n";
        let answers = folder.squall_reading("client db.toml --json -", input).json();
        for (at, answer) in ["ok", expected[0], expected[1], "ok [1,2]"].iter().enumerate() {
            assert!(answers[at]["answer"].as_str().unwrap().starts_with(answer), "{call}: {answers:#}");
        }
    }
}

/// Regression: options were inserted unescaped.
#[test]
fn an_option_with_quotes_reaches_postgres_unchanged() {
    if !has_postgres() {
        return;
    }
    let ids = r#"
        [client.sql.unique-ids]
        generate = '''SELECT '{tag}' || E'{tag}' AS "{tag}"'''
    "#;
    let folder = Folder::new();
    let file = shipped("postgres").unwrap();
    let file =
        file.replace("options = { ", "options = { tag = '', ").replace("[options]", "[options]\ntag = ''");
    folder.write("db.toml", file + ids);
    let said = folder.squall_reading(r#"client db.toml -w unique-ids -o tag='"\ --json -"#, "generate\n");
    assert_eq!(said.json()[0]["answer"], r#"ok "'\"\\'\"\\""#, "{said:#?}");
}
