//! The verdict includes whether the cluster recovers after the last fault.

use serde_json::Value;
use squall_checkers::Type;
use squall_checkers::history::FinalRecovery;

use super::squall::{Folder, Said};

/// A client that answers `ok` until element `$1` is added, then `fail`. A file keeps that state across client restarts.
const CLIENT: &str = r#"while read -r op; do
  id=${op#*:}; id=${id%%,*}
  case $op in *\"value\":"$1"[,}]*) : > no-quorum ;; esac
  if [ -e no-quorum ]; then echo "{\"id\":$id,\"type\":\"fail\",\"error\":\"no quorum\"}"
  else echo "{\"id\":$id,\"type\":\"ok\"}"; fi
done
"#;

/// Writes a target whose nodes run the shell script `start`, and whose client fails from element `adds` on.
fn system(folder: &Folder, start: &str, adds: usize) {
    folder.write("client.sh", CLIENT);
    let target = format!(
        "[[process]]\nname = \"shell\"\nargv = [\"sh\", \"-c\", '{start}']\n\
         [client]\nop-sets = [\"set\"]\nargv = [\"sh\", \"client.sh\", \"{adds}\"]\n"
    );
    folder.write("system.toml", target);
}

const ALWAYS: usize = 1_000_000;

/// A node that exits when it is restarted on its own data.
const ONCE: &str = "if [ -e was ]; then echo cannot read my data; exit 1; fi; touch was; exec sleep 1000";

const RUN: &str = "test -q -t system.toml -w set --nodes 3 -c 3 --rate 50 --interval 1s --keep-going";

fn run(folder: &Folder, more: &str) -> Said {
    folder.squall_until(&format!("{RUN} --time-limit 3s {more}"), |_| !folder.run().faults().is_empty())
}

/// The last recovery recorded in the run's history.
fn last(folder: &Folder) -> FinalRecovery {
    FinalRecovery::last(&folder.latest().history()).unwrap()
}

/// Regression: a node that stayed down caused only a warning, and the run was valid.
#[test]
fn a_node_that_does_not_come_back_makes_the_run_invalid_unless_that_is_allowed() {
    let folder = Folder::new();
    system(&folder, ONCE, ALWAYS);
    let said = run(&folder, "-n kill:n2").code(1);
    assert!(said.stdout.contains("shell on n2 exited with code 1"), "{said:#?}");
    assert!(said.stdout.contains("cannot read my data"), "{said:#?}");
    let again = folder.squall("check latest").code(1);
    assert!(
        again.stdout.contains("not recovered: n2 ended by itself after it was started again"),
        "a verdict depends on the history alone: {again:#?}"
    );
    crate::agreement::assert_all_agree(&folder.run().path(""));

    let folder = Folder::new();
    system(&folder, ONCE, ALWAYS);
    // The reads of this client have no value, so a longer run would not give a verdict.
    let said = squall_testkit::tries([3, 12, 48], "the run ended before the kill")
        .map(|seconds| {
            folder.squall_once(&format!("{RUN} --time-limit {seconds}s -n kill:n2 --allow-unrecovered"))
        })
        .find(|said| said.code == 1 || !folder.latest().faults().is_empty())
        .expect("a run with a kill");
    assert!(said.code != 1 && !said.stdout.starts_with("INVALID"), "{said:#?}");
    assert!(said.stdout.contains("warning  The target on n2"), "{said:#?}");
    assert!(last(&folder).expected.unwrap().allowed);
}

/// Regression: a failed recovery did not say why, although a node kept logging it.
#[test]
fn a_failed_recovery_quotes_the_error_that_a_node_keeps_logging() {
    let folder = Folder::new();
    let errors = "echo ERROR dial n1: connection refused; echo ERROR entry $$ has no term; sleep 0.1";
    system(
        &folder,
        &ONCE.replace("echo cannot read my data; exit 1", &format!("while :; do {errors}; done")),
        10,
    );
    let said = run(&folder, "-n kill:n2 --recover-within 3s").code(1);
    assert!(said.stdout.contains("the log of n2 says: ERROR entry "), "{said:#?}");
}

/// Regression: the run was valid because all nodes answered, although no write succeeded any more.
#[test]
fn a_cluster_in_which_nothing_can_be_written_has_not_recovered() {
    let folder = Folder::new();
    system(&folder, "exec sleep 1000", 10);
    let said = run(&folder, "-n pause:n1 --recover-within 3s").code(1);
    let told = "no operation that changes data has succeeded for 3 s since the last fault was healed; the \
        last error was: no quorum";
    assert!(said.stdout.contains(told), "{said:#?}");
    assert!(
        said.stdout.contains("; not recovered\n"),
        "the time until nodes answered would mislead: {said:#?}"
    );
}

/// Regression: the next round of faults in a hunt could unblock a stuck cluster, and so hide that it was stuck.
#[test]
fn a_schedule_that_waits_until_the_cluster_has_settled_stops_when_nothing_can_be_written() {
    let folder = Folder::new();
    system(&folder, "exec sleep 1000", 10);
    let round = "[[phase]]\nfor = '100ms'\nstep = [{ fault = 'pause:n1' }]";
    folder.write(
        "rounds.toml",
        format!("repeat = true\n{round}\n[[phase]]\nuntil = 'settled'\nwithin = '10m'"),
    );
    run(&folder, "--schedule rounds.toml --recover-within 1s").code(1);
    let history = folder.run().history();
    let events = history.iter().map(|op| op.to_op());
    let stuck = events.skip_while(|op| op.error.as_deref() != Some("no quorum"));
    // Each of the three clients may have a write under way that still succeeds.
    assert!(stuck.filter(|op| op.f == "pause" && op.kind == Type::Invoke).count() <= 3);
}

/// Regression: when a node with damaged files exited after its first answer, the whole cluster was blamed for not
/// settling.
#[test]
fn a_node_that_ends_while_the_cluster_settles_is_named_as_the_reason() {
    let folder = Folder::new();
    let end = folder.path().join("end").display().to_string();
    system(&folder, &format!("until [ {{node}} = n2 ] && [ -e {end} ]; do sleep 0.1; done"), ALWAYS);
    // The first probe of whether the cluster has settled makes n2 exit.
    let ask = format!("touch {end}; false");
    let target = std::fs::read_to_string(folder.path().join("system.toml")).unwrap();
    folder.write("system.toml", format!("{target}[settled]\neach = {{ run = ['sh', '-c', '{ask}'] }}\n"));
    folder
        .squall_once("test -t system.toml -w set --nodes 3 -n pause:n1 --time-limit 1s --recover-within 8s");
    let silent = last(&folder).recovery.silent;
    assert_eq!(Vec::from_iter(silent), [("n2".to_owned(), "it has ended".to_owned())]);
}

/// Regression: a hunt waited for a run to recover although the run's crash was already a finding.
#[test]
fn a_hunt_that_ends_at_its_first_finding_ends_a_run_at_a_crash() {
    let folder = Folder::new();
    system(&folder, ONCE, ALWAYS);
    let hunt = "hunt -t system.toml -w set --nodes 3 -n kill:n2 --interval 1s --time-limit 1h --for 1h -j 1 \
                --trials 0";
    let said = folder.squall_once(hunt).code(1);
    assert!(said.stdout.contains("crash"), "{said:#?}");
    assert!(folder.run().path("report.html").exists());
}

/// A node that exited by itself must be restarted even though no fault stopped it.
#[test]
fn a_node_that_ended_by_itself_is_started_after_the_last_healing() {
    let folder = Folder::new();
    system(&folder, "if [ -e was ]; then exec sleep 1000; fi; touch was; sleep 2; echo out of luck", ALWAYS);
    let said = run(&folder, "-n pause:n1");
    let recovery = last(&folder);
    assert!(recovery.is_complete(), "{recovery:?}");
    assert_eq!(recovery.recovery.nodes.len(), 3);
    let told = "The target on n2 had ended by itself, and was started again: ";
    assert!(said.stdout.contains(told) && said.stdout.contains("out of luck"), "{said:#?}");
}

/// Regression: a correct store was invalid after `files:restore`, without an explanation of why that is expected.
#[test]
fn a_run_warns_when_a_fault_removes_saved_data_from_a_node() {
    let folder = Folder::new();
    let restored = |_: &Said| {
        folder.run().faults().iter().any(|event| {
            let changed = |measured: &Value| measured["changed"].as_u64().is_some_and(|changed| changed > 0);
            event.receipt.as_ref().is_some_and(|receipt| receipt.measured.values().any(changed))
        })
    };
    let said = folder.squall_until(
        "test -q -n files:restore=64MiB+file=wal --nodes 3 --time-limit 4s --interval 1s --keep-going",
        restored,
    );
    let told = "files:restore took saved data from";
    assert!(restored(&said) && said.stdout.contains(told), "{said:#?}");
}

/// Cuts n1 off, kills it and damages its files, so that it never returns with the writes that only it has.
const LOST_NODE: &str = "step = [
    { at = '300ms', for = '2s', fault = 'partition:n1' },
    { at = '1500ms', for = '1500ms', fault = 'kill@n1' },
    { at = '2500ms', for = '200ms', fault = 'files:flip=8+file=wal@n1' },
]";

