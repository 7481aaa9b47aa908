//! The runs for an application: one that surveys its calls, sweeps of those calls, and outages of its services.

use std::time::Duration;

use rand::Rng as _;
use rand_chacha::ChaCha8Rng;
use squall_checkers::FaultEvent;
use squall_nemeses::registry::Entry;
use squall_nemeses::{CallAct, Effects, Load};
use squall_results::{Coverage, CrashPoint};

use super::calls::{self, PlannedFault};
use super::draw::{Faults, Outline};
use super::script::{Script, Step};
use super::{Kind, Pending, Shape, Space};

/// The length of the run that surveys the calls, and the least of any other at calls.
const SURVEY_TIME: Duration = Duration::from_secs(4);

/// The least length of a sweep's run, in seconds.
const SWEEP_S: f64 = 10.0;

/// The effects of the faults that take a service away.
const OUTAGES: [Effects; 3] = [Effects::KILL, Effects::PAUSES, Effects::CUTS_NETWORK];

/// The number of outages in a run, and the time from one to the next in seconds.
const OUTAGES_IN_RUN: usize = 3;
const OUTAGE_EVERY_S: f64 = 3.0;

/// The effects that test how a database keeps its files.
const ON_FILES: Effects =
    Effects::DAMAGES_FILES.union(Effects::FAILS_DISK).union(Effects::LOSES_UNSYNCED).union(Effects::WIPES);

/// The kinds of run for an application without replication, with their shares.
pub(super) const SHARES: [(Kind, f64); 5] =
    [(Kind::Calls, 14.0), (Kind::Outage, 2.0), (Kind::Pair, 1.5), (Kind::Points, 0.5), (Kind::FullLoad, 1.0)];

impl Space<'_> {
    /// A run that records its calls, and injects these faults at them.
    pub(super) fn at_calls(&self, kind: Kind, calls: Vec<PlannedFault>, rng: &mut ChaCha8Rng) -> Outline {
        let (script, length) = calls::script(&calls);
        let (faults, time_limit) = (Faults::Written(script.schedule()), Duration::from_secs_f64(length));
        let outline = self.outline(kind, self.usual_size(), rng);
        let time_limit = time_limit.max(SURVEY_TIME);
        Outline { faults, calls, time_limit, load: Some(Load::Light), is_plain: true, ..outline }
    }

    /// The ways in which the hunt may make a call fail.
    pub(super) fn acts(&self) -> Vec<CallAct> {
        let nodes = self.usual_size();
        let is_allowed = |act: &CallAct| {
            let of_caller = !act.is_on_caller() || self.allows(nodes, &format!("{}@one", act.kind()));
            of_caller && self.allows(nodes, &act.at("*>*"))
        };
        CallAct::all().filter(is_allowed).collect()
    }

    /// The next run of the sweep. The slower the system starts, the more faults share a run.
    pub(super) fn sweep(&self, rng: &mut ChaCha8Rng) -> Option<Outline> {
        let length = match self.is_given("time_limit") {
            true => self.base.time_limit.as_secs_f64(),
            false => self.calibration.shortest_run().as_secs_f64().max(SWEEP_S),
        };
        let drawn = Vec::from_iter(self.pending.values().flat_map(|run| &run.calls).map(PlannedFault::item));
        let tried = |item: &str| {
            self.coverage.get(Coverage::CALLS, item).tried + u64::from(drawn.iter().any(|it| it == item))
        };
        let faults = self.calls.deal((&self.acts(), length, rng.random_bool(0.5)), &tried, rng);
        (!faults.is_empty()).then(|| self.at_calls(Kind::Calls, faults, rng))
    }

    /// A run in which one node after another is killed, paused or cut off. In a stack, names and the links of clients
    /// fail too.
    pub(super) fn outages(&mut self, rng: &mut ChaCha8Rng) -> Option<Outline> {
        let nodes = self.usual_size();
        let kinds = self.squall.nemeses.iter().filter(|entry| OUTAGES.contains(&entry.effects()));
        let all = kinds.flat_map(|entry| (1..=nodes).map(move |node| format!("{}@n{node}", entry.name)));
        let on_stack = |entry: &Entry| {
            let settings =
                entry.nemesis().map(|nemesis| nemesis.variants().stack_settings).unwrap_or_default();
            Vec::from_iter(settings.iter().map(|setting| format!("{}:{setting}", entry.name)))
        };
        let all = all.chain(self.squall.nemeses.iter().filter(|_| self.target.is_stack()).flat_map(on_stack));
        let all = Vec::from_iter(all.filter(|fault| self.allows(nodes, fault)));
        let step = |nth: usize| {
            let fault = self.dealer.deal_evenly(Kind::Outage.name(), &all, rng)?;
            Some(Step::new(1.0 + nth as f64 * OUTAGE_EVERY_S, rng.random_range(0.2..2.5), fault))
        };
        let steps: Vec<Step> = (0..OUTAGES_IN_RUN).map(step).collect::<Option<_>>()?;
        let time_limit = Duration::from_secs_f64(steps.last()?.end() + 2.0);
        let faults =
            Faults::Written(Script { name: "outages".to_owned(), steps, ..Script::default() }.schedule());
        Some(Outline { faults, time_limit, load: Some(Load::Busy), ..self.outline(Kind::Outage, nodes, rng) })
    }

    /// Learns the calls of a run, and counts its faults at calls.
    pub(super) fn count_calls(
        &mut self,
        (points, journal): (&[CrashPoint], &[FaultEvent]),
        drawn: &Pending,
        is_invalid: bool,
    ) {
        self.calls.add(points, journal);
        let injected = PlannedFault::injected(&drawn.calls, journal);
        if drawn.kind == Kind::Calls {
            injected.iter().for_each(|fault| self.coverage.add(Coverage::CALLS, &fault.item(), true));
            // A run that ends at a broken rule has not tried its later faults.
            for fault in drawn.calls.iter().filter(|fault| !is_invalid && !injected.contains(fault)) {
                self.coverage.add(Coverage::CALLS, &fault.item(), false);
            }
        }
        self.calls.expect(&self.acts(), &mut self.coverage);
    }

    /// Decides the kind of system, after the run that surveyed its calls.
    pub(super) fn end_survey(&mut self) {
        self.shape = match (self.calls.is_application(), self.calls.has_replication()) {
            (false, _) => Shape::Store,
            (true, true) => Shape::Replicated,
            (true, false) => Shape::Application,
        };
        if self.shape == Shape::Application {
            self.calibration.give_up_failover();
            let on_files = self.squall.nemeses.iter().filter(|entry| entry.effects().intersects(ON_FILES));
            // A list of the faults that the system survives asks for them.
            for entry in on_files.filter(|_| self.calls.has_stock() && self.hints.survives.is_none()) {
                self.exclusions.add(entry.name, "stock database");
            }
            self.coverage.forget_untried();
            self.shuffle_cards();
        }
        self.expect_runs();
        self.calls.expect(&self.acts(), &mut self.coverage);
    }

    /// Whether the system is known to be an application.
    pub(crate) fn is_application(&self) -> bool {
        matches!(self.shape, Shape::Application | Shape::Replicated)
    }
}
