//! The containers of a target file or a compose file: their command, user and volumes, their health checks, and their
//! start order.

pub(super) mod compose;
mod project;
mod registry;
mod service;
pub(super) mod stack;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use squall_history::parallel::Locked;
use squall_node::containers::{Container, Image, Volume};
use tokio::runtime::Handle;
use tokio::time::sleep;

use super::places::Places;
use super::spec::{Process, Service};
use super::{FileTarget, StartTimeout, TRY_EVERY};
use crate::agent::Spawn;
use crate::cluster::{Cluster, NodeHandle, Unavailable};
use crate::interface::Target as _;

/// The default `PATH`, for an image that sets none.
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// The longest that a health check may take, below the 30 s for which the controller waits for an agent.
const CHECK_MAX: Duration = Duration::from_secs(20);

/// The loaded images, pending health checks and warnings of a target's containers.
#[derive(Default)]
pub(super) struct Containers {
    images: Mutex<BTreeMap<String, Arc<Image>>>,
    /// The one-shot services that have run, each with the reason if it has failed.
    completed: tokio::sync::Mutex<BTreeMap<String, Option<String>>>,
    /// The health check of each node that has not passed it yet.
    unchecked: Mutex<BTreeMap<String, Check>>,
    /// For each process, why disk faults may miss its data.
    unprotected: Mutex<BTreeMap<String, String>>,
}

#[derive(Clone)]
struct Check {
    process: String,
    argv: Vec<String>,
    limit: Duration,
}

impl Containers {
    /// Returns the image, loading it on first use. Blocks while it loads.
    fn image(&self, reference: &str, folder: &Path) -> Result<Arc<Image>> {
        let mut images = self.images.locked();
        if !images.contains_key(reference) {
            // A download starts its own tokio runtime, which cannot be nested in another.
            let registry = registry::download_of(reference).filter(|_| Handle::try_current().is_err());
            images.insert(reference.to_owned(), Arc::new(Image::load(reference, folder, registry)?));
        }
        Ok(images[reference].clone())
    }

    /// Runs the node's health check, unless it has already passed once. A check keeps the agent busy, so a later check
    /// could delay the healing of a fault.
    pub(super) async fn healthy(&self, node: &NodeHandle) -> Result<()> {
        let unchecked = || self.unchecked.locked();
        let Some(Check { process, argv, limit }) = unchecked().get(node.name()).cloned() else {
            return Ok(());
        };
        if let Some(failure) = node.check(Spawn::new(&process, argv), limit).await.context("health check")? {
            bail!("the health check of {process} {failure}");
        }
        unchecked().remove(node.name());
        Ok(())
    }

    pub(super) fn warnings(&self) -> Vec<String> {
        let all = self.unprotected.locked();
        let warning =
            |(name, why)| format!("{name} {why}, so power failures and disk faults may miss its data");
        all.iter().map(warning).collect()
    }
}

impl FileTarget {
    /// Prepares the image of a process on a node, and returns the command to start there.
    pub(super) async fn prepare_container(
        &self,
        process: &Process,
        node: &NodeHandle,
    ) -> Result<Vec<String>> {
        let (container, argv) = self.container(process, node)?;
        let has_data =
            container.volumes.iter().any(|it| it.is_data) || argv.iter().any(|word| word.contains("{data}"));
        let stray = node.prepare_container(container).await?;
        let why = stray.map(|file| format!("wrote {file} outside of its volumes"));
        let why = why.or((!has_data).then(|| "has no volume".to_owned()));
        let is_exposed = !process.on.iter().any(|id| self.spec.spared_nodes.contains(id));
        let why = why.filter(|_| is_exposed).map(|why| (process.name.clone(), why));
        self.containers.unprotected.locked().extend(why);

        if let Some(argv) = self.health_check(process, node)?.filter(|_| !node.was_started()) {
            let limit = process.service.as_ref().and_then(|service| service.health_timeout);
            let limit = limit.filter(|it| !it.is_zero()).map_or(CHECK_MAX, |limit| limit.min(CHECK_MAX));
            let mut unchecked = self.containers.unchecked.locked();
            unchecked.insert(node.name().to_owned(), Check { process: process.name.clone(), argv, limit });
        }
        Ok(argv)
    }

    fn image_of(&self, process: &Process, places: &Places) -> Result<Arc<Image>> {
        let reference = process.image.as_deref().unwrap_or_default();
        self.containers.image(&filled(reference, process, places), &self.folder)
    }

