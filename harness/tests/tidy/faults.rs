//! Code asks for the effects of a fault and for typed errors. It does not go by names or by the wording of messages.

use std::collections::BTreeSet;

use squall_nemeses::registry::BUILT_IN;

use crate::sources::{assert_none, statements};

/// The modules that may list and match the names of faults.
const OWNERS: [&str; 15] = [
    // The nemeses, and the table for old runs.
    "nemeses::kinds",
    "nemeses/faults::",
    "::journal::fault_names",
    // The scenarios.
    "::schedule::patterns",
    "::schedule::drawn",
    "::strategies::absences",
    "::strategies::points",
    "::space::rounds",
    "::suite::reference_kv",
    "targets/refkv::catalog",
    // Other words with the same spelling: the requests of the agent's protocol, and the keys of a target file.
    "::agent",
    "::compose::file",
    "::containers",
    "::chaos_mesh",
    "::spec::placeholders",
];

/// The names of variables and fields that hold a message of ours.
const MESSAGES: [&str; 13] = [
    "again",
    "error",
    "evidence",
    "message",
    "note",
    "reason",
    "schedule",
    "sentence",
    "summary",
    "warning",
    "what",
    "why",
    "to_string()",
];

/// The places that may search a message, each with the text that it searches for.
const SEARCHES: [(&str, &str); 8] = [
    // The frozen parser for the sentences and notes of old runs.
    ("results::old_formats", ""),
    // The table for old journals.
    ("::journal::fault_names", ""),
    // The errors of clients, which come from other systems and tools.
    ("::meaning::refusal", ""),
    ("::export::otlp", "':'"),
    // A merge moves a schedule, and so replaces its path in the command. It decides nothing by the command.
    ("results::hunt::merge", "\"--schedule "),
    // Markers that are part of the format of a history.
    ("", "CLIENT_MISTAKE"),
    ("", "Recovery::"),
    // A hint that depends on the error of a `Model`, which the trait returns as a `String`.
    ("::hints", "&format!(\"`{}`\""),
];

/// The names of the built-in faults and of the operations that inject them, as string literals.
fn names() -> Vec<String> {
    let entries = BUILT_IN.iter().filter(|entry| entry.nemesis().is_some());
    let names = entries.flat_map(|entry| [entry.name, entry.ops.0]).chain(["hold"]);
    Vec::from_iter(names.map(|name| format!("{name:?}")).collect::<BTreeSet<_>>())
}

fn lists_names(code: &str, names: &[String]) -> bool {
    let found = Vec::from_iter(names.iter().filter(|name| code.contains(name.as_str())));
    // These two are also the fields of an election's result.
    found.len() > 1 && found != ["\"leader\"", "\"term\""]
}

fn matches_name(code: &str, names: &[String]) -> bool {
    let is_compared = |name: &String| {
        let forms = [format!("== {name}"), format!("!= {name}"), format!("{name} =>"), format!("(&{name})")];
        forms.iter().any(|form| code.contains(form))
    };
    let is_about_faults = ["fault", "kind"].iter().any(|word| code.contains(word));
    is_about_faults && names.iter().any(is_compared)
}

/// The arguments of the calls that search a message for a fixed text, or split it.
fn searches(code: &str) -> Vec<&str> {
    let mut found = Vec::new();
    let splits = [".split(", ".split_once(", ".splitn(", ".rsplit(", ".rsplit_once(", ".split_whitespace("];
    for method in
        [".contains(", ".starts_with(", ".ends_with(", ".strip_prefix(", ".find("].into_iter().chain(splits)
    {
        for (at, _) in code.match_indices(method) {
            let receiver = code[..at].trim_end().rsplit([' ', '.', '!', '|']).next().unwrap_or_default();
            let argument = &code[at + method.len()..];
            let is_fixed = splits.contains(&method)
                || argument.starts_with(|c: char| c == '"' || c.is_uppercase())
                || ["&format!", "&start", "start)"].iter().any(|built| argument.starts_with(built));
            if is_fixed
                && MESSAGES.iter().any(|name| receiver.rsplit('(').next() == Some(name) || receiver == *name)
            {
                found.push(argument);
            }
        }
    }
    found
}

#[test]
fn only_nemeses_and_scenarios_list_or_match_the_names_of_faults() {
    let names = names();
    let breaks = |(place, code): &(String, String)| {
        !OWNERS.iter().any(|module| place.contains(module))
            && (matches_name(code, &names) || lists_names(code, &names))
    };
    let places = statements().into_iter().filter(breaks).map(|(place, code)| format!("{place}: {code:.200}"));
    assert_none("Ask for the fault's Effects instead of its name", places);
}

#[test]
fn no_code_searches_our_own_messages() {
    let mut places = Vec::new();
    // The clients of real systems read the errors of those systems.
    for (place, code) in statements().iter().filter(|(place, _)| !place.starts_with("targets")) {
        let is_allowed = |argument: &&str| {
            SEARCHES.iter().any(|(module, text)| place.contains(module) && argument.starts_with(text))
        };
        let found = searches(code).into_iter().filter(|argument| !is_allowed(argument));
        places.extend(found.map(|argument| format!("{place}: {argument:.80}")));
    }
    assert_none("Give the message a type or a field, and ask that", places);
}

#[test]
fn the_rules_recognize_lists_matches_and_searches() {
    let names = names();
    assert!(lists_names(r#"const WIPES: [&str; 2] = ["kill", "power-off"]"#, &names));
    assert!(matches_name(r#"if event.fault == "disk" {"#, &names));
    assert!(matches_name(r#"match fault.as_str() { "pause" => 1, _ => 0 }"#, &names));
    assert!(!matches_name(r#"if answer["role"] == "leader" {"#, &names));
    assert_eq!(searches(r#"if (why.contains("point")) && !run.what.contains(&format!("a"))"#).len(), 2);
    assert_eq!(searches("run.again.split(' ').chain(fault.what .split_whitespace())").len(), 2);
    assert!(searches(r#"line.starts_with("cpu") && why.contains(other)"#).is_empty());
}
