//! The part of the user's test that a file declares, or that its images hold: rules, loads and test commands.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures_util::future::join_all;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use squall_history::{DoubtName, Evaluation, Remark, Rule, RuleKind, Truth};
use tokio::time::{sleep, timeout};

use super::commands::{ALONE_MAX, Command, Session, TEMPLATES, Templates};
use super::host::{Host, Task, TestContainer};
use super::load::LoadSpec;
use super::polled::Polled;
use super::rules::RuleSpec;
use super::sdk::{Sdk, SdkSpec};
use crate::cluster::Cluster;
use crate::step::Step;

/// The folder of the sources from which the assertions of Python programs are listed.
const CATALOG: &str = "/opt/antithesis/catalog";

/// The test in a target file or a compose file.
#[derive(Clone)]
pub struct Declared {
    /// The test program, and the folder in which it starts.
    pub(crate) program: Option<(String, PathBuf)>,
    pub(crate) rules: Vec<RuleSpec>,
    pub(crate) loads: Vec<LoadSpec>,
    /// The services that stand in for outside names, as the file writes them.
    pub(crate) outside: BTreeMap<String, String>,
    /// The doubts that the file accepts.
    pub accept: Vec<DoubtName>,
    pub(crate) settings: SdkSpec,
    pub(crate) sdk: Sdk,
    pub(crate) host: Arc<dyn Host>,
    /// How long the nodes may take to become ready.
    pub(crate) ready_within: Duration,
}

impl Declared {
    pub fn has_rules(&self) -> bool {
        !self.rules.is_empty()
    }

    pub fn has_loads(&self) -> bool {
        !self.loads.is_empty()
    }

    pub fn has_rules_on_nodes(&self) -> bool {
        self.rules.iter().any(|rule| rule.step.is_on_node())
    }

    pub fn has_loads_on_nodes(&self) -> bool {
        self.loads.iter().any(|load| load.step.is_on_node())
    }

    /// Whether `[sdk]` or the services show that the system's processes report to squall.
    pub fn uses_sdk(&self) -> bool {
        self.settings.set_up_within.is_some()
            || !self.settings.templates.is_empty()
            || self.host.shows_antithesis()
    }

    pub(super) fn is_for_antithesis(&self) -> bool {
        !self.host.has_chosen_client() && self.uses_sdk()
    }

    /// Whether `commands` is the workload of a test that names none.
    pub fn prefers_commands(&self) -> bool {
        self.has_loads()
            || (self.has_rules() && !self.host.has_client())
            || self.is_for_antithesis()
            || self.has_only_health_checks()
    }

    fn has_only_health_checks(&self) -> bool {
        !(self.host.has_client() || self.has_loads() || self.has_rules() || self.uses_sdk())
            && self.host.has_health_checks()
    }

    /// Waits until the processes of each node are healthy again and stay up, and returns how long they were unhealthy.
    /// If the health checks are the whole test, which also `lacks_program`, they count as its rules.
    pub async fn await_health(
        &self,
        cluster: &Cluster,
        within: Duration,
        lacks_program: bool,
    ) -> Vec<(String, Result<Duration>)> {
        let found = join_all(cluster.nodes.iter().map(|node| self.host.await_health(node, within))).await;
        if lacks_program && self.has_only_health_checks() && found.iter().all(Result::is_ok) {
            for service in cluster.nodes.iter().flat_map(|node| self.host.checked_services(node)) {
                let rule = Rule::new(format!("{service} is healthy"), RuleKind::Eventually);
                self.sdk.ledger().record(Evaluation::new(rule, Truth::True));
            }
            self.sdk.remark(Remark::OnlyHealthChecks);
        }
        cluster.names().into_iter().zip(found).collect()
    }

    /// Whether [`prefers_commands`](Declared::prefers_commands) may change when the images have been fetched.
    pub fn depends_on_missing_images(&self) -> bool {
        !self.host.has_chosen_client()
            && (!self.prefers_commands() || self.has_only_health_checks())
            && self.host.lacks_images()
    }

    /// The number of client threads that the workload `commands` needs.
    pub fn threads_min(&self) -> usize {
        LoadSpec::copies(&self.loads) + 2 * usize::from(self.host.has_images() && self.uses_sdk())
    }

