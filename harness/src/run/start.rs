//! The first phase of a run: start the nodes, the target and the clients.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Error, Result, bail};
use squall_checkers::Remark;
use squall_nemeses::{Scene, Schedule};
use squall_results::RunConfig;
use squall_targets::NodeHandle;
use squall_targets::target::RunContext;
use squall_targets::user_test::commands::{COMMANDS, Session};
use squall_targets::user_test::program::{self, ACTIONS};
use squall_targets::{Cluster, Unavailable};
use squall_workloads::client::{ClientStarts, MovingClient, TimeoutClient, ValidatedClient};
use squall_workloads::interpreter::{Event, Interpreter, Sink as _};
use squall_workloads::op_set::{Clients, OpSet};
use squall_workloads::{Client, Node, Op, Workload};

use super::cluster::OpenCluster;
use super::cluster::warm::Warm;
use super::obligations::Owed;
use super::{Context, Plan, Record, commands, procedures};
use crate::controller::preopened::PreopenedClients;
use crate::controller::readiness::{
    print_warnings, record_version, start_target, still_runs, why_not_started,
};
use crate::controller::rules::Rules;
use crate::controller::{crashes, hold, port_owner};
use crate::environment::supervised;
use crate::exit::NothingRan;
use crate::output::progress::Display;

/// The clients and the faults of a run whose target answers.
pub(super) struct Ready {
    /// The configuration, with the server's version.
    pub(super) config: RunConfig,
    pub(super) workload: Workload,
    pub(super) schedule: Schedule,
    /// Whether the run goes past its time limit until the schedule is over.
    pub(super) overtime: bool,
    pub(super) clients: Connected,
    /// The clients of the loads, if these run beside another workload.
    pub(super) loads: Option<Connected>,
    pub(super) rules: Rules,
    pub(super) owed: Owed,
}

/// The open clients of a run.
pub(super) struct Connected {
    pub(super) pool: Arc<PreopenedClients>,
    pub(super) starts: ClientStarts,
    /// The nodes to which clients connect.
    pub(super) nodes: Vec<Node>,
    /// Whether each client is pinned to its node, because its operations depend on its earlier ones.
    pub(super) are_pinned: bool,
    /// The running test program.
    pub(super) program: Option<program::Session>,
    /// The commands, in a run of that workload.
    pub(super) commands: Option<Session>,
}

impl Connected {
    /// Tells the interpreter when these clients may change nodes.
    pub(super) fn place(
        &self,
        mut interpreter: Interpreter,
        run: &Context,
        cluster: &Cluster,
    ) -> Interpreter {
        if run.system.target.roster().is_some() && !self.are_pinned {
            let nodes: Vec<NodeHandle> =
                self.nodes.iter().filter_map(|node| cluster.node(&node.name)).cloned().collect();
            let holds_locks = OpSet::find(&run.op_set).is_some_and(|op_set| op_set.holds_locks());
            interpreter = interpreter.following(
                Box::new(move |position| nodes.get(position).is_none_or(NodeHandle::is_member)),
                !holds_locks,
            );
        }
        if run.system.spec.sticky || self.are_pinned { interpreter.sticky() } else { interpreter }
    }
}

fn context_for_target(run: &Context) -> RunContext {
    RunContext {
        name: supervised::name_for_keys(&run.folder, &run.config),
        op_set: run.op_set.clone(),
        needs_clients: !run.is_scenario() && ![ACTIONS, COMMANDS].contains(&run.op_set.as_str()),
        seed: run.config.seed,
        op_timeout: run.system.spec.op_timeout,
        logs: Some(run.logs()),
        endpoints: Vec::new(),
    }
}

