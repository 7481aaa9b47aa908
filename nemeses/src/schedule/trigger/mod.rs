//! The events that schedule steps wait for, and the shared state through which a node watcher reports them.

mod points;

use std::fmt;
use std::panic::AssertUnwindSafe;
use std::str::FromStr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use anyhow::{Error, Result, bail, ensure};
use squall_history::Unknown;
use squall_history::parallel::Locked;
use squall_targets::agent::points::Pattern;
use tokio::sync::watch;

pub(super) use self::points::Armed;
use crate::nodes::EVENT;

/// Longer log lines are cut when they are quoted.
const QUOTED_MAX: usize = 160;

/// An event of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Trigger {
    /// A new line in the node's log contains this text.
    Log(String),
    /// The node has taken over as leader from another node.
    Leader,
    /// The node has started to answer clients again.
    Recovered,
    /// The node makes a matching system call, which is held.
    Point(Pattern),
}

impl FromStr for Trigger {
    type Err = Error;

    fn from_str(text: &str) -> Result<Trigger> {
        if let Some(line) = text.strip_prefix("log:") {
            ensure!(!line.trim().is_empty(), "log: must be followed by a part of the line to wait for");
            ensure!(!line.contains('\n'), "log: waits for one line, and this text has several");
            return Ok(Trigger::Log(line.to_owned()));
        }
        if let Some(pattern) = text.strip_prefix("point:") {
            return pattern.parse().map(Trigger::Point);
        }
        match text {
            "leader" => Ok(Trigger::Leader),
            "recovered" => Ok(Trigger::Recovered),
            _ => {
                let known =
                    ["leader", "recovered", "point: and a crash point", "or log: and a part of a log line"];
                bail!(Unknown::new("event", text, known))
            }
        }
    }
}

impl Trigger {
    /// Describes this event on the given node.
    fn told(&self, node: &str) -> String {
        match self {
            Trigger::Log(text) => format!("{node} logged: {text}"),
            Trigger::Leader => format!("{node} became leader"),
            Trigger::Recovered => format!("{node} answered again"),
            Trigger::Point(pattern) => format!("{node} reached {pattern}"),
        }
    }
}

impl fmt::Display for Trigger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Trigger::Log(text) => write!(f, "log:{text}"),
            Trigger::Leader => f.write_str("leader"),
            Trigger::Recovered => f.write_str("recovered"),
            Trigger::Point(pattern) => write!(f, "point:{pattern}"),
        }
    }
}

/// An event that has occurred.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Seen {
    /// Nanoseconds since the start of the run.
    pub(super) time_ns: u64,
    pub(super) node: String,
    /// A readable description: `n2 became leader`.
    pub(super) what: String,
    /// For a crash point, the armed point at which the node holds its system call.
    pub(super) held: Option<Armed>,
}

impl Seen {
    /// A made-up event on an unspecified node, for a forecast.
    pub(super) fn foreseen(trigger: &Trigger, time_ns: u64) -> Seen {
        Seen { time_ns, node: EVENT.to_owned(), what: trigger.told("a node"), held: None }
    }
}

/// The events that the steps of a schedule wait for. Clones share their state: a watcher reports events through one
/// clone, and the schedule's generator checks another each time it is polled.
#[derive(Clone, Debug, Default)]
pub struct Triggers(Arc<TriggerState>);

#[derive(Debug, Default)]
struct TriggerState {
    /// The trigger of each waiting step.
    triggers: Vec<Trigger>,
    /// The faults of each of these steps.
    faults: Vec<String>,
    /// For each of these steps, the nodes whose events do not count.
    ignored: Vec<Vec<String>>,
    /// The number of events reported, so that new events can be detected without taking the lock.
    events: AtomicU64,
    /// How many times a crash point was armed.
    arms: AtomicU64,
    steps: Mutex<Vec<Waiting>>,
    /// The crash points of manual faults, which belong to no step.
    manual: Mutex<Vec<(Waiting, Trigger)>>,
    changes: AssertUnwindSafe<watch::Sender<()>>,
}

/// The state of a waiting step.
#[derive(Clone, Debug, Default)]
struct Waiting {
    /// Whether its phase is under way or next, and an event could still trigger the step.
    is_current: bool,
    /// Whether its phase has begun.
    begun: bool,
    /// Whether an event has triggered the step.
    met: bool,
    /// Whether the time has come from which it waits.
    has_waited: bool,
    last: Option<Arc<Seen>>,
    armed: Option<Armed>,
}

impl Triggers {
    /// Takes each waiting step's trigger, the text of its faults, and the nodes whose events do not count.
    pub(super) fn new(steps: Vec<(Trigger, String)>, ignored: Vec<Vec<String>>) -> Triggers {
        let waiting = Mutex::new(vec![Waiting::default(); steps.len()]);
        let (triggers, faults) = steps.into_iter().unzip();
        Triggers(Arc::new(TriggerState {
            triggers,
            faults,
            ignored,
            steps: waiting,
            ..TriggerState::default()
        }))
    }

    /// Whether no step waits for an event.
    pub fn is_empty(&self) -> bool {
        self.0.triggers.is_empty()
    }

