//! The specification of a priority queue.

use std::sync::Arc;

use super::{CollectionKind, ContainerOp, Model};

/// A priority queue of integers, initially empty. `insert v` adds `v`. `poll` removes and returns the least value, or
/// `null` if there is none; `peek` only returns it. [`ContainerOp`] lists the accepted function names.
#[derive(Clone, Copy, Debug, Default)]
pub struct PriorityQueue {
    greatest_first: bool,
}

impl PriorityQueue {
    /// A priority queue that returns the greatest value first.
    pub(crate) fn greatest_first() -> PriorityQueue {
        PriorityQueue { greatest_first: true }
    }
}

impl Model for PriorityQueue {
    /// In ascending order.
    type State = Arc<[i64]>;
    type Op = ContainerOp<i64>;

    fn collection(&self) -> Option<CollectionKind> {
        Some(CollectionKind::PriorityQueue { greatest_first: self.greatest_first })
    }

    fn init(&self) -> Arc<[i64]> {
        Arc::default()
    }

    fn step(&self, queue: &Arc<[i64]>, op: &ContainerOp<i64>) -> Option<Arc<[i64]>> {
        let next = if self.greatest_first { queue.last() } else { queue.first() }.copied();
        match op {
            ContainerOp::Insert(value) => {
                let at = queue.partition_point(|other| other < value);
                Some(queue[..at].iter().chain([value]).chain(&queue[at..]).copied().collect())
            }
            ContainerOp::Peek(seen) => (*seen == next).then(|| queue.clone()),
            ContainerOp::Remove(seen) if *seen != next => None,
            ContainerOp::Remove(_) | ContainerOp::RemoveAny if self.greatest_first => {
                Some(queue[..queue.len().saturating_sub(1)].into())
            }
            ContainerOp::Remove(_) | ContainerOp::RemoveAny => {
                Some(queue.get(1..).unwrap_or_default().into())
            }
        }
    }

    fn state_bytes(&self, state: &Arc<[i64]>) -> usize {
        size_of_val(&**state)
    }

    fn read_only(&self, op: &ContainerOp<i64>) -> bool {
        matches!(op, ContainerOp::Peek(_) | ContainerOp::Remove(None))
    }
}
