//! A short hunt and a regression test on one small system: intact, and without their faults, their load, their rule or
//! the recovery. By day each meets one kind of sabotage, and at night all.

use std::fs;

use squall_testkit::{has, runs_long_tests, tries};

use super::{FLAGS, killed_shelf};
use crate::squall::{Folder, Said};

/// A file in the folder removes the load or the rule. The rule of the action is declared only when it is evaluated.
const TEST: &str = "import os
@action
def order(t):
    t.http('GET', ':9/order' if os.path.exists('no-load') else ':8080/order')
    if not os.path.exists('no-rule'):
        t.always(t.http('GET', ':8080/audit').status == 200, 'the audit passes')
@always
def the_shelf_answers(t):
    t.http('GET', ':9/' if os.path.exists('no-own-rule') else ':8080/')";

#[derive(Debug)]
enum Sabotage {
    Faults,
    Load,
    Rule,
    Recovery,
}

fn replace_in(folder: &Folder, name: &str, from: &str, to: &str) {
    let text = fs::read_to_string(folder.path().join(name)).unwrap();
    assert!(text.contains(from), "{text}");
    folder.write(name, text.replace(from, to));
}

/// A hunt in which a run has ended.
fn hunt(folder: &Folder, flags: &str) -> Said {
    let mut hunts = tries([5, 15, 60], "no run ended in time")
        .map(|seconds| folder.squall_once(&format!("hunt {FLAGS} -j 1 --trials 0 --for {seconds}s {flags}")));
    hunts.find(|said| !said.stdout.contains("in 0 runs")).unwrap()
}

fn assert_hunts_fail(sabotages: &[Sabotage]) {
    let intact = killed_shelf(TEST);
    hunt(&intact, "").code(2).says("inconclusive:runs");
    intact.write("squall.toml", "[hunt]\naccept = ['inconclusive', 'fault']");
    let said = hunt(&intact, "").code(0).says("inconclusive: nothing found");
    assert!(!said.stdout.contains("warning"), "{said:#?}");
    for sabotage in sabotages {
        let folder = killed_shelf(TEST);
        match sabotage {
            Sabotage::Faults => replace_in(&folder, "kill.toml", "400ms", "1h"),
            Sabotage::Load => folder.write("no-load", ""),
            Sabotage::Rule => folder.write("no-own-rule", ""),
            Sabotage::Recovery => replace_in(&folder, "shelf.toml", "'none'", "'jams'"),
        }
        let said = hunt(&folder, "--accept inconclusive --accept fault");
        assert!([1, 2].contains(&said.code), "{sabotage:?}: {said:#?}");
    }
}

fn assert_regression_tests_fail(sabotages: &[Sabotage]) {
    const FILE: &str = "the-audit-passes.squall.toml";
    let found = killed_shelf(TEST);
    replace_in(&found, "shelf.toml", "'none'", "'spoils'");
    found.squall(&format!("test {FLAGS} --keep-going")).code(1);
    found.squall_once("new regression latest").code(0);
    replace_in(&found, FILE, "runs = 5", "runs = 1");
    let fixed = || {
        let folder = killed_shelf(TEST);
        folder.write(FILE, fs::read(found.path().join(FILE)).unwrap());
        folder
    };
    fixed().squall_once(&format!("suite {FILE}")).code(0);
    for sabotage in sabotages {
        let folder = fixed();
        match sabotage {
            Sabotage::Faults => replace_in(&folder, FILE, "400ms", "1h"),
            Sabotage::Load => folder.write("no-load", ""),
            Sabotage::Rule => folder.write("no-rule", ""),
            Sabotage::Recovery => replace_in(&folder, "shelf.toml", "'none'", "'jams'"),
        }
        folder.squall_once(&format!("suite {FILE}")).code(1).says("WRONG");
    }
}

#[test]
fn a_short_hunt_exits_with_0_if_that_is_accepted_but_not_without_its_faults() {
    if has(&["python3"]) {
        assert_hunts_fail(&[Sabotage::Faults]);
    }
}

#[test]
fn a_regression_test_passes_after_the_fix_but_not_without_its_rule() {
    if has(&["python3"]) {
        assert_regression_tests_fail(&[Sabotage::Rule]);
    }
}

#[test]
fn a_short_hunt_fails_without_its_load_its_rule_or_the_recovery() {
    if runs_long_tests() && has(&["python3"]) {
        assert_hunts_fail(&[Sabotage::Load, Sabotage::Rule, Sabotage::Recovery]);
    }
}

#[test]
fn a_regression_test_fails_without_its_faults_its_load_or_the_recovery() {
    if runs_long_tests() && has(&["python3"]) {
        assert_regression_tests_fail(&[Sabotage::Faults, Sabotage::Load, Sabotage::Recovery]);
    }
}
