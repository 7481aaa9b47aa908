//! The work of an operator, as a target file describes it: maintenance, upgrades, changes of members and of settings,
//! backups, and custom faults.

mod backup;
mod changes;
mod custom;
mod maintenance;
mod members;
mod outcomes;
mod settings;
mod steps;
#[cfg(test)]
mod tests;
mod upgrade;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use anyhow::{Result, anyhow};
use squall_workloads::Node;

use self::changes::Stage;
use self::outcomes::Outcomes;
use self::steps::Progress;
use crate::deployment::Deployment;
use crate::interface::Gate;
use crate::servers::Servers;
use crate::spec::Spec;
use crate::spec::procedures::Operation;
use crate::step::places::Places;
use crate::step::{limited, quoted};

/// The time limit of an operation that has none of its own.
const DEFAULT_LIMIT: Duration = Duration::from_secs(30);

/// Performs the procedures of a run.
pub(crate) struct Operator {
    servers: Arc<Servers>,
    /// The part of a change of members that each node is in.
    stages: Mutex<BTreeMap<String, Stage>>,
    /// How far each unfinished procedure has come, by its name and its node.
    progress: Mutex<BTreeMap<(&'static str, String), Progress>>,
    /// The number of steps that have begun.
    steps: Mutex<usize>,
    pub(crate) outcomes: Outcomes,
    flag_choices: OnceLock<Vec<&'static [&'static str]>>,
    gate: Gate,
}

impl Operator {
    pub(crate) fn new(servers: Arc<Servers>) -> Operator {
        let (stages, progress, steps, outcomes, flag_choices, gate) = Default::default();
        Operator { servers, stages, progress, steps, outcomes, flag_choices, gate }
    }

    fn deployment(&self) -> &Deployment {
        &self.servers.deployment
    }

    fn spec(&self) -> &Spec {
        &self.deployment().spec
    }

    /// Prepares an operation on a node, which runs when it is polled and yields the answer. `exec` runs beside a
    /// process of the `services`.
    fn job(
        &self,
        Operation { step, .. }: &Operation,
        node: &Node,
        places: Places,
        services: &[String],
    ) -> impl Future<Output = Result<String>> + Send + use<> {
        let run = self.deployment().run();
        let places = places.with("run.name", run.name).with("run.op-set", run.op_set);
        let job = self.servers.job(step, node, &places, services);
        let limit = step.timeout.or(step.within).unwrap_or(DEFAULT_LIMIT);
        async move {
            let job = job?;
            let done = limited(limit, job.require(Some(limit))).await;
            done.map_err(|error| anyhow!(quoted(&format!("{error:#}"))))
        }
    }
}
