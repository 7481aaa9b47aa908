//! One row of the benchmark table: a checker, its input and its target time.

use squall_checkers::{Checker, History, Valid, Verdict};

/// One benchmark: a checker on a generated input of any size, with the target time that it must meet.
pub(crate) struct Case {
    /// The row's name. `cargo bench -p squall-checkers --bench bars -- TEXT` runs the rows whose names contain the
    /// text.
    pub(crate) name: &'static str,
    /// The number of operations or transactions at full size; `quick` is the number with `--quick`.
    pub(crate) size: usize,
    pub(crate) quick: usize,
    /// Makes the input.
    pub(crate) input: fn(usize) -> Input,
    /// Makes the checker.
    pub(crate) checker: fn() -> Box<dyn Checker>,
    /// The expected verdict.
    pub(crate) valid: Valid,
    /// The target CPU time at full size, in milliseconds, if there is one.
    pub(crate) bar_ms: Option<f64>,
    /// The target memory use at full size, in MiB, not counting the input.
    pub(crate) bar_mib: Option<f64>,
    /// The limits of `--quick` per operation: total bytes allocated, and steps if the checker counts them.
    pub(crate) quick_bytes_per_op: usize,
    pub(crate) quick_steps_per_op: Option<f64>,
}

/// The input of a checker.
pub(crate) enum Input {
    /// Histories in memory: only the check is measured.
    Histories(Vec<History>),
    /// A file's bytes: reading it is measured too.
    File(Vec<u8>),
    /// The input is unavailable: it is a history from another project, which is not part of this repository.
    Missing,
}

impl Input {
    /// One history.
    pub(crate) fn of(history: History) -> Input {
        Input::Histories(vec![history])
    }

    /// Checks every history of the input, and returns the verdict on the last one.
    pub(crate) fn judge(&self, checker: &dyn Checker) -> Option<Verdict> {
        let read =
            |bytes: &[u8]| squall_checkers::history::read(bytes, "bench").expect("a readable file").history;
        match self {
            Input::Histories(histories) => histories.iter().map(|history| checker.check(history)).last(),
            Input::File(bytes) => Some(checker.check(&read(bytes))),
            Input::Missing => None,
        }
    }
}
