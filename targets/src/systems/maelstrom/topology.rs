//! The topologies that the workload `broadcast` suggests to the nodes.

use serde_json::{Value, json};

/// The names that the option `topology` takes.
pub(super) const NAMES: [&str; 6] = ["grid", "line", "total", "tree2", "tree3", "tree4"];

/// The neighbours of each node.
pub(super) fn neighbours(name: &str, nodes: &[String]) -> Value {
    let count = nodes.len();
    let side = (1..).find(|side| side * side >= count).unwrap_or(1);
    let children = name.strip_prefix("tree").and_then(|number| number.parse::<usize>().ok()).unwrap_or(2);
    let are_neighbours = |low: usize, high: usize| match name {
        "line" => high == low + 1,
        "total" => true,
        "grid" => high == low + side || (high == low + 1 && !high.is_multiple_of(side)),
        _ => (high - 1) / children == low,
    };
    let of = |at: usize| -> Vec<&String> {
        let is_one = |other: &usize| *other != at && are_neighbours(at.min(*other), at.max(*other));
        (0..count).filter(is_one).map(|other| &nodes[other]).collect()
    };
    nodes.iter().enumerate().map(|(at, node)| (node.clone(), json!(of(at)))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_have_neighbours_on_both_sides() {
        let nodes: Vec<String> = (1..=5).map(|number| format!("n{number}")).collect();
        let is = |name: &str, expected: [&str; 5]| {
            let all = neighbours(name, &nodes);
            let told = |node: &String| {
                let of = all[node].as_array().unwrap().iter().filter_map(Value::as_str);
                of.map(|name| &name[1..]).collect::<String>()
            };
            assert_eq!(nodes.iter().map(told).collect::<Vec<_>>(), expected, "{name}");
        };
        is("line", ["2", "13", "24", "35", "4"]);
        is("total", ["2345", "1345", "1245", "1235", "1234"]);
        // 1 2 3
        // 4 5
        is("grid", ["24", "135", "2", "15", "24"]);
        is("tree2", ["23", "145", "1", "2", "2"]);
        is("tree4", ["2345", "1", "1", "1", "1"]);
    }
}