    fn health_check(&self, process: &Process, node: &NodeHandle) -> Result<Option<Vec<String>>> {
        let image = self.image_of(process, &self.places(&node.node))?;
        let own = process.service.as_ref().and_then(|service| service.health_test.as_ref());
        Ok(own
            .or(image.config.healthcheck.as_ref().map(|check| &check.test))
            .and_then(|test| check_command(test)))
    }

    /// The container of a process on a node, and its command.
    fn container(&self, process: &Process, node: &NodeHandle) -> Result<(Container, Vec<String>)> {
        let places = self.places(&node.node);
        let usual = Service::default();
        let service = process.service.as_ref().unwrap_or(&usual);
        let fill = |text: &str| filled(text, process, &places);
        let words = |words: &[String]| (!words.is_empty()).then(|| self.command(words, &node.node));
        let image = self.image_of(process, &places)?;
        let config = &image.config;

        let command = service.command.clone().or_else(|| words(&process.command));
        let argv = match service.entrypoint.clone().or_else(|| words(&process.argv)) {
            Some(entrypoint) => [entrypoint, command.unwrap_or_default()],
            None => {
                [config.entrypoint.clone(), command.or(config.cmd.clone())].map(Option::unwrap_or_default)
            }
        }
        .concat();
        let program = argv.first().with_context(|| format!("{}: the image has no command", process.name))?;

        let mut env = BTreeMap::from([("PATH".to_owned(), PATH.to_owned())]);
        let of_image = config.env.iter().flatten().filter_map(|variable| variable.split_once('='));
        env.extend(of_image.map(|(name, value)| (name.to_owned(), value.to_owned())));
        env.extend(process.env.iter().map(|(name, value)| (name.clone(), fill(value))));
        let mut account =
            image.account(&fill(process.user.as_ref().or(config.user.as_ref()).map_or("", |it| it)))?;
        if account.uid == 0 {
            account = image.account_of_script(program, &env["PATH"]).unwrap_or(account);
        }
        env.entry("HOME".to_owned()).or_insert(account.home);
        env.entry("HOSTNAME".to_owned())
            .or_insert(service.hostname.clone().unwrap_or(node.name().to_owned()));

        let of_image = config.volumes.iter().flat_map(BTreeMap::keys);
        let volumes = self.volumes(of_image.cloned().chain(process.volumes.iter().map(|it| fill(it))))?;
        let workdir = service.working_dir.as_ref().or(config.working_dir.as_ref());
        let container = Container {
            name: process.name.clone(),
            image: image.root.clone(),
            uid: account.uid,
            gid: account.gid,
            workdir: Path::new("/").join(workdir.map_or("", |it| it)),
            hostname: service.hostname.clone(),
            hosts: self.hosts(),
            env,
            volumes,
        };
        Ok((container, argv))
    }

    /// Parses volumes of the form `[SOURCE:]TARGET[:ro]`. A later volume replaces an earlier one with the same target.
    fn volumes(&self, texts: impl Iterator<Item = String>) -> Result<Vec<Volume>> {
        let mut volumes = BTreeMap::new();
        for text in texts {
            let (source, target, mode) = match Vec::from_iter(text.split(':')).as_slice() {
                [target] => ("", *target, ""),
                [source, target] => (*source, *target, ""),
                [source, target, mode] => (*source, *target, *mode),
                _ => bail!("volume {text}: write it as [SOURCE:]TARGET[:ro]"),
            };
            let is_below_root = target.starts_with('/') && Path::new(target).file_name().is_some();
            ensure!(is_below_root, "volume {text}: its place in the image must be a path such as /data");
            let source = match source.strip_prefix("~/") {
                Some(rest) => Some(std::env::home_dir().unwrap_or_default().join(rest)),
                None => source.starts_with(['.', '/']).then(|| self.folder.join(source)),
            };
            let source = source.map(|source| visible(&source)).transpose()?;
            let is_data = !mode.split(',').any(|flag| flag == "ro");
            if let Some(missing) = source.as_ref().filter(|source| !is_data && !source.exists()) {
                bail!("volume {text}: {} does not exist", missing.display());
            }
            volumes.insert(PathBuf::from(target), Volume { target: target.into(), source, is_data });
        }
        Ok(volumes.into_values().collect())
    }

