//! `squall up`: a cluster without a workload. Its folder is laid out like that of a run, but has no history. Each
//! scenario on it is a run of its own.

use std::cell::RefCell;
use std::net::TcpListener;
use std::path::PathBuf;
use std::time::SystemTime;

use anyhow::{Result, anyhow};
use serde_json::json;
use squall_results::{Evidence, Run, RunConfig, Store, Timestamp};
use squall_targets::Cluster;
use squall_targets::agent::LogStamps;
use squall_targets::target::{Published, RunContext};
use squall_targets::user_test::Ledger;

use super::cluster::warm::{self, Past, Warm};
use super::scenario::Scenario;
use super::{Context, Options, Record, System, judge, start_and_record, store};
use crate::controller::crashes;
use crate::controller::hold::socket::Request;
use crate::controller::hold::{self, Control, Held, ManualFaults, Stage};
use crate::controller::readiness::{print_warnings, start_target};
use crate::output::summary;
use crate::secrets::{self, LogWatch};
use crate::signals::Stop;
use crate::{Squall, seed};

/// The subfolder of the results folder that holds the logs of these clusters.
pub(crate) const FOLDER: &str = "up";

/// A cluster to start and to hold.
pub(crate) struct Up<'a> {
    pub(crate) squall: &'a Squall,
    pub(crate) system: &'a System,
    /// The kinds of fault for which the nodes are prepared.
    pub(crate) prepared: &'a [String],
    pub(crate) folder: Run,
    /// The store for the runs of scenarios.
    pub(crate) store: &'a Store,
    pub(crate) json: bool,
}

