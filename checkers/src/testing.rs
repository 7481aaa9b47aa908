//! Helpers of the unit tests.

#[path = "../tests/common/random.rs"]
mod random;

use std::env;
use std::ops::Div;
use std::sync::LazyLock;

pub(crate) use random::Random;

/// `SQUALL_LONG=7` asks for the whole random series, drawn anew for each number, as the nightly run does.
static LONG: LazyLock<Option<u64>> =
    LazyLock::new(|| Some(env::var("SQUALL_LONG").ok()?.parse().expect("SQUALL_LONG is a number")));

/// How many cases to try of a series: a tenth, or with `SQUALL_LONG` all.
pub(crate) fn cases<N: Div<Output = N> + From<u8>>(whole: N) -> N {
    if LONG.is_some() { whole } else { whole / N::from(10) }
}

impl Random {
    /// A source with this seed, or with `SQUALL_LONG` with another one for each number.
    pub(crate) fn of(seed: u64) -> Random {
        Random(seed ^ LONG.map_or(0, |number| number << 16))
    }
}

/// Chooses every tenth case of an exhaustive series, or with `SQUALL_LONG` each.
pub(crate) fn chosen() -> impl FnMut() -> bool {
    let mut count = 0;
    move || {
        count += 1;
        LONG.is_some() || count % 10 == 1
    }
}

/// Every interval order of `count` operations, up to isomorphism, as intervals between positions: `a` precedes `b`
/// where `a` ends before `b` begins. Whether a history is linearizable depends on this order alone.
///
/// These are Fishburn's matrices: upper triangular, without an empty row or column, with the sum `count` (Fishburn
/// 1970; Dukes & Parviainen 2010). An entry counts the operations with that begin and end.
pub(crate) fn interval_orders(count: usize) -> Vec<Vec<(u32, u32)>> {
    let mut all = Vec::new();
    for size in 1..=count as u32 {
        let cells: Vec<(u32, u32)> = (0..size).flat_map(|a| (a..size).map(move |b| (a, b))).collect();
        let mut stack: Vec<(usize, Vec<(u32, u32)>)> = vec![(0, Vec::new())];
        while let Some((cell, intervals)) = stack.pop() {
            if intervals.len() == count {
                let covered = |at| intervals.iter().any(|i| i.0 == at) && intervals.iter().any(|i| i.1 == at);
                if (0..size).all(covered) {
                    all.push(intervals);
                }
                continue;
            }
            if cell < cells.len() {
                stack.push((cell + 1, intervals.clone()));
                let more = [&intervals[..], &[cells[cell]]].concat();
                stack.push((cell, more));
            }
        }
    }
    all
}
