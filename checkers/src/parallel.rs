//! Runs independent work on all cores.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::{iter, panic, thread};

/// The number of threads for this many items.
pub fn threads(items: usize) -> usize {
    thread::available_parallelism().map_or(1, usize::from).min(items)
}

/// The results of `work` on every item, in order. The calling thread takes part, and a panic is passed on.
pub fn in_parallel<T: Sync, R: Send>(items: &[T], work: impl Fn(&T) -> R + Sync) -> Vec<R> {
    let next = AtomicUsize::new(0);
    let take = || Some(next.fetch_add(1, Ordering::Relaxed)).filter(|&at| at < items.len());
    let worker = || iter::from_fn(take).map(|at| (at, work(&items[at]))).collect::<Vec<_>>();
    let mut done = thread::scope(|scope| {
        let others: Vec<_> = (1..threads(items.len())).map(|_| scope.spawn(worker)).collect();
        let mut done = worker();
        done.extend(
            others.into_iter().flat_map(|other| other.join().unwrap_or_else(|e| panic::resume_unwind(e))),
        );
        done
    });
    done.sort_by_cached_key(|&(at, _)| at);
    done.into_iter().map(|(_, result)| result).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_keep_the_order_of_their_items() {
        for len in [0, 1, 10_000] {
            let items = Vec::from_iter(0..len);
            assert_eq!(in_parallel(&items, |n| n * 2), Vec::from_iter((0..len).map(|n| n * 2)));
        }
    }
}
