//! The examples of the documentation, as a reader would try them.

use squall_testkit::has;

use super::squall::Folder;

const PAGE: &str = concat!(
    include_str!("../../docs/guide/TARGETS.md"),
    include_str!("../../docs/guide/RUNNING.md"),
    include_str!("../../docs/guide/HTTP-SQL.md"),
    include_str!("../../docs/guide/CONTAINERS.md"),
    include_str!("../../docs/guide/OPERATIONS.md"),
    include_str!("../../docs/reference/TARGET-FILE.md")
);
pub(crate) const SERVER: &str = include_str!("mydb/mydb.py");

/// The text of the first example in this language that starts with `begins`.
pub(crate) fn example(language: &str, begins: &str) -> String {
    let begin = format!("```{language}\n{begins}");
    let (_, rest) = PAGE.split_once(&begin).unwrap_or_else(|| panic!("no example begins with {begin}"));
    format!("{begins}{}", rest.split_once("```").expect("it ends").0)
}

/// Tests a system without a built-in target, using only what the manual shows.
#[test]
fn a_custom_system_takes_twenty_lines_and_is_judged() {
    if !has(&["python3"]) {
        return;
    }
    let folder = Folder::new();
    let file = example("toml", "nodes = 1\n");
    assert!(file.lines().count() <= 20, "{file}");
    folder.write("mydb.toml", file);
    folder.write("mydb_client.py", example("python", "import json"));
    folder.write("mydb.py", SERVER);
    let run = "test -t mydb.toml -n kill --interval 1s --time-limit";
    let said = folder.squall_with_faults(&format!("{run} 3s"), &["kill"]).code(0);
    assert!(said.stdout.starts_with("VALID  register: ") && said.stdout.contains(" kill"), "{said:#?}");
    // The same server, but without flushing its log, so that it loses data.
    let forgets = SERVER.replace("log.flush()", "pass");
    assert_ne!(forgets, SERVER);
    folder.write("mydb.py", forgets);
    // The run ends as soon as it finds the violation.
    let said = folder.squall(&format!("{run} 1m")).code(1);
    assert!(said.stdout.starts_with("INVALID  register: "), "{said:#?}");
}

#[test]
fn a_dry_run_says_what_would_be_done_on_each_node_of_a_running_cluster() {
    let folder = Folder::new();
    folder.write("etcd-prod.toml", example("toml", "[running]"));
    let said = folder.squall("test --running etcd-prod.toml -n partition,kill --dry-run").code(0);
    for (node, word) in [("n1 (db1)", "ssh db1"), ("n3 (db3)", "systemctl stop etcd.service")] {
        let (_, own) = said.stdout.split_once(node).unwrap_or_else(|| panic!("no {node}: {said:#?}"));
        assert!(own.contains(word), "{node}: {said:#?}");
    }
    let said = folder.squall("test --running etcd-prod.toml -n clock --dry-run").code(254);
    assert!(said.stderr.contains("allows partition, kill, pause only"), "{said:#?}");
    assert!(folder.runs().is_empty());
}
