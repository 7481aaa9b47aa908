//! Environments, which provide the nodes of a run: local namespaces, ssh machines, or an already running cluster.

mod abilities;
mod machines;
mod running;
pub(crate) mod supervised;

use std::path::Path;
use std::sync::Arc;

use anyhow::{Result, bail};
use futures_util::future::join_all;
use squall_checkers::history::node_names::numbered;
use squall_nemeses::{Effects, network};
use squall_results::{Run, RunConfig};
use squall_targets::agent::LogStamps;
use squall_targets::cluster::local::{self, LocalCluster, NODES_MAX, NodeLayout, Place};
use squall_targets::cluster::ssh::{Access, SshAddress};
use squall_targets::{Cluster, Target, Unavailable};

pub(crate) use self::abilities::Feature;
use self::abilities::{Ability, Kind};
pub(crate) use self::running::{Running, is_here, resolved};
use crate::exit::{self, BadArgument};
use crate::spec::{EnvironmentSpec, LOCAL_NODES, Network, TestSpec};

impl EnvironmentSpec {
    /// The number of nodes, or 0 if the flags conflict.
    pub(crate) fn node_count(&self) -> usize {
        Environment::new(self).map_or(0, |environment| environment.names().len())
    }
}

/// Where the nodes of a run come from. Only this module tells the variants apart; other code asks for a [`Feature`].
#[derive(Clone, Debug)]
pub(crate) enum Environment {
    /// Namespaces on this machine.
    Local(Local),
    /// Machines reached through ssh or `--via`.
    Ssh(Box<Access>),
    /// A cluster that is already running.
    Running(Box<Running>),
}

/// Nodes on this machine.
#[derive(Clone, Debug)]
pub(crate) struct Local {
    nodes: usize,
    /// The names and networks of the nodes, if the target has chosen them.
    layout: Option<Vec<NodeLayout>>,
    network: Option<Network>,
    is_deterministic: bool,
}

impl Local {
    async fn start(&self, logs: &Path, prepare: &[String]) -> Result<Cluster> {
        let cluster = match &self.layout {
            Some(layout) => LocalCluster::start_as(layout, logs, prepare).await?,
            None => LocalCluster::start(self.nodes, logs, prepare).await?,
        };
        match self.network {
            Some(Network::Switch) => network::use_switch(&cluster).await?,
            Some(Network::Kernel) => network::use_kernel(&cluster).await?,
            // In a deterministic run the supervisor simulates the network, so the user-space switch must not start.
            None if self.is_deterministic => network::use_kernel(&cluster).await?,
            None => {}
        }
        Ok(cluster)
    }
}

impl Environment {
    /// The environment that the flags select.
    ///
    /// # Errors
    /// [`BadArgument`], if the flags conflict.
    pub(crate) fn new(args: &EnvironmentSpec) -> Result<Environment> {
        let given = args.nodes.as_deref();
        if args.ssh || args.via.is_some() {
            return Environment::Ssh(Box::new(machines::access(args, given)?)).with_network(args);
        }
        let local = |nodes| {
            Ok(Environment::Local(Local {
                nodes,
                layout: None,
                network: args.network,
                is_deterministic: false,
            }))
        };
        match given.map(str::parse::<usize>) {
            None => local(LOCAL_NODES),
            Some(Ok(nodes @ 1..=NODES_MAX)) => local(nodes),
            Some(Ok(nodes)) => {
                bail!(BadArgument(format!("--nodes {nodes}: there are 1 to {NODES_MAX} local nodes")))
            }
            Some(Err(_)) => bail!(BadArgument(format!(
                "--nodes {}: give a number of local nodes (--nodes 3); machines need --env ssh",
                given.unwrap_or_default()
            ))),
        }
    }

    /// The environment of a test, which may be a cluster that is already running.
    ///
    /// # Errors
    /// [`BadArgument`], if the flags conflict.
    pub(crate) fn of(spec: &TestSpec) -> Result<Environment> {
        let mut environment = match Running::of(spec)? {
            Some(running) => Environment::Running(Box::new(running)),
            None => Environment::new(&spec.environment)?,
        };
        if spec.deterministic {
            environment.require(Feature::Determinism)?;
        } else if !spec.pauses.is_empty() || !spec.branches.is_empty() {
            bail!(BadArgument("--pauses and --branch need --deterministic".to_owned()));
        }
        if let Environment::Local(local) = &mut environment {
            local.is_deterministic = spec.deterministic;
        }
        if spec.pcap {
            environment.require(Feature::PacketCapture)?;
        }
        environment.with_network(&spec.environment)
    }

    /// Checks that this environment has the mechanism of `--network`.
    fn with_network(self, args: &EnvironmentSpec) -> Result<Environment> {
        match args.network {
            Some(Network::Switch) => self.require(Feature::Switch)?,
            Some(Network::Kernel) => self.require(Feature::KernelNetwork)?,
            None => {}
        }
        Ok(self)
    }

