//! After the recovery: waits until each scheduler, listener and consumer calls again, and names those that have died.
//!
//! The agents say which calls came regularly or listened before the first fault. Such a call is missed only if it
//! stopped at a fault, its process was not started again, and no other node or call has taken over.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::Result;
use squall_checkers::FaultEvent;
use squall_checkers::history::call_acts::covers;
use squall_checkers::history::node_names::{self, service};
use squall_checkers::history::{DeadLoop, Doubt, DoubtName, Fault, RemoteCall, Subject, faults};
use squall_results::PointHit;
use squall_targets::agent::points::{Pulse, Rhythm};
use squall_workloads::interpreter::Event;
use tokio::sync::watch;
use tokio::time::sleep;

use super::retries;
use crate::run::drive::Driver;
use crate::secrets::hidden;

/// The time between two looks at the calls.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// While a call is overdue, the clients act for this long between two looks, since it may depend on their work.
const BUSY: Duration = Duration::from_millis(500);

/// A call is overdue after this many of its periods.
const OVERDUE: u32 = 2;

/// A loop has at least this many of its periods to return, even if the time for the recovery is shorter.
const PERIODS_MIN: u32 = 5;

/// A loop may meet the consequences of a fault for this long after the healing, while a server starts.
const AFTERMATH: Duration = Duration::from_secs(3);

/// Two periods are the same if they differ by at most this share.
const SAME_PERIOD: f64 = 0.15;

/// A loop that has not called since the recovery.
struct Missed<'a> {
    node: &'a str,
    pulse: &'a Pulse,
    /// `None` for a listener.
    period: Option<Duration>,
    last: Duration,
    fault: &'a Fault,
    /// Whether that fault was on its node, or on a service that its node calls.
    is_touched: bool,
}

/// The facts by which a look at the calls is judged.
struct Search {
    /// Each from the time of its intent.
    faults: Vec<Fault>,
    /// The keys of the calls at which faults were injected, by the number of the fault.
    hit: BTreeMap<u64, String>,
    /// Whether some clients repeat a command, and so act at regular times themselves.
    has_loads: bool,
    accepted: Vec<DoubtName>,
}

/// Returns the loops that have not called again within the time for the recovery. Meanwhile, those that are overdue
/// are in `late`.
pub(super) async fn await_return(
    driver: &mut Driver<'_>,
    late: &watch::Sender<Vec<DeadLoop>>,
) -> Result<Vec<DeadLoop>> {
    let run = driver.run;
    // The calls of a store follow its leader, and a scenario has no clients that could go on.
    let applies =
        run.system.target.primaries().is_none() && !run.is_scenario() && !run.system.spec.allow_unrecovered;
    let points = driver.monitors.points.clone().filter(|_| applies);
    let Some((points, first_fault_ns)) = points.zip(driver.record.faults.first().map(|first| first.time_ns))
    else {
        return Ok(Vec::new());
    };
    let search = Search::new(&driver.record.faults, driver.commands().is_some(), run.system.accepted());
    let (recovered, mut is_announced) = (Instant::now(), false);
    while !*driver.ending.now.borrow() {
        let waited = recovered.elapsed();
        let pulses = points.pulses(first_fault_ns).await?;
        let missed = search.missed(&pulses, points.start.elapsed(), waited);
        let longest = missed.iter().filter_map(|it| it.period).max().unwrap_or_default();
        let limit = driver.nemesis.recovery_wait.within.max(PERIODS_MIN * longest);
        if missed.is_empty() {
            break;
        } else if waited >= limit {
            let (touched, others): (Vec<_>, Vec<_>) = missed.into_iter().partition(|it| it.is_touched);
            driver.record.doubts.extend(others.iter().map(Missed::doubt));
            return Ok(search.dead_loops(touched, waited));
        } else if waited <= OVERDUE * longest {
            driver.record_during(sleep(LOOK_EVERY), BUSY).await?;
            continue;
        }
        let touched = missed.into_iter().filter(|it| it.is_touched);
        late.send_replace(search.dead_loops(touched.collect(), waited));
        if !is_announced {
            is_announced = true;
            driver.sink.event(Event::Phase("waiting for a call that has stopped"));
        }
        retries::keep_busy(driver, BUSY).await?;
        // The longer a call stays away, the less likely it waits for work, and work costs processor time.
        let pause = (waited / 4).min(limit.saturating_sub(recovered.elapsed())).max(LOOK_EVERY);
        driver.record_during(sleep(pause), 2 * pause).await?;
    }
    Ok(Vec::new())
}

