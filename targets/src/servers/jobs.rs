//! Prepares a step for a node: its placeholders, its port, its login, and the place of its command.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use squall_history::parallel::Locked as _;
use squall_workloads::Node;

use super::Servers;
use crate::clients::drivers::Purpose;
use crate::clients::login::Login;
use crate::clients::{drivers, host};
use crate::cluster::NodeHandle;
use crate::spec::process::Process;
use crate::step::places::Places;
use crate::step::{Action, Job, Place, Query, Runs, Site, Step};

impl Servers {
    /// Prepares a probe or a step of the set-up.
    pub(super) fn probe(&self, step: &Step, node: &Node) -> Result<Job> {
        self.job(step, node, &self.deployment.places(node), &[])
    }

    /// Prepares a step with these placeholders. `exec` runs beside a process of the `services`.
    pub(crate) fn job(&self, step: &Step, node: &Node, places: &Places, services: &[String]) -> Result<Job> {
        let step = match self.deployment.usual_port().zip(self.deployment.endpoints.given(node)) {
            Some((usual, address)) => step.clone().moved(usual, address.port()),
            None => step.clone(),
        };
        self.job_of_filled(step.filled(|text| places.fill_step(text)), node, services)
    }

    pub(super) fn job_of_filled(&self, mut step: Step, node: &Node, services: &[String]) -> Result<Job> {
        let deployment = &self.deployment;
        let purpose = match &mut step.action {
            Action::Query(query) => self.aim(query, node)?,
            _ => {
                let run = deployment.run();
                deployment.purpose(&run.op_set, &run.name)
            }
        };
        let mut env = if step.runs().is_some() { self.addresses(node) } else { BTreeMap::new() };
        let place = match self.process_beside(&step, node, services)? {
            Some((handle, process)) => {
                env.extend(deployment.spawn_of(process, Vec::new(), &handle.node).env);
                Place::Beside(handle, process.name.clone())
            }
            None => {
                env.extend(deployment.login.env().into_iter().map(|(name, value)| (name.to_owned(), value)));
                Place::Controller { folder: None, programs: deployment.program_folders() }
            }
        };
        let site = Site {
            node: deployment.as_reached(node),
            place,
            env,
            purpose,
            connections: self.connections.clone(),
            test_calls: deployment.cluster().test_calls().cloned(),
        };
        Ok(Job { step, site })
    }

    /// The node and the process beside which a step for `node` runs, unless it runs on the controller.
    pub(crate) fn process_beside(
        &self,
        step: &Step,
        node: &Node,
        services: &[String],
    ) -> Result<Option<(NodeHandle, &Process)>> {
        let deployment = &self.deployment;
        let found = match step.runs() {
            None | Some(Runs::OnController) => return Ok(None),
            Some(Runs::OnNode) => {
                let process = deployment.process_for(services, deployment.id(node));
                deployment.handle(node).zip(process.or_else(|| deployment.processes(node).next()))
            }
            Some(Runs::In(name)) => {
                let mut nodes =
                    deployment.handle(node).into_iter().chain(deployment.cluster().members().nodes);
                nodes.find_map(|handle| {
                    self.process_named(name, &handle.node).map(|process| (handle, process))
                })
            }
        };
        found.map(Some).context("`exec` and `in` need a node that squall starts")
    }

    pub(super) fn process_named(&self, name: &str, node: &Node) -> Option<&Process> {
        self.deployment.processes(node).find(|process| process.given_name() == name)
    }

    /// The variables that give a command the addresses of the nodes.
    fn addresses(&self, node: &Node) -> BTreeMap<String, String> {
        let ip = |node: &Node| host(self.deployment.as_reached(node).ip);
        let all = self.deployment.nodes.locked().clone();
        let mut env = BTreeMap::from([
            ("SQUALL_IP".to_owned(), ip(node)),
            ("SQUALL_IPS".to_owned(), all.iter().map(ip).collect::<Vec<_>>().join(",")),
        ]);
        for other in &all {
            let name = other.name.to_uppercase().replace(|c: char| !c.is_ascii_alphanumeric(), "_");
            env.insert(format!("SQUALL_IP_{name}"), ip(other));
        }
        env
    }

    /// The driver and the login of the SQL server that a node of a stack is recognized as.
    pub(super) fn sql_server_on(&self, node: &Node) -> Option<(&'static str, Option<Login>)> {
        self.containers.server_on(&node.name).filter(|(driver, _)| speaks_sql(driver))
    }

    /// Gives a query the driver for a node's server, and returns the settings of its client.
    fn aim(&self, query: &mut Query, node: &Node) -> Result<Purpose> {
        let (of_server, login) = self.sql_server_on(node).unzip();
        let of_client = self.deployment.driver().filter(|driver| speaks_sql(driver));
        let driver = query.driver.as_deref().or(of_server).or(of_client).with_context(|| {
            format!("squall recognizes no SQL server on {}: give `on`, or `driver` and `port`", node.name)
        })?;
        let is_of_clients =
            Some(driver) == of_client && self.launcher().serves_clients(self.deployment.id(node) - 1);
        let purpose = if is_of_clients { self.deployment.purpose("", "") } else { Purpose::default() };
        query.driver = Some(driver.to_owned());
        Ok(Purpose { login: purpose.login.or(login.flatten()), ..purpose })
    }
}

fn speaks_sql(driver: &str) -> bool {
    drivers::find(driver).is_ok_and(|driver| driver.speaks_sql())
}
