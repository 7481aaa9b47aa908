//! A cached value that is expensive to compute. One computation serves all requests that wait for it.
//!
//! When a popular value expires, all its readers would recompute it at the same time (a *thundering herd*, or cache
//! stampede). Two rules prevent that:
//! - a request that arrives during a computation waits for that result (*coalescing*; `singleflight` in groupcache,
//!   2013);
//! - shortly before the copy expires, one reader starts to recompute it while the others still use the old copy. The
//!   probability of this rises as the expiry approaches (*early expiry*; Vattani, Chierichetti and Lowenstein, *Optimal
//!   Probabilistic Cache Stampede Prevention*, VLDB 2015).

use super::{Core, Kept};
use crate::catalog::BugKind;
use crate::protocol::NodeId;
use rand::Rng;
use std::collections::BTreeSet;

/// How long a copy is valid.
const GOOD_MS: u64 = 500;
/// How long before its expiry a copy may be recomputed.
const EARLY_MS: u64 = 100;
/// How long it takes to compute the value.
const COMPUTING_MS: u64 = 30;

/// A waiting request: the requesting node and its request id.
type Waiting = (NodeId, u64);

/// The expensive value, which is the number of times that it has been computed.
#[derive(Debug)]
pub(crate) struct Costly {
    count: u64,
    /// When the copy expires. `None` from a restart until the first request.
    good_until_ms: Option<u64>,
    /// The computations in progress, each with its finish time and its waiting requests.
    computing: Vec<(u64, BTreeSet<Waiting>)>,
}

impl Costly {
    /// Restores the value from before a restart.
    pub(crate) fn new(kept: &Kept) -> Costly {
        Costly { count: kept.get("computed").unwrap_or(0), good_until_ms: None, computing: Vec::new() }
    }

    /// Returns the value if the copy is still valid. Otherwise queues the request and returns `None`.
    pub(crate) fn read(&mut self, core: &mut Core, from: Waiting) -> Option<u64> {
        let now = core.now.ms;
        let until = *self.good_until_ms.get_or_insert(if self.count == 0 { now } else { now + GOOD_MS });
        let early_ms = -(COMPUTING_MS as f64) * core.rng.random::<f64>().ln();
        let is_due = now + EARLY_MS.min(early_ms as u64) >= until;
        // Broken under the bug: every reader of an expired copy computes the value, even if others already do.
        if is_due && (self.computing.is_empty() || core.has(BugKind::EachComputes)) {
            self.computing.push((now + COMPUTING_MS, BTreeSet::new()));
        }
        if now < until {
            return Some(self.count);
        }
        self.computing.last_mut()?.1.insert(from);
        None
    }

    /// Completes the computations that are due, and returns their waiting requests, each with the value.
    pub(crate) fn done(&mut self, core: &mut Core) -> Vec<(Waiting, u64)> {
        let now = core.now.ms;
        let mut answers = Vec::new();
        for (_, waiting) in self.computing.extract_if(.., |(done_ms, _)| now >= *done_ms) {
            self.count += 1;
            self.good_until_ms = Some(now + GOOD_MS);
            core.keep("computed", &self.count);
            answers.extend(waiting.into_iter().map(|from| (from, self.count)));
        }
        answers
    }
}
