//! The crash points that steps have armed, and the system calls that agents hold at them.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use squall_history::parallel::Locked;
use squall_targets::agent::points::{Arm, Pattern, Recording};

use super::{Seen, Trigger, Triggers, Waiting};

/// The state of a step whose crash point is armed, so that agents hold the next matching system call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::schedule) struct Armed {
    pub(in crate::schedule) id: u64,
    /// Nanoseconds since the start of the run.
    pub(in crate::schedule) since_ns: u64,
}

impl Triggers {
    /// The points that should be armed on a node now. Once a node holds a call, only that node keeps the point.
    pub fn arms(&self, node: &str) -> Vec<Arm> {
        let (steps, manual) = (self.0.steps.locked(), self.0.manual.locked());
        let here =
            steps.iter().zip(&self.0.triggers).chain(manual.iter().map(|(waiting, point)| (waiting, point)));
        let here = here.enumerate().filter(|(at, _)| self.heeds(*at, node)).map(|(_, step)| step);
        let here = here.filter(|(step, _)| step.last.as_ref().is_none_or(|seen| seen.node == node));
        here.filter_map(|(step, trigger)| match trigger {
            Trigger::Point(pattern) => Some(Arm { id: step.armed?.id, pattern: pattern.to_string() }),
            _ => None,
        })
        .collect()
    }

    /// Reports that a node holds a system call at the crash point `key`, armed as `arm`. Only the first report counts.
    pub fn reached(&self, time_ns: u64, node: &str, arm: u64, key: &str) {
        let (mut steps, mut manual) = (self.0.steps.locked(), self.0.manual.locked());
        let all = steps.iter_mut().chain(manual.iter_mut().map(|(waiting, _)| waiting));
        for step in all.filter(|step| step.last.is_none()) {
            if step.armed.is_some_and(|armed| armed.id == arm) {
                let what = format!("{node} reached {key}");
                step.last = Some(Arc::new(Seen { time_ns, node: node.to_owned(), what, held: step.armed }));
                self.count_event();
            }
        }
    }

    /// The crash points that agents must see for the steps that wait for one.
    pub(in crate::schedule) fn recording(&self) -> Option<Recording> {
        let patterns = (0..self.0.triggers.len()).filter_map(|at| self.pattern(at));
        let needed = |pattern: &Pattern| match pattern.remote() {
            Some(calls) if calls.is_positional() => Recording::Sends,
            Some(_) => Recording::Calls,
            None => Recording::All,
        };
        patterns.map(needed).max()
    }

    pub(in crate::schedule) fn is_point(&self, at: usize) -> bool {
        self.pattern(at).is_some()
    }

    pub(in crate::schedule) fn pattern(&self, at: usize) -> Option<&Pattern> {
        if let Trigger::Point(pattern) = self.trigger(at) { Some(pattern) } else { None }
    }

    /// Notes that a step waits. Arms its point, if it has one that is not armed yet.
    pub(in crate::schedule) fn arm(&self, at: usize, since_ns: u64) {
        let step = &mut self.0.steps.locked()[at];
        step.has_waited = true;
        if self.is_point(at) && step.armed.is_none() {
            (step.armed, step.last) = (Some(self.new_arm(since_ns)), None);
            self.0.changes.send_replace(());
        }
    }

    fn new_arm(&self, since_ns: u64) -> Armed {
        Armed { id: self.0.arms.fetch_add(1, Ordering::Relaxed) + 1, since_ns }
    }

    pub(in crate::schedule) fn arm_manually(&self, point: &Pattern, since_ns: u64) -> Armed {
        let armed = self.new_arm(since_ns);
        let waiting = Waiting { armed: Some(armed), ..Waiting::default() };
        self.0.manual.locked().push((waiting, Trigger::Point(point.clone())));
        self.0.changes.send_replace(());
        armed
    }

    /// The pattern of a manual fault's point and the call that is held there, if one is.
    pub(in crate::schedule) fn held_manually(&self, armed: Armed) -> Option<(String, Arc<Seen>)> {
        match self.0.manual.locked().iter().find(|(waiting, _)| waiting.armed == Some(armed))? {
            (waiting, Trigger::Point(pattern)) => Some((pattern.to_string(), waiting.last.clone()?)),
            _ => None,
        }
    }

    pub(in crate::schedule) fn disarm_manually(&self, armed: Armed) {
        self.0.manual.locked().retain(|(waiting, _)| waiting.armed != Some(armed));
        self.0.changes.send_replace(());
    }

    /// Disarms the points that this function selects.
    pub(in crate::schedule) fn disarm(&self, selects: impl Fn(Armed) -> bool) {
        for step in self.0.steps.locked().iter_mut().filter(|step| step.armed.is_some_and(&selects)) {
            (step.armed, step.last) = (None, None);
            self.0.changes.send_replace(());
        }
    }
}
