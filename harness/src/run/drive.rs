//! The main phase of a run: clients and faults act until the time limit.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use anyhow::Result;
use squall_checkers::history::faults;
use squall_checkers::{Judge, Remark};
use squall_nemeses::{Chaos, Composition, Journal};
use squall_targets::Cluster;
use squall_targets::user_test::commands::Session;
use squall_workloads::generator::{GeneratorExt as _, clients, sleep};
use squall_workloads::interpreter::{Crew, Event, Interpreter, Sink};
use squall_workloads::{Client, Generator};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::loads::Loads;
use super::monitors::Monitors;
use super::obligations::Owed;
use super::start::{Connected, Ready};
use super::{Context, Record};
use crate::controller::ending::Ending;
use crate::controller::overtime;
use crate::controller::readiness::{NemesisClient, RecoveryWait};
use crate::controller::rules::Rules;
use crate::controller::write_probe::Operations;
use crate::environment::supervised;
use crate::programs::checker_event;
use crate::secrets;

/// The clients, the nemesis and the monitors of a run, from its first operation to its final reads.
pub(super) struct Driver<'a> {
    pub(super) run: &'a Context,
    pub(super) ending: &'a Ending,
    pub(super) sink: &'a mut dyn Sink,
    pub(super) record: &'a mut Record,
    pub(super) interpreter: Interpreter,
    pub(super) clients: Connected,
    /// The loads, if they run beside another workload.
    pub(super) loads: Option<Loads>,
    /// The parts that the nemesis process acts with.
    pub(super) nemesis: NemesisClient,
    pub(super) has_faults: bool,
    pub(super) monitors: Monitors,
    pub(super) rules: Rules,
    pub(super) owed: Owed,
    storing_config: Option<JoinHandle<Result<()>>>,
}

/// The operations of a run.
pub(super) struct Generators {
    /// The operations of the clients and of the nemesis, until the time limit.
    pub(super) main: Box<dyn Generator>,
    pub(super) final_reads: Option<Box<dyn Generator>>,
}

impl<'a> Driver<'a> {
    /// Starts the clock of the history, the workers and the monitors.
    pub(super) async fn new(
        run: &'a Context,
        cluster: &Cluster,
        ready: Ready,
        ending: &'a Ending,
        sink: &'a mut dyn Sink,
        record: &'a mut Record,
    ) -> Result<(Driver<'a>, Generators)> {
        let Ready { mut config, workload, schedule, overtime, clients: connected, loads, rules, owed } =
            ready;
        let (spec, target, seed) = (&run.system.spec, &run.system.target, config.seed);
        let mut monitors = Monitors::new(run, cluster, &schedule);
        // This arms the steps at time zero, which the agents must know before the first client starts.
        let Composition { nemeses, generator: faults, final_generator: heal } = schedule.compose(seed);
        monitors.arm(cluster).await?;
        let start = Instant::now();
        config.set_zero(SystemTime::now());
        supervised::begin_history()?;
        let (folder, has_faults) = (run.folder.clone(), !nemeses.is_empty() || run.is_scenario());
        // On another thread, because the file is synced and the clients must not start late.
        let storing_config = Some(tokio::task::spawn_blocking(move || folder.write_config(&config)));
        let journal = Journal::create(&run.folder.faults_path(), start)?;
        let watched = owed.operations.on_nodes(&connected.nodes).watching(workload.generator);
        let nemesis = NemesisClient {
            chaos: Chaos::new(nemeses, journal, cluster.clone(), target.clone(), seed)?,
            recovery_wait: RecoveryWait {
                target: target.clone(),
                cluster: cluster.clone(),
                stop: ending.stop.clone(),
                logs: run.logs(),
                within: run.system.recover_within(),
                allow_unrecovered: spec.allow_unrecovered,
                restarted: Vec::new(),
                doubts: Vec::new(),
            },
            operations: Operations::new(watched),
            start,
            time_limit: Duration::from_secs_f64(run.config.time_limit_s),
        };
        configure(&nemesis.chaos, run, ending).await;
        let crew = Crew {
            concurrency: run.config.concurrency as usize,
            client: connected.pool.clone(),
            nodes: connected.nodes.clone(),
            nemesis: has_faults.then(|| Box::new(nemesis.clone()) as Box<dyn Client>),
        };
        let interpreter =
            Interpreter::new(crew, start, seed, ending.now.subscribe())?.branching(&spec.branches);
        let mut interpreter = monitors.report_to(interpreter);
        // Record these first in the history, so that a run that is killed has them too.
        let checkers = spec.checkers.iter().map(|program| checker_event(program));
        for event in spec.availability.map(Judge::availability_event).into_iter().chain(checkers) {
            monitors.observe(event);
        }
        interpreter.record_observed(sink);
        interpreter = connected.place(interpreter, run, cluster);
        monitors.start(run, &nemesis, ending, has_faults);
        monitors.watch_rules(run, &nemesis, ending, &rules);
        let main = nemesis.operations.clone().rate(run.config.rate_hz.unwrap_or(0.0)).boxed();
        let limit = nemesis.time_limit;
        let (faults, overtime) = if overtime && has_faults {
            (faults, Some(Arc::new(|| true) as overtime::IsNeeded))
        } else if owed.faults.may_be_tried_again()
            && spec.calm_from.is_none()
            && !target.facts().may_be_silent
        {
            let (faults, is_needed) =
                overtime::with_further_tries(faults, &owed.faults, run.folder.faults_path(), limit);
            (faults, Some(is_needed))
        } else {
            (faults, None)
        };
        let limited = overtime::limited(main, faults, limit, overtime);
        let main = overtime::main_phase(limited, has_faults.then_some(heal), connected.commands.as_ref());
        let loads = match loads {
            Some(clients) => Loads::new(run, clients, &owed.loads, start, ending)?,
            None => None,
        };
        let driver = Driver {
            run,
            ending,
            sink,
            record,
            interpreter,
            clients: connected,
            loads,
            nemesis,
            has_faults,
            monitors,
            rules,
            owed,
            storing_config,
        };
        Ok((driver, Generators { main, final_reads: workload.final_generator }))
    }

