//! Arguments for all nodes but the first, and steps after the cluster is ready.

use std::fs;

use crate::squall::Folder;

/// A process that records its extra arguments. The first step fails unless the last node is
/// ready, and the second succeeds at its second try.
const TARGET: &str = r#"
[[process]]
name = "db"
argv = ["sh", "-c", 'echo "$@" > {folder}/{node}.args; exec sleep 600', "sh"]
others = ["--join", "{first.node}"]
[ready]
run = ["sh", "-c", "test -s {folder}/{node}.args && touch {folder}/{node}.ready"]
[[setup]]
run = ["sh", "-c", "ls n3.ready >> steps 2>&1"]
[[setup]]
run = ["sh", "-c", "echo {node} >> steps; wc -l < steps"]
contains = "3"
[client]
op-sets = ["echo"]
argv = ["sed", "-u", 's/"f":"echo"/"type":"ok"/']
"#;

fn folder_with(target: &str) -> Folder {
    let folder = Folder::new();
    folder.write("db.toml", target);
    folder
}

#[test]
fn other_nodes_get_their_arguments_and_steps_run_once_after_all_are_ready() {
    let folder = folder_with(&format!("nodes = 3{TARGET}"));
    folder.squall("client db.toml").code(0);
    let read = |name: &str| fs::read_to_string(folder.path().join(name)).unwrap();
    assert_eq!(["n1.args", "n2.args", "n3.args"].map(read), ["\n", "--join n1\n", "--join n1\n"]);
    assert_eq!(read("steps"), "n3.ready\nn1\nn1\n");
}

#[test]
fn nothing_runs_if_a_step_keeps_failing() {
    let step = "[[setup]]\nurl = \"http://{ip}:1/users\"\nwithin = \"100ms\"\n[[setup]]";
    let folder = folder_with(&TARGET.replacen("[[setup]]", step, 1));
    let said = folder.squall("test -t db.toml -w echo --nodes 3 --time-limit 1s").code(4);
    assert!(said.stderr.contains("the set-up step `http://") && said.stderr.contains("/users"), "{said:#?}");
    assert!(!folder.path().join("steps").exists());
}

#[test]
fn a_missing_program_is_reported_with_the_files_remedy() {
    let client = "needs.absent = 'apt install absent'\nclient.driver = 'memcached'";
    for process in ["argv = ['absent']", "init = ['absent'], argv = ['sleep', '600']"] {
        let folder = folder_with(&format!("process = [{{ name = 'db', {process} }}]\n{client}"));
        let said = folder.squall_once("test -t db.toml -w register --nodes 1 --time-limit 1s").code(3);
        assert!(said.stderr.contains("apt install absent"), "{said:#?}");
    }
}

#[test]
fn a_built_in_client_connects_to_the_port_of_the_file() {
    if squall_testkit::has(&["redis-server"]) {
        let server = "files.conf = \"port 7000\\nprotected-mode no\"\n\
                      process = [{ name = 'db', argv = ['redis-server', '{data}/conf'] }]";
        let folder = folder_with(&format!(
            "nodes = 1\nready.tcp = 7000\n{server}\nclient = {{ driver = 'redis', port = 7000 }}"
        ));
        folder.squall("test -t db.toml --time-limit 1s").code(0);
    }
}