    /// The lines of `/etc/hosts` with the names of all services.
    fn hosts(&self) -> String {
        let (mut text, nodes) = (String::new(), self.nodes.locked());
        for (process, service) in self.spec.process.iter().filter_map(|it| Some((it, it.service.as_ref()?))) {
            for node in process.on.iter().filter_map(|id| nodes.get(id - 1)) {
                text.push_str(&format!("{} {}\n", node.ip, service.names.join(" ")));
            }
        }
        text
    }

    /// Waits for the services that this one depends on.
    pub(super) async fn await_dependencies(&self, process: &Process, cluster: &Cluster) -> Result<()> {
        for (name, needs_health) in process.service.iter().flat_map(|service| &service.depends_on) {
            if let Some(task) = self.spec.one_shots.iter().find(|task| task.name == *name) {
                Box::pin(self.run_once(task, cluster)).await?;
            }
            let Some(other) = self.spec.process.iter().find(|other| other.name == *name) else { continue };
            for node in other.on.iter().filter_map(|id| cluster.nodes.get(id - 1)) {
                if *needs_health && self.health_check(other, node)?.is_none() {
                    bail!(StartTimeout(format!(
                        "{} waits until {name} is healthy, but {name} has no health check",
                        process.name
                    )));
                }
                let deadline = Instant::now() + self.ready_within();
                loop {
                    let state = match node.was_started() {
                        false => Err(anyhow!("it was not started")),
                        true if !needs_health => Ok(()),
                        true if node.has_ended().await? => bail!("{name} has ended: see {name}.log"),
                        true => self.containers.healthy(node).await,
                    };
                    match state {
                        Ok(()) => break,
                        Err(error) if Instant::now() > deadline => {
                            return Err(
                                error.context(StartTimeout(format!("{} waited for {name}", process.name)))
                            );
                        }
                        Err(_) => sleep(TRY_EVERY).await,
                    }
                }
            }
        }
        Ok(())
    }

    /// Runs a one-shot service on the first node, after its dependencies. Later calls return the same result.
    pub(super) async fn run_once(&self, task: &Process, cluster: &Cluster) -> Result<()> {
        self.await_dependencies(task, cluster).await?;
        let mut completed = self.containers.completed.lock().await;
        if !completed.contains_key(&task.name) {
            let node = &cluster.nodes[0];
            let (container, argv) = self.container(task, node)?;
            task.grant_rights(node).await?;
            node.prepare_container(Container { hostname: None, ..container }).await?;
            let failure = node.check(Spawn::new(&task.name, argv), CHECK_MAX).await;
            completed.insert(
                task.name.clone(),
                failure.unwrap_or_else(|error| Some(format!("failed: {error:#}"))),
            );
        }
        match &completed[&task.name] {
            Some(failure) => bail!(StartTimeout(format!("the one-shot service {} {failure}", task.name))),
            None => Ok(()),
        }
    }

    /// Loads the images whose names are the same on all nodes.
    pub(super) fn load_images(&self) -> Result<()> {
        let places = self.common_places();
        let is_known = |process: &&Process| {
            process.image.as_ref().is_some_and(|image| !filled(image, process, &places).contains('{'))
        };
        let all = self.spec.process.iter().chain(&self.spec.one_shots);
        all.filter(is_known).try_for_each(|process| self.image_of(process, &places).map(drop))
    }
}

/// Fills in the placeholders of a text, unless the process comes from a compose file, which has no placeholders.
fn filled(text: &str, process: &Process, places: &Places) -> String {
    if process.service.is_some() { text.to_owned() } else { places.fill(text) }
}

/// The command of a health check in Docker's form; `None` for `["NONE"]`.
fn check_command(test: &[String]) -> Option<Vec<String>> {
    match test.split_first()? {
        (kind, argv) if kind == "CMD" => Some(argv.to_vec()),
        (kind, line) if kind == "CMD-SHELL" => Some(vec!["/bin/sh".into(), "-c".into(), line.join(" ")]),
        _ => None,
    }
}

/// Rejects a path that nodes cannot see because they have a private `/tmp` and `/run`.
fn visible(path: &Path) -> Result<PathBuf> {
    let Ok(path) = path.canonicalize() else { return Ok(path.to_owned()) };
    let is_kept =
        std::env::current_dir().is_ok_and(|here| here != Path::new("/tmp") && path.starts_with(here));
    if path.starts_with("/run") || (path.starts_with("/tmp") && !is_kept) {
        let remedy = "start squall in the folder that holds it, or move it out of /tmp and /run";
        bail!(Unavailable::new(format!("nodes cannot see {}", path.display()), remedy));
    }
    Ok(path)
}
