//! The rules that excuse a failure, and those that keep squall from accusing a correct system, each from both sides.

use squall_checkers::history::Crash;
use squall_testkit::{has, has_fuse, skip, tries};

use crate::squall::{Folder, SQUALL, Said, ended};

const RUN: &str = "test -q -t store.toml -c 2 --rate 50 --time-limit 2s";

/// A folder with a target that runs `store.py`. `None` if it cannot run here.
fn store_or_skip() -> Option<Folder> {
    has(&["python3"]).then(|| {
        let folder = Folder::new();
        folder.write("store.py", include_str!("store.py"));
        let target = r#"nodes = 1
            options = { habits = "" }
            process = [{ name = "store", argv = ["python3", "{folder}/store.py", "{habits}"] }]
            ready = { tcp = 8000 }
            [client]
            driver = "http"
            port = 8000
            eventually-within = "1s"
            http.set.add = { put = "/add/{value}", ok = 200 }
            http.set.read = { get = "/read/{run.name}", ok = 200 }
            http.queue.enqueue = { put = "/enqueue/{value}", ok = 200 }
            http.queue.dequeue = { put = "/dequeue/{run.name}", ok = 200 }
        "#;
        folder.write("store.toml", target);
        folder
    })
}

/// Runs the store with a disk that fails for a while, and with further steps, until it has not recovered and these
/// faults are confirmed.
fn with_failing_disk(folder: &Folder, habits: &str, steps: &str, kinds: &[&str]) -> Said {
    let disk = "{ at = '700ms', for = '600ms', fault = 'disk:eio-fsync=100%@n1' }";
    folder.write("faults.toml", format!("step = [{disk}, {steps}]"));
    let args = format!("{RUN} -w set --schedule faults.toml --recover-within 2s -o habits={habits}");
    let is_done = |said: &Said| said.stdout.contains("not recovered") && folder.latest().confirms(kinds);
    // A busy machine may miss the disk fault, which a longer time limit does not make up for.
    tries(0..5, "the faults did not stop the node")
        .map(|_| folder.squall_until(&args, is_done))
        .find(is_done)
        .expect("a run that has not recovered")
}

/// Regression: a disk fault excused its nodes until a kill, although squall had restarted them and they never answered.
#[test]
fn a_disk_error_excuses_a_node_until_its_next_start() {
    let Some(folder) = store_or_skip().filter(|_| has_fuse()) else { return };
    let said = with_failing_disk(&folder, "refuses", "", &["disk"]);
    assert_ne!(said.code, 1, "{said:#?}");

    with_failing_disk(&folder, "exits+hangs-at-restart", "", &["disk"]).code(1);
    let crashes = Crash::all(&folder.latest().history());
    assert_eq!(crashes[0].1.excused.as_deref(), Some("under the fault disk"));

    let restart = "{ at = '1400ms', for = '100ms', fault = 'crash-loop@n1' }";
    let said =
        with_failing_disk(&folder, "refuses+hangs-at-restart", restart, &["disk", "crash-loop"]).code(1);
    assert!(said.stdout.contains("n1 has not answered"), "{said:#?}");
}

/// Regression: `sync` and `syncfs` saved nothing, so a correct store lost data.
#[test]
fn sync_and_syncfs_make_data_survive_a_power_failure() {
    let Some(folder) = store_or_skip().filter(|_| has_fuse()) else { return };
    folder.write("power.toml", "step = [{ at = '1s', for = '100ms', fault = 'power:lost@n1' }]");
    let args = format!("{RUN} -w set --schedule power.toml -o habits");
    folder.squall_finds(&format!("{args}=no-sync")).code(1);
    let mut receipts = folder.latest().faults().into_iter().filter_map(|event| event.receipt);
    assert!(receipts.next().unwrap().measured["n1"]["oldest_ms"].is_u64());
    folder.squall_with_faults(&format!("{args}=syncfs"), &["power"]).code(0);
    if cfg!(target_arch = "x86_64") {
        folder.squall_once(&format!("{args}=syncfs --deterministic")).code(0);
    }
    // `sync` also waits for all disks of the machine.
    if squall_testkit::runs_long_tests() {
        folder.squall_with_faults(&format!("{args}=sync --op-timeout 60s"), &["power"]).code(0);
    }
}

/// Regression: an element that the queue redelivered after the final reads was "lost for good".
#[test]
fn missing_data_is_read_again_until_the_deadline() {
    let Some(folder) = store_or_skip() else { return };
    folder.squall(&format!("{RUN} -w queue -o habits=redelivers --eventually-within 5m")).code(0);
    let said = folder.squall_finds(&format!("{RUN} -w queue")).code(1);
    let words = Vec::from_iter(said.stdout.split_whitespace()).join(" ");
    assert!(words.contains("squall read again for 1 s (--eventually-within)"), "{said:#?}");
    crate::agreement::assert_all_agree(&folder.latest().path(""));
}

/// Regression: a correct server exited because it could not write its log, and the run was invalid.
#[test]
fn a_full_results_disk_is_a_failure_of_the_machine() {
    let Some(folder) = store_or_skip().filter(|_| has(&["unshare", "mount"])) else { return };
    let mount = "mkdir -p full && mount -t tmpfs -o size=256k none full";
    let in_namespace = |script: &str| ended(folder.command("unshare").args(["-rm", "sh", "-c", script]));
    if in_namespace(mount).code != 0 {
        return skip("it cannot mount a small file system");
    }
    let args = "test -q -t store.toml -w set -c 2 --time-limit 1m -o habits=chatty --results full/runs";
    let said = in_namespace(&format!("{mount} && {SQUALL} {args}")).code(3);
    assert!(said.stderr.contains("is full") && !said.stdout.contains("INVALID"), "{said:#?}");
}
