//! An already running cluster: its addresses, how its nodes are reached, and which faults are allowed on it.

mod acts;
mod chaos_mesh;

use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _};
use std::path::Path;

use anyhow::{Result, bail};
use squall_checkers::Unknown;
use squall_targets::Cluster;
use squall_targets::agent::Service;
use squall_targets::cluster::ssh::{Access, Via};
use squall_targets::systems::file::{Stack, is_compose};
use squall_targets::systems::running::{self, Containers, Roles, Spec};
use squall_targets::target::{Target, TargetOptions};
use squall_workloads::Node;

use self::acts::{FaultMethod, PlannedActions};
use self::chaos_mesh::ChaosMesh;
use super::abilities::{Feature, Kind};
use super::machines;
use crate::exit::{BadArgument, NothingRan};
use crate::spec::{EnvironmentSpec, TestSpec};

/// The `--via` command for containers and processes on this machine. It only runs the command that follows it.
const HERE: &str = "env NODE={node}";

/// The prefix of the addresses given to agents whose nodes share this machine's network: each needs a distinct address.
const SHARED: [u8; 3] = [127, 94, 0];

/// The error for `user:password@host`. It must not repeat the address, which contains the password.
const LOGIN_IN_ADDRESS: &str =
    "--running takes HOST:PORT without a login: give -o user=NAME and -o password-env=VARIABLE instead";

/// A cluster that squall neither starts nor stops.
#[derive(Clone, Debug)]
pub(crate) struct Running {
    spec: Spec,
    addresses: Vec<SocketAddr>,
    /// How the nodes are reached to inject faults; `None` if only clients can reach the cluster.
    access: Option<Access>,
    /// Whether the nodes are processes on this machine that all share one network.
    shares_network: bool,
    /// The faults that may be injected.
    allow: Vec<String>,
    /// The file that describes the cluster, if any.
    file: Option<String>,
    /// Whether `-t` must name the system, because no file does.
    needs_target: bool,
    /// The faults that the run injects into the cluster.
    acts: Vec<&'static FaultMethod>,
    roles: Roles,
    containers: Containers,
}

