//! The sweep: runs that give every call of the user's own services every fault that can make a difference there.

mod faults;
#[cfg(test)]
mod tests;
mod timetable;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use rand::Rng as _;
use rand::seq::SliceRandom as _;
use rand_chacha::ChaCha8Rng;
use squall_checkers::history::call_acts::Deed;
use squall_results::{CallFault, Coverage};

pub(super) use self::faults::WAIT_MAX_S;
use self::faults::{Act, Fault, Rank, Sweep, item_of};
use self::timetable::Timetable;
use super::{Observed, Strategy, Turn};
use crate::hunt::space::Space;
use crate::hunt::space::outline::Outline;
use crate::hunt::space::pace::{ACTIONS_MIN, MODEST_RATE};

pub(super) const NAME: &str = "single calls";

/// A run has time for this many actions, within these bounds in seconds.
const ACTIONS: f64 = 60.0;
const ROOM_S: [f64; 2] = [14.0, 25.0];

/// The number of runs of the sweep that come before those of other strategies. More do until the first faults are done.
const URGENT_RUNS: usize = 3;

/// How often a brief fault keeps its place because another failure in its run may have hidden its own.
const HIDDEN_MAX: u64 = 2;

const SLOWDOWNS_MAX: i32 = 3;

/// The number of [ranks](Rank) by which a run puts a fault back: if it was harmless in each action that makes its call,
/// if that is still open, and if it was in the trace of an action that failed.
const PASSED: u64 = 4;
const OPEN: u64 = 2;
const GUILTY: u64 = 8;

#[derive(Default)]
pub(super) struct SingleCalls {
    /// The items of the active runs, by their seeds.
    planned: HashMap<u64, BTreeSet<String>>,
    outcomes: BTreeMap<String, Outcomes>,
    /// The called services that may be killed.
    mortal: Vec<String>,
    /// The operations per second that runs have reached, as far as the sweep uses them.
    rate: f64,
    /// How often the time between faults was doubled, because many had not met their calls.
    slowdowns: i32,
    drawn: usize,
}

/// The results of one fault.
#[derive(Default)]
struct Outcomes {
    /// The number of ranks by which it was put back.
    delay: u64,
    /// The actions in which it was harmless.
    actions: BTreeSet<String>,
}

impl SingleCalls {
    fn sweep<'a>(&'a self, space: &'a Space<'_>) -> Sweep<'a> {
        Sweep { services: &space.services, acts: &space.acts, mortal: &self.mortal }
    }

    /// The operations per second that a run can expect.
    fn rate(&self, space: &Space<'_>) -> f64 {
        self.rate.min(space.pace.rate_max(Duration::from_secs_f64(ROOM_S[0]), false).unwrap_or(MODEST_RATE))
    }

    /// The time that a run has for its faults. The slower the system starts or works, the more it is.
    fn room(&self, space: &Space<'_>) -> Duration {
        space.room(Duration::from_secs_f64((ACTIONS / self.rate(space)).clamp(ROOM_S[0], ROOM_S[1])))
    }

    /// The place of a fault in the order of the sweep. Those that the previous hunt has injected yield to the others.
    fn turn_of(&self, fault: &Fault<'_>, turn: &Turn<'_>) -> u64 {
        let (item, space) = (fault.item(), turn.space);
        let is_active =
            self.planned.iter().any(|(seed, items)| turn.active.contains_key(seed) && items.contains(&item));
        let resumed = || PASSED * space.coverage.get(Coverage::CALLS, &item).tried;
        fault.rank as u64
            + self.outcomes.get(&item).map_or_else(resumed, |outcomes| outcomes.delay)
            + PASSED * u64::from(is_active)
            + space.earlier.get(Coverage::CALLS, &item).reached.min(1) * OPEN
    }

    /// Notes the results of the faults that a run has planned.
    fn judge(&mut self, planned: BTreeSet<String>, run: &Observed<'_>, space: &mut Space<'_>) {
        let (injected, calls) = (CallFault::all(run.journal), run.folder.calls().unwrap_or_default());
        let guilty =
            Vec::from_iter(run.causes.iter().flat_map(|cause| &cause.calls).filter(|it| it.is_in_trace()));
        let is_whole = run
            .folder
            .totals()
            .is_some_and(|it| it.duration_ns as u128 >= run.drawn.outline.time_limit.as_nanos());
        let brief = self.sweep(space).all().into_iter().filter(|fault| fault.rank == Rank::Brief);
        let usual = &BTreeSet::from_iter(brief.map(|fault| fault.item())) & &planned;
        let missed = usual.difference(&injected.iter().map(item_of).collect()).count();
        // The callers need longer to get over a fault, and the missed ones keep their places.
        let was_hasty = is_whole && missed > 2 && 3 * missed > usual.len() && self.slowdowns < SLOWDOWNS_MAX;
        self.slowdowns += i32::from(was_hasty);
        for item in planned {
            let own = Vec::from_iter(injected.iter().filter(|fault| item_of(fault) == item));
            // A run that ends at a broken rule has not tried its later faults.
            if own.is_empty() && (was_hasty || run.is_invalid && !is_whole) {
                continue;
            }
            space.coverage.add(Coverage::CALLS, &item, !own.is_empty());
            let is_guilty = guilty.iter().any(|fault| item_of(fault) == item);
            let keeps_place = !guilty.is_empty()
                && usual.contains(&item)
                && space.coverage.get(Coverage::CALLS, &item).tried <= HIDDEN_MAX;
            let outcomes = self.outcomes.entry(item).or_default();
            let hit = calls.iter().filter(|call| own.iter().any(|fault| call.arm == Some(fault.arm)));
            outcomes.actions.extend(hit.flat_map(|call| call.actions.clone()).filter(|_| !run.is_invalid));
            let uses = own.first().and_then(|fault| space.services.uses.get(&fault.call));
            outcomes.delay += match uses {
                _ if is_guilty => GUILTY,
                // A rule names only its first failure, which may have hidden this one.
                _ if keeps_place => 0,
                Some(_) if run.is_invalid => OPEN / 2,
                Some(uses) if uses.actions.is_subset(&outcomes.actions) => PASSED,
                _ => OPEN,
            };
        }
    }
}

