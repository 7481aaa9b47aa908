//! A topological order that is maintained while edges are added and removed.
//!
//! Pearce and Kelly, *A dynamic topological sort algorithm for directed acyclic graphs*, JEA 2006: an edge that agrees
//! with the order costs nothing, and any other edge only affects the nodes between its endpoints. Removing edges keeps
//! the order valid.

use crate::transactions::txn::NONE;

/// An entry of an adjacency list: the edge's other endpoint and its tag.
#[derive(Clone, Copy, Debug)]
struct Link {
    node: u32,
    tag: u32,
}

/// A graph without cycles and an order of its nodes. Each edge has a tag.
pub(super) struct Order {
    place: Vec<u32>,
    out: Vec<Vec<Link>>,
    into: Vec<Vec<Link>>,
    edges: Vec<(u32, u32)>,
    /// How each node was reached in the last search: from where, and by which tag.
    came: Vec<(u32, u32)>,
    mark: Vec<u32>,
    now: u32,
    /// The nodes whose positions have changed.
    pub(super) moved: Vec<u32>,
    /// The number of edges examined.
    pub(super) steps: u64,
}

impl Order {
    /// A graph without edges whose nodes are in the given order.
    pub(super) fn new(order: &[u32]) -> Order {
        let mut place = vec![0; order.len()];
        for (at, &node) in (0u32..).zip(order) {
            place[node as usize] = at;
        }
        Order {
            place,
            out: vec![Vec::new(); order.len()],
            into: vec![Vec::new(); order.len()],
            edges: Vec::new(),
            came: vec![(NONE, NONE); order.len()],
            mark: vec![0; order.len()],
            now: 0,
            moved: Vec::new(),
            steps: 0,
        }
    }

    /// The bytes needed for this many nodes and edges.
    pub(super) fn bytes(nodes: usize, edges: usize) -> usize {
        64 * nodes + 40 * edges
    }

    /// The position of a node in the order.
    pub(super) fn place(&self, node: u32) -> u32 {
        self.place[node as usize]
    }

    /// The direct predecessors of a node.
    pub(super) fn before(&self, node: u32) -> impl Iterator<Item = u32> + '_ {
        self.into[node as usize].iter().map(|link| link.node)
    }

    /// The number of edges. Pass it to [`shrink`](Order::shrink) later to remove the edges added since.
    pub(super) fn edges(&self) -> usize {
        self.edges.len()
    }

    /// Adds an edge.
    ///
    /// # Errors
    /// If the edge would close a cycle, it is not added. The error lists the cycle's edges in order, as
    /// `(from, to, tag)`, with the new edge last.
    pub(super) fn insert(&mut self, from: u32, to: u32, tag: u32) -> Result<(), Vec<(u32, u32, u32)>> {
        if self.place(from) >= self.place(to)
            && let Some(cycle) = self.reorder(from, to)
        {
            let mut cycle = cycle;
            cycle.push((from, to, tag));
            return Err(cycle);
        }
        self.out[from as usize].push(Link { node: to, tag });
        self.into[to as usize].push(Link { node: from, tag });
        self.edges.push((from, to));
        Ok(())
    }

    /// Removes all edges except the oldest `edges`.
    pub(super) fn shrink(&mut self, edges: usize) {
        for (from, to) in self.edges.drain(edges..).rev() {
            self.out[from as usize].pop();
            self.into[to as usize].pop();
        }
    }

    /// Reorders so that the descendants of `to` follow the ancestors of `from`. If a path from `to` to `from` makes
    /// that impossible, returns the path.
    fn reorder(&mut self, from: u32, to: u32) -> Option<Vec<(u32, u32, u32)>> {
        let (low, high) = (self.place(to), self.place(from));
        let mut after = self.search(to, |order| &order.out, |place| place <= high);
        if self.mark[from as usize] == self.now {
            return Some(self.trace(to, from));
        }
        let mut before = self.search(from, |order| &order.into, |place| place >= low);
        before.sort_by_cached_key(|&node| self.place(node));
        after.sort_by_cached_key(|&node| self.place(node));
        let nodes = || before.iter().chain(&after);
        let mut places: Vec<u32> = nodes().map(|&node| self.place(node)).collect();
        places.sort_unstable();
        for (&node, place) in nodes().zip(places) {
            self.place[node as usize] = place;
        }
        self.moved.extend(nodes());
        None
    }

    /// Marks and returns all nodes reachable from `start` through positions that are `within` the limit.
    fn search(
        &mut self,
        start: u32,
        links: fn(&Order) -> &Vec<Vec<Link>>,
        within: impl Fn(u32) -> bool,
    ) -> Vec<u32> {
        self.now += 1;
        self.mark[start as usize] = self.now;
        let mut found = vec![start];
        let mut at = 0;
        while let Some(&node) = found.get(at) {
            at += 1;
            for i in 0..links(self)[node as usize].len() {
                let link = links(self)[node as usize][i];
                self.steps += 1;
                if self.mark[link.node as usize] != self.now && within(self.place(link.node)) {
                    self.mark[link.node as usize] = self.now;
                    self.came[link.node as usize] = (node, link.tag);
                    found.push(link.node);
                }
            }
        }
        found
    }

    /// The edges of a shortest path from `from` to `to`, if there is one.
    pub(super) fn path(&mut self, from: u32, to: u32) -> Option<Vec<(u32, u32, u32)>> {
        let high = self.place(to);
        self.search(from, |order| &order.out, |place| place <= high);
        (self.mark[to as usize] == self.now).then(|| self.trace(from, to))
    }

    fn trace(&self, from: u32, to: u32) -> Vec<(u32, u32, u32)> {
        let mut path = Vec::new();
        let mut at = to;
        while at != from {
            let (before, tag) = self.came[at as usize];
            path.push((before, at, tag));
            at = before;
        }
        path.reverse();
        path
    }
}
