//! The rules for faults of one kind that overlap.

/// How a new injection relates to those of its kind that are in force.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Overlap {
    /// They are healed first.
    Replaces,
    /// It adds to them, and all are healed when the last one ends.
    EndsWithLast,
    /// It adds to them, and each heals alone.
    Adds,
    /// Like `Adds`, but it replaces those that it [conflicts](super::Nemesis::conflicts) with.
    AddsUnlessInConflict,
}

impl Overlap {
    /// Whether the nemesis can end some injections, and leave the others in force.
    pub(crate) fn heals_alone(self) -> bool {
        matches!(self, Overlap::Adds | Overlap::AddsUnlessInConflict)
    }

    /// Whether a second fault of this kind may end the first.
    pub fn may_replace(self) -> bool {
        matches!(self, Overlap::Replaces | Overlap::AddsUnlessInConflict)
    }
}