    /// How long test commands may go on after the time limit.
    pub fn finish_within(&self) -> Duration {
        self.settings.finish_within().unwrap_or_default()
    }

    /// Prepares the rules for a started cluster, in which clients connect to the `serving` nodes.
    ///
    /// # Errors
    /// A rule does not fit the cluster.
    pub fn rules(&self, cluster: &Cluster, serving: &Cluster, logs: &Path) -> Result<Vec<Polled>> {
        let polled = |rule: &RuleSpec| {
            rule.polled(self.tasks(&rule.name, &rule.step, cluster, serving)?, &self.sdk, logs)
        };
        self.rules.iter().map(|rule| polled(rule).with_context(|| format!("rule {:?}", rule.name))).collect()
    }

    /// Waits until the started system is set up, chooses the commands, and runs the one that comes first.
    ///
    /// # Errors
    /// A load does not fit the cluster, or a template does not exist.
    pub async fn begin_commands(
        &self,
        cluster: &Cluster,
        serving: &Cluster,
        seed: u64,
        logs: &Path,
    ) -> Result<Session> {
        self.await_set_up().await?;
        let containers = self.host.containers_on(cluster);
        self.declare_catalogs(&containers, logs).await?;
        let templates = Templates::find(&self.host, &containers, &self.sdk).await;
        let templates = templates.with_context(|| format!("listing {TEMPLATES}"))?;
        let mut rng = StdRng::seed_from_u64(seed);
        let commands = templates.choose(&self.settings.templates, &mut rng)?;
        self.begin_with_loads(commands, cluster, serving, rng, logs).await
    }

    /// Prepares the loads alone, to run beside another workload.
    ///
    /// # Errors
    /// A load does not fit the cluster.
    pub async fn begin_loads(
        &self,
        cluster: &Cluster,
        serving: &Cluster,
        seed: u64,
        logs: &Path,
    ) -> Result<Session> {
        self.begin_with_loads(Vec::new(), cluster, serving, StdRng::seed_from_u64(seed), logs).await
    }

    async fn begin_with_loads(
        &self,
        mut commands: Vec<Command>,
        cluster: &Cluster,
        serving: &Cluster,
        rng: StdRng,
        logs: &Path,
    ) -> Result<Session> {
        for load in &self.loads {
            let tasks = self
                .tasks(&load.name, &load.step, cluster, serving)
                .with_context(|| format!("load {}", load.name))?;
            commands.extend(tasks.into_iter().map(|task| load.command(task)));
        }
        let (sdk, logs) = (self.sdk.clone(), logs.to_owned());
        Ok(Session::begin(commands, cluster.names(), sdk, logs, self.finish_within(), rng).await)
    }

    fn tasks(&self, name: &str, step: &Step, cluster: &Cluster, serving: &Cluster) -> Result<Vec<Task>> {
        let nodes = self.host.nodes_for(step, cluster, serving)?;
        ensure!(!nodes.is_empty(), "it has no node that is running");
        nodes.into_iter().map(|node| Task::new(&self.host, name, step, node)).collect()
    }

    async fn await_set_up(&self) -> Result<()> {
        let given = self.settings.set_up_within()?;
        let within = given.unwrap_or(self.ready_within);
        if self.uses_sdk() && timeout(within, self.sdk.set_up()).await.is_err() && given.is_none() {
            self.sdk.remark(Remark::NoSetUpSignal { within });
        }
        Ok(())
    }

    /// Declares the assertions in the Python sources of each image, if its SDK is new enough to list them.
    async fn declare_catalogs(&self, containers: &[TestContainer], logs: &Path) -> Result<()> {
        let script = format!(
            "python3 -m antithesis.catalog {CATALOG}/* 2> /dev/null >> \"$ANTITHESIS_SDK_LOCAL_OUTPUT\""
        );
        let mut seen = BTreeSet::new();
        for container in containers {
            if let Some(image) = &container.image
                && image.join(&CATALOG[1..]).symlink_metadata().is_ok()
                && seen.insert(image)
            {
                let task = Task::inside(
                    &self.host,
                    "catalog",
                    vec!["sh".into(), "-c".into(), script.clone()],
                    container,
                )?;
                // Without a catalog, each assertion is declared when it is first reached.
                let _ = task.run(&self.sdk, logs, sleep(ALONE_MAX)).await;
            }
        }
        Ok(())
    }
}
