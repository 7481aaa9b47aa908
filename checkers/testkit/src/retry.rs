//! The only supported way for a test to try a run again. `.ci/test` lists each test that did, with the reasons.

use std::fmt::Display;

use crate::skip::{marked, print_marked};

/// Begins the line that reports another try.
const MARK: &str = "REPEATED TEST ";

/// Reports that the current test makes another try. A wrong verdict is never a reason for one.
pub fn retry(why: impl Display) {
    print_marked(MARK, why);
}

/// Yields the setting of each try, such as its time limit, and reports every try after the first.
pub fn tries<T>(settings: impl IntoIterator<Item = T>, why: impl Display) -> impl Iterator<Item = T> {
    settings.into_iter().enumerate().map(move |(earlier, setting)| {
        if earlier > 0 {
            retry(&why);
        }
        setting
    })
}

/// Extracts the reason for each further try from the output of a test process.
pub fn retries_in(output: &str) -> impl Iterator<Item = &str> {
    marked(output, MARK)
}
