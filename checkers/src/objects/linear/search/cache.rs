//! The configurations that an engine has reached.

use std::hash::{BuildHasher, Hash};

use super::crashed_ops::Bags;
use super::window::Window;
use crate::intern::FastBuild;
use crate::objects::linear::meter::growing;

/// The progress of a linearization, and the resulting state. The operations that have taken effect are those that
/// returned before the frontier, the pending ones in `window`, and the crashed ones in `used`.
///
/// Its size depends on how many operations are pending at once, never on the length of the history.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Config<const N: usize> {
    /// The position in the schedule of the next return to pass (the *frontier*).
    pub(crate) position: u32,
    pub(crate) state: u32,
    /// The crashed operations used, as the number of a bag in [`Bags`].
    pub(crate) used: u32,
    pub(crate) window: Window<N>,
}

const EMPTY: u32 = u32::MAX;

struct Slot<const N: usize> {
    config: Config<N>,
    /// The next configuration that differs in `used` only.
    next: u32,
}

/// A set of configurations, pruned by *dominance*. Of two otherwise equal configurations, the one that has used fewer
/// crashed operations can do everything that the other can, because a crashed operation never has to take effect.
///
/// So an engine may drop a configuration that is dominated by one it has reached. Proof: suppose that dropping lost
/// every path to the end, and take the reached configuration with the shortest path to the end. The next configuration
/// on that path was either reached, or dropped in favour of a reached one that dominates it and whose path is no
/// longer. Either way, a reached configuration has a shorter path, which is a contradiction.
pub(crate) struct Cache<const N: usize> {
    slots: Vec<Slot<N>>,
    table: Vec<u32>,
    heads: usize,
}

impl<const N: usize> Cache<N> {
    pub(crate) fn new() -> Cache<N> {
        Cache { slots: Vec::new(), table: vec![EMPTY; 64], heads: 0 }
    }

    /// Adds a configuration. Returns `false` if it, or one that dominates it, is already present.
    pub(crate) fn insert(&mut self, config: Config<N>, bags: &Bags) -> bool {
        let at = self.find(&config);
        let head = self.table[at];
        let mut link = head;
        while link != EMPTY {
            let slot = &mut self.slots[link as usize];
            if bags.included(slot.config.used, config.used) {
                return false;
            }
            if bags.included(config.used, slot.config.used) {
                slot.config.used = config.used;
                return true;
            }
            link = slot.next;
        }
        self.table[at] = self.slots.len() as u32;
        self.slots.push(Slot { config, next: head });
        if head == EMPTY {
            self.heads += 1;
            if self.heads * 4 > self.table.len() * 3 {
                self.grow();
            }
        }
        true
    }

    pub(crate) fn clear(&mut self) {
        self.slots.clear();
        self.heads = 0;
        // Shrink the table: if a single expensive step made it grow, every later clear would be slow.
        self.table.truncate(64);
        self.table.fill(EMPTY);
    }

    /// The bytes in use, plus an allowance for growth.
    pub(crate) fn memory_bytes(&self) -> usize {
        growing(&self.slots) + 3 * self.table.capacity() * 4
    }

    /// The table slot for the list of configurations that differ from `config` only in `used`.
    fn find(&self, config: &Config<N>) -> usize {
        let mask = self.table.len() - 1;
        let mut at = hash(config) & mask;
        while self.table[at] != EMPTY && !same_but_used(&self.slots[self.table[at] as usize].config, config) {
            at = (at + 1) & mask;
        }
        at
    }

    fn grow(&mut self) {
        let mask = self.table.len() * 2 - 1;
        let mut table = vec![EMPTY; mask + 1];
        for &head in self.table.iter().filter(|&&head| head != EMPTY) {
            let mut at = hash(&self.slots[head as usize].config) & mask;
            while table[at] != EMPTY {
                at = (at + 1) & mask;
            }
            table[at] = head;
        }
        self.table = table;
    }
}

fn hash<const N: usize>(config: &Config<N>) -> usize {
    let mut hasher = FastBuild::default().build_hasher();
    (u64::from(config.position) << 32 | u64::from(config.state)).hash(&mut hasher);
    config.window.hash(&mut hasher);
    std::hash::Hasher::finish(&hasher) as usize
}

fn same_but_used<const N: usize>(a: &Config<N>, b: &Config<N>) -> bool {
    a.position == b.position && a.state == b.state && a.window == b.window
}
