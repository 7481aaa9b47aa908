//! Reads a compose project as a target: each replica of each service is a node.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::{Map, Value, json};
use squall_history::{Unknown, text};

use super::networks::Networks;
use super::project::values::into_map;
use super::project::{IN_PLACE, Project};
use super::service::{texts, translate};
use super::{Composition, Containers, Replica, Unmet, exemptions, servers, service_of};
use crate::clients::drivers;
use crate::cluster::local::{NODES_MAX, NodeLayout};
use crate::interface::{Exemption, FaultClass, READY_MAX, TargetOptions};
use crate::spec::layout::replica_name;
use crate::spec::process::Process;
use crate::spec::service::Service;
use crate::spec::shipped;
use crate::spec::{Choice, Spec};

/// The tables of a target file that `x-squall` may have.
const TABLES: [&str; 20] = [
    "accept",
    "backup",
    "client",
    "crashes",
    "custom",
    "flags",
    "hunt",
    "load",
    "maintenance",
    "members",
    "options",
    "outside",
    "primaries",
    "ready",
    "rule",
    "sdk",
    "settled",
    "setup",
    "test",
    "upgrade",
];

/// The keys of `x-squall` that a target file does not have.
const LISTS: [&str; 5] = ["clients", "spared", "once", "ignore", "driver"];

/// A compose project whose services are not translated yet.
pub(crate) struct ComposeFile {
    project: Project,
    /// The lists of `x-squall`.
    pub(crate) clients: Vec<String>,
    pub(crate) spared: Vec<String>,
    once: Vec<String>,
    /// The services that are exempt from only some classes of faults.
    exempt: BTreeMap<String, BTreeSet<FaultClass>>,
    ignored: Vec<String>,
    /// The rest of `x-squall`.
    own: Map<String, Value>,
    driver: Option<String>,
    port: Option<u16>,
}

impl ComposeFile {
    /// Whether an option is for the compose file rather than for its client.
    pub(crate) fn takes(option: &str) -> bool {
        ["driver", "port", "template", IN_PLACE].contains(&option) || Project::takes(option)
    }

    pub(crate) fn read(path: &Path, options: &TargetOptions) -> Result<ComposeFile> {
        let file = Project::load(path, options).and_then(|project| ComposeFile::of(project, options));
        file.with_context(|| format!("compose file {}", path.display()))
    }

    fn of(project: Project, options: &TargetOptions) -> Result<ComposeFile> {
        let mut own = into_map(project.top.get("x-squall").cloned().unwrap_or_default());
        let [clients, mut spared, once, ignored, of_file] =
            LISTS.map(|key| texts(own.remove(key).unwrap_or_default()));
        let labelled = project.services.iter().map(|(name, keys)| (name.clone(), exemptions::listed(keys)));
        // In a running stack, a service is either a node for all faults or for none.
        let is_in_place = options.last(IN_PLACE).is_some();
        let (untouchable, exempt): (BTreeMap<_, _>, BTreeMap<_, _>) = labelled
            .filter(|(_, classes)| !classes.is_empty())
            .partition(|(_, classes)| is_in_place || exemptions::are_all(classes));
        // Faults need some service to act on.
        if project.services.iter().any(|(name, _)| !untouchable.contains_key(name) && !spared.contains(name))
        {
            spared.extend(untouchable.into_keys());
        }
        if let Some(template) = options.last("template")
            && let Value::Object(sdk) = own.entry("sdk").or_insert(json!({}))
        {
            sdk.insert("templates".to_owned(), json!([template]));
        }
        let driver = options.last("driver").map(str::to_owned).or(of_file.into_iter().next());
        let port = options.last("port").map(str::parse).transpose().context("option port is not a port")?;
        let mut file = ComposeFile { project, clients, spared, once, exempt, ignored, own, driver, port };
        let services = file.services();
        if let Some(name) =
            [&file.clients, &file.spared, &file.once].into_iter().flatten().find(|it| !services.contains(it))
        {
            let unknown = Unknown::new("service", name, services.iter().map(String::as_str));
            return Err(anyhow::Error::from(unknown).context("x-squall"));
        }
        for (_, keys) in &file.project.services {
            let all = into_map(keys.get("depends_on").cloned().unwrap_or_default()).into_iter();
            file.once.extend(
                all.filter(|(_, how)| how["condition"] == "service_completed_successfully").map(|it| it.0),
            );
        }
        Ok(file)
    }

