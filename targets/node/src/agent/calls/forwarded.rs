//! The thread that observes system calls in a deterministic run. In such a run the supervisor process intercepts the
//! calls and forwards them to the agent.

use std::sync::Arc;
use std::thread;

use anyhow::{Context as _, Result};

use super::{Answer, Call, Table};
use crate::supervision::{self, ObservedCall, Request};

/// Starts the thread, which lasts as long as the agent.
pub(super) fn start(table: Arc<Table>) -> Result<()> {
    let thread = thread::Builder::new().name("calls".into()).spawn(move || {
        loop {
            if let Err(error) = observe_next(&table) {
                return eprintln!("observing system calls: {error:#}");
            }
        }
    });
    thread.map(drop).context("starting a thread for system calls")
}

/// The kernel executes every forwarded call, so a handler can only act before it.
fn observe_next(table: &Table) -> Result<()> {
    let ObservedCall { id, thread, number, args } = supervision::ask(&Request::NextCall)?;
    let release = move || supervision::tell(&Request::ReleaseCall(id));
    let call = Call { number, args, thread, id, listener: None };
    if let Some(Answer::PassAfter(act)) = table.answers.get(&number).map(|handler| handler.answer(&call)) {
        act();
    }
    let Some(wait) = table.observer.as_ref().and_then(|observer| observer.observe(&call)) else {
        return release();
    };
    let held = move || {
        wait();
        release().unwrap_or_else(|error| eprintln!("releasing a held system call: {error:#}"));
    };
    thread::Builder::new().name("held".into()).spawn(held).map_or_else(|_| release(), |_| Ok(()))
}
