//! Text for the terminal: the progress line during a run and the summary after it.

pub(crate) mod progress;
pub(crate) mod summary;
