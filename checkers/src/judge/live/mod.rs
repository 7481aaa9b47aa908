//! Judges a history while it is recorded, in bounded memory where the workload allows that.

pub(super) mod ranges;
pub(super) mod window;

use self::window::{Scope, Window};
use super::Judge;
use crate::history::OpRef;
use crate::registry::Facts;
use crate::{Budget, History, Op, Process, Type, Value};

/// The default size at which the window of retained events is trimmed: about 30,000 register events.
const WINDOW_BYTES: usize = 1 << 20;

/// After this many consecutive checks that exceed their budget, the events so far are dropped unchecked.
const OVERRUNS_MAX: u32 = 3;

/// Looks for a violation in the recent events of a run.
///
/// A violation among some of the keys of a history is a violation of the whole history. So a key that has been judged
/// and is no longer used can be dropped, and a check in the eighth hour costs as much as one in the first minute. The
/// converse does not hold: only the check after the run sees an anomaly that involves a dropped key.
#[derive(Debug)]
#[non_exhaustive]
pub struct LiveJudge<'a> {
    judge: &'a Judge,
    /// The retained events. `None` once live checking has been abandoned for the rest of the run.
    window: Option<Window>,
    window_bytes: usize,
    /// The size of the window after it was last cut down.
    kept_bytes: usize,
    has_new_events: bool,
    overruns: u32,
}

/// The result of [`LiveJudge::check`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LiveVerdict {
    /// No violation was found.
    NothingFound,
    /// A violation was found, so the complete history will be invalid too.
    Violation,
    /// The checks took too long, and some events are left to the check after the run.
    FellBehind,
}

impl<'a> LiveJudge<'a> {
    /// Creates a live checker for a run of the workload with this name.
    pub fn new(judge: &'a Judge, workload: &str) -> LiveJudge<'a> {
        LiveJudge::with_scope(judge, Scope::of_workload(workload))
    }

    /// Creates a live checker for a history that begins with `first`. The caller must still push the events of `first`.
    #[doc(hidden)]
    pub fn of_history(judge: &'a Judge, first: &History) -> LiveJudge<'a> {
        let facts = Facts::of(first);
        let scope = match first.origin() {
            Some(origin) => Scope::of_workload(&origin.workload),
            None if facts.lists || facts.registers => Scope::StepsOnKeys,
            None if facts.keyed => Scope::Keys,
            None => Scope::Nothing,
        };
        LiveJudge::with_scope(judge, scope)
    }

    fn with_scope(judge: &'a Judge, scope: Scope) -> LiveJudge<'a> {
        LiveJudge {
            judge,
            window: Some(Window::new(scope)),
            window_bytes: WINDOW_BYTES,
            kept_bytes: 0,
            has_new_events: false,
            overruns: 0,
        }
    }

    /// Sets the size of the retained events, in bytes, at which old events are dropped.
    pub fn window_bytes(self, window_bytes: usize) -> LiveJudge<'a> {
        LiveJudge { window_bytes, ..self }
    }

    /// Appends the next event of the run.
    pub fn push(&mut self, op: Op) {
        if let Some(window) = &mut self.window {
            window.push(op);
            self.has_new_events = true;
        }
    }

    /// Like [`push`](LiveJudge::push), for an event of a history.
    #[doc(hidden)]
    pub fn push_event(&mut self, event: OpRef<'_>) {
        if let Some(window) = &mut self.window {
            window.push_event(event);
            self.has_new_events = true;
        }
    }

    /// The memory used by the retained events, in bytes.
    pub fn memory_bytes(&self) -> usize {
        self.window.as_ref().map_or(0, |window| window.history.memory_bytes())
    }

    /// Whether the retained events have reached the size at which the next check drops old ones.
    pub fn is_full(&self) -> bool {
        self.window.as_ref().is_some_and(Window::can_shrink)
            && self.memory_bytes() >= self.window_bytes.max(2 * self.kept_bytes)
    }

    /// Checks the retained events, and then drops the old ones.
    pub fn check(&mut self, budget: &Budget) -> LiveVerdict {
        let is_full = self.is_full();
        let Some(window) = self.window.as_mut().filter(|_| self.has_new_events) else {
            return LiveVerdict::NothingFound;
        };
        self.has_new_events = false;
        if (window.has_lost_element && forbids_stale_sets(self.judge))
            || self.judge.finds_violation(&window.history, budget)
        {
            return LiveVerdict::Violation;
        }
        self.overruns = if budget.ask().is_err() { self.overruns + 1 } else { 0 };
        if self.overruns == OVERRUNS_MAX {
            window.drop_everything();
            self.window.take_if(|window| !window.can_shrink());
            (self.overruns, self.kept_bytes) = (0, 0);
            return LiveVerdict::FellBehind;
        }
        if is_full && self.overruns == 0 {
            window.drop_old_events();
            self.kept_bytes = self.memory_bytes();
        }
        LiveVerdict::NothingFound
    }
}

/// Whether the judge requires a set read to contain every element added before it. Weaker models allow stale reads.
fn forbids_stale_sets(judge: &Judge) -> bool {
    let add = Op::new("add").process(Process::Client(0)).value(Value::from(1));
    let read = Op::new("read").process(Process::Client(1));
    let empty = read.clone().kind(Type::Ok).value(Value::Array(Vec::new()));
    let stale: History = [add.clone(), add.kind(Type::Ok), read, empty].into_iter().collect();
    judge.finds_violation(&stale, &Budget::default())
}