/// Fills a run of about `room` seconds from the start of a queue, and returns the items of its faults. With `in_pairs`,
/// every other fault comes during the recovery from the one before it.
fn fill<'a>(
    table: &mut Timetable<'a>,
    queue: &[(u64, Fault<'a>)],
    (room, in_pairs): (f64, bool),
    tried: &dyn Fn(&str) -> u64,
) -> BTreeSet<String> {
    let mut items = BTreeSet::new();
    let mut add = |fault: &Fault<'a>, follows, room| {
        let item = fault.item();
        !items.contains(&item) && table.add(fault, tried(&item), follows, room) && items.insert(item)
    };
    let mut restarted = BTreeSet::new();
    // The first faults get a run of their own, which is short and which no outage disturbs.
    let last = queue.first().map_or(0, |&(first, _)| if first == 0 { 0 } else { first + 1 });
    for (_, fault) in queue.iter().take_while(|(turn, _)| *turn <= last) {
        let caller = fault.call.link()[0];
        let mut others = queue
            .iter()
            .map(|(_, it)| it)
            .filter(|it| it.call.link()[0] == caller && it.uses.per_operation > 0.0);
        if !add(fault, false, room) {
            continue;
        } else if fault.uses.per_operation == 0.0 && fault.uses.is_at_restart && restarted.insert(caller) {
            let kills = |it: &Fault<'_>| matches!(it.act, Act::AtCall(act) if act.deed() == Deed::Kill);
            others.any(|it| kills(it) && add(it, false, f64::MAX));
        } else if in_pairs {
            others.any(|it| add(it, true, f64::MAX));
        }
    }
    items
}

/// The faults in the order of their turns. Within a turn, each call gets one fault before any gets another, and a lost
/// reply first. Otherwise the order is random, since close faults can hide each other.
fn queue<'a>(
    sweep: &Sweep<'a>,
    turn_of: impl Fn(&Fault<'a>) -> u64,
    tried: &dyn Fn(&str) -> u64,
    rng: &mut ChaCha8Rng,
) -> Vec<(u64, Fault<'a>)> {
    let mut queue = Vec::from_iter(sweep.all().into_iter().map(|fault| (turn_of(&fault), fault)));
    queue.shuffle(rng);
    queue.sort_by_cached_key(|(turn, fault)| (*turn, tried(&fault.item()), !fault.loses_reply()));
    let mut earlier = HashMap::<(u64, &str), u64>::new();
    let mut rounds = Vec::from_iter(queue.into_iter().map(|(turn, fault)| {
        let round = earlier.entry((turn, fault.key)).and_modify(|round| *round += 1).or_default();
        ((turn, tried(&fault.item()), *round), fault)
    }));
    rounds.sort_by_key(|(order, _)| *order);
    rounds.into_iter().map(|((turn, ..), fault)| (turn, fault)).collect()
}

