//! A cluster whose history is complete. It stays up until the verdict is known, so that it can be held and examined.

mod rereads;

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use futures_util::future::join_all;
use squall_checkers::{Anomaly, FaultEvent, History};
use squall_nemeses::{Chaos, network};
use squall_results::{Evidence, KeptData, Run, RunConfig};
use squall_targets::agent::LogStamps;
use squall_targets::{Cluster, Target, supervision};
use squall_workloads::Client;

use super::environment::Environment;
use super::key_cleanup::{self, KeysFile};
use super::readiness::RecoveryWait;
use super::run_log::RunLog;
use super::secrets::{self, LogWatch};
use crate::event::{Event, Sink as _};
use crate::output::progress::Display;

/// The nodes of a run, and every resource that must be released with them.
pub(crate) struct OpenCluster {
    pub(crate) cluster: Cluster,
    pub(crate) target: Arc<dyn Target>,
    pub(crate) environment: Environment,
    /// The still active faults of a run whose cluster will be held.
    pub(crate) unhealed: Option<(Chaos, RecoveryWait)>,
    pub(super) run: Run,
    /// The name from which clients derive their keys.
    pub(super) name_for_keys: String,
    pub(super) op_set: String,
    pub(super) op_timeout: Duration,
    /// The maximum number of bytes of data to keep, summed over all nodes.
    pub(super) data_cap: u64,
    pub(super) display: Display,
    pub(super) keys_file: Option<KeysFile>,
    pub(super) stamps: Option<LogStamps>,
    pub(super) log_watch: LogWatch,
    /// The lock on this log shows `squall heal` that the run is still in progress.
    pub(super) log: Option<RunLog>,
}

impl OpenCluster {
    /// Starts timestamping the logs and counting packets. Failures are returned as warnings: a run works without
    /// either.
    ///
    /// # Errors
    /// A packet capture was requested and cannot be made.
    pub(super) async fn start_recording(&mut self, pcap: bool) -> Result<Vec<String>> {
        let stamps = stamp_logs(&self.cluster, &self.environment, &self.run).await;
        let failed = stamps.map(|stamps| self.stamps = stamps).err();
        let mut warnings =
            Vec::from_iter(failed.map(|error| format!("The log lines have no times: {error:#}.")));
        let capture = pcap.then(|| std::path::absolute(self.run.pcap_path())).transpose()?;
        let has_packets = matches!(self.environment, Environment::Local(_)) && !supervision::is_active();
        if has_packets && (self.cluster.nodes.len() > 1 || pcap) {
            match network::count_traffic(&self.cluster, capture.as_deref()).await {
                Err(error) if pcap => return Err(error.context("--pcap")),
                Err(error) => warnings.push(format!("The packets between nodes are not counted: {error:#}.")),
                Ok(()) => {}
            }
        }
        Ok(warnings)
    }

    /// Removes the progress line from the terminal.
    pub(crate) fn end_progress(&self) {
        self.display.finish();
    }

    /// Heals the faults of a run that was held. Returns warnings, and the journal if it has grown.
    pub(crate) async fn heal(&mut self) -> (Vec<String>, Option<Vec<FaultEvent>>) {
        let Some((chaos, mut recovery_wait)) = self.unhealed.take() else { return Default::default() };
        let failed = recovery_wait.heal(&chaos, false).await;
        (failed.iter().map(not_healed).collect(), Some(chaos.events().await))
    }

    /// After a violation: reads the anomaly's keys from every node, then kills the target and keeps its data.
    pub(crate) async fn examine(
        &mut self,
        config: &RunConfig,
        history: &History,
        anomaly: &Anomaly,
    ) -> Evidence {
        let mut evidence = Evidence::default();
        self.display.event(Event::Phase("collecting evidence"));
        if let Ok(client) = self.client() {
            let mut cluster = self.cluster.clone();
            cluster.nodes.retain(|node| config.client_nodes().contains(&node.name()));
            let readers = rereads::Readers { client, cluster: &cluster, op_timeout: self.op_timeout };
            evidence.after_healing = readers.reread(config, history, anomaly, &self.op_set).await;
        }
        if self.data_cap == 0 || matches!(self.environment, Environment::Running(_)) {
            return evidence;
        }
        let nodes = &self.cluster.nodes;
        // Kill all nodes at once, so that none reacts to another's death. Files copied from a live process would be
        // inconsistent.
        join_all(nodes.iter().map(|node| node.kill_processes())).await;
        let copies =
            join_all(nodes.iter().map(|node| node.keep_data(self.data_cap / nodes.len() as u64))).await;
        for (node, copy) in nodes.iter().zip(copies) {
            match copy {
                Ok(copy) if copy.files == 0 && copy.left_out.is_empty() => {}
                Ok(copy) => {
                    let left_out = copy.left_out.into_iter().map(secrets::hidden).collect();
                    let kept = KeptData { files: copy.files, bytes: copy.bytes, left_out };
                    evidence.data.insert(node.name().to_owned(), kept);
                }
                Err(error) => eprintln!("warning  the data was not kept: {error:#}"),
            }
        }
        secrets::hide_in_data(&self.run.dir().join("nodes"), secrets::all());
        evidence
    }

