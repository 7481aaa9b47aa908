//! The phases of a run: start the cluster, run clients and nemesis, heal, recover, do the final reads, check, report.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, Result, bail};
use squall_checkers::{FaultEvent, History, Judge, Op, Type};
use squall_nemeses::{Chaos, Composition, Journal, RECOVER, Scene, Schedule, forgotten, network};
use squall_results::{Run, RunConfig};
use squall_targets::systems::file::StartTimeout;
use squall_targets::systems::running::somebody_accepts;
use squall_targets::{Cluster, Target, Unavailable, supervision};
use squall_workloads::client::{MovingClient, TimeoutClient, ValidatedClient};
use squall_workloads::generator::{GeneratorExt as _, clients, clients_and_nemesis, nemesis, once, seq};
use squall_workloads::op_set::{Clients, OpSet};
use squall_workloads::{Client, Node, Workload};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;

use super::crashes::{self, CrashWatch};
use super::ending::Ending;
use super::environment::{Environment, supervised};
use super::key_cleanup::{KeysFile, OwnKeys};
use super::live_check::LiveCheck;
use super::open_cluster::{OpenCluster, not_healed};
use super::points::Points;
use super::preopened::PreopenedClients;
use super::readiness::{
    NemesisClient, RecoveryWait, record_version, start_target, still_runs, why_not_started,
};
use super::recorder::Recorder;
use super::run_log::RunLog;
use super::watcher::Watcher;
use super::write_probe::Operations;
use super::{clocks, hold, overtime, port_owner, secrets};
use crate::event::{All, Event, Sink};
use crate::exit::NothingRan;
use crate::interpreter::{Crew, Interpreter};
use crate::output::progress::Display;

/// How long final reads may take altogether.
const FINAL_MAX: Duration = Duration::from_secs(30);

/// Everything needed to perform one run.
pub(crate) struct Plan {
    /// The configuration that is stored so that the run can be repeated.
    pub(crate) config: RunConfig,
    /// The environment that provides the nodes.
    pub(crate) environment: Environment,
    /// The system under test.
    pub(crate) target: Arc<dyn Target>,
    /// Where the run's keys are, if the cluster outlives the run.
    pub(crate) own_keys: Option<OwnKeys>,
    /// The values of options that must not be stored.
    pub(crate) secrets: Vec<String>,
    /// The operations that the clients perform.
    pub(crate) workload: Workload,
    /// The rate of operations, if it is lower than the usual default in order to bound the size of a set.
    pub(crate) lowered_rate: Option<f64>,
    /// The faults and their timing.
    pub(crate) schedule: Schedule,
    /// Whether the run goes past its time limit until the schedule is over, as a replay does.
    pub(crate) overtime: bool,
    /// The time-out of one operation.
    pub(crate) op_timeout: Duration,
    /// Whether each client thread stays at its node.
    pub(crate) sticky: bool,
    /// Whether to show no progress.
    pub(crate) quiet: bool,
    /// The checkers of the workload, adapted to the model that the target promises.
    pub(crate) judge: Arc<Judge>,
    /// Whether the run continues to its time limit after a violation.
    pub(crate) keep_going: bool,
    /// How long the cluster may take to recover after the last fault.
    pub(crate) recover_within: Duration,
    /// Whether a failure to recover is only a warning.
    pub(crate) allow_unrecovered: bool,
    /// The share of operations that must succeed.
    pub(crate) availability: Option<f64>,
    /// Whether the faults stay active after a violation.
    pub(crate) hold: bool,
    /// The time at which a deterministic run stops its target for the user.
    pub(crate) hold_at: Option<Duration>,
    /// Whether a crash that is a finding ends the run, as a violation does.
    pub(crate) ends_at_crash: bool,
    /// Whether the packets between nodes are captured.
    pub(crate) pcap: bool,
    /// The maximum number of bytes of the nodes' data that an invalid run keeps.
    pub(crate) data_cap: u64,
    /// The target file and the program of a Maelstrom node, of which the run keeps copies.
    pub(crate) target_file: Option<PathBuf>,
    pub(crate) program: Option<PathBuf>,
}

