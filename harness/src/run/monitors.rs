//! The tasks that watch a cluster beside its clients: for crashes, crash points, clocks, the events that the schedule
//! waits for, and an early end of the run.

use anyhow::Result;
use squall_checkers::{Judge, Op, Remark};
use squall_nemeses::{Chaos, Effects, Schedule, Triggers};
use squall_targets::Cluster;
use squall_targets::user_test::program::ACTIONS;
use squall_workloads::interpreter::Interpreter;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::{JoinHandle, JoinSet};

use super::{Context, Record, commands};
use crate::controller::clocks;
use crate::controller::crashes::CrashWatch;
use crate::controller::crashes::Exits;
use crate::controller::ending::Ending;
use crate::controller::points::Points;
use crate::controller::readiness::NemesisClient;
use crate::controller::rules::{self, Rules};
use crate::controller::watcher::Watcher;
use crate::environment::Feature;

/// The monitors of a run. Dropping this ends them.
pub(super) struct Monitors {
    triggers: Triggers,
    pub(super) points: Option<Points>,
    pub(super) exits: Exits,
    /// Takes events for the history.
    pub(super) events: mpsc::UnboundedSender<Op>,
    /// Turns true when the faults of a run that ends early are healed.
    healed: watch::Sender<bool>,
    /// The tasks that end with the main phase.
    of_main_phase: JoinSet<()>,
    of_whole_run: JoinSet<()>,
    /// The search for crashes, and the sender that asks it for a last look. Dropping the sender does so, too.
    crashes: Option<(JoinHandle<Vec<Remark>>, oneshot::Sender<()>)>,
}

impl Monitors {
    pub(super) fn new(run: &Context, cluster: &Cluster, schedule: &Schedule) -> Monitors {
        let (target, triggers) = (&run.system.target, schedule.triggers());
        let points = schedule.recording().map(|_| Points {
            counts_per_action: schedule.is_once_per_action(),
            ..Points::new(triggers.clone(), target, cluster)
        });
        let (events, healed) = (mpsc::unbounded_channel().0, watch::Sender::new(false));
        let (of_main_phase, of_whole_run) = (JoinSet::new(), JoinSet::new());
        Monitors {
            triggers,
            points,
            exits: Exits::default(),
            events,
            healed,
            of_main_phase,
            of_whole_run,
            crashes: None,
        }
    }

    /// Arms the crash points that the first operation of a client may reach.
    pub(super) async fn arm(&self, cluster: &Cluster) -> Result<()> {
        let Some(points) = &self.points else { return Ok(()) };
        points.begin(cluster).await
    }

    /// Makes the interpreter receive the monitors' events.
    pub(super) fn report_to(&mut self, interpreter: Interpreter) -> Interpreter {
        let observed;
        (self.events, observed) = mpsc::unbounded_channel();
        interpreter.healed(self.healed.subscribe()).observing(observed).woken_by(self.triggers.changes())
    }

    pub(super) fn watches_calls(&self) -> bool {
        self.points.is_some()
    }

    /// Adds an event to the history.
    pub(super) fn observe(&self, event: Op) {
        // The receiver lives as long as the interpreter.
        let _ = self.events.send(event);
    }

