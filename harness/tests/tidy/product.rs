//! Rules for product code: the libraries without their tests, comments and blank lines.

use crate::sources::{assert_none, crates};

#[test]
fn only_the_runner_and_the_supervisor_start_the_harness_again() {
    let starts_itself = |code: &str| {
        code.contains("Command::new")
            && ["current_exe", "/proc/self/exe"].iter().any(|way| code.contains(way))
    };
    let harness = &crates()["harness"];
    let places = harness.iter().filter(|(_, code)| starts_itself(code)).map(|(module, _)| module.join("::"));
    // The supervisor of a deterministic run starts the controller of that same run.
    let expected = ["environment::supervised", "runner"];
    assert_eq!(places.collect::<Vec<_>>(), expected, "child runs go through the runner");
}

#[test]
fn no_code_compares_the_name_of_a_checker_with_a_literal() {
    let comparisons = [" == \"", " != \"", ".starts_with(\"", ".ends_with(\"", ".contains(\"", ".as_str() {"];
    let compares = |line: &&str| {
        let is_compared = |name| comparisons.iter().any(|how| line.contains(&format!("{name}{how}")));
        [".checker", "checker.name()", "checker.name"].into_iter().any(is_compared)
            || line.contains("\"linearizable-\"")
    };
    let mut found = Vec::new();
    for (folder, modules) in crates() {
        for (module, code) in modules {
            found.extend(
                code.lines().filter(compares).map(|line| format!("{folder} {}: {line}", module.join("::"))),
            );
        }
    }
    assert_none("Ask the table of models, or the checker's properties", found);
}
