//! Hunts, reruns and known findings claim no more than their runs have shown.

use std::fs;

use squall_results::Store;
use squall_results::hunt::{HuntRun, Outcome};
use squall_testkit::has;

use super::{program, shelf};
use crate::squall::{Folder, Said};

const FLAGS: &str = "-c 2 --rate 40 --time-limit 1s";

fn hunt(folder: &Folder, flags: &str) -> Said {
    folder.squall_once(&format!("hunt -t shelf.toml -j 1 --nodes 1 {FLAGS} {flags}"))
}

/// Adds the first finding of a hunt with `--json` to the known ones.
fn accept(folder: &Folder, hunted: Said) -> Said {
    let id = hunted.code(1).json()["findings"][0]["id"].as_str().unwrap().to_owned();
    folder.squall_once(&format!("known add {id} --reason accepted")).code(0)
}

#[test]
fn a_hunt_fails_if_its_test_program_failed_once() {
    if !has(&["python3"]) {
        return;
    }
    let folder = shelf("test = 'test.py'");
    folder.write(
        "test.py",
        program("import os\n@action\ndef a(t): os.path.exists('once') or {}[open('once', 'w')]"),
    );
    hunt(&folder, "-n none --for 8s --junit junit.xml").code(2).says("the test program has a bug: KeyError");
    assert!(fs::read_to_string(folder.path().join("junit.xml")).unwrap().contains("<error"));
}

#[test]
fn a_known_assertion_stays_known_when_it_moves_and_accepts_no_other() {
    if !has(&["python3"]) {
        return;
    }
    let folder = shelf("test = 'test.py'");
    let with = |head: &str| {
        folder.write(
            "test.py",
            program(&format!("{head}\n@action\ndef a(t):\n    assert price\n    assert paid")),
        );
    };
    with("price, paid = 0, 1");
    accept(&folder, hunt(&folder, "-n none --trials 0 --json"))
        .says("accepts every failure of this assertion");
    with("\nprice, paid = 0, 1");
    hunt(&folder, "-n none --for 6s --accept inconclusive").code(0).says("known broken rule");
    with("price, paid = 1, 0");
    hunt(&folder, "-n none --trials 0").code(1).says("assert paid");
}

/// A caller that adds numbers. Files say whether it `posts` them, and whether it `retries` a call that fails.
const CALLER: &str = "import itertools, os, sys, time, urllib.request
os.chdir(sys.argv[1])
for number in itertools.count():
    for _ in range(1 + os.path.exists('retries')):
        try: urllib.request.urlopen(f'http://shelf:8080/add/{number}', b'' if os.path.exists('posts') else None); break
        except OSError: pass
    time.sleep(0.05)";

#[test]
fn a_rerun_and_a_known_finding_keep_to_the_call_that_the_bug_needs() {
    if !has(&["python3"]) {
        return;
    }
    let folder = shelf("");
    folder.write(
        "pair.toml",
        "nodes = 2\ntest = 'test.py'\nprocess = [
        { name = 'shelf', on = [1], argv = ['python3', '{folder}/shelf.py', '{ip}', '8080', 'none'] },
        { name = 'api', on = [2], argv = ['python3', '{folder}/caller.py', '{folder}'] }]",
    );
    let items = "t.http('GET', 'shelf:8080/read').body";
    let test = format!(
        "@setup\ndef a(t): assert {items}\n@always\ndef once(t): assert len(it := {items}) == len(set(it))"
    );
    folder.write("test.py", program(&test));
    folder.write("caller.py", CALLER);
    folder.write("lose.toml", "step = [{ for = '10ms', fault = 'call:lose-reply@api>shelf' }]");
    folder.write("retries", "");
    let hunt = || {
        folder.squall_once(&format!("hunt -t pair.toml --schedule lose.toml -j 1 --trials 0 --json {FLAGS}"))
    };
    accept(&folder, hunt()).says("rests on a guess").says("at reply:api>shelf GET /add/N");
    let rerun = format!("rerun {} --runs 2", folder.latest().id());

    folder.write("posts", "");
    hunt().code(1).says("POST /add/N");
    fs::remove_file(folder.path().join("retries")).unwrap();
    folder.squall_once(&rerun).code(2).says("a fault at `api>shelf GET /add/N` did not take effect");
    fs::remove_file(folder.path().join("posts")).unwrap();
    folder.squall_once(&rerun).code(0).says("with 95 % confidence, fewer than 78 % of runs");

    folder.write("lose.toml", "step = [{ for = '10ms', fault = 'call:lose-reply@api>shelf GET /ad' }]");
    let flags = format!("-t pair.toml --schedule lose.toml {FLAGS}");
    folder
        .squall_once(&format!("test {flags}"))
        .code(2)
        .says("the nearest calls seen: `api>shelf GET /add/N`");
    folder.squall_once(&format!("hunt {flags} -j 1 --for 10s")).code(2).says("never occurred");
}

