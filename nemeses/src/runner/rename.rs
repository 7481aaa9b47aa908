//! Replaces the names of nodes in texts and plans.

use serde_json::Value;
use squall_history::node_names;

use crate::nemesis::Plan;

/// Replaces each word of `text` for which `new` returns one. A word consists of the characters of a node's name. Words
/// before a `=` name settings, and stay.
pub(crate) fn words(text: &str, new: impl Fn(&str) -> Option<String>) -> String {
    let ends_word = |c: char| !c.is_alphanumeric() && !"._-".contains(c);
    let replaced = |piece: &str| {
        let (word, sign) = piece.split_at(piece.trim_end_matches(ends_word).len());
        new(word).filter(|_| sign != "=").map_or_else(|| piece.to_owned(), |word| word + sign)
    };
    text.split_inclusive(ends_word).map(replaced).collect()
}

/// The plan with other nodes. `new` returns the new name of a node, and `None` for a word that names no node.
pub(crate) fn plan(plan: Plan, new: &dyn Fn(&str) -> Option<String>) -> Plan {
    Plan {
        what: text(&plan.what, new),
        nodes: plan.nodes.into_iter().map(|node| new(&node).unwrap_or(node)).collect(),
        args: value(plan.args, new),
    }
}

/// Renames the nodes in a description, also in ranges (`n1..n5`) and rings (`n1-n3-n2`).
fn text(text: &str, new: &dyn Fn(&str) -> Option<String>) -> String {
    let all = |names: Vec<String>, separator: &str| {
        let renamed = names.iter().map(|name| new(name)).collect::<Option<Vec<_>>>()?;
        (renamed != names).then(|| renamed.join(separator))
    };
    words(text, |word| {
        new(word)
            .or_else(|| all(node_names::expand(word)?, ","))
            .or_else(|| all(word.split('-').map(str::to_owned).collect(), "-"))
    })
}

fn value(value: Value, new: &dyn Fn(&str) -> Option<String>) -> Value {
    match value {
        Value::String(string) => text(&string, new).into(),
        Value::Array(items) => items.into_iter().map(|item| self::value(item, new)).collect(),
        Value::Object(fields) => {
            // In any other object, a key such as `seed` is a field, even if a node has that name.
            let is_by_node = fields.keys().all(|key| new(key).is_some());
            let key = |key: String| new(&key).filter(|_| is_by_node).unwrap_or(key);
            fields.into_iter().map(|(name, field)| (key(name), self::value(field, new))).collect()
        }
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn nodes_are_renamed_everywhere_in_a_plan_and_fields_are_not() {
        let new = |name: &str| match name {
            "seed" => Some("db-1".to_owned()),
            "db-1" => Some("seed".to_owned()),
            _ => None,
        };
        let args = |a: &str, b: &str| json!({"seed": 7, "flows": {a: {b: {"loss": 0.5}}}, "around": [a]});
        let before = Plan {
            what: "{seed}>{db-1,db-10}".into(),
            nodes: vec!["seed".into()],
            args: args("seed", "db-1"),
        };
        let after = plan(before, &new);
        assert_eq!((after.what.as_str(), after.nodes), ("{db-1}>{seed,db-10}", vec!["db-1".to_owned()]));
        assert_eq!(after.args, args("db-1", "seed"));
    }
}
