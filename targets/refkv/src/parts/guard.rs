//! A circuit breaker and a bulkhead for each remote node (Nygard, *Release It!*, 2nd edition, 2018, chapter 5).
//!
//! A request that waits for a dead node occupies a slot. If all slots are waiting for dead nodes, a healthy node can
//! serve no requests. So:
//! - only a limited number of requests (`--places`) may wait for each node, and requests to other nodes are unaffected
//!   (*bulkhead*);
//! - no request is sent to a node that the [membership protocol](super::swim) considers dead, until pings show that it
//!   is back (*circuit breaker*).
//!
//! A request that is rejected here was never sent, so it definitely had no effect.

use super::Core;
use super::swim::Members;
use crate::error::{self, ErrorCode};
use crate::protocol::NodeId;
use std::collections::BTreeMap;

/// The number of requests that are waiting for each node.
#[derive(Debug, Default)]
pub(crate) struct Guards(BTreeMap<NodeId, usize>);

impl Guards {
    /// Takes a slot for a request to a node. [`leave`](Guards::leave) releases it.
    ///
    /// # Errors
    ///
    /// Fails if no slot is free, or the node is considered dead.
    pub(crate) fn enter(&mut self, core: &Core, members: &Members, node: &str) -> Result<(), ErrorCode> {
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

    /// Releases the slot of a request.
    pub(crate) fn leave(&mut self, node: &str) {
        if let Some(waiting) = self.0.get_mut(node) {
            *waiting = waiting.saturating_sub(1);
        }
    }
}
