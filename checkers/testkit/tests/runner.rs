//! Tests the runner behind `.ci/test` by running it on this binary, and checks its counts, skipped tests and exit code.

use std::env;
use std::process::{Command, ExitCode};

use squall_testkit::{harness, has, skip, tries};

/// If this environment variable is set, the binary offers the sample tests instead of its real ones.
const SAMPLES: &str = "SQUALL_TEST_SAMPLES";

const SAMPLE_TESTS: [(&str, fn()); 10] = [
    ("passes", || assert!(has(&["sh"]))),
    ("passes_too", || println!("the word skipped in the output is no skip")),
    ("lacks_a_program", || assert!(!has(&["sh", "no-such-program"]))),
    ("skips_twice_on_another_thread", || {
        std::thread::spawn(|| ["one reason", "another reason"].map(skip)).join().unwrap();
    }),
    ("skips_in_a_child", || {
        let mut child = Command::new(env::current_exe().unwrap());
        assert!(child.args(["--exact", "lacks_a_program"]).status().unwrap().success());
    }),
    ("needs_one_try", || assert!(tries(1..9, "never printed").any(|nth| nth == 1))),
    ("needs_three_tries", || assert!(tries(1..9, "no fault took effect").any(|nth| nth == 3))),
    ("is_unreliable", || assert!(tries(1..9, "no fault took effect").any(|nth| nth == 7))),
    ("exits_early", || std::process::exit(0)),
    ("fails_after_a_skip", || {
        skip("a reason that must not hide the failure");
        panic!("the message of the failure");
    }),
];

const TESTS: [(&str, fn()); 6] = [
    ("a_skipped_test_is_listed_and_never_counted_as_passed", skipped_tests),
    ("a_test_that_needed_another_try_is_named_with_its_reasons", repeated_tests),
    ("a_run_fails_above_its_budget_of_further_tries", too_many_tries),
    ("a_failure_is_shown_at_the_end_and_fails_the_run", a_failure),
    ("a_test_that_exits_before_its_end_has_failed", || assert_eq!(run_samples(&["exits_early"]).0, 1)),
    ("a_filter_that_matches_nothing_is_an_error", || assert_eq!(run_samples(&["no-such-test"]).0, 2)),
];

fn main() -> ExitCode {
    let tests: &[_] = if env::var_os(SAMPLES).is_some() { &SAMPLE_TESTS } else { &TESTS };
    harness::main(tests.iter().map(|&(name, test)| (name.to_owned(), test)), |test| {
        test();
        Ok(())
    })
}

/// Runs the sample tests through the runner, and returns its exit code and output.
fn run_samples(filters: &[&str]) -> (i32, String) {
    let artifact = serde_json::json!({
        "executable": env::current_exe().unwrap(),
        "manifest_path": env!("CARGO_MANIFEST_PATH"),
        "profile": {"test": true},
        "target": {"kind": ["test"], "name": "samples"},
    });
    let artifacts = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&artifacts, artifact.to_string()).unwrap();
    let mut runner = Command::new(env!("CARGO_BIN_EXE_run-tests"));
    let output =
        runner.arg(artifacts.path()).arg("--no-doc").args(filters).env(SAMPLES, "1").output().unwrap();
    (output.status.code().unwrap(), String::from_utf8(output.stdout).unwrap())
}

fn skipped_tests() {
    let (code, output) = run_samples(&["passes", "lacks", "skips", "entry"]);
    let end = "\
== skipped tests
another reason; one reason
    testkit/samples skips_twice_on_another_thread
not installed: no-such-program
    testkit/samples lacks_a_program
    testkit/samples skips_in_a_child

2 passed, 0 failed, 3 skipped in ";
    assert!(code == 0 && output.contains(end), "{code}: {output}");
}

fn repeated_tests() {
    let (code, output) = run_samples(&["needs"]);
    let end = "\
== tests that needed another try
testkit/samples needs_three_tries
    no fault took effect
    no fault took effect

2 passed, 0 failed, 0 skipped in ";
    assert!(code == 0 && output.contains(end) && output.ends_with("; 1 needed another try\n"), "{output}");
}

fn too_many_tries() {
    let (code, output) = run_samples(&["is_unreliable"]);
    assert!(code == 1 && output.contains("6 further tries exceed the budget of 5"), "{code}: {output}");
}

fn a_failure() {
    let (code, output) = run_samples(&["passes", "lacks", "skip"]);
    let end = "== failed tests\n    testkit/samples fails_after_a_skip\n\n2 passed, 1 failed, 3 skipped in ";
    assert!(code == 1 && output.contains(end), "{code}: {output}");
    assert!(output.contains("the message of the failure"), "{output}");
}
