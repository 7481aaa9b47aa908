//! The system as the user's test sees it, and the steps that the test points at its nodes.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use async_trait::async_trait;
use squall_workloads::Node;

use super::polled::TIMEOUT;
use super::sdk::Sdk;
use crate::cluster::{Cluster, NodeHandle};
use crate::step::{Job, Log, Outcome, Place, Runs, Step};

/// The system against which a file's rules, loads and test commands run.
#[async_trait]
pub(crate) trait Host: Send + Sync {
    /// The nodes that get a step. Clients connect to the `serving` ones.
    fn nodes_for(&self, step: &Step, cluster: &Cluster, serving: &Cluster) -> Result<Vec<NodeHandle>>;

    /// Prepares one attempt of a step on a node.
    fn test_job(&self, step: &Step, node: &Node) -> Result<Job>;

    /// The containers that squall has started on these nodes.
    fn containers_on(&self, cluster: &Cluster) -> Vec<TestContainer>;

    /// The folders of this machine in which the system's programs and their libraries may be.
    fn program_folders(&self) -> Vec<PathBuf>;

    /// Whether there is a client, also one that squall has only guessed.
    fn has_client(&self) -> bool;

    fn has_chosen_client(&self) -> bool;

    fn has_images(&self) -> bool;

    /// Whether it is a stack with health checks, as far as its images are on this machine.
    fn has_health_checks(&self) -> bool;

    /// The services of a node whose health checks have passed.
    fn checked_services(&self, node: &NodeHandle) -> Vec<String>;

    /// Waits until a node's processes are healthy again and stay up. Returns how long they were unhealthy.
    async fn await_health(&self, node: &NodeHandle, within: Duration) -> Result<Duration>;

    /// Whether some image is not on this machine yet.
    fn lacks_images(&self) -> bool;

    /// Whether the services show that they were made for Antithesis, as far as their images are on this machine.
    fn shows_antithesis(&self) -> bool;
}

/// A container that may hold test commands.
pub(crate) struct TestContainer {
    pub(crate) node: NodeHandle,
    /// The name of its process, and that of its service in the user's file.
    pub(crate) process: String,
    pub(crate) service: String,
    /// The root of its image on this machine.
    pub(crate) image: Option<PathBuf>,
}

/// A step of the test, for one node. It is prepared anew for each attempt, since a container's address may change.
#[derive(Clone)]
pub(crate) struct Task {
    host: Arc<dyn Host>,
    pub(super) name: String,
    pub(super) step: Step,
    /// The node on which it runs, or to which it is pointed.
    pub(super) node: NodeHandle,
    /// The process beside which it runs, unless it runs on the controller.
    pub(super) process: Option<String>,
}

impl Task {
    /// # Errors
    /// The step cannot work on this node.
    pub(super) fn new(host: &Arc<dyn Host>, name: &str, step: &Step, node: NodeHandle) -> Result<Task> {
        let job = host.test_job(step, &node.node)?;
        job.check()?;
        let process = if let Place::Beside(_, process) = job.site.place { Some(process) } else { None };
        Ok(Task { host: host.clone(), name: name.to_owned(), step: step.clone(), node, process })
    }

    /// A program in a container.
    pub(super) fn inside(
        host: &Arc<dyn Host>,
        name: &str,
        argv: Vec<String>,
        container: &TestContainer,
    ) -> Result<Task> {
        Task::new(
            host,
            name,
            &Step::command(argv, Runs::In(container.service.clone())),
            container.node.clone(),
        )
    }

    /// Makes one attempt, and gives it up when `stop` completes. The nodes' logs are in `logs`.
    ///
    /// # Errors
    /// A command cannot be started, or its agent does not answer.
    pub(super) async fn run(
        &self,
        sdk: &Sdk,
        logs: &Path,
        stop: impl Future<Output = ()>,
    ) -> Result<Outcome> {
        self.run_with(sdk, logs, stop, |_, _| ()).await
    }

    /// The number of TCP connections that were opened so far from the place where it runs.
    pub(super) async fn connections_opened(&self) -> Option<u64> {
        match self.process {
            Some(_) => self.node.connections_opened().await.ok()?,
            None => squall_node::procfs::Process::own().connections_opened(),
        }
    }

    /// Like `run`. `prepare` may add variables, and is given a folder that both the command and squall see.
    pub(super) async fn run_with(
        &self,
        sdk: &Sdk,
        logs: &Path,
        stop: impl Future<Output = ()>,
        prepare: impl FnOnce(&mut Job, &Path),
    ) -> Result<Outcome> {
        let mut job = self.host.test_job(&self.step, &self.node.node)?;
        let connection = self.process.as_ref().map(|_| sdk.connect(self.node.name())).transpose()?;
        job.site.env.extend(connection.iter().flat_map(|connection| connection.env.clone()));
        let (file, scratch) = match &connection {
            Some(connection) => ("test-commands.log", connection.folder.clone()),
            None => ("client-load.log", logs.to_owned()),
        };
        prepare(&mut job, &std::path::absolute(&scratch)?);
        let path = logs.join(self.node.name()).join(file);
        let mut log = Log { name: self.name.clone(), path, scratch, is_followed: false };
        let outcome = job.follow(&mut log, TIMEOUT, stop).await;
        if let Some(connection) = connection.filter(|_| !log.is_followed) {
            sdk.disconnect(&connection.local);
        }
        outcome
    }
}
