//! Settings that depend on the size of a cluster.
//!
//! The designs are written for a few nodes, where each can talk to all others all the time. With 100 nodes that is
//! 9,900 messages a round, which one machine cannot carry. A *large* cluster therefore runs its timers more slowly,
//! connects on demand and batches broadcasts, and its designs talk to a few nodes instead of all.

use std::time::Duration;

/// The maximum size of a small cluster. Any cluster with more nodes is *large*.
pub(crate) const SMALL_MAX: usize = 9;

/// The pause after a broadcast, per message in it: a node sends at most 2,000 messages a second in broadcasts.
const PAUSE_PER_MESSAGE: Duration = Duration::from_micros(500);

/// Whether a cluster of this many nodes is large.
pub(crate) fn is_large(nodes: usize) -> bool {
    nodes > SMALL_MAX
}

/// The factor on the heartbeat interval and the election time-out: 1 up to 9 nodes, 2 up to 50, 3 up to 100.
pub(crate) fn slowdown(nodes: usize) -> u32 {
    if is_large(nodes) { 1 + nodes.div_ceil(50) as u32 } else { 1 }
}

/// The time between two ticks. The ticks of idle nodes account for most of a large cluster's CPU time.
pub(crate) fn tick(usual: Duration, nodes: usize) -> Duration {
    if is_large(nodes) { usual * 2 * slowdown(nodes) } else { usual }
}

/// How long a node of a large cluster waits beyond its election time-out, given a uniform `draw` from 0 to 1: up to
/// three time-outs. The number of nodes that are due grows exponentially from one to all, so that the first candidate
/// is heard before many others campaign (Nonnenmacher and Biersack, *Scalable Feedback for Large Groups*, 1999).
pub(crate) fn election_delay(timeout_ms: u64, nodes: usize, draw: f64) -> u64 {
    let nodes = nodes as f64;
    (3.0 * timeout_ms as f64 * (1.0 + draw * (nodes - 1.0)).log(nodes)) as u64
}

/// How long a node collects inputs after sending `messages` messages, so that one broadcast covers all those inputs.
pub(crate) fn pause_after(messages: usize, nodes: usize) -> Duration {
    let is_broadcast = is_large(nodes) && messages >= nodes / 2;
    if is_broadcast { PAUSE_PER_MESSAGE * messages.min(nodes) as u32 } else { Duration::ZERO }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_clusters_run_at_full_speed() {
        assert_eq!([1, 9, 10, 50, 51, 100].map(slowdown), [1, 1, 2, 2, 3, 3]);
        let pauses = [(8, 9), (1000, 9), (3, 100), (99, 100), (5000, 100)];
        let pauses = pauses.map(|(messages, nodes)| pause_after(messages, nodes).as_millis());
        assert_eq!(pauses, [0, 0, 0, 49, 50]);
    }

    #[test]
    fn few_nodes_campaign_early() {
        let delays: Vec<u64> =
            (0..100).map(|node| election_delay(1000, 100, f64::from(node) / 100.0)).collect();
        let due_by = |ms| delays.iter().filter(|delay| **delay <= ms).count();
        assert_eq!([0, 1000, 3000].map(due_by), [1, 4, 100]);
    }
}
