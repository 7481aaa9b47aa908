//! Names of the first release, which forward to today's.
#![expect(deprecated)]

use crate::checker::check_all;
use crate::registry::{Facts, begin_with};
use crate::{Budget, Checker, History, Value, Verdict};

/// A history of which the initial value is known.
#[deprecated(note = "use `begin_with`")]
#[derive(Debug)]
pub struct Begun {
    /// The history.
    pub history: History,
}

impl Begun {
    /// The checkers' verdict on it.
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

/// As [`begin_with`], of a copy.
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

/// Every checker takes an initial value.
///
/// # Errors
/// None.
#[deprecated(note = "every checker takes an initial value")]
pub fn mind_initial(_checkers: &[Box<dyn Checker>], _facts: &Facts) -> Result<(), String> {
    Ok(())
}
