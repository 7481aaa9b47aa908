//! A failed assertion counts wherever it is raised, and the results and errors of actions arrive as they were.

use std::fs;

use squall_checkers::history::Evaluation;
use squall_testkit::has;

use super::{TEST, program, shelf};
use crate::squall::{Folder, ended};

/// Runs a program in which each of the `failing` actions must break its rule. Its rule `settles` fails in a thread at
/// first, and must not count as broken.
#[track_caller]
fn breaks_only(folder: &Folder, file: &str, failing: &[&str]) {
    folder.squall_once(&format!("{TEST} --test {file} --keep-going --op-timeout 30s")).code(1);
    let evaluations =
        Evaluation::all(&folder.latest().history()).into_iter().map(|(_, evaluation)| evaluation);
    let mut broken: Vec<_> =
        evaluations.filter(Evaluation::breaks_rule).map(|broken| broken.rule.name).collect();
    broken.sort();
    broken.dedup();
    assert_eq!(
        broken,
        failing.iter().map(|name| format!("the assertions of {name} hold")).collect::<Vec<_>>()
    );
    let settles = crate::own::totals(&folder.latest(), "settles");
    assert_eq!([&settles["false_count"], &settles["true_count"]], [1, 1]);
}

const PYTHON: &str = r#"#!/usr/bin/python3
import asyncio, concurrent.futures, sys, threading, pytest
sys.path.append("site-packages")
import matchers
from squall import *
def check(holds=False): assert holds
async def later(): check()
def in_thread(*args): thread = threading.Thread(target=check, args=args); thread.start(); thread.join()
@action
def cleanup(t):
    try: check()
    finally: raise OSError("the clean-up failed")
@action
def future(t):
    with concurrent.futures.ThreadPoolExecutor() as pool: pool.submit(check)
@action
def gathered(t):
    async def both(): await asyncio.gather(later(), later(), return_exceptions=True)
    asyncio.run(both())
@action
def made(t): raise OSError("the books") from AssertionError("do not balance")
@action
def swallowed(t):
    try: check()
    except Exception: pass
pool = concurrent.futures.ThreadPoolExecutor(1)
action(name="value")(lambda t: pool.submit(check).exception())
@action
def group(t):
    async def both():
        async with asyncio.TaskGroup() as group: group.create_task(later())
    asyncio.run(both() if sys.version_info >= (3, 11) else later())
@action
def handled(t):
    with concurrent.futures.ThreadPoolExecutor() as pool, pytest.raises(AssertionError): pool.submit(check).result()
action(name="library")(lambda t: matchers.equal(1, 2))
action(name="pytest")(lambda t: pytest.fail("no"))
@action
def task(t):
    async def forget(): asyncio.create_task(later()); await asyncio.sleep(0.01)
    asyncio.run(forget())
action(name="thread")(lambda t: in_thread())
eventually(name="settles")(lambda t: in_thread(t.unique() > 0))
run()
"#;

#[test]
fn assertions_count_everywhere_in_python() {
    if !has(&["/usr/bin/python3", "/usr/bin/pytest-3"]) {
        return;
    }
    let folder = shelf("");
    fs::create_dir(folder.path().join("site-packages")).unwrap();
    folder.write("site-packages/matchers.py", "def equal(a, b): assert a == b");
    folder.write("test.py", PYTHON);
    ended(folder.command("chmod").args(["+x", "test.py"])).code(0);
    let failing = "cleanup future gathered group library made pytest swallowed task thread value";
    breaks_only(&folder, "test.py", &Vec::from_iter(failing.split(' ')));
}

/// A folder with the library of a language, and this test.
fn with_library(language: &str, file: &str, text: &str) -> Folder {
    let folder = shelf("");
    folder.squall(&format!("new test --lang {language} --library")).code(0);
    folder.write(file, text);
    folder
}

#[test]
fn assertions_count_everywhere_in_javascript() {
    let text = "import assert from 'node:assert';
        import { action, eventually, run } from './squall.mjs';
        const later = async (holds) => assert(holds);
        action('cause', {}, () => later(false).catch((cause) => { throw new Error('wrapped', { cause }); }));
        action('console', {}, () => console.assert(false));
        action('group', {}, () => Promise.any([later(false)]));
        action('handled', {}, () => later(false).catch(() => 2n ** 70n));
        action('settled', {}, () => Promise.allSettled([later(false)]));
        action('swallowed', {}, (t) => { try { t.assert(false); } catch {} });
        action('timer', {}, (t) => { setTimeout(() => t.assert(false)); });
        action('unawaited', {}, () => { later(false); });
        eventually('settles', {}, (t) => { later(t.unique() > 0); });
        run();";
    if has(&["node"]) {
        let folder = with_library("javascript", "test.mjs", text);
        breaks_only(
            &folder,
            "test.mjs",
            &["cause", "console", "group", "settled", "swallowed", "timer", "unawaited"],
        );
        assert!(folder.latest().history().iter().any(|event| event.value() == "1180591620717411303424N"));
    }
}

#[test]
fn assertions_count_everywhere_in_java() {
    let text = r#"import java.util.concurrent.CompletableFuture;
        public class Test extends Squall {
            static Object check(boolean holds) { assert holds; return null; }
            static Object inThread(boolean holds) throws Exception {
                Thread thread = new Thread(() -> check(holds));
                thread.start();
                thread.join();
                return null;
            }
            public static void main(String[] args) throws Exception {
                action("cause", 1, t -> CompletableFuture.runAsync(() -> check(false)).join());
                action("future", 1, t -> CompletableFuture.runAsync(() -> t.check(false, "no")) == null);
                action("keyword", 1, t -> check(false));
                action("swallowed", 1, t -> { try { t.check(false, "no"); } catch (Error error) {} return 1; });
                action("thread", 1, t -> inThread(false));
                eventually("settles", java.util.Map.of(), t -> inThread(t.unique() > 0));
                run();
            }
        }"#;
    if has(&["javac"]) {
        breaks_only(
            &with_library("java", "Test.java", text),
            "Test.java",
            &["cause", "future", "keyword", "swallowed", "thread"],
        );
    }
}