impl Strategy for SingleCalls {
    fn name(&self) -> &'static str {
        NAME
    }

    fn share(&self, space: &Space<'_>) -> Option<f64> {
        (!space.acts.is_empty()).then_some(8.0)
    }

    fn share_in_application(&self, space: &Space<'_>) -> Option<f64> {
        (!space.acts.is_empty()).then_some(14.0)
    }

    fn is_urgent(&self, turn: &Turn<'_>) -> bool {
        let is_first = |fault: &Fault<'_>| self.turn_of(fault, turn) == 0;
        self.drawn < URGENT_RUNS
            || turn.space.is_application() && self.sweep(turn.space).all().iter().any(is_first)
    }

    fn draw(&mut self, turn: &mut Turn<'_>) -> Option<Outline> {
        self.drawn += 1;
        self.planned.retain(|seed, _| turn.active.contains_key(seed));
        let (space, rng) = (turn.space, &mut turn.rng.clone());
        let (room, sweep) = (self.room(space), self.sweep(space));
        let tried = |item: &str| space.coverage.get(Coverage::CALLS, item).tried;
        let queue = queue(&sweep, |fault| self.turn_of(fault, turn), &tried, rng);
        let in_pairs = queue.first()?.0 >= PASSED && rng.random_bool(0.5);
        let mut table = Timetable::new(&sweep, self.rate(space), 2_f64.powi(self.slowdowns));
        let items = fill(&mut table, &queue, (room.as_secs_f64(), in_pairs), &tried);
        let length = Duration::from_secs_f64(
            (table.length() + space.pace.pass.as_secs_f64())
                .max((ACTIONS_MIN / self.rate(space)).min(ROOM_S[1])),
        );
        let outline = turn.outline(space.usual_size()).at_calls(table.steps, length, !table.has_sequels);
        self.planned.insert(outline.seed, items);
        Some(Outline { rate_max: (2.0 * self.rate).ceil().clamp(1.0, MODEST_RATE), ..outline })
    }

    fn learn(&mut self, run: &Observed<'_>, space: &mut Space<'_>) {
        if let Some(planned) = self.planned.remove(&run.drawn.outline.seed) {
            self.judge(planned, run, space);
        }
        let totals = run.folder.totals().unwrap_or_default();
        let time = run.drawn.outline.time_limit.max(space.pace.round);
        self.rate = self.rate.max(totals.ops as f64 / time.as_secs_f64()).min(MODEST_RATE);
        let callees = BTreeSet::from_iter(space.services.own().map(|(_, call)| call.to.clone()));
        let is_mortal = |to: &String| space.services.is_third_party(to) && space.may_kill(to);
        self.mortal = callees.into_iter().filter(|to| !space.acts.is_empty() && is_mortal(to)).collect();
        for item in Vec::from_iter(self.sweep(space).all().iter().map(Fault::item)) {
            space.coverage.expect(Coverage::CALLS, &item);
        }
    }

    fn progress(&self, space: &Space<'_>) -> Option<String> {
        let sweep = self.sweep(space);
        let (all, mut table) =
            (sweep.all(), Timetable::new(&sweep, self.rate(space), 2_f64.powi(self.slowdowns)));
        let reach = |fault: &Fault<'_>| space.coverage.get(Coverage::CALLS, &fault.item());
        for untried in all.iter().filter(|fault| reach(fault).tried == 0) {
            table.add(untried, 0, false, f64::MAX);
        }
        // The summary of the hunt counts the same faults: those that took effect.
        let reached = all.iter().filter(|fault| reach(fault).reached > 0).count();
        let room = self.room(space);
        let runs =
            (table.length() / room.as_secs_f64() / (self.planned.len() + 1).max(2) as f64).ceil() as u32;
        // A suite also runs twice before the faults, to its end after them, and once more.
        let left = (room + 4 * space.pace.pass + space.calibration.start_up.unwrap_or_default()) * runs;
        let left = if table.steps.is_empty() {
            String::new()
        } else {
            format!(", about {} s for the rest", left.as_secs())
        };
        (!all.is_empty()).then(|| format!("{reached} of {} faults{left}", all.len()))
    }
}
