//! The names of nodes that differ: the services of a compose file, or the roles of a target file.

use squall_history::node_names;

use super::Spec;
use crate::cluster::local::{NODES_MAX, NodeLayout};

/// The name of one of the `count` replicas of a service or a role. `index` counts from 0.
pub(crate) fn replica_name(name: &str, index: usize, count: usize) -> String {
    if count == 1 { name.to_owned() } else { format!("{name}-{}", index + 1) }
}

/// Whether a name can stand in a list of nodes and name a folder.
pub(crate) fn is_node_name(name: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    name.starts_with(|c: char| c.is_ascii_alphanumeric()) && name.chars().all(is_allowed)
}

impl Spec {
    /// Names each node after the first process that lists it under `on`. `None` if no process has a role.
    pub(crate) fn layout(&self) -> Option<Vec<NodeLayout>> {
        let count = self.nodes.filter(|&count| count <= NODES_MAX)?;
        let role_of = |id: usize| {
            let mut all =
                self.process.iter().filter(|process| !process.spared && is_node_name(&process.name));
            all.find(|process| process.on.contains(&id) && process.on.len() < count)
                .map(|process| &process.name)
        };
        let roles: Vec<_> = (1..=count).map(role_of).collect();
        let mut nodes: Vec<NodeLayout> = Vec::new();
        for (at, role) in roles.iter().enumerate() {
            let among = |roles: &[_]| roles.iter().filter(|other| *other == role).count();
            let name = role.map(|role| replica_name(role, among(&roles[..at]), among(&roles)));
            let name = name.filter(|name| nodes.iter().all(|node| node.name != *name));
            nodes.push(NodeLayout::new(name.unwrap_or_else(|| node_names::numbered(at)), at as u8 + 1));
        }
        roles.iter().any(Option::is_some).then_some(nodes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_are_named_after_the_processes_that_only_some_of_them_run() {
        let names = |roles: &[(&str, &str)]| {
            let process =
                |(name, on): &(_, _)| format!("[[process]]\nname = '{name}'\nargv = ['a']\non = {on}\n");
            let text = format!("nodes = 4\n{}", String::from_iter(roles.iter().map(process)));
            let layout = Spec::parse(&text).unwrap().layout()?;
            Some(layout.into_iter().map(|node| node.name).collect::<Vec<_>>().join(" "))
        };
        assert_eq!(names(&[("db", "[1, 2, 4]"), ("proxy", "[3, 4]")]).unwrap(), "db-1 db-2 proxy db-3");
        assert_eq!(names(&[("db", "[]"), ("proxy", "[3]")]).unwrap(), "n1 n2 proxy n4");
        assert_eq!(names(&[("db", "[]"), ("proxy", "[1, 2, 3, 4]")]), None);
    }
}
