//! Chooses the engines for an object and runs them in turns.

use super::meter::{Limit, Limits, WIDTH_MAX};
use super::misread;
use super::problem::Problem;
use super::search::engine::{Found, Report};
use super::search::lookahead::Lookahead;
use super::search::{breadth, depth};
use super::zones::UniqueWrites;
use crate::Spent;

/// Which search to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Engine {
    Depth,
    Breadth,
}

/// Configurations that the first engine may explore before the second gets its turn.
const FIRST_TURN: u64 = 1 << 16;

/// How much longer each turn is than the one before.
const TURN_GROWTH: u64 = 8;

/// Checks unique writes by their zones, and anything else by running the search engines in turns of growing length
/// until one answers. Each turn starts from scratch; turns grow so fast that the earlier ones add little cost.
///
/// Depth-first search quickly finds an order if there is one. Breadth-first search needs little memory and shows sooner
/// that there is none. Turns are measured in configurations, not in time, so the answer depends only on the history.
pub(crate) fn solve(problem: &Problem<'_>, limits: &Limits<'_>) -> Report {
    if let Some(unique) = UniqueWrites::new(problem) {
        return zones(&unique, problem, limits);
    }
    let mut report = search(problem, limits);
    // A search may never finish on a violation that three operations suffice to prove.
    if let Found::Exhausted(_) = report.found
        && let Some(misread) = misread::first(problem)
    {
        report = Report { found: Found::Illegal, reached: misread, ..report };
    }
    if report.found == Found::Illegal && Lookahead::applies(problem) {
        return first_illegal(problem, limits, report);
    }
    report
}

/// Finds the first return that no order gets past, which a search with lookahead may not have reached. Every prefix of
/// a linearizable history is linearizable, so bisection works. The probes share the remaining steps. If a probe gives
/// up, the result is the first return that is known to fail.
fn first_illegal(problem: &Problem<'_>, limits: &Limits<'_>, mut report: Report) -> Report {
    // Invariant: the steps before `low` are linearizable, those before `high` are not, and `high` follows a return.
    let (mut low, mut high) = (report.reached, problem.steps.len());
    while low + 1 < high {
        let middle = low + (high - low) / 2;
        let probe = problem.prefix(middle);
        let left = limits.steps.saturating_sub(report.steps);
        let probes = u64::from((high - low).ilog2()) + 1;
        let part = search(&probe, &Limits { steps: left / probes, ..*limits });
        report.steps += part.steps;
        match part.found {
            Found::Illegal => high = probe.steps.len(),
            Found::Linearizable => low = middle,
            Found::Exhausted(_) => break,
        }
    }
    (report.reached, report.legal) = (high - 1, low);
    report
}

fn search(problem: &Problem<'_>, limits: &Limits<'_>) -> Report {
    let first = FIRST_TURN.max(problem.returns as u64 * 4);
    let mut turn = first;
    let mut total = Report::new(Found::Illegal);
    loop {
        for engine in [Engine::Depth, Engine::Breadth] {
            let steps = turn.min(limits.steps.saturating_sub(total.steps));
            let report = run(engine, problem, &Limits { steps, ..*limits });
            total.steps += report.steps;
            total.reached = total.reached.max(report.reached);
            total.memory_bytes = total.memory_bytes.max(report.memory_bytes);
            total.legal = total.reached;
            total.found = report.found;
            match report.found {
                Found::Exhausted(Limit::Steps) if total.steps < limits.steps => {}
                // The other engine may need less memory.
                Found::Exhausted(Limit::Spent(Spent::Memory { .. })) if engine == Engine::Depth => {}
                _ => return total,
            }
        }
        if turn == first
            && let Some(misread) = misread::first(problem)
        {
            return Report { found: Found::Illegal, reached: misread, ..total };
        }
        turn = turn.saturating_mul(TURN_GROWTH);
    }
}

fn zones(unique: &UniqueWrites, problem: &Problem<'_>, limits: &Limits<'_>) -> Report {
    let held = limits.budget.lease(unique.memory_bytes()).map_err(Limit::from);
    let illegal = match held.and_then(|_held| unique.first_illegal(problem, limits.budget)) {
        Ok(illegal) => illegal,
        Err(limit) => return Report::new(Found::Exhausted(limit)),
    };
    Report {
        found: if illegal.is_some() { Found::Illegal } else { Found::Linearizable },
        steps: 0,
        reached: illegal.unwrap_or(problem.steps.len()),
        legal: illegal.unwrap_or(problem.steps.len()),
        memory_bytes: unique.memory_bytes(),
    }
}

/// Runs one engine with a window that is wide enough.
pub(crate) fn run(engine: Engine, problem: &Problem<'_>, limits: &Limits<'_>) -> Report {
    match problem.width {
        0..=64 => run_wide::<1>(engine, problem, limits),
        65..=256 => run_wide::<4>(engine, problem, limits),
        257..=4096 => run_wide::<64>(engine, problem, limits),
        // Generating all moves of a configuration at once would take too much memory, so use only the depth-first
        // engine.
        4097..=WIDTH_MAX => depth::search::<{ WIDTH_MAX / 64 }>(problem, limits),
        _ => Report::new(Found::Exhausted(Limit::Width)),
    }
}

fn run_wide<const N: usize>(engine: Engine, problem: &Problem<'_>, limits: &Limits<'_>) -> Report {
    match engine {
        Engine::Depth => depth::search::<N>(problem, limits),
        Engine::Breadth => breadth::search::<N>(problem, limits),
    }
}
