//! Existing tests as the load, through a port that is published on localhost.

use serde_json::json;
use squall_testkit::{has, runs_long_tests};

use super::{checkout, example, prepare, sh};
use crate::squall::{Folder, Said};

/// The example with this load in place of its test program, and without retries.
fn with_load(load: &str) -> Folder {
    let folder = checkout();
    folder.write("load", format!("{load}\nwithin = '1s'"));
    sh(&folder, "sed -i /^test/d app.toml; cat load >> app.toml").code(0);
    sh(&folder, "sed -i 's/range(3)/range(1)/' app.py").code(0);
    folder.write("fault.toml", "step = [{ fault = 'call:lose-request@api>payments', for = '5ms' }]");
    folder
}

/// A failure during the fault is no finding. One that lasts is, and names this test.
fn is_judged_after_the_fault(folder: &Folder, test: &str, flags: &str) {
    let had_fault = |_: &Said| folder.latest().confirms(&["call"]);
    let run =
        |args: &str| sh(folder, &format!("squall test -t app.toml --schedule fault.toml {flags} {args}"));
    folder.repeated("--time-limit 4s", had_fault, run).code(0);
    assert!(folder.latest().holds("nodes/api/api.log", "\" 503 "));
    assert!(folder.latest().holds("points.json", "test>api POST /orders"));
    // A circuit breaker that never closes again.
    sh(folder, "sed -i 's/^    return 503/    globals().update(api=lambda _: 503)\\n&/' app.py").code(0);
    folder
        .repeated("--time-limit 4s", had_fault, run)
        .code(1)
        .says("pass again")
        .says(&format!("{test} fails: "));
}

#[test]
fn only_a_test_that_passed_before_the_faults_must_pass_after_them() {
    if has(&["python3", "pytest"]) {
        let folder = with_load("[[load]]\nname = 'e2e'\nsuite = true\nrun = 'pytest --tb=line existing.py'");
        folder.write("existing.py", include_str!("existing.py"));
        let accept = "--accept tests:e2e:existing.test_that_never_passes";
        let said = sh(&folder, &format!("squall test -t app.toml -n none --time-limit 1s {accept}"));
        said.code(2).says("does not pass twice").says("test_that_passes_only_once fails");
        let accept = format!("{accept} --accept tests:e2e:existing.test_that_passes_only_once");
        is_judged_after_the_fault(&folder, "existing.test_order", &accept);
    }
}

/// Regression: every failure during a fault was excused, also an assertion that had found a double charge.
#[test]
fn an_assertion_is_a_finding_during_a_fault_unless_a_request_has_failed() {
    if !has(&["python3", "pytest"]) {
        return;
    }
    let folder = checkout();
    folder.write("test_charged.py", include_str!("charged.py"));
    folder.write("load", "[[load]]\nname = 'e2e'\nsuite = true\nrun = 'pytest --tb=line test_charged.py'");
    sh(&folder, "sed -i /^test/d app.toml; cat load >> app.toml").code(0);
    let test = |fault: &str, enough: &dyn Fn(&Said) -> bool| {
        let run =
            |args: &str| sh(&folder, &format!("squall test -t app.toml -n {fault} --interval 500ms {args}"));
        folder.repeated("--time-limit 3s", enough, run)
    };
    let has_failed = |_: &Said| folder.latest().holds("nodes/api/client-load.log", "assert 0 == 1");
    test("kill:api", &has_failed).code(0);
    // A busy machine may slow the test down, which excuses it.
    let said = test("call:lose-reply@api\\>payments", &|said| said.code == 1);
    said.code(1).says("pass if their requests succeed").says("test_once fails: assert 2 == 1");
}

#[test]
fn the_recipe_for_schemathesis_finds_an_operation_that_stays_broken() {
    if !runs_long_tests() {
        return;
    }
    let folder = with_load(&example("LOAD.md", "toml"));
    prepare(&folder, "/usr/bin/python3 -m venv .venv; .venv/bin/pip install -q 'schemathesis>=4,<5'").code(0);
    let order =
        json!({ "type": "object", "required": ["order"], "properties": { "order": { "type": "integer" } } });
    let body = json!({ "required": true, "content": { "application/json": { "schema": order } } });
    let post = json!({ "requestBody": body, "responses": { "201": { "description": "" } } });
    let paths = json!({ "/orders": { "post": post } });
    let file = json!({ "openapi": "3.0.0", "info": { "title": "", "version": "1" }, "paths": paths });
    folder.write("openapi.json", file.to_string());
    is_judged_after_the_fault(&folder, "POST /orders", "");
}

/// Regression: they had one file, so that a copy could read or remove the results of another.
#[test]
fn the_copies_of_a_suite_have_their_own_results() {
    if has(&["python3"]) {
        let folder = with_load("[[load]]\nname = 'e2e'\nsuite = true\ncopies = 3\nrun = 'sh suite.sh'");
        let write = "echo '<testcase name=\"a\"/>' > \"$SQUALL_JUNIT\"";
        folder.write("suite.sh", format!("set -C; {write} || touch shared; sleep 0.3"));
        sh(&folder, "squall test -t app.toml -n none --time-limit 2s").code(0);
        assert!(!folder.path().join("shared").exists());
    }
}
