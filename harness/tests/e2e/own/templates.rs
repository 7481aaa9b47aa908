//! The test programs that `squall new test` writes run unchanged, and report a broken rule and their own mistakes.

use std::fs;

use squall_testkit::{has, runs_long_tests};

use super::totals;
use crate::squall::{Folder, Said, ended};

/// The output, without the line breaks of wrapped sentences.
fn words(said: &Said) -> String {
    Vec::from_iter(said.stdout.split_whitespace()).join(" ")
}

fn works_at_once(language: &str, program: &str, file: &str, library: &str) {
    if !has(&[program]) {
        return;
    }
    let folder = Folder::new();
    let next = folder.squall(&format!("new test --lang {language}")).code(0).line("next").to_owned();
    let text = fs::read_to_string(folder.path().join(file)).unwrap();
    assert!(text.lines().count() < 80 && folder.path().join(library).is_file());
    folder.write(library, "an old version");
    folder.squall(&format!("new test --lang {language} --library")).code(0);
    if language == "go" {
        // On a busy machine, compiling Go's library can take longer than a program may take to load.
        ended(folder.command("go").args(["build", "-o", "built", file, library])).code(0);
    }
    let test = format!("test --test {file} --time-limit 2s");
    let is_booked = |_: &Said| folder.latest().holds("verdict.json", "no seat is sold twice");
    folder.squall_until(if runs_long_tests() { &next["squall ".len()..] } else { &test }, is_booked).code(0);
    for rule in ["no seat is sold twice", "the last booking is stored", "no booking is lost"] {
        assert!(totals(&folder.latest(), rule)["true_count"].as_u64().unwrap() > 0, "{rule}");
    }

    // Bookings go to another key than the one that the rules read.
    folder.write(file, text.replace("/cas", "-other/cas"));
    let said = folder.squall_finds(&test);
    let line = 1 + text.lines().position(|line| line.contains("but the store has")).unwrap();
    for part in ["\"the last booking is stored\" was broken", &format!("({file}:{line})"), "the store has"] {
        assert!(words(&said).contains(part), "{part}: {said:#?}");
    }

    folder.write(file, text.replace(":8080/v1", "nowhere:8080/v1"));
    let said = folder.squall_once(&test).code(2);
    for part in ["the test program has a bug", "there is no service or node", &format!("({file}:")] {
        assert!(words(&said).contains(part), "{part}: {said:#?}");
    }
}

#[test]
fn a_new_test_works_at_once_in_python() {
    works_at_once("python", "python3", "test.py", "squall.py");
}

#[test]
fn a_new_test_works_at_once_in_javascript() {
    works_at_once("javascript", "node", "test.js", "squall.mjs");
}

#[test]
fn a_new_test_works_at_once_in_go() {
    works_at_once("go", "go", "test.go", "squall.go");
}

#[test]
fn a_new_test_works_at_once_in_java() {
    works_at_once("java", "javac", "Test.java", "Squall.java");
}

/// Earlier versions wrote the library into the test.
#[test]
fn a_test_in_go_needs_the_library_unless_it_contains_it() {
    if !has(&["go"]) {
        return;
    }
    let folder = Folder::new();
    folder.squall("new test --lang go --folder my").code(0);
    let [test, library] =
        ["my/test.go", "my/squall.go"].map(|file| fs::read_to_string(folder.path().join(file)).unwrap());
    folder.write("my/whole.go", library + test.split_once("\n)\n").unwrap().1);
    ended(folder.command("go").args(["build", "my/whole.go"])).code(0);
    for file in ["test.go", "whole.go"] {
        folder.squall(&format!("test --test my/{file} --dry-run")).code(0);
    }
    fs::remove_file(folder.path().join("my/squall.go")).unwrap();
    let said = folder.squall("test --test my/test.go --dry-run").code(4);
    assert!(said.stderr.contains("--lang go --library"), "{said:#?}");
}
