//! Maintenance operations: commands that an operator runs on a live system, such as a compaction.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use async_trait::async_trait;
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;
use serde_json::json;
use squall_history::{Effects, FaultEvent, Receipt, Unknown};
use squall_targets::Target;
use squall_targets::target::Maintenance;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout_at};

use crate::entry::{Entry, Package, Setting, constant};
use crate::injection::{Injection, Parsed};
use crate::nemesis::{Nemesis, Overlap, Plan, Scene};
use crate::nodes::{NodeChoice, NodeNames};
use crate::variants::Variants;

const NAME: &str = "maintenance";

/// The entry in the registry.
pub(crate) const ENTRY: Entry = Entry {
    name: NAME,
    about: "Runs an operator's command, such as a compaction, on the live system. For targets that list some.",
    ops: ("start-maintenance", "stop-maintenance"),
    parameters: &[(
        "NAME",
        "the operation of this name in the target file, also with nodes: compact@primaries; without a name, a \
         random one each time",
    )],
    receipt: "that the operation succeeded, and after how long",
    mechanism: "the commands under `[maintenance]` in the target file, run in the background",
    heals: "the operation gets another second; then it is left to finish",
    build,
};

/// How long healing waits for operations that are still running. All other faults wait meanwhile.
const COLLECT_MAX: Duration = Duration::from_secs(1);

/// The maximum number of results listed in the evidence of a receipt.
const LISTED_MAX: usize = 5;

/// The key in `measured` for [`Operator::errors`].
const ERRORS: &str = "last_errors";

/// The maintenance operations that a run started, each with its last error, or an empty text if it ever succeeded.
pub fn maintenance_errors(journal: &[FaultEvent]) -> BTreeMap<String, String> {
    let last = journal.iter().rev().find_map(|event| event.receipt.as_ref()?.measured.get(ERRORS));
    last.and_then(|errors| serde_json::from_value(errors.clone()).ok()).unwrap_or_default()
}

/// Builds the package. The target is not known yet, so [`Nemesis::check`] validates the name of the operation later.
fn build(asked: &Injection, setting: &Setting) -> Result<Option<Package>> {
    let names = setting.node_names();
    let given = asked.parse(&names, operation)?;
    let nemesis =
        Operator { asked: given.settings, has_nodes: given.nodes.is_some(), names, ..Operator::default() };
    Ok(Some(Package::new(nemesis, setting.interval, constant(given.injection))))
}

/// Parses the name of an operation.
fn operation(text: &str) -> Result<String> {
    ensure!(!text.is_empty(), "the name of a maintenance operation is missing");
    // An operation may have the name of a node, which then needs an `@`.
    ensure!(
        !NodeChoice::from(text).is_unmistakable(),
        "{text} is a choice of nodes, not a maintenance operation"
    );
    Ok(text.to_owned())
}

fn capability(target: &dyn Target) -> Result<&dyn Maintenance> {
    let remedy = "list some under [maintenance] in its target file";
    target.maintenance().with_context(|| format!("this target has no maintenance operations: {remedy}"))
}

/// The nodes on which an operation runs unless the schedule names others.
fn default_nodes(maintenance: &dyn Maintenance, name: &str) -> NodeChoice {
    maintenance.default_nodes(name).map_or(NodeChoice::One, NodeChoice::from)
}

/// An operation that runs on one node in the background. Dropping it cancels the operation.
struct Job {
    operation: String,
    /// For example `compact on n2`.
    label: String,
    /// Yields how long the operation took.
    task: JoinHandle<Result<Duration>>,
}

impl Drop for Job {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// The maintenance nemesis. Injecting starts operations in the background and healing collects their results, so that
/// other faults can interrupt them.
#[derive(Default)]
struct Operator {
    /// The operation with which the fault was named, if any.
    asked: Option<String>,
    /// Whether it was named with nodes.
    has_nodes: bool,
    /// The cluster for which it was built.
    names: NodeNames,
    /// The operations started since the last healing.
    started: Vec<Job>,
    /// The operations that were still running when healing stopped waiting for them.
    late: Vec<Job>,
    /// The operations started so far, each with its last error, or an empty text once it has succeeded.
    errors: BTreeMap<String, String>,
}

impl Operator {
    /// Waits for a job until the deadline, and notes its outcome. A job that is still running becomes a late one.
    async fn collect(&mut self, mut job: Job, deadline: Instant) -> Option<Result<Duration>> {
        let Ok(ended) = timeout_at(deadline, &mut job.task).await else {
            self.late.push(job);
            return None;
        };
        let ended = ended.unwrap_or_else(|panic| Err(panic.into()));
        if let Some(last) = self.errors.get_mut(&job.operation).filter(|last| !last.is_empty()) {
            *last = ended.as_ref().map_or_else(|error| format!("{error:#}"), |_| String::new());
        }
        Some(ended)
    }
}

#[async_trait]
impl Nemesis for Operator {
    fn fault(&self) -> &str {
        NAME
    }

