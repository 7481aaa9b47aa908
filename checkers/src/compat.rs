//! Deprecated names from the first release, which forward to the current API.
#![expect(deprecated)]

use crate::checker::check_all;
use crate::registry::{Facts, begin_with};
use crate::{Budget, Checker, History, Value, Verdict};

/// A history together with its initial value.
#[deprecated(note = "use `begin_with`")]
#[derive(Debug)]
pub struct Begun {
    /// The history.
    pub history: History,
}

impl Begun {
    /// Runs the checkers on the history and returns their combined verdict.
    pub fn check(
        &self,
        _own: &History,
        name: &str,
        checkers: &[Box<dyn Checker>],
        budget: &Budget,
    ) -> Verdict {
        check_all(name, checkers, &self.history, budget)
    }
}

/// Like [`begin_with`], but works on a copy of the history.
///
/// # Errors
/// As [`begin_with`].
#[deprecated(note = "use `begin_with`")]
pub fn with_initial(
    history: &History,
    facts: &Facts,
    checkers: &[Box<dyn Checker>],
    initial: &Value,
) -> Result<Begun, String> {
    let mut history = history.clone();
    begin_with(&mut history, facts, checkers, initial)?;
    Ok(Begun { history })
}

/// Does nothing, because every checker supports an initial value.
///
/// # Errors
/// Never fails.
#[deprecated(note = "every checker takes an initial value")]
pub fn mind_initial(_checkers: &[Box<dyn Checker>], _facts: &Facts) -> Result<(), String> {
    Ok(())
}
