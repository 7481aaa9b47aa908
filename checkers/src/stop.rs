//! The error with which checkers give up, and which becomes an unknown verdict.

use crate::Spent;

/// The reason why a checker gives up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Stop {
    /// The checker does not apply to this history, or the history lacks information.
    Unfit(String),
    /// The budget is spent.
    Spent(Spent),
}

impl From<Spent> for Stop {
    fn from(spent: Spent) -> Stop {
        Stop::Spent(spent)
    }
}

impl std::fmt::Display for Stop {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Stop::Unfit(reason) => f.write_str(reason),
            Stop::Spent(spent) => spent.fmt(f),
        }
    }
}
