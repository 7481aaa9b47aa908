//! The two designs and ten bugs of the first release.

use crate::catalog;
pub use crate::catalog::{Bugs, LEASE};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Design {
    pub name: &'static str,
    pub summary: &'static str,
    pub claims: &'static str,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum BugKind {
    StaleRead,
    VoteNotPersisted,
    AckBeforeCommit,
    AckBeforeFsync,
    CommitOldTerm,
    LostTermCheck,
    SnapshotDropsEntry,
    TwoChangesAtOnce,
    DoubleApply,
    LeaseWithoutBound,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bug {
    pub kind: BugKind,
    pub name: &'static str,
    pub design: &'static str,
    pub breaks: &'static str,
    pub anomalies: &'static [&'static str],
    pub workload: &'static str,
    pub nemesis: &'static str,
    pub recipe: &'static str,
    pub args: &'static [&'static str],
    pub section: &'static str,
}

pub static DESIGNS: &[Design] = &[design(0), design(1)];

pub static BUGS: &[Bug] = &[
    bug(BugKind::StaleRead),
    bug(BugKind::VoteNotPersisted),
    bug(BugKind::AckBeforeCommit),
    bug(BugKind::AckBeforeFsync),
    bug(BugKind::CommitOldTerm),
    bug(BugKind::LostTermCheck),
    bug(BugKind::SnapshotDropsEntry),
    bug(BugKind::TwoChangesAtOnce),
    bug(BugKind::DoubleApply),
    bug(BugKind::LeaseWithoutBound),
];

const fn design(at: usize) -> Design {
    let catalog::Design { name, summary, claims, .. } = catalog::DESIGNS[at];
    Design { name, summary, claims }
}

/// Looks up a released bug in the current catalog. This relies on both enums beginning with the same variants.
const fn row(kind: BugKind) -> catalog::Bug {
    let mut at = 0;
    while catalog::BUGS[at].kind as u8 != kind as u8 {
        at += 1;
    }
    catalog::BUGS[at]
}

const fn bug(kind: BugKind) -> Bug {
    let catalog::Bug { name, design, breaks, anomalies, workload, nemesis, recipe, args, section, .. } =
        row(kind);
    Bug { kind, name, design, breaks, anomalies, workload, nemesis, recipe, args, section }
}

impl From<BugKind> for catalog::BugKind {
    fn from(kind: BugKind) -> catalog::BugKind {
        row(kind).kind
    }
}
