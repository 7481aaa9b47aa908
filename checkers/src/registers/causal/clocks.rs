//! The causal order: session order and reads-from, closed under transitivity, as vector clocks.
//!
//! **Columns are chains.** A clock has one column per *chain* of causally ordered writes. A chain holds the writes of
//! one session. After that session has ended, another session can continue the chain if, at its first write, the whole
//! chain is in its causal past. So a run in which crashed clients continue under new process ids needs only about as
//! many columns as it has clients. The tail of an ended chain is cut off once no future read can observe it.
//!
//! **Clocks are freed when no longer needed.** Operations are visited in event order, as far as reads allow, so that
//! sessions advance together. A write's clock is kept while a read of it is still to come, and until every clock that
//! includes any of its chain also includes the chain's next write to the same key. After that it is never looked up.

use std::collections::HashMap;

use crate::intern::FastBuild;
use crate::registers::{NONE, Sessions};
use crate::rows::Rows;
use crate::{Budget, Spent};

/// The number of operations between two budget checks.
const STRIDE: usize = 1 << 10;

/// A cycle of sessions that wait for each other, as `(read, write)` pairs. Each read waits for the write that it read
/// from, and that write is at or after the next pair's read in the same session.
pub(crate) type CausalCycle = Vec<(u32, u32)>;

/// Vector clocks. For each chain, an operation's clock counts the writes that causally precede the operation, not
/// including the operation itself.
pub(crate) struct Clocks<'a> {
    /// Whether to keep the clocks of all writes.
    keep: bool,
    writes: Vec<Write>,
    /// The writes of each chain.
    chains: Vec<Vec<u32>>,
    /// The chains whose sessions have ended.
    idle: Vec<u32>,
    /// For each session: its chain, and its clock while the session is active.
    chain: Vec<u32>,
    clock: Vec<u32>,
    /// By key, for each chain that writes it: the chain, the last write and its rank.
    heads: Vec<Vec<Head>>,
    rows: Rows<'a>,
    /// The writes whose clocks have not been freed.
    live: Vec<u32>,
    /// The number of live writes that triggers the next collection, and the number of writes since the last one.
    collect_at: usize,
    since: usize,
}

/// The bookkeeping for one write.
#[derive(Clone, Copy)]
struct Write {
    /// Its chain, or `NONE` until it is visited.
    chain: u32,
    /// The number of writes before it in the chain.
    rank: u32,
    row: u32,
    /// The number of its reads that are still to be visited.
    readers: u32,
    /// Whether another session reads it.
    read_elsewhere: bool,
    /// The rank of the next write to the key in the chain.
    next: u32,
    /// The chain's previous write to the same key, a skew-binary jump pointer further back (Myers 1983), and the number
    /// of earlier such writes.
    before: u32,
    jump: u32,
    depth: u32,
}

/// The last write to a key in a chain.
#[derive(Clone, Copy)]
pub(crate) struct Head {
    pub(crate) chain: u32,
    write: u32,
    pub(crate) rank: u32,
}

const NOT_YET: Write = Write {
    chain: NONE,
    rank: 0,
    row: NONE,
    readers: 0,
    read_elsewhere: false,
    next: NONE,
    before: NONE,
    jump: NONE,
    depth: 0,
};

