//! Combinators that run generators one after another.

use std::collections::VecDeque;

use squall_checkers::Op;

use super::{Context, Generator, Next};

/// See [`seq`].
#[derive(Clone, Debug)]
pub struct Seq<G>(VecDeque<G>);

/// Runs the generators in order, starting each as soon as the previous one is done. To wait for the previous
/// generator's operations to complete, use [`phases`]. Events go to the current generator.
pub fn seq<G: Generator>(generators: impl IntoIterator<Item = G>) -> Seq<G> {
    Seq(generators.into_iter().collect())
}

impl<G: Generator> Generator for Seq<G> {
    fn next(&mut self, ctx: &mut Context<'_>) -> Next {
        while let Some(first) = self.0.front_mut() {
            match first.next(ctx) {
                Next::Done => self.0.pop_front(),
                next => return next,
            };
        }
        Next::Done
    }

    fn update(&mut self, ctx: &mut Context<'_>, event: &Op) {
        if let Some(first) = self.0.front_mut() {
            first.update(ctx, event);
        }
    }
}

/// Runs the generators in order, starting each when the previous one is done and every thread of the context is free.
/// So all operations of one phase complete before the next phase begins.
pub fn phases<G: Generator>(generators: impl IntoIterator<Item = G>) -> Seq<Synchronize<G>> {
    seq(generators.into_iter().map(Synchronize::new))
}

/// See [`GeneratorExt::synchronize`](super::GeneratorExt::synchronize).
#[derive(Clone, Debug)]
pub struct Synchronize<G> {
    generator: G,
    begun: bool,
}

impl<G> Synchronize<G> {
    pub(super) fn new(generator: G) -> Synchronize<G> {
        Synchronize { generator, begun: false }
    }
}

impl<G: Generator> Generator for Synchronize<G> {
    fn next(&mut self, ctx: &mut Context<'_>) -> Next {
        self.begun |= ctx.free == ctx.threads;
        if self.begun { self.generator.next(ctx) } else { Next::Pending(None) }
    }

    fn update(&mut self, ctx: &mut Context<'_>, event: &Op) {
        // Events before the start belong to the previous generator.
        if self.begun {
            self.generator.update(ctx, event);
        }
    }
}

/// See [`cycle_with`].
#[derive(Clone, Debug)]
pub struct Cycle<G, F> {
    current: Option<G>,
    make: F,
    /// The number of rounds that may still begin; `None` means unlimited.
    left: Option<usize>,
}

/// Runs a generator from `make`, and makes a new one whenever it is done: `rounds` times, or forever.
///
/// Use this for a generator that cannot be cloned; otherwise see [`cycle`](super::GeneratorExt::cycle) and
/// [`repeat`](super::GeneratorExt::repeat). The cycle ends if a round is empty, since all later rounds would be too.
pub(crate) fn cycle_with<G, F>(rounds: impl Into<Option<usize>>, make: F) -> Cycle<G, F>
where
    G: Generator,
    F: FnMut() -> G + Send,
{
    Cycle { current: None, make, left: rounds.into() }
}

impl<G: Generator, F: FnMut() -> G + Send> Generator for Cycle<G, F> {
    fn next(&mut self, ctx: &mut Context<'_>) -> Next {
        if let Some(current) = &mut self.current {
            match current.next(ctx) {
                Next::Done => self.current = None,
                next => return next,
            }
        }
        match &mut self.left {
            Some(0) => return Next::Done,
            Some(left) => *left -= 1,
            None => {}
        }
        let fresh = self.current.insert((self.make)());
        let next = fresh.next(ctx);
        if next == Next::Done {
            self.left = Some(0);
            self.current = None;
        }
        next
    }

    fn update(&mut self, ctx: &mut Context<'_>, event: &Op) {
        if let Some(current) = &mut self.current {
            current.update(ctx, event);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};
    use std::time::Duration;

    use super::super::simulate::assert_schedule;
    use super::super::{GeneratorExt as _, Simulation, nothing, once, ops, sleep};
    use super::*;

    fn abc() -> [super::super::Ops; 2] {
        [ops(["a", "b", "c"].map(Op::new)), ops(["x", "y"].map(Op::new))]
    }

    #[test]
    fn a_sequence_does_not_wait_for_completions() {
        assert_schedule(
            &Simulation::new(4),
            seq(abc()),
            "
                0.000 3 2 a null
                0.000 2 1 b null
                0.000 4 3 c null
                0.000 0 nemesis x null
                0.000 1 0 y null
            ",
        );
    }

    #[test]
    fn phases_wait_for_every_thread() {
        assert_schedule(
            &Simulation::new(4),
            phases(abc()),
            "
                0.000 3 2 a null
                0.000 2 1 b null
                0.000 4 3 c null
                1.000 2 1 x null
                1.000 3 2 y null
            ",
        );
    }

    #[test]
    fn then_and_synchronize_wait_once() {
        let [a, x] = abc();
        assert_schedule(
            &Simulation::new(4),
            a.then(x),
            "
                0.000 3 2 a null
                0.000 2 1 b null
                0.000 4 3 c null
                1.000 2 1 x null
                1.000 3 2 y null
            ",
        );
        let [a, x] = abc();
        let list = seq([a.boxed(), x.synchronize().boxed()]);
        assert_schedule(
            &Simulation::new(4),
            list,
            "
                0.000 3 2 a null
                0.000 2 1 b null
                0.000 4 3 c null
                1.000 2 1 x null
                1.000 3 2 y null
            ",
        );
    }

    #[test]
    fn cycle_begins_again_and_repeat_counts_rounds() {
        let [_, x] = abc();
        assert_schedule(
            &Simulation::new(1).ops_max(5),
            x.clone().cycle(),
            "
                0.000 1 0 x null
                0.000 0 nemesis y null
                1.000 1 0 x null
                1.000 0 nemesis y null
                2.000 1 0 x null
            ",
        );
        assert_schedule(
            &Simulation::new(1),
            x.repeat(2),
            "
                0.000 1 0 x null
                0.000 0 nemesis y null
                1.000 1 0 x null
                1.000 0 nemesis y null
            ",
        );
        let pause = || seq([once(Op::new("start")).boxed(), sleep(Duration::from_millis(5)).boxed()]);
        assert_schedule(
            &Simulation::new(1),
            cycle_with(3, pause),
            "
                0.000 1 0 start null
                5.000 1 0 start null
                10.000 1 0 start null
            ",
        );
    }

    #[test]
    fn a_cycle_of_nothing_ends() {
        assert_schedule(&Simulation::new(1), nothing().cycle(), "");
    }

    #[test]
    fn a_phase_does_not_see_events_of_earlier_phases() {
        let seen = Arc::new(Mutex::new(Vec::new()));
        let note = seen.clone();
        let read = once(Op::new("read")).on_update(move |event| note.lock().unwrap().push(event.f.clone()));
        Simulation::new(1).run(once(Op::new("write")).then(read)).unwrap();
        assert_eq!(*seen.lock().unwrap(), ["read"], "its own invocation, not the completion of the write");
    }
}
