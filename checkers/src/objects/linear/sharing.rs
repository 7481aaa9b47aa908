//! The ways to assign reads to several operations that set the same value.
//!
//! Take a legal order and the setters of one value in it. Among the reads that follow the first setter, let `r` be the
//! one that began last. A read that follows a later setter but began before `r` can be moved to just after `r`, because
//! it had begun by then and had not ended. So it is enough to try the assignments in which the reads, sorted by start,
//! form one contiguous run per setter. There are few such assignments if few values are set more than once.

use std::collections::HashMap;

use crate::intern::FastBuild;

/// Trying all assignments is cheaper than a search as long as their number times the history's steps is at most this.
const WORK_MAX: usize = 1 << 26;

/// The maximum number of assignments to try, however short the history.
const WAYS_MAX: usize = 1 << 12;

/// The reads of a value that several operations set.
pub(crate) struct Shared {
    /// The clusters of the value's setters.
    pub(crate) setters: Vec<u32>,
    /// The entries that read the value, sorted by start.
    pub(crate) reads: Vec<u32>,
}

/// All assignments of reads to setters.
#[derive(Default)]
pub(crate) struct Ways {
    /// For each value: its reads, and for each assignment the cluster of each read.
    values: Vec<(Vec<u32>, Vec<Vec<u32>>)>,
}

impl Ways {
    /// The assignments for these values in a history of `steps` steps; `None` if there are too many.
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

    /// Iterates over the assignments. Each maps the reads of repeated values to their clusters.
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

/// All sequences of `len` setters in which each setter's occurrences are contiguous; `None` if there are more than
/// `most`.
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