    /// Fits the environment and a target to each other. If the user gave no number of nodes, `args` gets the number
    /// that the target requires.
    ///
    /// # Errors
    /// [`BadArgument`], if the target cannot run here.
    pub(crate) fn with_target(
        mut self,
        target: Box<dyn Target>,
        args: &mut EnvironmentSpec,
    ) -> Result<(Environment, Arc<dyn Target>)> {
        let facts = target.facts();
        if facts.has_probes_on_nodes {
            self.require(Feature::ProbesOnNodes)?;
        }
        if let Environment::Running(running) = &self {
            let target = Arc::new(running.wrap(target));
            return Ok((self, target));
        }
        if facts.has_images {
            self.require(Feature::Images)?;
        }
        let count = self.names().len();
        match (target.nodes().filter(|&nodes| nodes != count), &mut self) {
            (None, _) => {}
            (Some(nodes), Environment::Local(local)) if args.nodes.is_none() => {
                args.nodes = Some(nodes.to_string());
                local.nodes = Environment::new(args)?.names().len();
            }
            (Some(nodes), _) => bail!(BadArgument(format!("this target takes --nodes {nodes}, not {count}"))),
        }
        if let Environment::Local(local) = &mut self {
            local.layout = facts.layout;
        }
        Ok((self, target.into()))
    }

    /// Prepares the environment for a run with these kinds of fault.
    ///
    /// # Errors
    /// [`BadArgument`], if one of them cannot or may not be injected here.
    pub(crate) fn admit_faults(&mut self, faults: &[(String, Effects)]) -> Result<()> {
        if let Some((kind, _)) = faults.iter().find(|(_, effects)| effects.needs_real_resources()) {
            self.kind().require(Feature::ResourceFaults, &format!("the nemesis {kind}"))?;
        }
        if let Environment::Running(running) = self {
            **running = running.for_faults(&Vec::from_iter(faults.iter().map(|(kind, _)| kind.clone())))?;
        }
        Ok(())
    }

    fn kind(&self) -> Kind {
        match self {
            Environment::Local(local) if local.is_deterministic => Kind::Deterministic,
            Environment::Local(_) => Kind::Local,
            Environment::Ssh(_) => Kind::Ssh,
            Environment::Running(_) => Kind::Running,
        }
    }

    pub(crate) fn has(&self, feature: Feature) -> bool {
        self.require(feature).is_ok()
    }

    /// Refuses a feature that this environment lacks, with the reason.
    pub(crate) fn require(&self, feature: Feature) -> Result<(), BadArgument> {
        self.kind().require(feature, feature.name())
    }

    /// The names of the features that this environment lacks, each with the reason.
    pub(crate) fn lacks(&self) -> Vec<(&'static str, &'static str)> {
        let lack = |(name, cell)| if let Ability::No(why) = cell { Some((name, why)) } else { None };
        self.kind().column().filter_map(lack).collect()
    }

    /// Whether the nodes are namespaces on this machine, which exist only while their run does.
    pub(crate) fn is_local(&self) -> bool {
        matches!(self, Environment::Local(_))
    }

    /// The machines on which squall starts the system, unless the nodes are local or already running.
    pub(crate) fn machines(&self) -> Option<&Access> {
        if let Environment::Ssh(access) = self { Some(access) } else { None }
    }

    /// The environment of these machines.
    pub(crate) fn of_machines(access: Access) -> Environment {
        Environment::Ssh(Box::new(access))
    }

    /// The cluster, if it is already running.
    pub(crate) fn running(&self) -> Option<&Running> {
        if let Environment::Running(running) = self { Some(running) } else { None }
    }

    /// For local nodes, continues in a new process inside the cell; in the process that stays outside, returns the exit
    /// code of that process. The cell has no outside network, so the target first fetches what it needs.
    pub(crate) fn enter(&self, target: Option<&dyn Target>) -> Result<Option<u8>> {
        if !self.is_local() {
            return Ok(None);
        }
        if let Err(error) = target.map_or(Ok(()), Target::fetch) {
            return Err(if error.is::<Unavailable>() { error } else { BadArgument::of(error).into() });
        }
        match local::enter()? {
            Place::Outside { code } => Ok(Some(exit::code_of_child(code))),
            Place::Inside => squall_node::containers::Image::apply_owners().map(|()| None),
        }
    }

    /// The nodes' names.
    pub(crate) fn names(&self) -> Vec<String> {
        let count = match self {
            Environment::Local(Local { layout: Some(layout), .. }) => {
                return layout
                    .iter()
                    .filter(|node| !node.is_temporary())
                    .map(|node| node.name.clone())
                    .collect();
            }
            Environment::Local(local) => local.nodes,
            Environment::Ssh(access) => access.nodes.len(),
            Environment::Running(running) => running.addresses().len(),
        };
        (0..count).map(numbered).collect()
    }

    /// The facts about the environment that are stored with a run, besides the command line. Empty for local nodes.
    pub(crate) fn table(&self) -> toml::Table {
        let mut table = toml::Table::new();
        let access: Option<&Access> = match self {
            Environment::Local(_) => None,
            Environment::Ssh(access) => Some(access),
            Environment::Running(running) => running.access(),
        };
        if let Some(access) = access {
            let address = |(name, address): (String, &SshAddress)| (name, address.to_string().into());
            let nodes: toml::Table = self.names().into_iter().zip(&access.nodes).map(address).collect();
            table.insert("ssh".to_owned(), nodes.into());
            table.extend(access.via.iter().map(|via| (VIA.to_owned(), via.to_string().into())));
        }
        table
    }

