//! Test programs: their actions, their rules, and their own mistakes.

use std::collections::BTreeSet;

use squall_testkit::has;

use super::{till, totals};
use crate::squall::{Folder, Said};

const TEST: &str = "test -t system.toml --test test.py";

/// The action `retry` charges twice. A restart of the server breaks the last rule.
const SHOP: &str = r#"
paid = set()

@action(weight=3)
def pay(t):
    order = t.unique()
    t.http("POST", f":8080/{order}")
    paid.add(str(order))
    t.sometimes(False, "the till is full")
    print("a program may print")
    return {"order": order, "draw": t.random()}

@action
def retry(t):
    order = t.unique()
    t.http("POST", f":8080/{order}")
    t.http("POST", f"n1:8080/{order}")

@always(every="100ms")
def nobody_is_charged_twice(t):
    for order, times in t.http("GET", ":8080/").body.items():
        assert times == 1, f"order {order} was charged {times} times <b>"

@eventually(within="1s")
def no_payment_is_lost(t):
    lost = sorted(set(paid) - set(t.http("GET", ":8080/").body))[:1]
    assert not lost
"#;

fn with_program(text: &str) -> Folder {
    let folder = till("");
    folder.write("test.py", format!("from squall import *\n{text}\nrun()\n"));
    folder
}

/// The output, without the line breaks of wrapped sentences.
fn words(said: &Said) -> String {
    Vec::from_iter(said.stdout.split_whitespace().chain(said.stderr.split_whitespace())).join(" ")
}

#[test]
fn a_broken_rule_ends_the_run_and_is_reported_in_the_users_words() {
    if !has(&["python3"]) {
        return;
    }
    let folder = with_program(SHOP);
    let said = folder.squall(&format!("{TEST} --time-limit 10m")).code(1);
    for part in ["the rule \"nobody is charged twice\" was broken", "(test.py:23)", "was charged 2 times"] {
        assert!(words(&said).contains(part), "{part}: {said:#?}");
    }
    let (run, verdict) = (folder.run(), folder.run().verdict());
    let rules = verdict["parts"].as_array().unwrap().iter().find(|part| part["checker"] == "rules").unwrap();
    let step = rules["parts"][0]["anomalies"][0]["steps"][0].as_str().unwrap();
    assert!(step.starts_with("retry "), "{step}");
    assert!(!run.holds("report.html", "times <b>"), "details stay text");
    folder.squall(&format!("check {}", run.path("history.jsonl.zst").display())).code(1);
}

#[test]
fn rules_that_hold_are_counted_and_an_eventual_rule_gets_its_time() {
    if !has(&["python3"]) {
        return;
    }
    let folder = with_program(SHOP);
    folder.squall(&format!("{TEST} --actions pay --time-limit 1s")).code(0);
    let (run, history) = (folder.run(), folder.run().history());
    let performed =
        BTreeSet::from_iter(history.iter().filter(|event| event.is_client()).map(|event| event.f()));
    assert_eq!(performed, BTreeSet::from(["pay"]));
    assert_eq!(totals(&run, "no payment is lost")["true_count"], 1);
    assert_eq!(totals(&run, "the till is full")["true_count"], 0);
    assert!(run.holds("nodes/n1/client-test.log", "a program may print"));

    let said = folder.squall_finds(&format!("{TEST} --actions pay -n kill --interval 500ms --time-limit 2s"));
    for part in
        ["\"no payment is lost\" was still false", "1 s after healing", "assert not lost; lost = ['100"]
    {
        assert!(words(&said).contains(part), "{part}: {said:#?}");
    }
}

#[test]
fn rules_are_checked_beside_a_built_in_workload() {
    if !has(&["python3"]) {
        return;
    }
    let folder =
        with_program("@always\ndef three_nodes(t):\n    return t.addresses('n1') == t.addresses('n2')");
    let said = folder.squall("test --test test.py --nodes 3 --time-limit 10m").code(1);
    assert!(
        said.stdout.starts_with("INVALID  register") && words(&said).contains("three nodes"),
        "{said:#?}"
    );
}

#[test]
fn actions_may_have_the_names_of_built_in_operations() {
    if !has(&["python3"]) {
        return;
    }
    let names = "['read', 'write', 'cas', 'txn', 'transfer', 'add', 'get', 'dequeue', 'poll']";
    let folder =
        with_program(&format!("for name in {names}:\n    action(name=name)(lambda t: {{'a': [1]}})"));
    folder.squall(&format!("{TEST} --time-limit 1s")).code(0);
    folder.squall("check latest").code(0);
}