/// The result of a run, before its history is checked.
pub(crate) struct Ran {
    /// The whole history, unless it is long and was left on disk.
    pub(crate) history: Option<History>,
    /// The fault journal.
    pub(crate) faults: Vec<FaultEvent>,
    /// Warnings for the user.
    pub(crate) notes: Vec<String>,
    /// The nemeses that never injected a fault because a machine lacks a feature, each with the missing feature.
    pub(crate) lacking: Vec<(String, Unavailable)>,
    /// Whether a signal or a failure ended the run.
    pub(crate) is_interrupted: bool,
    /// Why the controller stopped early, if it did. The history recorded until then is still checked.
    pub(crate) broken: Option<anyhow::Error>,
}

/// Runs a plan until it ends or `stop` turns true. For a local plan, the caller must already have entered the cell. The
/// caller also closes the cluster.
///
/// # Errors
/// The run could not start. A later failure is returned in [`Ran::broken`], along with everything recorded until then.
pub(crate) async fn run(
    mut plan: Plan,
    run: &Run,
    stop: watch::Receiver<bool>,
) -> Result<(Ran, OpenCluster)> {
    if let Some(rate) = plan.lowered_rate.filter(|_| !plan.quiet) {
        eprintln!(
            "note     The rate is {rate} ops/s, so that the set stays small enough to read; --rate sets another."
        );
    }
    let mut display = Display::new(Duration::from_secs_f64(plan.config.time_limit_s), plan.quiet);
    let [opening, starting, _] = plan.environment.phases();
    display.event(Event::Phase(opening));
    allow_open_files(&plan.config)?;
    crate::sys::return_large_blocks();
    // The hash of a deterministic run covers its whole history.
    let bytes_max = if supervision::is_active() { usize::MAX } else { crate::long_run::bytes_max()? };
    let mut stage = Stage::default();
    if let Err(error) =
        run.keep_inputs(&mut plan.config, plan.target_file.as_deref(), plan.program.as_deref())
    {
        stage.notes.push(format!("The run has no copy of its input files: {error:#}."));
    }
    let logs = run.dir().join("nodes");
    secrets::register(&plan.secrets);
    let log_watch = secrets::LogWatch::start(&logs);
    let prepare = plan.schedule.preparations(plan.config.seed);
    supervised::record(run)?;
    let cluster = plan.environment.start(run.id(), &logs, &prepare).await?;
    display.event(Event::Phase(starting));
    let mut open = OpenCluster {
        cluster: cluster.clone(),
        target: plan.target.clone(),
        environment: plan.environment.clone(),
        unhealed: None,
        run: run.clone(),
        name_for_keys: supervised::name_for_keys(run, &plan.config),
        op_set: plan.workload.op_set.clone(),
        op_timeout: plan.op_timeout,
        data_cap: plan.data_cap,
        display,
        keys_file: None,
        stamps: None,
        log_watch,
        log: None,
    };
    plan.target.seed(plan.config.seed);
    let begun = async {
        if plan.hold {
            hold::prepare(&cluster, &plan.environment).await;
        }
        let exposed = cluster.without_last(plan.target.spared_nodes());
        let scene = Scene { cluster: &exposed, target: plan.target.as_ref() };
        stage.notes.extend(plan.schedule.probe(plan.config.seed, &scene).await?);
        stage.notes.extend(open.start_recording(plan.pcap).await?);
        begin(&plan, &cluster, run, stop.clone(), &mut open.display, &mut open.keys_file).await
    };
    let client = match begun.await {
        Ok(client) => client,
        Err(error) => {
            // Turn off the progress display, so that no further phases are printed before the error.
            open.end_progress();
            open.display = Display::new(Duration::ZERO, true);
            open.close().await.iter().for_each(|warning| eprintln!("warning  {warning}"));
            return Err(supervised::with_warnings(with_missing_file(error, &plan)));
        }
    };
    stage.notes.extend(record_version(plan.target.as_ref(), &cluster, &mut plan.config).await);
    let mut recorder = Recorder::create(&run.history_path(), plan.config.origin())?;
    let log = open.log.insert(RunLog::create(&run.log_path())?);
    let mut ending = Ending::new(stop, network::switch_failure(cluster.clone()));
    let mut live_check = match plan.keep_going {
        true => None,
        false => LiveCheck::new(&plan.judge, ending.now.clone()),
    };
    let mut sinks = All(vec![&mut recorder, log, &mut open.display]);
    sinks.0.extend(live_check.as_mut().map(|live_check| live_check as &mut dyn Sink));
    let held = supervised::hold_after(plan.hold_at);
    let ended = tokio::select! {
        biased;
        held = held => {
            held?;
            hold::hold_stopped(&cluster, run, ending.stop.clone()).await?;
            return Err(hold::Released.into());
        }
        ended = stage.perform(plan, run, &cluster, client, &ending, &mut sinks) => ended,
    };
    stage.notes.extend(live_check.and_then(|live_check| live_check.warning()));
    stage.notes.extend(open.target.warnings());
    stage.notes.extend(network::warning(&cluster).await);
    let failure = ending.failure();
    let is_interrupted = ending.is_stopped() || failure.is_some() || ended.is_err();
    // A run that ends at a violation has no final reads either.
    let is_cut_off = is_interrupted || ending.is_violated();
    if is_interrupted {
        stage.notes.push("The run was interrupted; the verdict covers the recorded part only.".to_owned());
    }
    let recorded = recorder.finish(is_cut_off, bytes_max)?;
    stage.notes.extend(recorded.history.as_ref().map_or(Ok(Vec::new()), |it| supervised::finish(run, it))?);
    // A failure to store the history also breaks the run: a verdict that cannot be rechecked is of little use.
    let broken = failure.or(ended.err()).or(recorded.on_disk.err());
    let Stage { faults, notes, lacking, unhealed } = stage;
    open.unhealed = unhealed;
    Ok((Ran { history: recorded.history, faults, notes, lacking, is_interrupted, broken }, open))
}