impl Up<'_> {
    /// Starts the system, publishes these ports, and holds it until the stop.
    pub(crate) async fn run(&self, ports: Vec<(Published, TcpListener)>, stop: Stop) -> Result<()> {
        let system = self.system;
        let run = &self.folder;
        let mut config = RunConfig {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            started: Timestamp::now(),
            target: system.name.clone(),
            target_options: system.stored_options(),
            nodes: system.environment.names(),
            ..RunConfig::default()
        };
        let lock = std::fs::File::open(run.dir())?;
        lock.lock()?;
        config.set_tested(&system.tested());
        config.set_zero(SystemTime::now());
        run.write_config(&config)?;
        system.hide_secrets(&config, run.dir())?;
        system.test.outside.prepare()?;
        let log_watch = LogWatch::start(&self.logs());
        let cluster = system.environment.start(run.id(), &self.logs(), self.prepared).await?;
        let ended = self.hold(&cluster, log_watch, ports, stop).await;
        cluster.close().await;
        secrets::hide_in_run(run, secrets::all());
        ended
    }

    fn logs(&self) -> PathBuf {
        self.folder.dir().join("nodes")
    }

    async fn stamp_logs(&self, cluster: &Cluster) -> Option<LogStamps> {
        let stamps = self.system.environment.stamp_logs(cluster, &self.folder).await;
        stamps.inspect_err(|error| eprintln!("warning  the log lines have no times: {error:#}")).ok()?
    }

    /// Starts the target with the stand-ins of its outside services.
    async fn start(&self, cluster: &Cluster, log_watch: LogWatch, ledger: &Ledger) -> Result<Warm> {
        let target = self.system.target.as_ref();
        let logs = warm::hold(&self.logs()).ok();
        let lasting = logs.as_ref().map_or_else(|| self.logs(), warm::path_of);
        if let Some(test_calls) = cluster.test_calls() {
            test_calls.exclude_programs();
        }
        let program = self.system.start_stand_ins(cluster, seed::fresh(), &lasting, ledger)?;
        let warm = Warm::new(cluster.clone(), program, logs, self.logs(), log_watch);
        let op_timeout = self.system.spec.op_timeout;
        target.configure(&RunContext { needs_clients: false, op_timeout, ..RunContext::default() })?;
        crashes::watch_logs(cluster, &target.crash_rules()).await;
        start_target(target, cluster, &self.logs()).await?;
        Ok(warm)
    }

    async fn hold(
        &self,
        cluster: &Cluster,
        log_watch: LogWatch,
        ports: Vec<(Published, TcpListener)>,
        mut stop: Stop,
    ) -> Result<()> {
        let System { target, environment, .. } = self.system;
        let ledger = Ledger::default();
        hold::prepare(cluster, environment).await;
        let mut stamps = self.stamp_logs(cluster).await;
        let started = tokio::select! {
            started = self.start(cluster, log_watch, &ledger) => started.map(Some),
            () = stop.requested() => Ok(None),
        };
        let warnings = self.system.warnings();
        print_warnings(&warnings);
        let Some(mut warm) = started? else { return Ok(()) };
        let run = &self.folder;
        let nemeses = &self.squall.nemeses;
        let prepared = self.prepared;
        let held = &Held { cluster, target, environment, run, nemeses, prepared, of_run: None };
        let control = &mut Control::open(run.dir())?;
        self.announce(held, control, ports)?;
        loop {
            let mut faults = ManualFaults::new(held).await?;
            let asked = control.serve(&mut faults, Stage::Idle, stop.subscribe()).await;
            faults.finish().await;
            let Some((Request::Begin(name), connection)) = asked else { break };
            drop(stamps);
            let mut scenario = Scenario { name, held, control, asking: Some(connection), wants_json: false };
            match self.perform(&mut scenario, warm, stop, &ledger).await {
                Ok(Some(next)) => (warm, stop) = next,
                Ok(None) => break,
                Err(error) => {
                    scenario.answer(Err(anyhow!("{error:#}"))).await;
                    return Err(error);
                }
            }
            stamps = self.stamp_logs(cluster).await;
        }
        let mut new_warnings = self.system.warnings();
        new_warnings.retain(|warning| !warnings.contains(warning));
        print_warnings(&new_warnings);
        Ok(())
    }

    /// Publishes the ports, and prints how to reach the cluster.
    fn announce(
        &self,
        held: &Held<'_>,
        control: &mut Control,
        ports: Vec<(Published, TcpListener)>,
    ) -> Result<()> {
        let mut published = Vec::new();
        for (port, listener) in ports {
            let address = control.publish(listener, port.replicas(held.cluster), held.cluster)?;
            published.push((address, port));
        }
        let nodes = &held.cluster.nodes;
        if self.json {
            let nodes = Vec::from_iter(
                nodes.iter().map(|handle| json!({ "name": handle.name(), "ip": handle.node.ip })),
            );
            let ports = published
                .iter()
                .map(|(at, port)| json!({ "service": port.service, "port": port.port, "address": at }));
            let folder = std::path::absolute(self.folder.dir())?.display().to_string();
            // One line, because the reader cannot wait for the end of the output.
            println!("{}", json!({ "folder": folder, "nodes": nodes, "ports": Vec::from_iter(ports) }));
        } else {
            let width = nodes.iter().map(|handle| handle.name().len()).fold(8, usize::max);
            nodes.iter().for_each(|handle| println!("{:<width$} {}", handle.name(), handle.node.ip));
            for (at, port) in &published {
                println!("port     {at} leads to {}:{}", port.service, port.port);
            }
            println!("folder   {}", self.folder.dir().display());
        }
        held.introduce(&[]);
        Ok(())
    }

    /// The phases of a scenario. Gives the stack and the stop back, unless the cluster has ended.
    async fn perform(
        &self,
        scenario: &mut Scenario<'_>,
        warm: Warm,
        stop: Stop,
        ledger: &Ledger,
    ) -> Result<Option<(Warm, Stop)>> {
        let plan = scenario.plan(self.squall, self.system, self.store)?;
        let options = Options { quiet: true, ..Options::default() };
        let (run, mut record): (_, Record) =
            Context::new(&plan, options, self.store, stop, ledger.clone(), warm.past.clone())?;
        let mut open = match start_and_record(&run, plan, Some(warm), Some(scenario), &mut record).await {
            Ok(open) => open,
            Err(error) => return run.abandon(error).map(|_| None),
        };
        ledger.renew();
        let verdict = judge::judge(&run, &mut open, &mut record).await?;
        let warm = match open.is_open() {
            true => {
                Some(Warm::keep(open, Past::of_healing(&run, &record), Some(self.logs()), &mut record).await?)
            }
            false => None,
        };
        let lines = RefCell::new(Vec::new());
        let exit = store::finish(&run, record, &verdict, Evidence::default(), None, &|data, report, _| {
            let text = summary::told(data, report, None, scenario.wants_json)?;
            lines.borrow_mut().push(text.trim_end().to_owned());
            Ok(())
        })?;
        scenario.answer(Ok((lines.take(), exit))).await;
        Ok(warm.map(|warm| (warm, run.stop)))
    }
}
