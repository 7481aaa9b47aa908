//! Environments, which provide the nodes of a run: local namespaces, ssh machines, or an already running cluster.

use std::fs::File;
use std::path::Path;

use anyhow::{Result, bail};
use squall_nemeses::network;
use squall_results::RunConfig;
use squall_targets::cluster::local::{LocalCluster, NODES_MAX as LOCAL_NODES_MAX};
use squall_targets::cluster::ssh::{self, Access, SshAddress, SshOptions};
use squall_targets::{Cluster, Target, supervision};

use crate::exit::BadArgument;
use crate::spec::{EnvironmentSpec, LOCAL_NODES, Network, TestSpec};

mod running;
pub(crate) mod supervised;

pub(crate) use running::{Running, is_here, resolved};

impl EnvironmentSpec {
    /// The number of nodes, or 0 if the flags conflict.
    pub(crate) fn node_count(&self) -> usize {
        Environment::new(self).map_or(0, |environment| environment.names().len())
    }

    /// Returns this spec with the number of local nodes that the target requires, if the user gave no number.
    ///
    /// # Errors
    /// [`BadArgument`], if the user asked for a different number, or the flags conflict.
    pub(crate) fn suited_to(&self, target: &dyn Target) -> Result<EnvironmentSpec> {
        let count = Environment::new(self)?.names().len();
        match target.nodes().filter(|&nodes| nodes != count) {
            None => Ok(self.clone()),
            Some(nodes) if self.nodes.is_none() => {
                Ok(EnvironmentSpec { nodes: Some(nodes.to_string()), ..self.clone() })
            }
            Some(nodes) => bail!(BadArgument(format!("this target takes --nodes {nodes}, not {count}"))),
        }
    }
}

/// Where the nodes of a run come from.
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
#[derive(Clone, Copy, Debug)]
pub(crate) struct Local {
    nodes: usize,
    network: Option<Network>,
}

impl Local {
    async fn start(self, logs: &Path, prepare: &[String]) -> Result<Cluster> {
        let cluster = LocalCluster::start(self.nodes, logs, prepare).await?;
        match self.network {
            Some(Network::Switch) => network::use_switch(&cluster).await?,
            Some(Network::Kernel) => network::use_kernel(&cluster).await?,
            // In a deterministic run the supervisor simulates the network, so the user-space switch must not start.
            None if supervision::is_active() => network::use_kernel(&cluster).await?,
            None => {}
        }
        Ok(cluster)
    }
}

/// Refuses `--network switch` for nodes that are not local.
fn refuse_switch(args: &EnvironmentSpec) -> Result<()> {
    if args.network == Some(Network::Switch) {
        bail!(BadArgument("--network switch is for local nodes; other nodes use their kernel".to_owned()));
    }
    Ok(())
}

impl Environment {
    /// The environment that the flags select.
    ///
    /// # Errors
    /// [`BadArgument`], if the flags conflict.
    pub(crate) fn new(args: &EnvironmentSpec) -> Result<Environment> {
        let given = args.nodes.as_deref();
        if args.ssh || args.via.is_some() {
            refuse_switch(args)?;
            return Ok(Environment::Ssh(Box::new(access(args, given)?)));
        }
        let local = |nodes| Ok(Environment::Local(Local { nodes, network: args.network }));
        match given.map(str::parse::<usize>) {
            None => local(LOCAL_NODES),
            Some(Ok(nodes @ 1..=LOCAL_NODES_MAX)) => local(nodes),
            Some(Ok(nodes)) => {
                bail!(BadArgument(format!("--nodes {nodes}: there are 1 to {LOCAL_NODES_MAX} local nodes")))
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
        match Running::of(spec)? {
            Some(running) => {
                refuse_switch(&spec.environment).map(|()| Environment::Running(Box::new(running)))
            }
            None => Environment::new(&spec.environment),
        }
    }

    /// The nodes' names.
    pub(crate) fn names(&self) -> Vec<String> {
        let count = match self {
            Environment::Local(local) => local.nodes,
            Environment::Ssh(access) => access.nodes.len(),
            Environment::Running(running) => running.addresses().len(),
        };
        (1..=count).map(|at| format!("n{at}")).collect()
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
}

/// The key under which a run stores its `--via` command.
pub(crate) const VIA: &str = "via";

/// The addresses of a run's ssh nodes, in order. Empty for a local run.
pub(crate) fn ssh_nodes(config: &RunConfig) -> Vec<String> {
    let table = config.extra.get("ssh").and_then(toml::Value::as_table);
    let address = |name: &String| table?.get(name)?.as_str().map(str::to_owned);
    config.nodes.iter().filter_map(address).collect()
}

fn access(args: &EnvironmentSpec, nodes: Option<&str>) -> Result<Access> {
    Ok(Access { via: args.via.clone(), ..ssh_options(args, nodes)?.into() })
}

fn ssh_options(args: &EnvironmentSpec, nodes: Option<&str>) -> Result<SshOptions> {
    let Some(nodes) = nodes else {
        bail!(BadArgument("--env ssh needs its nodes: --nodes db1,db2,root@db3:2222".to_owned()));
    };
    if nodes.parse::<usize>().is_ok() {
        bail!(BadArgument(format!("--nodes {nodes}: --env ssh needs names (--nodes db1,db2), not a number")));
    }
    let addresses: Result<Vec<SshAddress>, String> =
        nodes.split(',').map(|node| node.trim().parse()).collect();
    let nodes = addresses.map_err(|error| BadArgument(format!("--nodes: {error}")))?;
    for (at, node) in nodes.iter().enumerate() {
        let same = |other: &SshAddress| (other.host(), other.port) == (node.host(), node.port);
        if nodes[..at].iter().any(same) {
            bail!(BadArgument(format!(
                "--nodes: {node} is listed twice; each node needs a machine of its own"
            )));
        }
    }
    for (flag, path) in [("--ssh-config", &args.ssh_config), ("--agent", &args.agent)] {
        let Some(path) = path else { continue };
        let why = match File::open(path).and_then(|file| file.metadata()) {
            Ok(metadata) if metadata.is_file() => continue,
            Ok(_) => "not a regular file".to_owned(),
            Err(error) => error.to_string(),
        };
        bail!(BadArgument(format!("{flag} {}: {why}", path.display())));
    }
    let is_setting = |option: &str| option.split_once(['=', ' ']).is_some_and(|(key, _)| !key.is_empty());
    if let Some(option) = args.ssh_options.iter().find(|option| !is_setting(option)) {
        bail!(BadArgument(format!("--ssh-option {option}: it is written as KEY=VALUE, such as Port=2222")));
    }
    if !args.ssh_dir.is_absolute() {
        let dir = args.ssh_dir.display();
        bail!(BadArgument(format!("--ssh-dir {dir}: must be an absolute path, such as {}", SshOptions::DIR)));
    }
    if nodes.len() > ssh::NODES_MAX {
        bail!(BadArgument(format!("--nodes: there are at most {} ssh nodes", ssh::NODES_MAX)));
    }
    Ok(SshOptions {
        config: args.ssh_config.clone(),
        options: args.ssh_options.clone(),
        sudo: args.sudo,
        dir: args.ssh_dir.clone(),
        agent: args.agent.clone(),
        keep: args.keep,
        ..SshOptions::new(nodes)
    })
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
    fn what_ssh_would_stumble_over_is_told_before() {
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
    fn a_mix_up_is_explained() {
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
