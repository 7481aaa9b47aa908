//! Packs faults into one run, as closely as its actions allow.

use std::collections::HashMap;

use squall_checkers::history::call_acts::Deed;

use squall_nemeses::{FaultSpec, Place};

use super::faults::{Act, Fault, Rank, Sweep};
use crate::hunt::space::script::Step;

/// In seconds: the time of the first fault, and the time after the last, in which the application retries.
const FIRST_S: f64 = 0.5;
const TAIL_S: f64 = 2.0;

/// The least time between two faults, and between two of one caller.
const APART_S: f64 = 0.05;
const OF_CALLER_S: f64 = 0.2;

/// The number of actions for each fault of a caller. Some must succeed, since others may depend on them.
const ACTIONS_APART: f64 = 2.0;

/// The longest time that is left for a call to come.
const PERIOD_MAX_S: f64 = 1.0;

/// The time that a killed service gets before the next fault.
const RESTART_S: f64 = 1.5;

/// A read is held for the time in which this many others like it are made.
const OVERTAKERS: f64 = 4.0;

/// A fault is repeated for each action that makes its call, up to this number.
const TIMES_MAX: usize = 3;

/// The most places of one call in an action that are told apart.
const PLACES_MAX: u64 = 8;

pub(super) struct Timetable<'a> {
    sweep: &'a Sweep<'a>,
    /// The operations per second.
    rate: f64,
    /// The factor for the least time between two faults of one caller.
    slack: f64,
    pub(super) steps: Vec<Step>,
    /// Whether a fault is meant for an action that has had another.
    pub(super) has_sequels: bool,
    /// The times from which any fault may come, one of each caller, and one of each kind that lasts. A kind is healed
    /// only when its last fault ends.
    free: f64,
    callers: HashMap<&'a str, f64>,
    kinds: HashMap<&'static str, f64>,
}

impl<'a> Timetable<'a> {
    pub(super) fn new(sweep: &'a Sweep<'a>, rate: f64, slack: f64) -> Timetable<'a> {
        let (steps, callers, kinds) = Default::default();
        Timetable { sweep, rate, slack, steps, has_sequels: false, free: FIRST_S, callers, kinds }
    }

    /// The length of the run in seconds.
    pub(super) fn length(&self) -> f64 {
        self.callers.values().copied().fold(self.free, f64::max) + TAIL_S
    }

    /// Adds a fault that has been `tried` this often, unless it would begin after `room`. With `follows`, it waits from
    /// the same time as the caller's last fault, and so comes during the recovery from that.
    pub(super) fn add(&mut self, fault: &Fault<'a>, tried: u64, follows: bool, room: f64) -> bool {
        let Fault { act, key, call, uses, .. } = *fault;
        let caller = call.link()[0].as_str();
        let period = (1.0 / (self.rate * uses.per_operation)).clamp(APART_S, PERIOD_MAX_S);
        let lasts = if fault.is_race() {
            (OVERTAKERS * period).min(PERIOD_MAX_S)
        } else {
            self.sweep.lasts(fault, tried)
        };
        let (kind, deed) =
            if let Act::AtCall(act) = act { (act.kind(), act.deed()) } else { ("kill", Deed::Kill) };
        let is_brief = matches!(deed, Deed::Reset | Deed::Error | Deed::Repeat);
        let mut busy = Vec::from_iter(self.callers.get(caller));
        if !is_brief {
            busy.extend(self.kinds.get(kind));
        }
        // The death of a database affects everybody, and others must be well to take over from a paused caller.
        let is_alone = act == Act::KillCallee || deed == Deed::Pause && fault.rank == Rank::Abrupt;
        if is_alone {
            busy.extend(self.callers.values());
        }
        let at = busy.into_iter().copied().fold(self.free.max(uses.lead_in()), f64::max);
        if at + TAIL_S > room && !self.steps.is_empty() {
            return false;
        }
        let slot = lasts
            + if deed == Deed::Kill {
                RESTART_S
            } else {
                (ACTIONS_APART / self.rate).clamp(OF_CALLER_S, PERIOD_MAX_S).max(OF_CALLER_S * self.slack)
            };
        let slot = slot.max(uses.period_of_loop().unwrap_or_default());
        let times = if fault.is_race() {
            TIMES_MAX
        } else if is_brief && tried > 0 {
            uses.actions.len().clamp(1, TIMES_MAX)
        } else {
            1
        };
        // An action may make the same call several times in a row, and a step would mostly meet the first.
        let is_first_choice =
            fault.rank == Rank::Brief && matches!(act, Act::AtCall(act) if act.is_at_reply());
        let places = if uses.actions.is_empty() {
            1
        } else {
            (uses.per_operation.round() as u64).clamp(1, PLACES_MAX)
        };
        let pattern = self.sweep.services.pattern(key);
        let mut end = at;
        for place in if is_first_choice { 0..places } else { tried % places..tried % places + 1 } {
            let counted = if place == 0 { pattern.clone() } else { format!("{pattern}#{}", place + 1) };
            let mut step = match act {
                Act::AtCall(act) => Step::new(end, lasts, FaultSpec::at_call(act, &counted)),
                Act::KillCallee => {
                    let when = format!("point:reply:{pattern}").parse().ok();
                    Step { when, ..Step::new(end, lasts, FaultSpec::plain("kill", Place::named(&call.to))) }
                }
            };
            step.repeats = (times > 1).then_some((slot, times as u32));
            end += slot * times as f64;
            if uses.per_operation == 0.0 && is_brief {
                // Any other fault of the run may bring its call about.
                step.at = FIRST_S;
                end = at + APART_S;
            } else if follows && let Some(last) = self.steps.last() {
                step.at = last.at + APART_S;
            }
            self.steps.push(step);
        }
        self.has_sequels |= follows || uses.per_operation == 0.0;
        self.callers.insert(caller, end);
        if !is_brief {
            self.kinds.insert(kind, end);
        }
        self.free = if is_alone { end } else { self.free + APART_S };
        true
    }
}
