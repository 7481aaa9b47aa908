//! The two things that a hunt's loop receives from outside: the means to run a test, and the time.

use std::time::Duration;

use anyhow::Result;
use tokio::time::{Instant, Interval};

use crate::TestSpec;
use crate::runner::{ChildRun, Runner, Terms};
use crate::signals::Stop;

/// Runs tests, any number at a time.
pub(crate) trait Executor {
    /// Runs a test until it ends or is stopped.
    ///
    /// # Errors
    /// The test could not be started.
    async fn run(&self, spec: TestSpec, terms: Terms) -> Result<ChildRun>;

    /// Ends the active runs that are far from their verdict, and lets the others finish.
    fn wind_down(&self);

    /// The request that ends all active runs.
    fn stop(&self) -> &Stop;
}

impl Executor for Runner<'_> {
    async fn run(&self, spec: TestSpec, terms: Terms) -> Result<ChildRun> {
        self.run_once(spec, &terms).await
    }

    fn wind_down(&self) {
        self.winding_down.request();
    }

    fn stop(&self) -> &Stop {
        &self.stop
    }
}

/// The time that a hunt has taken. It follows the clock of the tokio runtime, which is virtual in tests.
pub(crate) struct Clock {
    earlier: Duration,
    began: Instant,
    ticks: Interval,
}

impl Clock {
    /// A clock that continues after the `earlier` time of a resumed hunt, and ticks with this period.
    pub(crate) fn start(earlier: Duration, period: Duration) -> Clock {
        Clock { earlier, began: Instant::now(), ticks: tokio::time::interval(period) }
    }

    pub(super) fn elapsed(&self) -> Duration {
        self.earlier + self.began.elapsed()
    }

    /// Waits for the next tick.
    pub(super) async fn tick(&mut self) {
        self.ticks.tick().await;
    }
}
