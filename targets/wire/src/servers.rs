//! Facts about servers that one connection reveals, and that the caller's other connections need.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use squall_history::parallel::Locked as _;

/// With this many topics, all are forgotten. Clients ask again for those that they still use.
const TOPICS_MAX: usize = 100_000;

/// The knowledge that the connections of one node share.
#[derive(Default)]
pub struct Servers {
    /// A client asks one member of a cluster for the others, so this holds for every Redis that the node calls.
    has_redis_cluster: AtomicBool,
    /// The names of Kafka's topics, by their ids.
    topics: Mutex<BTreeMap<Vec<u8>, Vec<u8>>>,
}

impl Servers {
    pub(crate) fn has_redis_cluster(&self) -> bool {
        self.has_redis_cluster.load(Ordering::Relaxed)
    }

    pub(crate) fn add_redis_cluster(&self) {
        self.has_redis_cluster.store(true, Ordering::Relaxed);
    }

    pub(crate) fn topic(&self, id: &[u8]) -> Option<Vec<u8>> {
        self.topics.locked().get(id).cloned()
    }

    pub(crate) fn add_topic(&self, id: &[u8], name: &[u8]) {
        let mut topics = self.topics.locked();
        if topics.len() >= TOPICS_MAX {
            topics.clear();
        }
        topics.insert(id.to_vec(), name.to_vec());
    }
}
