//! The rule that the judge asks checkers for their properties, so that it treats a user's workload like a built-in one.

use squall_workloads::workload::{ALL, MAELSTROM, VARIANTS};

use crate::sources::{assert_none, crates};

#[test]
fn the_judge_names_no_workload() {
    let workloads = ALL.iter().chain(MAELSTROM.iter()).chain(VARIANTS.iter());
    let names = Vec::from_iter(workloads.map(|entry| format!("\"{}\"", entry.name)));
    let checkers = &crates()["checkers"];
    let modules =
        Vec::from_iter(checkers.iter().filter(|(module, _)| module.starts_with(&["judge".to_owned()])));
    assert!(!modules.is_empty(), "the judge has moved");
    let places = modules.into_iter().flat_map(|(module, code)| {
        let lines = code.lines().filter(|line| names.iter().any(|name| line.contains(name)));
        lines.map(|line| format!("{}: {line}", module.join("::")))
    });
    assert_none("Declare this in Checker::properties", places);
}
