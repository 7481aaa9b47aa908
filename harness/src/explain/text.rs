//! Formats the output of `squall explain` for each kind of entry.

use squall_checkers::registry::{ModelEntry, find_model};
use squall_nemeses::registry::Entry as NemesisEntry;
use squall_refkv::Part;
use squall_refkv::catalog::{BUGS, Bug, Design};

use super::{Topic, examples};

/// The width of a standard terminal.
pub(crate) const COLUMNS: usize = 80;

pub(crate) fn topic(topic: &Topic) -> String {
    format!(
        "{} ({})\n  {}\n\n  {}\n\n  source: {}\n",
        topic.name,
        topic.kind,
        wrap(&topic.about),
        wrap(&topic.text),
        topic.source
    )
}

/// Describes a model under the name or alias that the user gave.
pub(crate) fn model(name: &str, model: &ModelEntry) -> String {
    format!("{name} (model)\n  {}\n\n  decided by {}\n", wrap(model.about), model.checkers.join(" or "))
}

/// Lists a model's stronger and weaker neighbours, and the commands that show a violation of it.
pub(crate) fn place(name: &str) -> Option<String> {
    let example = examples::of(name)?;
    // Resolve aliases: `SI` is snapshot-isolation.
    let name = find_model(name).map_or(name, |model| model.name);
    let mut text = format!("{name} (among the models)\n");
    for (ladder, stronger, weaker) in examples::neighbours(name) {
        for (label, models) in [("stronger", stronger), ("weaker", weaker)] {
            if !models.is_empty() {
                text += &format!("  {:<10} {} ({ladder})\n", label, models.join(", "));
            }
        }
    }
    text += &format!("  broken by  {}\n", fold(&example.about, COLUMNS - 13).join("\n             "));
    text += &format!("  see it     squall explain {name} --example | squall check - --profile\n");
    text += &example.live(name).map(|command| format!("             {command}\n")).unwrap_or_default();
    Some(text)
}

pub(crate) fn part(part: &Part) -> String {
    let Part { name, about, design, bug, source } = part;
    let live = match bug {
        Some(bug) => format!("squall demo --bug {bug}"),
        None => format!("squall demo {design}"),
    };
    format!(
        "{name} (part of refkv {design})\n  {}\n\n  source: {source}\n\n  see it\n    {live}\n",
        wrap(about)
    )
}

pub(crate) fn bug(bug: &Bug) -> String {
    let Bug { name, design, breaks, anomalies, recipe, section, .. } = bug;
    let anomalies = anomalies.join(" or ");
    format!(
        "{name} (bug of refkv {design})\n  {}\n\n  shows as   {anomalies}\n  how        {recipe}\n  violates   \
         {section}\n  see it     squall demo --bug {name}\n",
        wrap(breaks)
    )
}

pub(crate) fn design(design: &Design) -> String {
    let Design { name, summary, claims, promises, .. } = design;
    let promises: Vec<String> = promises.iter().map(|(op_set, model)| format!("{op_set}: {model}")).collect();
    let picture = design
        .picture()
        .map(|lines| format!("    {}\n\n", lines.replace('\n', "\n    ")))
        .unwrap_or_default();
    let bugs: Vec<&str> = BUGS.iter().filter(|bug| bug.design == *name).map(|bug| bug.name).collect();
    let line =
        |label: &str, text: &str| format!("  {label}\n    {}\n", fold(text, COLUMNS - 4).join("\n    "));
    format!(
        "{name} (design of refkv)\n  {}\n\n{picture}{}{}{}{}  see it\n    squall demo {name}\n",
        wrap(summary),
        line("promises", claims),
        line("op sets and models", &promises.join(", ")),
        line("bugs to switch on", &bugs.join(", ")),
        line("source", design.source()),
    )
}

pub(crate) fn nemesis(nemesis: &NemesisEntry) -> String {
    let NemesisEntry { name, about, parameters, receipt, mechanism, heals, .. } = nemesis;
    let parameters: String = match parameters.iter().map(|(name, _)| name.len()).max() {
        None => String::new(),
        Some(width) => parameters
            .iter()
            .map(|(name, about)| format!("    {name:<width$}  {about}\n"))
            .chain(["\n".into()])
            .collect(),
    };
    let line =
        |label: &str, text: &str| format!("  {label}\n    {}\n", fold(text, COLUMNS - 4).join("\n    "));
    format!(
        "{name} (nemesis)\n  {}\n\n{parameters}{}{}{}",
        wrap(about),
        line("done by", mechanism),
        line("proven by", receipt),
        line("ended by", heals)
    )
}

/// Breaks a text into lines that fit a terminal, indented by two.
pub(crate) fn wrap(text: &str) -> String {
    fold(text, COLUMNS - 2).join("\n  ")
}

/// Breaks a text into lines of at most `width` characters.
pub(crate) fn fold(text: &str, width: usize) -> Vec<String> {
    let mut lines = vec![String::new()];
    for word in text.split_whitespace() {
        let line = lines.last_mut().expect("never empty");
        if !line.is_empty() && line.chars().count() + 1 + word.chars().count() > width {
            lines.push(word.to_owned());
        } else {
            if !line.is_empty() {
                line.push(' ');
            }
            line.push_str(word);
        }
    }
    lines
}
