//! Checks that each placeholder of a target file, such as `{ip}`, has a value where it is used.

use anyhow::{Error, Result, anyhow, bail, ensure};
use squall_history::{Unknown, text};
use toml::Value;

use crate::clients::drivers::declared;
use crate::step::places::ALL;

/// Placeholder names that an option must not have.
pub(crate) const NAMES: [&str; 6] = ["node", "ip", "id", "cluster", "data", "folder"];

/// The tables that hold steps.
const WITH_STEPS: [&str; 13] = [
    "ready",
    "primaries",
    "settled",
    "process",
    "maintenance",
    "custom",
    "setup",
    "members",
    "upgrade",
    "flags",
    "backup",
    "rule",
    "load",
];

/// Checks the strings of a file for misspelt or misplaced placeholders, and for unused options.
///
/// # Errors
/// The first problem found.
pub(crate) fn check(file: &toml::Table, options: &[&str], driver: bool) -> Result<()> {
    let mut texts = Vec::new();
    file.iter().for_each(|(key, value)| collect(key, value, &mut texts));
    let used: Vec<&str> = texts.iter().flat_map(|(_, text)| names_in(text)).collect();
    for (key, text) in &texts {
        let Some(mut usable) = of_declared_operation(key) else { continue };
        if !usable.is_empty() {
            usable.extend(options);
            usable.extend(texts.iter().filter_map(|(other, _)| kept_for(key, other)));
        }
        if let Some(name) = names_in(text).find(|name| !usable.contains(name)) {
            return Err(no_value(name, key, usable.into_iter()));
        }
    }
    texts.retain(|(key, _)| of_declared_operation(key).is_none());
    let named: Vec<&str> = texts.iter().flat_map(|(_, text)| names_in(text)).collect();
    let known = ALL.iter().chain(options).copied();
    for (key, text) in &texts {
        if let Some(name) =
            names_in(text).find(|name| known.clone().any(|other| other == *name) && !is_filled(name, key))
        {
            return Err(no_value(name, key, known.filter(|name| is_filled(name, key))));
        }
    }
    // Braces have other uses, so only near misses are reported. Short names are skipped, because they resemble
    // anything.
    for name in named.iter().filter(|name| name.len() > 2 && !known.clone().any(|known| known == **name)) {
        if let Some(nearest) = Unknown::new("placeholder", name, known.clone()).nearest() {
            bail!("{{{name}}} is not a placeholder: did you mean {{{nearest}}}?");
        }
    }
    // Drivers and `promises` refer to options by name, without a placeholder.
    let promises = file.get("client").and_then(|client| client.get("promises"));
    for option in options.iter().filter(|_| !driver) {
        ensure!(
            used.contains(option) || promises.is_some_and(|promises| has_key(promises, option)),
            "option `{option}` is unused: the file has no `{{{option}}}`"
        );
    }
    Ok(())
}

fn no_value<'a>(name: &str, key: &str, usable: impl Iterator<Item = &'a str>) -> Error {
    let usable = Some(text::list(usable.map(|name| format!("{{{name}}}")))).filter(|list| !list.is_empty());
    anyhow!(
        "{{{name}}} has no value in {key}, which takes {}",
        usable.as_deref().unwrap_or("no placeholders")
    )
}

/// The placeholders, besides options, of a text in a declared request or statement; `None` for any other key.
fn of_declared_operation<'a>(key: &str) -> Option<Vec<&'a str>> {
    match key.split('.').collect::<Vec<_>>().as_slice() {
        [
            "client",
            "http",
            _,
            _,
            "ok" | "fail" | "mismatch" | "conflict" | "absent" | "value" | "keep",
            ..,
        ] => Some(Vec::new()),
        ["client", "http" | "sql", table, operation, ..] => Some(declared::placeholders(table, operation)),
        ["client", "headers", ..] => Some(vec![declared::RUN]),
        _ => None,
    }
}

/// The placeholder that the key `other` defines, if it is under `keep` in the same HTTP operation as `key`.
fn kept_for<'a>(key: &str, other: &'a str) -> Option<&'a str> {
    let (operation, name) = other.rsplit_once(".keep.")?;
    key.strip_prefix(operation)?.starts_with('.').then_some(name)
}

