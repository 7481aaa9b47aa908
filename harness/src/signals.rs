//! The signals that end a command.

use std::io;
use std::sync::{Arc, OnceLock};

use squall_node::procfs::Process;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::exit::Exit;

/// Receives the terminating signals that arrive after it is created.
pub(crate) struct Signals {
    interrupt: Signal,
    terminate: Signal,
    /// `None` under `nohup`.
    hangup: Option<Signal>,
}

impl Signals {
    pub(crate) fn listen() -> io::Result<Signals> {
        Ok(Signals {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            hangup: (!ignores_hangup()).then(|| signal(SignalKind::hangup())).transpose()?,
        })
    }

    /// Waits for the next signal, and returns the exit code that corresponds to it.
    pub(crate) async fn next(&mut self) -> Exit {
        tokio::select! {
            _ = self.interrupt.recv() => Exit::Interrupted,
            _ = self.terminate.recv() => Exit::Terminated,
            Some(()) = async { self.hangup.as_mut()?.recv().await } => Exit::Terminated,
        }
    }
}

fn ignores_hangup() -> bool {
    Process::own().status().is_some_and(|status| status.has_signal("SigIgn", nix::sys::signal::SIGHUP))
}

/// The effect of a signal that comes after the first.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum SecondSignal {
    /// The program exits at once, which also ends its cell or its children.
    Exit,
    Ignore,
}

/// A request to end early, made by a signal or by the program.
#[derive(Default)]
pub(crate) struct Stop {
    requested: watch::Sender<bool>,
    signal: Arc<OnceLock<Exit>>,
    /// Dropping this ends the task that listens for signals.
    listener: JoinSet<()>,
}

impl Stop {
    /// A stop that is requested by the first signal. `next`, unless it is empty, is then printed to say what
    /// happens next.
    pub(crate) fn on_signal(next: &'static str, second: SecondSignal) -> io::Result<Stop> {
        let (mut signals, mut stop) = (Signals::listen()?, Stop::default());
        let (requested, signal) = (stop.requested.clone(), stop.signal.clone());
        stop.listener.spawn(async move {
            let first = signals.next().await;
            signal.get_or_init(|| first);
            let again = if second == SecondSignal::Exit { " (Ctrl-C again to stop at once)" } else { "" };
            if !next.is_empty() {
                eprintln!("\nstopping: {next}{again}");
            }
            requested.send_replace(true);
            if second == SecondSignal::Exit {
                std::process::exit(signals.next().await as i32);
            }
        });
        Ok(stop)
    }

    pub(crate) fn request(&self) {
        self.requested.send_replace(true);
    }

    /// The means for another thread to make the request, by sending `true`.
    pub(crate) fn requester(&self) -> watch::Sender<bool> {
        self.requested.clone()
    }

    pub(crate) fn is_requested(&self) -> bool {
        *self.requested.borrow()
    }

    /// Completes on the request.
    pub(crate) async fn requested(&self) {
        // The sender is a field of `self`, so the wait cannot fail.
        let _ = self.subscribe().wait_for(|&stop| stop).await;
    }

    /// A channel that turns true on the request.
    pub(crate) fn subscribe(&self) -> watch::Receiver<bool> {
        self.requested.subscribe()
    }

    /// The exit code for the signal that made the request, if one did.
    pub(crate) fn signal(&self) -> Option<Exit> {
        self.signal.get().copied()
    }
}
