//! Reads a compose file as a target: each replica of each service is a node.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::{Map, Value, json};
use squall_history::{Unknown, text};

use super::project::Project;
use super::service::{self, entries, items, translate};
use crate::cluster::local::NODES_MAX;
use crate::interface::TargetOptions;
use crate::systems::drivers;
use crate::systems::file::shipped;
use crate::systems::file::spec::{Process, Spec};

/// The tables of a target file that `x-squall` may have.
const TABLES: [&str; 9] =
    ["client", "crashes", "hunt", "maintenance", "options", "primaries", "ready", "settled", "setup"];

/// The keys of `x-squall` that a target file does not have.
const LISTS: [&str; 5] = ["clients", "spared", "once", "ignore", "driver"];

/// The option that marks a compose stack as already running. Only `x-squall` is read in that case.
pub const IN_PLACE: &str = "in-place";

/// A compose file whose services are not translated yet.
pub(in crate::systems::file) struct ComposeFile {
    pub(in crate::systems::file) folder: PathBuf,
    /// The service names in node order: as in the file, but with the spared services last.
    pub(super) services: Vec<String>,
    /// The lists of `x-squall`.
    pub(super) clients: Vec<String>,
    pub(super) spared: Vec<String>,
    once: Vec<String>,
    ignored: Vec<String>,
    /// The rest of `x-squall`.
    own: Map<String, Value>,
    driver: Option<String>,
    file: Map<String, Value>,
    pub(super) loaded: Project,
    warnings: Vec<String>,
}

impl ComposeFile {
    pub(in crate::systems::file) fn takes(key: &str) -> bool {
        Project::takes(key)
    }

    /// `driver` overrides the driver that the file names.
    pub(in crate::systems::file) fn read(path: &Path, options: &TargetOptions) -> Result<ComposeFile> {
        let loaded =
            Project::load(path, options).with_context(|| format!("compose file {}", path.display()))?;
        let (folder, driver, mut file) = (loaded.folder.clone(), options.last("driver"), loaded.top.clone());
        let mut services = Vec::from_iter(loaded.services.iter().map(|it| it.0.clone()));
        file.insert("services".into(), loaded.services.iter().cloned().collect());
        let mut own = Map::from_iter(entries(file.remove("x-squall").unwrap_or_default()));
        let [clients, spared, mut once, ignored, of_file] = LISTS.map(|key| {
            Vec::from_iter(items(own.remove(key).unwrap_or_default()).iter().filter_map(service::text))
        });
        if let Some(name) = [&clients, &spared, &once].into_iter().flatten().find(|it| !services.contains(it))
        {
            let unknown = Unknown::new("service", name, services.iter().map(String::as_str));
            return Err(anyhow::Error::from(unknown).context("x-squall"));
        }
        for (name, how) in services.iter().flat_map(|it| entries(file["services"][it]["depends_on"].clone()))
        {
            once.extend((how["condition"] == service::COMPLETED).then_some(name));
        }
        services.sort_by_key(|name| spared.contains(name));
        let warnings = loaded.warnings.clone();
        let driver = driver.map(str::to_owned).or(of_file.into_iter().next());
        Ok(ComposeFile {
            folder,
            services,
            clients,
            spared,
            once,
            ignored,
            own,
            driver,
            file,
            loaded,
            warnings,
        })
    }

    /// The name that `docker compose up` gives the project.
    pub(super) fn project(&self) -> String {
        self.loaded.name.clone()
    }

    /// The services that must have a container when the stack is tested in place.
    pub(super) fn needed(&self) -> impl Iterator<Item = &String> {
        let is_optional = |name: &&String| {
            self.spared.contains(name)
                || self.once.contains(name)
                || self.file["services"][name].get("profiles").is_some()
        };
        self.services.iter().filter(move |name| self.clients.contains(name) || !is_optional(name))
    }

    /// The target for a stack that is already running. Warnings about services do not apply to it.
    pub(in crate::systems::file) fn client_only(self) -> Result<(Spec, Vec<String>)> {
        let spec = client_spec(self.own, self.driver.as_deref())?;
        spec.check_tables()?;
        Ok((spec, Vec::new()))
    }

