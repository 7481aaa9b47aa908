//! Range partitioning, the alternative to the hash [ring](super::ring) (Chang et al., *Bigtable*, OSDI 2006, §5).
//!
//! A key is `table/row`, or just a row. Each table is split into as many ranges as there are nodes, by the first digits
//! of the row. So consecutive rows are on one node, where one request can read them all; a ring would scatter them. The
//! drawback is that keys with a common prefix all load one node.

use crate::protocol::NodeId;

/// The ranges of a table, each with its lower bound and its node. The first one is unbounded below.
#[derive(Debug, Clone)]
pub struct Ranges(Vec<(String, NodeId)>);

impl Ranges {
    /// One range for each node, in the order of their names.
    pub fn new(nodes: &[NodeId]) -> Ranges {
        // One digit gives ten ranges, and two a hundred. `30` is shortened to `3`, so that the row `3` is a boundary.
        let begin = |at: usize| match nodes.len() {
            _ if at == 0 => String::new(),
            count @ ..=10 => (at * 10 / count).to_string(),
            count => format!("{:02}", at * 100 / count).trim_end_matches('0').to_owned(),
        };
        Ranges(nodes.iter().enumerate().map(|(at, node)| (begin(at), node.clone())).collect())
    }

    /// The node that owns a key: that of the last range whose lower bound is at most the key's row.
    pub fn home(&self, key: &str) -> &NodeId {
        let row = row(key);
        &self.0[self.0.partition_point(|(begin, _)| begin.as_str() <= row) - 1].1
    }

    /// Broken: like `home`, but treats lower bounds as exclusive, so a boundary key goes to the previous range.
    pub(crate) fn home_before_border(&self, key: &str) -> &NodeId {
        let row = row(key);
        &self.0[self.0.partition_point(|(begin, _)| begin.as_str() < row).max(1) - 1].1
    }
}

fn row(key: &str) -> &str {
    key.rsplit('/').next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neighbours_lie_together_and_each_node_has_a_part() {
        let ranges = Ranges::new(&["a", "b", "c"].map(str::to_owned));
        let homes = |keys: [&str; 6]| keys.map(|key| ranges.home(key).clone()).concat();
        assert_eq!(homes(["0", "29", "3", "30", "59", "6"]), "aabbbc");
        assert_eq!(homes(["bank/0", "bank/2", "bank/3", "bank/5", "bank/7", "set"]), "aabbcc");
        assert_eq!(
            (ranges.home_before_border("3"), ranges.home_before_border("30")),
            (&"a".into(), &"b".into())
        );
    }

    #[test]
    fn every_node_of_a_large_cluster_has_a_range() {
        for count in [11, 25, 100] {
            let ranges = Ranges::new(&(0..count).map(|at| format!("n{at}")).collect::<Vec<_>>());
            let mut homes: Vec<_> = (0..100).map(|row| ranges.home(&format!("{row:02}"))).collect();
            homes.dedup();
            assert_eq!(homes.len(), count);
        }
    }
}
