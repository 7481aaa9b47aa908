//! The thread that observes system calls in a deterministic run. In such a run the supervisor process intercepts the
//! calls and forwards them to the agent.

use std::sync::Arc;
use std::thread;

use anyhow::{Context as _, Result};

use super::{Answer, Call, Observed, Release, Table};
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

/// A handler can only act before a forwarded call, and cannot answer it.
fn observe_next(table: &Table) -> Result<()> {
    let ObservedCall { id, thread, number, args, is_test } = supervision::ask(&Request::NextCall)?;
    let release = move |how| {
        let returns = if let Release::Return(value) = how { Some(value) } else { None };
        supervision::tell(&Request::ReleaseCall { id, returns })
    };
    let call = Call { number, args, thread, is_test, id, listener: None };
    if let Some(Answer::PassAfter(act)) = table.answers.get(&number).map(|handler| handler.answer(&call)) {
        act();
    }
    let wait = match table.observer.as_ref().and_then(|observer| observer.observe(&call)) {
        None => return release(Release::Pass),
        Some(Observed::Now(how)) => return release(how),
        Some(Observed::Later(wait)) => wait,
    };
    let held = move || {
        release(wait()).unwrap_or_else(|error| eprintln!("releasing a held system call: {error:#}"));
    };
    thread::Builder::new().name("held".into()).spawn(held).map_or_else(|_| release(Release::Pass), |_| Ok(()))
}