    pub(super) fn start(
        &mut self,
        run: &Context,
        nemesis: &NemesisClient,
        ending: &Ending,
        has_faults: bool,
    ) {
        let (cluster, target, start) = (&nemesis.recovery_wait.cluster, &run.system.target, nemesis.start);
        let (chaos, points, healed) = (nemesis.chaos.clone(), self.points.clone(), self.healed.clone());
        let held = run.options.hold.then(|| ending.stop.clone());
        self.of_whole_run.spawn(heal_at_the_end(chaos, points, ending.now.subscribe(), held, healed));
        if run.faults.iter().any(|(_, effects)| effects.contains(Effects::SKEWS_CLOCKS)) {
            self.of_whole_run.spawn(clocks::sample(cluster.clone(), run.folder.clocks_path(), start));
        }
        // A deterministic run must not depend on whether a fault is planned for later.
        if has_faults || run.system.spec.deterministic {
            let (triggers, target, cluster) = (self.triggers.clone(), target.clone(), cluster.clone());
            let leaders = (cluster.nodes.len() > 1).then(|| run.folder.clone());
            let watcher = Watcher { triggers, target, cluster, logs: run.logs(), leaders, start };
            self.of_main_phase.spawn(watcher.watch());
        }
        if let Some(sdk) = run.system.test.sdk().filter(|_| has_faults) {
            let (requests, chaos) = (sdk.quiet_until(), nemesis.chaos.clone());
            self.of_whole_run.spawn(commands::stop_faults(requests, chaos, self.events.clone()));
        }
        if run.system.environment.has(Feature::CrashDetection) {
            let crashes = CrashWatch {
                cluster: cluster.clone(),
                rules: target.crash_rules(),
                without_policy: target.facts().without_policy,
                journal: run.folder.faults_path(),
                earlier: run.past.healing.clone(),
                logs: run.local_logs(),
                effects: run.faults.clone(),
                start,
                allow_unrecovered: run.system.spec.allow_unrecovered,
                exits: self.exits.clone(),
                events: self.events.clone(),
                found: run.options.shortcuts.ends_at_crash.then(|| ending.now.clone()),
            };
            let (end, ends) = oneshot::channel();
            self.crashes = Some((tokio::spawn(crashes.watch(ends)), end));
        }
        if let Some(points) = &mut self.points {
            points.start = start;
            self.of_whole_run.spawn(points.clone().watch(nemesis.time_limit));
        }
    }

    /// Records the evaluations of rules from now on, and starts those that squall makes itself.
    pub(super) fn watch_rules(
        &mut self,
        run: &Context,
        nemesis: &NemesisClient,
        ending: &Ending,
        polled: &Rules,
    ) {
        let (events, end) = (self.events.clone(), ending.now.clone());
        rules::record(&run.ledger, nemesis.start, events, end, run.system.spec.keep_going);
        if !polled.is_empty() {
            self.of_whole_run.spawn(polled.clone().poll(nemesis.chaos.clone(), run.past.healing.is_none()));
        }
    }

    pub(super) async fn end_main_phase(&mut self) {
        self.of_main_phase.abort_all();
        if let Some(points) = &self.points {
            points.disarm().await;
        }
    }

    /// Records the calls that have failed because of squall's relay or its certificates.
    pub(super) async fn report_interference(&self, run: &Context, record: &mut Record) {
        let had_faults = run.past.healing.is_some() || !record.faults.is_empty();
        let mut doubts = run.system.test.outside.refusals(had_faults);
        // The code behind such a call was not tested, even if nothing is violated.
        record.doubts.extend(doubts.clone());
        if let Some(points) = &self.points {
            doubts.extend(points.losses().await);
        }
        let accepted = run.system.accepted();
        doubts.retain(|doubt| !doubt.name.is_among(&accepted));
        if !doubts.is_empty() {
            self.observe(Judge::interference_event(&doubts));
        }
    }

    /// Stores the crash points, and looks for crashes a last time.
    pub(super) async fn finish(self, run: &Context, record: &mut Record) -> Result<()> {
        if let Some(points) = &self.points {
            let (calls, remarks) = points.store(&run.folder, &record.faults, run.op_set == ACTIONS).await;
            record.calls = calls;
            record.remarks.extend(remarks);
        }
        if let Some((crashes, end)) = self.crashes {
            drop(end);
            record.remarks.extend(crashes.await?);
        }
        Ok(())
    }
}

/// Heals as soon as the run ends early, because in-flight operations may block for as long as the faults last. Faults
/// that cannot be healed here are retried and reported once those operations have ended. For a run that will be held,
/// `held` is its stop signal, and the run is healed here only if that signal ended it.
async fn heal_at_the_end(
    chaos: Chaos,
    points: Option<Points>,
    mut now: watch::Receiver<bool>,
    held: Option<watch::Receiver<bool>>,
    healed: watch::Sender<bool>,
) {
    if now.wait_for(|&now| now).await.is_ok() {
        if let Some(points) = points {
            points.disarm().await;
        }
        if held.is_none_or(|stop| *stop.borrow()) {
            chaos.heal_all().await;
        }
        healed.send_replace(true);
    }
}
