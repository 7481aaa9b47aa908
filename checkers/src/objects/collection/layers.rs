//! Counts the values that must be on a stack in each *class*: a run of equivalent gaps between events (see `stack.rs`).

/// A count for each class, with range decrements. Finds a class whose count is zero in logarithmic time.
///
/// A min segment tree (after Bentley 1977, bottom up) in which each node stores its minimum relative to its parent's,
/// so that a range update touches only two paths.
pub(crate) struct Layers {
    leaves: usize,
    nodes: Vec<i32>,
}

/// Larger than every count. Marks padding and the classes already returned.
const PASSED: i32 = i32::MAX / 4;

impl Layers {
    pub(crate) fn new(counts: &[i32]) -> Layers {
        let leaves = counts.len().next_power_of_two();
        let mut nodes = vec![PASSED; 2 * leaves];
        nodes[leaves..leaves + counts.len()].copy_from_slice(counts);
        nodes[..leaves].fill(0);
        let mut layers = Layers { leaves, nodes };
        for node in (1..leaves).rev() {
            layers.settle(node);
        }
        layers
    }

    /// Moves the minimum of the two children up into their parent.
    fn settle(&mut self, node: usize) {
        let shared = self.nodes[2 * node].min(self.nodes[2 * node + 1]);
        self.nodes[2 * node] -= shared;
        self.nodes[2 * node + 1] -= shared;
        self.nodes[node] += shared;
    }

    fn settle_above(&mut self, leaf: usize) {
        let mut node = leaf >> 1;
        while node > 0 {
            self.settle(node);
            node >>= 1;
        }
    }

    /// Decrements the counts of the classes in `first..end`, which must not be empty.
    pub(crate) fn lower(&mut self, first: usize, end: usize) {
        let (mut low, mut high) = (first + self.leaves, end + self.leaves);
        while low < high {
            if low & 1 == 1 {
                self.nodes[low] -= 1;
                low += 1;
            }
            if high & 1 == 1 {
                high -= 1;
                self.nodes[high] -= 1;
            }
            (low, high) = (low >> 1, high >> 1);
        }
        self.settle_above(first + self.leaves);
        self.settle_above(end - 1 + self.leaves);
    }

    /// Returns a class whose count is zero and that has not been returned before.
    pub(crate) fn next_bare(&mut self) -> Option<usize> {
        if self.nodes[1] > 0 {
            return None;
        }
        let mut node = 1;
        while node < self.leaves {
            node = 2 * node + usize::from(self.nodes[2 * node] > 0);
        }
        self.nodes[node] += PASSED;
        self.settle_above(node);
        Some(node - self.leaves)
    }
}

/// A set of ranges of classes that supports removing a range that contains a given class.
pub(crate) struct Ranges {
    /// The first class of each range, in ascending order.
    firsts: Vec<u32>,
    /// Level 0 holds the last class of each range plus one, or 0 if the range was removed. Each higher level holds the
    /// maximum of each group of [`FAN`] entries of the level below.
    levels: Vec<Vec<u32>>,
}

const FAN: usize = 16;

impl Ranges {
    /// Builds the set from each range's first and last class, sorted by first class.
    pub(crate) fn new(firsts: Vec<u32>, lasts: impl Iterator<Item = u32>) -> Ranges {
        let mut levels: Vec<Vec<u32>> = vec![lasts.map(|last| last + 1).collect()];
        while let Some(level) = levels.last().filter(|level| level.len() > 1) {
            let above = level.chunks(FAN).map(|chunk| chunk.iter().copied().max().unwrap_or(0));
            levels.push(above.collect());
        }
        Ranges { firsts, levels }
    }

    /// Removes a range that contains `class`, and returns its index.
    pub(crate) fn take(&mut self, class: u32) -> Option<usize> {
        let count = self.firsts.partition_point(|&first| first <= class);
        let at = self.before(count, class)?;
        self.clear(at);
        Some(at)
    }

    /// The last of the first `count` ranges that reaches `class`.
    fn before(&self, count: usize, class: u32) -> Option<usize> {
        let (mut level, mut end) = (0, count);
        // Climb until the entries before `end` in the same group include a match, then descend to it.
        let mut at = loop {
            let begin = (end.checked_sub(1)?) / FAN * FAN;
            let group = self.levels.get(level)?.get(begin..end)?;
            if let Some(at) = group.iter().rposition(|&last| last > class) {
                break begin + at;
            }
            (level, end) = (level + 1, begin / FAN);
        };
        while level > 0 {
            level -= 1;
            let begin = at * FAN;
            let end = (begin + FAN).min(self.levels[level].len());
            at = begin + self.levels[level][begin..end].iter().rposition(|&last| last > class)?;
        }
        Some(at)
    }

    fn clear(&mut self, mut at: usize) {
        self.levels[0][at] = 0;
        for level in 1..self.levels.len() {
            let (below, here) = self.levels.split_at_mut(level);
            at /= FAN;
            let group = &below[level - 1][at * FAN..((at + 1) * FAN).min(below[level - 1].len())];
            let largest = group.iter().copied().max().unwrap_or(0);
            if std::mem::replace(&mut here[0][at], largest) == largest {
                break;
            }
        }
    }
}