#[test]
fn a_wrong_test_is_neither_valid_nor_invalid() {
    if !has(&["python3"]) {
        return;
    }
    let action = |body: &str| {
        format!("import os, time\n@action\ndef act(t):\n    if t.unique() > 100003:\n        {body}")
    };
    let rule =
        |body: &str| format!("import time\n@action\ndef act(t): pass\n@always(timeout=3)\ndef r(t): {body}");
    let cases = [
        ("def broken(:".to_owned(), 4, "SyntaxError"),
        (String::new(), 4, "neither actions nor rules"),
        (format!("@setup\ndef prepare(t): nothing\n{}", action("pass")), 4, "NameError"),
        (action("os._exit(3)"), 2, "the test program ended (exit status: 3)"),
        (
            action("import squall; os.write(squall._take_over().fileno(), b'nonsense\\n')"),
            2,
            "not \"nonsense\"",
        ),
        (action("{}['key']"), 2, "KeyError: 'key' (test.py:6)"),
        (action("t.address('nowhere')"), 2, "there is no service or node 'nowhere'"),
        (action("time.sleep(1000)"), 2, "the test program did not answer after the faults were healed"),
        (rule("raise OSError('down')"), 2, "\"r\" could not be evaluated even once: OSError: down"),
        (rule("time.sleep(1000)"), 2, "\"r\" could not be evaluated even once: no result within 3s"),
        (action("t.always('swapped', False)"), 2, "the name of a rule is a string"),
        (
            action("import threading; threading.Thread(target=lambda: {}[1]).start()"),
            2,
            "KeyError: 1 (test.py:",
        ),
        (rule("t.unique() == 0 or int('x')"), 2, "ValueError"),
        (rule("return []"), 2, "must use assert, or return True or False"),
    ];
    let flags = "-n pause --interval 500ms --time-limit 4s --op-timeout 3s --recover-within 10s";
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let folder =
                with_program("import time\n@action\ndef act(t): time.sleep(1000 * (t.unique() == 100001))");
            let said = folder.squall_once(&format!("{TEST} --time-limit 1s --op-timeout 1s")).code(2);
            assert!(folder.run().holds("verdict.json", "never returned"), "{said:#?}");
        });
        for (text, code, error) in &cases {
            scope.spawn(move || {
                // Operations that a failed program leaves undone must not count against the system.
                let demand = if text.contains("@always") { "" } else { "--availability total" };
                let said = with_program(text).squall_once(&format!("{TEST} {flags} {demand}"));
                assert!(said.code == *code && words(&said).contains(error), "{text}: {said:#?}");
            });
        }
    });
}

#[test]
fn a_hunt_varies_the_mix_and_its_finding_can_be_repeated() {
    if !has(&["python3"]) {
        return;
    }
    let folder = with_program(SHOP);
    let said = folder.squall("hunt -t system.toml --test test.py -n none --for 2m").code(1);
    assert!(words(&said).contains("nobody is charged twice"), "{said:#?}");
    let run = folder.latest();
    assert!(
        run.holds("run.toml", "--actions") && run.holds("run.toml", "retry="),
        "{}",
        run.text("run.toml")
    );
    folder.squall(&format!("rerun {} --hits 1 -j 1", run.id())).code(1);
}

#[test]
#[cfg(target_arch = "x86_64")]
fn a_deterministic_run_repeats_the_actions_and_their_random_numbers() {
    if !has(&["python3"]) {
        return;
    }
    let folder = with_program(SHOP);
    let events = |seed: u8| {
        folder
            .squall(&format!("{TEST} --deterministic --actions pay --time-limit 1s --rate 20 --seed {seed}"))
            .code(0);
        let history = folder.latest().history();
        Vec::from_iter(history.iter().map(|event| (event.time_ns(), event.value())))
    };
    let first = events(1);
    assert!(first == events(1) && first != events(2));
}

#[test]
fn many_evaluations_leave_the_history_small() {
    if !has(&["python3"]) {
        return;
    }
    let count = if std::env::var_os("SQUALL_LONG").is_some() { 1_000_000 } else { 10_000 };
    let action = format!("for n in range({count} * (t.unique() == 100001)): t.always(True, 'a', n)");
    let folder = with_program(&format!("@action\ndef act(t):\n    {action}"));
    folder.squall(&format!("{TEST} --time-limit 1s --op-timeout 2m")).code(0);
    assert_eq!(totals(&folder.run(), "a")["true_count"], count);
    assert!(folder.run().history().iter().filter(|event| !event.is_client()).count() < 30);
}