/// Regression: the trials without the kill ended before the bug could show, and so "established" the kill.
#[test]
fn a_bug_that_needs_only_time_is_not_blamed_on_a_fault_that_prolongs_the_run() {
    if !has(&["python3"]) {
        return;
    }
    let folder = shelf("test = 'test.py'");
    let test = "import time\ntimes = []\n@action\ndef use(t):\n    times.append(time.time())
    assert times[-1] - times[0] < 2.5\n    t.http('GET', ':8080/')";
    folder.write("test.py", program(test));
    folder.write("kill.toml", "step = [{ at = '500ms', for = '100ms', fault = 'kill' }]");
    hunt(&folder, "--schedule kill.toml -o flaw=starts-slowly").code(1).says("hold\" without faults");
}

#[test]
fn thousands_of_broken_rules_are_one_finding() {
    if !has(&["python3"]) {
        return;
    }
    let folder = shelf("test = 'test.py'");
    let test = "@setup\ndef a(t):\n    for n in range(8000): t.always(False, f'order {n} is paid')
@action\ndef b(t): pass";
    folder.write("test.py", program(test));
    hunt(&folder, "-n none --trials 0").code(1).says("1 new finding").says("Move ids");
}

#[test]
fn a_new_anomaly_of_a_checker_is_found_behind_many_known_ones() {
    if !has(&["python3"]) {
        return;
    }
    let folder = shelf("load = [{ name = 'idle', run = 'true' }]");
    let line = r#"print('{"anomaly": "%s", "witness": [1], "safety": true}' % name)"#;
    folder.write("many.py", format!("for name in ['late-mail'] * 200 + ['double-charge']: {line}"));
    folder.write("squall-known.toml", "known = [{ anomaly = 'late-mail', reason = 'harmless' }]");
    hunt(&folder, "-n none --trials 0 --checker many.py").code(1).says("INVALID double-charge");
}

#[test]
fn trials_begin_while_the_first_run_waits_for_its_recovery() {
    if !has(&["python3"]) {
        return;
    }
    let folder = shelf("test = 'test.py'");
    folder.write("test.py", program("@action\ndef order(t): t.http('GET', ':8080/order')"));
    let args =
        "hunt -t shelf.toml -o flaw=jams -n kill --rate 20 --recover-within 25s --trials 1 --for 8m -j 2";
    let said = folder.squall_once(args).code(1);
    let hunt = Store::open(folder.latest().path("..")).hunts(|_| true).next().unwrap();
    let finding = hunt.findings().remove(0);
    assert!(finding.title(&hunt).starts_with("not-recovered after a kill"), "{said:#?}");
    assert!(finding.runs(&hunt).iter().all(|(run, _)| run.duration_s > 25.0), "{said:#?}");
    let first = hunt.runs_with(Outcome::Invalid).next().unwrap();
    let has_begun_early = |run: &HuntRun| run.trial && run.after_s - run.duration_s < first.after_s;
    assert!(hunt.runs.iter().any(has_begun_early), "{said:#?}");
}