/// Whether a placeholder is replaced in the texts under this key, such as `process.argv`.
fn is_filled(name: &str, key: &str) -> bool {
    let (is_each, is_option) = (name.starts_with("each."), !ALL.contains(&name));
    let is_step = ["members.", "upgrade.", "flags.", "backup."].iter().any(|table| key.starts_with(table));
    let is_in_scope = match name.split_once('.').filter(|_| !is_option) {
        Some(("run", _)) => is_step || key.starts_with("maintenance.") || key.starts_with("custom."),
        Some(("step" | "node", _)) => is_step,
        Some(("member", _)) => ["add", "joined", "remove", "move-leader"]
            .iter()
            .any(|procedure| key.starts_with(&format!("members.{procedure}."))),
        Some(("backup", _)) => key.starts_with("backup."),
        _ => true,
    };
    if !is_in_scope {
        return false;
    }
    // These commands and probes run on the controller's machine, which has no access to a node's data.
    let off_node = !is_each && name != "data";
    match key.split('.').collect::<Vec<_>>().as_slice() {
        ["options", ..] => !is_each && !is_option,
        ["process", "argv" | "command" | "init" | "bootstrap" | "others"]
        | ["version"]
        | ["members", "join"] => true,
        ["upgrade", "versions"] => name == "folder",
        ["process", "volumes"] => off_node,
        ["process" | "members", "env", ..] | ["files", ..] | [.., "exec"] => !is_each,
        ["process", "path" | "user" | "image"] => is_option || name == "folder",
        ["client", "argv"] | ["cluster", "create"] => name != "data",
        ["cluster" | "members", "each"] => !is_each && name != "cluster",
        ["load", "env", ..] | ["settled", "same"] => off_node,
        [table, .., "url" | "body" | "say" | "mongodb" | "redis" | "run" | "sql" | "contains"]
        | [table, .., "headers" | "env", _]
            if WITH_STEPS.contains(table) =>
        {
            off_node
        }
        ["running", ..] => ["node", "id"].contains(&name),
        // A hint is plain text.
        ["needs", ..] => true,
        _ => false,
    }
}

/// The texts in a value, each with its dotted key.
fn collect<'a>(key: &str, value: &'a Value, texts: &mut Vec<(String, &'a str)>) {
    match value {
        Value::String(text) => texts.push((key.to_owned(), text)),
        Value::Array(values) => values.iter().for_each(|value| collect(key, value, texts)),
        Value::Table(table) => {
            for (name, value) in table {
                // A command with `in` runs on a node, and so takes the placeholders of `exec`.
                let name = if name == "run" && table.contains_key("in") { "exec" } else { name };
                collect(&format!("{key}.{name}"), value, texts);
            }
        }
        _ => {}
    }
}

fn has_key(value: &Value, key: &str) -> bool {
    value
        .as_table()
        .is_some_and(|table| table.contains_key(key) || table.values().any(|value| has_key(value, key)))
}

/// The names in braces in a text, except for shell variables such as `${name}`.
fn names_in(text: &str) -> impl Iterator<Item = &str> {
    text.match_indices('{').filter_map(|(at, _)| {
        let (name, _) = text[at + 1..].split_once('}')?;
        let is_name = name.starts_with(|c: char| c.is_ascii_lowercase())
            && name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || "-.".contains(c));
        (is_name && !text[..at].ends_with(['$', '{'])).then_some(name)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn misspelt_placeholders_and_unused_options_are_reported() {
        let check = |text: &str, driver| {
            let told = check(&text.parse().unwrap(), &["fsync"], driver);
            told.map_err(|error| error.to_string())
        };
        assert_eq!(
            check("process.argv = [\"{fsync}\", \"awk '{print}' ${dat} {n} {first.ip}\"]", false),
            Ok(())
        );
        let misspelt = check("a = [\"{fsyn}\"]", false).unwrap_err();
        assert_eq!(misspelt, "{fsyn} is not a placeholder: did you mean {fsync}?");
        assert!(check("a = \"b\"", false).unwrap_err().contains("`fsync` is unused"));
        assert_eq!(check("client.promises.set.fsync = { no = \"a\" }", false), Ok(()));
        assert_eq!(check("a = \"b\"", true), Ok(()));
    }

    #[test]
    fn a_placeholder_is_refused_where_it_would_not_be_replaced() {
        let check = |key: &str, name: &str| {
            check(&format!("{key} = '{{{name}}}'").parse().unwrap(), &["fsync"], true)
        };
        for (key, name) in [
            ("client.argv", "data"),
            ("process.env.A", "each.ip"),
            ("ready.url", "data"),
            ("running.pids", "ip"),
            ("process.name", "fsync"),
        ] {
            assert!(check(key, name).is_err(), "{key}: {name}");
        }
        let error = check("process.path", "ip").unwrap_err().to_string();
        assert_eq!(error, "{ip} has no value in process.path, which takes {folder} and {fsync}");
    }
}
