//! Regression: small compose files took all memory or overflowed the stack, and squall aborted.

use crate::squall::{Folder, SQUALL, Said, ended};

/// Plans a test of a compose file with these extension fields, with 1 GB of address space.
fn planned(fields: &str) -> Said {
    let folder = Folder::new();
    folder.write("compose.yaml", format!("{fields}\nservices: {{a: {{image: ./db.tar}}}}\n"));
    let script = "ulimit -c 0; ulimit -v 1000000; exec $0 test -t compose.yaml --driver etcd --dry-run";
    ended(folder.command("sh").args(["-c", script, SQUALL]))
}

/// Lists that each contain the one before `width` times. The first contains `leaf`.
fn aliases(leaf: &str, levels: usize, width: usize) -> String {
    let level = |at: usize| format!("x-{}: &a{0} [{}]\n", at + 1, vec![format!("*a{at}"); width].join(","));
    format!("x-0: &a0 {leaf}\n{}", String::from_iter((0..levels).map(level)))
}

#[test]
fn a_compose_file_beyond_the_limits_is_refused() {
    for (fields, error) in [
        (aliases("a", 10, 9), "more than 250000 items"),
        (aliases(&"a".repeat(100_000), 5, 9), "more than 16 MiB of text"),
        (aliases("a", 5000, 1), "more than 64 levels"),
        (format!("x-a:\n  {}x", "- ".repeat(50_000)), "line 2: it is nested more than 64 levels"),
        (format!("x-a:\n  {}x", "? ".repeat(50_000)), "more than 64 levels"),
        (format!("x-a: {}x{}", "${UNSET:-".repeat(50_000), "}".repeat(50_000)), "more than 64 levels"),
    ] {
        let said = planned(&fields).code(254);
        assert!(said.stderr.contains(error), "{error}: {said:#?}");
    }
}

#[test]
fn a_compose_file_within_the_limits_is_read() {
    planned(&aliases("a", 5, 9)).code(0);
    planned(&format!("x-a:\n  {}x", "- ".repeat(63))).code(0);
}

/// Regression: these files were checked for hours.
#[test]
fn a_huge_number_of_services_or_nodes_is_refused() {
    let folder = Folder::new();
    let services = String::from_iter((0..20_000).map(|at| format!(" s{at}: {{image: ./db.tar}}\n")));
    folder.write("compose.yaml", format!("services:\n{services}"));
    let said = folder.squall("test -t compose.yaml --driver etcd --dry-run").code(254);
    assert!(said.stderr.contains("more than 1000 services"), "{said:#?}");
    let process = "process = [{ name = 'db', argv = ['db'] }]";
    folder.write("db.toml", format!("nodes = 4000000000000\nclient.driver = 'etcd'\n{process}"));
    let said = folder.squall("test -t db.toml --dry-run").code(254);
    assert!(said.stderr.contains("`nodes` is at most 10000"), "{said:#?}");
}
