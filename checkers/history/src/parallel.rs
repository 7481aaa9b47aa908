//! Runs independent work on all cores, and locks what threads share.

use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};
use std::{panic, thread};

use crate::{History, OpRef};

/// A shorter history is scanned in about a millisecond, and checked in a few.
const EVENTS_MIN: usize = 1 << 17;

/// Locks a mutex and ignores poisoning, so that cleanup and healing still work after a thread has panicked.
pub trait Locked<T> {
    /// Waits for the lock.
    fn locked(&self) -> MutexGuard<'_, T>;
}

impl<T> Locked<T> for Mutex<T> {
    fn locked(&self) -> MutexGuard<'_, T> {
        self.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The number of threads for this many items.
pub fn threads(items: usize) -> usize {
    // Asking for the number of cores reads several files, and a check may read thousands of histories.
    static CORES: LazyLock<usize> = LazyLock::new(|| thread::available_parallelism().map_or(1, usize::from));
    CORES.min(items)
}

/// The results of `work` on every item, in order. The calling thread takes part, and a panic is passed on.
pub fn in_parallel<T: Sync, R: Send>(items: &[T], work: impl Fn(&T) -> R + Sync) -> Vec<R> {
    let mut results = Vec::new();
    results.resize_with(items.len(), || Mutex::new(None));
    let next = AtomicUsize::new(0);
    on_threads(threads(items.len()), &|| {
        loop {
            let at = next.fetch_add(1, Ordering::Relaxed);
            let Some(result) = items.get(at).map(&work) else { break };
            *results[at].lock().expect("only this thread uses it") = Some(result);
        }
    });
    results.into_iter().filter_map(|result| result.into_inner().ok()?).collect()
}

/// Runs `work` on this many threads at once, the calling thread among them. A panic is passed on.
pub fn on_threads(count: usize, work: &(dyn Fn() + Sync)) {
    thread::scope(|scope| {
        let others: Vec<_> = (1..count).map(|_| scope.spawn(work)).collect();
        work();
        others.into_iter().for_each(|other| other.join().unwrap_or_else(|e| panic::resume_unwind(e)));
    });
}

impl History {
    /// The number of threads that is worthwhile for one pass over the events.
    pub fn threads(&self) -> usize {
        /// A check that divides the keys scans all events on every thread, so more would save little time.
        const THREADS_MAX: usize = 4;
        if self.len() < EVENTS_MIN { 1 } else { threads(THREADS_MAX) }
    }

    /// Whether any event satisfies the predicate. Several cores search a long history.
    pub(crate) fn any(&self, predicate: impl Fn(OpRef<'_>) -> bool + Sync) -> bool {
        let ranges = self.ranges(self.threads());
        in_parallel(&ranges, |range| self.between(range.clone()).any(&predicate)).contains(&true)
    }

    /// Divides the indices of the events into this many ranges of about the same length.
    pub(crate) fn ranges(&self, count: usize) -> Vec<Range<usize>> {
        (0..count).map(|part| self.len() * part / count..self.len() * (part + 1) / count).collect()
    }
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