    pub(crate) fn project_name(&self) -> &str {
        &self.project.name
    }

    pub(crate) fn folder(&self) -> &Path {
        &self.project.folder
    }

    /// The names of all services in node order: as in the file, but sorted by [`rank`](Self::rank).
    pub(crate) fn services(&self) -> Vec<String> {
        let enabled = self.project.services.iter().map(|(name, _)| name);
        let mut all =
            Vec::from_iter(enabled.chain(self.project.disabled.iter().map(|(name, _)| name)).cloned());
        all.sort_by_key(|name| self.rank(name));
        all
    }

    /// Puts the services that are exempt from some faults after the others, and the spared ones last.
    fn rank(&self, service: &String) -> (bool, bool) {
        (self.spared.contains(service), self.exempt.contains_key(service))
    }

    /// The services that must have a container when the stack is tested in place.
    pub(crate) fn needed(&self) -> impl Iterator<Item = &String> {
        let enabled = self.project.services.iter().map(|(name, _)| name);
        self.clients
            .iter()
            .chain(enabled.filter(|name| !self.spared.contains(name) && !self.once.contains(name)))
    }

    /// The target for a stack that is already running.
    pub(crate) fn client_only(self) -> Result<(Spec, Containers)> {
        let spec = client_spec(self.own, self.driver.as_deref(), self.port)?;
        ensure!(
            spec.client.is_some() || spec.ready.probe.is_some(),
            "{}. For a test program or a load, give the application's port: -o port=NUMBER",
            no_client(&BTreeSet::new())
        );
        spec.check_tables()?;
        Ok((spec, Containers::default()))
    }

    /// The target that starts the services.
    pub(crate) fn target(self) -> Result<(Spec, Containers)> {
        let (mut processes, unmet) = self.processes()?;
        let first_members = self.scale(&mut processes).context("x-squall.members")?;
        let nodes = place(&mut processes)?;
        let declared = self.project.top.get("networks").cloned().unwrap_or_default();
        let networks = Networks::new(&self.project.name, &declared, nodes_with_services(&processes, &nodes))?;

        let mut containers = Containers::default();
        let is_guessed = self.driver.is_none() && !self.own.contains_key("client");
        let recognize = |process: &Process| {
            // Only a guess is worth loading an image for.
            let image = process.image.as_ref().filter(|_| is_guessed);
            let image = image.and_then(|image| containers.local_image(image, self.folder()));
            let service = service_of(process);
            let argv = super::argv(service.entrypoint.clone(), service.command.clone(), image.as_deref());
            let is_wanted =
                !service.must_finish && (self.clients.is_empty() || self.clients.contains(&service.name));
            Some((process.name.clone(), servers::recognize(process, &argv).filter(|_| is_wanted)?))
        };
        let servers = BTreeMap::from_iter(processes.iter().filter_map(recognize));
        let drivers = BTreeSet::from_iter(servers.values().map(|kind| kind.driver));
        let guess = drivers.first().copied().filter(|_| is_guessed && drivers.len() == 1);
        let mut spec = client_spec(self.own.clone(), self.driver.as_deref().or(guess), self.port)?;
        let driver = spec.client.as_ref().and_then(|client| client.driver.clone());
        let is_served =
            |it: &&Process| servers.get(&it.name).is_some_and(|it| Some(it.driver) == driver.as_deref());
        let login = processes.iter().find(is_served).and_then(|it| servers[&it.name].login(it));
        fit_replicas(&mut spec, processes.iter().filter(is_served).map(|it| it.on.len()).sum());

        let on = |names: &[String]| {
            let named = processes.iter().filter(|it| names.contains(&service_of(it).name));
            Vec::from_iter(BTreeSet::from_iter(
                named.flat_map(|it| it.on.clone()).filter(|&id| id <= NODES_MAX),
            ))
        };
        if let Some(name) = self.clients.iter().find(|name| on(std::slice::from_ref(name)).is_empty()) {
            bail!("x-squall.clients: the service {name} is not started, or runs only once");
        }
        if !self.clients.is_empty() {
            spec.client.get_or_insert_default().on.extend(on(&self.clients));
        }
        spec.members.first = first_members;
        spec.spared_nodes = on(&self.spared);
        spec.nodes = Some(nodes.iter().filter(|node| !node.is_temporary()).count());
        let patience = processes.iter().map(|it| service_of(it).health.patience()).max().unwrap_or_default();
        let has_own_limit = spec.ready.within.is_some();
        spec.ready.within = spec.ready.within.or(Some(patience.max(READY_MAX)));
        let replica = |process: &Process, id: &usize| Replica {
            process: process.clone(),
            node: nodes.iter().find(|node| usize::from(node.number) == *id).cloned().unwrap_or_default(),
            driver: servers.get(&process.name).map(|kind| kind.driver),
        };
        let replicas: Vec<Replica> =
            processes.iter().flat_map(|it| it.on.iter().map(move |id| replica(it, id))).collect();
        let mut exemptions = Vec::new();
        for replica in &replicas {
            let classes = self.exempt.get(&replica.service().name).into_iter().flatten();
            exemptions.extend(classes.map(|&class| Exemption { node: replica.node.name.clone(), class }));
        }
        processes.iter().try_for_each(|it| it.check().with_context(|| format!("service {}", it.name)))?;
        spec.process = processes.into_iter().filter(|it| it.on.iter().all(|&id| id <= NODES_MAX)).collect();
        spec.check()?;
        *containers.unmet.get_mut().expect("no thread has used it") = unmet;
        let no_client = spec.operating_client().is_none().then(|| no_client(&drivers));
        let ComposeFile { project, ignored, .. } = self;
        containers.stack = Some(Composition {
            project,
            replicas,
            networks,
            exemptions,
            ignored,
            login,
            no_client,
            is_guessed,
            has_own_limit,
        });
        Ok((spec, containers))
    }

