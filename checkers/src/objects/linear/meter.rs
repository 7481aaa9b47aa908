//! An engine's steps and memory, counted against its limits.

use std::fmt;

use crate::{Budget, Lease, Spent};

/// The maximum number of operations pending at once.
pub(crate) const WIDTH_MAX: usize = 1 << 16;

/// The resources that an engine may spend on one object.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits<'b> {
    /// The maximum number of configurations.
    pub(crate) steps: u64,
    /// The memory and time limits and the cancellation flag, shared by all objects.
    pub(crate) budget: &'b Budget,
}

/// A limit that was reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Limit {
    Steps,
    /// More operations were pending at once than the widest window can hold.
    Width,
    /// The operations that precede a sub-problem (its `prelude`) lead to too many possible initial states.
    States,
    Spent(Spent),
}

impl fmt::Display for Limit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Limit::Steps => f.write_str("no answer within the limit on configurations: raise it"),
            Limit::Spent(spent) => spent.fmt(f),
            Limit::States => {
                f.write_str("the earlier operations may have left the object in too many possible states")
            }
            Limit::Width => write!(f, "more than {WIDTH_MAX} operations pending at once: use fewer clients"),
        }
    }
}

impl From<Spent> for Limit {
    fn from(spent: Spent) -> Limit {
        Limit::Spent(spent)
    }
}

/// The number of cheap ticks between two budget checks.
const INTERVAL: usize = 256;

/// Counts an engine's work and reserves its memory from the budget.
pub(crate) struct Meter<'b> {
    limits: Limits<'b>,
    lease: Lease<'b>,
    interval: usize,
    ticks: usize,
    pub(crate) steps: u64,
    /// The peak memory use in bytes.
    pub(crate) bytes_max: usize,
}

impl<'b> Meter<'b> {
    /// Creates a meter for a search whose bitsets of pending operations have `words` words.
    pub(crate) fn new(limits: &Limits<'b>, words: usize) -> Result<Meter<'b>, Limit> {
        let interval = (INTERVAL / words).max(4);
        let lease = limits.budget.lease(0)?;
        Ok(Meter { limits: *limits, lease, interval, ticks: 0, steps: 0, bytes_max: 0 })
    }

    /// Counts one configuration. `bytes` returns the memory in use, including an allowance for growth.
    #[inline]
    pub(crate) fn step(&mut self, bytes: impl FnOnce() -> usize) -> Result<(), Limit> {
        self.steps += 1;
        if self.steps >= self.limits.steps {
            return Err(Limit::Steps);
        }
        self.tick(bytes)
    }

    /// Counts a small unit of work that is not a configuration.
    #[inline]
    pub(crate) fn tick(&mut self, bytes: impl FnOnce() -> usize) -> Result<(), Limit> {
        self.ticks += 1;
        if self.ticks < self.interval {
            return Ok(());
        }
        self.ticks = 0;
        self.hold(bytes())?;
        Ok(self.limits.budget.ask()?)
    }

    /// Counts a small unit of work that needs no additional memory.
    #[inline]
    pub(crate) fn ask(&mut self) -> Result<(), Limit> {
        self.ticks += 1;
        if self.ticks < self.interval {
            return Ok(());
        }
        self.ticks = 0;
        Ok(self.limits.budget.ask()?)
    }

    /// Sets the memory in use to `bytes`.
    pub(crate) fn hold(&mut self, bytes: usize) -> Result<(), Limit> {
        self.bytes_max = self.bytes_max.max(bytes);
        Ok(self.lease.resize(bytes)?)
    }
}

/// The size of a vector in bytes. If it may soon reallocate, includes the new buffer, which coexists with the old one.
pub(crate) fn growing<T>(items: &Vec<T>) -> usize {
    growing_by(items.len(), items.capacity(), size_of::<T>())
}

/// Like [`growing`], for any container that doubles its capacity.
pub(crate) fn growing_by(len: usize, capacity: usize, item_bytes: usize) -> usize {
    let grows = len + INTERVAL + 1 >= capacity && len > 0;
    let next = if grows { (2 * capacity).max(len + INTERVAL + 1) } else { 0 };
    (capacity + next) * item_bytes
}

/// The size of a hash map plus that of its next, doubled table, because one configuration may add many entries at once.
pub(crate) fn growing_map(capacity: usize, entry_bytes: usize) -> usize {
    // An eighth of the slots stays free, and each has a control byte.
    3 * (capacity * 8 / 7) * (entry_bytes + 1)
}
