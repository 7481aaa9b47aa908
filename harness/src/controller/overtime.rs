//! Applies the time limit. A replay runs past it until its last nemesis operation is done, because operations can
//! happen later than in the original run.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use squall_checkers::Op;
use squall_workloads::generator::{GeneratorExt as _, Threads};
use squall_workloads::{Context, Generator, Next};

/// How often the clients check whether the schedule has finished.
const LOOK_EVERY_NS: u64 = 10_000_000;

/// Applies the time limit to the generators of the clients and of the nemesis. With `overtime`, both continue until the
/// nemesis has no operations left, so its schedule must be finite. The third generator is a timer: it has no
/// operations, and is done when the clients' time is over.
pub(crate) fn limited(
    clients: Box<dyn Generator>,
    nemesis: Box<dyn Generator>,
    limit: Duration,
    overtime: bool,
) -> [Box<dyn Generator>; 3] {
    let (is_over, limit_ns) =
        (Arc::new(AtomicBool::new(false)), limit.as_nanos().try_into().unwrap_or(u64::MAX));
    [(clients, false), (nemesis, true), (Idle.boxed(), false)].map(|(generator, is_nemesis)| match overtime {
        true => Overtime { generator, is_nemesis, is_over: is_over.clone(), limit_ns, end_ns: None }.boxed(),
        false => generator.time_limit(limit).boxed(),
    })
}

struct Idle;

impl Generator for Idle {
    fn next(&mut self, _ctx: &mut Context<'_>) -> Next {
        Next::Pending(None)
    }
}

/// A generator beside which a timer is polled. The clients' own generator is not polled while all their threads are
/// busy, so it would never learn that their operations must be ended.
pub(crate) struct WithTimer {
    pub(crate) generator: Box<dyn Generator>,
    pub(crate) timer: Box<dyn Generator>,
}

impl Generator for WithTimer {
    fn next(&mut self, ctx: &mut Context<'_>) -> Next {
        match (self.generator.next(ctx), self.timer.next(ctx)) {
            (Next::Pending(until), Next::Pending(end)) => Next::Pending(until.into_iter().chain(end).min()),
            (next, _) => next,
        }
    }

    fn update(&mut self, ctx: &mut Context<'_>, event: &Op) {
        self.generator.update(ctx, event);
    }
}

struct Overtime {
    generator: Box<dyn Generator>,
    is_nemesis: bool,
    /// Whether the nemesis has finished its last operation.
    is_over: Arc<AtomicBool>,
    limit_ns: u64,
    end_ns: Option<u64>,
}

impl Generator for Overtime {
    fn next(&mut self, ctx: &mut Context<'_>) -> Next {
        let end_ns = *self.end_ns.get_or_insert(ctx.time_ns.saturating_add(self.limit_ns));
        if ctx.time_ns >= end_ns && self.is_over.load(Relaxed) {
            return Next::Done;
        }
        let next = self.generator.next(ctx);
        let is_idle = matches!(next, Next::Done | Next::Pending(None)) && ctx.free.contains(Threads::NEMESIS);
        if self.is_nemesis && is_idle {
            self.is_over.store(true, Relaxed);
        }
        let look_ns = end_ns.max(ctx.time_ns + LOOK_EVERY_NS);
        match next {
            Next::Pending(until) => Next::Pending(Some(until.map_or(look_ns, |until| until.min(look_ns)))),
            next => next,
        }
    }

    fn update(&mut self, ctx: &mut Context<'_>, event: &Op) {
        self.generator.update(ctx, event);
    }
}
