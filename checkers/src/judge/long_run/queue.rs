//! Finds the operations of a long history of a queue that can affect its verdict.

use std::collections::HashSet;

use crate::Type;
use crate::history::{OpRef, Raw, Refusal};
use crate::intern::FastBuild;
use crate::judge::ranges::Ranges;

/// The fate of each element of a queue.
#[derive(Debug, Default)]
pub(super) struct QueueSurvey {
    /// The elements whose enqueue has begun.
    begun: Ranges,
    failed: Ranges,
    dequeued: Ranges,
    /// The elements that were dequeued before their enqueue began, or although it failed.
    suspects: HashSet<i64, FastBuild>,
    /// The latest invocation of a dequeue that found the queue empty.
    emptied: Option<usize>,
    /// The latest invocation of a dequeue that failed for another reason.
    unanswered: Option<usize>,
}

impl QueueSurvey {
    /// Returns `None` for an event that this pass does not support.
    pub(super) fn note(&mut self, event: OpRef<'_>, invocation: usize, argument: Option<i64>) -> Option<()> {
        match (event.f(), event.kind(), event.raw()) {
            ("enqueue", Type::Invoke, _) => {
                let element = argument.filter(|&element| !self.begun.contains(element))?;
                self.begun.insert(element);
            }
            ("enqueue", Type::Fail, _) => {
                self.failed.insert(argument?);
                self.suspects.extend(argument.filter(|&element| self.dequeued.contains(element)));
            }
            ("dequeue", Type::Ok, Raw::Int(element)) => {
                self.dequeued.insert(element);
                if !self.begun.contains(element) || self.failed.contains(element) {
                    self.suspects.insert(element);
                }
            }
            ("dequeue", kind, value)
                if kind == Type::Ok && value == Raw::Null || event.refusal() == Some(Refusal::Empty) =>
            {
                self.emptied = self.emptied.max(Some(invocation));
            }
            ("dequeue", Type::Fail, _) => self.unanswered = self.unanswered.max(Some(invocation)),
            ("enqueue" | "dequeue", ..) => {}
            _ => return None,
        }
        Some(())
    }

    /// Whether a completed operation can affect the verdict. `index` is that of its invocation in the run.
    pub(super) fn matters(&self, index: usize, invocation: OpRef<'_>, completion: OpRef<'_>) -> bool {
        match (invocation.f(), invocation.raw(), completion.kind(), completion.raw()) {
            ("enqueue", Raw::Int(element), kind, _) => {
                self.suspects.contains(&element) || kind == Type::Ok && !self.dequeued.contains(element)
            }
            (_, _, Type::Ok, Raw::Int(element)) => self.suspects.contains(&element),
            (_, _, Type::Ok, Raw::Null) | (_, _, Type::Fail, _) => {
                [self.emptied, self.unanswered].contains(&Some(index))
            }
            _ => true,
        }
    }
}
