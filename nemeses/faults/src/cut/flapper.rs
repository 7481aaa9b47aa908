//! A thread that cuts and restores links in turn.

use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use squall_history::parallel::Locked;

use super::{Flap, Shared};

/// Alternately restores and cuts the links until it is stopped or dropped. Runs as a thread of the agent, so that its
/// timing does not depend on how busy the controller is.
pub(super) struct Flapper {
    /// Dropping this sender stops the thread.
    running: Option<Sender<()>>,
    thread: Option<JoinHandle<Result<u64>>>,
}

impl Flapper {
    /// Begins with the links cut.
    pub(super) fn start(filter: Shared, flap: Flap) -> Result<Flapper> {
        let (running, stopped) = channel::<()>();
        let flaps = move || {
            let (mut cuts, mut on, mut due) = (1, true, Instant::now());
            loop {
                due += Duration::from_millis(u64::from(if on { flap.cut_ms } else { flap.whole_ms }));
                match stopped.recv_timeout(due.saturating_duration_since(Instant::now())) {
                    Err(RecvTimeoutError::Timeout) => {}
                    _ => return Ok(cuts),
                }
                on = !on;
                filter.locked().engage(on)?;
                cuts += u64::from(on);
            }
        };
        let thread = thread::Builder::new().name("flapper".into()).spawn(flaps)?;
        Ok(Flapper { running: Some(running), thread: Some(thread) })
    }

    /// Stops the thread, leaving the links in their current state. Returns how many times they were cut.
    pub(super) fn stop(mut self) -> Result<u64> {
        self.running.take();
        let thread = self.thread.take().expect("taken only here and by drop");
        thread.join().map_err(|_| anyhow!("the thread that cuts and heals panicked"))?
    }
}

impl Drop for Flapper {
    fn drop(&mut self) {
        self.running.take();
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}
