//! The clients of a run: their workload, number, rate and time-out.

use std::time::Duration;

use rand::Rng as _;
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;
use squall_checkers::history::node_names::FEW;
use squall_nemeses::{Load, Symptom};
use squall_results::Coverage;

use super::calibration::Calibration;
use super::dealer::Dealer;

/// Workloads whose checkers detect most kinds of violation and tolerate operations with unknown outcomes.
const GENERAL: [&str; 3] = ["register", "set", "append"];

/// The workload that detects both lost writes and brief stale reads.
pub(crate) const SET_READS: &str = "set-reads";

/// The workload whose transactions seldom abort.
pub(crate) const APPEND_SHORT: &str = "append-short";

/// The weight of a workload that performs the same operations as another, and only checks them differently.
const REPEATING: f64 = 0.1;

/// The probability that a run uses the workload best suited to detect the typical symptom of its faults.
const SUITED: f64 = 0.85;

/// A run with faults makes about this many operations at most. More runs find more bugs than more operations.
const OPERATIONS_MAX: f64 = 9000.0;

/// A run longer than this mostly waits for failovers. It gets a third of the operations, so that many can run
/// concurrently.
const LONG_S: f64 = 12.0;

/// The largest share of the system's full rate that one of several concurrent runs may request.
const RATE_SHARE: f64 = 0.3;

/// The operations per virtual second until the speed of a deterministic run is known, and the most after that.
/// Full load would keep virtual time from advancing.
const VIRTUAL_RATES: [f64; 2] = [60.0, 200.0];

/// The workloads that a target serves, each with its weight.
pub(crate) struct Workloads(Vec<(String, f64)>);

impl Workloads {
    /// Weights the workloads, given with their op sets, by how much they can reveal. The general workloads get most
    /// runs. A workload with a distinct op set exercises other code in the system, whereas one that only checks the
    /// same operations differently adds little.
    pub(crate) fn new(mut served: Vec<(&str, &str)>) -> Workloads {
        for (original, variant) in [("set", SET_READS), ("append", APPEND_SHORT)] {
            // A system that fails the guarantee of a workload also fails that of its variant.
            if served.iter().all(|(name, _)| *name != original) {
                served.retain(|(name, _)| *name != variant);
            }
        }
        served.sort_by_key(|(name, _)| !GENERAL.contains(name));
        let is_first = |at: usize| served[..at].iter().all(|(_, op_set)| *op_set != served[at].1);
        let special =
            (0..served.len()).filter(|&at| is_first(at) && !GENERAL.contains(&served[at].0)).count();
        let weight = |at: usize| match served[at].0 {
            name if GENERAL.contains(&name) => 10.0,
            _ if is_first(at) => (14.0 / (special as f64).powf(1.5)).min(10.0),
            _ => REPEATING,
        };
        Workloads((0..served.len()).map(|at| (served[at].0.to_owned(), weight(at))).collect())
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|(name, _)| name.as_str())
    }

    /// One workload for each op set, leaving out workloads whose runs have never reached a verdict.
    pub(crate) fn with_own_operations(&self, coverage: &Coverage) -> Vec<String> {
        let is_usable = |name: &String| !coverage.get(Coverage::WORKLOADS, name).is_futile();
        let own = self.0.iter().filter(|(name, weight)| *weight > REPEATING && is_usable(name));
        own.map(|(name, _)| name.clone()).collect()
    }

    /// The workload for the runs that measure the system.
    pub(crate) fn usual(&self) -> Option<&str> {
        GENERAL.into_iter().find(|general| self.names().any(|name| name == *general))
    }

    /// This workload, unless it is unsupported or never reaches a verdict.
    pub(crate) fn usable(&self, wanted: &str, coverage: &Coverage) -> Option<String> {
        let is_usable = |name: &&str| *name == wanted && !coverage.get(Coverage::WORKLOADS, name).is_futile();
        self.names().find(is_usable).map(str::to_owned)
    }

    /// The next workload for runs of this kind. Under full load `set` is left out, because each of its reads returns
    /// all elements, and transactions get more runs, because they go wrong without any fault.
    pub(crate) fn deal(
        &self,
        symptom: Option<Symptom>,
        is_full_load: bool,
        coverage: &Coverage,
        dealer: &mut Dealer,
        rng: &mut ChaCha8Rng,
    ) -> Option<String> {
        let best: &[&str] = match symptom {
            Some(Symptom::StaleRead) => &["register"],
            Some(Symptom::LostWrite) => &["set", "set", "append"],
            _ => &[],
        };
        let serves = |best: &&str| self.names().any(|name| name == *best);
        let mut best: Vec<&str> = best.iter().copied().filter(serves).collect();
        // A register soon overwrites a lost write, whereas a counter's sum stays wrong.
        if best.is_empty() && symptom == Some(Symptom::LostWrite) {
            best.extend(Some("counter").filter(serves));
        }
        let best = best.choose(rng);
        if let Some(best) = best.filter(|_| rng.random_bool(SUITED)) {
            return Some((*best).to_owned());
        }
        let card = |(name, weight): &&(String, f64)| {
            let factor = match name.as_str() {
                _ if coverage.get(Coverage::WORKLOADS, name).is_futile() => 0.0,
                "set" | SET_READS if is_full_load => 0.0,
                "append" if is_full_load => 4.0,
                _ => 1.0,
            };
            (name.clone(), weight * factor)
        };
        let group = if is_full_load { "workloads under full load" } else { Coverage::WORKLOADS };
        dealer.deal(group, &self.0, card, rng).map(|(name, _)| name.clone())
    }
}