impl<'a> Clocks<'a> {
    /// Computes the clocks and calls `visit` with each operation and its clock, in an order that extends the causal
    /// order. If that order is cyclic, operations on or after a cycle are skipped and the cycles are returned.
    /// O(operations × chains). With `keep`, the clocks of all writes are retained.
    pub(crate) fn walk(
        kv: &Sessions,
        keep: bool,
        budget: &'a Budget,
        mut visit: impl FnMut(&Clocks, u32, &[u32]) -> Result<(), Spent>,
    ) -> Result<(Clocks<'a>, Vec<CausalCycle>), Spent> {
        let n = kv.ops.len();
        let _scratch = budget.lease(n * size_of::<u32>() * 3)?;
        let mut clocks = Clocks::new(kv, keep, budget)?;
        let mut next: Vec<u32> = kv.starts[..kv.sessions()].to_vec();
        let mut due = next.clone();
        let mut waiters: HashMap<u32, Vec<u32>, FastBuild> = HashMap::default();
        let mut ready: Vec<u32> = Vec::new();
        for (count, &event) in kv.by_event().iter().enumerate() {
            if count % STRIDE == 0 {
                budget.ask()?;
            }
            let session = kv.ops[event as usize].session;
            due[session as usize] += 1;
            // If more operations are due, the session is blocked on an earlier read.
            if due[session as usize] == next[session as usize] + 1 {
                ready.push(session);
            }
            while let Some(session) = ready.pop() {
                let s = session as usize;
                while next[s] < due[s] {
                    let op = next[s];
                    if let Some(write) = kv.source(op)
                        && clocks.writes[write as usize].chain == NONE
                    {
                        waiters.entry(write).or_default().push(session);
                        break;
                    }
                    clocks.step(kv, op, &mut visit)?;
                    if !waiters.is_empty()
                        && let Some(sessions) = waiters.remove(&op)
                    {
                        ready.extend(sessions);
                    }
                    next[s] += 1;
                }
            }
        }
        let circles = circles(kv, &next);
        Ok((clocks, circles))
    }