/// If the target failed to start on local nodes and a file from its `needs` is missing, adds that file and how to
/// install it to the error.
fn with_missing_file(error: anyhow::Error, plan: &Plan) -> anyhow::Error {
    let applies = error.is::<NothingRan>() && matches!(plan.environment, Environment::Local(_));
    match plan.target.missing_files().first().filter(|_| applies) {
        Some((file, how)) => {
            Unavailable::new(format!("{file} does not exist, and {error:#}"), format!("install it: {how}"))
                .into()
        }
        None => error,
    }
}

/// Raises the limit on open files for the pipes to the agents and the clients' connections: the usual soft limit of
/// 1,024 is too low for 100 nodes. The limit is raised no further than needed, because the nodes inherit it.
fn allow_open_files(config: &RunConfig) -> Result<()> {
    let (nodes, clients) = (config.nodes.len() as u64, u64::from(config.concurrency));
    let wanted = 256 + 16 * nodes + 6 * clients;
    let allowed = crate::sys::allow_open_files(wanted).context("raising the limit on open files")?;
    if allowed < 32 + 4 * nodes + clients {
        bail!(NothingRan(format!(
            "{nodes} nodes and {clients} clients need more than the {allowed} open files that this process may \
             have: raise the hard limit (ulimit -Hn) to {wanted}, or use fewer"
        )));
    }
    Ok(())
}