impl Running {
    /// The running cluster of a test, if it has one. `--running` may also name a compose file or a compose project.
    ///
    /// # Errors
    /// [`BadArgument`], if the description of the cluster is invalid.
    pub(crate) fn of(test: &TestSpec) -> Result<Option<Running>> {
        let is_project = |name: &str| {
            !name.is_empty()
                && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c))
                && !Path::new(name).is_file()
        };
        let (project, file) = match test.running.as_deref() {
            Some(name) if is_compose(Path::new(name)) => (None, Some(name)),
            Some(name) if is_project(name) => (Some(name), None),
            given => return Running::new(given, &test.target, &test.allow, &test.environment),
        };
        let options = TargetOptions::parse(&test.options).map_err(BadArgument::of)?;
        let stack = Stack::find(project, file.unwrap_or(&test.target), &options).map_err(|error| {
            BadArgument(format!("--running {}: {error:#}", project.or(file).unwrap_or_default()))
        })?;
        let mut running = Running::described(
            stack.spec,
            file.map(str::to_owned),
            file.is_none(),
            &test.allow,
            &test.environment,
        )?;
        let nodes = running.access.iter_mut().flat_map(|access| &mut access.ssh.nodes);
        nodes.zip(stack.ips).for_each(|(node, ips)| node.ips = ips);
        Ok(Some(Running { roles: stack.roles, ..running }))
    }

    /// The cluster described by `--running` or by the target file; `None` if neither describes one.
    ///
    /// # Errors
    /// [`BadArgument`], if the description is invalid.
    fn new(
        given: Option<&str>,
        target: &str,
        allow: &[String],
        args: &EnvironmentSpec,
    ) -> Result<Option<Running>> {
        let is_file = |text: &str| text.ends_with(".toml") || Path::new(text).is_file();
        let (spec, file, needs_target) = match given {
            None if is_compose(Path::new(target)) => return Ok(None),
            Some(name) if is_file(name) => {
                let Some((spec, says_more)) = read(name)? else {
                    bail!(BadArgument(format!(
                        "--running {name}: it has no table [running]; to start what it describes, use -t {name}"
                    )));
                };
                (spec, Some(name.to_owned()), !says_more)
            }
            // Check before splitting at commas, because a password may contain one.
            Some(addresses) if addresses.contains('@') => bail!(BadArgument(LOGIN_IN_ADDRESS.to_owned())),
            Some(addresses) => {
                let clients = addresses.split(',').map(|address| address.trim().to_owned()).collect();
                (Spec::at(clients), None, true)
            }
            None if is_file(target) => match read(target)? {
                Some((_, false)) => bail!(BadArgument(format!(
                    "{target} does not say which system runs there: add [client], or give --running {target} -t NAME"
                ))),
                Some((spec, _)) => (spec, Some(target.to_owned()), false),
                None => return Ok(None),
            },
            None => return Ok(None),
        };
        Running::described(spec, file, needs_target, allow, args).map(Some)
    }

    fn described(
        spec: Spec,
        file: Option<String>,
        needs_target: bool,
        allow: &[String],
        args: &EnvironmentSpec,
    ) -> Result<Running> {
        let addresses: Vec<SocketAddr> =
            spec.clients.iter().map(|client| resolved(client)).collect::<Result<_>>()?;
        let shares_network = are_processes_here(&spec, &addresses, args);
        let access = if shares_network {
            Some(access_here(addresses.len(), args)?)
        } else {
            access(&spec, &addresses, args)?
        };
        let allow = allowed(&spec, allow, file.as_deref())?;
        let (acts, roles, containers) = Default::default();
        Ok(Running {
            spec,
            addresses,
            access,
            shares_network,
            allow,
            file,
            needs_target,
            acts,
            roles,
            containers,
        })
    }

    /// Wraps a target so that it uses this cluster instead of starting its own.
    pub(crate) fn wrap(&self, target: Box<dyn Target>) -> running::Running {
        running::Running::new(
            target,
            self.addresses.clone(),
            self.hosts(),
            self.containers.clone(),
            self.roles.clone(),
        )
    }

    /// The addresses at which the nodes serve clients.
    pub(crate) fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// The address at which clients reach a node by now. The node's own may be only that of its agent.
    pub(crate) fn client_ip(&self, node: &Node) -> IpAddr {
        running::present_address(node, &self.addresses, &self.containers)
            .map_or(node.ip, |address| address.ip())
    }

    /// Checks that some node accepts connections.
    pub(crate) async fn accepts_clients(&self) -> Result<(), NothingRan> {
        running::somebody_accepts(&self.addresses).await.map_err(|error| NothingRan(format!("{error:#}")))
    }

    /// Whether the agents record the output of the cluster's containers.
    pub(crate) fn has_logs(&self) -> bool {
        self.access().is_some() && self.spec.managed_container(1, "").is_some()
    }

    /// The names of the cluster's containers, if it is a compose stack.
    pub(crate) fn stack(&self) -> &[String] {
        &self.roles.containers
    }

    /// Whether proxies listen at these addresses.
    pub(crate) fn is_behind_proxy(&self) -> bool {
        self.spec.proxy
    }

    /// The host names of the nodes, as the user wrote them.
    pub(crate) fn hosts(&self) -> Vec<String> {
        let host = |client: &String| client.rsplit_once(':').map_or("", |(host, _)| host).to_owned();
        self.spec.clients.iter().map(host).collect()
    }

    /// How the nodes are reached, if any fault of the run needs an agent.
    pub(crate) fn access(&self) -> Option<&Access> {
        self.access.as_ref().filter(|_| self.acts.iter().any(|act| !act.is_step && !self.is_by_mesh(act)))
    }

    /// Whether Chaos Mesh injects this fault.
    fn is_by_mesh(&self, act: &FaultMethod) -> bool {
        act.by_mesh && self.spec.chaos_mesh.is_some()
    }

    /// The cluster's pods, if any fault of the run uses Chaos Mesh.
    fn mesh(&self) -> Option<ChaosMesh> {
        let namespace = self.spec.chaos_mesh.clone().filter(|_| self.acts.iter().any(|act| act.by_mesh))?;
        Some(ChaosMesh { namespace, pods: self.spec.nodes.clone() })
    }

    /// The target that provides the clients: the cluster's own file, or `named`, the value of `-t`.
    ///
    /// # Errors
    /// [`BadArgument`], if both name a system, or neither does and there is no test program.
    pub(crate) fn target_of(&self, named: &str, has_program: bool) -> Result<String> {
        let described = self.file.as_deref().filter(|_| !self.needs_target);
        Ok(match (described, named) {
            (None, "") if !has_program => {
                bail!(BadArgument::of(
                    "say which system runs there: -t etcd (squall list targets), or give --test FILE"
                ))
            }
            (None, named) => named.to_owned(),
            (Some(file), named) if named.is_empty() || named == file => file.to_owned(),
            (Some(file), named) => {
                bail!(BadArgument(format!(
                    "-t {named}: {file} already says which system runs there; leave -t out"
                )))
            }
        })
    }

    /// Returns this cluster set up for a run that injects these kinds of fault.
    ///
    /// # Errors
    /// [`BadArgument`], if a fault is not allowed or cannot be injected into this cluster.
    pub(crate) fn for_faults(&self, kinds: &[String]) -> Result<Running> {
        let mut acts = Vec::new();
        for kind in kinds {
            acts.push(self.act(kind).map_err(BadArgument)?);
        }
        Ok(Running { acts, ..self.clone() })
    }

    fn act(&self, kind: &str) -> Result<&'static FaultMethod, String> {
        let Some(act) = acts::find(kind) else {
            let refusal = Kind::Running.require(Feature::DataFaults, &format!("the nemesis {kind}"));
            let refusal = refusal.expect_err("the table and the methods of faults agree");
            return Err(format!("{refusal}; it supports {}", acts::names().join(", ")));
        };
        if self.shares_network && !act.on_processes && !act.is_step {
            return Err(format!(
                "{kind} needs nodes with networks of their own, such as containers, but these share this machine's \
                 network: they support {}",
                acts::names_on_processes().join(", ")
            ));
        }
        if !self.allow.iter().any(|allowed| allowed == kind) {
            let how = match self.file.as_ref().zip(self.spec.allow.as_ref()) {
                Some((file, listed)) => allows(file, listed),
                None => format!("add --allow {kind}, or allow = [\"{kind}\"] to [running] in a file"),
            };
            return Err(format!("{kind} is not allowed on this cluster: {how}"));
        }
        if act.is_step {
            return Ok(act);
        }
        if self.access.is_none() && !self.is_by_mesh(act) {
            return Err(format!(
                "{kind} needs access to the nodes: --nodes db1,db2,db3 for ssh, or --via 'docker exec -i {{node}}'"
            ));
        }
        let Service { pids, start, .. } = self.spec.service();
        if self.shares_network && self.addresses.len() > 1 {
            // The commands must name the node: a plain `pidof db` would list the processes of all nodes.
            let tells = |command: &String| ["{id}", "{node}"].iter().any(|place| command.contains(place));
            if !tells(&pids) || (act.ends && !tells(&start)) {
                return Err(format!(
                    "{kind} needs to tell the nodes on this machine apart: add pids = \"cat \
                     /run/db-{{id}}.pid\" and start = \"/usr/local/bin/start-db {{id}}\" to [running] in a file, \
                     where {{id}} is 1 for the first node"
                ));
            }
        }
        if act.on_processes && pids.is_empty() {
            return Err(format!(
                "{kind} needs to find the processes of the system: add service = \"NAME.service\", container \
                 = \"NAME\" or pids = \"pidof NAME\" to [running] in a file"
            ));
        }
        if act.ends && start.is_empty() {
            return Err(format!(
                "{kind} needs to know how to start the system again: add start = \"COMMAND\" to [running]"
            ));
        }
        Ok(act)
    }

    /// Describes what the run will do to the cluster: as a one-line summary, and per node with the commands.
    pub(crate) fn acts(&self) -> PlannedActions<'_> {
        PlannedActions { running: self, service: self.spec.service() }
    }

    /// Starts agents on the nodes, if the run injects faults. Logs go to `<logs>/<node>`.
    ///
    /// # Errors
    /// [`Unavailable`](squall_targets::Unavailable), if a node cannot be reached, or a fault cannot be injected there.
    pub(super) async fn start(&self, run: &str, logs: &Path) -> Result<Cluster> {
        let cluster = self.start_agents(run, logs).await?;
        Ok(match self.mesh() {
            Some(mesh) => mesh.take_over(cluster, run, &logs.with_file_name("chaos-mesh")),
            None => cluster,
        })
    }

    async fn start_agents(&self, run: &str, logs: &Path) -> Result<Cluster> {
        let Some(access) = self.access() else {
            let address = |at: usize| match self.mesh() {
                Some(_) => ChaosMesh::address(at),
                None => self.addresses[at].ip(),
            };
            let nodes = (0..self.addresses.len()).map(|at| Node::new(format!("n{}", at + 1), address(at)));
            return Ok(Cluster::unwatched(nodes));
        };
        let file = self.file.as_ref().filter(|_| access.via.as_ref().is_some_and(is_here));
        let folder =
            file.and_then(|file| Some(std::path::absolute(file).ok()?.parent()?.to_str()?.to_owned()));
        let service = Service { folder, shares_network: self.shares_network, ..self.spec.service() };
        let access = Access { service: Some(service), ..access.clone() };
        let cluster = access.start(run, logs, &[]).await?;
        let adopted = self.adopt(&cluster, &access).await;
        if adopted.is_err() {
            cluster.close().await;
        }
        adopted
    }

    /// Checks that killed nodes can be restarted, and assigns each agent its container.
    async fn adopt(&self, cluster: &Cluster, access: &Access) -> Result<Cluster> {
        for node in cluster.nodes.iter().filter(|_| self.acts.iter().any(|act| act.ends)) {
            node.probe("kill", serde_json::Value::Null).await?;
        }
        let names = access
            .nodes
            .iter()
            .zip(1..)
            .map_while(|(it, id)| self.spec.managed_container(id, &it.destination));
        self.containers.adopt(cluster, &Vec::from_iter(names), access.via.as_ref().is_some_and(is_here)).await
    }
}

