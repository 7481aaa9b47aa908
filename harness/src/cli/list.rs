//! `squall list` and `squall explain`: list and describe targets, workloads, faults, models and other named things.

use anyhow::Result;
use clap::ValueEnum as _;
use serde_json::json;
use squall_checkers::Consistency;
use squall_checkers::registry::{MODELS, ModelEntry, find_model};
use squall_refkv::PARTS;
use squall_refkv::catalog::{BUGS, DESIGNS};
use squall_results::SCHEMAS;
use squall_targets::systems::file::{missing, shipped};
use squall_workloads::OpSet;

use super::BadArgument;
use super::args::Listed;
use crate::Squall;
use crate::exit::Exit;
use crate::explain::examples::{self, Example};
use crate::explain::text::{COLUMNS, fold, wrap};
use crate::explain::{text, topic, topics};

/// A name longer than this is printed on a separate line.
const NAME_MAX: usize = 24;

/// Prints the names in one category, each with the first sentence of its description; without a category, prints the
/// categories. `--json` and `squall explain` give the full descriptions.
pub(super) fn list(squall: &Squall, what: Option<Listed>, json: bool) -> Result<Exit> {
    if let Some(Listed::Targets) = what {
        return targets(squall, json);
    }
    let rows: Vec<(String, String)> = match what {
        None => Listed::value_variants().iter().filter_map(kind).collect(),
        Some(what) => names_of(squall, what),
    };
    if json {
        let rows: Vec<_> =
            rows.iter().map(|(name, about)| serde_json::json!({ "name": name, "about": about })).collect();
        println!("{}", serde_json::to_string_pretty(&rows)?);
    } else {
        let width = rows.iter().map(|(name, _)| name.len()).max().unwrap_or(0).min(NAME_MAX);
        let indent = indent(width + 2);
        for (name, about) in &rows {
            let first = about.split_once(". ").map_or(about.as_str(), |(first, _)| first);
            let text = fold(first.trim_end_matches('.'), COLUMNS - width - 2).join(&indent);
            let gap = if name.len() > width { &indent } else { "  " };
            println!("{name:<width$}{gap}{text}");
        }
    }
    Ok(Exit::Valid)
}

/// Prints each target with its options, and what this machine lacks to run it.
fn targets(squall: &Squall, json: bool) -> Result<Exit> {
    let mut documents = Vec::new();
    let width = squall.targets.iter().map(|target| target.name.len()).max().unwrap_or(0) + 2;
    for target in &squall.targets {
        let missing = missing(target.name);
        if json {
            let options: Vec<_> =
                target.options.iter().map(|(name, about)| json!({ "name": name, "about": about })).collect();
            let missing: Vec<_> =
                missing.iter().map(|(program, how)| json!({ "program": program, "install": how })).collect();
            documents.push(json!({
                "name": target.name, "about": target.about, "options": options, "missing": missing
            }));
            continue;
        }
        let options = target.options.iter().map(|(name, about)| format!("-o {name}: {about}"));
        let missing = missing.iter().map(|(program, how)| format!("{program} is missing here: {how}"));
        let lines =
            options.chain(missing).map(|line| fold(&line, COLUMNS - width - 4).join(&indent(width + 4)));
        let about = fold(target.about, COLUMNS - width).join(&indent(width));
        let text = std::iter::once(about).chain(lines).collect::<Vec<_>>().join(&indent(width + 2));
        println!("{:<width$}{text}", target.name);
    }
    if json {
        println!("{}", serde_json::to_string_pretty(&documents)?);
    }
    Ok(Exit::Valid)
}

/// A line break followed by `columns` spaces.
fn indent(columns: usize) -> String {
    format!("\n{}", " ".repeat(columns))
}

/// The name of a category and its description from `--help`.
fn kind(kind: &Listed) -> Option<(String, String)> {
    let value = kind.to_possible_value()?;
    Some((value.get_name().to_owned(), value.get_help().map(ToString::to_string).unwrap_or_default()))
}

fn names_of(squall: &Squall, what: Listed) -> Vec<(String, String)> {
    match what {
        Listed::Targets => squall.targets.iter().map(|t| (t.name.to_owned(), t.about.to_owned())).collect(),
        Listed::Workloads => {
            let all = squall.workloads.iter().chain(&squall.maelstrom);
            all.map(|w| (w.name.to_owned(), w.about.to_owned())).collect()
        }
        Listed::Nemeses => squall.nemeses.iter().map(|n| (n.name.to_owned(), n.about.to_owned())).collect(),
        Listed::Checkers => squall.checkers.iter().map(|c| (c.name.to_owned(), c.about.to_owned())).collect(),
        Listed::Models => {
            let levels = Consistency::all().filter(|level| find_model(level.name()).is_err());
            let levels = levels.map(|level| (level.name().to_owned(), level.about().to_owned()));
            MODELS.iter().map(|m| (m.name.to_owned(), about(m))).chain(levels).collect()
        }
        Listed::Designs => {
            DESIGNS.iter().map(|design| (design.name.to_owned(), design.claims.to_owned())).collect()
        }
        Listed::Bugs => BUGS.iter().map(|bug| (bug.name.to_owned(), bug.breaks.to_owned())).collect(),
    }
}