/// Regression: with a node down, the final reads neither waited for the others to settle nor were repeated. And hunts
/// damaged the files of designs that do not promise to survive the loss of a node.
#[test]
fn data_of_a_lost_node_is_awaited_and_hunts_leave_out_that_fault() {
    let folder = Folder::new();
    folder.write("lost.toml", LOST_NODE);
    let run = "test -o design=crdt -w convergence --nodes 3 --schedule lost.toml --time-limit 4s";
    folder.squall_with_faults(run, &["partition", "kill", "files"]).code(1).says("n1 did not answer");
    let history = folder.latest().history();
    assert!(history.iter().filter(|event| event.f() == "final-reads").count() > 1);

    let hunt = folder.squall_once("hunt -o design=crdt -j 1 --for 1s --json");
    hunt.says("left out: files (not promised)");
}

/// Asks n2 to remove the leader n1. The request times out, and reaches n1 only after the healing. The transfer
/// is skipped if n1 leads already.
const LATE_REMOVAL: &str = "unavailable = 'skip'
step = [
    { at = '100ms', for = '100ms', fault = 'leader:transfer@n1' },
    { at = '1s', for = '2500ms', fault = 'packets:delay=1500ms@n2' },
    { at = '1100ms', for = '200ms', fault = 'membership@n1' },
]";

/// Regression: the node stayed out, and was blamed for not recovering.
#[test]
fn a_node_whose_removal_takes_effect_after_the_healing_is_added_again() {
    let folder = Folder::new();
    folder.write("late.toml", LATE_REMOVAL);
    let run = "test -w set --nodes 3 --schedule late.toml --time-limit 4s -o flag=--request-timeout-ms=100";
    folder.squall_until(run, |said| said.stdout.contains("The removal of n1 took effect after")).code(0);
}

/// Regression: this was taken for a late removal, and adding the node hid the bug.
#[test]
fn a_node_that_only_the_leader_has_dropped_is_not_added_again() {
    let run = "test -w register -n recipe --nodes 3 --bug truncated-change-stays --time-limit 7s";
    Folder::new().squall_finds_race(&format!("{run} --recover-within 3s")).says("n2 has not answered");
}
