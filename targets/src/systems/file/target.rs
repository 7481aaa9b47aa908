//! The trait [`Target`] for a target file: how its nodes start, when they are ready, and its clients.

use std::time::Duration;

use anyhow::Result;
use async_trait::async_trait;
use squall_history::{Doubt, Remark};
use squall_node::restart::Restart;
use squall_workloads::{Client, Op};

use super::FileTarget;
use crate::cluster::{Cluster, CrashRules, NodeHandle};
use crate::deployment::Deployment;
use crate::interface::{
    Backups, Change, CustomFaults, EVENTUALLY_WITHIN, Facts, Flags, HuntHints, Maintenance, Primaries,
    Roster, RunContext, Settling, Target, Transfer, Versions,
};
use crate::step::Step;
use crate::user_test::{Declared, outside};

#[async_trait]
impl Target for FileTarget {
    fn op_sets(&self) -> &[&str] {
        &self.deployment().op_sets
    }

    fn lacks(&self, op_set: &str, op: &Op) -> bool {
        self.spec().client.as_ref().is_some_and(|client| client.lacks(op_set, op))
    }

    fn promises(&self, op_set: &str) -> Option<&str> {
        self.spec().client.as_ref()?.promises.as_ref()?.model(op_set, &self.deployment().chosen)
    }

    fn nodes(&self) -> Option<usize> {
        self.spec().nodes
    }

    fn facts(&self) -> Facts {
        let spec = self.spec();
        let containers = &self.servers.containers;
        Facts {
            layout: containers.layout().or_else(|| spec.layout()),
            is_stack: containers.stack.is_some(),
            may_be_silent: false,
            stop_grace: spec
                .process
                .iter()
                .filter_map(|process| Some(process.service.as_ref()?.stop_grace))
                .max()
                .unwrap_or_default(),
            without_policy: spec
                .process
                .iter()
                .filter(|process| process.restart == Restart::Never)
                .map(|process| process.name.clone())
                .collect(),
            has_images: spec.has_images(),
            has_probes_on_nodes: spec.probes().any(Step::is_on_node),
            contents: containers.contents(),
            why_no_client: containers.no_client(),
            missing_files: self.deployment().missing_files(),
            disk_doubts: containers.disk_doubts(),
            sharing_doubts: containers.sharing_doubts(),
            exemptions: containers.exemptions(),
            failed_steps: self.operator.outcomes.failed_steps(),
            ports: spec.process.iter().flat_map(|process| process.published()).collect(),
        }
    }

    fn declared_test(&self) -> Option<Declared> {
        let Deployment { spec, folder, sdk, .. } = self.deployment();
        Some(Declared {
            program: spec.test.clone().map(|program| (program, folder.clone())),
            rules: spec.rule.clone(),
            loads: spec.load.clone(),
            outside: spec.outside.clone(),
            accept: spec.accept.clone(),
            settings: spec.sdk.clone(),
            sdk: sdk.clone(),
            host: self.servers.clone(),
            ready_within: self.deployment().ready_within(),
        })
    }

    fn configure(&self, run: &RunContext) -> Result<()> {
        self.deployment().configure(run);
        Ok(())
    }

    async fn start(&self, cluster: &Cluster, node: &NodeHandle) -> Result<()> {
        self.servers.start(cluster, node).await
    }

    fn fetch(&self) -> Result<()> {
        self.servers.launcher().load_images()
    }

    fn spared_nodes(&self) -> usize {
        self.spec().spared_nodes.len()
    }

    async fn unite(&self, cluster: &Cluster) -> Result<()> {
        self.servers.unite(cluster).await
    }

    async fn set_up(&self, cluster: &Cluster) -> Result<()> {
        self.deployment().check_versions(cluster).await?;
        // Without a probe, a node is ready at a random moment of its start.
        let is_up = self.servers.containers.stack.is_some()
            || self.spec().ready.probe.is_some()
            || self.deployment().driver().is_some();
        if is_up && self.spec().has_images() {
            // Like the data of `init`, that of an image's first start counts as written long before the run.
            futures_util::future::try_join_all(cluster.nodes.iter().map(NodeHandle::save_data)).await?;
            for disk in cluster.shared_disks() {
                disk.agent.save_data().await?;
            }
        }
        self.servers.run_setup(cluster).await
    }

    fn eventually_within(&self) -> Duration {
        self.spec()
            .client
            .as_ref()
            .and_then(|client| client.eventually_within().ok()?)
            .unwrap_or(EVENTUALLY_WITHIN)
    }

    fn ready_within(&self) -> Duration {
        self.deployment().ready_within()
    }

    async fn ready(&self, node: &NodeHandle) -> Result<()> {
        self.servers.ready(node).await
    }

    fn serves_clients(&self, position: usize) -> bool {
        self.servers.launcher().serves_clients(position)
    }

    fn redirects_clients(&self) -> bool {
        matches!(self.deployment().driver(), Some("redis-sentinel" | "patroni"))
    }

    async fn occupied(&self, node: &NodeHandle) -> Option<String> {
        self.servers.occupied(&node.node).await
    }

    fn client(&self, op_set: &str) -> Result<Box<dyn Client>> {
        let run = self.deployment().run();
        self.deployment().make_client(op_set, &run.name, run.logs.as_deref())
    }

    async fn version(&self, cluster: &Cluster) -> Result<Option<String>> {
        self.deployment().server_version(cluster, 0).await
    }

    fn is_choice(&self, option: &str) -> bool {
        self.deployment().is_choice(option)
    }

    fn secrets(&self) -> &[String] {
        &self.deployment().secrets
    }

    fn log_events(&self) -> &[&str] {
        &self.deployment().log_events
    }

    fn hunt_hints(&self) -> HuntHints {
        let clients_are_processes =
            self.spec().operating_client().is_some_and(|client| client.driver.is_none() && !client.shared);
        HuntHints {
            maintenance: self.operations(),
            clients_are_processes,
            ..self.spec().upgrade.restrict(self.spec().hunt.hints(&self.deployment().chosen))
        }
    }

    fn maintenance(&self) -> Option<&dyn Maintenance> {
        (!self.spec().maintenance.is_empty()).then_some(&self.operator)
    }

    fn custom_faults(&self) -> Option<&dyn CustomFaults> {
        (!self.spec().custom.is_empty()).then_some(&self.operator)
    }

    fn doubts(&self) -> Vec<Doubt> {
        [self.servers.containers.doubts(), outside::unanswered()].concat()
    }

    fn remarks(&self) -> Vec<Remark> {
        self.servers.containers.remarks()
    }

    fn versions(&self) -> Option<&dyn Versions> {
        (!self.spec().upgrade.versions.is_empty()).then_some(&self.operator)
    }

    fn roster(&self) -> Option<&dyn Roster> {
        self.spec().members.supports(Change::Replace).then_some(&self.operator)
    }

    fn transfer(&self) -> Option<&dyn Transfer> {
        self.spec().members.moves_leader().then_some(&self.operator)
    }

    fn flags(&self) -> Option<&dyn Flags> {
        self.operator.has_flags().then_some(&self.operator)
    }

    fn backups(&self) -> Option<&dyn Backups> {
        self.spec().backup.is_some().then_some(&self.operator)
    }

    fn crash_rules(&self) -> CrashRules {
        self.spec().crashes.clone()
    }

    fn primaries(&self) -> Option<&dyn Primaries> {
        self.spec().primaries.as_ref().map(|_| self as &dyn Primaries)
    }

    fn settling(&self) -> Option<&dyn Settling> {
        self.spec().settled.as_ref().map(|_| self as &dyn Settling)
    }
}