/// Whether the nodes that this command reaches are processes or containers of this machine.
pub(crate) fn is_here(via: &Via) -> bool {
    via.to_string() == HERE
}

/// Reads the `[running]` table of a file. Also returns whether the file contains anything else.
fn read(name: &str) -> Result<Option<(Spec, bool)>> {
    let text =
        std::fs::read_to_string(name).map_err(|error| BadArgument(format!("cannot read {name}: {error}")))?;
    Ok(Spec::read(&text).map_err(|error| BadArgument(format!("{name}: {error:#}")))?)
}

/// Resolves a node's client address, given as `host:port`.
///
/// # Errors
/// [`BadArgument`], if the address is malformed or does not resolve.
pub(crate) fn resolved(client: &str) -> Result<SocketAddr> {
    if client.contains('@') {
        bail!(BadArgument(LOGIN_IN_ADDRESS.to_owned()));
    }
    let wrong = |why: String| BadArgument(format!("--running {client}: {why}"));
    if !client.contains(':') {
        bail!(wrong("the port is missing, as in 10.0.0.1:2379; or there is no such file".to_owned()));
    }
    let found: Vec<SocketAddr> =
        client.to_socket_addrs().map_err(|error| wrong(error.to_string()))?.collect();
    let first = found.iter().find(|address| address.is_ipv4()).or(found.first()).copied();
    Ok(first.ok_or_else(|| wrong("this name has no address".to_owned()))?)
}

