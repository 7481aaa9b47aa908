//! The view that a run has of the keys that its final reads must cover.

use super::Generator;

/// The keys that a run has written.
pub trait Coverage: Send + Sync {
    /// A round of reads of all these keys.
    fn reads(&self) -> Box<dyn Generator>;

    /// The keys that all rounds so far have not shown to be intact.
    fn gaps(&self) -> Gaps;
}

/// The written keys that the final reads have not shown to be intact.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Gaps {
    /// The keys of which no final read has succeeded.
    pub unread: Vec<usize>,
    /// The keys that were empty after an acknowledged write, and the logs without their last acknowledged message.
    pub lost: Vec<usize>,
}
