//! Anomalies found without the dependency graph (G1a, G1b, internal …).

use super::consistency::{Phenomena, Phenomenon};

/// An anomaly in the reads or writes of transactions, with the transactions that show it. Keys, elements and
/// transactions are given by number.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum DirectAnomaly {
    /// A read disagrees with what the transaction itself had read or written before.
    Internal { txn: u32, key: u32, expected: Vec<u32>, got: Vec<u32> },
    /// A transaction read its own write before it made it.
    FutureRead { txn: u32, element: u32 },
    /// A read of an element that was never written.
    ThinAir { txn: u32, element: u32 },
    /// Like `ThinAir`, for a register that an unrecorded client may have written.
    Unwritten { txn: u32, element: u32 },
    /// An element that only a failed transaction wrote (G1a).
    Aborted { txn: u32, element: u32 },
    /// A read of a version that its writer later overwrote or appended to (G1b).
    Intermediate { txn: u32, element: u32 },
    /// An element of a failed transaction that a committed one built upon, and a transaction that read both.
    DirtyUpdate { aborted: u32, committed: u32, reader: u32 },
    /// A list that holds an element twice.
    Duplicate { txn: u32, element: u32 },
    /// Two reads, neither of which is a prefix of the other.
    Incompatible { txn: u32, other: u32, key: u32 },
    /// A read has one transaction's elements in a different order than they were appended, or has one without its
    /// predecessor.
    Reordered { reader: u32, earlier: u32, later: u32 },
    /// Two transactions both wrote a key, after reading the same version of it, or after one read a version before the
    /// other's write.
    LostUpdate { txn: u32, other: u32, key: u32 },
    /// An acknowledged element that no read contains, although a read began after the acknowledgement.
    Lost { element: u32, reader: u32 },
    /// A cycle in the version order of a register. Each step is a version and the transaction that forces it to precede
    /// the next.
    CyclicVersions { key: u32, steps: Vec<(u32, u32)> },
}

impl DirectAnomaly {
    /// The phenomenon that this anomaly is an instance of.
    pub(super) fn phenomenon(&self) -> Phenomenon {
        match self {
            DirectAnomaly::Internal { .. } => Phenomenon::Internal,
            DirectAnomaly::FutureRead { .. } => Phenomenon::FutureRead,
            DirectAnomaly::ThinAir { .. } => Phenomenon::ThinAirRead,
            DirectAnomaly::Unwritten { .. } => Phenomenon::UnwrittenRead,
            DirectAnomaly::Aborted { .. } => Phenomenon::G1a,
            DirectAnomaly::Intermediate { .. } => Phenomenon::G1b,
            DirectAnomaly::DirtyUpdate { .. } => Phenomenon::DirtyUpdate,
            DirectAnomaly::Duplicate { .. } => Phenomenon::DuplicateElements,
            DirectAnomaly::Incompatible { .. } => Phenomenon::IncompatibleOrder,
            DirectAnomaly::Reordered { .. } => Phenomenon::ReorderedWrites,
            DirectAnomaly::LostUpdate { .. } => Phenomenon::LostUpdate,
            DirectAnomaly::Lost { .. } => Phenomenon::LostWrite,
            DirectAnomaly::CyclicVersions { .. } => Phenomenon::CyclicVersions,
        }
    }
}

/// The maximum number of anomalies of one kind that a verdict describes. Its counts include all of them.
pub(super) const SHOWN: usize = 5;

/// The direct anomalies found: the first few of each kind, and their counts.
#[derive(Debug, Default)]
pub(super) struct DirectAnomalies {
    pub(super) shown: Vec<DirectAnomaly>,
    counts: [usize; 32],
    pub(super) found: Phenomena,
}

impl DirectAnomalies {
    pub(super) fn push(&mut self, fault: DirectAnomaly) {
        let phenomenon = fault.phenomenon();
        let count = &mut self.counts[phenomenon as usize];
        *count += 1;
        if *count <= SHOWN {
            self.shown.push(fault);
        }
        self.found.insert(phenomenon);
    }

    /// The total count over all kinds.
    pub(super) fn count(&self) -> usize {
        self.counts.iter().sum()
    }
}
