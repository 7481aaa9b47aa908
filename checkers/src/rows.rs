//! A pool of vector clocks in one allocation, used for the causal order of both registers and transactions.

use crate::{Budget, Lease, Spent};

/// Contiguous rows of `u32`. A newly allocated row is all zeros.
pub(crate) struct Rows<'a> {
    /// The capacity of a row. Only the first `width` columns are in use.
    stride: usize,
    width: usize,
    all: Vec<u32>,
    free: Vec<u32>,
    lease: Lease<'a>,
    /// Additional bytes that the lease reserves for the caller.
    fixed: usize,
    most: usize,
}

impl<'a> Rows<'a> {
    /// An empty pool with space for `stride` columns per row. The lease also reserves `fixed` bytes for the caller.
    pub(crate) fn new(stride: usize, fixed: usize, budget: &'a Budget) -> Result<Rows<'a>, Spent> {
        let lease = budget.lease(fixed)?;
        Ok(Rows { stride, width: 0, all: Vec::new(), free: Vec::new(), lease, fixed, most: 0 })
    }

    /// Allocates a row of zeros.
    pub(crate) fn take(&mut self) -> Result<u32, Spent> {
        if let Some(row) = self.free.pop() {
            self.of_whole(row).fill(0);
            return Ok(row);
        }
        let row = self.count() as u32;
        let len = self.all.len() + self.stride.max(1);
        if len > self.all.capacity() {
            self.grow(len.max(self.all.capacity() + self.all.capacity() / 2))?;
        }
        self.all.resize(len, 0);
        Ok(row)
    }

    fn grow(&mut self, len: usize) -> Result<(), Spent> {
        // The old and new buffers coexist during the move.
        let bytes = (self.all.capacity() + len) * size_of::<u32>();
        self.lease.resize(self.fixed + bytes)?;
        self.all.reserve_exact(len - self.all.len());
        self.most = self.most.max(bytes);
        self.lease.resize(self.fixed + self.all.capacity() * size_of::<u32>())
    }

    fn count(&self) -> usize {
        self.all.len() / self.stride.max(1)
    }

    /// Returns a row to the pool.
    pub(crate) fn give(&mut self, row: u32) {
        self.free.push(row);
    }

    /// Widens every row to `width` columns.
    pub(crate) fn widen(&mut self, width: usize) -> Result<(), Spent> {
        self.width = width;
        if width <= self.stride {
            return Ok(());
        }
        let (old, rows) = (self.stride.max(1), self.count());
        let stride = 2 * width;
        let bytes = (self.all.capacity() + rows * stride) * size_of::<u32>();
        self.lease.resize(self.fixed + bytes)?;
        let mut all = vec![0; rows * stride];
        for (new, row) in all.chunks_exact_mut(stride).zip(self.all.chunks_exact(old)) {
            new[..old].copy_from_slice(row);
        }
        (self.all, self.stride, self.most) = (all, stride, self.most.max(bytes));
        self.lease.resize(self.fixed + self.all.capacity() * size_of::<u32>())
    }

    fn at(&self, row: u32) -> usize {
        row as usize * self.stride.max(1)
    }

    /// The columns in use of a row.
    #[inline]
    pub(crate) fn of(&self, row: u32) -> &[u32] {
        let at = self.at(row);
        &self.all[at..at + self.width]
    }

    #[inline]
    pub(crate) fn of_mut(&mut self, row: u32) -> &mut [u32] {
        let at = self.at(row);
        &mut self.all[at..at + self.width]
    }

    fn of_whole(&mut self, row: u32) -> &mut [u32] {
        let at = self.at(row);
        &mut self.all[at..at + self.stride.max(1)]
    }

    /// Sets `into` to the element-wise maximum of `into` and `from`.
    #[inline]
    pub(crate) fn join(&mut self, into: u32, from: u32) {
        let (into, from) = self.two(into, from);
        for (mine, theirs) in into.iter_mut().zip(from) {
            *mine = (*mine).max(*theirs);
        }
    }

    /// Copies `from` into `into`.
    pub(crate) fn copy(&mut self, into: u32, from: u32) {
        let (into, from) = self.two(into, from);
        into.copy_from_slice(from);
    }

    /// Borrows two distinct rows, the first mutably.
    fn two(&mut self, into: u32, from: u32) -> (&mut [u32], &[u32]) {
        let (a, b, width) = (self.at(into), self.at(from), self.width);
        if a < b {
            let (low, high) = self.all.split_at_mut(b);
            (&mut low[a..a + width], &high[..width])
        } else {
            let (low, high) = self.all.split_at_mut(a);
            (&mut high[..width], &low[b..b + width])
        }
    }

    /// The peak memory use in bytes.
    pub(crate) fn most(&self) -> usize {
        self.most
    }
}
