//! Expands placeholders such as `{ip}`.

use serde::Deserialize;
use squall_history::node_names;
use squall_workloads::Node;

use crate::clients::host;

/// All placeholders other than options.
pub(crate) const ALL: [&str; 24] = [
    "node",
    "ip",
    "id",
    "cluster",
    "data",
    "folder",
    "nodes",
    "others",
    "first.node",
    "first.ip",
    "first.id",
    "each.node",
    "each.ip",
    "each.id",
    "run.name",
    "run.op-set",
    "node.joins",
    "node.series",
    "member.node",
    "member.ip",
    "member.id",
    "member.key",
    "step.number",
    "backup.file",
];

/// The `[cluster]` table: how `{cluster}` lists all nodes in one word, and how the cluster is formed.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Listing {
    /// The text for one node in `{cluster}`; `{ip}` by default.
    pub(crate) each: String,
    /// The separator between nodes; a comma by default.
    pub(crate) join: String,
    /// A command that joins the nodes into a cluster. It runs on the controller until it succeeds.
    pub(crate) create: Vec<String>,
}

impl Default for Listing {
    fn default() -> Listing {
        Listing { each: "{ip}".to_owned(), join: ",".to_owned(), create: Vec::new() }
    }
}

/// The name by which programs know a node of the cluster `all`: its number, also if users know it by a role.
pub(crate) fn host_name<'a>(node: &Node, all: impl IntoIterator<Item = &'a String>) -> String {
    let all: Vec<_> = all.into_iter().collect();
    // A list of one node may be a part of a larger cluster.
    let has_own_number = all.len() == 1 && matches!(node_names::order(&node.name), ("n", Some(_)));
    let at = all.iter().position(|name| **name == node.name).filter(|_| !has_own_number);
    at.map_or_else(|| node.name.clone(), node_names::numbered)
}

/// The values of the placeholders for one node.
#[derive(Clone)]
pub(crate) struct Places(Vec<(String, String)>);

impl Places {
    /// The placeholders for `node`, including the chosen options. It is one of `all`, which give the nodes their
    /// numbers. The cluster consists of the `members`.
    pub(crate) fn of(
        node: &Node,
        [all, members]: [&[Node]; 2],
        listing: &Listing,
        chosen: &[(String, String)],
    ) -> Places {
        let each: Vec<String> =
            members.iter().map(|node| Places::about(node, all, "").fill(&listing.each)).collect();
        let places = Places::plain(chosen).with_node("", node, all);
        let places =
            members.first().into_iter().fold(places, |places, first| places.with_node("first.", first, all));
        let places = places
            .with("nodes", members.len().to_string())
            .with("others", members.len().saturating_sub(1).to_string());
        let cluster = places.fill(&each.join(&listing.join));
        places.with("cluster", cluster)
    }

    /// Only the placeholders that do not depend on a cluster: the chosen options.
    pub(crate) fn plain(chosen: &[(String, String)]) -> Places {
        chosen.iter().fold(Places(Vec::new()), |places, (name, value)| places.with(name, value.clone()))
    }

    /// Name, address and number of a node.
    fn about(node: &Node, all: &[Node], prefix: &str) -> Places {
        let id = all.iter().position(|other| other.name == node.name).map_or(0, |at| at + 1);
        let places = [
            ("node", host_name(node, all.iter().map(|other| &other.name))),
            ("ip", host(node.ip)),
            ("id", id.to_string()),
        ];
        Places(places.map(|(name, value)| (format!("{{{prefix}{name}}}"), value)).into())
    }

    /// Adds the name, the address and the number of one of `all` nodes, with a prefix.
    pub(crate) fn with_node(mut self, prefix: &str, node: &Node, all: &[Node]) -> Places {
        self.0.extend(Places::about(node, all, prefix).0);
        self
    }

    /// Adds a placeholder.
    pub(crate) fn with(mut self, name: &str, value: String) -> Places {
        self.0.push((format!("{{{name}}}"), value));
        self
    }

    /// Replaces the placeholders in a text. Unknown ones are kept, such as `{data}`, which the agent fills in.
    pub(crate) fn fill(&self, text: &str) -> String {
        self.0.iter().fold(text.to_owned(), |text, (place, value)| text.replace(place, value))
    }

    /// Like `fill`, for the text of a step, in which `{!name}` is an escape for the literal text `{name}`.
    pub(crate) fn fill_step(&self, text: &str) -> String {
        let names = self.0.iter().map(|(place, _)| &place[1..place.len() - 1]).chain(ALL);
        names
            .fold(self.fill(text), |text, name| text.replace(&format!("{{!{name}}}"), &format!("{{{name}}}")))
    }

    /// Fills in each word. A word that contains `{each.…}` is repeated once per member.
    pub(crate) fn fill_each(&self, words: &[String], [all, members]: [&[Node]; 2]) -> Vec<String> {
        let fill = |word: &String| match word.contains("{each.") {
            true => {
                members.iter().map(|node| self.fill(&Places::about(node, all, "each.").fill(word))).collect()
            }
            false => vec![self.fill(word)],
        };
        words.iter().flat_map(fill).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholders_are_filled_in() {
        let nodes = [Node::new("n1", [10, 0, 0, 1]), Node::new("n2", [10, 0, 0, 2])];
        let listing =
            Listing { each: "{id}:{node}={ip}".to_owned(), join: ";".to_owned(), ..Listing::default() };
        let places = Places::of(&nodes[1], [&nodes; 2], &listing, &[("fsync".into(), "no".into())]);
        assert_eq!(
            places.fill("{node} {ip} {id} in {cluster}, {data}, {fsync}, {first.ip}, 1 + {others} = {nodes}"),
            "n2 10.0.0.2 2 in 1:n1=10.0.0.1;2:n2=10.0.0.2, {data}, no, 10.0.0.1, 1 + 1 = 2"
        );
        let probe = "{id} {!id} {!data} {!fsync} {!other}";
        assert_eq!(places.fill_step(probe), "2 {id} {data} {fsync} {!other}");
        let words = ["create", "{each.ip}:{fsync}"].map(str::to_owned);
        assert_eq!(places.fill_each(&words, [&nodes; 2]), ["create", "10.0.0.1:no", "10.0.0.2:no"]);
    }
}