    /// Gives a service that is scaled all the replicas that it may get. Returns the number with which it starts.
    fn scale(&self, processes: &mut [Process]) -> Result<Option<usize>> {
        let members = self.own.get("members").unwrap_or(&Value::Null);
        let Some(most) = members["most"].as_u64() else { return Ok(None) };
        let [name] = &texts(members["services"].clone())[..] else {
            bail!("`most` needs one service in `services`")
        };
        let mut services = processes.iter_mut().filter_map(|process| process.service.as_mut());
        let service =
            services.find(|it| it.name == *name).with_context(|| format!("{name} is not started"))?;
        ensure!(most as usize >= service.replicas, "`most` is less than the replicas of {name}");
        Ok(Some(std::mem::replace(&mut service.replicas, most as usize)))
    }

    /// A process for each service that is started, in node order, and the keys that squall does not apply.
    fn processes(&self) -> Result<(Vec<Process>, Unmet)> {
        const KNOWN: [&str; 4] = ["volumes", "networks", "secrets", "configs"];
        let Project { services, top, .. } = &self.project;
        let others = top.keys().filter(|key| !key.starts_with("x-") && !KNOWN.contains(&key.as_str()));
        let mut unmet = Unmet::from_iter(others.map(|key| (key.clone(), BTreeSet::new())));
        let mut processes = Vec::new();
        for (name, keys) in services {
            let mut keys = keys.clone();
            keys.retain(|key, _| key != "devices" || !self.ignored.contains(key));
            let (mut process, left) =
                translate(name, keys, top).with_context(|| format!("service {name}"))?;
            process.service.iter_mut().for_each(|service| service.must_finish = self.once.contains(name));
            if service_of(&process).replicas > 0 {
                for key in left {
                    unmet.entry(key).or_default().insert(name.clone());
                }
                processes.push(process);
            }
        }
        processes.sort_by_key(|process| self.rank(&service_of(process).name));
        check_dependencies(&processes)?;
        Ok((processes, unmet))
    }
}

/// Gives each replica a node, and lists the nodes. Services that must finish get temporary ones.
fn place(processes: &mut [Process]) -> Result<Vec<NodeLayout>> {
    let (mut nodes, mut counts) = (Vec::<NodeLayout>::new(), [0, 0]);
    for process in processes.iter_mut().filter(|it| service_of(it).network.host.is_none()) {
        let Service { name, replicas, must_finish, .. } = service_of(process).clone();
        let count = &mut counts[usize::from(must_finish)];
        ensure!(replicas <= NODES_MAX - *count, "a local cluster has at most {NODES_MAX} nodes");
        for index in 0..replicas {
            *count += 1;
            let number = *count + if must_finish { NODES_MAX } else { 0 };
            let name = replica_name(&name, index, replicas);
            ensure!(nodes.iter().all(|node| node.name != name), "two services have a replica called {name}");
            nodes.push(NodeLayout::new(name, number as u8));
            process.on.push(number);
        }
    }
    ensure!(counts[0] > 0, "it has no `services` that keep running");
    for at in 0..processes.len() {
        let mut host = &processes[at];
        // `depends_on` lists these services, and has no cycle.
        while let Some(name) = &service_of(host).network.host {
            let found =
                processes.iter().find(|it| service_of(it).name == *name && !service_of(it).must_finish);
            host = found
                .with_context(|| format!("network_mode of {}: {name} does not keep running", host.name))?;
        }
        if processes[at].on.is_empty() {
            processes[at].on = host.on[..1].to_vec();
        }
    }
    nodes.sort_by_key(|node| node.number);
    Ok(nodes)
}