/// The settings of the clients of one run.
pub(crate) struct Clients {
    /// A number, or a multiple of the nodes such as `2n`.
    pub(crate) concurrency: String,
    /// Operations per second; 0 is as many as possible.
    pub(crate) rate: f64,
    pub(crate) op_timeout: Duration,
    pub(crate) sticky: bool,
}

/// The conditions that the clients of a run must fit.
pub(crate) struct Conditions<'a> {
    pub(crate) calibration: &'a Calibration,
    pub(crate) workload: &'a str,
    pub(crate) nodes: usize,
    pub(crate) time_limit: Duration,
    /// Whether each client is a separate process, in which case many clients would overload the machine.
    pub(crate) are_processes: bool,
}

impl Clients {
    /// Chooses the most commands that run at a time. The run's seed then chooses their number and their pauses.
    pub(crate) fn of_commands(op_timeout: Duration, rng: &mut ChaCha8Rng) -> Clients {
        let concurrency = [2, 3, 3, 5, 5, 9, 17].choose(rng).expect("not empty").to_string();
        Clients { concurrency, rate: 0.0, op_timeout, sticky: false }
    }

    /// Chooses client settings for this load. `None` means as many operations as the system can handle.
    pub(crate) fn draw(load: Option<Load>, fit: &Conditions<'_>, rng: &mut ChaCha8Rng) -> Clients {
        // An operation that times out has an unknown outcome, and most checkers can handle only a few of those.
        let bears_time_outs =
            (GENERAL.contains(&fit.workload) || fit.workload == SET_READS) && !fit.are_processes;
        let load =
            load.map(|load| if load == Load::Impatient && !bears_time_outs { Load::Busy } else { load });
        let (per_node, rates, timeout_ms): (usize, &[f64], _) = match load {
            None => (12_usize.div_ceil(fit.nodes).max(2), &[0.0], 2000),
            Some(Load::Light) => (2, &[150.0, 300.0], 2000),
            Some(Load::Busy) => (5, &[400.0, 400.0, 500.0, 500.0, 700.0, 1500.0], 1000),
            Some(Load::Crowd) => (30, &[200.0, 300.0, 400.0], 5000),
            Some(Load::Impatient) => (30, &[200.0, 300.0, 400.0], 100),
        };
        let unknown = if fit.calibration.is_virtual { VIRTUAL_RATES[0] } else { f64::MAX };
        let sustained = fit.calibration.rate.map_or(unknown, |rate| rate * RATE_SHARE);
        let (seconds, pace) = (fit.time_limit.as_secs_f64(), fit.calibration.pace());
        let operations = if seconds > LONG_S { OPERATIONS_MAX / 3.0 } else { OPERATIONS_MAX * pace * pace };
        let most = sustained.min(operations / seconds).max(10.0);
        // Operations take most of the processor time. A quick system gets fewer, so that more runs fit side by side.
        let rate = (rates.choose(rng).expect("not empty") * pace).min(most).round();
        let rate = match (fit.calibration.is_virtual, load) {
            (false, _) => rate,
            (true, None) => most.min(VIRTUAL_RATES[1]).round(),
            (true, _) => rate.min(VIRTUAL_RATES[1]),
        };
        // Limit the clients: 30 for each of 100 nodes would overload the machine, and a slow system cannot keep many
        // clients busy.
        let mut clients = (per_node * fit.nodes.min(FEW)).max(2 * fit.nodes);
        if load.is_some() {
            clients = clients.min((rate as usize).max(2 * fit.nodes));
        }
        if fit.are_processes {
            clients = clients.min((2 * fit.nodes).max(4));
        }
        let concurrency = match fit.nodes {
            nodes @ ..=FEW => format!("{}n", clients / nodes),
            _ => clients.to_string(),
        };
        let sticky = load == Some(Load::Impatient);
        let slow = fit.calibration.latency.unwrap_or_default() * if sticky { 3 } else { 10 };
        let pace = if bears_time_outs { pace } else { 1.0 };
        let op_timeout =
            Duration::from_millis(((f64::from(timeout_ms) * pace) as u64).max(slow.as_millis() as u64));
        Clients { concurrency, rate, op_timeout, sticky }
    }
}
