//! Applies the time limit. A replay runs past it until its last nemesis operation is done, because operations can
//! happen later than in the original run. So does a run that tries a fault again, which has met nothing so far.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use squall_checkers::Op;
use squall_nemeses::Parts;
use squall_targets::user_test::commands::Session;
use squall_workloads::generator::{GeneratorExt as _, Threads, clients, clients_and_nemesis, nemesis, seq};
use squall_workloads::{Context, Generator, Next};

/// How often the clients check whether the schedule has finished.
const LOOK_EVERY_NS: u64 = 10_000_000;

/// Says from the time limit on whether the run goes on.
pub(crate) type IsNeeded = Arc<dyn Fn() -> bool + Send + Sync>;

/// Applies the time limit to the generators of the clients and of the nemesis. If `overtime` is needed, both continue
/// until the nemesis has no operations left, so its schedule must be finite. The third generator is a timer: it has no
/// operations, and is done when the clients' time is over.
pub(crate) fn limited(
    clients: Box<dyn Generator>,
    nemesis: Box<dyn Generator>,
    limit: Duration,
    overtime: Option<IsNeeded>,
) -> [Box<dyn Generator>; 3] {
    let is_over = Arc::new(AtomicBool::new(false));
    let limit_ns = limit.as_nanos().try_into().unwrap_or(u64::MAX);
    [(clients, false), (nemesis, true), (Idle.boxed(), false)].map(|(generator, is_nemesis)| {
        match overtime.clone() {
            Some(is_needed) => Overtime {
                generator,
                is_nemesis,
                is_needed,
                is_over: is_over.clone(),
                limit_ns,
                end_ns: None,
            }
            .boxed(),
            None => generator.time_limit(limit).boxed(),
        }
    })
}

/// Continues the `faults` of a schedule after the time limit, for at most as long again, if a fault that comes and goes
/// has had no effect yet. The run's journal is at this path.
pub(crate) fn with_further_tries(
    faults: Box<dyn Generator>,
    parts: &Parts,
    journal: PathBuf,
    limit: Duration,
) -> (Box<dyn Generator>, IsNeeded) {
    let tries = parts.further_tries(journal, limit);
    let faults = seq([faults.time_limit(limit).boxed(), nemesis(tries.clone()).time_limit(limit).boxed()]);
    let is_needed = OnceLock::new();
    (faults.boxed(), Arc::new(move || *is_needed.get_or_init(|| tries.are_needed())))
}

/// Joins the results of [`limited`] into one generator. `heal` is `None` in a run without faults.
pub(crate) fn main_phase(
    [main, faults, timer]: [Box<dyn Generator>; 3],
    heal: Option<Box<dyn Generator>>,
    commands: Option<&Session>,
) -> Box<dyn Generator> {
    let main = commands.iter().fold(main, |main, commands| commands.ending_with(main));
    let generator = match heal {
        // In-flight operations may block for as long as the faults last, so healing does not wait for them.
        Some(heal) => clients_and_nemesis(main, seq([faults, heal])).boxed(),
        None => clients(main).boxed(),
    };
    match commands {
        Some(commands) => WithTimer { generator, timer: commands.ending_with(timer) }.boxed(),
        None => generator,
    }
}

struct Idle;

impl Generator for Idle {
    fn next(&mut self, _ctx: &mut Context<'_>) -> Next {
        Next::Pending(None)
    }
}

/// A generator beside which a timer is polled. The clients' own generator is not polled while all their threads are
/// busy, so it would never learn that their operations must be ended.
struct WithTimer {
    generator: Box<dyn Generator>,
    timer: Box<dyn Generator>,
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
    is_needed: IsNeeded,
    /// Whether the nemesis has finished its last operation.
    is_over: Arc<AtomicBool>,
    limit_ns: u64,
    end_ns: Option<u64>,
}

impl Generator for Overtime {
    fn next(&mut self, ctx: &mut Context<'_>) -> Next {
        let end_ns = *self.end_ns.get_or_insert(ctx.time_ns.saturating_add(self.limit_ns));
        if ctx.time_ns >= end_ns && (self.is_over.load(Relaxed) || !(self.is_needed)()) {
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
