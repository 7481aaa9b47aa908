//! Consistent hashing with virtual nodes (Karger et al., *Consistent Hashing and Random Trees*, STOC 1997; DeCandia et
//! al., *Dynamo*, SOSP 2007, §4.2).
//!
//! Each node has many positions on a ring, and a key belongs to the nodes that follow its hash. When a node joins or
//! leaves, only the keys next to its positions move, and that load is spread over all other nodes.

use crate::protocol::NodeId;

/// The number of positions (virtual nodes) per node.
const PLACES: u32 = 32;

/// The ring.
#[derive(Debug, Clone)]
pub(crate) struct Ring {
    places: Vec<(u64, NodeId)>,
}

impl Ring {
    /// A ring of these nodes.
    pub(crate) fn new(nodes: &[NodeId]) -> Ring {
        let place = |node: &NodeId, at| (hash(&format!("{node}#{at}")), node.clone());
        let mut places: Vec<_> =
            nodes.iter().flat_map(|node| (0..PLACES).map(move |at| place(node, at))).collect();
        places.sort();
        Ring { places }
    }

    /// The primary owner of `key`.
    pub(crate) fn home(&self, key: &str) -> NodeId {
        self.first(key, 1).remove(0)
    }

    /// The first `count` nodes in the order in which they are responsible for `key`.
    pub(crate) fn first(&self, key: &str, count: usize) -> Vec<NodeId> {
        let hash = hash(key);
        let begin = self.places.partition_point(|(place, _)| *place < hash);
        let (before, after) = self.places.split_at(begin);
        let mut nodes = Vec::new();
        for (_, node) in after.iter().chain(before) {
            if nodes.len() == count {
                break;
            }
            if !nodes.contains(node) {
                nodes.push(node.clone());
            }
        }
        nodes
    }
}

/// FNV-1a with a final mix, so that similar names hash far apart. The result is the same on every machine.
pub(super) fn hash(text: &str) -> u64 {
    let fnv = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
    let hash = text.bytes().fold(0xcbf2_9ce4_8422_2325, fnv);
    let hash = (hash ^ (hash >> 32)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    hash ^ (hash >> 29)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_spread_evenly_and_few_move_when_a_node_comes() {
        let names = |count| (1..=count).map(|n| format!("n{n}")).collect::<Vec<NodeId>>();
        let (four, five) = (Ring::new(&names(4)), Ring::new(&names(5)));
        let first = |ring: &Ring, key: u32| ring.home(&key.to_string());
        for node in names(5) {
            let own = (0..1000).filter(|key| first(&five, *key) == node).count();
            assert!((100..350).contains(&own), "{node} has {own} of 1000 keys");
        }
        let moved: Vec<u32> = (0..1000).filter(|key| first(&four, *key) != first(&five, *key)).collect();
        assert!(moved.iter().all(|key| first(&five, *key) == "n5"), "keys move to the new node only");
        assert_eq!(five.first("x", usize::MAX).len(), 5);
    }
}
