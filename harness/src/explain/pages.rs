//! The tables and pictures of the manual that are generated from the data of `squall explain`.
//!
//! Tests check that they are up to date. `SQUALL_DOCS=write cargo test -p squall --lib explain::pages` regenerates
//! them.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use squall_checkers::profile::{REGISTERS, Rung, TRANSACTIONS};
use squall_checkers::registry::{self, MODELS, find_model};
use squall_testkit::pages;

use super::{examples, picture, topic, topics};

/// Compares a file in `harness/docs` with the generated text: the whole file for a picture, or for a page the table
/// that has the same header line.
fn hold(file: &str, made: &str) {
    let assert = if file.ends_with(".svg") { pages::assert_generated } else { pages::assert_generated_table };
    assert(file, made, "-p squall --lib explain::pages");
}

/// The meaning of a model, in one phrase.
fn about(name: &str) -> &'static str {
    let topic = topic(name).filter(|topic| topic.kind == "model").map(|topic| topic.about.as_str());
    let checker = || registry::all().find(|entry| entry.name == name).map(|entry| entry.about);
    topic.or_else(|| find_model(name).ok().map(|model| model.about)).or_else(checker).expect("a known model")
}

/// The table cell for a command; empty if there is none.
fn live(command: Option<String>) -> String {
    command.map(|command| format!("`{command}`")).unwrap_or_default()
}

fn model_table(title: &str, rungs: &[Rung]) -> String {
    let mut table = format!("| {title} | means | broken when | on a running system |\n|---|---|---|---|\n");
    for Rung { name, .. } in rungs {
        let example = examples::of(name).unwrap_or_else(|| panic!("{name} has no example"));
        let _ = writeln!(
            table,
            "| `{name}` | {} | {} | {} |",
            about(name),
            example.about,
            live(example.live(name))
        );
    }
    table
}

#[test]
fn models_are_drawn_and_listed_as_the_checkers_have_them() {
    hold("reference/models-registers.svg", &picture::svg("Models of registers", REGISTERS));
    hold("reference/models-transactions.svg", &picture::svg("Models of transactions", TRANSACTIONS));
    hold("reference/MODELS.md", &model_table("of registers", REGISTERS));
    hold("reference/MODELS.md", &model_table("of transactions", TRANSACTIONS));
    let listed = |name: &str| REGISTERS.iter().chain(TRANSACTIONS).any(|rung| rung.name == name);
    let mut others = "| others | means | broken when | on a running system |\n|---|---|---|---|\n".to_owned();
    for model in MODELS.iter().filter(|model| !listed(model.name)) {
        let example = examples::of(model.name).unwrap_or_else(|| panic!("{} has no example", model.name));
        let _ = writeln!(
            others,
            "| `{}` | {} | {} | {} |",
            model.name,
            model.about,
            example.about,
            live(example.live(model.name))
        );
    }
    hold("reference/MODELS.md", &others);
}

#[test]
fn the_glossary_has_every_word_and_every_anomaly() {
    for (kind, title) in [("word", "word"), ("anomaly", "anomaly")] {
        let mut terms: Vec<_> = topics().filter(|topic| topic.kind == kind).collect();
        terms.sort_by_key(|topic| topic.name.to_lowercase());
        let mut table = format!("| {title} | |\n|---|---|\n");
        terms.iter().for_each(|topic| table += &format!("| `{}` | {} |\n", topic.name, topic.about));
        hold("reference/GLOSSARY.md", &table);
    }
}

/// The terms that a page defines, which are in italics.
fn defined_terms(page: &str) -> Vec<String> {
    let without_blocks: String = page.split("```").step_by(2).collect();
    let prose: String = without_blocks.split('`').step_by(2).collect();
    prose
        .replace("**", "")
        .split('*')
        .skip(1)
        .step_by(2)
        .map(|term| term.to_lowercase().replace('\n', " "))
        .collect()
}

#[test]
fn every_term_that_a_guide_defines_is_explained() {
    assert_eq!(
        defined_terms("A *crash\npoint* is **no** `*.go`.\n```\n*\n```\n*Gaps*"),
        ["crash point", "gaps"]
    );
    let mut terms = ["hunt", "finding", "trial", "probe", "strategy"].map(String::from).to_vec();
    for file in fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/guide")).unwrap() {
        let path = file.unwrap().path();
        if path.extension().is_some_and(|extension| extension == "md") {
            terms.extend(defined_terms(&fs::read_to_string(path).unwrap()));
        }
    }
    assert!(terms.len() > 20, "{terms:?}");
    let is_word = |name: &str| topic(name).is_some_and(|topic| topic.kind == "word");
    let endings = [("", ""), ("s", ""), ("es", ""), ("ies", "y")];
    terms.retain(|term| {
        !endings.iter().any(|(plural, one)| {
            term.strip_suffix(plural).is_some_and(|stem| is_word(&format!("{stem}{one}")))
        })
    });
    assert!(terms.is_empty(), "add these to texts/words.toml: {terms:?}");
}

#[test]
fn the_table_of_op_sets_is_current() {
    let mut table = "| op set | operations |\n|---|---|\n".to_owned();
    for op_set in squall_workloads::op_set::OP_SETS {
        let _ = writeln!(table, "| `{}` | {} |", op_set.name, op_set.operations);
    }
    hold("reference/OP-SETS.md", &table);
}

/// The registry supplies the first four columns. The others are measured by the bench `faults`, and are kept.
#[test]
fn the_table_of_faults_is_current() {
    let file = "reference/FAULTS.md";
    let page =
        fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("docs").join(file)).expect("a page");
    let mut table =
        "| nemesis | mechanism | receipt | healing | confirmed | to inject | to heal |\n".to_owned();
    table += "|---|---|---|---|---|---|---|\n";
    for entry in squall_nemeses::registry::BUILT_IN.iter().filter(|entry| entry.name != "none") {
        let row = page.lines().find(|row| row.starts_with(&format!("| `{}` |", entry.name)));
        let measured = row.and_then(|row| row.splitn(6, '|').nth(5)).unwrap_or(" | | |");
        let _ = writeln!(table, "{}{measured}", entry.row());
    }
    hold(file, &table);
}
