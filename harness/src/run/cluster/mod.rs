//! The nodes of a run. They stay up until the verdict is known, so that they can be held and examined.

pub(crate) mod warm;

use std::fs::File;
use std::path::PathBuf;

use anyhow::Result;
use squall_checkers::Remark;
use squall_nemeses::{Chaos, network};
use squall_targets::Cluster;
use squall_targets::agent::LogStamps;
use squall_targets::user_test::program::{ACTIONS, Session};
use squall_workloads::Client;
use squall_workloads::interpreter::{Event, Sink as _};

use super::{Context, Record};
use crate::controller::key_cleanup::{self, KeysFile};
use crate::controller::large_values::LargeValues;
use crate::controller::readiness::RecoveryWait;
use crate::controller::run_log::RunLog;
use crate::environment::Feature;
use crate::output::progress::Display;
use crate::secrets::LogWatch;

/// The name of `traffic.json` in remarks.
const TRAFFIC: &str = "the counts of packets";

/// The nodes of a run, and every resource that must be released with them.
pub(super) struct OpenCluster<'a> {
    run: &'a Context,
    pub(super) cluster: Cluster,
    /// The still active faults of a run whose cluster will be held.
    pub(super) unhealed: Option<(Chaos, RecoveryWait)>,
    pub(super) display: Display,
    pub(super) keys_file: Option<KeysFile>,
    /// The running test program.
    pub(super) program: Option<Session>,
    stamps: Option<LogStamps>,
    /// The folder of the logs, if the stack may stay [warm].
    logs: Option<File>,
    /// `None` once the cluster is closed.
    log_watch: Option<LogWatch>,
    /// The lock on this log shows `squall heal` that the run is still in progress.
    pub(super) log: Option<RunLog>,
}

impl<'a> OpenCluster<'a> {
    /// Starts the nodes, without the target.
    pub(super) async fn start(run: &'a Context) -> Result<OpenCluster<'a>> {
        let (environment, logs) = (&run.system.environment, run.logs());
        let mut display = run.display();
        let [opening, starting, _] = environment.phases();
        display.event(Event::Phase(opening));
        run.system.hide_secrets(&run.config, run.folder.dir())?;
        let log_watch = LogWatch::start(&logs);
        run.system.test.outside.prepare()?;
        let cluster = environment.start(run.folder.id(), &logs, &run.prepared).await?;
        display.event(Event::Phase(starting));
        let logs = run.options.shortcuts.stays_warm.then(|| warm::hold(&logs)).transpose()?;
        Ok(OpenCluster { logs, ..OpenCluster::of(run, cluster, display, log_watch) })
    }

    fn of(run: &'a Context, cluster: Cluster, display: Display, log_watch: LogWatch) -> OpenCluster<'a> {
        let ((unhealed, keys_file, program, stamps, logs, log), log_watch) =
            (Default::default(), Some(log_watch));
        OpenCluster { run, cluster, unhealed, display, keys_file, program, stamps, logs, log_watch, log }
    }

    /// A path that leads this process to the logs for as long as the nodes live.
    pub(super) fn lasting_logs(&self) -> PathBuf {
        self.logs.as_ref().map_or_else(|| self.run.logs(), warm::path_of)
    }

    /// Starts timestamping the logs and counting packets. Failures are returned as remarks: a run works without
    /// either.
    ///
    /// # Errors
    /// A packet capture was requested and cannot be made.
    pub(super) async fn start_recording(&mut self) -> Result<Vec<Remark>> {
        let Context { system, folder, .. } = self.run;
        let stamps = system.environment.stamp_logs(&self.cluster, folder).await;
        let failed = stamps.map(|stamps| self.stamps = stamps).err();
        let mut remarks =
            Vec::from_iter(failed.map(|error| Remark::not_stored("the times of the log lines", error)));
        let pcap = system.spec.pcap;
        let capture = pcap.then(|| std::path::absolute(folder.pcap_path())).transpose()?;
        if system.environment.has(Feature::PacketCapture) && (self.cluster.nodes.len() > 1 || pcap) {
            match network::count_traffic(&self.cluster, capture.as_deref()).await {
                Err(error) if pcap => return Err(error.context("--pcap")),
                Err(error) => remarks.push(Remark::not_stored(TRAFFIC, error)),
                Ok(()) => {}
            }
        }
        Ok(remarks)
    }

    pub(super) fn is_open(&self) -> bool {
        self.log_watch.is_some()
    }

    /// The nodes to which clients connect.
    pub(super) fn serving(&self) -> Cluster {
        let (mut cluster, mut positions) = (self.cluster.clone(), 0..);
        cluster
            .nodes
            .retain(|_| positions.next().is_some_and(|at| self.run.system.target.serves_clients(at)));
        cluster
    }

    /// An unconnected client for the keys of this run.
    pub(super) fn client(&self) -> Result<Box<dyn Client>> {
        let Context { system, op_set, .. } = self.run;
        if let Some(program) = self.program.as_ref().filter(|_| op_set == ACTIONS) {
            return Ok(Box::new(program.clone()));
        } else if self.run.is_scenario() {
            return Ok(Box::new(squall_workloads::client::NoopClient));
        }
        let client = system.target.client(op_set)?;
        Ok(match system.spec.value_size {
            0 => client,
            size => Box::new(LargeValues::new(client, size as usize)),
        })
    }

    /// Heals the faults that were left in force for a hold.
    pub(super) async fn heal(&mut self, record: &mut Record) {
        if let Some((chaos, mut recovery_wait)) = self.unhealed.take() {
            for (fault, error) in recovery_wait.heal(&chaos, false).await {
                super::warn(error.context(format!("a {fault} could not be healed")));
            }
            record.faults = chaos.events().await;
        }
    }

    /// Shuts down the cluster, unless it is already closed, and completes the files of the nodes.
    pub(super) async fn close(&mut self, record: &mut Record) {
        let Some(log_watch) = self.log_watch.take() else { return };
        let environment = &self.run.system.environment;
        self.program = None;
        self.heal(record).await;
        if let Some(file) = self.keys_file.take() {
            self.display.event(Event::Phase("removing the keys of the run"));
            record.remarks.extend(self.remove_keys(file).await);
        }
        if environment.has(Feature::PacketCapture) {
            record.remarks.extend(self.store_traffic().await);
        }
        self.display.event(Event::Phase(environment.phases()[2]));
        self.cluster.close().await;
        drop((self.stamps.take(), log_watch));
        self.display.finish();
        self.log = None;
    }

    async fn store_traffic(&self) -> Option<Remark> {
        // A failure of the switch has already been reported.
        let traffic = network::traffic(&self.cluster).await.ok().filter(|traffic| traffic.is_object())?;
        if let Err(error) = self.run.folder.write_traffic(&traffic) {
            return Some(Remark::not_stored(TRAFFIC, error));
        }
        let packets = traffic["not_captured"].as_u64()?;
        (packets > 0).then_some(Remark::CaptureCut { packets })
    }

    /// Removes the clients' keys from a cluster that outlives the run. Returns a remark if any remain.
    pub(super) async fn remove_keys(&self, file: KeysFile) -> Option<Remark> {
        let serving = self.serving();
        let removed = match self.client() {
            Ok(client) => key_cleanup::remove(client.as_ref(), serving.nodes.iter().map(|it| &it.node)).await,
            Err(error) => Err(error),
        };
        match removed {
            Ok(is_clean) => {
                file.delete();
                (!is_clean).then_some(Remark::KeysRemain { error: None })
            }
            Err(error) => Some(Remark::KeysRemain { error: Some(format!("{error:#}")) }),
        }
    }
}
