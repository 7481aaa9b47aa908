//! Generator combinators as chainable methods.

use std::time::Duration;

use squall_checkers::Op;

use super::{
    Cycle, EachThread, Filter, Generator, Limit, Map, OnThreads, OnUpdate, Paced, ProcessLimit, Seq,
    Synchronize, Threads, TimeLimit, UntilOk, Validated, cycle_with, each_thread, on_threads, phases,
    transform,
};

/// Combinators as methods of every generator. Unless documented otherwise, a combinator forwards events to the
/// generator that it wraps, and lets that generator choose the threads.
pub trait GeneratorExt: Generator + Sized {
    /// The generator as a trait object, so that generators of different kinds fit one list.
    fn boxed(self) -> Box<dyn Generator>
    where
        Self: 'static,
    {
        Box::new(self)
    }

    /// At most `n` operations.
    fn limit(self, n: usize) -> Limit<Self> {
        Limit { generator: self, left: n }
    }

    /// Emits only the first operation.
    fn once(self) -> Limit<Self> {
        self.limit(1)
    }

    /// Emits operations until one completes with `ok`. Operations that are open by then still complete. This may never
    /// end, so wrap it in a [`limit`](GeneratorExt::limit) or [`time_limit`](GeneratorExt::time_limit).
    fn until_ok(self) -> UntilOk<Self> {
        UntilOk::new(self)
    }

    /// Emits operations until more than `n` distinct processes would be used. Each `info` creates a new process, so
    /// this bounds the number of indeterminate operations, which make a history hard to check.
    fn process_limit(self, n: usize) -> ProcessLimit<Self> {
        ProcessLimit::new(self, n)
    }

    /// Emits operations for this long, measured from the first poll. Operations that are open by then still complete.
    fn time_limit(self, limit: Duration) -> TimeLimit<Self> {
        TimeLimit::new(self, limit)
    }

    /// Spaces operations by random intervals, uniform from 0 to twice the mean, across all threads together.
    ///
    /// The first operation is immediate. Each interval starts when the previous operation was due, so small delays do
    /// not lower the mean rate. If the generator falls more than 10 ms behind because all threads were busy, it skips
    /// what it missed instead of catching up in a burst.
    fn stagger(self, mean: Duration) -> Paced<Self> {
        Paced::mean(self, mean)
    }

    /// Like [`stagger`](GeneratorExt::stagger), with a mean of this many operations per second. A rate that is not
    /// positive or not finite means as fast as possible.
    fn rate(self, ops_per_s: f64) -> Paced<Self> {
        Paced::mean(self, Duration::try_from_secs_f64(ops_per_s.recip()).unwrap_or_default())
    }

    /// Like [`stagger`](GeneratorExt::stagger), but with exactly this interval between operations.
    fn delay(self, interval: Duration) -> Paced<Self> {
        Paced::exact(self, interval)
    }

    /// Runs `next` after this generator, once every thread of the context is free. See also [`phases`].
    fn then(self, next: impl Generator + 'static) -> Seq<Synchronize<Box<dyn Generator>>>
    where
        Self: 'static,
    {
        phases([self.boxed(), next.boxed()])
    }

    /// Waits until every thread of the context is free, then runs this generator. It waits only once, at the start.
    fn synchronize(self) -> Synchronize<Self> {
        Synchronize::new(self)
    }

    /// Restarts this generator each time it is done, forever. See also [`cycle_with`].
    fn cycle(self) -> Cycle<Self, impl FnMut() -> Self + Clone + Send>
    where
        Self: Clone,
    {
        cycle_with(None, move || self.clone())
    }

    /// Runs this generator `n` times. See also [`cycle_with`].
    fn repeat(self, n: usize) -> Cycle<Self, impl FnMut() -> Self + Clone + Send>
    where
        Self: Clone,
    {
        cycle_with(n, move || self.clone())
    }

    /// A copy of this generator for each thread, with its own randomness; each sees only the events of its thread.
    fn each_thread(self) -> EachThread<Self, impl FnMut(usize) -> Self + Clone + Send>
    where
        Self: Clone,
    {
        each_thread(move |_| self.clone())
    }

    /// This generator on these threads only. See [`on_threads`](super::on_threads()).
    fn on_threads(self, threads: Threads) -> OnThreads<Self> {
        on_threads(threads, self)
    }

    /// Transforms each operation with the function, which must not change the process or the time. Events are not
    /// transformed back.
    fn map<F: FnMut(Op) -> Op + Send>(self, change: F) -> Map<Self, F> {
        Map { generator: self, change }
    }

    /// Renames the functions of operations according to these `(from, to)` pairs, for example to distinguish the
    /// generators of two nemeses. Other functions are unchanged. Events keep the new names.
    fn f_map(
        self,
        names: impl IntoIterator<Item = (&'static str, &'static str)>,
    ) -> Map<Self, impl FnMut(Op) -> Op + Clone + Send> {
        self.map(transform::rename(names))
    }

    /// Emits only the operations that satisfy the predicate, and drops the others. After 1,000 consecutive drops it
    /// pauses for one millisecond of run time, so that an unsatisfiable predicate cannot hang the run.
    fn filter<F: FnMut(&Op) -> bool + Send>(self, keep: F) -> Filter<Self, F> {
        Filter { generator: self, keep }
    }

    /// Calls the function with each event before this generator sees the event.
    fn on_update<F: FnMut(&Op) + Send>(self, watch: F) -> OnUpdate<Self, F> {
        OnUpdate { generator: self, watch }
    }

    /// Validates everything that this generator returns.
    fn validated(self) -> Validated<Self> {
        Validated::new(self)
    }
}

impl<G: Generator> GeneratorExt for G {}
