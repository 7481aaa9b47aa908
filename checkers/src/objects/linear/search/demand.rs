//! Selects the crashed register operations that are worth trying.
//!
//! A crashed write or cas never has to take effect. If it appears in a shortest order, the next operation depends on
//! it: that operation expects its value, or is a mismatch that was illegal before. So a crashed operation is tried only
//! while such an operation is pending, and the time-outs of a long run do not multiply the configurations.

use crate::model::{RegisterOp, Symbol};
use crate::objects::linear::problem::Problem;

/// The classes of crashed operations, by the value that they set.
pub(crate) struct Demand {
    /// For each class: the value that it sets, its index and its operation. Sorted by value.
    setters: Vec<(Symbol, usize, RegisterOp)>,
}

impl Demand {
    /// The memory needed per class of crashed operations, in bytes.
    pub(crate) const BYTES: usize = size_of::<(Symbol, usize, RegisterOp)>() + size_of::<usize>();

    /// Builds the index. Returns `None` unless all crashed operations set a register.
    pub(crate) fn new(problem: &Problem<'_>) -> Option<Demand> {
        let setter = |(class, &kind): (usize, &u32)| {
            let op = problem.register_of(kind)?;
            Some((op.sets()?, class, op))
        };
        let mut setters = problem.classes.iter().enumerate().map(setter).collect::<Option<Vec<_>>>()?;
        setters.sort_unstable_by_key(|&(value, class, _)| (value, class));
        Some(Demand { setters })
    }

    /// The classes that lead to a value that a pending operation expects, directly or through crashed cas operations.
    /// `None` means that every class must be tried.
    pub(crate) fn classes(&self, open: impl Iterator<Item = Option<RegisterOp>>) -> Option<Vec<usize>> {
        let (mut values, mut classes) = (Vec::new(), Vec::new());
        for op in open {
            values.extend(op.filter(|op| !matches!(op, RegisterOp::Mismatch(_)))?.observes());
        }
        while let Some(value) = values.pop() {
            let first = self.setters.partition_point(|setter| setter.0 < value);
            for &(_, class, op) in self.setters[first..].iter().take_while(|setter| setter.0 == value) {
                if let Err(at) = classes.binary_search(&class) {
                    classes.insert(at, class);
                    values.extend(op.observes());
                }
            }
        }
        Some(classes)
    }
}
