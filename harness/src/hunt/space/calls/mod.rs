//! The services of an application and the calls between them, as runs have shown them, and the sweep of those calls
//! with every fault.

use std::collections::{BTreeMap, BTreeSet};

use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;
use squall_checkers::history::RemoteCall;
use squall_checkers::{FaultEvent, Phase};
use squall_nemeses::CallAct;
use squall_results::{Coverage, CrashPoint, PointHit};
use squall_targets::agent::points::{GAVE_UP_MS, Recording};

use super::script::{Script, Step};

/// A service that is called in one of these protocols is a database or a broker, and not the user's own.
const STOCK: [&str; 7] = ["postgres", "mysql", "redis", "amqp", "nats", "kafka", "mongodb"];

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

/// A fault at a call, as a run of the sweep plans it.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct PlannedFault {
    pub(super) act: CallAct,
    /// The key of the call.
    pub(super) key: String,
    /// In seconds.
    lasts: f64,
    /// Whether it waits from the same time as the fault before it, so that it comes during the recovery.
    follows: bool,
}

impl PlannedFault {
    /// Its item in [`Coverage::CALLS`].
    pub(super) fn item(&self) -> String {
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
    pub(super) fn injected(drawn: &[PlannedFault], journal: &[FaultEvent]) -> Vec<PlannedFault> {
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

/// The script of a run with these faults, and its length in seconds. Faults on connections follow each other, and so
/// do those on callers: each kind is healed only when its last fault ends.
pub(super) fn script(faults: &[PlannedFault]) -> (Script, f64) {
    let (mut lanes, mut steps) = ([FIRST_S; 2], Vec::<Step>::new());
    for fault in faults {
        let lane = &mut lanes[usize::from(fault.act.is_on_caller())];
        let at = steps.last().filter(|_| fault.follows).map_or(*lane, |before| before.at + EVERY_S / 10.0);
        let is_brief = !fault.act.takes_time() && !fault.act.is_on_caller();
        let repeats = is_brief.then_some((EVERY_S, TIMES));
        steps.push(Step { repeats, ..Step::new(at, fault.lasts, fault.act.at(&fault.key)) });
        *lane = lane.max(at + fault.slot());
    }
    let script =
        Script { name: "calls".to_owned(), steps, points: Some(Recording::Calls), ..Script::default() };
    (script, lanes[0].max(lanes[1]) + TAIL_S)
}

/// The calls that runs have made.
#[derive(Default)]
pub(super) struct Calls {
    /// The calls after the start-up, by key.
    seen: BTreeMap<String, RemoteCall>,
    /// The callers and callees of all calls, and whether any of their calls is HTTP.
    links: BTreeMap<(String, String), bool>,
    stock: BTreeSet<String>,
    /// For each link, the longest time in seconds after which a caller has given up.
    time_outs: BTreeMap<(String, String), f64>,
}

impl Calls {
    pub(super) fn add(&mut self, points: &[CrashPoint], journal: &[FaultEvent]) {
        for (point, call) in points.iter().filter_map(|point| Some((point, point.remote.as_ref()?))) {
            *self.links.entry((call.from.clone(), call.to.clone())).or_default() |=
                call.protocol.starts_with("http");
            self.stock.extend(STOCK.contains(&&*call.protocol).then(|| call.to.clone()));
            if point.while_running > 0 {
                self.seen.insert(point.key.clone(), call.clone());
            }
        }
        for healed in journal.iter().filter(|event| event.phase == Phase::Healed) {
            // Brief faults that were healed at the same time share the receipt.
            let waits = |event: &&FaultEvent| CallAct::of(event, journal).is_some_and(CallAct::takes_time);
            let hit = journal.iter().filter(|event| event.id == healed.id).find(waits).and_then(PointHit::of);
            let gave_up = |hit: PointHit| {
                let ms = healed.receipt.as_ref()?.measured.get(&hit.node)?.get(GAVE_UP_MS)?.as_f64()?;
                hit.remote.map(|call| ((call.from, call.to), ms / 1e3))
            };
            if let Some((link, seconds)) = hit.and_then(gave_up) {
                let longest = self.time_outs.entry(link).or_default();
                *longest = longest.max(seconds);
            }
        }
    }

    /// The calls that the user's own services make to other services.
    fn own(&self) -> impl Iterator<Item = (&String, &RemoteCall)> {
        self.seen
            .iter()
            .filter(|(_, call)| !self.is_stock(&call.from) && !self.are_peers(&call.from, &call.to))
    }

    pub(super) fn is_stock(&self, service: &str) -> bool {
        self.stock.contains(service)
    }

    pub(super) fn has_stock(&self) -> bool {
        !self.stock.is_empty()
    }

    /// Whether a service of the user's calls another service.
    pub(super) fn is_application(&self) -> bool {
        self.own().next().is_some()
    }

    /// Whether the nodes of some service call each other, or one database calls another.
    pub(super) fn has_replication(&self) -> bool {
        self.links
            .keys()
            .any(|(from, to)| self.are_peers(from, to) || self.is_stock(from) && self.is_stock(to))
    }

    /// Whether a link joins replicas: their names differ only in a number or a port, as with `etcd1` and `etcd2`. If
    /// one calls the other over HTTP and is never called back, as `service1` may call `service2`, they are not.
    fn are_peers(&self, from: &str, to: &str) -> bool {
        let stem = |name| str::trim_end_matches(name, |c: char| c.is_ascii_digit() || "-_:".contains(c));
        let link = |from: &str, to: &str| self.links.get(&(from.to_owned(), to.to_owned())).copied();
        let is_client = || link(from, to) == Some(true) && link(to, from).is_none();
        to.split(':').next() == Some(from) || stem(from) == stem(to) && !is_client()
    }

    /// Each call of the sweep with each act that suits it.
    fn sweep<'a>(
        &'a self,
        acts: &'a [CallAct],
    ) -> impl Iterator<Item = (CallAct, &'a String, &'a RemoteCall)> {
        self.own().flat_map(move |(key, call)| {
            let suits = |act: &&CallAct| {
                (call.has_reply || !act.is_at_reply()) && (call.protocol == "http" || !act.needs_http())
            };
            acts.iter().filter(suits).map(move |&act| (act, key, call))
        })
    }

    /// Registers the sweep with a coverage.
    pub(super) fn expect(&self, acts: &[CallAct], coverage: &mut Coverage) {
        self.sweep(acts).for_each(|(act, key, _)| _ = coverage.expect(Coverage::CALLS, &item(act, key)));
    }

    /// Chooses faults for a run of about `length` seconds, the least `tried` first. When all have been tried, they come
    /// in pairs on one caller if `may_pair` is set.
    pub(super) fn deal(
        &self,
        (acts, length, may_pair): (&[CallAct], f64, bool),
        tried: &dyn Fn(&str) -> u64,
        rng: &mut ChaCha8Rng,
    ) -> Vec<PlannedFault> {
        let card = |(act, key, call): (_, &String, _)| (tried(&item(act, key)), act, key.clone(), call);
        let mut left = Vec::from_iter(self.sweep(acts).map(card));
        let is_paired = may_pair && left.iter().all(|(tried, ..)| *tried > 0);
        let (mut faults, mut lanes) = (Vec::<PlannedFault>::new(), [FIRST_S; 2]);
        loop {
            let first = faults.last().filter(|last| is_paired && !last.follows);
            let caller = first.map(|first| &self.seen[&first.key].from);
            let fits = |&at: &usize| match (caller, &left[at]) {
                (Some(caller), (.., call)) => call.from == *caller,
                (None, (_, act, ..)) => lanes[usize::from(act.is_on_caller())] + TAIL_S < length,
            };
            let mut fitting = Vec::from_iter((0..left.len()).filter(fits));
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
        let is_inside = !commits(call) && self.seen.values().any(|other| is_on_link(other) && commits(other));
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
        let leases = self.seen.values().filter(|call| call.from == service).filter_map(|call| call.lease_ms);
        leases.map(|ms| ms as f64 / 1e3).filter(|&seconds| seconds < WAIT_MAX_S).reduce(f64::max)
    }

    /// How long a fault lasts in seconds: beyond the time-outs and leases that matter for it.
    fn lasts(&self, act: CallAct, call: &RemoteCall, tried: u64) -> f64 {
        let time_outs = |is_meant: &dyn Fn(&String, &String) -> bool| {
            let meant = self.time_outs.iter().filter(|((from, to), _)| is_meant(from, to));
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

#[cfg(test)]
mod tests;
