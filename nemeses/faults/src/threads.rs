//! Starts the threads of faults.

use std::io;
use std::thread::{Builder, JoinHandle};

/// Starts a named thread. The work is boxed, so that the code for starting a thread is compiled once.
pub(crate) fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<JoinHandle<()>> {
    Builder::new().name(name.to_owned()).spawn(Box::new(work) as Box<dyn FnOnce() + Send>)
}
