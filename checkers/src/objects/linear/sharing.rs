//! The ways to assign reads to several operations that set the same value.
//!
//! Take an order of all operations, and the setters of one value in it. Of the reads that follow the first of them, let
//! one have begun last. A read that follows a later setter, but had begun before that one, may as well come right after
//! it: it had begun then, and was not over. So it is enough to try the ways in which the reads, by when they began,
//! fall into one run for each setter. They are few where few values are set again.

use std::collections::HashMap;

use crate::intern::FastBuild;

/// Steps of the history times ways to share, up to which trying all of them is cheaper than a search.
const WORK_MAX: usize = 1 << 26;

/// Ways that are tried at most, however short the history.
const WAYS_MAX: usize = 1 << 12;

/// The reads of a value that several operations set.
pub(crate) struct Shared {
    /// The clusters of those that set it.
    pub(crate) setters: Vec<u32>,
    /// The entries that read it, by when they began.
    pub(crate) reads: Vec<u32>,
}

/// All ways to share reads among setters.
#[derive(Default)]
pub(crate) struct Ways {
    /// For each value its reads, and the clusters of these in each way.
    values: Vec<(Vec<u32>, Vec<Vec<u32>>)>,
}

impl Ways {
    /// The ways for these values in a history of so many steps; nothing if there are too many.
    pub(crate) fn new(shared: Vec<Shared>, steps: usize) -> Option<Ways> {
        let mut left = WAYS_MAX.min(WORK_MAX / steps.max(1));
        let mut values = Vec::with_capacity(shared.len());
        for Shared { setters, reads } in shared {
            let ways = runs(&setters, reads.len(), left)?;
            left /= ways.len();
            values.push((reads, ways));
        }
        Some(Ways { values })
    }

    /// The cluster of each read whose value several operations set, in one way after the other.
    pub(crate) fn all(&self) -> impl Iterator<Item = HashMap<u32, u32, FastBuild>> + '_ {
        let count: usize = self.values.iter().map(|(_, ways)| ways.len()).product();
        (0..count).map(|mut number| {
            let mut way = HashMap::default();
            for (reads, ways) in &self.values {
                way.extend(reads.iter().copied().zip(ways[number % ways.len()].iter().copied()));
                number /= ways.len();
            }
            way
        })
    }
}

/// Every sequence of so many setters in which each stands in one run; nothing if there are more than `most`.
fn runs(setters: &[u32], len: usize, most: usize) -> Option<Vec<Vec<u32>>> {
    let (mut whole, mut begun) = (Vec::new(), vec![Vec::new()]);
    while let Some(run) = begun.pop() {
        if run.len() == len {
            whole.push(run);
            if whole.len() > most {
                return None;
            }
            continue;
        }
        for &setter in setters.iter().filter(|&setter| run.last() == Some(setter) || !run.contains(setter)) {
            begun.push([&run[..], &[setter]].concat());
        }
    }
    Some(whole)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_setter_has_one_run() {
        let all = runs(&[1, 2], 3, 100).unwrap();
        assert_eq!(all.len(), 6, "{all:?}");
        assert!(all.contains(&vec![1, 2, 2]) && !all.contains(&vec![1, 2, 1]));
        assert_eq!(runs(&[1, 2], 0, 100), Some(vec![vec![]]));
        assert_eq!(runs(&[1, 2, 3, 4], 40, 100), None);
    }
}
