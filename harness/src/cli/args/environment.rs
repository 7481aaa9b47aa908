//! The flags that choose the nodes of `squall test`, `doctor` and `heal`.

use std::path::PathBuf;

use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Args, Command, ValueEnum};
use squall_targets::cluster::ssh::Via;

use crate::spec::{EnvironmentSpec, Network, TestSpec};

/// Heading in `--help`.
const NODES: &str = "Nodes";

/// Kinds of environments.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Kind {
    /// Namespaces on this machine, removed when the run ends.
    Local,
    /// Machines reached through ssh.
    Ssh,
}

/// The flags that choose an environment.
#[derive(Clone, Debug, Args)]
pub(crate) struct EnvironmentArgs {
    /// Environment of the nodes: namespaces on this machine, or machines reached through ssh.
    #[arg(long, help_heading = NODES, env = "SQUALL_ENV", value_name = "KIND")]
    #[arg(default_value = TestSpec::default_of("env"))]
    env: Kind,
    /// Number of local nodes (1 to 100, 5 by default); or the ssh nodes, each as [user@]host[:port][/ip]. Give the ip
    /// if the other nodes reach the node at a different address than ssh does. Nodes are named n1, n2 …
    #[arg(long, help_heading = NODES, env = "SQUALL_NODES", value_name = "N|HOST,..")]
    #[arg(alias = "node-count")]
    nodes: Option<String>,
    /// Mechanism of network faults between local nodes: `switch` (in user space, the default), or `kernel` (nftables,
    /// iptables and tc, as on other machines).
    #[arg(long, help_heading = NODES, env = "SQUALL_NETWORK", value_name = "MECHANISM")]
    #[arg(value_parser = Network::parse)]
    network: Option<Network>,
    /// Command that reaches a node instead of ssh, such as 'docker exec -i {node}' or 'kubectl exec -i {node} --'.
    #[arg(long, help_heading = NODES, env = "SQUALL_VIA", value_name = "COMMAND")]
    via: Option<Via>,
    /// Use sudo on ssh nodes where the user is not root.
    #[arg(long, help_heading = NODES, env = "SQUALL_SUDO")]
    sudo: bool,
    /// Configuration file for ssh, instead of ~/.ssh/config.
    #[arg(long, help_heading = NODES, env = "SQUALL_SSH_CONFIG", value_name = "FILE")]
    ssh_config: Option<PathBuf>,
    /// Option for ssh, as in its configuration file: `IdentityFile=key`.
    #[arg(long, help_heading = NODES, value_name = "KEY=VALUE")]
    ssh_option: Vec<String>,
    /// Folder on ssh nodes in which squall creates its working folder.
    #[arg(long, help_heading = NODES, env = "SQUALL_SSH_DIR", value_name = "DIR")]
    #[arg(default_value = TestSpec::default_of("ssh-dir"))]
    ssh_dir: PathBuf,
    /// squall binary to copy to ssh nodes, if the running binary does not work there.
    #[arg(long, help_heading = NODES, env = "SQUALL_AGENT", value_name = "FILE")]
    agent: Option<PathBuf>,
    /// Leave the data and logs of the run on the ssh nodes.
    #[arg(long, help_heading = NODES, env = "SQUALL_KEEP")]
    keep: bool,
}

impl EnvironmentArgs {
    pub(crate) fn spec(&self) -> EnvironmentSpec {
        let EnvironmentArgs { env, nodes, network, via, sudo, ssh_config, ssh_option, ssh_dir, agent, keep } =
            self.clone();
        let (ssh, ssh_options) = (env == Kind::Ssh, ssh_option);
        EnvironmentSpec { ssh, nodes, network, via, sudo, ssh_config, ssh_options, ssh_dir, agent, keep }
    }

    /// Returns the ssh-only flags that were typed on the command line although the nodes are local. Values from
    /// environment variables or `squall.toml` are ignored: they may be meant for other runs.
    pub(crate) fn ssh_only_flags(given: &ArgMatches) -> Vec<String> {
        let is_elsewhere = ["via", "running"]
            .iter()
            .any(|id| matches!(given.try_contains_id(id), Ok(true)) && given.value_source(id).is_some());
        if is_elsewhere || !matches!(given.try_get_one("env"), Ok(Some(Kind::Local))) {
            return Vec::new();
        }
        let flags = EnvironmentArgs::augment_args(Command::new(""));
        let of_ssh = |arg: &&Arg| !["env", "nodes", "network"].contains(&arg.get_id().as_str());
        let typed = |arg: &&Arg| given.value_source(arg.get_id().as_str()) == Some(ValueSource::CommandLine);
        let typed = flags.get_arguments().filter(of_ssh).filter(typed).filter_map(Arg::get_long);
        typed.map(|flag| format!("--{flag}")).collect()
    }
}
