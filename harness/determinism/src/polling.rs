//! Recognizes a thread that polls, by the number of its calls since it last waited. Its calls then take virtual time,
//! so that the clock advances and other threads run.

/// A thread may make this many simulated calls without waiting.
pub(crate) const FREE_CALLS: u64 = 2_000;
const CALL_NS_MAX: u64 = 50_000;

/// The number of other calls on files depends on caches such as Python's, so they have a count of their own, which
/// loading a program does not exhaust.
const FREE_FILE_CALLS: u64 = 20_000;

/// A thread that polls a file waits for this long after this many calls.
const FILE_DELAY_NS: u64 = 1_000_000;
const FILE_CALLS_PER_DELAY: u64 = 20;

/// The calls of a thread since it last waited.
#[derive(Default)]
pub(crate) struct Polling {
    calls: u64,
    file_calls: u64,
}

impl Polling {
    /// Whether the free simulated calls are used up.
    pub(crate) fn has_begun(&self) -> bool {
        self.calls > FREE_CALLS
    }

    /// Counts a simulated call, and returns its delay in nanoseconds.
    pub(crate) fn count_call(&mut self) -> Option<u64> {
        self.calls += 1;
        self.has_begun().then(|| CALL_NS_MAX.min(5 * self.calls))
    }

    /// Counts another call on a file, and returns its delay in nanoseconds.
    pub(crate) fn count_file_call(&mut self) -> Option<u64> {
        self.file_calls += 1;
        let is_due =
            self.file_calls > FREE_FILE_CALLS && self.file_calls.is_multiple_of(FILE_CALLS_PER_DELAY);
        is_due.then_some(FILE_DELAY_NS)
    }
}
