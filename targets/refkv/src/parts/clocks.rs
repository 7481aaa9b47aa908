//! Logical clocks: time as the order of causes and effects.
//!
//! - [`Stamp`] gives one total order of events, in which causes precede their effects (Lamport, *Time, Clocks, and the
//!   Ordering of Events in a Distributed System*, CACM 1978).
//! - [`Vector`] shows whether one of two events causally precedes the other, or they are concurrent (Fidge 1988;
//!   Mattern, *Virtual Time and Global States*, 1989).
//! - [`Hybrid`] orders events as a Lamport clock does, and stays close to wall-clock time (Kulkarni et al., *Logical
//!   Physical Clocks*, OPODIS 2014).

use crate::protocol::NodeId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A Lamport timestamp with tie-breakers, so that stamps are unique and totally ordered.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Stamp {
    /// The logical time.
    pub time: u64,
    /// The node that issued the stamp.
    pub node: NodeId,
    /// Distinguishes the stamps that one node issued at the same time.
    pub number: u64,
}

/// A vector clock: one counter per node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vector(pub BTreeMap<NodeId, u64>);

impl Vector {
    /// The counter of a node.
    pub fn of(&self, node: &str) -> u64 {
        self.0.get(node).copied().unwrap_or(0)
    }

    /// Increments a node's counter, and returns the new value.
    pub fn bump(&mut self, node: &str) -> u64 {
        let counter = self.0.entry(node.to_owned()).or_default();
        *counter += 1;
        *counter
    }

    /// Takes the element-wise maximum with `other`.
    pub fn merge(&mut self, other: &Vector) {
        for (node, count) in &other.0 {
            let counter = self.0.entry(node.clone()).or_default();
            *counter = (*counter).max(*count);
        }
    }

    /// Whether every counter is at least as high as in `other`.
    pub fn covers(&self, other: &Vector) -> bool {
        other.0.iter().all(|(node, count)| self.of(node) >= *count)
    }
}

/// A hybrid logical clock: wall time in milliseconds, and a counter that orders events within one millisecond or while
/// the wall clock is behind.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Hybrid {
    /// The latest wall time seen anywhere.
    pub wall_ms: u64,
    /// Counts events at that time.
    pub count: u64,
}

impl Hybrid {
    /// Returns the time of a new event, which is later than every time that this clock has issued or seen.
    pub(crate) fn next(&mut self, wall_ms: u64) -> Hybrid {
        *self = if wall_ms > self.wall_ms {
            Hybrid { wall_ms, count: 0 }
        } else {
            Hybrid { count: self.count + 1, ..*self }
        };
        *self
    }

    /// Advances the clock to the time of another node's event, if that is later.
    pub(crate) fn see(&mut self, other: Hybrid) {
        *self = (*self).max(other);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn vector_clocks_distinguish_causal_from_concurrent_events() {
        let mut a = Vector::default();
        a.bump("a");
        let mut b = a.clone();
        b.bump("b");
        assert!(b.covers(&a) && !a.covers(&b));
        a.bump("a");
        assert!(!b.covers(&a) && !a.covers(&b));
        b.merge(&a);
        assert!(b.covers(&a));
    }

    #[test]
    fn a_hybrid_clock_never_goes_back() {
        let mut clock = Hybrid::default();
        let first = clock.next(100);
        clock.see(Hybrid { wall_ms: 500, count: 3 });
        let second = clock.next(50);
        assert!(first < second && second == Hybrid { wall_ms: 500, count: 4 });
        assert_eq!(clock.next(501), Hybrid { wall_ms: 501, count: 0 });
    }
}
