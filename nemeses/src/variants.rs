//! The settings and targets with which a hunt tries a kind of fault.

use crate::injection::Place;
use crate::nodes::NodeChoice;

/// The nodes at which a hunt aims a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Aim {
    /// The nemesis chooses.
    Default,
    /// The node that leads when a round begins.
    Leader,
    /// One node that does not.
    Follower,
    /// Any one node, but the same in every round.
    One,
    /// The largest minority.
    Minority,
    /// The smallest majority.
    Majority,
    /// All nodes.
    All,
}

impl Aim {
    /// The targets of most faults.
    pub(crate) const ANY: &[Aim] = &[Aim::Leader, Aim::Follower, Aim::Majority, Aim::All];

    /// The targets of faults that take a replica away: a majority quorum survives the loss of one, but no more.
    pub(crate) const SINGLE: &[Aim] = &[Aim::Leader, Aim::Follower];

    /// The name in a hunt's coverage: `leader`.
    pub fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }

    /// The nodes in a schedule in which `n1` is the leader. A follower, or any one node, is always the last node.
    pub fn place(self, nodes: usize) -> Option<Place> {
        match self {
            Aim::Default => None,
            Aim::Leader => Some(Place::numbered(0)),
            Aim::Follower | Aim::One => Some(Place::numbered(nodes - 1)),
            Aim::Minority => Some(NodeChoice::Minority.into()),
            Aim::Majority => Some(NodeChoice::Majority.into()),
            Aim::All => Some(NodeChoice::All.into()),
        }
    }
}

/// The ways in which a hunt tries a kind of fault: each setting on each target.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Variants {
    /// The texts after the colon, the most fruitful first: a short hunt tries only the first few.
    /// An empty text leaves the choice to the nemesis.
    pub settings: Vec<&'static str>,
    /// A repeated target is tried more often. Without any target, the fault is not paired with others.
    pub aims: &'static [Aim],
    /// Further settings, which are tried only on a compose stack. The nemesis chooses their nodes.
    pub stack_settings: &'static [&'static str],
    /// The smallest cluster on which the fault is tried.
    pub nodes_min: usize,
}

impl Variants {
    pub(crate) fn new(settings: impl IntoIterator<Item = &'static str>, aims: &'static [Aim]) -> Variants {
        Variants { settings: settings.into_iter().collect(), aims, stack_settings: &[], nodes_min: 1 }
    }

    /// A fault without settings.
    pub(crate) fn on(aims: &'static [Aim]) -> Variants {
        Variants::new([""], aims)
    }
}
