//! `/proc` has one reader, `squall_node::procfs`.

use crate::sources::{assert_none, crates};

/// The paths below `/proc` that other code may name, because it executes, opens or writes them and parses nothing.
const PLAIN: [&str; 9] = [
    "self\"",
    "sys/",
    "self/exe",
    "self/fd/",
    "self/ns/",
    "self/setgroups",
    "self/uid_map",
    "self/gid_map",
    "self/autogroup",
];

/// The entries for which `Process` has a parser.
const PARSED: [&str; 3] = ["status", "stat", "maps"];

fn reads_proc(line: &str) -> bool {
    let mut paths = line.split("\"/proc/").skip(1);
    paths.any(|path| !PLAIN.iter().any(|plain| path.starts_with(plain)))
        || line.contains("read_dir(\"/proc\")")
        || PARSED.iter().any(|entry| line.contains(&format!(".read(\"{entry}\")")))
}

#[test]
fn only_one_module_reads_proc() {
    let (mut found, mut in_reader) = (Vec::new(), 0);
    for (folder, modules) in crates() {
        for (module, code) in modules {
            let lines = code.lines().filter(|line| reads_proc(line));
            if folder == "targets/node" && module == ["procfs"] {
                in_reader += lines.count();
            } else {
                found.extend(lines.map(|line| format!("{folder} {}: {line}", module.join("::"))));
            }
        }
    }
    assert!(in_reader > 0, "the rule no longer recognizes the reader's own code");
    assert_none("Use squall_node::procfs", found);
}
