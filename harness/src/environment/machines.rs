//! Checks the flags that say how to reach other machines, through ssh or `--via`.

use std::fs::File;

use anyhow::{Result, bail};
use squall_targets::cluster::ssh::{self, Access, SshAddress, SshOptions};

use crate::exit::BadArgument;
use crate::spec::EnvironmentSpec;

/// The access to these nodes, which are separated by commas.
pub(super) fn access(args: &EnvironmentSpec, nodes: Option<&str>) -> Result<Access> {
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
