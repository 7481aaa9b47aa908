//! Validates the files that squall writes against their schemas.

use serde_json::Value;
use squall_results::SCHEMAS;

use crate::squall::{Folder, RunDir};

/// The files without a schema: they are for people or for other tools, or are copies of the user's files.
const OTHERS: [&str; 4] = ["report.html", "squall.log", "nodes", "schedule.toml"];

fn schema(file: &str) -> Value {
    let (_, text) =
        SCHEMAS.iter().find(|(name, _)| *name == file).unwrap_or_else(|| panic!("{file} has no schema"));
    serde_json::from_str(text).unwrap()
}

/// Validates a value, supporting only the keywords that our schemas use. Any other keyword is an error in the schema.
fn problem(root: &Value, schema: &Value, value: &Value) -> Option<String> {
    let wrong = |what: &str| Some(format!("{what}: {value}"));
    for (keyword, rule) in schema.as_object().unwrap() {
        let found = match keyword.as_str() {
            "additionalProperties" if rule.is_object() => {
                value.as_object().and_then(|map| map.values().find_map(|item| problem(root, rule, item)))
            }
            "$schema" | "$defs" | "title" | "description" | "required" | "additionalProperties" => None,
            "$ref" => {
                let place = rule.as_str().unwrap().trim_start_matches('#');
                problem(root, root.pointer(place).unwrap(), value)
            }
            "type" => {
                let is = match rule.as_str().unwrap() {
                    "object" => value.is_object(),
                    "array" => value.is_array(),
                    "string" => value.is_string(),
                    "boolean" => value.is_boolean(),
                    "integer" => value.is_i64() || value.is_u64(),
                    "number" => value.is_number(),
                    other => panic!("type {other}"),
                };
                if is { None } else { wrong(&format!("no {rule}")) }
            }
            "properties" => {
                let known = rule.as_object().unwrap();
                let required = schema["required"].as_array().unwrap();
                let missing = required.iter().find(|name| value.get(name.as_str().unwrap()).is_none());
                let closed = schema["additionalProperties"] == false;
                let inside = |(name, value): (&String, &Value)| match known.get(name) {
                    Some(schema) => problem(root, schema, value).map(|what| format!("{name}: {what}")),
                    None if closed => Some(format!("{name} is not described")),
                    None => None,
                };
                missing
                    .map(|name| format!("{name} is missing"))
                    .or_else(|| value.as_object()?.iter().find_map(inside))
            }
            "items" => {
                value.as_array().and_then(|items| items.iter().find_map(|item| problem(root, rule, item)))
            }
            "anyOf" => {
                let problems: Vec<Option<String>> =
                    rule.as_array().unwrap().iter().map(|schema| problem(root, schema, value)).collect();
                if problems.contains(&None) { None } else { problems.into_iter().next().flatten() }
            }
            "enum" if rule.as_array().unwrap().contains(value) => None,
            "const" if rule == value => None,
            "enum" | "const" => wrong(&format!("none of {rule}")),
            "minimum" if value.as_f64() >= rule.as_f64() => None,
            "minimum" => wrong("too small"),
            // These constraints on strings and lengths are only hints for editors, and are not checked here.
            "pattern" | "maxLength" | "minItems" | "maxItems" | "uniqueItems" => None,
            other => panic!("the schemas have the keyword {other}"),
        };
        if found.is_some() {
            return found;
        }
    }
    None
}

/// The JSON documents in a file; a JSON Lines file has one per line.
fn documents(run: &RunDir, file: &str) -> Vec<Value> {
    let lines = |text: &str| text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    match file {
        "history.jsonl.zst" => {
            let mut text = Vec::new();
            squall_checkers::history::write_jsonl(&run.history(), &mut text).unwrap();
            lines(std::str::from_utf8(&text).unwrap())
        }
        _ if file.ends_with(".jsonl") => lines(&run.text(file)),
        _ if file.ends_with(".toml") => {
            vec![serde_json::to_value(run.text(file).parse::<toml::Table>().unwrap()).unwrap()]
        }
        _ => vec![serde_json::from_str(&run.text(file)).unwrap()],
    }
}

#[track_caller]
pub(crate) fn fits(file: &str, documents: &[Value]) {
    let schema = schema(file);
    assert!(!documents.is_empty(), "{file} is empty");
    for document in documents {
        assert_eq!(problem(&schema, &schema, document), None, "{file}");
    }
}

#[test]
fn every_file_of_a_run_has_a_schema_that_it_fits() {
    let folder = Folder::new();
    folder.squall(
        "test -w append -n clock,kill --interval 500ms --time-limit 3s --bug stale-read --keep-going --points",
    );
    folder.squall("runs label latest nightly --note why").code(0);
    let run = folder.run();
    let mut seen = Vec::new();
    for entry in std::fs::read_dir(run.path("")).unwrap() {
        let file = entry.unwrap().file_name().into_string().unwrap();
        if !OTHERS.contains(&file.as_str()) {
            let name = file.trim_end_matches(".zst");
            fits(name, &documents(&run, &file));
            seen.push(name.to_owned());
        }
    }
    seen.sort();
    // Only an invalid run has this file.
    seen.retain(|name| name != "evidence.json");
    let expected = [
        "clocks.jsonl",
        "faults.jsonl",
        "history.jsonl",
        "leaders.jsonl",
        "points.json",
        "remarks.toml",
        "roles.jsonl",
        "run.toml",
        "traffic.json",
        "verdict.json",
    ];
    assert_eq!(seen, expected);
    // The validator rejects a value that violates the schema.
    let schema = schema("verdict.json");
    let mut verdict = run.verdict();
    verdict["totals"]["oks"] = 1.into();
    assert!(problem(&schema, &schema, &verdict).unwrap().contains("oks is not described"));
    let printed = folder.squall("explain verdict.json").code(0);
    assert_eq!(printed.json(), schema);
}

#[test]
fn the_results_of_a_suite_fit_their_schema() {
    let folder = Folder::new();
    folder.write("own.toml", "target = \"refkv\"\ntime-limit = \"1s\"\nrate = 100\nname = \"small\"\n");
    folder.squall("suite own.toml").code(0);
    let files: Vec<_> = std::fs::read_dir(folder.results().join("suites")).unwrap().collect();
    assert_eq!(files.len(), 1);
    let text = std::fs::read(files[0].as_ref().unwrap().path()).unwrap();
    fits("suite.json", &[serde_json::from_slice(&text).unwrap()]);
    folder.squall("runs").code(0);
    let text = std::fs::read(folder.results().join("index.json")).unwrap();
    fits("index.json", &[serde_json::from_slice(&text).unwrap()]);
}
