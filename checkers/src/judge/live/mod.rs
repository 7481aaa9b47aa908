//! Judges a history while it is recorded, in bounded memory where its checkers allow that.

mod window;

use self::window::Window;
use super::Judge;
use crate::history::{Evaluation, OpRef};
use crate::{Budget, History, Op};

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
    has_broken_rule: bool,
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
    /// The checks took too long or an operation needs dropped events, so some events are left to the check after the
    /// run.
    FellBehind,
}

impl<'a> LiveJudge<'a> {
    /// Creates a live checker, which drops old events as the [`Division`](crate::Division) of its checkers allows.
    pub fn new(judge: &'a Judge) -> LiveJudge<'a> {
        LiveJudge {
            judge,
            window: Some(Window::default()),
            window_bytes: WINDOW_BYTES,
            kept_bytes: 0,
            has_new_events: false,
            has_broken_rule: false,
            overruns: 0,
        }
    }

    /// Sets the size of the retained events, in bytes, at which old events are dropped.
    pub fn window_bytes(self, window_bytes: usize) -> LiveJudge<'a> {
        LiveJudge { window_bytes, ..self }
    }

    /// Appends the next event of the run.
    pub fn push(&mut self, op: Op) {
        self.push_event(History::from_iter([op]).get(0));
    }

    /// Like [`push`](LiveJudge::push), for an event of a history.
    pub fn push_event(&mut self, event: OpRef<'_>) {
        self.has_broken_rule |= Evaluation::of(event).is_some_and(|evaluation| evaluation.breaks_rule());
        if let Some(window) = &mut self.window {
            window.push(event);
            self.has_new_events = true;
        }
    }

    /// The memory used by the retained events, in bytes.
    pub fn memory_bytes(&self) -> usize {
        self.window.as_ref().map_or(0, |window| window.history.memory_bytes())
    }

    /// Whether the retained events have reached the size at which the next check drops old ones.
    pub fn is_full(&self) -> bool {
        self.memory_bytes() >= self.window_bytes.max(2 * self.kept_bytes)
    }

    /// Checks the retained events, and then drops the old ones.
    pub fn check(&mut self, budget: &Budget) -> LiveVerdict {
        if self.has_broken_rule {
            return LiveVerdict::Violation;
        }
        let is_full = self.is_full();
        let Some(window) = self.window.as_mut().filter(|_| self.has_new_events) else {
            return LiveVerdict::NothingFound;
        };
        self.has_new_events = false;
        if window.has_misfit {
            self.window = None;
            return LiveVerdict::FellBehind;
        }
        if window.has_lost_element || self.judge.finds_violation(&window.history, budget) {
            return LiveVerdict::Violation;
        }
        self.overruns = if budget.ask().is_err() { self.overruns + 1 } else { 0 };
        if self.overruns == OVERRUNS_MAX {
            match window.divides_for(self.judge) {
                true => window.keep_last(0),
                false => self.window = None,
            }
            (self.overruns, self.kept_bytes) = (0, 0);
            return LiveVerdict::FellBehind;
        }
        if is_full && self.overruns == 0 {
            if window.divides_for(self.judge) {
                window.keep_last(window.history.len().div_ceil(4));
            }
            self.kept_bytes = self.memory_bytes();
        }
        LiveVerdict::NothingFound
    }
}
