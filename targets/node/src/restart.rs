//! Restart policies, as Docker has them.

use std::str::FromStr;
use std::time::Duration;

use anyhow::{Context as _, Error, Result, bail};
use serde::{Deserialize, Serialize};

/// A process that has run for this long has started successfully.
pub(crate) const STEADY: Duration = Duration::from_secs(10);

const FIRST_DELAY: Duration = Duration::from_millis(100);
const DELAY_MAX: Duration = Duration::from_secs(60);

/// When a process that has ended by itself is started again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Restart {
    #[default]
    Never,
    /// After a failure, at most this often.
    OnFailure(u32),
    Always,
}

impl Restart {
    /// Whether an exit after this many restarts is followed by another.
    pub fn covers(self, is_success: bool, restarts: u32) -> bool {
        match self {
            Restart::Never => false,
            Restart::OnFailure(most) => !is_success && restarts < most,
            Restart::Always => true,
        }
    }
}

impl FromStr for Restart {
    type Err = Error;

    /// Reads the `restart` of a compose file, or the condition of its `deploy.restart_policy`.
    fn from_str(text: &str) -> Result<Restart> {
        Ok(match text.split_once(':').unwrap_or((text, "")) {
            ("" | "no" | "none" | "false", _) => Restart::Never,
            ("always" | "unless-stopped" | "any", _) => Restart::Always,
            ("on-failure", "" | "0") => Restart::OnFailure(u32::MAX),
            ("on-failure", most) => {
                Restart::OnFailure(most.parse().context("restart has a number after on-failure:")?)
            }
            (other, _) => bail!("restart is no, always, on-failure or unless-stopped, not {other}"),
        })
    }
}

/// The wait before a restart. It doubles each time, unless the process has run for long.
#[derive(Clone, Copy, Debug, Default)]
pub struct Backoff(Duration);

impl Backoff {
    pub fn after(&mut self, uptime: Duration) -> Duration {
        self.0 = if uptime >= STEADY { FIRST_DELAY } else { (2 * self.0).clamp(FIRST_DELAY, DELAY_MAX) };
        self.0
    }
}

/// The state of a process that has a policy.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Tended {
    pub(crate) name: String,
    /// The pid of its latest start.
    pub(crate) pid: i32,
    /// Whether it waits for its restart.
    pub(crate) is_waiting: bool,
    /// Whether it has failed, and has not yet stayed up for long enough since.
    pub(crate) is_unsteady: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wait_doubles_up_to_a_minute_and_begins_again_after_a_long_run() {
        let mut backoff = Backoff::default();
        let waits = [0, 9, 0, 10, 0].map(|seconds| backoff.after(Duration::from_secs(seconds)).as_millis());
        assert_eq!(waits, [100, 200, 400, 100, 200]);
        assert_eq!((0..20).map(|_| backoff.after(Duration::ZERO)).max(), Some(DELAY_MAX));
    }
}