fn about(model: &ModelEntry) -> String {
    match model.aliases {
        [] => model.about.to_owned(),
        aliases => format!("{} (also {})", model.about, aliases.join(", ")),
    }
}

/// Prints the explanation of a name or, with `example`, a history that violates the model of that name.
pub(super) fn explain(squall: &Squall, name: &str, example: bool) -> Result<Exit> {
    let unknown =
        |kind, names: Vec<&str>| BadArgument(squall_checkers::Unknown::new(kind, name, names).to_string());
    let said = match example {
        true => examples::of(name)
            .map(Example::text)
            .ok_or_else(|| unknown("model with an example", examples::models().collect()))?,
        false => explained(squall, name).ok_or_else(|| unknown("topic", names(squall)))?,
    };
    print!("{said}");
    Ok(Exit::Valid)
}

/// Every explanation of a name. One name may have several meanings, such as a bug and the anomaly that it causes.
pub(super) fn explained(squall: &Squall, name: &str) -> Option<String> {
    if let Some(file) = shipped(name) {
        return Some(file.to_owned());
    }
    if let Some((_, schema)) = SCHEMAS.iter().find(|(file, _)| *file == name) {
        return Some((*schema).to_owned());
    }
    let mut found = Vec::new();
    found.extend(topic(name).map(text::topic));
    if let Ok(model) = find_model(name)
        && topic(name).is_none()
    {
        found.push(text::model(name, model));
    }
    found.extend(text::place(name));
    found.extend(DESIGNS.iter().filter(|design| design.name == name).map(text::design));
    found.extend(BUGS.iter().filter(|bug| bug.name == name).map(text::bug));
    found.extend(PARTS.iter().filter(|part| part.name == name).map(text::part));
    found.extend(squall.nemeses.iter().filter(|nemesis| nemesis.name == name).map(text::nemesis));
    let mut named = |kind: &str, entry: &str, about: &str| {
        if entry == name {
            found.push(format!("{name} ({kind})\n  {about}\n"));
        }
    };
    let level = name.strip_prefix("append-").or(name.strip_prefix("rw-register-"));
    if let Some(level) = level.or(find_model(name).is_err().then_some(name)).and_then(Consistency::from_name)
    {
        named(&format!("isolation level {level}"), name, level.about());
    }
    for workload in squall.workloads.iter().chain(&squall.maelstrom) {
        let operations = OpSet::find(workload.op_set)
            .map(|OpSet { name, operations, .. }| {
                let text = format!("operations (op set {name}): {}", operations.replace('`', ""));
                format!("\n\n  {}", wrap(&text))
            })
            .unwrap_or_default();
        named("workload", workload.name, &format!("{}{operations}", workload.about));
    }
    squall.checkers.iter().for_each(|c| named("checker", c.name, c.about));
    for target in &squall.targets {
        let options = target.options.iter().map(|(name, about)| format!("\n    -o {name}: {about}"));
        named("target", target.name, &format!("{}\n{}", target.about, options.collect::<String>()));
    }
    (!found.is_empty()).then(|| found.join("\n"))
}

fn names(squall: &Squall) -> Vec<&str> {
    let mut names: Vec<&str> = topics().map(|topic| topic.name.as_str()).collect();
    names.extend(DESIGNS.iter().map(|design| design.name));
    names.extend(BUGS.iter().map(|bug| bug.name));
    names.extend(PARTS.iter().map(|part| part.name));
    names.extend(squall.workloads.iter().chain(&squall.maelstrom).map(|entry| entry.name));
    names.extend(squall.nemeses.iter().map(|entry| entry.name));
    names.extend(squall.checkers.iter().map(|entry| entry.name));
    names.extend(squall.targets.iter().map(|entry| entry.name));
    names.extend(MODELS.iter().map(|model| model.name));
    names.extend(Consistency::all().map(Consistency::name));
    names.extend(SCHEMAS.iter().map(|&(file, _)| file));
    names.sort_unstable();
    names.dedup();
    names
}

#[cfg(test)]
mod tests {
    use squall_workloads::op_set::OP_SETS;

    #[test]
    fn the_manual_has_the_operations_of_every_op_set() {
        let manual = include_str!("../../docs/reference/OP-SETS.md");
        for op_set in OP_SETS {
            let row = format!("| `{}` | {} |\n", op_set.name, op_set.operations);
            assert!(manual.contains(&row), "OP-SETS.md lacks {row}");
        }
    }
}
