//! The shape of the controller: short functions, and one module that tells environments apart.

use crate::sources::{assert_none, crates, rust_files};

#[test]
fn only_the_environment_module_distinguishes_environments() {
    let mut found = Vec::new();
    for (module, code) in &crates()["harness"] {
        // Variants begin with a capital letter, and functions do not.
        let names_a_variant = |line: &&str| {
            line.split("Environment::").skip(1).any(|rest| rest.starts_with(|c: char| !c.is_lowercase()))
                || line.contains("supervision::is_active")
        };
        if module.first().is_none_or(|top| top != "environment") {
            found.extend(
                code.lines().filter(names_a_variant).map(|line| format!("{}: {line}", module.join("::"))),
            );
        }
    }
    assert_none("Ask the environment for a feature of its table", found);
}

#[test]
fn only_the_schedule_spec_reads_and_writes_the_toml_of_schedules() {
    let mut found = Vec::new();
    for (package, modules) in crates() {
        for (module, code) in modules {
            let place = format!("{package}::{}", module.join("::"));
            let has_schedules = ["harness::hunt", "nemeses::"].iter().any(|start| place.starts_with(start));
            let has_toml = ["toml::", "[[phase.", "]]\\n"].iter().any(|text| code.contains(text));
            if has_schedules && has_toml && !place.starts_with("nemeses::schedule::spec") {
                found.push(place);
            }
        }
    }
    assert_none("Build or edit a ScheduleSpec", found);
}

/// The first line and the length of each function, as rustfmt lays it out.
fn functions(text: &str) -> Vec<(&str, usize)> {
    let lines = Vec::from_iter(text.lines());
    let is_modifier = |word: &&str| word.starts_with("pub") || ["const", "async", "unsafe"].contains(word);
    let length = |at: usize| {
        let line = lines[at];
        line.split_whitespace().find(|word| !is_modifier(word)).filter(|word| *word == "fn")?;
        let end = format!("{}}}", &line[..line.len() - line.trim_start().len()]);
        let is_short = line.ends_with([';', '}']);
        Some((line, if is_short { 1 } else { lines[at..].iter().position(|line| *line == end)? + 1 }))
    };
    (0..lines.len()).filter_map(length).collect()
}

#[test]
fn no_function_of_the_controller_has_more_than_120_lines() {
    let mut found = Vec::new();
    for (path, text) in rust_files().iter().filter(|(path, _)| path.starts_with("harness/src")) {
        let long = functions(text).into_iter().filter(|(_, length)| *length > 120);
        found.extend(long.map(|(first, length)| format!("{}: {length} lines: {first}", path.display())));
    }
    assert_none("Split the function", found);
}

#[test]
fn a_function_ends_at_the_brace_with_its_indentation() {
    let text = "impl A {\n    pub(crate) async fn a() {\n        if b {\n        }\n    }\n    fn c();\n}\n";
    assert_eq!(functions(text), [("    pub(crate) async fn a() {", 4), ("    fn c();", 1)]);
}