    /// Runs the main phase, until it is over or the run is ended.
    pub(super) async fn drive(&mut self, mut main: Box<dyn Generator>) -> Result<()> {
        self.sink.event(Event::Phase("running"));
        let driven = self.interpreter.run(main.as_mut(), self.sink);
        let driven = match &mut self.loads {
            Some(loads) => {
                let (is_driven, was_driven) = watch::channel(false);
                let driven = async {
                    let result = driven.await;
                    is_driven.send_replace(true);
                    result
                };
                let goes_on = Arc::new(move || !*was_driven.borrow());
                tokio::try_join!(driven, loads.drive(&self.owed.loads, self.nemesis.time_limit, goes_on))
                    .map(drop)
            }
            None => driven.await,
        };
        supervised::end_pauses()?;
        self.monitors.end_main_phase().await;
        if let Some(storing) = self.storing_config.take()
            && let Err(error) = storing.await?
        {
            self.record.remarks.push(Remark::not_stored("the wall-clock time of its start", error));
        }
        driven
    }

    /// The commands of the workload, or the loads beside it.
    pub(super) fn commands(&self) -> Option<&Session> {
        self.clients.commands.as_ref().or(self.loads.as_ref().map(|loads| &loads.session))
    }

    /// Keeps the history and the display going while waiting for `work`. Returns its result, if it was done before the
    /// `limit` and before the run was ended.
    pub(super) async fn record_during<T>(
        &mut self,
        work: impl Future<Output = T>,
        limit: Duration,
    ) -> Result<Option<T>> {
        let mut idle = clients(sleep(limit));
        tokio::select! {
            biased;
            ended = self.interpreter.run(&mut idle, self.sink) => ended.map(|()| None),
            done = work => Ok(Some(done)),
        }
    }

    /// Ends the monitors, and records their last events and the run's obligations.
    pub(super) async fn finish(mut self) -> Result<()> {
        let run = self.run;
        if let Some(commands) = self.commands().filter(|_| !self.ending.is_stopped()) {
            commands.finish(&faults(&self.record.faults, self.interpreter.now_ns()), self.nemesis.start);
        }
        self.record.remarks.extend(run.system.test.sdk().iter().flat_map(|sdk| sdk.drain()));
        let events = self.monitors.events.clone();
        let exits = self.monitors.exits.clone();
        self.monitors.report_interference(run, self.record).await;
        self.monitors.finish(run, self.record).await?;
        self.record.remarks.extend(run.ledger.finish());
        let is_whole = self.ending.is_whole();
        if let Some(event) = self.owed.gather(run, &self.nemesis, &exits, self.record, is_whole).await? {
            events.send(event)?;
        }
        self.interpreter.record_observed(self.sink);
        let cluster = &self.nemesis.recovery_wait.cluster;
        if let Err(error) = super::procedures::store_standings(run, cluster, self.nemesis.start) {
            self.record.remarks.push(Remark::not_stored("the nodes' versions", error));
        }
        Ok(())
    }
}

async fn configure(chaos: &Chaos, run: &Context, ending: &Ending) {
    chaos.hide_secrets_with(secrets::hidden).await;
    chaos.hurry_at(ending.stop.clone()).await;
    chaos.calm_from(run.system.spec.calm_from.unwrap_or(Duration::MAX)).await;
}
