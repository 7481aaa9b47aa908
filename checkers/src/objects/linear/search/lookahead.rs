//! Lookahead: a later observation prunes the states on the way to it.
//!
//! If an object's state only grows, like a string to which pieces are appended, each read reveals the order of all
//! earlier operations. Consider the position before a return, and let `goal` be an observation that is called later.
//! The only operations that can take effect before the goal are those that are pending and not yet taken, those called
//! before the goal returns, and crashed ones. Suppose that no *reset* among them leaves a state that can grow into the
//! value that the goal saw. Then no reset takes effect before the goal, so the state that an operation leaves now must
//! grow into that value. If it cannot, the operation is not taken.

use crate::model::Growth;
use crate::objects::linear::problem::{Problem, Step};

const NONE: u32 = u32::MAX;

/// The number of observations tried as the goal of each position.
const TRIED: usize = 3;

/// The number of resets examined per observation. If there are more, one of them is assumed to lead to the observation.
const RESETS_MAX: usize = 64;

/// The goal for each position in the schedule.
pub(crate) struct Lookahead {
    resets: Vec<bool>,
    /// For each step, the kind of the later observation that serves as its goal. Empty if the state does not grow.
    goals: Vec<u32>,
}

/// A later operation that the scan has passed.
struct Later {
    kind: u32,
    /// Position of its call, and of its return.
    call: usize,
    end: usize,
}

impl Lookahead {
    pub(crate) fn new(problem: &Problem<'_>) -> Lookahead {
        if !Lookahead::applies(problem) {
            return Lookahead { resets: Vec::new(), goals: Vec::new() };
        }
        let resets = problem.growth().iter().map(|&growth| growth == Growth::Resets).collect();
        Lookahead { resets, goals: goals(problem) }
    }

    /// Whether lookahead can be used. If so, a search may fail earlier than at the first return that is really illegal.
    pub(crate) fn applies(problem: &Problem<'_>) -> bool {
        problem.growth().contains(&Growth::Extends) && !problem.growth().contains(&Growth::Other)
    }

    /// The bytes needed to build the lookahead.
    pub(crate) fn bytes(problem: &Problem<'_>) -> usize {
        problem.steps.len() * (size_of::<u32>() + size_of::<usize>() + 2 * size_of::<Later>())
    }

    /// The kind of the goal for configurations at `position`.
    #[inline]
    pub(crate) fn goal(&self, position: usize) -> Option<u32> {
        self.goals.get(position).copied().filter(|&goal| goal != NONE)
    }

    pub(crate) fn resets(&self, kind: u32) -> bool {
        self.resets[kind as usize]
    }
}

fn goals(problem: &Problem<'_>) -> Vec<u32> {
    let growth = problem.growth();
    let object = problem.states();
    let leads = |reset: u32, goal: u32| object.leads_to(0, reset, goal);
    // If there are too many resets to examine, assume that one leads to the goal.
    let none_leads = |resets: &mut dyn Iterator<Item = u32>, goal: u32| {
        resets.zip(0..).all(|(reset, looked)| looked < RESETS_MAX && !leads(reset, goal))
    };
    let (ends, crashed) = ends(problem, growth);
    let mut goals = vec![NONE; problem.steps.len()];
    // The resets and observations called after the current position, nearest last.
    let mut resets: Vec<Later> = Vec::new();
    let mut observers: Vec<Later> = Vec::new();
    for position in (0..problem.steps.len()).rev() {
        let possible = |goal: &&Later| {
            let called = resets.iter().rev().take_while(|reset| reset.call < goal.end);
            none_leads(&mut called.map(|reset| reset.kind), goal.kind)
        };
        goals[position] = observers.iter().rev().take(TRIED).find(possible).map_or(NONE, |goal| goal.kind);
        let Step::Call(at) = problem.steps[position] else { continue };
        let entry = problem.entries[at as usize];
        let later = Later { kind: entry.kind, call: position, end: ends[at as usize] };
        match growth[entry.kind as usize] {
            Growth::Resets => resets.push(later),
            Growth::Observes if !entry.optional && later.end != usize::MAX => {
                let before = crashed.iter().take_while(|&&(call, _)| call < later.end);
                if none_leads(&mut before.map(|&(_, reset)| reset), later.kind) {
                    observers.push(later);
                }
            }
            _ => {}
        }
    }
    goals
}

/// The position of each entry's return, and the position and kind of each crashed reset.
fn ends(problem: &Problem<'_>, growth: &[Growth]) -> (Vec<usize>, Vec<(usize, u32)>) {
    let mut ends = vec![0; problem.entries.len()];
    let mut crashed = Vec::new();
    for (position, step) in problem.steps.iter().enumerate() {
        match *step {
            // If the schedule is cut off before its return, the operation need not take effect.
            Step::Call(at) => ends[at as usize] = usize::MAX,
            Step::Return(at) => ends[at as usize] = position,
            Step::Crash(at) => {
                let kind = problem.entries[at as usize].kind;
                if growth[kind as usize] == Growth::Resets {
                    crashed.push((position, kind));
                }
            }
        }
    }
    (ends, crashed)
}
