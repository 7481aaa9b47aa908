//! The servers as the user's test sees them.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;
use async_trait::async_trait;
use squall_history::node_names;
use squall_node::programs;
use squall_node::sdk::LIBRARY;
use squall_workloads::Node;

use super::Servers;
use crate::cluster::{Cluster, NodeHandle};
use crate::spec::process::Process;
use crate::spec::service::{Mount, Source};
use crate::step::{Action, Job, Place, Runs, Step, Words};
use crate::user_test::{Host, TestContainer};

/// The files by which an image shows that it was made for Antithesis.
const SIGNS: [&str; 3] = ["/opt/antithesis", "/symbols", LIBRARY];

#[async_trait]
impl Host for Servers {
    fn nodes_for(&self, step: &Step, cluster: &Cluster, serving: &Cluster) -> Result<Vec<NodeHandle>> {
        if let Some(Runs::In(name)) = step.runs() {
            return Ok(cluster.only(|handle| self.process_named(name, &handle.node).is_some()).nodes);
        }
        if let Some(name) = &step.on {
            let positions = node_names::find(name, &cluster.names())?;
            return Ok(positions.into_iter().map(|at| cluster.nodes[at].clone()).collect());
        }
        let databases =
            cluster.only(|handle| step.is_query() && self.sql_server_on(&handle.node).is_some()).nodes;
        Ok(if databases.is_empty() { serving.nodes.clone() } else { databases })
    }

    /// A command is the user's own program. Unlike a probe, it starts in the folder of the file, is not sought among
    /// the servers' programs, and keeps its numbers and a shell's `${!name}` as they are written.
    fn test_job(&self, step: &Step, node: &Node) -> Result<Job> {
        let (mut step, places) = (step.clone(), self.deployment.places(node));
        let Action::Command { words, .. } = &mut step.action else {
            // Among nodes that share an IP address, the step would otherwise always reach the same one.
            if let Some(port) = step.port()
                && let Some(own) = self.deployment.endpoints.own_port(node, port)
            {
                let step = step.moved(port, own).filled(|text| places.fill_step(text));
                return self.job_of_filled(step, node, &[]);
            }
            return self.job(&step, node, &places, &[]);
        };
        if let Words::List(words) = words {
            *words = self.deployment.command(words, node);
        }
        let mut job = self.job_of_filled(step.filled(|text| places.fill(text)), node, &[])?;
        if !job.step.is_on_node() {
            job.site.place =
                Place::Controller { folder: Some(self.deployment.folder.clone()), programs: Vec::new() };
        }
        Ok(job)
    }

    fn containers_on(&self, cluster: &Cluster) -> Vec<TestContainer> {
        let mut containers = Vec::new();
        if cluster.local().is_none() {
            return containers;
        }
        for node in &cluster.nodes {
            for process in self.deployment.processes(&node.node).filter(|process| process.image.is_some()) {
                containers.push(TestContainer {
                    node: node.clone(),
                    process: process.name.clone(),
                    service: process.given_name().to_owned(),
                    image: self.launcher().local_image_of(process).map(|image| image.root.clone()),
                });
            }
        }
        containers
    }

    fn program_folders(&self) -> Vec<PathBuf> {
        let (mut folders, places) = (vec![self.deployment.folder.clone()], self.deployment.common_places());
        for process in &self.deployment.spec.process {
            let mounts = process.service.iter().flat_map(|service| &service.mounts);
            let bound = |mount: &Mount| {
                if let Source::Bind(path) = &mount.source { Some(path.clone()) } else { None }
            };
            folders.extend(mounts.filter_map(bound));
            if let Some(program) = process.argv.first().filter(|_| process.image.is_none()) {
                // An interpreter has its packages in `lib` beside its `bin`, or in a list such as PYTHONPATH.
                let path =
                    format!("{}:{}", places.fill(&process.path), std::env::var("PATH").unwrap_or_default());
                let program = places.fill(program);
                let program = programs::find_in(&path, &program).unwrap_or_else(|| program.into());
                folders.extend(program.ancestors().nth(2).map(|prefix| prefix.join("lib")));
                let lists =
                    process.env.iter().filter(|(name, _)| name.ends_with("PATH") || *name == "JAVA_HOME");
                lists.for_each(|(_, list)| folders.extend(std::env::split_paths(&places.fill(list))));
            }
        }
        folders
    }

    fn has_client(&self) -> bool {
        self.deployment.spec.operating_client().is_some()
    }

    fn has_chosen_client(&self) -> bool {
        self.has_client() && !self.containers.is_guessed()
    }

    fn has_images(&self) -> bool {
        self.deployment.spec.has_images()
    }

    fn has_health_checks(&self) -> bool {
        self.launcher().has_health_checks()
    }

    fn checked_services(&self, node: &NodeHandle) -> Vec<String> {
        self.launcher().by_health(node, true).iter().map(|process| process.given_name().to_owned()).collect()
    }

    async fn await_health(&self, node: &NodeHandle, within: Duration) -> Result<Duration> {
        self.launcher().await_health(node, within).await
    }

    fn lacks_images(&self) -> bool {
        let is_missing =
            |process: &Process| process.image.is_some() && self.launcher().local_image_of(process).is_none();
        self.deployment.spec.process.iter().any(is_missing)
    }

    fn shows_antithesis(&self) -> bool {
        let has_sign = |process: &Process| {
            let mut mounts = process.service.iter().flat_map(|service| &service.mounts);
            mounts.any(|mount| mount.target.starts_with(SIGNS[0]))
                || process.volumes.iter().any(|volume| volume.contains(SIGNS[0]))
                || self.launcher().local_image_of(process).is_some_and(|image| {
                    SIGNS.iter().any(|sign| image.root.join(&sign[1..]).symlink_metadata().is_ok())
                })
        };
        self.containers.mentions_antithesis() || self.deployment.spec.process.iter().any(has_sign)
    }
}
