//! Counters of the packets that a fault affected, by sender.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::{AddAssign, Sub};

use serde::{Deserialize, Serialize};

/// The packet counters of each sender.
pub(crate) type BySender = BTreeMap<IpAddr, Counts>;

/// Counts of the packets that were seen and affected.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Counts {
    pub(crate) seen: u64,
    pub(crate) lost: u64,
    pub(crate) delayed: u64,
    /// The total time that packets were held, if known, with one entry per configuration under which they arrived.
    pub(crate) held_us: Vec<u64>,
    pub(crate) doubled: u64,
    pub(crate) corrupted: u64,
}

impl AddAssign for Counts {
    fn add_assign(&mut self, more: Counts) {
        self.seen += more.seen;
        self.lost += more.lost;
        self.delayed += more.delayed;
        self.held_us.extend(more.held_us);
        self.doubled += more.doubled;
        self.corrupted += more.corrupted;
    }
}

impl Sub for Counts {
    type Output = Counts;

    /// The increase since `before`. Saturates at zero, because the kernel may reset its counters. Packets that were
    /// already held at `before` do not count as delayed since then, so their holding time is excluded too.
    fn sub(self, before: Counts) -> Counts {
        Counts {
            seen: self.seen.saturating_sub(before.seen),
            lost: self.lost.saturating_sub(before.lost),
            delayed: self.delayed.saturating_sub(before.delayed),
            held_us: self.held_us.into_iter().skip(before.held_us.len()).collect(),
            doubled: self.doubled.saturating_sub(before.doubled),
            corrupted: self.corrupted.saturating_sub(before.corrupted),
        }
    }
}
