//! The version that each node ran, and whether it was a member, over the time of a run.

use serde::{Deserialize, Serialize};
use squall_history::text::list;

use super::config::RunConfig;

/// A key in [`RunConfig::extra`]: see [`RunConfig::standings`].
const STANDINGS: &str = "standings";

/// The place of a node in its cluster, from some time on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Standing {
    /// Nanoseconds since time zero of the run.
    pub time_ns: u64,
    /// The name of the node.
    pub node: String,
    /// Whether it is a member of the cluster.
    pub member: bool,
    /// Absent unless the node has several versions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
}

impl RunConfig {
    /// The changes of each node in order of time. Empty unless the run had several versions, or changed its members by
    /// procedures.
    pub fn standings(&self) -> Vec<Standing> {
        self.extra.get(STANDINGS).and_then(|all| all.clone().try_into().ok()).unwrap_or_default()
    }

    /// Records the changes of versions and members.
    pub fn set_standings(&mut self, standings: &[Standing]) {
        self.extra.extend(toml::Value::try_from(standings).ok().map(|all| (STANDINGS.to_owned(), all)));
    }

    /// The versions of the members at a time: `3.4 on n1 and n2, 3.5 on n3`. `None` if the run had only one.
    pub(crate) fn versions_at(&self, time_ns: u64) -> Option<String> {
        let (all, mut groups) = (self.standings(), Vec::<(&String, Vec<&String>)>::new());
        for node in &self.nodes {
            let last = all.iter().rfind(|it| it.node == *node && it.time_ns <= time_ns);
            let Some(version) = last.filter(|it| it.member).and_then(|it| it.version.as_ref()) else {
                continue;
            };
            match groups.iter_mut().find(|(known, _)| *known == version) {
                Some((_, nodes)) => nodes.push(node),
                None => groups.push((version, vec![node])),
            }
        }
        let phrases =
            Vec::from_iter(groups.iter().map(|(version, nodes)| format!("{version} on {}", list(nodes))));
        (!phrases.is_empty()).then(|| phrases.join(", "))
    }

    /// The times from which a node ran each of its versions.
    pub(crate) fn versions_of(&self, node: &str) -> Vec<(u64, String)> {
        let own = self.standings().into_iter().filter(|it| it.node == node && it.member);
        let mut versions = Vec::from_iter(own.filter_map(|it| Some((it.time_ns, it.version?))));
        versions.dedup_by(|later, earlier| later.1 == earlier.1);
        versions
    }

    /// The periods in which a node was no member, in a run that ends at `end_ns`.
    pub(crate) fn absences_of(&self, node: &str, end_ns: u64) -> Vec<(u64, u64)> {
        let mut own = self.standings();
        own.retain(|it| it.node == node);
        own.dedup_by_key(|it| it.member);
        let until = |at: usize| own.get(at + 1).map_or(end_ns, |next| next.time_ns);
        own.iter().enumerate().filter(|(_, it)| !it.member).map(|(at, it)| (it.time_ns, until(at))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_run_records_the_versions_and_the_absences_of_its_nodes() {
        let at = |time_ns, node: &str, member, version: &str| Standing {
            time_ns,
            node: node.into(),
            member,
            version: Some(version.into()),
        };
        let mut config = RunConfig { nodes: vec!["n1".into(), "n2".into()], ..RunConfig::default() };
        assert_eq!(config.versions_at(5), None);
        config.set_standings(&[
            at(0, "n1", true, "1"),
            at(0, "n2", true, "1"),
            at(3, "n2", true, "2"),
            at(5, "n2", false, "2"),
            at(7, "n2", true, "2"),
        ]);
        let config: RunConfig = toml::from_str(&toml::to_string(&config).unwrap()).unwrap();
        let versions = [2, 3, 6].map(|time_ns| config.versions_at(time_ns).unwrap());
        assert_eq!(versions, ["1 on n1 and n2", "1 on n1, 2 on n2", "1 on n1"]);
        assert_eq!(config.versions_of("n2"), [(0, "1".to_owned()), (3, "2".to_owned())]);
        assert_eq!(config.absences_of("n2", 9), [(5, 7)]);
    }
}
