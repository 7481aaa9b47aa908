//! Nodes that speak Maelstrom's protocol, in Python and JavaScript: correct ones pass, and each mistake is found.

mod command_lines;
mod one_way;

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use squall_checkers::Type;
use squall_testkit::has;
use squall_workloads::workload;

use super::squall::{Folder, Said};
use super::sshd::{Machines, in_namespaces};

/// A partition that lasts long enough for messages to be lost.
const CUT: &str = "[[step]]\nat = \"500ms\"\nfor = \"3s\"\nfault = \"partition:halves\"\n";

fn node(name: &str, text: &str) -> Folder {
    let folder = Folder::new();
    folder.write(name, text);
    folder.write("cut.toml", CUT);
    fs::set_permissions(folder.path().join(name), fs::Permissions::from_mode(0o755)).unwrap();
    folder
}

pub(crate) fn python_or_skip() -> Option<Folder> {
    has(&["python3"]).then(|| node("node.py", include_str!("node.py")))
}

#[test]
fn every_workload_of_maelstrom_passes_on_a_correct_node() {
    if !has(&["python3"]) {
        return;
    }
    let own = ["unique-ids"].into_iter();
    let workloads: Vec<&str> = own.chain(workload::MAELSTROM.iter().map(|entry| entry.name)).collect();
    std::thread::scope(|scope| {
        for some in workloads.chunks(workloads.len().div_ceil(4)) {
            scope.spawn(move || {
                for workload in some {
                    let folder = node("single.py", include_str!("single.py"));
                    let run = "test -t maelstrom -o bin=single.py --nodes 1 --rate 100 --time-limit 1s -w";
                    let said = folder.squall(&format!("{run} {workload} -o arg={workload}")).code(0);
                    assert!(said.stdout.starts_with(&format!("VALID  {workload}: ")), "{said:#?}");
                    folder.squall("check latest").code(0);
                }
            });
        }
    });
}

/// Three nodes for a few seconds.
const RUN: &str = "test -t maelstrom --nodes 3 --rate 60 --time-limit 4s";

fn run(folder: &Folder, args: &str) -> Said {
    folder.squall(&format!("{RUN} {args}"))
}

fn finds(folder: &Folder, args: &str) -> Said {
    folder.squall_finds_race(&format!("{RUN} {args}"))
}

#[test]
fn a_broadcast_must_be_repeated_where_the_network_loses_messages() {
    if !squall_testkit::runs_long_tests() {
        return;
    }
    let Some(folder) = python_or_skip() else { return };
    let args = "-o bin=./node.py -w broadcast --schedule cut.toml";
    let said = run(&folder, args).code(0);
    assert!(
        said.stdout.starts_with("VALID  broadcast: ") && said.stdout.contains("all confirmed"),
        "{said:#?}"
    );
    let said = finds(&folder, &format!("{args} -o arg=once"));
    assert!(said.stdout.starts_with("INVALID  broadcast: ") && said.stdout.contains("is lost"), "{said:#?}");
}

#[test]
fn nodes_that_give_out_the_same_ids_are_found() {
    let Some(folder) = python_or_skip() else { return };
    let said = folder
        .squall_finds(&format!("{RUN} -o bin=./node.py -w unique-ids -n kill --interval 1s -o arg=same-ids"));
    assert!(said.stdout.contains("was given to"), "{said:#?}");
}

/// squall reports a program's last output when it exits, and any output that is not a message.
#[test]
fn the_mistakes_of_a_program_are_reported() {
    let Some(folder) = python_or_skip() else { return };
    let said = run(&folder, "-o bin=./node.py -w broadcast -o arg=print").code(4);
    assert!(said.stderr.contains("wrote a line to standard output that is not a message"), "{said:#?}");
    let said = run(&folder, "-o bin=./node.py -w broadcast -o arg=crash --allow-unrecovered");
    assert!(said.stdout.contains("ValueError: too much to know"), "{said:#?}");
    let said = run(&folder, "-w broadcast").code(254);
    assert!(said.stderr.contains("-o bin=./node"), "{said:#?}");
}

