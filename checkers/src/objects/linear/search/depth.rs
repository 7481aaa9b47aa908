//! Depth-first search for an order (Wing & Gong 1993, with the memoization of configurations from Lowe 2017).
//!
//! Porcupine and its ports remember for each configuration a bitset over the whole history. Here a configuration is
//! the frontier, a window of pending operations and the state, so that memory is linear in the history.

use super::cache::{Cache, Config};
use super::engine::{Found, Report, SearchState, metered};
use super::window::Window;
use crate::objects::linear::meter::{Limit, Limits, Meter, growing};
use crate::objects::linear::problem::Problem;

/// A configuration on the current search path, and the next move to try from it.
struct Frame<const N: usize> {
    config: Config<N>,
    /// 0 means the operation that returns at the frontier; `n + 1` means slot `n`.
    next: u32,
}

/// Searches for an order of all operations.
pub(crate) fn search<const N: usize>(problem: &Problem<'_>, limits: &Limits<'_>) -> Report {
    metered(limits, N, |meter, report| walk::<N>(problem, meter, report))
}

fn walk<const N: usize>(
    problem: &Problem<'_>,
    meter: &mut Meter<'_>,
    report: &mut Report,
) -> Result<Found, Limit> {
    meter.hold(SearchState::<N>::bytes(problem))?;
    let mut board: SearchState<'_, N> = SearchState::new(problem);
    let mut cache = Cache::<N>::new();
    let mut stack: Vec<Frame<N>> = Vec::new();
    let mut children = vec![board.start()];
    loop {
        for mut config in children.drain(..) {
            if advance(&mut board, &mut config, report, meter)? {
                return Ok(Found::Linearizable);
            }
            if cache.insert(config, &board.bags) {
                stack.push(Frame { config, next: 0 });
            }
            meter.step(|| cache.memory_bytes() + board.memory_bytes() + growing(&stack))?;
        }
        let Some(frame) = stack.last_mut() else { return Ok(Found::Illegal) };
        let config = frame.config;
        board.cursor.seek(config.position as usize);
        match try_next(&mut board, frame) {
            Some(child) => children.push(child),
            None => {
                stack.pop();
                // Generate all crashed moves at once, so that each is cached before any is explored. A chain of crashed
                // operations that ends in the same state as its last link alone is then dominated by that link, and k
                // crashed operations do not produce 2^k bags.
                board.crashed_moves(&config, &mut children);
            }
        }
    }
}

/// Advances `config` past every return that it can pass. Returns whether it reached the end.
fn advance<const N: usize>(
    board: &mut SearchState<'_, N>,
    config: &mut Config<N>,
    report: &mut Report,
    meter: &mut Meter<'_>,
) -> Result<bool, Limit> {
    board.cursor.seek(config.position as usize);
    while !board.cursor.at_end() && board.passes(config) {
        board.pass(config);
        meter.ask()?;
    }
    report.reached = report.reached.max(board.cursor.position());
    Ok(board.cursor.at_end())
}

/// The configuration after the frame's next legal move, not counting moves of crashed operations.
fn try_next<const N: usize>(board: &mut SearchState<'_, N>, frame: &mut Frame<N>) -> Option<Config<N>> {
    let config = frame.config;
    let slots = board.problem.width;
    let first = board.cursor.frontier().slot as usize;
    // Skip read-only operations: one that was illegal when this state was reached is still illegal.
    let open: Window<N> = board.cursor.pending().minus(board.cursor.observers()).minus(&config.window);
    if frame.next == 0 {
        frame.next = 1;
        if open.contains(first)
            && let Some(child) = board.take(&config, first)
        {
            return Some(child);
        }
    }
    while (frame.next as usize) <= slots {
        let Some(slot) = open.next(frame.next as usize - 1) else { break };
        frame.next = slot as u32 + 2;
        if slot != first
            && let Some(child) = board.take(&config, slot)
        {
            return Some(child);
        }
    }
    None
}
