//! The settings of a supervised run.

use std::time::Duration;

use squall_node::agent::points::Recording;

/// All times are those of the run's history.
#[derive(Default)]
pub struct Options {
    /// The seed of all random decisions.
    pub seed: u64,
    /// The crash points that the agents will ask for.
    pub points: Option<Recording>,
    /// The items of `--pauses`.
    pub pauses: Vec<String>,
    /// The times from which further seeds take part in all random decisions.
    pub branches: Vec<(Duration, u64)>,
    /// The time from which no thread is paused.
    pub calm_from: Option<Duration>,
    /// Whether a slow run prints its progress.
    pub shows_progress: bool,
}