    /// The target that starts the services, and warnings about the file.
    pub(in crate::systems::file) fn target(mut self) -> Result<(Spec, Vec<String>)> {
        let (mut processes, nodes) = self.processes()?;
        let names = Vec::from_iter(processes.iter().map(|process| process.name.clone()));
        for service in processes.iter_mut().filter_map(|process| process.service.as_mut()) {
            service.depends_on.retain(|(name, _)| names.contains(name) || !service.optional.contains(name));
        }
        check_dependencies(&processes)?;
        let mut spec = client_spec(self.own, self.driver.as_deref())?;
        (spec.one_shots, spec.process) = processes.into_iter().partition(|it| self.once.contains(&it.name));
        for name in &self.clients {
            let on = &find(&spec.process, name).context("x-squall.clients")?.on;
            spec.client.iter_mut().for_each(|client| client.on.extend(on));
        }
        let spared = spec.process.iter().filter(|process| self.spared.contains(&process.name));
        spec.spared_nodes = spared.flat_map(|process| process.on.clone()).collect();
        spec.nodes = Some(nodes);
        spec.check()?;
        Ok((spec, self.warnings))
    }

    /// A process for each service that is started, and the number of nodes.
    fn processes(&mut self) -> Result<(Vec<Process>, usize)> {
        let known = ["services", "volumes", "networks", "version", "name", "secrets"];
        let unknown = self.file.keys().filter(|key| !key.starts_with("x-") && !known.contains(&key.as_str()));
        let mut unsupported = Vec::from_iter(unknown.cloned());
        for (_, volume) in entries(self.file.remove("volumes").unwrap_or_default()) {
            let keys = entries(volume).into_iter().map(|(key, _)| key);
            unsupported.extend(
                keys.filter(|key| key == "external" || key == "driver_opts")
                    .map(|key| format!("volumes.{key}")),
            );
        }
        let (mut processes, mut nodes, mut volume_users) = (Vec::new(), 0, BTreeMap::new());
        for name in &self.services {
            let mut keys = Map::from_iter(entries(self.file["services"][name].take()));
            keys.remove("profiles");
            if self.ignored.iter().any(|key| key == "devices") {
                keys.remove("devices");
            }
            let service = translate(name, keys).with_context(|| format!("service {name}"))?;
            ensure!(service.replicas <= NODES_MAX - nodes, "a local cluster has at most {NODES_MAX} nodes");
            for volume in service.volumes {
                let is_shared = volume_users.insert(volume.clone(), name).is_some_and(|other| other != name);
                ensure!(
                    !is_shared && service.replicas < 2,
                    "volume {volume} is shared, but each node has its own disk"
                );
            }
            unsupported.extend(service.unsupported);
            let own_nodes = if self.once.contains(name) { 0 } else { service.replicas };
            let on = Vec::from_iter(nodes + 1..=nodes + own_nodes);
            nodes += own_nodes;
            processes.extend((service.replicas > 0).then_some(Process { on, ..service.process }));
        }
        ensure!(nodes > 0, "it has no `services`");
        unsupported.retain(|key| !self.ignored.contains(key));
        unsupported.sort();
        unsupported.dedup();
        ensure!(
            unsupported.is_empty(),
            "squall cannot honour {}: if the test does not depend on that, add `x-squall: {{ignore: [{}]}}`",
            text::list(unsupported.iter().cloned()),
            unsupported.join(", ")
        );
        Ok((processes, nodes))
    }
}

fn find<'a>(processes: &'a [Process], name: &str) -> Result<&'a Process> {
    let found = processes.iter().find(|process| process.name == name);
    Ok(found.ok_or_else(|| Unknown::new("service", name, processes.iter().map(|it| it.name.as_str())))?)
}

/// Refuses dependencies on unknown services, and cycles.
fn check_dependencies(processes: &[Process]) -> Result<()> {
    let needs = |process: &Process| {
        Vec::from_iter(process.service.iter().flat_map(|it| &it.depends_on).map(|(name, _)| name.clone()))
    };
    for process in processes {
        for name in needs(process) {
            find(processes, &name).with_context(|| format!("depends_on of {}", process.name))?;
        }
    }
    let mut waiting = Vec::from_iter(processes);
    loop {
        let names = BTreeSet::from_iter(waiting.iter().copied().map(|it| &it.name));
        let before = waiting.len();
        waiting.retain(|it| needs(it).iter().any(|name| names.contains(name)));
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

/// Builds a spec from the tables of `x-squall`, with defaults for clients and leaders from the driver's built-in
/// target.
fn client_spec(mut own: Map<String, Value>, driver: Option<&str>) -> Result<Spec> {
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
    ensure!(
        spec.client.is_some(),
        "squall needs a client for this system: name a built-in one, such as --driver etcd, or describe one \
         in x-squall",
    );
    if let Some((usual, port)) = probed_port.zip(spec.client.as_ref().and_then(|client| client.port)) {
        spec.primaries = spec.primaries.map(|probe| probe.moved(usual, port));
    }
    spec.take_bare_time_limit();
    Ok(spec)
}
