//! A scenario in pytest, and a test program in each language: intact, and without the faults, the load, the rule or the
//! recovery. Only the intact ones pass.

use squall_testkit::{has, runs_long_tests};

use super::scenarios::plugin_or_skip;
use super::{prepare, sh};
use crate::squall::{Folder, Said, ended};

const SHELF: &str = "
nodes = 1
options = { flaw = 'none' }
process = [{ name = 'shelf', argv = ['python3', '{folder}/shelf.py', '{ip}', '8080', '{flaw}'] }]
ready.tcp = 8080
";

const PYTHON: &str = "from squall import *
action(name='order')(lambda t: t.http('GET', ':8080/order').status)
always(name='audit')(lambda t: t.http('GET', ':8080/audit').status == 200)
run()";

const JAVASCRIPT: &str = "import { action, always, run } from './squall.mjs';
action('order', {}, async (t) => (await t.http('GET', ':8080/order')).status);
always('audit', {}, async (t) => t.assert((await t.http('GET', ':8080/audit')).status === 200));
run();";

const GO: &str = r#"package main
func main() {
    Action("order", 1, func(t *T) (any, error) { _, err := t.HTTP("GET", ":8080/order", nil); return nil, err })
    Always("audit", Times{}, func(t *T) error {
        reply, err := t.HTTP("GET", ":8080/audit", nil)
        t.Assert(err != nil || reply.Status == 200, "spoilt")
        return err
    })
    Run()
}"#;

const JAVA: &str = r#"public class Test extends Squall {
    public static void main(String[] args) throws Exception {
        action("order", 1, t -> t.http("GET", ":8080/order", null).status());
        always("audit", java.util.Map.of(), t -> t.check(t.http("GET", ":8080/audit", null).status() == 200, "spoilt"));
        run();
    }
}"#;

fn add_shelf(folder: &Folder) {
    folder.write("shelf.py", include_str!("../obligations/shelf.py"));
    folder.write("shelf.toml", SHELF);
}

/// The program with the requests for this path sent to a closed port.
fn misdirected(program: &str, path: &str) -> String {
    program.replace(&format!("8080/{path}"), &format!("8081/{path}"))
}

fn only_the_intact_program_passes(language: &str, file: &str, program: &str) {
    let folder = Folder::new();
    add_shelf(&folder);
    folder.squall(&format!("new test --lang {language} --library")).code(0);
    let run = |program: &str, kill_at: &str, flags: &str| {
        folder.write(file, program);
        if language == "go" {
            // On a busy machine, compiling can take longer than a program may take to load.
            ended(folder.command("go").args(["build", "-o", "built", file, "squall.go"])).code(0);
        }
        folder.write("kill.toml", format!("step = [{{ at = '{kill_at}', for = '100ms', fault = 'kill' }}]"));
        let test = format!("test -t shelf.toml --test {file} --schedule kill.toml -c 2 --rate 40");
        folder.squall_once(&format!("{test} --time-limit 2s {flags}"))
    };
    run(program, "1s", "").code(0);
    let sabotaged = [
        ("the fault kill", run(program, "1h", "")),
        ("order", run(&misdirected(program, "order"), "1s", "--recover-within 3s")),
        ("audit", run(&misdirected(program, "audit"), "1s", "")),
        ("not recovered", run(program, "1s", "-o flaw=jams --recover-within 3s")),
    ];
    for (named, said) in sabotaged {
        assert!([1, 2].contains(&said.code), "{said:#?}");
        said.says(named);
    }
}

#[test]
fn only_the_intact_program_passes_in_python() {
    if has(&["python3"]) {
        only_the_intact_program_passes("python", "test.py", PYTHON);
    }
}

#[test]
fn only_the_intact_program_passes_in_javascript() {
    if has(&["python3", "node"]) {
        only_the_intact_program_passes("javascript", "test.mjs", JAVASCRIPT);
    }
}

#[test]
fn only_the_intact_program_passes_in_go() {
    if runs_long_tests() && has(&["python3", "go"]) {
        only_the_intact_program_passes("go", "test.go", GO);
    }
}

#[test]
fn only_the_intact_program_passes_in_java() {
    if runs_long_tests() && has(&["python3", "javac"]) {
        only_the_intact_program_passes("java", "Test.java", JAVA);
    }
}

/// Runs the scenarios of `sabotaged.py` that match a pattern.
fn scenarios(folder: &Folder, pattern: &str) -> Said {
    add_shelf(folder);
    folder.write("audit.py", PYTHON);
    folder.write("blind.py", misdirected(PYTHON, "audit"));
    folder.write("test_sabotaged.py", include_str!("sabotaged.py"));
    sh(folder, &format!("pytest test_sabotaged.py -k '{pattern}'")).code(1)
}

#[test]
fn only_the_intact_scenario_passes_in_pytest() {
    let Some(folder) = plugin_or_skip() else { return };
    let said = scenarios(&folder, "not subtests").says("test_sabotaged.py .FFFFFs ");
    said.says("injects nothing without `with`")
        .says("its call was not made")
        .says("could not be evaluated")
        .says("\"audit\" was broken")
        .says("::test_fails passes\" was broken");
}

/// Regression: the scenario was judged after its first subtest.
#[test]
fn a_rule_counts_after_the_first_subtest() {
    if !runs_long_tests() {
        return;
    }
    let Some(folder) = plugin_or_skip() else { return };
    prepare(&folder, "/usr/bin/python3 -m venv .venv; .venv/bin/pip install -q 'pytest>=9,<10'").code(0);
    scenarios(&folder, "subtests").says("\"audit\" was broken");
}
