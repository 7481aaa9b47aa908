//! One table says which anomalies belong together.

use std::fs;

use crate::sources::{assert_none, in_workspace, statements};

/// The places that may list the names of anomalies.
const OWNERS: [&str; 5] = [
    "results::anomalies",
    // The checkers report them, and each bug of the reference KV names those that it causes.
    "checkers::",
    "targets/refkv::catalog",
    // Finds the page that explains a name.
    "harness::explain",
    // Some workloads are named after the anomaly that they look for.
    "workloads::workload::registry",
];

/// The anomalies that `squall explain` knows, as string literals, and the constants for them.
fn names() -> Vec<String> {
    let mut names = Vec::new();
    for file in fs::read_dir(in_workspace("harness/src/explain/texts")).unwrap() {
        let texts: toml::Table = fs::read_to_string(file.unwrap().path()).unwrap().parse().unwrap();
        for entry in texts["entry"].as_array().unwrap() {
            if entry.get("kind").and_then(toml::Value::as_str) == Some("anomaly") {
                let name = entry["name"].as_str().unwrap();
                names.extend([format!("{name:?}"), name.to_uppercase().replace('-', "_")]);
            }
        }
    }
    names
}

/// Whether two names are items of one array, or alternatives of one pattern.
fn lists_names(code: &str, names: &[String]) -> bool {
    let is_name = |item: &&str| names.iter().any(|name| name == item.trim());
    let mut arrays = code.split('[').skip(1).filter_map(|rest| rest.split(']').next());
    let words: Vec<&str> = code.split([' ', '(', ')']).collect();
    arrays.any(|items| items.split([',', '(', ')']).filter(is_name).count() > 1)
        || words.windows(3).any(|words| words[1] == "|" && is_name(&words[0]) && is_name(&words[2]))
}

#[test]
fn only_the_table_lists_the_names_of_anomalies() {
    let names = names();
    for list in
        [r#"["lost-write", "own", "G0"]"#, "[CRASH, NOT_RECOVERED]", r#"matches!(kind, "G0" | "G1c")"#]
    {
        assert!(lists_names(list, &names), "{list}");
    }
    let breaks = |(place, code): &(String, String)| {
        !OWNERS.iter().any(|owner| place.starts_with(owner)) && lists_names(code, &names)
    };
    let places = statements().into_iter().filter(breaks).map(|(place, code)| format!("{place}: {code:.200}"));
    assert_none("Give the anomalies a meaning in results/src/anomalies.rs, and ask that", places);
}
