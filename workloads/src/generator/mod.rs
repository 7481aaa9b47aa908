//! Generators: pure, seeded, composable sources of operations, modelled on Jepsen's.
//!
//! The harness polls a generator for its next operation with [`Generator::next`], and passes it every event with
//! [`Generator::update`]. A generator does no I/O, reads no clock and takes randomness only from its context, so a
//! schedule depends only on the seed and the completions.
//!
//! An operation is always for the current time. A generator that wants to wait returns [`Next::Pending`] with the time
//! at which to poll it again. So an operation never has to be put back, which is why `next` may mutate the generator.
//!
//! # Building blocks
//!
//! The functions of this module create small generators, and the methods of [`GeneratorExt`] wrap them:
//!
//! ```
//! use std::time::Duration;
//! use squall_workloads::Op;
//! use squall_workloads::generator::{GeneratorExt as _, Simulation, clients, forever, from_fn, mix_weighted, once};
//!
//! let mut n = 0;
//! let write = from_fn(move |_| {
//!     n += 1;
//!     Op::new("write").value(n)
//! });
//! let main = mix_weighted([(3, forever(Op::new("read")).boxed()), (1, write.boxed())])
//!     .rate(100.0)
//!     .time_limit(Duration::from_secs(1));
//! let all = clients(main.then(once(Op::new("read"))));
//!
//! let schedule = Simulation::new(5).seed(7).run(all).unwrap();
//! assert_eq!(schedule.invocations().last().unwrap().f, "read");
//! ```
//!
//! - leaves: [`once`], [`forever`], [`ops`], [`from_fn`], [`log`], [`nothing`]
//! - how many: [`limit`](GeneratorExt::limit), [`once`](GeneratorExt::once), [`until_ok`](GeneratorExt::until_ok),
//!   [`process_limit`](GeneratorExt::process_limit)
//! - when: [`stagger`](GeneratorExt::stagger), [`rate`](GeneratorExt::rate), [`delay`](GeneratorExt::delay),
//!   [`time_limit`](GeneratorExt::time_limit), [`sleep`]
//! - one after the other: [`seq`], [`then`](GeneratorExt::then), [`phases`],
//!   [`synchronize`](GeneratorExt::synchronize), [`cycle`](GeneratorExt::cycle), [`repeat`](GeneratorExt::repeat)
//! - one of several: [`any`], [`mix`], [`mix_weighted`]
//! - on which threads: [`clients`], [`nemesis`], [`clients_and_nemesis`], [`on_threads`], [`reserve`], [`each_thread`]
//! - on which key: [`concurrent_keys`], [`sequential_keys`]
//! - transformation: [`map`](GeneratorExt::map), [`f_map`](GeneratorExt::f_map), [`filter`](GeneratorExt::filter),
//!   [`on_update`](GeneratorExt::on_update)
//! - validation and testing: [`Validated`], [`Simulation`]
//!
//! # Rules for every generator
//!
//! 1. A generator consumes randomness only when it emits an operation, or when it commits to the one that it will emit
//!    next. So a schedule does not depend on how often the generator was polled.
//! 2. A combinator that splits the threads ([`clients`], [`reserve`], [`any`], …) gives each part a separate random
//!    stream, seeded at the first poll. So the nemesis behaves the same with fast and with slow clients.
//! 3. The time in a `Pending` is always in the future.

mod choice;
mod context;
mod coverage;
mod ext;
mod fork;
mod keys;
mod lanes;
mod leaf;
mod limit;
mod sequence;
mod simulate;
mod threads;
mod time;
mod transform;
mod validate;

pub use choice::{Any, Mix, any, mix, mix_weighted};
pub use context::{Context, Threads};
#[doc(hidden)]
pub use coverage::{Coverage, Gaps};
pub use ext::GeneratorExt;
pub(crate) use keys::concurrent_keys;
pub use keys::{SequentialKeys, sequential_keys};
pub use leaf::{Forever, FromFn, Log, Nothing, Ops, forever, from_fn, log, nothing, once, ops};
pub use limit::{Limit, ProcessLimit, UntilOk};
pub(crate) use sequence::cycle_with;
pub use sequence::{Cycle, Seq, Synchronize, phases, seq};
#[cfg(test)]
pub(crate) use simulate::assert_text;
pub use simulate::{Reply, Schedule, Simulation};
use squall_checkers::Op;
pub use threads::{
    EachThread, OnThreads, Reserve, clients, clients_and_nemesis, each_thread, nemesis, on_threads, reserve,
};
pub use time::{Paced, Sleep, TimeLimit, sleep};
pub use transform::{Filter, Map, OnUpdate};
pub use validate::{Misuse, Validated};

/// The result of polling a generator.
#[derive(Clone, Debug, PartialEq)]
pub enum Next {
    /// Perform this operation now. Its process must be free, and its time must be the context's. An operation of type
    /// `info` is a log line: it is written to the history as is, and not performed.
    Op(Op),
    /// No operation is ready. Poll again at this time (ns since the start of the run) or after the next event,
    /// whichever is sooner. `None` means after the next event.
    Pending(Option<u64>),
    /// The generator has no more operations.
    Done,
}

/// A source of operations.
pub trait Generator: Send {
    /// The next operation for one of the context's free threads.
    fn next(&mut self, ctx: &mut Context<'_>) -> Next;

    /// Called for every invocation and completion in order, but not for log lines. The context already shows the thread
    /// as busy or free. A process that an `info` retires is still on its thread during this call.
    fn update(&mut self, ctx: &mut Context<'_>, event: &Op) {
        let _ = (ctx, event);
    }

    /// Another round of a final phase: see [`Workload::repeating`](crate::Workload::repeating).
    fn next_round(&self) -> Option<Box<dyn Generator>> {
        None
    }

    /// The keys that a final phase must read, if it is that of a built-in workload with keys.
    #[doc(hidden)]
    fn written_keys(&self) -> Option<Box<dyn Coverage>> {
        None
    }
}

impl Generator for Box<dyn Generator> {
    fn next(&mut self, ctx: &mut Context<'_>) -> Next {
        (**self).next(ctx)
    }

    fn update(&mut self, ctx: &mut Context<'_>, event: &Op) {
        (**self).update(ctx, event);
    }

    fn next_round(&self) -> Option<Box<dyn Generator>> {
        (**self).next_round()
    }

    fn written_keys(&self) -> Option<Box<dyn Coverage>> {
        (**self).written_keys()
    }
}

/// The earlier of two times at which to poll again. `None` means no time was requested.
fn sooner(a: Option<u64>, b: Option<u64>) -> Option<u64> {
    match (a, b) {
        (Some(a), Some(b)) => Some(a.min(b)),
        (a, b) => a.or(b),
    }
}

/// A duration in nanoseconds, as times in a run are counted.
fn nanos(duration: std::time::Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}