impl Search {
    fn new(journal: &[FaultEvent], has_loads: bool, accepted: Vec<DoubtName>) -> Search {
        let mut faults = faults(journal, 0);
        faults.retain(|fault| !fault.failed);
        for fault in &mut faults {
            let intent = journal.iter().find(|event| event.id == fault.id);
            fault.start_ns = intent.map_or(fault.start_ns, |intent| intent.time_ns);
        }
        let hits = journal.iter().filter_map(|event| Some((event.id, PointHit::of(event)?)));
        let hit = hits.filter(|(_, hit)| hit.remote.is_some()).map(|(id, hit)| (id, hit.file)).collect();
        Search { faults, hit, has_loads, accepted }
    }

    /// The loops that have stopped at a fault, and of which nothing was seen in the time that was `waited` until `now`.
    fn missed<'a>(
        &'a self,
        pulses: &'a [(String, Pulse)],
        now: Duration,
        waited: Duration,
    ) -> Vec<Missed<'a>> {
        let mut missed = Vec::new();
        for (node, pulse) in pulses {
            let Some(rhythm) = pulse.rhythm.filter(|&rhythm| self.is_loop(&pulse.call, rhythm, pulses))
            else {
                continue;
            };
            let mut successors =
                pulses.iter().map(|(_, other)| other).filter(|other| continues(other, &pulse.call));
            // A process that was started again may have to wait for the lease of its predecessor.
            if successors
                .any(|other| other.silence <= waited || other.is_restarted && other.silence <= pulse.silence)
            {
                continue;
            }
            let period = rhythm.period();
            let mut of_node = pulses.iter().filter(|(other, _)| other == node).map(|(_, other)| other);
            if of_node.any(|other| other.silence <= waited && takes_place_of(other, pulse)) {
                continue;
            }
            let callees = pulses.iter().filter(|(other, _)| other == node).map(|(_, it)| it.call.to.as_str());
            let reach = BTreeSet::from_iter(callees.chain([service(node)]));
            if let Some(last) = now.checked_sub(pulse.silence)
                && let Some(fault) = self.fault_at_end(&pulse.call, period, last, &reach)
            {
                missed.push(Missed { node, pulse, period, last, fault, is_touched: touches(fault, &reach) });
            }
        }
        missed
    }

    /// Whether a service makes this call by itself, and the user expects it to return.
    fn is_loop(&self, call: &RemoteCall, rhythm: Rhythm, pulses: &[(String, Pulse)]) -> bool {
        let is_accepted = DoubtName::new(Subject::Recovery, &hidden(call.key())).is_among(&self.accepted);
        if call.is_of_test || !call.is_decoded() || is_accepted {
            return false;
        }
        let Rhythm::Timer { period, is_self_started: false } = rhythm else { return true };
        let mut of_test =
            pulses.iter().filter(|(_, it)| it.call.is_of_test).filter_map(|(_, it)| it.rhythm?.period());
        !self.has_loads || !of_test.any(|other| other.abs_diff(period) <= period.mul_f64(SAME_PERIOD))
    }

    /// The fault that explains why a call came for the `last` time: one at that call, or else one on its caller or its
    /// callee, or else one within the `reach` of its node, or else any. Of equal ones, it is the nearest in time.
    fn fault_at_end(
        &self,
        call: &RemoteCall,
        period: Option<Duration>,
        last: Duration,
        reach: &BTreeSet<&str>,
    ) -> Option<&Fault> {
        let from_ns = last.saturating_sub(AFTERMATH).as_nanos() as u64;
        let due_ns = (last + OVERDUE * period.unwrap_or_default() + LOOK_EVERY).as_nanos() as u64;
        let near = self.faults.iter().filter(|fault| fault.overlaps(from_ns, due_ns));
        near.min_by_key(|fault| {
            let distance_ns = fault.start_ns.abs_diff(last.as_nanos() as u64);
            let is_on_link =
                fault.nodes.iter().any(|node| call.link().iter().any(|end| *end == service(node)));
            let is_in_last_round = distance_ns <= period.unwrap_or(LOOK_EVERY).as_nanos() as u64 / 2;
            let is_at_call = self.hit.get(&fault.id).is_some_and(|key| covers(&call.key(), key));
            (!(is_at_call && is_in_last_round), !is_on_link, !touches(fault, reach), distance_ns)
        })
    }

    /// One for all the calls of a service that have the same kind of rhythm, and have stopped at the same fault.
    fn dead_loops(&self, mut missed: Vec<Missed<'_>>, waited: Duration) -> Vec<DeadLoop> {
        missed.sort_by_cached_key(|it| (it.pulse.call.key(), it.pulse.silence));
        let mut named = Vec::<&Missed<'_>>::new();
        for one in &missed {
            if !named.iter().any(|other| one.is_of_same_loop(other)) {
                named.push(one);
            }
        }
        let mut dead_loops = Vec::new();
        for Missed { node, pulse, period, last, fault, .. } in named {
            let is_at_call = self.hit.contains_key(&fault.id);
            dead_loops.push(DeadLoop {
                node: (*node).to_owned(),
                call: hidden(pulse.call.key()),
                period_s: period.map(|period| period.as_secs_f64()),
                last_ns: last.as_nanos() as u64,
                waited_s: waited.as_secs_f64(),
                fault: fault.id,
                after: (!is_at_call).then(|| format!("{} {}", fault.fault, fault.what)),
            });
        }
        dead_loops
    }
}