/// Whether the nodes are processes on this machine: all client addresses are loopback, and no other route to the nodes
/// is configured.
fn are_processes_here(spec: &Spec, addresses: &[SocketAddr], args: &EnvironmentSpec) -> bool {
    let via = args.via.as_ref().map(ToString::to_string).or(spec.via.clone());
    let is_here = |host: &str| host == "localhost" || host.starts_with("127.");
    let ways = args.nodes.as_ref().map(|nodes| nodes.split(',').map(str::to_owned).collect());
    let ways: Vec<String> = ways.unwrap_or_else(|| spec.nodes.clone());
    let by_command = via.as_ref().is_some_and(|via| via.starts_with("env "));
    addresses.iter().all(|address| address.ip().is_loopback())
        && spec.chaos_mesh.is_none()
        && spec.containers_here(addresses.len()).is_none()
        && (by_command
            || (via.is_none()
                && (ways.is_empty() || (ways.len() > 1 && ways.iter().all(|way| is_here(way))))))
}

/// The access settings for nodes that are processes on this machine.
fn access_here(count: usize, args: &EnvironmentSpec) -> Result<Access> {
    let names: Vec<String> = (1..=count).map(|id| format!("n{id}")).collect();
    let via = Some(HERE.parse().map_err(BadArgument)?);
    let mut access = machines::access(&EnvironmentSpec { via, ..args.clone() }, Some(&names.join(",")))?;
    let [a, b, c] = SHARED;
    for (node, id) in access.ssh.nodes.iter_mut().zip(1..) {
        node.ips = vec![[a, b, c, id].into()];
    }
    Ok(access)
}

