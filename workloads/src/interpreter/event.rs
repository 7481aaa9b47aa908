//! The event stream of a run, and the sinks that receive it.

use squall_checkers::Op;

/// An event in a run. Events are delivered in order.
#[derive(Clone, Copy, Debug)]
pub enum Event<'a> {
    /// A phase of the run begins. The name is for display.
    Phase(&'a str),
    /// An event of the history.
    Op(&'a Op),
    /// Reports the time even if nothing else happens, at least ten times a second.
    Tick {
        /// Nanoseconds since the start of the run.
        time_ns: u64,
    },
}

/// Receives the events of a run; examples are the recorder, the display and tests. It is called on the scheduler's
/// thread, so it must not block.
pub trait Sink {
    /// Handles an event.
    fn event(&mut self, event: Event<'_>);
}

/// Passes each event to several sinks, in order.
pub struct All<'a>(pub Vec<&'a mut dyn Sink>);

impl Sink for All<'_> {
    fn event(&mut self, event: Event<'_>) {
        for sink in &mut self.0 {
            sink.event(event);
        }
    }
}
