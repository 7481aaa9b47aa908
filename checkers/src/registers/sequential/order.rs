//! The constraints that every sequential order of a history must keep.

use crate::registers::causal::Writers;
use crate::registers::{NONE, Sessions, Source};
use crate::{Budget, Lease, Spent};

/// A partial order, stored as vector clocks, that every sequential order of the history must extend.
pub(super) struct Order<'a> {
    /// For each operation and session, the number of the session's operations that precede the operation.
    clocks: Vec<u32>,
    width: usize,
    /// The number of pairs examined.
    pub(super) steps: u64,
    /// If the constraints are cyclic, so that no order exists: the latest operation of one cycle, which is usually
    /// near the read that is wrong. The clocks are then incomplete.
    pub(super) cycle: Option<u32>,
    _lease: Lease<'a>,
}

impl<'a> Order<'a> {
    /// Computes the closure of session order and reads-from under transitivity and two rules. Let `r` read from write
    /// `w`, and let `v` be another write to that key. If `v` precedes `r`, it precedes `w`; if `w` precedes `v`, so
    /// does `r`. Ends at the first cycle. O(operations × sessions) per round.
    ///
    /// # Errors
    /// The limit that was reached.
    pub(super) fn new(kv: &Sessions, budget: &'a Budget) -> Result<Order<'a>, Spent> {
        let (n, width) = (kv.ops.len(), kv.sessions());
        let lease = budget.lease(n.saturating_mul(width).saturating_mul(4).saturating_add(n * 24))?;
        let writers = Writers::new(kv);
        let mut order = Order { clocks: vec![0; n * width], width, steps: 0, cycle: None, _lease: lease };
        let mut pairs: Vec<(u32, u32)> = Vec::new();
        let mut grown = budget.lease(0)?;
        loop {
            budget.ask()?;
            order.cycle = order.close(kv, &mut pairs);
            if order.cycle.is_some() {
                return Ok(order);
            }
            let before = pairs.len();
            for read in 0..n as u32 {
                if read % 1024 == 0 {
                    budget.ask()?;
                }
                order.derive(kv, &writers, read, &mut pairs);
            }
            grown.resize(pairs.capacity() * 16)?;
            if pairs.len() == before {
                return Ok(order);
            }
        }
    }

    /// The clock of an operation.
    pub(super) fn clock(&self, op: u32) -> &[u32] {
        &self.clocks[op as usize * self.width..][..self.width]
    }

    /// Whether `a` comes before `b`.
    fn before(&self, kv: &Sessions, a: u32, b: u32) -> bool {
        let session = kv.ops[a as usize].session as usize;
        self.clock(b)[session] > a - kv.starts[session]
    }

    /// Computes the clocks from the pairs. If there is a cycle, returns its latest operation.
    fn close(&mut self, kv: &Sessions, pairs: &mut [(u32, u32)]) -> Option<u32> {
        pairs.sort_by_key(|&(from, _)| from);
        let n = kv.ops.len();
        let mut waits = vec![0u32; n];
        let mut readers: Vec<(u32, u32)> =
            (0..n as u32).filter_map(|op| kv.source(op).map(|write| (write, op))).collect();
        readers.sort_unstable();
        for op in 0..n as u32 {
            waits[op as usize] += u32::from(kv.previous(op).is_some()) + u32::from(kv.source(op).is_some());
        }
        pairs.iter().for_each(|&(_, to)| waits[to as usize] += 1);
        self.clocks.fill(0);
        let mut ready: Vec<u32> = (0..n as u32).filter(|&op| waits[op as usize] == 0).collect();
        while let Some(op) = ready.pop() {
            let session = kv.ops[op as usize].session as usize;
            let next = Some(op + 1).filter(|&next| next < kv.starts[session + 1]);
            let of = |list: &[(u32, u32)]| {
                let start = list.partition_point(|&(from, _)| from < op);
                start..start + list[start..].iter().take_while(|&&(from, _)| from == op).count()
            };
            let after = next.into_iter().chain(readers[of(&readers)].iter().map(|&(_, to)| to));
            let after: Vec<u32> = after.chain(pairs[of(pairs)].iter().map(|&(_, to)| to)).collect();
            for to in after {
                self.steps += 1;
                self.join(op, to, session, op - kv.starts[session] + 1);
                waits[to as usize] -= 1;
                if waits[to as usize] == 0 {
                    ready.push(to);
                }
            }
        }
        latest_of_cycle(kv, pairs, &waits)
    }

    fn join(&mut self, from: u32, to: u32, session: usize, count: u32) {
        let (a, b, width) = (from as usize * self.width, to as usize * self.width, self.width);
        let (mine, theirs) = if a < b {
            let (low, high) = self.clocks.split_at_mut(b);
            (&mut high[..width], &low[a..a + width])
        } else {
            let (low, high) = self.clocks.split_at_mut(a);
            (&mut low[b..b + width], &high[..width])
        };
        mine.iter_mut().zip(theirs).for_each(|(mine, theirs)| *mine = (*mine).max(*theirs));
        mine[session] = mine[session].max(count);
    }

    /// Adds the pairs that the two rules derive from a read and that are not yet in the order.
    fn derive(&mut self, kv: &Sessions, writers: &Writers, read: u32, pairs: &mut Vec<(u32, u32)>) {
        let op = &kv.ops[read as usize];
        if !op.tells() {
            return;
        }
        for writes in writers.of(op.key) {
            self.steps += 1;
            let session = kv.ops[writes[0] as usize].session as usize;
            let Source::Write(saw) = op.source else {
                let first = writes[0];
                if op.source == Source::Initial && first != read && !self.before(kv, read, first) {
                    pairs.push((read, first));
                }
                continue;
            };
            let known = self.clock(read)[session];
            let past = writes.partition_point(|&write| write - kv.starts[session] < known);
            if let Some(&last) = past.checked_sub(1).map(|at| &writes[at])
                && last != saw
                && !self.before(kv, last, saw)
            {
                pairs.push((last, saw));
            }
            let later = writes.partition_point(|&write| !self.before(kv, saw, write));
            if let Some(&next) = writes.get(later)
                && next != read
                && !self.before(kv, read, next)
            {
                pairs.push((read, next));
            }
        }
    }
}

/// Finds a cycle among the operations that still wait for a predecessor, and returns its latest operation.
fn latest_of_cycle(kv: &Sessions, pairs: &[(u32, u32)], waits: &[u32]) -> Option<u32> {
    let is_stuck = |op: &u32| waits[*op as usize] > 0;
    let mut op = (0..waits.len() as u32).find(is_stuck)?;
    let mut paired = vec![NONE; waits.len()];
    pairs.iter().filter(|(from, _)| is_stuck(from)).for_each(|&(from, to)| paired[to as usize] = from);
    // Every stuck operation has a stuck predecessor, so a walk backwards enters a cycle.
    let before = |op: u32| {
        [kv.previous(op), kv.source(op)].into_iter().flatten().find(is_stuck).unwrap_or(paired[op as usize])
    };
    let mut visited = vec![false; waits.len()];
    while !std::mem::replace(&mut visited[op as usize], true) {
        op = before(op);
    }
    let cycle = std::iter::successors(Some(op), |&at| Some(before(at)).filter(|&next| next != op));
    cycle.max_by_key(|&op| kv.ops[op as usize].event())
}