    /// The display names of three phases of a run: setting up the nodes, setting up the target, and tearing both down.
    pub(crate) fn phases(&self) -> [&'static str; 3] {
        match self {
            Environment::Running(_) => ["connecting to the cluster", "probing the target", "disconnecting"],
            _ => ["starting the cluster", "starting the target", "stopping the cluster"],
        }
    }

    /// Starts the nodes for the run with id `run`, prepared for the kinds of fault in `prepare`. Logs go to
    /// `<logs>/<node>`.
    pub(crate) async fn start(&self, run: &str, logs: &Path, prepare: &[String]) -> Result<Cluster> {
        match self {
            Environment::Local(local) => local.start(logs, prepare).await,
            Environment::Ssh(access) => access.start(run, logs, prepare).await,
            Environment::Running(running) => running.start(run, logs).await,
        }
    }

    /// Starts timestamping the log lines. For local nodes, this continues until the result is dropped.
    pub(crate) async fn stamp_logs(&self, cluster: &Cluster, run: &Run) -> Result<Option<LogStamps>> {
        let nodes = cluster.nodes.iter();
        match self {
            Environment::Local(_) => {
                Ok(Some(LogStamps::start(nodes.map(|it| run.node_dir(it.name())).collect(), 0)?))
            }
            Environment::Running(running) if !running.has_logs() => Ok(None),
            Environment::Ssh(_) | Environment::Running(_) => {
                let stamped = join_all(nodes.map(|node| node.stamp_logs())).await;
                stamped.into_iter().collect::<Result<()>>().map(|()| None)
            }
        }
    }
}

/// The key under which a run stores its `--via` command.
pub(crate) const VIA: &str = "via";

/// The addresses of a run's ssh nodes, in order. Empty for a local run.
pub(crate) fn ssh_nodes(config: &RunConfig) -> Vec<String> {
    let table = config.extra.get("ssh").and_then(toml::Value::as_table);
    let address = |name: &String| table?.get(name)?.as_str().map(str::to_owned);
    config.nodes.iter().filter_map(address).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOCAL: bool = false;
    const SSH: bool = true;

    fn environment(ssh: bool, nodes: Option<&str>) -> Result<Environment> {
        Environment::new(&EnvironmentSpec {
            ssh,
            nodes: nodes.map(str::to_owned),
            ..EnvironmentSpec::default()
        })
    }

    #[test]
    fn local_nodes_are_counted_and_ssh_nodes_are_named() {
        assert_eq!(environment(LOCAL, None).unwrap().names().len(), 5);
        assert_eq!(environment(LOCAL, Some("2")).unwrap().names(), ["n1", "n2"]);
        let ssh = environment(SSH, Some("db1, root@db2:2222/10.0.0.2")).unwrap();
        assert_eq!(ssh.names(), ["n1", "n2"]);
        assert_eq!(ssh.table()["ssh"]["n2"].as_str(), Some("root@db2:2222/10.0.0.2"));
    }

    #[test]
    fn invalid_ssh_settings_are_rejected_before_connecting() {
        let nodes = Some("db1".to_owned());
        let fine = EnvironmentSpec { ssh: true, nodes, ssh_dir: "/srv".into(), ..Default::default() };
        assert!(Environment::new(&fine).is_ok());
        for (args, why) in [
            (
                EnvironmentSpec { ssh_config: Some("/no/config".into()), ..fine.clone() },
                "--ssh-config /no/config: No such",
            ),
            (EnvironmentSpec { agent: Some("/".into()), ..fine.clone() }, "--agent /: not a regular file"),
            (EnvironmentSpec { ssh_options: vec!["Port".into()], ..fine.clone() }, "KEY=VALUE"),
            (EnvironmentSpec { ssh_options: vec!["=1".into()], ..fine.clone() }, "KEY=VALUE"),
            (EnvironmentSpec { ssh_dir: "here".into(), ..fine.clone() }, "must be an absolute path"),
        ] {
            let error = Environment::new(&args).unwrap_err();
            assert!(error.is::<BadArgument>() && error.to_string().contains(why), "{error}");
        }
    }

    #[test]
    fn nodes_that_do_not_suit_the_environment_are_rejected_with_a_reason() {
        for (env, nodes, why) in [
            (LOCAL, Some("db1,db2"), "need --env ssh"),
            (LOCAL, Some("101"), "1 to 100"),
            (SSH, Some("3"), "not a number"),
            (SSH, None, "needs its nodes"),
            (SSH, Some("db1,,db2"), "names no host"),
            (SSH, Some("db1,db2,db1"), "db1 is listed twice"),
            (SSH, Some("root@db1:9,db1:9"), "db1:9 is listed twice"),
            (SSH, Some("db1:0"), "is not a port"),
        ] {
            let error = environment(env, nodes).unwrap_err();
            assert!(error.is::<BadArgument>() && error.to_string().contains(why), "{error}");
        }
    }
}
