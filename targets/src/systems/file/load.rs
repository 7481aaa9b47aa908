//! `[[load]]`: commands that put load on the system for as long as the run lasts.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, ensure};
use serde::Deserialize;
use squall_history::{Rule, RuleKind, Unknown};

use super::FileTarget;
use crate::cluster::{Cluster, NodeHandle};
use crate::interface::Target as _;
use crate::own::command_line;
use crate::own::commands::{Command, Place, Role};
use crate::systems::host;

/// The most copies of all loads together.
const COPIES_MAX: usize = 200;

/// The schema of a load.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct LoadSpec {
    /// The name of its operations in the history.
    name: String,
    /// A command for the shell, a source file, or a list of a program and its arguments. It is started again whenever
    /// it ends, and killed at the time limit.
    run: Words,
    /// The service or process beside which the command runs, in its image and as its user. By default it runs on the
    /// controller, in the folder of this file.
    #[serde(default)]
    r#in: Option<String>,
    /// Environment variables.
    #[serde(default)]
    env: BTreeMap<String, String>,
    /// The number of copies that run at a time; 1 by default.
    #[serde(default)]
    copies: Option<usize>,
    /// If `true`, an exit code other than 0 makes the run invalid, also during a fault.
    #[serde(default)]
    must_succeed: bool,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(untagged, expecting = "a command, or a list of a program and its arguments")]
pub(super) enum Words {
    Line(String),
    List(Vec<String>),
}

impl Words {
    pub(super) fn is_empty(&self) -> bool {
        match self {
            Words::Line(line) => line.trim().is_empty(),
            Words::List(words) => words.is_empty(),
        }
    }
}

impl LoadSpec {
    /// A command that is run like a load, but for another purpose.
    pub(super) fn plain(name: &str, run: &Words, inside: &Option<String>) -> LoadSpec {
        let (name, run, r#in) = (name.to_owned(), run.clone(), inside.clone());
        LoadSpec { name, run, r#in, env: BTreeMap::new(), copies: None, must_succeed: false }
    }
}

/// Checks that one of the processes has this name.
pub(super) fn check_process(processes: &[&str], name: &str) -> Result<()> {
    ensure!(!processes.is_empty(), "squall does not start this system, so it cannot act in {name}");
    ensure!(processes.contains(&name), Unknown::new("service or process", name, processes.iter().copied()));
    Ok(())
}

/// The number of threads that these loads occupy.
pub(super) fn copies(loads: &[LoadSpec]) -> usize {
    loads.iter().fold(0, |sum, load| load.copies.unwrap_or(1).saturating_add(sum))
}

pub(super) fn check(loads: &[LoadSpec], processes: &[&str]) -> Result<()> {
    ensure!(copies(loads) <= COPIES_MAX, "the loads have more than {COPIES_MAX} copies");
    for (at, LoadSpec { name, run, r#in: inside, copies, .. }) in loads.iter().enumerate() {
        let is_plain = |c: char| c.is_alphanumeric() || "-_.".contains(c);
        ensure!(
            !name.is_empty() && name.chars().all(is_plain),
            "a load's name has only letters, digits and . _ -"
        );
        ensure!(loads[..at].iter().all(|other| other.name != *name), "two loads are called {name}");
        ensure!(!run.is_empty(), "load {name}: run is empty");
        ensure!(*copies != Some(0), "load {name}: copies is at least 1");
        inside
            .iter()
            .try_for_each(|it| check_process(processes, it))
            .with_context(|| format!("load {name}: in"))?;
    }
    Ok(())
}

impl FileTarget {
    /// A command for each load and each node on which it runs, or to which it is pointed.
    pub(super) fn loads(&self, cluster: &Cluster) -> Result<Vec<Command>> {
        let of = |load: &LoadSpec| {
            self.commands_of(load, cluster, &|at| self.serves_clients(at))
                .with_context(|| format!("load {}", load.name))
        };
        Ok(self.spec.load.iter().map(of).collect::<Result<Vec<_>>>()?.concat())
    }

    /// The commands of one load. On the controller, it is pointed to each node whose position `is_chosen`.
    pub(super) fn commands_of(
        &self,
        load: &LoadSpec,
        cluster: &Cluster,
        is_chosen: &dyn Fn(usize) -> bool,
    ) -> Result<Vec<Command>> {
        let mut commands = Vec::new();
        for (at, node) in cluster.nodes.iter().enumerate() {
            let place = match &load.r#in {
                None => is_chosen(at).then(|| Place::Controller(self.folder.clone())),
                Some(inside) => {
                    ensure!(self.is_local(), "`in` needs local nodes");
                    let process = self.processes(&node.node).find(|it| it.given_name() == inside);
                    process.map(|process| Place::Beside(process.name.clone()))
                }
            };
            commands.extend(place.map(|place| self.load_command(load, place, node, cluster)).transpose()?);
        }
        ensure!(!commands.is_empty(), "it has no node that is running");
        Ok(commands)
    }

    fn load_command(
        &self,
        load: &LoadSpec,
        place: Place,
        node: &NodeHandle,
        cluster: &Cluster,
    ) -> Result<Command> {
        let places = self.places(&node.node);
        let argv = match (&load.run, &place) {
            (Words::List(words), _) => self.command(words, &node.node),
            (Words::Line(line), Place::Controller(folder)) => command_line(&places.fill(line), folder)?,
            (Words::Line(line), Place::Beside(_)) => vec!["sh".into(), "-c".into(), places.fill(line)],
        };
        let mut env = BTreeMap::new();
        if let Place::Beside(name) = &place {
            // A container has its variables already.
            let process = self.processes(&node.node).filter(|it| it.name == *name && it.image.is_none());
            env.extend(
                process.flat_map(|it| &it.env).map(|(name, value)| (name.clone(), places.fill(value))),
            );
        }
        let ip =
            |it: &NodeHandle| host(self.endpoints.given(&it.node).map_or(it.node.ip, |address| address.ip()));
        for other in &cluster.nodes {
            let name = other.name().to_uppercase().replace(|c: char| !c.is_ascii_alphanumeric(), "_");
            env.insert(format!("SQUALL_IP_{name}"), ip(other));
        }
        env.insert("SQUALL_IP".to_owned(), ip(node));
        env.insert("SQUALL_IPS".to_owned(), Vec::from_iter(cluster.nodes.iter().map(ip)).join(","));
        if matches!(place, Place::Controller(_)) {
            env.extend(self.login.env().into_iter().map(|(name, value)| (name.to_owned(), value)));
        }
        env.extend(load.env.iter().map(|(name, value)| (name.clone(), places.fill(value))));
        let rule =
            load.must_succeed.then(|| Rule::new(format!("{} exits with 0", load.name), RuleKind::Always));
        let (name, role) = (load.name.clone(), Role::Load(load.copies.unwrap_or(1)));
        Ok(Command { name, role, node: node.clone(), place, argv, env, rule })
    }
}
