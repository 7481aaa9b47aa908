//! The sweep: runs that give every call of the user's own services every fault that suits it.

#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use rand::Rng as _;
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;
use squall_checkers::FaultEvent;
use squall_checkers::history::RemoteCall;
use squall_nemeses::CallAct;
use squall_results::{Coverage, PointHit};

use super::{Observed, Strategy, Turn};
use crate::hunt::space::Space;
use crate::hunt::space::outline::Outline;
use crate::hunt::space::script::Step;
use crate::hunt::space::services::Services;

/// The least length of a run, in seconds.
const RUN_MIN_S: f64 = 10.0;

/// The time of a run's first fault, in seconds.
const FIRST_S: f64 = 0.5;

/// The time after the last fault, in which the application retries and its clients see the result.
const TAIL_S: f64 = 2.0;

/// A fault without a duration is repeated, since the harm may depend on the data of the call.
const TIMES: u32 = 3;
const EVERY_S: f64 = 0.25;

/// The time that a killed service gets before the next fault on a caller.
const RESTART_S: f64 = 1.5;

/// How long a caller waits or is paused if no time-out or lease is known. It doubles with each sweep.
const WAIT_S: f64 = 2.0;

/// No wait is longer. A lease that is longer is taken for the lifetime of a cache's entry.
const WAIT_MAX_S: f64 = 32.0;

#[derive(Default)]
pub(super) struct SingleCalls {
    /// The faults of the active runs, by their seeds.
    planned: HashMap<u64, Vec<PlannedFault>>,
}

impl Strategy for SingleCalls {
    fn name(&self) -> &'static str {
        "single calls"
    }

    fn share(&self, space: &Space<'_>) -> Option<f64> {
        (!space.acts.is_empty()).then_some(8.0)
    }

    fn share_in_application(&self, space: &Space<'_>) -> Option<f64> {
        (!space.acts.is_empty()).then_some(14.0)
    }

    fn draw(&mut self, turn: &mut Turn<'_>) -> Option<Outline> {
        let space = turn.space;
        // The slower the system starts, the more faults share a run.
        let length = space.room(Duration::from_secs_f64(RUN_MIN_S)).as_secs_f64();
        self.planned.retain(|seed, _| turn.active.contains_key(seed));
        let active: BTreeSet<String> = self.planned.values().flatten().map(PlannedFault::item).collect();
        let tried =
            |item: &str| space.coverage.get(Coverage::CALLS, item).tried + u64::from(active.contains(item));
        let sweep = Sweep { services: &space.services, acts: &space.acts };
        let faults = sweep.deal(length, turn.rng.random_bool(0.5), &tried, turn.rng);
        if faults.is_empty() {
            return None;
        }
        let (steps, length) = steps(&faults, &space.services);
        let outline = turn.outline(space.usual_size()).at_calls(steps, Duration::from_secs_f64(length));
        self.planned.insert(outline.seed, faults);
        Some(outline)
    }

    fn learn(&mut self, run: &Observed<'_>, space: &mut Space<'_>) {
        if let Some(planned) = self.planned.remove(&run.drawn.outline.seed) {
            let injected = PlannedFault::injected(&planned, run.journal);
            for fault in &injected {
                space.coverage.add(Coverage::CALLS, &fault.item(), true);
            }
            // A run that ends at a broken rule has not tried its later faults.
            for fault in planned.iter().filter(|fault| !run.is_invalid && !injected.contains(fault)) {
                space.coverage.add(Coverage::CALLS, &fault.item(), false);
            }
        }
        let sweep = Sweep { services: &space.services, acts: &space.acts };
        for (act, key, _) in sweep.all() {
            space.coverage.expect(Coverage::CALLS, &item(act, key));
        }
    }
}

/// A fault at a call, as a run of the sweep plans it.
#[derive(Clone, Debug, PartialEq)]
struct PlannedFault {
    act: CallAct,
    /// The key of the call.
    key: String,
    /// In seconds.
    lasts: f64,
    /// Whether it waits from the same time as the fault before it, so that it comes during the recovery.
    follows: bool,
}

impl PlannedFault {
    /// Its item in [`Coverage::CALLS`].
    fn item(&self) -> String {
        item(self.act, &self.key)
    }

    /// The time until the next fault of its lane.
    fn slot(&self) -> f64 {
        match (self.act.takes_time(), self.act.is_on_caller()) {
            (true, _) => self.lasts + EVERY_S,
            (false, true) => RESTART_S,
            (false, false) => 2.0 * EVERY_S,
        }
    }

    /// The distinct faults among `drawn` that a journal has, in its order.
    fn injected(drawn: &[PlannedFault], journal: &[FaultEvent]) -> Vec<PlannedFault> {
        let mut injected: Vec<PlannedFault> = Vec::new();
        for (event, hit) in journal.iter().filter_map(|event| Some((event, PointHit::of(event)?))) {
            let Some(act) = CallAct::of(event, journal) else { continue };
            // A key of one word also selects the calls with longer names.
            let is_meant = |fault: &&PlannedFault| fault.act == act && hit.file.starts_with(&fault.key);
            let fault = drawn.iter().filter(is_meant).max_by_key(|fault| fault.key.len());
            let fault = fault.map(|fault| PlannedFault { key: hit.file.clone(), ..fault.clone() });
            injected.extend(fault.filter(|fault| !injected.contains(fault)));
        }
        injected
    }
}

fn item(act: CallAct, key: &str) -> String {
    format!("{act}@{key}")
}