#[test]
fn assertions_count_everywhere_in_go() {
    let text = r#"package main
        func beside(t *T, holds bool) error {
            done := make(chan error)
            go func() { defer close(done); t.Assert(holds, "no") }()
            return <-done
        }
        func main() {
            Action("goroutine", 1, func(t *T) (any, error) { return nil, beside(t, false) })
            Action("recovered", 1, func(t *T) (any, error) { defer func() { recover() }(); t.FailNow(); return 1, nil })
            Eventually("settles", Times{}, func(t *T) error { return beside(t, t.Unique() > 0) })
            Run()
        }"#;
    if has(&["go"]) {
        let folder = with_library("go", "test.go", text);
        ended(folder.command("go").args(["build", "-o", "built", "test.go", "squall.go"])).code(0);
        breaks_only(&folder, "built", &["goroutine", "recovered"]);
    }
}

#[test]
fn results_reach_a_model_and_a_checker_unchanged() {
    if !has(&["python3"]) {
        return;
    }
    let (folder, results) =
        (shelf(""), "[None, 2**100 + 1, str(2**100), [-2**64], 0.1 + 0.2, 2.638344616030823e-256]");
    folder.write("test.py", program(&format!("@action\ndef get(t): return {results}[t.unique() % 6]")));
    let model = "print('{\"initial\": 0}', flush=True)
for asked in map(json.loads, sys.stdin):
    fits = asked['op']['type'] != 'ok' or asked['op']['output'] == RESULTS[asked['op']['input'] % 6]
    print(json.dumps({'id': asked['id'], 'states': [0] * fits}), flush=True)";
    let checker =
        "assert all(it['value'] in RESULTS for it in map(json.loads, sys.stdin) if it['type'] == 'ok')
print('{\"checked\": 1}')";
    for (file, text) in [("model.py", model), ("checker.py", checker)] {
        folder.write(file, format!("import json, sys\nRESULTS = {results}\n{text}"));
    }
    folder.squall(&format!("{TEST} --test test.py --model model.py --checker checker.py")).code(0);
}

#[test]
fn errors_without_faults_are_reported_and_an_action_that_stops_working_is_not_valid() {
    if !has(&["python3"]) {
        return;
    }
    let folder = shelf("test = 'test.py'");
    let run = |fails: &str| {
        let flaky = format!("@action(weight=9999)\ndef pay(t):\n    if {fails}: raise OSError('busy')");
        folder.write("test.py", program(&format!("@action\ndef rare(t): pass\n{flaky}")));
        folder.squall_once(TEST)
    };
    run("t.unique() % 3 == 0").code(2).says("without any fault, the action pay had").says("OSError: busy");
    assert!(folder.latest().oks("rare") > 0);
    run("t.unique() > 100015").code(2).says("the action pay did not succeed after");
}

/// Regression: a rule that said no with an error of its own was only "not evaluated", and held later.
#[test]
fn an_error_of_a_rule_without_any_fault_is_a_doubt() {
    if !has(&["python3"]) {
        return;
    }
    let folder = shelf("test = 'test.py'");
    let rule = "@always(every=0.1)\ndef books(t):\n    if t.unique() == 0: raise ValueError('unbalanced')";
    folder.write("test.py", program(&format!("@action\ndef idle(t): pass\n{rule}")));
    folder.squall_once(TEST).code(2).says("unbalanced").says("errors:books");
}

#[test]
fn a_command_that_cannot_run_breaks_no_rule() {
    if !has(&["python3"]) {
        return;
    }
    let run = |script: &str| {
        shelf(&format!("rule = [{{ name = 'a', run = ['python3', '-c', '{script}'] }}]")).squall_once(TEST)
    };
    run("import no_such_module").code(2).says("never held, and cannot run: ModuleNotFoundError");
    run("exit(\"7 is missing\")").code(1).says("7 is missing; it never held");
}

#[test]
fn an_assertion_that_the_test_has_caught_does_not_count() {
    if !has(&["python3"]) {
        return;
    }
    let folder = shelf("test = 'test.py'");
    for (clause, code) in [("except AssertionError", 0), ("finally", 1)] {
        let body =
            format!("    if t.unique() % 3: return\n    try: assert False\n    {clause}: open('/no/file')");
        folder.write("test.py", program(&format!("@action\ndef poll(t):\n{body}")));
        folder.squall(&format!("{TEST} --accept errors:poll")).code(code);
    }
}

#[test]
fn one_healthy_replica_does_not_settle_the_recovery() {
    if !has(&["python3"]) {
        return;
    }
    let load = "load = [{ name = 'order', copies = 2, url = 'http://{ip}:8080/order' }]";
    for (test, flaw) in [("test = 'test.py'", "limps"), (load, "jams")] {
        let folder = shelf("");
        folder.write("shelf.toml", [super::SHELF, test].concat());
        folder.write("test.py", program("@action\ndef order(t): t.http('GET', ':8080/order')"));
        folder.write("kill.toml", "step = [{ at = '1500ms', for = '100ms', fault = 'kill@n2' }]");
        let args = format!("{TEST} --nodes 2 --schedule kill.toml");
        folder.squall(&args).code(0);
        let said = folder.squall_once(&format!("{args} -o flaw={flaw} --recover-within 8s"));
        assert_ne!(said.says("before the faults, but").code, 0);
    }
}