impl Missed<'_> {
    fn doubt(&self) -> Doubt {
        let call = hidden(self.pulse.call.key());
        let sentence = format!(
            "`{call}` has stopped at {:.3} s, although no fault was on {} or on a service that it calls: look \
             whether its loop has died or has finished its work",
            self.last.as_secs_f64(),
            self.node
        );
        Doubt::new(Subject::Recovery, &call, sentence)
    }

    fn is_of_same_loop(&self, other: &Missed<'_>) -> bool {
        let is_same_round = match (self.period, other.period) {
            (Some(own), Some(others)) => self.last.abs_diff(other.last) <= OVERDUE * own.max(others),
            (None, None) => self.fault.id == other.fault.id,
            _ => false,
        };
        self.pulse.call.key() == other.pulse.call.key()
            || self.pulse.call.from == other.pulse.call.from && is_same_round
    }
}

/// Whether a fault was on one of these services. Nodes that have only numbers are all one service.
fn touches(fault: &Fault, services: &BTreeSet<&str>) -> bool {
    let is_numbered = |node: &str| matches!(node_names::order(node), ("n", Some(_)));
    fault.nodes.is_empty()
        || fault.nodes.iter().any(|node| is_numbered(node) || services.contains(service(node)))
}

/// Whether a node has begun one regular call just as its timer made another for the last time. A standby that asks for
/// a lease does so when it gets the lease.
fn takes_place_of(new: &Pulse, old: &Pulse) -> bool {
    let Some(period) = old.rhythm.and_then(Rhythm::period) else { return false };
    new.is_regular && new.age <= old.silence && old.silence - new.age <= OVERDUE * period
}

/// Whether the calls of this pulse do the work of a loop's `call`: they are the same on any replica, or they are
/// regular since the first fault and differ only in the caller, the callee or the object, such as a queue with a random
/// name.
fn continues(pulse: &Pulse, call: &RemoteCall) -> bool {
    let other = &pulse.call;
    let are_replicas = |one: &str, other: &str| node_names::order(one).0 == node_names::order(other).0;
    let has_name = covers(&other.name, &call.name);
    let has_ends = are_replicas(&other.from, &call.from) && are_replicas(&other.to, &call.to);
    let has_verb = other.name.split(' ').next() == call.name.split(' ').next();
    !other.is_of_test
        && (has_name && has_ends || pulse.is_new && pulse.is_regular && (has_name || has_verb && has_ends))
}
