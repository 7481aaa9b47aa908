//! A value that takes time to compute, and is kept for a while: one computation serves all who wait for it.
//!
//! When a copy expires that many read, all of them would compute the value anew at the same time (a *thundering herd*,
//! or cache stampede). Two rules prevent that:
//! - who comes while the value is computed waits for that result (*coalescing*; `singleflight` in groupcache, 2013);
//! - shortly before a copy expires, a reader computes the next one while the others still use the old one. The nearer
//!   the end, the likelier it does (*early expiry*; Vattani, Chierichetti and Lowenstein, *Optimal Probabilistic Cache
//!   Stampede Prevention*, VLDB 2015).

use super::{Core, Kept};
use crate::catalog::BugKind;
use crate::protocol::NodeId;
use rand::Rng;
use std::collections::BTreeSet;

/// How long a copy is good.
const GOOD_MS: u64 = 500;
/// How long before that it may be replaced.
const EARLY_MS: u64 = 100;
/// How long it takes to compute the value.
const COMPUTING_MS: u64 = 30;

/// A request that waits: the node that asks, and its number there.
type Waiting = (NodeId, u64);

/// The value: a number that says how often it was computed.
#[derive(Debug)]
pub struct Costly {
    count: u64,
    /// Until when the copy is good. After a restart that is not known before the first request.
    good_until_ms: Option<u64>,
    /// What is being computed: when it is done, and who waits for it.
    computing: Vec<(u64, BTreeSet<Waiting>)>,
}

impl Costly {
    /// The value as it was before a restart.
    pub fn new(kept: &Kept) -> Costly {
        Costly { count: kept.get("computed").unwrap_or(0), good_until_ms: None, computing: Vec::new() }
    }

    /// Reads the value if its copy is good; else the request waits.
    pub fn read(&mut self, core: &mut Core, from: Waiting) -> Option<u64> {
        let now = core.now.ms;
        let until = *self.good_until_ms.get_or_insert(if self.count == 0 { now } else { now + GOOD_MS });
        let early_ms = -(COMPUTING_MS as f64) * core.rng.random::<f64>().ln();
        let is_due = now + EARLY_MS.min(early_ms as u64) >= until;
        // Broken under the bug: whoever finds the copy too old computes the value, though others do already.
        if is_due && (self.computing.is_empty() || core.has(BugKind::EachComputes)) {
            self.computing.push((now + COMPUTING_MS, BTreeSet::new()));
        }
        if now < until {
            return Some(self.count);
        }
        self.computing.last_mut()?.1.insert(from);
        None
    }

    /// The requests whose wait is over, with the value.
    pub fn done(&mut self, core: &mut Core) -> Vec<(Waiting, u64)> {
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
