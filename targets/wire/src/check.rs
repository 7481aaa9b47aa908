//! An error for which the server gets messages of our own counts only when their replies are as expected.

use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;

/// The outcome of an injected error, which another thread can await.
pub struct Check(Receiver<Result<(), String>>);

impl Check {
    /// Waits until the caller has been given the error. Otherwise returns a clause on what happened instead.
    pub fn wait(self, limit: Duration) -> Result<(), String> {
        match self.0.recv_timeout(limit) {
            Ok(outcome) => outcome,
            Err(RecvTimeoutError::Timeout) => {
                Err(format!("the server did not answer squall's own request within {} s", limit.as_secs()))
            }
            Err(RecvTimeoutError::Disconnected) => {
                Err("the connection ended before the server answered squall's own request".to_owned())
            }
        }
    }
}

/// The side of a [`Check`] on which a parser reports.
#[derive(Default)]
pub(crate) struct Checking {
    sender: Option<Sender<Result<(), String>>>,
    check: Option<Check>,
}

impl Checking {
    pub(crate) fn begin(&mut self) {
        let (sender, receiver) = channel();
        (self.sender, self.check) = (Some(sender), Some(Check(receiver)));
    }

    pub(crate) fn is_open(&self) -> bool {
        self.sender.is_some()
    }

    pub(crate) fn take_check(&mut self) -> Option<Check> {
        self.check.take()
    }

    /// The caller gets the error, and the server's state agrees with it.
    pub(crate) fn confirm(&mut self) {
        self.end(Ok(()));
    }

    /// The caller does not get the error, for this reason.
    pub(crate) fn refute(&mut self, reason: impl Into<String>) {
        self.end(Err(reason.into()));
    }

    /// Only the first outcome counts.
    fn end(&mut self, outcome: Result<(), String>) {
        if let Some(sender) = self.sender.take() {
            // The wait may have timed out.
            let _ = sender.send(outcome);
        }
    }
}
