//! The servers of a target file: how they start, when they are ready, and the steps that are performed on them.

mod host;
mod jobs;
mod settled;
mod setup;

use std::sync::Mutex;
use std::time::Instant;

use anyhow::{Context as _, Result, bail, ensure};
use squall_history::parallel::Locked as _;
use squall_workloads::Node;
use tokio::time::sleep;

use crate::cluster::local::forward::Forwards;
use crate::cluster::{Cluster, NodeHandle};
use crate::compose::{Containers, Launcher};
use crate::deployment::{Deployment, Life};
use crate::interface::{StartTimeout, TRY_EVERY};
use crate::spec::process::Process;
use crate::step::{Connections, Step};

/// The processes and the containers of a target file or a compose file.
pub(crate) struct Servers {
    pub(crate) deployment: Deployment,
    pub(crate) containers: Containers,
    connections: Connections,
    published: Mutex<Forwards>,
}

impl Servers {
    pub(crate) fn new(deployment: Deployment, containers: Containers) -> Result<Servers> {
        Ok(Servers { deployment, containers, connections: Connections::new()?, published: Mutex::default() })
    }

    pub(crate) fn launcher(&self) -> Launcher<'_> {
        Launcher { deployment: &self.deployment, containers: &self.containers }
    }

    pub(crate) async fn start(&self, cluster: &Cluster, node: &NodeHandle) -> Result<()> {
        self.deployment.meet(cluster);
        let life = self.deployment.life(&node.node);
        // The services of a stack first start in `unite`, since they depend on each other.
        if node.was_started() || life.is_joiner || self.containers.stack.is_none() {
            self.launcher().expect_released(cluster);
            self.deployment.check_program_folders(node).await?;
            self.deployment.update_files(node).await?;
            for process in self.deployment.processes(&node.node) {
                if !node.is_finished_job(&process.name).await? {
                    self.start_process(process, node, &life).await?;
                }
            }
        }
        self.deployment.change_life(&node.node, |life| life.is_new = false);
        Ok(())
    }

    /// Creates the files and the first data of a process, and gives it its rights and its image.
    pub(crate) async fn prepare(&self, process: &Process, node: &NodeHandle) -> Result<()> {
        self.prepare_files(process, node).await?;
        if process.image.is_some() {
            self.launcher().prepare_container(process, node).await?;
        }
        Ok(())
    }

    async fn prepare_files(&self, process: &Process, node: &NodeHandle) -> Result<()> {
        if process.image.is_none() {
            process.grant_rights(node).await?;
        }
        let Some(wanted) =
            self.deployment.preparation(process, self.deployment.life(&node.node).is_first, &node.node)
        else {
            return Ok(());
        };
        let command = if process.init.is_empty() { &process.argv } else { &process.init };
        node.prepare(wanted).await.map_err(|error| self.deployment.cannot_start(node.name(), command, error))
    }

    async fn start_process(&self, process: &Process, node: &NodeHandle, life: &Life) -> Result<()> {
        if let Some(after) = process.after.as_ref().filter(|_| life.is_new && !life.is_joiner) {
            let late = || StartTimeout(format!("`after` of process {} timed out", process.name));
            self.wait_for(after, &node.node).await.with_context(late)?;
        }
        self.prepare_files(process, node).await?;
        node.set_policy(&process.name, process.restart).await?;
        let more = process.bootstrap.iter().filter(|_| life.is_first && life.is_new);
        let more = more.chain(process.others.iter().filter(|_| !life.is_first));
        let (added, variables) = self.deployment.additions(process, &node.node);
        let more = [self.deployment.command(&more.cloned().collect::<Vec<_>>(), &node.node), added].concat();
        if process.image.is_some() {
            return self.launcher().start_container(process, &more, node).await;
        }
        let mut spawn = self.deployment.spawn_of(
            process,
            [self.deployment.command(&process.argv, &node.node), more].concat(),
            &node.node,
        );
        spawn.env.extend(variables);
        squall_node::outside::trust().map(|trust| trust.grant_to_process(&mut spawn.env)).transpose()?;
        spawn.env.extend(self.deployment.connect_process(process, node, !node.was_started()).await?);
        node.spawn(spawn)
            .await
            .map(drop)
            .map_err(|error| self.deployment.cannot_start(node.name(), &process.argv, error))
    }

    /// Puts the published ports on `localhost` of the controller, where loads and test programs run.
    fn publish_ports(&self, cluster: &Cluster) {
        for port in self.deployment.spec.process.iter().flat_map(Process::published) {
            if let Some(number) = port.on_host
                && let Err(error) = self.published.locked().publish_in_cell(number, &port.replicas(cluster))
            {
                let sentence = format!("{} is not published on localhost:{number}: {error}", port.service);
                self.containers.doubt_setup(&format!("port {number}"), &sentence);
            }
        }
    }

    pub(crate) async fn unite(&self, cluster: &Cluster) -> Result<()> {
        if cluster.local().is_some() {
            self.publish_ports(cluster);
        }
        if let Some(stack) = &self.containers.stack {
            self.launcher().bring_stack_up(stack, cluster).await?;
        }
        self.create_cluster(&cluster.members()).await
    }

    pub(crate) async fn ready(&self, node: &NodeHandle) -> Result<()> {
        if let Some(progress) = self.containers.progress(node.name()) {
            return progress.map_err(anyhow::Error::msg);
        }
        if !node.has_processes().await? {
            ensure!(node.has_finished().await?, "{}: no process is running; its log says why", node.name());
            return Ok(());
        }
        self.launcher().healthy(node).await?;
        if !self.launcher().serves_clients(self.deployment.id(&node.node) - 1) {
            return Ok(());
        }
        let is_stack = self.deployment.spec.process.is_empty() && self.deployment.spec.running.is_none();
        let has_image = is_stack || self.deployment.spec.has_images();
        let asks_driver = has_image
            && self.deployment.spec.ready.probe.is_none()
            && self.deployment.driver().is_some()
            && self.launcher().has_clients();
        // HTTP probes support neither passwords nor certificates.
        if (self.deployment.endpoints.are_given() && self.deployment.login.is_given())
            || self.deployment.asks_sentinel()
            || asks_driver
        {
            let mut client =
                self.deployment.make_client(self.deployment.op_sets[0], "", None)?.open(&node.node).await?;
            return client.ready().await.with_context(|| format!("{} does not accept clients", node.name()));
        }
        match &self.deployment.spec.ready.probe {
            None => Ok(()),
            Some(probe) => match self.require(probe, &node.node).await {
                Ok(()) => Ok(()),
                Err(error) => bail!("{} is not ready: {error:#}", node.name()),
            },
        }
    }

    /// Describes the probe that another system answers on a node where the target has not been started.
    pub(crate) async fn occupied(&self, node: &Node) -> Option<String> {
        // A command on the node needs the process beside which it runs.
        let probe = self.deployment.spec.ready.probe.as_ref().filter(|probe| !probe.is_on_node())?;
        let job = self.probe(probe, node).ok()?;
        job.ask(None).await.is_ok().then(|| job.to_string())
    }

    /// Runs a probe that must succeed. The error quotes an unexpected answer.
    async fn require(&self, probe: &Step, node: &Node) -> Result<()> {
        let job = self.probe(probe, node)?;
        let answer = job.ask(None).await?;
        ensure!(answer.is_yes, "{job} gave an {}", job.complaint(answer));
        Ok(())
    }

    /// Polls a probe until it succeeds or times out. The limit is its `within`, or else the readiness time limit.
    async fn wait_for(&self, probe: &Step, node: &Node) -> Result<()> {
        let deadline = Instant::now() + probe.within.unwrap_or_else(|| self.deployment.ready_within());
        loop {
            match self.require(probe, node).await {
                Ok(()) => return Ok(()),
                Err(error) if Instant::now() > deadline => return Err(error),
                _ => sleep(TRY_EVERY).await,
            }
        }
    }
}
