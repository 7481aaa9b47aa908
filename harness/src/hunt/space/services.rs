//! The services of an application and the calls between them, as runs have shown them.

use std::collections::{BTreeMap, BTreeSet};

use squall_checkers::history::RemoteCall;
use squall_checkers::history::call_acts::GeneralKeys;
use squall_checkers::history::node_names::service;
use squall_checkers::{FaultEvent, Phase};
use squall_nemeses::CallAct;
use squall_results::{CrashPoint, PointHit};
use squall_targets::agent::points::GAVE_UP_MS;
use squall_targets::target::Exemption;

/// A service that is called in one of these protocols is a database or a broker, and not the user's own.
const THIRD_PARTY: [&str; 7] = ["postgres", "mysql", "redis", "amqp", "nats", "kafka", "mongodb"];

/// A run knows a timer after about this many of its periods.
const PERIODS_TO_KNOW: f64 = 5.5;

/// A fault that is aimed at no timer waits at most this many seconds until the run knows them.
const LEAD_IN_MAX_S: f64 = 12.0;

/// Connections last if they have this many later calls for each of their first ones.
const LASTING: u64 = 4;

/// The services that runs have shown, and their calls.
#[derive(Default)]
pub(crate) struct Services {
    /// The calls after the start-up, by key.
    pub(crate) seen: BTreeMap<String, RemoteCall>,
    /// For each of them, the circumstances in which it is made.
    pub(crate) uses: BTreeMap<String, Uses>,
    /// The callers and callees of all calls, and whether any of their calls is HTTP.
    links: BTreeMap<(String, String), bool>,
    third_party: BTreeSet<String>,
    /// The services that accept connections, also of the test.
    servers: BTreeSet<String>,
    exemptions: Vec<Exemption>,
    /// For each link, the longest time in seconds after which a caller has given up.
    pub(crate) time_outs: BTreeMap<(String, String), f64>,
    /// Whether the test may hold an application, so that its changes in databases and brokers are calls of that.
    pub(crate) includes_test: bool,
}

/// The circumstances in which a call is made.
#[derive(Default)]
pub(crate) struct Uses {
    /// The actions that cause it.
    pub(crate) actions: BTreeSet<String>,
    /// The number of calls for each operation. 0 for a call that has appeared only in retries and recoveries.
    pub(crate) per_operation: f64,
    /// Whether it was made while its caller started.
    pub(crate) is_at_restart: bool,
    /// The seconds from one call to the next, if a timer makes it.
    pub(crate) period: Option<f64>,
}

impl Uses {
    /// The period, unless actions cause the call.
    pub(crate) fn period_of_loop(&self) -> Option<f64> {
        self.period.filter(|_| self.actions.is_empty())
    }

    /// The seconds for which a run must see the call before a fault, so that it would miss its loop afterwards.
    pub(crate) fn lead_in(&self) -> f64 {
        PERIODS_TO_KNOW * self.period_of_loop().unwrap_or_default()
    }
}

/// Whether a call is known only by its early place in connections that then last, so that it seldom comes again.
fn opens_connection(point: &CrashPoint, points: &[CrashPoint]) -> bool {
    let Some(call) = point.remote.as_ref().filter(|call| !call.is_decoded()) else { return false };
    let is_on_link = |other: &&CrashPoint| other.remote.as_ref().is_some_and(|it| it.link() == call.link());
    points.iter().filter(is_on_link).any(|other| other.while_running > LASTING * point.while_running)
}

impl Services {
    /// No run has shown a service yet.
    pub(crate) fn new(exemptions: Vec<Exemption>) -> Services {
        Services { exemptions, ..Services::default() }
    }

    /// Whether a label exempts a service from this act at its calls.
    pub(crate) fn is_exempt(&self, caller: &str, act: CallAct) -> bool {
        Exemption::nodes(&self.exemptions, act.effects()).iter().any(|node| service(node) == caller)
    }