/// Starts the target, and sets up what its clients need.
async fn begin(
    plan: &Plan,
    cluster: &Cluster,
    run: &Run,
    mut stop: watch::Receiver<bool>,
    sink: &mut dyn Sink,
    keys_file: &mut Option<KeysFile>,
) -> Result<Arc<PreopenedClients>> {
    let logs = &run.dir().join("nodes");
    if let Environment::Running(running) = &plan.environment {
        let accepted = somebody_accepts(running.addresses()).await;
        accepted.map_err(|error| NothingRan(format!("{error:#}")))?;
    }
    crashes::watch_logs(cluster, &plan.target.crash_rules()).await;
    tokio::select! {
        started = start_target(plan.target.as_ref(), cluster, logs) => match started {
            Err(error) if error.is::<StartTimeout>() => bail!(NothingRan(format!("{error:#}"))),
            started => started?,
        },
        () = async { drop(stop.wait_for(|&stop| stop).await) } => {
            let why = why_not_started(plan.target.as_ref(), cluster).await;
            bail!("interrupted while the target was starting{}", why.map(|why| format!(": {why}")).unwrap_or_default())
        }
    }
    let client = plan.target.client_of_run(
        &plan.workload.op_set,
        &supervised::name_for_keys(run, &plan.config),
        logs,
    )?;
    let client = ValidatedClient::of(client, &plan.workload.op_set);
    let client = TimeoutClient::new(Box::new(client), plan.op_timeout);
    let nodes = client_nodes(&plan.config, cluster);
    let client: Arc<dyn Client> = match clients_of(&plan.workload) {
        Clients::Move => Arc::new(MovingClient::new(Box::new(client), nodes.clone())),
        Clients::Leave | Clients::Stay => Arc::new(client),
    };
    *keys_file = plan.own_keys.as_ref().map(|keys| keys.write(run)).transpose()?;
    set_up(client.as_ref(), nodes.first().context("no node serves clients")?).await?;
    sink.event(Event::Phase("starting the clients"));
    let early = tokio::select! {
        early = PreopenedClients::open(client, &nodes, plan.config.concurrency) => early?,
        _ = stop.wait_for(|&stop| stop) => bail!("interrupted while the clients were starting"),
    };
    still_runs(cluster, logs).await?;
    port_owner::refuse(cluster, &plan.config.nemeses, &plan.environment, plan.target.as_ref()).await?;
    Ok(Arc::new(early))
}

/// Whether a workload's clients stay at their node, leave it or move between nodes during a run.
fn clients_of(workload: &Workload) -> Clients {
    OpSet::find(&workload.op_set).map_or(Clients::Leave, |op_set| op_set.clients)
}

/// The nodes to which clients connect.
fn client_nodes(config: &RunConfig, cluster: &Cluster) -> Vec<Node> {
    let names = config.client_nodes();
    cluster
        .nodes
        .iter()
        .filter(|node| names.contains(&node.name()))
        .map(|handle| handle.node.clone())
        .collect()
}

async fn set_up(client: &dyn Client, node: &Node) -> Result<()> {
    let mut client = client.open(node).await.context("no client could be opened for the setup")?;
    client.setup().await.map_err(|error| {
        NothingRan(format!("the setup of the workload failed: {}", secrets::hidden(format!("{error:#}"))))
    })?;
    client.close().await;
    Ok(())
}

/// The results collected during a run, which are kept even if the run does not finish.
#[derive(Default)]
struct Stage {
    faults: Vec<FaultEvent>,
    notes: Vec<String>,
    lacking: Vec<(String, Unavailable)>,
    /// The faults that stay active because the cluster will be held.
    unhealed: Option<(Chaos, RecoveryWait)>,
}

