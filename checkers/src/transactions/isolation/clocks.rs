//! Vector clocks with one entry per chain (a sequence of causally ordered transactions). An entry counts the chain's
//! transactions that happened before a given transaction.

use super::plan::Plan;
use crate::rows::Rows;
use crate::transactions::txn::NONE;
use crate::{Budget, Spent};

/// The number of nodes between two budget checks.
pub(super) const CHECK_INTERVAL: usize = 256;
const SESSIONS_ASK_EVERY: usize = 1 << 16;

/// A cover of the nodes by chains, each in happens-before order. Each session is a chain. The chain of an ended session
/// can be continued by any session that has seen its last node, so the number of chains matches the number of
/// concurrent clients, however many processes crash.
#[derive(Clone, Debug)]
pub(super) struct Chains {
    pub(super) chain: Vec<u32>,
    /// Place of each node in its chain, from 1.
    pub(super) place: Vec<u32>,
    /// Length of each chain.
    lengths: Vec<u32>,
}

impl Chains {
    pub(super) fn count(&self) -> usize {
        self.lengths.len()
    }

    /// Assigns every node to a chain. `order` must respect session order and reads-from.
    pub(super) fn cover(plan: &Plan, order: &[u32], budget: &Budget) -> Result<Chains, Spent> {
        let nodes = plan.nodes();
        let _lease = budget.lease(nodes)?;
        let mut leads = vec![false; nodes];
        plan.before
            .iter()
            .filter(|&&before| before != NONE)
            .for_each(|&before| leads[before as usize] = true);
        let (sessions, at_a_time) = Chains::sessions(plan, order, &leads, budget)?;
        // Merging chains requires the clocks of all nodes, so skip it if it would gain little.
        if sessions.count() <= 2 * at_a_time {
            return Ok(sessions);
        }
        drop(sessions);
        let mut clocks = Clocks::new(plan, Chains::none(nodes), budget)?;
        let mut ended: Vec<u32> = Vec::new();
        for (n, &node) in order.iter().enumerate() {
            if n % CHECK_INTERVAL == 0 {
                budget.ask()?;
            }
            clocks.begin(node)?;
            let (chains, now) = (&mut clocks.chains, clocks.rows.of(clocks.now));
            let before = plan.before[node as usize];
            let over = |chain: &u32| now[*chain as usize] == chains.lengths[*chain as usize];
            let chain = chains.own(before).or_else(|| Some(ended.swap_remove(ended.iter().position(over)?)));
            let chain = chains.add(node, chain);
            if !leads[node as usize] {
                ended.push(chain);
            }
            clocks.end(node);
        }
        Ok(clocks.chains)
    }

    fn none(nodes: usize) -> Chains {
        Chains { chain: vec![NONE; nodes], place: vec![0; nodes], lengths: Vec::new() }
    }

    /// Makes one chain per session. Also returns the maximum number of sessions active at once.
    fn sessions(
        plan: &Plan,
        order: &[u32],
        leads: &[bool],
        budget: &Budget,
    ) -> Result<(Chains, usize), Spent> {
        let (mut chains, mut ended, mut at_a_time) = (Chains::none(plan.nodes()), 0, 0);
        for (n, &node) in order.iter().enumerate() {
            if n % SESSIONS_ASK_EVERY == 0 {
                budget.ask()?;
            }
            let own = chains.own(plan.before[node as usize]);
            chains.add(node, own);
            at_a_time = at_a_time.max(chains.count() - ended);
            ended += usize::from(!leads[node as usize]);
        }
        Ok((chains, at_a_time))
    }

    /// The chain of the predecessor `before`, unless another node has already extended it.
    fn own(&self, before: u32) -> Option<u32> {
        (before != NONE && self.is_last(before)).then(|| self.chain[before as usize])
    }

    /// Adds a node to this chain, or to a new one.
    fn add(&mut self, node: u32, chain: Option<u32>) -> u32 {
        let chain = chain.unwrap_or_else(|| {
            self.lengths.push(0);
            self.lengths.len() as u32 - 1
        });
        self.lengths[chain as usize] += 1;
        self.chain[node as usize] = chain;
        self.place[node as usize] = self.lengths[chain as usize];
        chain
    }

    fn is_last(&self, node: u32) -> bool {
        self.lengths[self.chain[node as usize] as usize] == self.place[node as usize]
    }
}

/// The clocks of the nodes that are still needed. A clock is freed after its last successor has been visited.
pub(super) struct Clocks<'a> {
    plan: &'a Plan,
    pub(super) chains: Chains,
    rows: Rows<'a>,
    /// The row of the current node.
    now: u32,
    /// The row of each node, or `NONE`.
    row: Vec<u32>,
    /// The number of remaining uses of each node's clock.
    uses: Vec<u32>,
}

impl<'a> Clocks<'a> {
    pub(super) fn new(plan: &'a Plan, chains: Chains, budget: &'a Budget) -> Result<Clocks<'a>, Spent> {
        let rows = Rows::new(chains.count().max(8) + 1, plan.nodes() * 16, budget)?;
        let mut uses = vec![0; plan.nodes()];
        for node in 0..plan.nodes() as u32 {
            plan.preds(node).for_each(|pred| uses[pred as usize] += 1);
        }
        Ok(Clocks { plan, chains, rows, now: NONE, row: vec![NONE; plan.nodes()], uses })
    }

    /// Computes the clock of a node. All of its predecessors must have been visited.
    pub(super) fn begin(&mut self, node: u32) -> Result<(), Spent> {
        // The node may start a new chain, so reserve a column for it.
        self.rows.widen(self.chains.count() + 1)?;
        self.now = self.rows.take()?;
        for pred in self.plan.preds(node) {
            let chain = self.chains.chain[pred as usize] as usize;
            if self.now()[chain] < self.chains.place[pred as usize] {
                self.rows.join(self.now, self.row[pred as usize]);
            }
        }
        Ok(())
    }

    /// How many nodes of each chain happened before the current node.
    #[inline]
    pub(super) fn now(&self) -> &[u32] {
        self.rows.of(self.now)
    }

    /// The clock of `pred`, counting `pred` itself. It must be a predecessor of the current node.
    pub(super) fn of(&self, pred: u32) -> &[u32] {
        self.rows.of(self.row[pred as usize])
    }

    /// Finishes the visit of the current node.
    pub(super) fn end(&mut self, node: u32) {
        for pred in self.plan.preds(node) {
            self.uses[pred as usize] -= 1;
            if self.uses[pred as usize] == 0 {
                self.rows.give(std::mem::replace(&mut self.row[pred as usize], NONE));
            }
        }
        if self.uses[node as usize] == 0 {
            return self.rows.give(self.now);
        }
        self.rows.of_mut(self.now)[self.chains.chain[node as usize] as usize] =
            self.chains.place[node as usize];
        self.row[node as usize] = self.now;
    }
}