    fn new(kv: &Sessions, keep: bool, budget: &'a Budget) -> Result<Clocks<'a>, Spent> {
        let (n, sessions) = (kv.ops.len(), kv.sessions());
        let writing =
            (0..sessions).filter(|&s| kv.session(s).any(|op| kv.ops[op as usize].is_write())).count();
        let fixed = n * size_of::<Write>() + sessions * 8 + kv.keys * size_of::<Vec<Head>>();
        // When there are very many sessions, most of them share chains.
        let chains = if writing <= 256 { writing } else { 64 };
        let mut writes = vec![NOT_YET; n];
        for op in 0..n as u32 {
            if let Some(write) = kv.source(op) {
                let other = kv.ops[write as usize].session != kv.ops[op as usize].session;
                let write = &mut writes[write as usize];
                (write.readers, write.read_elsewhere) = (write.readers + 1, write.read_elsewhere || other);
            }
        }
        Ok(Clocks {
            keep,
            writes,
            chains: Vec::new(),
            idle: Vec::new(),
            chain: vec![NONE; sessions],
            clock: vec![NONE; sessions],
            heads: vec![Vec::new(); kv.keys],
            rows: Rows::new(chains, fixed, budget)?,
            live: Vec::new(),
            collect_at: 1024,
            since: 0,
        })
    }

    fn step(
        &mut self,
        kv: &Sessions,
        op: u32,
        visit: &mut impl FnMut(&Clocks, u32, &[u32]) -> Result<(), Spent>,
    ) -> Result<(), Spent> {
        let s = kv.ops[op as usize].session as usize;
        if self.clock[s] == NONE {
            self.clock[s] = self.rows.take()?;
        }
        let clock = self.clock[s];
        let source = kv.source(op).map(|write| write as usize);
        if let Some(write) = source {
            let Write { chain, rank, row, .. } = self.writes[write];
            self.rows.join(clock, row);
            let known = &mut self.rows.of_mut(clock)[chain as usize];
            *known = (*known).max(rank + 1);
        }
        visit(self, op, self.rows.of(clock))?;
        if let Some(write) = source {
            self.writes[write].readers -= 1;
        }
        if kv.ops[op as usize].is_write() {
            self.write(kv, op, s)?;
        }
        if op + 1 == kv.starts[s + 1] {
            self.rows.give(clock);
            self.clock[s] = NONE;
            self.end(kv, s);
        }
        Ok(())
    }

    fn write(&mut self, kv: &Sessions, op: u32, session: usize) -> Result<(), Spent> {
        let clock = self.clock[session];
        // An idle chain may be unavailable to a new session only because of a tail that can no longer be observed.
        if self.chain[session] == NONE && self.idle.len() >= 16 && self.since > 64 + self.live.len() / 4 {
            self.collect(kv);
        }
        self.since += 1;
        let chain = self.chain_of(session)?;
        let rank = self.chains[chain as usize].len() as u32;
        self.chains[chain as usize].push(op);
        let row = self.rows.take()?;
        self.rows.copy(row, clock);
        self.rows.of_mut(clock)[chain as usize] = rank + 1;
        let heads = &mut self.heads[kv.ops[op as usize].key as usize];
        let head = Head { chain, write: op, rank };
        let mut before = NONE;
        match heads.iter_mut().find(|head| head.chain == chain) {
            Some(last) => before = std::mem::replace(last, head).write,
            None => heads.push(head),
        }
        let (mut jump, mut depth) = (NONE, 0);
        if before != NONE {
            self.writes[before as usize].next = rank;
            (jump, depth) = (before, self.depth(before) + 1);
            let far = self.writes[before as usize].jump;
            if far != NONE && self.depth(before) - self.depth(far) == self.depth(far) - self.depth_beyond(far)
            {
                jump = self.writes[far as usize].jump;
            }
        }
        let Write { readers, read_elsewhere, .. } = self.writes[op as usize];
        self.writes[op as usize] =
            Write { chain, rank, row, readers, read_elsewhere, next: NONE, before, jump, depth };
        if !self.keep {
            self.live.push(op);
            if self.live.len() >= self.collect_at {
                self.collect(kv);
            }
        }
        Ok(())
    }

    fn depth(&self, write: u32) -> u32 {
        self.writes[write as usize].depth
    }

    fn depth_beyond(&self, write: u32) -> u32 {
        match self.writes[write as usize].jump {
            NONE => self.depth(write),
            far => self.depth(far),
        }
    }

    /// The chain that the session writes to: its current one, an idle one that is entirely in its causal past, or a new
    /// one.
    fn chain_of(&mut self, session: usize) -> Result<u32, Spent> {
        if self.chain[session] == NONE {
            let clock = self.rows.of(self.clock[session]);
            let known = |chain: &u32| clock[*chain as usize] as usize == self.chains[*chain as usize].len();
            self.chain[session] = match self.idle.iter().position(known) {
                Some(at) => self.idle.swap_remove(at),
                None => {
                    self.chains.push(Vec::new());
                    self.rows.widen(self.chains.len())?;
                    self.chains.len() as u32 - 1
                }
            };
        }
        Ok(self.chain[session])
    }

    /// Makes the chain of an ended session available to other sessions.
    fn end(&mut self, kv: &Sessions, session: usize) {
        let chain = self.chain[session];
        if chain == NONE {
            return;
        }
        // Trailing writes that no other session reads will never enter another session's past.
        let own = kv.session(session);
        let heard = |op: &&u32| **op < own.start || self.writes[**op as usize].read_elsewhere;
        let writes = &self.chains[chain as usize];
        let len = writes.iter().rposition(|op| heard(&op)).map_or(0, |at| at + 1);
        self.shorten(kv, chain, len);
        self.idle.push(chain);
    }

    /// Truncates a chain to `len` writes. The removed writes must not be in any other session's past.
    fn shorten(&mut self, kv: &Sessions, chain: u32, len: usize) {
        while !self.keep && self.chains[chain as usize].len() > len {
            let Some(op) = self.chains[chain as usize].pop() else { break };
            let heads = &mut self.heads[kv.ops[op as usize].key as usize];
            let Write { before, row, .. } = self.writes[op as usize];
            if let Some(at) = heads.iter().position(|head| head.chain == chain) {
                if before == NONE {
                    heads.swap_remove(at);
                } else {
                    let before_write = &mut self.writes[before as usize];
                    before_write.next = NONE;
                    heads[at] = Head { chain, write: before, rank: before_write.rank };
                }
            }
            if row != NONE {
                self.rows.give(row);
                self.writes[op as usize].row = NONE;
            }
        }
    }

    /// Frees the clocks that will not be looked up again.
    fn collect(&mut self, kv: &Sessions) {
        // Every future clock is a join of the clocks of active sessions and of writes that will still be read. For each
        // chain, find the least and greatest non-zero count among those clocks.
        let mut known = vec![(NONE, 0); self.chains.len()];
        let mut note = |chain: usize, count: u32| {
            if count > 0 {
                let (least, most) = &mut known[chain];
                (*least, *most) = (count.min(*least), count.max(*most));
            }
        };
        for &row in self.clock.iter().filter(|row| **row != NONE) {
            self.rows.of(row).iter().enumerate().for_each(|(chain, &count)| note(chain, count));
        }
        for &write in &self.live {
            let Write { chain, rank, readers, row, .. } = self.writes[write as usize];
            if readers > 0 && row != NONE {
                self.rows.of(row).iter().enumerate().for_each(|(chain, &count)| note(chain, count));
                note(chain as usize, rank + 1);
            }
        }
        for at in 0..self.idle.len() {
            let chain = self.idle[at];
            self.shorten(kv, chain, known[chain as usize].1 as usize);
        }
        let (writes, rows) = (&mut self.writes, &mut self.rows);
        self.live.retain(|&write| {
            let Write { chain, row, readers, next, .. } = writes[write as usize];
            let passed = readers == 0 && next != NONE && next < known[chain as usize].0;
            if passed && row != NONE {
                rows.give(row);
                writes[write as usize].row = NONE;
            }
            !passed && row != NONE
        });
        (self.collect_at, self.since) = (1024.max(2 * self.live.len()), 0);
    }

    /// The clock of a write. Empty if it was not visited, or is freed.
    #[inline]
    pub(crate) fn row(&self, write: u32) -> &[u32] {
        match self.writes[write as usize].row {
            NONE => &[],
            row => self.rows.of(row),
        }
    }

    /// Number of chains.
    pub(crate) fn width(&self) -> usize {
        self.chains.len()
    }

    /// The peak memory use in bytes.
    pub(crate) fn rows_most(&self) -> usize {
        self.rows.most()
    }

    /// Whether `write` comes before the operation with this clock.
    #[inline]
    pub(crate) fn counts(&self, clock: &[u32], write: u32) -> bool {
        let Write { chain, rank, .. } = self.writes[write as usize];
        clock.get(chain as usize).is_some_and(|&known| known > rank)
    }

    /// Whether write `a` causally precedes write `b`. False if either was not visited.
    pub(crate) fn before(&self, a: u32, b: u32) -> bool {
        self.counts(self.row(b), a)
    }

    /// The chains that write a key.
    pub(crate) fn heads(&self, key: u32) -> &[Head] {
        &self.heads[key as usize]
    }

    /// The chain's last write to a key among its first `known` writes, with its rank. Earlier writes precede that one
    /// causally, so any violation that they would show, it shows too.
    #[inline]
    pub(crate) fn last_known(&self, head: &Head, known: u32) -> Option<(u32, u32)> {
        if head.rank < known {
            return Some((head.write, head.rank));
        }
        let mut at = head.write;
        while at != NONE && self.writes[at as usize].rank >= known {
            let Write { before, jump, .. } = self.writes[at as usize];
            let far = jump != NONE && self.writes[jump as usize].rank >= known;
            at = if far { jump } else { before };
        }
        (at != NONE).then(|| (at, self.writes[at as usize].rank))
    }
}

/// Finds the cycles. Each blocked session waits for a write in a blocked session, so following the waits leads to a
/// cycle.
fn circles(kv: &Sessions, next: &[u32]) -> Vec<CausalCycle> {
    let blocked = |s: usize| next[s] < kv.starts[s + 1];
    let mut seen = vec![NONE; next.len()];
    let mut found = Vec::new();
    for start in (0..next.len()).filter(|&s| blocked(s)) {
        let mut trail: CausalCycle = Vec::new();
        let mut sessions: Vec<usize> = Vec::new();
        let mut at = start;
        while seen[at] == NONE {
            seen[at] = start as u32;
            let read = next[at];
            let write = kv.source(read).expect("a session waits only for the source of a read");
            trail.push((read, write));
            sessions.push(at);
            at = kv.ops[write as usize].session as usize;
        }
        if seen[at] == start as u32 {
            let first = sessions.iter().position(|&s| s == at).expect("it was seen on this trail");
            found.push(trail.split_off(first));
        }
    }
    found
}