impl Stage {
    /// The main phase, healing, recovery and the final phase.
    async fn perform(
        &mut self,
        plan: Plan,
        run: &Run,
        cluster: &Cluster,
        client: Arc<PreopenedClients>,
        ending: &Ending,
        sink: &mut dyn Sink,
    ) -> Result<()> {
        let Plan {
            mut config,
            target,
            workload,
            schedule,
            sticky,
            recover_within,
            allow_unrecovered,
            overtime,
            hold,
            ends_at_crash,
            availability,
            ..
        } = plan;
        let nodes = client_nodes(&config, cluster);
        let triggers = schedule.triggers();
        let points = schedule.records_points().then(|| Points {
            triggers: triggers.clone(),
            target: target.clone(),
            cluster: cluster.without_last(target.spared_nodes()),
        });
        let Composition { nemeses, generator: faults, final_generator: heal } = schedule.compose(config.seed);
        if let Some(points) = &points {
            points.begin().await?;
        }
        let start = Instant::now();
        config.set_zero(SystemTime::now());
        // On another thread, because the file is synced and the clients must not start late.
        let (folder, stored) = (run.clone(), config.clone());
        let storing_zero = tokio::task::spawn_blocking(move || folder.write_config(&stored));
        let has_nemesis = !nemeses.is_empty();
        let skews = nemeses.iter().any(|nemesis| nemesis.fault() == "clock");
        let journal = Journal::create(&run.faults_path(), start)?;
        let chaos = Chaos::new(nemeses, journal, cluster.clone(), target.clone(), config.seed)?;
        chaos.hide_secrets_with(secrets::hidden).await;
        let mut recovery_wait = RecoveryWait {
            target,
            cluster: cluster.clone(),
            stop: ending.stop.clone(),
            logs: run.dir().join("nodes"),
            within: recover_within,
            allow_unrecovered,
            restarted: Vec::new(),
        };
        let time_limit = Duration::from_secs_f64(config.time_limit_s);
        // In workloads that pin clients to their nodes, a client's operations depend on its earlier ones.
        let stays = clients_of(&workload) == Clients::Stay;
        let operations = Operations::new(workload.generator);
        let hands = NemesisClient {
            chaos: chaos.clone(),
            recovery_wait: recovery_wait.clone(),
            operations: operations.clone(),
            start,
            time_limit,
        };
        let crew = Crew {
            concurrency: config.concurrency as usize,
            client: client.clone(),
            nodes: nodes.clone(),
            nemesis: has_nemesis.then(|| Box::new(hands) as Box<dyn Client>),
        };
        let (healing, healed) = watch::channel(false);
        let interpreter = Interpreter::new(crew, start, config.seed, ending.now.subscribe())?
            .with_errors_as(secrets::hidden);
        let (events, observed) = mpsc::unbounded_channel();
        let mut interpreter = interpreter.healed(healed).observing(observed);
        if let Some(share) = availability {
            // Record this first in the history, so that a run that is killed has it too.
            let _ = events.send(Judge::availability_event(share));
            interpreter.record_observed(sink);
        }
        if sticky || stays {
            interpreter = interpreter.sticky();
        }
        let mut healer = JoinSet::new();
        let held = hold.then(|| ending.stop.clone());
        healer.spawn(heal_at_the_end(chaos.clone(), points.clone(), ending.now.subscribe(), held, healing));
        let mut sampler = JoinSet::new();
        if skews {
            sampler.spawn(clocks::sample(cluster.clone(), run.clocks_path(), start));
        }

        let mut watcher = JoinSet::new();
        if has_nemesis {
            let (target, logs) = (recovery_wait.target.clone(), recovery_wait.logs.clone());
            let (triggers, cluster) = (triggers.clone(), cluster.clone());
            let leaders = (cluster.nodes.len() > 1).then(|| run.clone());
            watcher.spawn(Watcher { triggers, target, cluster, logs, leaders, start }.watch());
        }

        let (end_watch, watch_ends) = oneshot::channel();
        let (rules, journal) = (recovery_wait.target.crash_rules(), run.faults_path());
        let crash_watch = CrashWatch {
            cluster: cluster.clone(),
            rules,
            journal,
            start,
            allow_unrecovered,
            events: events.clone(),
            found: ends_at_crash.then(|| ending.now.clone()),
        };
        // The task also ends when the sender is dropped.
        let crash_watch = tokio::spawn(crash_watch.watch(watch_ends));

        let mut point_watcher = JoinSet::new();
        if let Some(points) = points.clone() {
            point_watcher.spawn(points.watch(start, time_limit));
        }
        let main = operations.clone().rate(config.rate_hz.unwrap_or(0.0)).boxed();
        let [main, faults] = overtime::limited(main, faults, time_limit, overtime && has_nemesis);
        sink.event(Event::Phase("running"));
        let outcome = if has_nemesis {
            // In-flight operations may block for as long as the faults last, so healing does not wait for them.
            let faults = seq([faults, heal]);
            interpreter.run(&mut clients_and_nemesis(main, faults), sink).await
        } else {
            interpreter.run(&mut clients(main), sink).await
        };
        drop(watcher);
        if let Some(points) = &points {
            points.disarm().await;
        }
        if let Err(error) = storing_zero.await? {
            self.notes.push(format!("The wall-clock start time was not stored: {error:#}."));
        }
        let unhealed = if hold && ending.is_violated() && outcome.is_ok() {
            sink.event(Event::Phase("violation found"));
            self.unhealed = Some((chaos.clone(), recovery_wait.clone()));
            Vec::new()
        } else {
            sink.event(Event::Phase(if ending.is_violated() {
                "violation found, healing"
            } else {
                "healing"
            }));
            // All faults are healed, however the run ended. Healing a fault a second time does nothing.
            recovery_wait.heal(&chaos, outcome.is_ok() && !ending.is_violated()).await
        };
        self.notes.extend(unhealed.iter().map(not_healed));
        self.faults = chaos.events().await;
        self.lacking = chaos.lacking().await;
        outcome?;
        let last_phases = async {
            if ending.is_stopped() || ending.is_violated() {
                return Ok(());
            }
            self.notes.extend(triggers.unmet());
            sink.event(Event::Phase("waiting for recovery"));
            let probe = if has_nemesis { recover_within } else { Duration::ZERO };
            let mut probe = operations.probe(probe);
            let (recovery, probed) = tokio::join!(
                recovery_wait.last(&operations, &self.faults, &unhealed),
                interpreter.run(&mut probe, sink)
            );
            probed?;
            if let Some(mut recovery) = recovery {
                self.notes.extend(recovery_wait.notes(&recovery).await);
                self.notes.extend(forgotten(&self.faults, cluster.nodes.len()));
                if has_nemesis {
                    if let Some(expected) = &mut recovery.expected {
                        expected.write_error = operations.write_error();
                    }
                    recovery
                        .recovery
                        .silent
                        .values_mut()
                        .for_each(|error| *error = secrets::hidden(error.clone()));
                    let line = Op::new(RECOVER).kind(Type::Info).value(serde_json::to_value(&recovery)?);
                    interpreter.run(&mut nemesis(once(line)), sink).await?;
                }
            }
            if let Some(generator) = workload.final_generator {
                sink.event(Event::Phase("final reads"));
                interpreter.return_to_nodes()?;
                if !stays {
                    interpreter.renew_clients()?;
                    // Ignore the error: if no client is ready, the final reads report the reason.
                    let _ = client.refill(&nodes, config.concurrency).await;
                }
                interpreter.run(&mut clients(generator.time_limit(FINAL_MAX)), sink).await?;
            }
            if let Some(count) = recovery_wait.target.messages_between_servers().await {
                let _ = events.send(Judge::messages_event(count));
            }
            anyhow::Ok(())
        };
        let ended = last_phases.await;
        if let Some(points) = &points {
            self.notes.extend(points.store(run, &self.faults).await);
        }
        let _ = end_watch.send(());
        self.notes.extend(crash_watch.await?);
        interpreter.record_observed(sink);
        ended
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
