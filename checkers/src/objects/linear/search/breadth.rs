//! Just-in-time search (Lowe 2017): all configurations, return by return.
//!
//! No operation takes effect until a return forces it to, and only the configurations after the latest return are kept.
//! So memory depends on how many operations are pending at once, not on the length of the history.

use super::cache::{Cache, Config};
use super::engine::{Found, Report, SearchState, metered};
use crate::objects::linear::meter::{Limit, Limits, Meter, growing};
use crate::objects::linear::problem::Problem;

/// Searches for an order of all operations.
pub(crate) fn search<const N: usize>(problem: &Problem<'_>, limits: &Limits<'_>) -> Report {
    metered(limits, N, |meter, report| sweep::<N>(problem, meter, report))
}

fn sweep<const N: usize>(
    problem: &Problem<'_>,
    meter: &mut Meter<'_>,
    report: &mut Report,
) -> Result<Found, Limit> {
    meter.hold(SearchState::<N>::bytes(problem))?;
    let mut board: SearchState<'_, N> = SearchState::new(problem);
    let mut seen = Cache::<N>::new();
    let mut configs = board.starts().ok_or(Limit::States)?;
    while !board.cursor.at_end() {
        report.reached = board.cursor.position();
        let mut through = close(&mut board, configs, &mut seen, meter)?;
        if through.is_empty() {
            return Ok(Found::Illegal);
        }
        let here = board.cursor.position();
        for config in &mut through {
            board.cursor.seek(here);
            board.pass(config);
            meter.ask()?;
        }
        configs = through;
    }
    report.reached = board.cursor.position();
    Ok(Found::Linearizable)
}

/// Finds the configurations in which the next operation to return has taken effect, using no more moves than necessary.
fn close<const N: usize>(
    board: &mut SearchState<'_, N>,
    from: Vec<Config<N>>,
    seen: &mut Cache<N>,
    meter: &mut Meter<'_>,
) -> Result<Vec<Config<N>>, Limit> {
    seen.clear();
    let before = from.capacity() * size_of::<Config<N>>();
    let mut open = Vec::new();
    let mut through = Vec::new();
    let optional = board.cursor.frontier().optional;
    let held = |seen: &Cache<N>, board: &SearchState<'_, N>, open: &Vec<_>, through: &Vec<_>| {
        before + seen.memory_bytes() + board.memory_bytes() + growing(open) + growing(through)
    };
    for config in from {
        // If the returning operation is optional, every configuration can pass unchanged.
        if optional {
            through.push(config);
        }
        if seen.insert(config, &board.bags) {
            if !board.passes(&config) {
                open.push(config);
            } else if !optional {
                through.push(config);
            }
        }
        meter.tick(|| held(seen, board, &open, &through))?;
    }
    let mut children: Vec<Config<N>> = Vec::new();
    while let Some(config) = open.pop() {
        expand(board, &config, &mut children);
        let beside = children.capacity() * size_of::<Config<N>>();
        for child in children.drain(..) {
            if seen.insert(child, &board.bags) {
                if board.passes(&child) { through.push(child) } else { open.push(child) }
            }
            meter.step(|| beside + held(seen, board, &open, &through))?;
        }
    }
    meter.hold(held(seen, board, &open, &through))?;
    Ok(through)
}

/// All configurations one move away.
fn expand<const N: usize>(board: &mut SearchState<'_, N>, config: &Config<N>, children: &mut Vec<Config<N>>) {
    // Push crashed operations first: the last child pushed is explored first, and that should be a dominating one.
    board.crashed_moves(config, children);
    // Skip read-only operations: one that was illegal when this state was reached is still illegal.
    for slot in board.cursor.pending().minus(board.cursor.observers()).minus(&config.window).iter() {
        children.extend(board.take(config, slot));
    }
}