/// Each node with the service that owns its network, and the index of its replica.
fn nodes_with_services<'a>(
    processes: &'a [Process],
    nodes: &[NodeLayout],
) -> Vec<(NodeLayout, &'a Service, usize)> {
    let with_service = |node: &NodeLayout| {
        processes.iter().filter(|it| service_of(it).network.host.is_none()).find_map(|process| {
            let index = process.on.iter().position(|&id| id == usize::from(node.number))?;
            Some((node.clone(), service_of(process), index))
        })
    };
    nodes.iter().filter_map(with_service).collect()
}

/// Refuses a cycle of dependencies.
fn check_dependencies(processes: &[Process]) -> Result<()> {
    let mut waiting = Vec::from_iter(processes.iter().map(service_of));
    loop {
        let names = BTreeSet::from_iter(waiting.iter().copied().map(|it| &it.name));
        let before = waiting.len();
        waiting.retain(|it| it.depends_on.iter().any(|other| names.contains(&other.service)));
        if waiting.len() == before {
            break;
        }
    }
    ensure!(
        waiting.is_empty(),
        "depends_on has a cycle among {}",
        text::list(waiting.iter().map(|it| &it.name))
    );
    Ok(())
}

/// Explains why a stack with servers for these drivers has no client.
fn no_client(drivers: &BTreeSet<&str>) -> String {
    match drivers.first() {
        Some(first) => format!(
            "squall has clients for several servers of this stack ({}): choose one, such as --driver {first}",
            text::list(drivers)
        ),
        None => "squall needs a client for this system: name a built-in one, such as --driver etcd, or describe one \
                 in x-squall. Health checks suffice too. If its programs have assertions of their own, give -w commands"
            .to_owned(),
    }
}

/// Lowers the default of a client's option `replicas` to the number of servers, if some are known.
fn fit_replicas(spec: &mut Spec, servers: usize) {
    if let Some(Choice::OneOf(values)) = spec.options.get_mut("replicas")
        && values.first().and_then(|it| it.parse().ok()).is_some_and(|usual: usize| usual > servers)
    {
        values.sort_by_key(|value| *value != servers.to_string());
    }
}

/// Builds a spec from the tables of `x-squall`, with defaults for clients and leaders from the driver's built-in
/// target.
fn client_spec(mut own: Map<String, Value>, driver: Option<&str>, port: Option<u16>) -> Result<Spec> {
    if let Some(key) = own.keys().find(|key| !TABLES.contains(&key.as_str())) {
        bail!(Unknown::new("key of x-squall", key, TABLES.into_iter().chain(LISTS)));
    }
    let driver = driver.or_else(|| own.get("client")?["driver"].as_str()).map(str::to_owned);
    // The port that the built-in leader probe names, if the file has no probe of its own.
    let mut probed_port = None;
    if let Some(driver) = driver {
        probed_port = Some(drivers::find(&driver)?.port).filter(|_| !own.contains_key("primaries"));
        for (table, usual) in shipped::defaults_of_driver(&driver) {
            match (own.entry(&table).or_insert(usual.clone()), usual) {
                (Value::Object(given), Value::Object(usual)) if table != "primaries" => {
                    for (key, value) in usual {
                        given.entry(key).or_insert(value);
                    }
                }
                _ => {}
            }
        }
        if let Value::Object(client) = own.entry("client").or_insert(json!({})) {
            client.insert("driver".to_owned(), driver.into());
        }
    }
    let mut spec: Spec = serde_json::from_value(own.into()).context("x-squall")?;
    if port.is_some() {
        spec.client.get_or_insert_default().port = port;
    }
    if let Some((usual, port)) = probed_port.zip(spec.client.as_ref().and_then(|client| client.port)) {
        spec.primaries = spec.primaries.map(|probe| probe.moved(usual, port));
    }
    Ok(spec)
}

#[cfg(test)]
mod tests;
