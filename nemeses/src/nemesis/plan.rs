//! The plan of an injection, and the same plan for other nodes.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use squall_history::node_names;

use crate::words;

/// A planned injection. The whole plan is written to the journal, and the injection depends on nothing else, so a run
/// can be replayed from its journal.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Plan {
    /// A readable description: `{n1} | {n2,n3}`, `n2`.
    pub what: String,
    /// The affected nodes.
    pub nodes: Vec<String>,
    /// Further arguments that the nemesis needs for the injection.
    pub args: Value,
}

/// Returns the new name of a node, and `None` for a word that names no node.
type NewName<'a> = &'a dyn Fn(&str) -> Option<String>;

impl Plan {
    /// A fault on these nodes, described by their names.
    pub fn on(nodes: Vec<String>) -> Plan {
        Plan { what: words::nodes(&nodes), nodes, args: Value::Null }
    }

    pub(crate) fn shares_node_with(&self, other: &Plan) -> bool {
        self.nodes.iter().any(|node| other.nodes.contains(node))
    }

    /// The plan from a journal, for a replay in which the nodes have other names or roles. A journal holds the
    /// description as text, and only the nemesis knows the form of the arguments, so both are searched for names.
    pub(crate) fn renamed(self, new: NewName<'_>) -> Plan {
        Plan {
            what: renamed_text(&self.what, new),
            nodes: self.nodes.into_iter().map(|node| new(&node).unwrap_or(node)).collect(),
            args: renamed_value(self.args, new),
        }
    }
}

fn ends_word(sign: char) -> bool {
    !sign.is_alphanumeric() && !"._-".contains(sign)
}

fn renamed_text(text: &str, new: NewName<'_>) -> String {
    let mut renamed = String::new();
    for piece in text.split_inclusive(ends_word) {
        let (word, sign) = piece.split_at(piece.trim_end_matches(ends_word).len());
        match renamed_word(word, new) {
            // A word before a `=` names a setting.
            Some(word) if sign != "=" => renamed.extend([&word, sign]),
            _ => renamed.push_str(piece),
        }
    }
    renamed
}

/// Renames a node, a range (`n1..n5`) or a ring (`n1-n3-n2`).
fn renamed_word(word: &str, new: NewName<'_>) -> Option<String> {
    if let Some(name) = new(word) {
        return Some(name);
    }
    let (names, separator) = match node_names::expand(word) {
        Some(range) => (range, ","),
        None => (word.split('-').map(str::to_owned).collect(), "-"),
    };
    let renamed = names.iter().map(|name| new(name)).collect::<Option<Vec<_>>>()?;
    (renamed != names).then(|| renamed.join(separator))
}

fn renamed_value(value: Value, new: NewName<'_>) -> Value {
    match value {
        Value::String(text) => renamed_text(&text, new).into(),
        Value::Array(items) => items.into_iter().map(|item| renamed_value(item, new)).collect(),
        Value::Object(fields) => {
            // In any other object, a key such as `seed` is a field, even if a node has that name.
            let is_by_node = fields.keys().all(|key| new(key).is_some());
            let mut renamed = Map::new();
            for (key, field) in fields {
                let key = if is_by_node { new(&key).unwrap_or(key) } else { key };
                renamed.insert(key, renamed_value(field, new));
            }
            renamed.into()
        }
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn swapped(name: &str) -> Option<String> {
        match name {
            "seed" => Some("db-1".to_owned()),
            "db-1" => Some("seed".to_owned()),
            _ => None,
        }
    }

    fn args(receiver: &str, sender: &str) -> Value {
        json!({"seed": 7, "flows": {receiver: {sender: {"loss": 0.5}}}, "around": [receiver]})
    }

    #[test]
    fn nodes_are_renamed_everywhere_in_a_plan_and_fields_are_not() {
        let before = Plan {
            what: "{seed}>{db-1,db-10}".into(),
            nodes: vec!["seed".into()],
            args: args("seed", "db-1"),
        };
        let after = before.renamed(&swapped);
        assert_eq!((after.what.as_str(), after.nodes), ("{db-1}>{seed,db-10}", vec!["db-1".to_owned()]));
        assert_eq!(after.args, args("db-1", "seed"));
    }
}