    /// Whether a step waits for a line of a log.
    pub fn needs_logs(&self) -> bool {
        self.0.triggers.iter().any(|trigger| matches!(trigger, Trigger::Log(_)))
    }

    /// Whether a step waits for a new leader.
    pub fn needs_leaders(&self) -> bool {
        self.0.triggers.contains(&Trigger::Leader)
    }

    /// Whether a step waits for a node that answers again.
    pub fn needs_recoveries(&self) -> bool {
        self.0.triggers.contains(&Trigger::Recovered)
    }

    /// Whether this phase or the next has use for such an event. [`changes`](Self::changes) signals when it begins to.
    pub fn awaits(&self, which: impl Fn(&Trigger) -> bool) -> bool {
        self.0.steps.locked().iter().zip(&self.0.triggers).any(|(step, it)| step.is_current && which(it))
    }

    /// Makes these steps the only current ones.
    pub(super) fn turn_to(&self, current: impl Iterator<Item = usize>) {
        let mut steps = self.0.steps.locked();
        steps.iter_mut().for_each(|step| step.is_current = false);
        current.for_each(|at| steps[at].is_current = true);
        self.0.changes.send_replace(());
    }

    /// Notes that a step will not wait again.
    pub(super) fn finish(&self, at: usize) {
        self.0.steps.locked()[at].is_current = false;
    }

    /// Reports a new line of a node's log, at a time in nanoseconds since the start of the run.
    pub fn logged(&self, time_ns: u64, node: &str, line: &str) {
        let matches = |trigger: &Trigger| matches!(trigger, Trigger::Log(text) if line.contains(text));
        if self.0.triggers.iter().any(matches) {
            let line: String =
                line.trim().chars().map(|c| if c.is_control() { ' ' } else { c }).take(QUOTED_MAX).collect();
            self.report(
                matches,
                Seen { time_ns, node: node.to_owned(), what: Trigger::Log(line).told(node), held: None },
            );
        }
    }

    /// Reports that this node has taken over as leader from another node.
    pub fn leads(&self, time_ns: u64, node: &str) {
        let what = Trigger::Leader.told(node);
        self.report(|it| *it == Trigger::Leader, Seen { time_ns, node: node.to_owned(), what, held: None });
    }

    /// Reports that this node has started to answer clients again.
    pub fn recovered(&self, time_ns: u64, node: &str) {
        let what = Trigger::Recovered.told(node);
        self.report(
            |it| *it == Trigger::Recovered,
            Seen { time_ns, node: node.to_owned(), what, held: None },
        );
    }

    /// One sentence for each step whose event never occurred.
    pub fn unmet(&self) -> Vec<String> {
        let steps = self.0.steps.locked();
        let unmet = steps.iter().enumerate().filter(|(_, step)| step.begun && !step.met);
        let told = |(at, _)| {
            let trigger = &self.0.triggers[at];
            let faults = &self.0.faults[at];
            format!("The event `{trigger}` never occurred: {faults} was not injected.")
        };
        unmet.map(told).collect()
    }

    /// Whether the step with this trigger began to wait, and no event has triggered it.
    pub(super) fn has_waited_in_vain(&self, when: usize) -> bool {
        let step = &self.0.steps.locked()[when];
        step.has_waited && !step.met
    }

    /// Whether the events of a node count for the step with this index. Manual faults come after the steps.
    fn heeds(&self, at: usize, node: &str) -> bool {
        self.0.ignored.get(at).is_none_or(|ignored| ignored.iter().all(|name| name != node))
    }

    fn report(&self, which: impl Fn(&Trigger) -> bool, seen: Seen) {
        let seen = Arc::new(seen);
        for (at, step) in self.0.steps.locked().iter_mut().enumerate() {
            if which(&self.0.triggers[at]) && self.heeds(at, &seen.node) {
                step.last = Some(seen.clone());
            }
        }
        self.count_event();
    }

    fn count_event(&self) {
        self.0.events.fetch_add(1, Ordering::Release);
        self.0.changes.send_replace(());
    }

    /// Signals each event, and each change of the armed points. While this is held, the schedule's generator does not
    /// ask to be polled for events: poll it after each signal.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.0.changes.subscribe()
    }

    pub(super) fn is_followed(&self) -> bool {
        self.0.changes.receiver_count() > 0
    }

    /// How many events were reported so far.
    pub(super) fn events(&self) -> u64 {
        self.0.events.load(Ordering::Acquire)
    }

    /// The trigger of the step with this index.
    pub(super) fn trigger(&self, at: usize) -> &Trigger {
        &self.0.triggers[at]
    }

    /// Notes that the phase of a step has begun.
    pub(super) fn begin(&self, at: usize) {
        self.0.steps.locked()[at].begun = true;
    }

    /// The most recent event that matched a step's trigger.
    pub(super) fn last(&self, at: usize) -> Option<Arc<Seen>> {
        self.0.steps.locked()[at].last.clone()
    }

    /// Notes that an event has triggered a step.
    pub(super) fn meet(&self, at: usize) {
        self.0.steps.locked()[at].met = true;
    }
}

#[cfg(test)]
mod tests;
