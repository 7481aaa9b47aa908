//! Finds the writer of each register read, one transaction at a time, and detects reads that no order of the
//! transactions explains.

use super::{Mop, NONE, Txns};

/// A read that is wrong by itself, under every model. `NONE` for an element is the initial value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BadRead {
    /// A value that was never written.
    ThinAir { txn: u32, element: u32 },
    /// A value that only a failed transaction wrote (G1a).
    Aborted { txn: u32, element: u32 },
    /// A value that its writer overwrote before it committed (G1b).
    Intermediate { txn: u32, element: u32 },
    /// A value that the transaction itself wrote only later.
    Future { txn: u32, element: u32 },
    /// A read returned `got`, although the same transaction had written `expected` (if `own` is set) or had read it.
    /// The latter counts only if reads must be repeatable.
    Internal { txn: u32, key: u32, expected: u32, got: u32, own: bool },
}

/// The result of resolving a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadResolution {
    /// No new information: the transaction's earlier operations explain the read.
    Nothing,
    /// The transaction that wrote the value; `NONE` for the initial value.
    Source(u32),
    /// The value was written twice, so its writer is ambiguous.
    Several,
    Wrong(BadRead),
}

/// Replays the micro-operations of transactions, one transaction at a time.
#[derive(Debug)]
pub(crate) struct Replay<'a> {
    txns: &'a Txns<'a>,
    /// Whether a read may have seen a failed transaction's write.
    allow_failed: bool,
    /// Whether repeated reads within a transaction must return the same value.
    repeatable: bool,
    /// For each key: the last transaction that accessed it, the version that it last read or wrote, and whether that
    /// was a write.
    known: Vec<(u32, u32, bool)>,
}

impl<'a> Replay<'a> {
    pub(crate) fn new(txns: &'a Txns, allow_failed: bool, repeatable: bool) -> Replay<'a> {
        Replay { txns, allow_failed, repeatable, known: vec![(NONE, NONE, false); txns.keys.len()] }
    }

    /// The memory use in bytes.
    pub(crate) fn bytes(txns: &Txns) -> usize {
        txns.keys.len() * size_of::<(u32, u32, bool)>()
    }

    /// Resolves the next micro-operation of a transaction. A write yields [`ReadResolution::Nothing`].
    #[inline]
    pub(crate) fn step(&mut self, txn: u32, mop: Mop) -> ReadResolution {
        let known = &mut self.known[mop.key() as usize];
        match mop {
            Mop::Read { .. } => ReadResolution::Nothing,
            Mop::Write { element, .. } => {
                *known = (txn, element, true);
                ReadResolution::Nothing
            }
            Mop::Get { key, element } => match *known {
                (by, expected, own) if by == txn && (own || self.repeatable) => match element == expected {
                    true => ReadResolution::Nothing,
                    false => {
                        ReadResolution::Wrong(BadRead::Internal { txn, key, expected, got: element, own })
                    }
                },
                _ => {
                    *known = (txn, element, false);
                    self.source(txn, element)
                }
            },
        }
    }

    #[inline]
    fn source(&self, txn: u32, element: u32) -> ReadResolution {
        if element == NONE {
            return ReadResolution::Source(NONE);
        }
        let value = &self.txns.elements[element as usize];
        if value.twice {
            return ReadResolution::Several;
        }
        match value.writer(self.allow_failed) {
            NONE if value.is_aborted() => ReadResolution::Wrong(BadRead::Aborted { txn, element }),
            NONE => ReadResolution::Wrong(BadRead::ThinAir { txn, element }),
            writer if writer == txn => ReadResolution::Wrong(BadRead::Future { txn, element }),
            _ if !value.last => ReadResolution::Wrong(BadRead::Intermediate { txn, element }),
            writer => ReadResolution::Source(writer),
        }
    }
}