/// Starts everything that the workload needs. After an error, nothing is left running.
pub(super) async fn start<'a>(
    run: &'a Context,
    plan: Plan,
    warm: Option<Warm>,
    record: &mut Record,
) -> Result<(OpenCluster<'a>, Ready)> {
    let Plan { workload, mut schedule, overtime, actions, .. } = plan;
    let target = run.system.target.as_ref();
    let mut config = run.config.clone();
    allow_open_files(&config)?;
    crate::sys::return_large_blocks();
    supervised::record(&run.folder)?;
    target.configure(&context_for_target(run))?;
    let is_warm = warm.is_some();
    let mut open = if let Some(warm) = warm { warm.open(run).await } else { OpenCluster::start(run).await }?;
    if let Some(sdk) = run.system.test.sdk() {
        sdk.report_to(&run.ledger);
    }
    let started = async {
        if run.options.hold {
            hold::prepare(&open.cluster, &run.system.environment).await;
        }
        let exposed = open.cluster.without_last(target.spared_nodes());
        record.remarks.extend(schedule.probe(config.seed, &Scene::new(&exposed, target)).await?);
        record.remarks.extend(open.start_recording().await?);
        if !is_warm {
            open.program =
                run.system.start_stand_ins(&open.cluster, config.seed, &open.lasting_logs(), &run.ledger)?;
            start_system(run, &open).await?;
        }
        procedures::verify(run).await?;
        let commands = commands::begin(run, &open.cluster, &open.serving()).await?;
        let beside = commands::begin_beside(run, &open.cluster, &open.serving()).await?;
        let rules = start_rules(run, &mut open, commands.as_ref().or(beside.as_ref())).await?;
        let loads = match beside {
            Some(loads) => Some(clients_of_commands(&open, loads, commands::threads_of_loads(run)).await?),
            None => None,
        };
        let clients = match commands {
            Some(commands) => clients_of_commands(&open, commands, run.config.concurrency).await?,
            None => start_clients(run, &mut open).await?,
        };
        anyhow::Ok((clients, loads, rules))
    };
    match started.await {
        Ok((clients, loads, rules)) => {
            record.remarks.extend(record_version(target, &open.cluster, &mut config).await);
            let config = config
                .with_client_nodes(|position| clients.nodes.contains(&open.cluster.nodes[position].node));
            let workload = clients
                .commands
                .as_ref()
                .map_or(workload, |commands| commands.workload(config.concurrency as usize));
            let owed = Owed::list(run, &schedule, &actions);
            Ok((open, Ready { config, workload, schedule, overtime, clients, loads, rules, owed }))
        }
        Err(error) => {
            // Turn off the progress display, so that no further phases are printed before the error.
            std::mem::replace(&mut open.display, Display::new(Duration::ZERO, true)).finish();
            let mut closing = Record::default();
            open.close(&mut closing).await;
            let mut warnings = run.system.warnings();
            warnings.extend(closing.remarks.iter().map(Remark::to_string));
            print_warnings(&warnings);
            Err(supervised::with_warnings(with_missing_file(error, run)))
        }
    }
}

/// If the target failed to start on local nodes and a file from its `needs` is missing, adds that file and how to
/// install it to the error.
fn with_missing_file(error: anyhow::Error, run: &Context) -> anyhow::Error {
    let applies = error.is::<NothingRan>() && run.system.environment.is_local();
    match run.system.target.facts().missing_files.first() {
        Some((file, how)) if applies => {
            Unavailable::new(format!("{file} does not exist, and {error:#}"), format!("install it: {how}"))
                .into()
        }
        _ => error,
    }
}