    fn effects(&self) -> Effects {
        Effects::MAINTAINS
    }

    fn variants(&self) -> Variants {
        // A hunt mixes these operations into runs of every kind.
        Variants::on(&[])
    }

    fn overlap(&self) -> Overlap {
        Overlap::EndsWithLast
    }

    fn check(&self, target: &dyn Target) -> Result<()> {
        let maintenance = capability(target)?;
        let mut operations = maintenance.operations().to_vec();
        if let Some(asked) = &self.asked {
            let known = operations.iter().map(String::as_str);
            ensure!(operations.contains(asked), Unknown::new("maintenance operation", asked, known));
            operations = vec![asked.clone()];
        }
        for name in &operations {
            operation(name)?;
            let default = default_nodes(maintenance, name);
            // A name that no node can have is a mistake in the target file, even if the fault names other nodes.
            if !self.has_nodes || !default.may_be_in(&self.names) {
                let resolved = default.resolved(&self.names);
                resolved.with_context(|| format!("the nodes of the maintenance operation {name}"))?;
            }
        }
        Ok(())
    }

    async fn plan(&mut self, asked: &Injection, on: &Scene<'_>, rng: &mut ChaCha8Rng) -> Result<Plan> {
        let maintenance = capability(on.target)?;
        let Parsed { settings, nodes, .. } = asked.parse(&on.names(), operation)?;
        let name = settings.or_else(|| maintenance.operations().choose(rng).cloned());
        let name = name.context("this target has no maintenance operations")?;
        let nodes = nodes.unwrap_or_else(|| default_nodes(maintenance, &name));
        let plan = on.choose(Some(nodes), &[], rng).await?;
        Ok(Plan {
            what: format!("{name} on {}", plan.what),
            nodes: plan.nodes,
            args: json!({"operation": name}),
        })
    }

    fn parameter(&self, plan: &Plan) -> Option<String> {
        plan.args["operation"].as_str().map(str::to_owned)
    }

    async fn inject(&mut self, plan: &Plan, on: &Scene<'_>) -> Result<Receipt> {
        let maintenance = capability(on.target)?;
        let name = plan.args["operation"].as_str().context("the plan names no operation")?;
        for node in &plan.nodes {
            let handle = on.cluster.node(node).with_context(|| format!("there is no node {node}"))?;
            let job = maintenance.run(name, &handle.node);
            let began = Instant::now();
            let task = tokio::spawn(async move { job.await.map(|()| began.elapsed()) });
            self.started.push(Job { operation: name.to_owned(), label: format!("{name} on {node}"), task });
        }
        self.errors.entry(name.to_owned()).or_insert_with(|| "it was still running at the end".to_owned());
        Ok(Receipt::pending("started"))
    }

    /// The receipt is confirmed if any operation succeeded: failures are normal while other faults are in force.
    async fn heal(&mut self, _on: &Scene<'_>) -> Result<Receipt> {
        for job in Vec::from_iter(self.late.extract_if(.., |job| job.task.is_finished())) {
            self.collect(job, Instant::now()).await;
        }
        let deadline = Instant::now() + COLLECT_MAX;
        let mut results = Vec::new();
        let mut succeeded = 0_u64;
        for job in std::mem::take(&mut self.started) {
            let label = job.label.clone();
            results.push(match self.collect(job, deadline).await {
                None => format!("{label} is still running"),
                Some(Ok(took)) => {
                    succeeded += 1;
                    format!("{label} succeeded in {} ms", took.as_millis())
                }
                Some(Err(error)) => format!("{label} failed: {error:#}"),
            });
        }
        let total = results.len();
        let evidence = match total {
            0 => "no operation was started".to_owned(),
            1..=LISTED_MAX => results.join("; "),
            _ => format!(
                "{succeeded} of {total} operations succeeded; {}; …",
                results[..LISTED_MAX].join("; ")
            ),
        };
        let receipt =
            if succeeded > 0 { Receipt::confirmed(evidence) } else { Receipt::unconfirmed(evidence) };
        Ok(receipt.with("started", total).with("succeeded", succeeded).with(ERRORS, json!(self.errors)))
    }
}