    /// Learns from a run with this many operations.
    pub(crate) fn add(&mut self, points: &[CrashPoint], journal: &[FaultEvent], operations: u64) {
        for (point, call) in points.iter().filter_map(|point| Some((point, point.remote.as_ref()?))) {
            let is_third_party = THIRD_PARTY.contains(&&*call.protocol);
            let [client, server] = call.link();
            self.servers.insert(server.clone());
            // Rules and assertions read, and a test has no reason to survive the failure of such a call.
            if call.is_of_test && !(self.includes_test && is_third_party && call.commits()) {
                continue;
            }
            *self.links.entry((client.clone(), server.clone())).or_default() |=
                call.protocol.starts_with("http");
            self.third_party.extend(is_third_party.then(|| server.clone()));
            if point.is_reachable() {
                self.seen.entry(point.key.clone()).or_insert_with(|| call.clone()).merge(call);
                let uses = self.uses.entry(point.key.clone()).or_default();
                uses.actions.extend(point.actions.iter().cloned());
                uses.is_at_restart |= point.at_restart + point.at_startup > 0;
                uses.period = uses.period.or(point.period_ms.map(|ms| ms as f64 / 1e3));
                // A call that is much more frequent than the faults does not need them.
                if point.while_running > journal.len() as u64 / 3 && !opens_connection(point, points) {
                    uses.per_operation = point.while_running as f64 / operations.max(1) as f64;
                }
            }
        }
        let general = GeneralKeys::among(self.seen.keys().cloned());
        self.seen.retain(|key, _| general.listed(key) == key);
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

    /// The calls that the user's own services make to other services, and the messages that they get from brokers.
    pub(crate) fn own(&self) -> impl Iterator<Item = (&String, &RemoteCall)> {
        self.seen.iter().filter(|(_, call)| {
            let [client, server] = call.link();
            !self.is_third_party(client) && !self.are_peers(client, server)
        })
    }

    /// The pattern that selects a call and no other: its key, unless that may also select calls with longer names.
    pub(crate) fn pattern(&self, key: &str) -> String {
        let is_longer =
            |other: &String| other != key && key.split(' ').all(|word| other.split(' ').any(|it| it == word));
        if key.contains('*') || self.seen.keys().any(is_longer) {
            key.replacen(' ', " =", 1)
        } else {
            key.to_owned()
        }
    }

    pub(crate) fn is_third_party(&self, service: &str) -> bool {
        self.third_party.contains(service)
    }

    /// The seconds after which a run knows the loops of all services, except the slowest.
    pub(crate) fn lead_in(&self) -> f64 {
        self.uses.values().map(Uses::lead_in).filter(|&seconds| seconds <= LEAD_IN_MAX_S).fold(0.0, f64::max)
    }

    /// Whether nobody calls a service, so that it fetches its work by itself.
    pub(crate) fn is_worker(&self, service: &str) -> bool {
        !self.servers.contains(service)
    }

    pub(crate) fn has_third_party(&self) -> bool {
        !self.third_party.is_empty()
    }

    /// Whether a service of the user's calls another service.
    pub(crate) fn is_application(&self) -> bool {
        self.own().next().is_some()
    }

    /// Whether a service makes such a call, and not only the test.
    pub(crate) fn has_own_services(&self) -> bool {
        self.own().any(|(_, call)| !call.is_of_test)
    }

    /// The longest lease that a service has taken and that is shorter than `most`, in seconds.
    pub(crate) fn lease(&self, service: &str, most: f64) -> Option<f64> {
        let leases = self.seen.values().filter(|call| call.from == service).filter_map(|call| call.lease_ms);
        leases.map(|ms| ms as f64 / 1e3).filter(|&seconds| seconds < most).reduce(f64::max)
    }

    /// Whether the nodes of some service call each other, or one database calls another.
    pub(crate) fn has_replication(&self) -> bool {
        self.links.keys().any(|(from, to)| {
            self.are_peers(from, to) || self.is_third_party(from) && self.is_third_party(to)
        })
    }

    /// Whether a link joins replicas: their names differ only in a number or a port, as with `etcd1` and `etcd2`. If
    /// one calls the other over HTTP and is never called back, as `service1` may call `service2`, they are not.
    fn are_peers(&self, from: &str, to: &str) -> bool {
        let stem = |name| str::trim_end_matches(name, |c: char| c.is_ascii_digit() || "-_:".contains(c));
        let link = |from: &str, to: &str| self.links.get(&(from.to_owned(), to.to_owned())).copied();
        let is_client = || link(from, to) == Some(true) && link(to, from).is_none();
        to.split(':').next() == Some(from) || stem(from) == stem(to) && !is_client()
    }
}
