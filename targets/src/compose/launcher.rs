//! Prepares, starts and checks the containers of a run.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use squall_history::parallel::Locked as _;
use squall_history::{node_names, text};
use squall_node::containers::{Container, Image, Storage, Volume};
use squall_node::resolver::{self, Absence, Names};
use squall_workloads::Node;
use tokio::runtime::Handle;

use super::{Composition, Containers, argv, registry, service, volumes};
use crate::agent::Spawn;
use crate::cluster::local::SHARED_DISKS;
use crate::cluster::{Cluster, NodeHandle, Unavailable};
use crate::deployment::Deployment;
use crate::spec::process::{Process, includes, signal_number};
use crate::spec::service::{Hook, Service};
use crate::step::places::Places;

/// The default `PATH`, for an image that sets none.
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// The longest that a health check or a hook may take, below the 30 s for which the controller waits for an agent.
pub(super) const CHECK_MAX: Duration = Duration::from_secs(20);

/// The containers of a target, on the nodes of a run.
#[derive(Clone, Copy)]
pub(crate) struct Launcher<'a> {
    pub(crate) deployment: &'a Deployment,
    pub(crate) containers: &'a Containers,
}

impl Launcher<'_> {
    /// Makes a node run a process in its image from now on. Returns the command.
    pub(crate) async fn prepare_container(
        &self,
        process: &Process,
        node: &NodeHandle,
    ) -> Result<Vec<String>> {
        let (mut container, argv) = self.container(process, node)?;
        container.env.extend(self.deployment.additions(process, &node.node).1);
        if let Some(stack) = &self.containers.stack {
            let has_resolver = !self.serves_names(node)?;
            container.files = stack.networks.files(node.name(), has_resolver);
            if has_resolver {
                node.resolve(self.names_for(stack, node.name())).await?;
            }
        }
        let is_lasting =
            |volume: &&Volume| !volume.is_read_only && !matches!(volume.storage, Storage::Temporary(_));
        let lasting: Vec<_> = container.volumes.iter().filter(is_lasting).cloned().collect();
        self.deployment.connect_container(process, node, &mut container)?;
        squall_node::outside::trust().map(|trust| trust.grant_to_container(&mut container)).transpose()?;
        process.grant_rights(node).await?;
        let prepared = node.prepare_container(container).await?;
        for key in prepared.unmet {
            self.containers.unmet.locked().entry(key).or_default().insert(process.name.clone());
        }
        let shared = lasting.iter().filter(|volume| volume.storage == Storage::Shared);
        let (on_shared_disk, shared): (Vec<_>, Vec<_>) =
            shared.partition(|volume| volume.source.as_ref().is_some_and(|it| it.starts_with(SHARED_DISKS)));
        // A service with a place for its data has only scratch files in /tmp.
        let has_data = lasting.iter().any(|volume| volume.storage == Storage::Data)
            || !on_shared_disk.is_empty()
            || argv.iter().any(|word| word.contains("{data}"));
        let stray = prepared.stray.filter(|file| !(has_data && file.starts_with("/tmp")));
        let why = stray.map(|file| format!("wrote {} outside of its volumes", file.display()));
        let why = why.or(shared.first().map(|volume| format!("shares {}", volume.target.display())));
        let is_job = process.service.as_ref().is_some_and(|service| service.must_finish);
        let is_exposed =
            !is_job && !process.on.iter().any(|id| self.deployment.spec.spared_nodes.contains(id));
        self.containers
            .unprotected
            .locked()
            .extend(why.filter(|_| is_exposed).map(|why| (process.name.clone(), why)));
        if let Some(volume) = on_shared_disk.first().filter(|_| is_exposed) {
            self.containers.sharing.locked().insert(process.name.clone(), volume.target.clone());
        }
        Ok(argv)
    }

    /// Starts a process in its image on a node, with `more` arguments, and then runs its hooks.
    pub(crate) async fn start_container(
        &self,
        process: &Process,
        more: &[String],
        node: &NodeHandle,
    ) -> Result<()> {
        let argv = self.prepare_container(process, node).await?;
        process.service.iter().for_each(|service| node.allow_to_stop_for(service.stop_grace));
        let spawned = node.spawn(Spawn::new(&process.name, argv.iter().chain(more))).await;
        spawned.with_context(|| {
            format!("{} in the image {}", process.name, self.reference(process, Some(&node.node)))
        })?;
        for Hook { argv, env, workdir } in
            process.service.iter().flat_map(|service| &service.post_start).cloned()
        {
            let hook = Spawn { name: process.name.clone(), argv, env };
            if let Some(failure) = node.check(hook, workdir, CHECK_MAX).await.context("post_start")? {
                bail!("post_start of {} {failure}", process.name);
            }
        }
        Ok(())
    }

    /// The names that a node resolves. As in Docker, a replica that does not exist has no address.
    pub(super) fn names_for(&self, stack: &Composition, node: &str) -> Names {
        let absent = self.deployment.cluster().only(|other| !other.is_member()).names();
        stack.networks.names_without(node, &absent)
    }

    /// Gives their names back to the stopped replicas that no fault holds down any more. They are started one by one,
    /// and that order must not decide whether one finds another.
    pub(crate) fn expect_released(&self, cluster: &Cluster) {
        for node in cluster.nodes.iter().filter(|node| self.containers.stack.is_some() && !node.was_killed())
        {
            Absence::Stopped.end(&node_names::numbered(self.deployment.id(&node.node) - 1));
        }
    }

    /// Tells the resolvers of a stack which replicas exist by now.
    pub(crate) async fn publish_names(&self) -> Result<()> {
        let Some(stack) = &self.containers.stack else { return Ok(()) };
        let cluster = self.deployment.cluster();
        if let Some(local) = cluster.local() {
            // A failure was noted when the stack came up.
            let _ = local.resolve(self.names_for(stack, ""));
        }
        for node in cluster.members().nodes {
            if !self.serves_names(&node)? {
                node.resolve(self.names_for(stack, node.name())).await?;
            }
        }
        Ok(())
    }

    /// Whether a service on the node is a DNS server, whose port the node's resolver must not take.
    fn serves_names(&self, node: &NodeHandle) -> Result<bool> {
        for replica in self.containers.replicas().filter(|replica| replica.node.name == node.name()) {
            let image = self.image_of(&replica.process, None)?;
            let exposed = image.config.exposed_ports.iter().flat_map(BTreeMap::keys);
            let mut ports = exposed
                .filter_map(|port| service::port_number(port))
                .chain(replica.service().network.ports.clone());
            if ports.any(|port| port == resolver::PORT) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The name of the image of a process: on a node, or else in the first version.
    fn reference(&self, process: &Process, node: Option<&Node>) -> String {
        let places =
            node.map_or_else(|| self.deployment.common_places(), |node| self.deployment.places(node));
        let of_version =
            self.deployment.image_in(process, node.map_or(0, |node| self.deployment.version_on(node)));
        of_version
            .cloned()
            .unwrap_or_else(|| filled(process.image.as_deref().unwrap_or_default(), process, &places))
    }

    pub(super) fn image_of(&self, process: &Process, node: Option<&Node>) -> Result<Arc<Image>> {
        self.load_image(&self.reference(process, node))
    }

    fn load_image(&self, reference: &str) -> Result<Arc<Image>> {
        // A download starts its own tokio runtime, which cannot be nested in another.
        let registry = registry::download_of(reference).filter(|_| Handle::try_current().is_err());
        self.containers.image(reference, &self.deployment.folder, registry)
    }

    /// The image of a process, if it has one that is on this machine already.
    pub(crate) fn local_image_of(&self, process: &Process) -> Option<Arc<Image>> {
        process.image.as_ref().and_then(|_| {
            self.containers.local_image(&self.reference(process, None), &self.deployment.folder)
        })
    }

    /// Whether clients will connect. Without a workload, a client that squall has only guessed does not count.
    pub(crate) fn has_clients(&self) -> bool {
        self.deployment.spec.operating_client().is_some()
            && (self.deployment.run().needs_clients || !self.containers.is_guessed())
    }

    /// Whether clients connect to the node at this position.
    pub(crate) fn serves_clients(&self, position: usize) -> bool {
        let is_listed =
            || self.deployment.spec.client.as_ref().is_none_or(|client| includes(&client.on, position + 1));
        self.containers.serves(position + 1).unwrap_or_else(is_listed)
    }

    /// The port by which a built-in client finds its services, unless the file lists them.
    pub(crate) fn sought_port(&self) -> Option<u16> {
        let client = self.deployment.spec.client.as_ref().filter(|_| self.has_clients())?;
        self.deployment.usual_port().filter(|_| client.driver.is_some() && client.on.is_empty())
    }

    /// The container of a process on a node, and its command.
    fn container(&self, process: &Process, node: &NodeHandle) -> Result<(Container, Vec<String>)> {
        let places = self.deployment.places(&node.node);
        let usual = Service::default();
        let service = process.service.as_ref().unwrap_or(&usual);
        let fill = |text: &str| filled(text, process, &places);
        let words =
            |words: &[String]| (!words.is_empty()).then(|| self.deployment.command(words, &node.node));
        let image = self.image_of(process, Some(&node.node))?;
        let config = &image.config;

        let entrypoint = service.entrypoint.clone().or_else(|| words(&process.argv));
        let argv =
            argv(entrypoint, service.command.clone().or_else(|| words(&process.command)), Some(&image));
        ensure!(!argv.is_empty(), "{}: the image has no command", process.name);

        let mut env = BTreeMap::from([("PATH".to_owned(), PATH.to_owned())]);
        env.extend(service.settings.has_terminal.then(|| ("TERM".to_owned(), "xterm".to_owned())));
        let of_image = config.env.iter().flatten().filter_map(|variable| variable.split_once('='));
        env.extend(of_image.map(|(name, value)| (name.to_owned(), value.to_owned())));
        env.extend(process.env.iter().map(|(name, value)| (name.clone(), fill(value))));
        let account =
            image.account(&fill(process.user.as_ref().or(config.user.as_ref()).map_or("", |user| user)))?;
        let hostname = self.containers.stack.as_ref().and_then(|stack| stack.networks.hostname(node.name()));
        env.entry("HOME".to_owned()).or_insert(account.home);
        env.entry("HOSTNAME".to_owned())
            .or_insert(hostname.clone().unwrap_or(node_names::numbered(self.deployment.id(&node.node) - 1)));

        let mut settings = service.settings.clone();
        settings.groups = service
            .groups
            .iter()
            .map(|name| image.group(name))
            .collect::<Result<_>>()
            .context("group_add")?;
        settings.groups.extend(account.groups);
        let mut volumes = self.containers.volumes_of(&process.name, node.name());
        if process.service.is_some() {
            settings.stop_signal =
                settings.stop_signal.or_else(|| signal_number(config.stop_signal.as_ref()?));
        } else {
            let of_image = config.volumes.iter().flat_map(BTreeMap::keys).cloned();
            volumes = volumes::parse(
                of_image.chain(process.volumes.iter().map(|volume| fill(volume))),
                &self.deployment.folder,
            )?;
        }
        let workdir = service.working_dir.as_ref().or(config.working_dir.as_ref());
        let container = Container {
            name: process.name.clone(),
            is_service: process.service.is_some(),
            image: image.root.clone(),
            uid: account.uid,
            gid: account.gid,
            workdir: Path::new("/").join(workdir.map_or("", |folder| folder)),
            hostname,
            files: BTreeMap::new(),
            patches: BTreeMap::new(),
            env,
            volumes,
            is_read_only: service.is_read_only,
            process: settings,
        };
        Ok((container, argv))
    }

    /// Builds the images of a stack, and loads the images whose names are the same on all nodes.
    pub(crate) fn load_images(&self) -> Result<()> {
        if let Some(stack) = &self.containers.stack {
            for (service, build) in stack.project.builds()? {
                build.run().with_context(|| format!("service {service}"))?;
                self.containers.images.locked().remove(&build.image);
            }
        }
        let all = self
            .deployment
            .spec
            .process
            .iter()
            .chain(self.containers.replicas().map(|replica| &replica.process));
        let own = all.filter(|process| process.image.is_some()).map(|process| self.reference(process, None));
        let versions = self
            .deployment
            .spec
            .upgrade
            .versions
            .iter()
            .filter(|_| self.deployment.option_of_versions().is_none());
        let names = BTreeSet::from_iter(own.filter(|image| !image.contains('{')).chain(versions.cloned()));
        let mut failed = names.iter().filter_map(|name| Some((name, self.load_image(name).err()?)));
        let Some((first, error)) = failed.next() else { return Ok(()) };
        let others = Vec::from_iter(failed.map(|(name, _)| name));
        if others.is_empty() {
            return Err(error);
        }
        let all = format!(
            "{} images cannot be loaded: {}",
            others.len() + 1,
            text::list([first].into_iter().chain(others))
        );
        Err(match error.downcast_ref::<Unavailable>() {
            Some(Unavailable { what, remedy, .. }) => Unavailable::new(
                format!("{all}. The first: {what}"),
                format!("{remedy}; likewise for the others"),
            )
            .into(),
            None => error.context(format!("{all}. The first")),
        })
    }
}

/// Fills in the placeholders of a text, unless the process comes from a compose file, which has no placeholders.
fn filled(text: &str, process: &Process, places: &Places) -> String {
    if process.service.is_some() { text.to_owned() } else { places.fill(text) }
}