/// How the nodes are reached. Flags take precedence over the file. `--via` without node names uses the hosts of the
/// client addresses.
fn access(spec: &Spec, addresses: &[SocketAddr], args: &EnvironmentSpec) -> Result<Option<Access>> {
    let via = spec.via.as_ref().map(|via| via.parse()).transpose();
    let via = args.via.clone().or(via.map_err(|error| BadArgument(format!("running.via: {error}")))?);
    let hosts = || {
        spec.clients
            .iter()
            .filter_map(|client| Some(client.rsplit_once(':')?.0))
            .collect::<Vec<_>>()
            .join(",")
    };
    let containers = spec.containers_here(addresses.len()).filter(|_| via.is_none() && args.nodes.is_none());
    let (nodes, via) = match containers {
        Some(containers) => (Some(containers.join(",")), Some(HERE.parse().map_err(BadArgument)?)),
        None => (args.nodes.clone(), via),
    };
    if via.is_none() && spec.chaos_mesh.is_some() {
        // Pods are reached by `kubectl exec` or not at all.
        return Ok(None);
    }
    let nodes = match (&nodes, &via) {
        (Some(nodes), _) => nodes.clone(),
        (None, _) if !spec.nodes.is_empty() => spec.nodes.join(","),
        (None, Some(_)) => hosts(),
        (None, None) => return Ok(None),
    };
    let mut access = machines::access(&EnvironmentSpec { via, ..args.clone() }, Some(&nodes))?;
    if access.nodes.len() != addresses.len() {
        bail!(BadArgument(format!(
            "{} hosts (--nodes) and {} addresses for clients: give one of each for each node, in \
             the same order",
            access.nodes.len(),
            addresses.len()
        )));
    }
    for (node, address) in access.ssh.nodes.iter_mut().zip(addresses) {
        // A loopback address is a forwarded port, at which the other nodes cannot reach this node.
        if node.ips.is_empty() && !address.ip().is_loopback() && spec.service().address.is_empty() {
            node.ips = vec![address.ip()];
        }
    }
    Ok(Some(access))
}

/// The faults that may be injected. If the file has an `allow` list, `--allow` can only narrow it; otherwise `--allow`
/// decides.
fn allowed(spec: &Spec, flag: &[String], file: Option<&str>) -> Result<Vec<String>> {
    let known = acts::names();
    if let Some(name) =
        flag.iter().chain(spec.allow.iter().flatten()).find(|name| !known.contains(&name.as_str()))
    {
        let unknown = Unknown::new("fault for running clusters", name, known);
        bail!(BadArgument(unknown.to_string()));
    }
    let Some((file, listed)) = file.zip(spec.allow.as_ref()) else { return Ok(flag.to_vec()) };
    match flag.iter().find(|name| !listed.contains(name)) {
        Some(name) => {
            bail!(BadArgument(format!("--allow {name}: {}", allows(file, listed))))
        }
        None if flag.is_empty() => Ok(listed.clone()),
        None => Ok(flag.to_vec()),
    }
}

fn allows(file: &str, listed: &[String]) -> String {
    match listed {
        [] => format!("{file} allows no faults"),
        _ => format!("{file} allows {} only", listed.join(", ")),
    }
}

#[cfg(test)]
mod tests;