/// The Maelstrom services `seq-kv` and `lin-kv` provide their stated consistency, and nothing stronger.
#[test]
fn a_store_on_a_sequential_service_is_not_linearizable() {
    if !has(&["node"]) {
        return;
    }
    let folder = node("kv.js", include_str!("kv.js"));
    finds(&folder, "-o bin=./kv.js -w lin-kv -o arg=seq-kv");
    let run = |args: &str| run(&folder, &format!("-o bin=./kv.js -w lin-kv {args}"));
    let said = run("-o arg=lin-kv -n partition --interval 1s").code(0);
    assert!(said.stdout.starts_with("VALID  lin-kv: "), "{said:#?}");
    run("-o arg=seq-kv --model sequential").code(0);
}

#[test]
fn nodes_on_machines_reached_by_ssh_do_the_same() {
    if !squall_testkit::runs_long_tests() {
        return;
    }
    in_namespaces("maelstrom::nodes_on_machines_reached_by_ssh_do_the_same", || {
        if !has(&["python3"]) {
            return;
        }
        let machines = Machines::start(2);
        machines.folder.write("single.py", include_str!("single.py"));
        let program = machines.folder.path().join("single.py");
        fs::set_permissions(program, fs::Permissions::from_mode(0o755)).unwrap();
        let run =
            "test -t maelstrom -o bin=./single.py -w echo -n partition,kill --interval 500ms --time-limit 3s";
        let said = machines.squall(run).code(0);
        assert!(said.stdout.starts_with("VALID  echo: "), "{said:#?}");
        machines.until_clean();
    });
}

/// Runs `single.py` with one piece of its text replaced.
fn run_changed_or_skip(old: &str, new: &str, args: &str) -> Option<(Folder, Said)> {
    let text = include_str!("single.py");
    assert!(text.contains(old));
    let folder = has(&["python3"]).then(|| node("single.py", &text.replace(old, new)))?;
    let said =
        folder.squall(&format!("test -t maelstrom -o bin=single.py --rate 100 --time-limit 3s {args}"));
    Some((folder, said))
}

/// Regression: nodes were numbered from 1, so a node that sent to `n0` as its leader was terminated.
#[test]
fn nodes_are_numbered_from_zero() {
    let forward = r#"    if me not in (None, "n0"):
        print(json.dumps({**request, "dest": "n0"}), flush=True)
        continue
    reply = "#;
    let Some((folder, said)) = run_changed_or_skip("    reply = ", forward, "--nodes 2 -w lin-kv") else {
        return;
    };
    said.code(0);
    assert!(folder.run().history().iter().all(|event| !event.is_client() || event.kind() != Type::Info));
}

/// Regression: error code 2001 was read as 20, "no such key", so the read returned null.
#[test]
fn a_custom_error_code_is_not_read_as_a_missing_key() {
    let error = r#"{"type": "error", "code": 2001}"#;
    let Some((folder, said)) = run_changed_or_skip(r#"{"value": values[key]}"#, error, "--nodes 1 -w lin-kv")
    else {
        return;
    };
    assert_ne!(said.code, 1, "{said:#?}");
    assert!(folder.run().history().iter().any(|event| event.f() == "read" && event.kind() == Type::Info));
}

/// Regression: any answer to `list_committed_offsets` was accepted as valid.
#[test]
fn an_offset_that_no_client_committed_is_found() {
    let right = r#"committed[key] for key in body["keys"] if key in committed"#;
    let Some((_, said)) =
        run_changed_or_skip(right, r#"999999 for key in body["keys"]"#, "--nodes 1 -w kafka")
    else {
        return;
    };
    assert!(said.code == 1 && said.stdout.contains("got 999999 as the committed"), "{said:#?}");
}

#[test]
fn messages_are_lost_without_a_partition_if_asked() {
    let Some(folder) = python_or_skip() else { return };
    let said = finds(&folder, "-o bin=./node.py -w broadcast -o arg=once -o loss=70%");
    assert!(said.stdout.contains("is lost"), "{said:#?}");
}
