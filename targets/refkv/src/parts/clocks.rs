//! Logical clocks: time as the order of causes and effects.
//!
//! - [`Stamp`]
//!   - source: Lamport, *Time, Clocks, and the Ordering of Events in a Distributed System*, CACM 1978
//!   - says of two events: one total order that keeps causes before effects
//! - [`Vector`]
//!   - source: Fidge 1988; Mattern, *Virtual Time and Global States*, 1989
//!   - says of two events: whether one is a cause of the other, or neither
//! - [`Hybrid`]
//!   - source: Kulkarni et al., *Logical Physical Clocks*, OPODIS 2014
//!   - says of two events: as Lamport's, and close to wall time

use crate::protocol::NodeId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A time with its place: unique, and totally ordered.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Stamp {
    /// The logical time.
    pub time: u64,
    /// The node that gave it.
    pub node: NodeId,
    /// Tells apart what one node did at one time.
    pub number: u64,
}

/// One counter a node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vector(pub BTreeMap<NodeId, u64>);

impl Vector {
    /// The counter of a node.
    pub fn of(&self, node: &str) -> u64 {
        self.0.get(node).copied().unwrap_or(0)
    }

    /// Counts one more event of a node.
    pub fn bump(&mut self, node: &str) -> u64 {
        let counter = self.0.entry(node.to_owned()).or_default();
        *counter += 1;
        *counter
    }

    /// Learns all that `other` knows.
    pub fn merge(&mut self, other: &Vector) {
        for (node, count) in &other.0 {
            let counter = self.0.entry(node.clone()).or_default();
            *counter = (*counter).max(*count);
        }
    }

    /// Whether this one knows all that `other` knows.
    pub fn covers(&self, other: &Vector) -> bool {
        other.0.iter().all(|(node, count)| self.of(node) >= *count)
    }
}

/// Milliseconds of wall time, and a counter for events within one, or while the wall clock is behind.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Hybrid {
    /// The latest wall time seen anywhere.
    pub wall_ms: u64,
    /// Counts events at that time.
    pub count: u64,
}

impl Hybrid {
    /// The time of a new event: later than all that this clock gave or saw.
    pub fn next(&mut self, wall_ms: u64) -> Hybrid {
        *self = if wall_ms > self.wall_ms {
            Hybrid { wall_ms, count: 0 }
        } else {
            Hybrid { count: self.count + 1, ..*self }
        };
        *self
    }

    /// Sees the time of another node's event.
    pub fn see(&mut self, other: Hybrid) {
        *self = (*self).max(other);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn vectors_tell_causes_from_coincidence() {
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
