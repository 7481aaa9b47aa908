//! The trait [`Target`] for a target file: how its nodes start, when they are ready, and its clients.

use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use async_trait::async_trait;
use squall_history::parallel::Locked;
use squall_workloads::{Client, Node, Op};
use tokio::time::sleep;

use super::probe::Probe;
use super::spec::{Choice, includes};
use super::{FileTarget, READY_MAX, StartTimeout, TRY_EVERY};
use crate::agent::Spawn;
use crate::cluster::local::NodeLayout;
use crate::cluster::{Cluster, CrashRules, NodeHandle};
use crate::interface::{
    Commands, Contents, EVENTUALLY_WITHIN, HuntHints, Maintenance, Primaries, Settling, Target,
};
use crate::own::{Ledger, Polled, Timing};
use crate::systems::timeouts::Timeouts;

#[async_trait]
impl Target for FileTarget {
    fn op_sets(&self) -> &[&str] {
        &self.op_sets
    }

    fn lacks(&self, op_set: &str, op: &Op) -> bool {
        self.spec.client.as_ref().is_some_and(|client| client.lacks(op_set, op))
    }

    fn promises(&self, op_set: &str) -> Option<&str> {
        self.spec.client.as_ref()?.promises.as_ref()?.model(op_set, &self.chosen)
    }

    fn nodes(&self) -> Option<usize> {
        self.spec.nodes
    }

    fn layout(&self) -> Option<Vec<NodeLayout>> {
        self.containers.layout().or_else(|| self.spec.layout())
    }

    fn is_stack(&self) -> bool {
        self.containers.layout().is_some()
    }

    async fn start(&self, cluster: &Cluster, node: &NodeHandle) -> Result<()> {
        let all: Vec<Node> = cluster.nodes.iter().map(|handle| handle.node.clone()).collect();
        let is_first = all.first().is_some_and(|first| first.name == node.name());
        let is_new = !node.was_started();
        // A fault that restarts a node passes a cluster without the spared nodes, so keep the full list.
        if is_new || self.spec.spared_nodes.is_empty() {
            *self.nodes.locked() = all;
        }
        // The services of a stack first start in `unite`, since they depend on each other.
        if is_new && self.containers.stack.is_some() {
            return Ok(());
        }
        let places = self.places(&node.node);
        self.check_program_folders(node).await?;
        for process in self.processes(&node.node) {
            if node.is_finished_job(&process.name).await? {
                continue;
            }
            if let Some(after) = process.after.as_ref().filter(|_| is_new) {
                self.wait_for(after, &node.node).await.with_context(|| {
                    StartTimeout(format!("`after` of process {} timed out", process.name))
                })?;
            }
            if process.image.is_none() {
                process.grant_rights(node).await?;
            }
            if let Some(wanted) = self.preparation(process, is_first, &node.node) {
                let command = if process.init.is_empty() { &process.argv } else { &process.init };
                node.prepare(wanted).await.map_err(|error| self.cannot_start(node.name(), command, error))?;
            }
            let more = process.bootstrap.iter().filter(|_| is_first && is_new);
            let more = more.chain(process.others.iter().filter(|_| !is_first));
            let more = self.command(&Vec::from_iter(more.cloned()), &node.node);
            if process.image.is_some() {
                self.start_container(process, &more, node).await?;
                continue;
            }
            let argv = [self.command(&process.argv, &node.node), more].concat();
            let own = process.env.iter().map(|(name, value)| (name.clone(), places.fill(value)));
            let of_sdk = self.connect_process(process, node, is_new).await?;
            let env = own.chain(of_sdk).collect();
            let spawned = node.spawn(Spawn { name: process.name.clone(), argv, env }).await;
            spawned.map_err(|error| self.cannot_start(node.name(), &process.argv, error))?;
        }
        Ok(())
    }

    fn fetch(&self) -> Result<()> {
        self.load_images()
    }

    fn contents(&self) -> Contents {
        self.containers.contents()
    }

    fn has_images(&self) -> bool {
        self.spec.process.iter().any(|process| process.image.is_some())
    }

    fn spared_nodes(&self) -> usize {
        self.spec.spared_nodes.len()
    }

    async fn unite(&self, cluster: &Cluster) -> Result<()> {
        if let Some(stack) = &self.containers.stack {
            self.bring_stack_up(stack, cluster).await?;
        }
        let Some(first) = cluster.nodes.first().filter(|_| !self.spec.cluster.create.is_empty()) else {
            return Ok(());
        };
        let words = self.command(&self.spec.cluster.create, &first.node);
        let deadline = Instant::now() + self.ready_within();
        while let Err(error) = self.prober.run(&words, self.ready_within()).await {
            if Instant::now() > deadline {
                return Err(error.context(StartTimeout("the nodes could not form a cluster".to_owned())));
            }
            sleep(TRY_EVERY).await;
        }
        Ok(())
    }

    async fn set_up(&self, cluster: &Cluster) -> Result<()> {
        for step in &self.spec.setup {
            let first = (0..cluster.nodes.len())
                .find(|&at| self.serves_clients(at))
                .context("no node serves clients")?;
            self.run_setup_step(step, &cluster.nodes[first].node).await?;
        }
        Ok(())
    }

    fn eventually_within(&self) -> Duration {
        self.spec
            .client
            .as_ref()
            .and_then(|client| client.eventually_within().ok()?)
            .unwrap_or(EVENTUALLY_WITHIN)
    }

    fn ready_within(&self) -> Duration {
        self.spec.ready.as_ref().and_then(Probe::within).or(self.spec.ready_within).unwrap_or(READY_MAX)
    }

