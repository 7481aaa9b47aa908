//! A circuit breaker and a bulkhead for each node that is asked (Nygard, *Release It!*, 2nd edition, 2018, chapter 5).
//!
//! A request that waits for a dead node takes a place. When all places wait for dead nodes, a node that is sound serves
//! nobody. So
//! - only so many requests may wait for one node (`--places`), and the others go on whatever that one does
//!   (*bulkhead*);
//! - a node that the [members](super::swim) take for dead is not asked at all, until their pings find that it is back
//!   (*circuit breaker*).
//!
//! What is refused here was not sent, so it surely had no effect.

use super::Core;
use super::swim::Members;
use crate::error::{self, ErrorCode};
use crate::protocol::NodeId;
use std::collections::BTreeMap;

/// Requests that wait for each node.
#[derive(Debug, Default)]
pub struct Guards(BTreeMap<NodeId, usize>);

impl Guards {
    /// Takes a place for a request to a node, which [`leave`](Guards::leave) gives back.
    ///
    /// # Errors
    ///
    /// When no place is free, or the node is dead.
    pub fn enter(&mut self, core: &Core, members: &Members, node: &str) -> Result<(), ErrorCode> {
        let waiting = self.0.entry(node.to_owned()).or_default();
        if members.is_dead(node) {
            return Err(error::UNREACHABLE);
        }
        if *waiting >= core.setup.places {
            return Err(error::OVERLOADED);
        }
        *waiting += 1;
        Ok(())
    }

    /// Gives the place of a request back.
    pub fn leave(&mut self, node: &str) {
        if let Some(waiting) = self.0.get_mut(node) {
            *waiting = waiting.saturating_sub(1);
        }
    }
}
