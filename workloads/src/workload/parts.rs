//! Generators that several workloads share.

use std::sync::Arc;
use std::time::Duration;

use squall_checkers::{Op, Type, Value};

use super::Options;
use crate::generator::{Context, GeneratorExt as _, from_fn};
use crate::{Generator, Next};

/// The delay between attempts in the final phase, and the maximum number of attempts.
const RETRY: Duration = Duration::from_millis(500);
const TRIES: usize = 10;

/// Operations with function `f` and the unique values 0, 1, 2, …
pub(super) fn counting(f: &'static str) -> impl Generator + 'static {
    let mut next = 0_u64;
    from_fn(move |_| {
        next += 1;
        Op::new(f).value(next - 1)
    })
}

/// Final reads: two threads for each node perform this operation until it succeeds.
pub(super) fn last(options: &Options, op: Op) -> impl Generator + use<> {
    let last = crate::generator::forever(op).delay(RETRY).until_ok().limit(TRIES).each_thread();
    last.on_threads(options.final_readers())
}

/// A round of a final phase, and a function that makes each further one.
pub(super) struct Rounds {
    pub(super) first: Box<dyn Generator>,
    pub(super) further: Arc<dyn Fn() -> Box<dyn Generator> + Send + Sync>,
}

impl Generator for Rounds {
    fn next(&mut self, ctx: &mut Context<'_>) -> Next {
        self.first.next(ctx)
    }

    fn update(&mut self, ctx: &mut Context<'_>, event: &Op) {
        self.first.update(ctx, event);
    }

    fn next_round(&self) -> Option<Box<dyn Generator>> {
        Some(Box::new(Rounds { first: (self.further)(), further: self.further.clone() }))
    }
}

/// Repeats an operation on one thread until its result is empty. Waits after each failure, and gives up after ten
/// consecutive failures.
#[derive(Clone, Debug)]
pub(super) struct UntilEmpty {
    op: Op,
    /// Whether a successful result shows that nothing is left.
    is_empty: fn(&Value) -> bool,
    failures: usize,
    not_before_ns: u64,
    done: bool,
}

impl UntilEmpty {
    pub(super) fn new(op: Op, is_empty: fn(&Value) -> bool) -> UntilEmpty {
        UntilEmpty { op, is_empty, failures: 0, not_before_ns: 0, done: false }
    }
}

impl Generator for UntilEmpty {
    fn next(&mut self, ctx: &mut Context<'_>) -> Next {
        if self.done {
            return Next::Done;
        }
        if ctx.time_ns < self.not_before_ns {
            return Next::Pending(Some(self.not_before_ns));
        }
        ctx.fill(self.op.clone()).map_or(Next::Pending(None), Next::Op)
    }

    fn update(&mut self, ctx: &mut Context<'_>, event: &Op) {
        match event.kind {
            Type::Invoke => {}
            Type::Ok => {
                self.failures = 0;
                self.done |= event.f == self.op.f && (self.is_empty)(&event.value);
            }
            Type::Fail | Type::Info => {
                self.failures += 1;
                self.not_before_ns = ctx.time_ns + RETRY.as_nanos() as u64;
                self.done |= self.failures >= TRIES;
            }
        }
    }
}
