//! The two sides of a partition, as clients see them. A node is on the majority side while it can reach more than half
//! of the nodes, including itself.

use std::collections::{BTreeMap, HashMap, HashSet};

use serde::Deserialize as _;
use squall_history::{Fault, Phase};

use super::spans::Spans;
use crate::RunData;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    Majority,
    Minority,
}

/// For each side, the periods that each node spent on it under this kind of fault. Empty unless both sides occurred.
pub(super) fn of(data: &RunData, kind: &str, bands: &[Fault]) -> Vec<(Side, Vec<Spans>)> {
    let nodes = &data.config.nodes;
    let intents = data.faults.iter().filter(|event| event.phase == Phase::Intent && event.fault == kind);
    let sides: HashMap<u64, Vec<Side>> =
        intents.filter_map(|event| Some((event.id, cut(nodes, &event.args["grudge"])?))).collect();
    let both = [Side::Majority, Side::Minority];
    if !both.iter().all(|side| sides.values().any(|of| of.contains(side))) {
        return Vec::new();
    }
    let on = |side: Side, node: usize| {
        Spans::of(bands, |band| sides.get(&band.id).is_some_and(|sides| sides[node] == side))
    };
    both.into_iter().map(|side| (side, (0..nodes.len()).map(|node| on(side, node)).collect())).collect()
}

/// The side of each node. `grudge` maps each node to the nodes whose packets it drops.
fn cut(nodes: &[String], grudge: &serde_json::Value) -> Option<Vec<Side>> {
    let deaf = BTreeMap::<String, HashSet<String>>::deserialize(grudge).ok()?;
    let hears = |a: &String, b: &String| !deaf.get(a).is_some_and(|silent| silent.contains(b));
    let side = |node: &String| {
        let reached =
            nodes.iter().filter(|other| *other == node || hears(node, other) && hears(other, node)).count();
        if 2 * reached > nodes.len() { Side::Majority } else { Side::Minority }
    };
    Some(nodes.iter().map(side).collect())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_majority_side_reaches_more_than_half() {
        let nodes = ["a", "b", "c", "d"].map(String::from);
        let sides =
            |grudge| cut(&nodes, &grudge).unwrap().iter().map(|side| *side == Side::Majority).collect();
        let halves = json!({"a": ["c", "d"], "b": ["c", "d"], "c": ["a", "b"], "d": ["a", "b"]});
        assert_eq!([false; 4].to_vec(), sides(halves), "half of them are no majority");
        let deaf: Vec<bool> = sides(json!({"a": ["c", "d"], "b": ["a"]}));
        assert_eq!(deaf, [false, true, true, true], "to hear nobody or not to be heard is the same");
        assert_eq!(cut(&nodes, &json!(null)), None);
    }
}