/// The steps of a run with these faults, and its length in seconds. Faults on connections follow each other, and so
/// do those on callers: each kind is healed only when its last fault ends.
fn steps(faults: &[PlannedFault], services: &Services) -> (Vec<Step>, f64) {
    let (mut lanes, mut steps) = ([FIRST_S; 2], Vec::<Step>::new());
    for fault in faults {
        let lane = &mut lanes[usize::from(fault.act.is_on_caller())];
        let at = steps.last().filter(|_| fault.follows).map_or(*lane, |before| before.at + EVERY_S / 10.0);
        let is_brief = !fault.act.takes_time() && !fault.act.is_on_caller();
        let repeats = is_brief.then_some((EVERY_S, TIMES));
        steps.push(Step {
            repeats,
            ..Step::new(at, fault.lasts, fault.act.at(&services.pattern(&fault.key)))
        });
        *lane = lane.max(at + fault.slot());
    }
    (steps, lanes[0].max(lanes[1]) + TAIL_S)
}

/// The calls of an application, and the ways in which they may be made to fail.
struct Sweep<'a> {
    services: &'a Services,
    acts: &'a [CallAct],
}

impl Sweep<'_> {
    /// Each call of the sweep with each act that suits it.
    fn all(&self) -> impl Iterator<Item = (CallAct, &String, &RemoteCall)> {
        self.services.own().flat_map(move |(key, call)| {
            self.acts.iter().flat_map(|act| act.for_call(call)).map(move |act| (act, key, call))
        })
    }

    /// Chooses faults for a run of about `length` seconds, the least `tried` first. When all have been tried, they come
    /// in pairs on one caller if `may_pair` is set.
    fn deal(
        &self,
        length: f64,
        may_pair: bool,
        tried: &dyn Fn(&str) -> u64,
        rng: &mut ChaCha8Rng,
    ) -> Vec<PlannedFault> {
        let card = |(act, key, call): (_, &String, _)| (tried(&item(act, key)), act, key.clone(), call);
        let mut left: Vec<_> = self.all().map(card).collect();
        let is_paired = may_pair && left.iter().all(|(tried, ..)| *tried > 0);
        let (mut faults, mut lanes) = (Vec::<PlannedFault>::new(), [FIRST_S; 2]);
        loop {
            let first = faults.last().filter(|last| is_paired && !last.follows);
            let caller = first.map(|first| &self.services.seen[&first.key].from);
            let fits = |&at: &usize| match (caller, &left[at]) {
                (Some(caller), (.., call)) => call.from == *caller,
                (None, (_, act, ..)) => lanes[usize::from(act.is_on_caller())] + TAIL_S < length,
            };
            let mut fitting: Vec<_> = (0..left.len()).filter(fits).collect();
            let least = fitting.iter().map(|&at| left[at].0).min();
            fitting.retain(|&at| Some(left[at].0) == least);
            let Ok(&at) = fitting.choose_weighted(rng, |&at| self.weight(left[at].1, left[at].3)) else {
                return faults;
            };
            let (tried, act, key, call) = left.swap_remove(at);
            let fault =
                PlannedFault { act, key, lasts: self.lasts(act, call, tried), follows: caller.is_some() };
            lanes[usize::from(act.is_on_caller())] += fault.slot();
            faults.push(fault);
        }
    }

    /// How early in a sweep a fault comes. An application is most often wrong about a change whose outcome it does not
    /// know, or that it makes under a lease.
    fn weight(&self, act: CallAct, call: &RemoteCall) -> f64 {
        let commits = |other: &RemoteCall| other.name.starts_with("COMMIT");
        let is_on_link = |other: &RemoteCall| (&other.from, &other.to) == (&call.from, &call.to);
        // A failure inside a transaction only rolls it back.
        let is_inside =
            !commits(call) && self.services.seen.values().any(|other| is_on_link(other) && commits(other));
        let of_call = if call.is_read_only {
            0.02
        } else if is_inside {
            0.1
        } else {
            1.0
        };
        let of_act = match (act.takes_time(), act.is_on_caller()) {
            (false, _) => 1.0,
            (true, true) if self.lease(&call.from).is_some() => 10.0,
            (true, _) => 0.2,
        };
        of_call * of_act
    }

    /// The longest lease that a service has taken, in seconds.
    fn lease(&self, service: &str) -> Option<f64> {
        let leases =
            self.services.seen.values().filter(|call| call.from == service).filter_map(|call| call.lease_ms);
        leases.map(|ms| ms as f64 / 1e3).filter(|&seconds| seconds < WAIT_MAX_S).reduce(f64::max)
    }

    /// How long a fault lasts in seconds: beyond the time-outs and leases that matter for it.
    fn lasts(&self, act: CallAct, call: &RemoteCall, tried: u64) -> f64 {
        let time_outs = |is_meant: &dyn Fn(&String, &String) -> bool| {
            let meant = self.services.time_outs.iter().filter(|((from, to), _)| is_meant(from, to));
            meant.map(|(_, seconds)| *seconds).reduce(f64::max)
        };
        let known = match (act.takes_time(), act.is_on_caller()) {
            (false, _) => return EVERY_S / 10.0,
            (true, false) => time_outs(&|from, to| (from, to) == (&call.from, &call.to)),
            (true, true) => time_outs(&|_, to| *to == call.from)
                .into_iter()
                .chain(self.lease(&call.from))
                .reduce(f64::max),
        };
        let guess = WAIT_S * 2_f64.powi(tried.min(8) as i32);
        let wait = match known {
            // The next holder of a lease needs time to notice and to act.
            Some(seconds) if act.is_on_caller() => guess.max(seconds + 1.5 * WAIT_S),
            Some(seconds) => seconds + 2.0 * EVERY_S,
            None => guess,
        };
        wait.min(WAIT_MAX_S)
    }
}
