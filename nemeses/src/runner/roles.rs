//! Node names as roles: in a phase with `leader = "n1"`, n1 means whichever node is leader when the phase begins.

use std::time::Duration;

use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::rename;
use crate::context::NodeNames;
use crate::nemesis::Scene;
use crate::nodes::is_spec;

/// The operation that asks [`Chaos`](crate::Chaos) for the name of the current leader. Its value is the node name that
/// the schedule uses as an alias for the leader.
pub(crate) const FIND_LEADER: &str = "find-leader";

/// Longest wait for an election to end.
const ELECTION_MAX: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(20);

/// Waits until there is exactly one leader and returns it. After the time-out, returns any of several, or `None`.
pub(crate) async fn find_leader(on: &Scene<'_>) -> Option<String> {
    let deadline = Instant::now() + ELECTION_MAX;
    loop {
        let mut leaders = on.primaries().await;
        if leaders.len() == 1 || Instant::now() > deadline {
            return leaders.pop();
        }
        sleep(POLL).await;
    }
}

/// A swap of two nodes.
pub(crate) struct Exchange {
    pub(crate) nodes: [String; 2],
    pub(crate) names: NodeNames,
}

impl Exchange {
    /// The node that takes the place of this one.
    pub(crate) fn node(&self, name: &str) -> String {
        let at = self.nodes.iter().position(|node| node == name);
        at.map_or(name, |at| &self.nodes[1 - at]).to_owned()
    }

    /// Swaps the two nodes in the text of an injection, however it names them: also by number, as part of a group or
    /// within a range.
    fn text(&self, text: &str) -> String {
        let (settings, nodes) = text.split_at(text.find('@').unwrap_or(0));
        let separator = if nodes.contains('{') { "," } else { "+" };
        let exchanged = |word: &str| {
            let nodes = self.names.resolve(word).filter(|_| !is_keyword(word))?;
            let is_affected = self.nodes.iter().filter(|node| nodes.contains(node)).count() == 1;
            let aliases = nodes.iter().map(|node| self.names.alias(&self.node(node)));
            is_affected.then(|| Vec::from_iter(aliases).join(separator))
        };
        settings.to_owned() + &rename::words(nodes, exchanged)
    }

    /// Swaps the two nodes in the value of an operation.
    pub(crate) fn apply(&self, value: &mut Value) {
        match value {
            Value::String(text) => *text = self.text(text),
            Value::Array(items) => items.iter_mut().for_each(|item| self.apply(item)),
            Value::Object(fields) => {
                for (key, field) in fields {
                    match (key.as_str(), field) {
                        // The description of an event, which has the real names.
                        ("after", _) => {}
                        // Each fault of a `together` operation is its kind and its value.
                        ("faults", Value::Array(faults)) => {
                            faults
                                .iter_mut()
                                .filter_map(|fault| fault.get_mut(1))
                                .for_each(|it| self.apply(it));
                        }
                        (_, field) => self.apply(field),
                    }
                }
            }
            _ => {}
        }
    }
}

/// Whether a word has its own meaning where it could name a node.
fn is_keyword(word: &str) -> bool {
    is_spec(word) || word == "rest"
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn exchange(nodes: [&str; 2], names: Vec<String>) -> Exchange {
        Exchange { nodes: nodes.map(str::to_owned), names: NodeNames::new(names) }
    }

    #[test]
    fn whole_names_are_exchanged_both_ways() {
        let exchange = exchange(["n1", "n3"], crate::nodes::names(10));
        assert_eq!(exchange.text("delay=1ms@n2+n3>n1"), "delay=1ms@n2+n1>n3");
        assert_eq!(exchange.text("{n1<>n10;wan1>n3}"), "{n3<>n10;wan1>n1}");
    }

    #[test]
    fn whole_names_are_exchanged_also_inside_ranges() {
        let exchange = exchange(["n1", "n11"], crate::nodes::names(100));
        assert_eq!(exchange.text("1.5s@n1+n10..n12+n100"), "1.5s@n11+n10+n1+n12+n100");
        assert_eq!(exchange.text("{n1..n3|n11}"), "{n11,n2,n3|n1}");
    }

    #[test]
    fn named_nodes_are_exchanged_however_they_are_written() {
        let names = ["leader", "db-1", "db-2", "all"].map(str::to_owned).into();
        let exchange = exchange(["leader", "db-2"], names);
        assert_eq!(exchange.text("n1>db"), "n3>n2+n1");
        assert_eq!(exchange.text("leader@db-2+db-1"), "leader@n1+db-1");
        let together =
            |nodes| json!({"nodes": nodes, "faults": [["leader", "ask"]], "after": "leader logged: db"});
        let mut value = together("leader");
        exchange.apply(&mut value);
        assert_eq!(value, together("n3"));
    }
}