/// Raises the limit on open files for the pipes to the agents and the clients' connections: the usual soft limit of
/// 1,024 is too low for 100 nodes. The limit is raised no further than needed, because the nodes inherit it.
fn allow_open_files(config: &RunConfig) -> Result<()> {
    let nodes = config.nodes.len() as u64;
    let clients = u64::from(config.concurrency);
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

/// Starts the target, and waits until it answers.
async fn start_system(run: &Context, open: &OpenCluster<'_>) -> Result<()> {
    let target = run.system.target.as_ref();
    let cluster = &open.cluster;
    let logs = run.logs();
    if let Some(running) = run.system.environment.running() {
        running.accepts_clients().await?;
    }
    procedures::leave_out_newcomers(&run.system, cluster)?;
    crashes::watch_logs(cluster, &target.crash_rules()).await;
    tokio::select! {
        started = start_target(target, cluster, &logs) => started,
        () = run.stop.requested() => {
            let why = why_not_started(target, cluster).await.map(|why| format!(": {why}"));
            bail!("interrupted while the target was starting{}", why.unwrap_or_default())
        }
    }
}

/// Starts the test program, unless there is none or it is running. Returns all rules that squall evaluates.
async fn start_rules(run: &Context, open: &mut OpenCluster<'_>, commands: Option<&Session>) -> Result<Rules> {
    let system = &run.system;
    let mut rules = match &system.test.declared {
        Some(declared) => declared.rules(&open.cluster, &open.serving(), &run.logs()).map_err(nothing_ran)?,
        None => Vec::new(),
    };
    if system.test.program.is_some() {
        let first = open.serving().nodes.first().context("no node serves clients")?.node.clone();
        open.program = match &open.program {
            Some(running) => Some(running.on(&first)),
            None => system.start_program(
                &open.cluster,
                &first,
                run.config.seed,
                &open.lasting_logs(),
                &run.ledger,
            )?,
        };
    }
    if let Some(session) = &open.program {
        tokio::select! {
            done = session.set_up(system.target.ready_within()) => {
                done.context("the set-up of the test program failed").map_err(nothing_ran)?;
            }
            () = run.stop.requested() => bail!("interrupted during the set-up of the test program"),
        }
        rules.extend(session.rules(&open.serving().nodes));
    }
    if let Some(commands) = commands {
        tokio::select! {
            biased;
            of_suites = commands.rules_of_suites(&open.cluster, run.op_set == COMMANDS) => {
                rules.extend(of_suites.map_err(nothing_ran)?);
            }
            () = run.stop.requested() => bail!("interrupted while the suites ran without faults"),
        }
    }
    Ok(Rules::new(rules, run.ledger.clone(), procedures::gate(run).cloned().unwrap_or_default()))
}

fn nothing_ran(error: Error) -> NothingRan {
    NothingRan(format!("{error:#}"))
}

/// Sets up the workload's data, and opens a client for each thread.
async fn start_clients(run: &Context, open: &mut OpenCluster<'_>) -> Result<Connected> {
    let system = &run.system;
    let mut client = open.client()?;
    // An action may have the name of a built-in operation, and any value.
    if run.op_set != ACTIONS {
        client = Box::new(ValidatedClient::of(client, &run.op_set));
    }
    let bounded = TimeoutClient::new(client, system.spec.op_timeout);
    let starts = bounded.starts();
    let mut client: Box<dyn Client> = Box::new(bounded);
    if let Some(gate) = procedures::gate(run) {
        client = gate.guard(client);
        if let Some(probe) =
            OpSet::find(&run.op_set).and_then(|op_set| op_set.question()).filter(Op::only_reads)
        {
            gate.read_with(open.client()?.into(), probe);
        }
    }
    let nodes = Vec::from_iter(open.serving().nodes.into_iter().map(|handle| handle.node));
    let placement = OpSet::find(&run.op_set).map_or(Clients::Leave, |op_set| op_set.clients);
    let client: Arc<dyn Client> = match placement {
        Clients::Move => Arc::new(MovingClient::new(client, nodes.clone())),
        Clients::Leave | Clients::Stay => client.into(),
    };
    open.keys_file = system.own_keys(&run.op_set).map(|keys| keys.write(&run.folder)).transpose()?;
    tokio::select! {
        done = set_up(client.as_ref(), nodes.first().context("no node serves clients")?) => done?,
        () = run.stop.requested() => {
            remove_keys_briefly(open).await;
            bail!("interrupted during the setup of the workload")
        }
    }
    open.display.event(Event::Phase("starting the clients"));
    let members = Vec::from_iter(open.serving().members().nodes.into_iter().map(|handle| handle.node));
    let pool = tokio::select! {
        pool = PreopenedClients::open(client, &members, run.config.concurrency) => Arc::new(pool?),
        () = run.stop.requested() => bail!("interrupted while the clients were starting"),
    };
    still_runs(&open.cluster, &run.logs()).await?;
    port_owner::refuse(&open.cluster, &run.faults, &system.environment, system.target.as_ref()).await?;
    Ok(Connected {
        pool,
        starts,
        nodes,
        are_pinned: placement == Clients::Stay,
        commands: None,
        program: open.program.clone(),
    })
}

/// The clients that run commands. They have no time-out, since a command may last for the whole run.
async fn clients_of_commands(open: &OpenCluster<'_>, commands: Session, threads: u32) -> Result<Connected> {
    let mut nodes = Vec::from_iter(open.cluster.nodes.iter().map(|handle| handle.node.clone()));
    nodes.retain(|node| commands.nodes().contains(&node.name));
    let pool = PreopenedClients::open(Arc::new(commands.clone()), &nodes, threads).await?;
    let (pool, starts) = (Arc::new(pool), ClientStarts::default());
    Ok(Connected { pool, starts, nodes, are_pinned: true, commands: Some(commands), program: None })
}

/// Removes the keys of an interrupted set-up. A server that has not answered the set-up may not answer this either.
async fn remove_keys_briefly(open: &mut OpenCluster<'_>) {
    const LIMIT: Duration = Duration::from_secs(2);
    let Some(file) = open.keys_file.take() else { return };
    let late = Remark::KeysRemain { error: Some("it does not answer".to_owned()) };
    if let Some(remark) = tokio::time::timeout(LIMIT, open.remove_keys(file)).await.unwrap_or(Some(late)) {
        eprintln!("warning  {remark}");
    }
}

async fn set_up(client: &dyn Client, node: &Node) -> Result<()> {
    let mut client = client.open(node).await.context("no client could be opened for the setup")?;
    client
        .setup()
        .await
        .map_err(|error| NothingRan(format!("the setup of the workload failed: {error:#}")))?;
    client.close().await;
    Ok(())
}