    /// Shuts down the cluster, and completes the files of the run. Returns warnings.
    pub(crate) async fn close(mut self) -> Vec<String> {
        let mut warnings = Vec::new();
        if let Some(file) = self.keys_file.take() {
            self.display.event(Event::Phase("removing the keys of the run"));
            warnings.extend(self.remove_keys(file).await);
        }
        if let Environment::Local(_) = self.environment {
            warnings.extend(self.store_traffic().await);
        }
        self.display.event(Event::Phase(self.environment.phases()[2]));
        self.cluster.close().await;
        drop((self.stamps, self.log_watch));
        // Redact again: the data of ssh nodes is only fetched when the cluster closes.
        secrets::hide_in_data(&self.run.dir().join("nodes"), secrets::all());
        self.display.finish();
        warnings
    }

    fn client(&self) -> Result<Box<dyn Client>> {
        self.target.client_of_run(&self.op_set, &self.name_for_keys, &self.run.dir().join("nodes"))
    }

    async fn store_traffic(&self) -> Option<String> {
        // A failure of the switch has already been reported.
        let traffic = network::traffic(&self.cluster).await.ok().filter(|traffic| traffic.is_object())?;
        if let Err(error) = self.run.write_traffic(&traffic) {
            return Some(format!("The packet counts were not stored: {error:#}."));
        }
        let left_out = traffic["not_captured"].as_u64().filter(|&packets| packets > 0)?;
        Some(format!(
            "packets.pcapng lacks the last {left_out} packets: it reached its limit, or the disk is full."
        ))
    }

    /// Removes the clients' keys from a cluster that outlives the run. Returns a warning if any remain.
    async fn remove_keys(&self, file: KeysFile) -> Option<String> {
        let serving = self.cluster.nodes.iter().enumerate().filter(|(at, _)| self.target.serves_clients(*at));
        let nodes = Vec::from_iter(serving.map(|(_, handle)| &handle.node)).into_iter();
        let removed = match self.client() {
            Ok(client) => key_cleanup::remove(client.as_ref(), nodes).await,
            Err(error) => Err(error),
        };
        let remains = "The keys of this run, whose names contain its id, are still on the cluster:";
        match removed {
            Ok(is_clean) => {
                file.delete();
                (!is_clean).then(|| format!("{remains} this client cannot remove them."))
            }
            Err(error) => Some(format!("{remains} {error:#}. Once it answers, `squall heal` removes them.")),
        }
    }
}

/// The warning for a fault that could not be healed.
pub(super) fn not_healed((fault, error): &(String, anyhow::Error)) -> String {
    format!("A {fault} could not be healed: {error:#}.")
}

/// Starts timestamping the log lines. For local nodes, this continues until the result is dropped.
pub(super) async fn stamp_logs(
    cluster: &Cluster,
    environment: &Environment,
    run: &Run,
) -> Result<Option<LogStamps>> {
    let nodes = cluster.nodes.iter();
    match environment {
        Environment::Local(_) => {
            Ok(Some(LogStamps::start(nodes.map(|it| run.node_dir(it.name())).collect(), 0)?))
        }
        Environment::Running(running) if !running.has_logs() => Ok(None),
        Environment::Ssh(_) | Environment::Running(_) => {
            let stamped = join_all(nodes.map(|node| node.stamp_logs())).await;
            stamped.into_iter().collect::<Result<()>>().map(|()| None)
        }
    }
}

/// Completes the evidence of an invalid run whose cluster is closed, and stores it.
pub(crate) fn store_evidence(run: &Run, config: &RunConfig, mut evidence: Evidence) -> Result<()> {
    let release = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    evidence.machine = format!("Linux {} {}", release.trim(), std::env::consts::ARCH);
    evidence.unusual_lines = run.unusual_line_kinds(config);
    run.write_evidence(&evidence)
}

/// For a valid run: deletes the core dumps of expected stops, and stores its log lines as the baseline for later runs.
pub(crate) fn store_baseline(run: &Run, config: &RunConfig) -> Result<()> {
    config.nodes.iter().for_each(|node| drop(fs::remove_file(run.node_dir(node).join("core"))));
    run.remember_line_kinds(config)
}
