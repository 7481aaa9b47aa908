//! Finds the containers of a compose project that is already running.

use std::net::{IpAddr, SocketAddr, TcpStream};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use squall_history::text;
use squall_node::containers::{Engine, Replica};

use super::{FileTarget, file_of, is_compose, shipped};
use crate::compose::{ComposeFile, IN_PLACE};
use crate::interface::TargetOptions;
use crate::systems::running::{LEAVE_OUT, Roles, Spec};

/// How long a container on this machine may take to accept a connection.
const ACCEPTS: Duration = Duration::from_secs(1);

/// The containers of a project, as an already running cluster.
#[non_exhaustive]
pub struct Stack {
    /// The equivalent `[running]` table.
    pub spec: Spec,
    /// The addresses of each container.
    pub ips: Vec<Vec<IpAddr>>,
    /// The containers that get clients, and those that are spared.
    pub roles: Roles,
}

impl Stack {
    /// Finds the stack of `project`, or if that is `None`, the stack of the compose file `target`.
    ///
    /// With a compose file, each running container of its services is a node. With any other target, the nodes are the
    /// project's containers that accept connections on the client port.
    ///
    /// # Errors
    /// If no such containers are running, or the target does not specify its client port.
    pub fn find(project: Option<&str>, target: &str, options: &TargetOptions) -> Result<Stack> {
        let file = is_compose(Path::new(target))
            .then(|| ComposeFile::read(Path::new(target), options))
            .transpose()?;
        let hint = if project.is_some() { " (if this is a host, the port is missing)" } else { "" };
        let project = project
            .map(str::to_owned)
            .or(file.as_ref().map(|file| file.project_name().to_owned()))
            .unwrap_or_default();
        let mut replicas = Engine::project(&project)
            .with_context(|| format!("no container of the compose project {project} is running{hint}"))?;
        let port = client_port(target, options)?;
        replicas.sort_by(|one, other| (&one.service, one.number).cmp(&(&other.service, other.number)));
        let mut roles = Roles::default();
        if let Some(file) = &file {
            let services = file.services();
            let position = |replica: &Replica| services.iter().position(|name| *name == replica.service);
            let serves =
                |replica: &Replica| file.clients.is_empty() || file.clients.contains(&replica.service);
            // A spared container that gets no clients plays no part in the run.
            replicas.retain(|replica| {
                position(replica).is_some() && (serves(replica) || !file.spared.contains(&replica.service))
            });
            replicas.sort_by_key(position);
            if let Some(name) =
                file.needed().find(|name| replicas.iter().all(|replica| replica.service != **name))
            {
                bail!(
                    "no container of the service {name} is running: start it, or list it in x-squall.spared"
                );
            }
            roles.without_clients = (0..replicas.len()).filter(|&at| !serves(&replicas[at])).collect();
            roles.spared = replicas.iter().filter(|replica| file.spared.contains(&replica.service)).count();
            ensure!(
                roles.spared < replicas.len(),
                "project {project} runs no service of {target} that is not spared"
            );
        } else {
            let all = text::list(replicas.iter().map(|replica| &replica.name));
            let accepts =
                |ip: &IpAddr| TcpStream::connect_timeout(&SocketAddr::new(*ip, port), ACCEPTS).is_ok();
            replicas.retain(|replica| replica.ips.first().is_some_and(accepts));
            ensure!(
                !replicas.is_empty(),
                "none of {all} accepts connections at port {port} of its own address"
            );
        }
        let client = |replica: &Replica| {
            let why = || format!("{} has no address of its own: {LEAVE_OUT}", replica.name);
            Ok(SocketAddr::new(*replica.ips.first().with_context(why)?, port).to_string())
        };
        let clients = replicas.iter().map(client).collect::<Result<_>>()?;
        let (names, ips) = replicas.into_iter().map(|replica| (replica.name, replica.ips)).unzip();
        roles.containers = names;
        Ok(Stack { spec: Spec::of_containers(clients, roles.containers.clone()), ips, roles })
    }
}

/// The port at which the target's clients reach a node.
fn client_port(target: &str, options: &TargetOptions) -> Result<u16> {
    ensure!(!target.is_empty(), "say which system runs there: -t etcd, or -t compose.yaml");
    let (mut options, _) = options.split(ComposeFile::takes);
    options.push(IN_PLACE, "true");
    let target = match file_of(target) {
        Some(file) => Some(FileTarget::read_with(&file, &options)?),
        None => shipped(target).map(|text| FileTarget::parse(text, ".".into())).transpose()?,
    };
    let port = target.and_then(|target| target.deployment().usual_port());
    port.context("the target does not say at which port nodes answer: give `port` in its table `client`")
}
