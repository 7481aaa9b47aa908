//! Runs in which one service of an application after another is killed, paused or cut off. In a stack, names and the
//! links of clients fail too.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use rand::Rng as _;
use squall_nemeses::{Effects, FaultSpec, Load, Place};
use squall_targets::agent::points::Recording;

use super::{Strategy, Turn, calls};
use crate::hunt::space::Space;
use crate::hunt::space::outline::{Faults, Outline};
use crate::hunt::space::script::{Script, Step};

/// The effects of the faults that take a service away.
const OUTAGES: [Effects; 3] = [Effects::KILL, Effects::PAUSES, Effects::CUTS_NETWORK];

/// The number of outages in a run.
const OUTAGES_IN_RUN: usize = 3;

/// In seconds: the time of the first outage, from one to the next, of each, and after the last.
const FIRST_S: f64 = 1.0;
const EVERY_S: f64 = 3.0;
const LASTS_S: Range<f64> = 0.2..2.5;
const TAIL_S: f64 = 2.0;

/// The first run comes after this many of the sweep, however many of those are urgent.
const AFTER_SWEEPS: usize = 2;

pub(super) struct Outages;

impl Strategy for Outages {
    fn name(&self) -> &'static str {
        "outages of services"
    }

    fn share(&self, _: &Space<'_>) -> Option<f64> {
        None
    }

    fn share_in_application(&self, _: &Space<'_>) -> Option<f64> {
        Some(2.0)
    }

    fn is_urgent(&self, turn: &Turn<'_>) -> bool {
        turn.runs_of(self.name()) == 0 && turn.runs_of(calls::NAME) >= AFTER_SWEEPS
    }

    fn draw(&mut self, turn: &mut Turn<'_>) -> Option<Outline> {
        let nodes = turn.space.usual_size();
        let all = faults(turn.space, nodes);
        let first = turn.space.services.lead_in().max(FIRST_S);
        let mut chosen =
            if turn.runs_of(self.name()) == 0 { kills_of_callees(turn.space) } else { Vec::new() };
        if chosen.is_empty() {
            for _ in 0..OUTAGES_IN_RUN {
                chosen.push(turn.dealer.deal_evenly(self.name(), &all, turn.rng)?.clone());
            }
        }
        let mut steps = Vec::new();
        for (nth, fault) in chosen.into_iter().enumerate() {
            steps.push(Step::new(first + nth as f64 * EVERY_S, turn.rng.random_range(LASTS_S), fault));
        }
        let time_limit = Duration::from_secs_f64(steps.last()?.end() + TAIL_S);
        // The calls show the loops that an outage has ended.
        let script =
            Script { name: "outages".to_owned(), steps, points: Some(Recording::Calls), ..Script::default() };
        let faults = Faults::Written(script.schedule());
        Some(Outline { faults, time_limit, load: Some(Load::Busy), ..turn.outline(nodes) })
    }
}

/// The faults of the first run. They end every connection at once, also those that only listen. Services that
/// make calls are spared, since a kill would restart their dead loops.
fn kills_of_callees(space: &Space<'_>) -> Vec<FaultSpec> {
    let callees = BTreeSet::from_iter(space.services.own().map(|(_, call)| call.link()[1]));
    let callers = BTreeSet::from_iter(space.services.own().map(|(_, call)| call.link()[0]));
    let mortal = callees.difference(&callers).filter(|callee| space.may_kill(callee));
    mortal.map(|callee| FaultSpec::plain("kill", Place::named(callee))).collect()
}

/// The outages that are allowed.
fn faults(space: &Space<'_>, nodes: usize) -> Vec<FaultSpec> {
    let mut faults = Vec::new();
    for entry in &space.squall.nemeses {
        if OUTAGES.contains(&entry.effects()) {
            faults.extend((0..nodes).map(|node| FaultSpec::plain(entry.name, Place::numbered(node))));
        }
        if space.target.facts().is_stack
            && let Some(nemesis) = entry.nemesis()
        {
            let settings = nemesis.variants().stack_settings;
            faults.extend(settings.iter().map(|&setting| FaultSpec::new(entry.name, setting)));
        }
    }
    faults.retain(|fault| space.allows(nodes, fault));
    faults
}