    async fn ready(&self, node: &NodeHandle) -> Result<()> {
        if let Some(progress) = self.containers.progress(node.name()) {
            return progress.map_err(anyhow::Error::msg);
        }
        if node.pids().await?.is_empty() {
            ensure!(node.has_finished().await?, "{}: no process is running; its log says why", node.name());
            return Ok(());
        }
        self.healthy(node).await?;
        if !self.serves_clients(self.id(&node.node) - 1) {
            return Ok(());
        }
        let is_stack = self.spec.process.is_empty() && self.spec.running.is_none();
        let has_image = is_stack || self.spec.process.iter().any(|process| process.image.is_some());
        let asks_driver =
            has_image && self.spec.ready.is_none() && self.driver().is_some() && self.has_clients();
        // HTTP probes support neither passwords nor certificates.
        if (self.endpoints.are_given() && self.login.is_given()) || self.asks_sentinel() || asks_driver {
            let mut client = self.client(self.op_sets[0])?.open(&node.node).await?;
            return client.ready().await.with_context(|| format!("{} does not accept clients", node.name()));
        }
        match &self.spec.ready {
            None => Ok(()),
            Some(probe) => match self.require(probe, &node.node).await {
                Ok(()) => Ok(()),
                Err(error) => bail!("{} is not ready: {error:#}", node.name()),
            },
        }
    }

    fn runs_at(&self, nodes: &[(Node, SocketAddr)]) -> Result<()> {
        self.endpoints.set(nodes);
        *self.nodes.locked() = nodes.iter().map(|(node, _)| node.clone()).collect();
        Ok(())
    }

    fn serves_clients(&self, position: usize) -> bool {
        let is_listed = || self.spec.client.as_ref().is_none_or(|client| includes(&client.on, position + 1));
        self.containers.serves(position + 1).unwrap_or_else(is_listed)
    }

    fn without_workload(&self) {
        self.containers.set_idle();
    }

    fn rules(&self, cluster: &Cluster, logs: &Path) -> Result<Vec<Polled>> {
        let rules = self.spec.rule.iter();
        rules
            .map(|rule| self.polled(rule, cluster, logs).with_context(|| format!("rule {:?}", rule.name)))
            .collect()
    }

    fn rule_timings(&self) -> Vec<Timing> {
        self.spec.rule.iter().filter_map(|rule| rule.timing().ok()).collect()
    }

    fn test_program(&self) -> Option<(&str, &Path)> {
        Some((self.spec.test.as_ref()?, &self.folder))
    }

    fn report_to(&self, ledger: &Ledger) {
        self.sdk.report_to(ledger);
    }

    fn commands(&self) -> Option<&dyn Commands> {
        Some(self)
    }

    fn why_no_client(&self) -> Option<String> {
        self.containers.no_client()
    }

    fn disk_warning(&self) -> Option<String> {
        self.containers.disk_warning()
    }

    fn redirects_clients(&self) -> bool {
        matches!(self.driver(), Some("redis-sentinel" | "patroni"))
    }

    fn named(&self, hosts: &[(String, String)]) {
        self.endpoints.name(hosts);
    }

    fn set_op_timeout(&self, op_timeout: Duration) {
        *self.timeouts.locked() = Timeouts::of_run(op_timeout);
    }

    async fn occupied(&self, node: &NodeHandle) -> Option<String> {
        let probe = self.spec.ready.as_ref()?;
        self.ask(probe, &node.node).await.is_ok().then(|| self.told(probe, &node.node))
    }

    fn client(&self, op_set: &str) -> Result<Box<dyn Client>> {
        self.make_client(op_set, "", None)
    }

    fn client_with_logs(&self, op_set: &str, logs: &Path) -> Result<Box<dyn Client>> {
        self.make_client(op_set, "", Some(logs))
    }

    fn client_of_run(&self, op_set: &str, run: &str, logs: &Path) -> Result<Box<dyn Client>> {
        *self.workload.locked() = (op_set.to_owned(), run.to_owned());
        self.make_client(op_set, run, Some(logs))
    }

    async fn version(&self, cluster: &Cluster) -> Result<Option<String>> {
        self.server_version(cluster).await
    }

    fn missing_files(&self) -> Vec<(String, String)> {
        let places = self.common_places();
        let needs = self.spec.needs.iter().map(|(name, how)| (places.fill(name), how.clone()));
        needs.filter(|(name, _)| name.starts_with('/') && !Path::new(name).exists()).collect()
    }

    fn is_choice(&self, option: &str) -> bool {
        matches!(self.spec.options.get(option), Some(Choice::OneOf(_)))
    }

    fn secrets(&self) -> &[String] {
        &self.secrets
    }

    fn log_events(&self) -> &[&str] {
        &self.log_events
    }

    fn hunt_hints(&self) -> HuntHints {
        let clients_are_processes =
            self.spec.client.as_ref().is_some_and(|client| client.driver.is_none() && !client.shared);
        HuntHints {
            maintenance: self.operations(),
            clients_are_processes,
            ..self.spec.hunt.hints(&self.chosen)
        }
    }

    fn maintenance(&self) -> Option<&dyn Maintenance> {
        (!self.spec.maintenance.is_empty()).then_some(self)
    }

    fn warnings(&self) -> Vec<String> {
        [self.containers.warnings(), self.outcomes.warnings()].concat()
    }

    fn crash_rules(&self) -> CrashRules {
        self.spec.crashes.clone()
    }

    fn primaries(&self) -> Option<&dyn Primaries> {
        self.spec.primaries.as_ref().map(|_| self as &dyn Primaries)
    }

    fn settling(&self) -> Option<&dyn Settling> {
        self.spec.settled.as_ref().map(|_| self as &dyn Settling)
    }
}
