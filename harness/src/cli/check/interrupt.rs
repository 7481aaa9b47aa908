//! Ctrl-C while histories are judged.

use std::sync::{Arc, Mutex, OnceLock};

use anyhow::{Context as _, Result};
use squall_checkers::Budget;
use squall_checkers::parallel::Locked;
use tokio::signal::unix::{SignalKind, signal};

use crate::exit::Exit;

/// Handles signals by cancelling the running checks.
#[derive(Clone, Default)]
pub(super) struct Interrupt {
    received: Arc<OnceLock<Exit>>,
    budgets: Arc<Mutex<Vec<Arc<Budget>>>>,
}

impl Interrupt {
    /// Installs the signal handlers. The first signal cancels the checks, or exits if none has started. The second
    /// signal always exits.
    pub(super) fn listen() -> Result<Interrupt> {
        let interrupt = Interrupt::default();
        let heard = interrupt.clone();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let guard = runtime.enter();
        let mut ctrl_c = signal(SignalKind::interrupt()).context("cannot listen to signals")?;
        let mut terminate = signal(SignalKind::terminate()).context("cannot listen to signals")?;
        drop(guard);
        std::thread::spawn(move || {
            runtime.block_on(async {
                loop {
                    let exit = tokio::select! {
                        _ = ctrl_c.recv() => Exit::Interrupted,
                        _ = terminate.recv() => Exit::Terminated,
                    };
                    heard.on_signal(exit);
                }
            });
        });
        Ok(interrupt)
    }

    fn on_signal(&self, exit: Exit) {
        let budgets = self.budgets.locked();
        if self.received.set(exit).is_err() || budgets.is_empty() {
            std::process::exit(exit as i32);
        }
        eprintln!("\nstopping: printing results so far; press Ctrl-C again to quit");
        budgets.iter().for_each(|budget| budget.cancel());
    }

    /// Registers a budget to be cancelled on a signal. Cancels it at once if a signal has already arrived.
    pub(super) fn watch(&self, budget: Budget) -> Arc<Budget> {
        let budget = Arc::new(budget);
        let mut budgets = self.budgets.locked();
        if self.received.get().is_some() {
            budget.cancel();
        }
        budgets.push(budget.clone());
        budget
    }

    /// The exit code for the signal that was received, if any.
    pub(super) fn received(&self) -> Option<Exit> {
        self.received.get().copied()
    }
}
