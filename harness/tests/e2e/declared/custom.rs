//! Faults that a target file describes, with the manual's example on a real Redis.

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use squall_testkit::has;

use super::error_of;
use crate::documented::example;
use crate::servers::Server;
use crate::squall::{Folder, SQUALL, said, until};

/// A folder with `own.toml`, which is the built-in target and the manual's fault, and that file's text.
fn with_fault() -> (Folder, String) {
    let folder = Folder::new();
    let file = folder.squall("explain redis").code(0).stdout + &example("toml", "[custom.no-writes]");
    folder.write("own.toml", &file);
    (folder, file)
}

#[test]
fn a_custom_fault_is_in_force_until_its_undo_which_waits_for_a_paused_node() {
    if !has(&["redis-server"]) {
        return;
    }
    let (folder, _) = with_fault();
    let steps = "step = [{ at = '300ms', for = '700ms', fault = 'custom:no-writes' }, \
                 { at = '800ms', for = '500ms', fault = 'pause' }]";
    folder.write("steps.toml", steps);
    let command = "test -t own.toml -w set --schedule steps.toml --time-limit 2s";
    let said = folder.squall_with_faults(command, &["custom", "pause"]).code(0);
    let run = folder.latest();
    let history = run.history();
    for expected in ["NOREPLICAS", "no-writes is not undone on n1: it is paused"] {
        assert!(history.iter().any(|op| op.error().is_some_and(|it| it.contains(expected))), "{said:#?}");
    }
    assert!(run.holds("faults.jsonl", "no-writes undone") && run.open_faults().is_empty(), "{said:#?}");
}

#[test]
fn a_custom_fault_on_a_running_server_needs_consent_and_is_undone_after_a_signal() {
    if !has(&["redis-server"]) {
        return;
    }
    let (folder, _) = with_fault();
    let server = Server::start(&folder, "redis-server --port PORT --bind 127.0.0.1");
    folder.write("steps.toml", "step = [{ at = '300ms', fault = 'custom' }]");
    let command = format!(
        "test -t own.toml --running 127.0.0.1:{} --schedule steps.toml --time-limit 10m",
        server.port
    );
    let refused = folder.squall_once(&command).code(254);
    assert!(refused.stderr.contains("add --allow custom"), "{refused:#?}");

    let mut squall =
        folder.command(SQUALL).args(command.split(' ')).args(["--allow", "custom"]).spawn().unwrap();
    until("refused writes", || {
        assert!(squall.try_wait().unwrap().is_none(), "squall has ended");
        server.says("SET a 1\r\n").contains("NOREPLICAS").then_some(())
    });
    kill(Pid::from_raw(squall.id().cast_signed()), Signal::SIGINT).unwrap();
    let said = said(squall);
    assert_eq!(server.says("SET a 1\r\n"), "+OK\r\n", "{said:#?}");
}

/// Regression: the undo ran thousands of times.
#[test]
fn an_undo_that_keeps_failing_is_a_doubt_and_is_repeated_with_pauses() {
    if !has(&["redis-server"]) {
        return;
    }
    let (folder, file) = with_fault();
    let stuck =
        "\n[custom.stuck]\ninject.run = ['true']\nundo.run = ['sh', '-c', 'echo >> {folder}/tries; false']\n";
    folder.write("own.toml", file + stuck);
    folder.write("steps.toml", "step = [{ at = '100ms', fault = 'custom:stuck' }]");
    let command = "test -t own.toml -w set --schedule steps.toml --time-limit 1s --recover-within 2s";
    folder.squall_once(command).code(2).says("stuck is not undone");
    let tries = std::fs::read(folder.path().join("tries")).unwrap().len();
    assert!((4..20).contains(&tries), "{tries}");
}

#[test]
fn a_mistake_in_a_custom_fault_is_explained() {
    let (folder, file) = with_fault();
    for (right, wrong, expected) in [
        ("undo = {", "heal = {", "unknown field `heal`"),
        ("undo = {", "undo = { nodes = 'all',", "`nodes` applies to both steps"),
        ("[custom.no-writes]", "[custom.n1]", "ends with a letter"),
    ] {
        let error = error_of(&file, right, wrong);
        assert!(error.contains(expected), "{error}");
    }
    for (flags, expected) in [
        ("-t own.toml -n custom:no-write", "did you mean `no-writes`?"),
        ("-t refkv -n custom", "describe one under [custom.NAME]"),
    ] {
        let refused = folder.squall_once(&format!("test {flags}")).code(254);
        assert!(refused.stderr.contains(expected), "{refused:#?}");
    }
}
