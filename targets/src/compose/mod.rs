//! The containers of a target file or a compose file: their images, commands and users, and their health checks.

mod exemptions;
mod file;
mod health;
mod launcher;
mod networks;
mod project;
mod registry;
mod servers;
mod service;
mod startup;
mod volumes;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use anyhow::Result;
use squall_history::parallel::Locked;
use squall_history::{Doubt, Remark, Subject, text};
use squall_node::containers::{Download, Image, Volume};

pub(crate) use self::file::ComposeFile;
pub(crate) use self::launcher::Launcher;
use self::networks::Networks;
pub use self::project::IN_PLACE;
use self::project::Project;
use crate::clients::login::Login;
use crate::cluster::NodeHandle;
use crate::cluster::local::NodeLayout;
use crate::interface::{Contents, Exemption};
use crate::spec::process::Process;
use crate::spec::service::{Dependency, Service};

/// The keys of a compose file that squall does not apply, each with the services that have it.
type Unmet = BTreeMap<String, BTreeSet<String>>;

/// The loaded images, the state, the doubts and the remarks of a target's containers.
#[derive(Default)]
pub(crate) struct Containers {
    /// `None` for a target file.
    pub(crate) stack: Option<Composition>,
    images: Mutex<BTreeMap<String, Arc<Image>>>,
    /// The nodes and processes whose health checks have passed.
    checked: Mutex<BTreeSet<(String, String)>>,
    /// The volumes of each replica of the stack.
    volumes: Mutex<Vec<Vec<Volume>>>,
    /// While the stack comes up, why each node is not up yet.
    pending: Mutex<BTreeMap<String, String>>,
    /// Once the stack is up, the numbers of the nodes that get clients.
    serving: Mutex<Option<BTreeSet<usize>>>,
    handles: Mutex<Vec<NodeHandle>>,
    /// For each process, why disk faults may miss its data.
    unprotected: Mutex<BTreeMap<String, String>>,
    /// For each process, a volume that it shares, and that only power failures reach.
    sharing: Mutex<BTreeMap<String, PathBuf>>,
    unmet: Mutex<Unmet>,
    /// The nodes and processes that were not healthy when the stack came up, each with its doubt.
    unhealthy: Mutex<BTreeMap<(String, String), Doubt>>,
    doubts: Mutex<BTreeSet<Doubt>>,
    remarks: Mutex<BTreeSet<Remark>>,
}

/// A compose project, translated.
pub(crate) struct Composition {
    project: Project,
    replicas: Vec<Replica>,
    networks: Networks,
    exemptions: Vec<Exemption>,
    /// The keys that `x-squall.ignore` lists.
    ignored: Vec<String>,
    /// The login that the settings of the client's server create.
    login: Option<Login>,
    /// Why there is no client, if there is none.
    no_client: Option<String>,
    /// Whether the user has not chosen a client.
    is_guessed: bool,
    /// Whether the user has said how long the stack may take to come up.
    has_own_limit: bool,
}

struct Replica {
    process: Process,
    node: NodeLayout,
    /// The driver for the server that it is recognized as.
    driver: Option<&'static str>,
}

impl Replica {
    fn service(&self) -> &Service {
        service_of(&self.process)
    }
}

/// The settings of a process of a compose stack.
fn service_of(process: &Process) -> &Service {
    process.service.as_ref().expect("the process was made from a service")
}

impl Containers {
    /// Returns the image, loading it on first use. Blocks while it loads.
    fn image(&self, reference: &str, folder: &Path, registry: Option<Download>) -> Result<Arc<Image>> {
        let mut images = self.images.locked();
        if !images.contains_key(reference) {
            images.insert(reference.to_owned(), Arc::new(Image::load_for_run(reference, folder, registry)?));
        }
        Ok(images[reference].clone())
    }

    /// The image, if it is on this machine already.
    fn local_image(&self, reference: &str, folder: &Path) -> Option<Arc<Image>> {
        self.image(reference, folder, None).ok()
    }

    pub(crate) fn contents(&self) -> Contents {
        let digests = |(name, image): (&String, &Arc<Image>)| (name.clone(), image.digest.clone());
        let images = self.images.locked().iter().map(digests).collect();
        Contents {
            images,
            ..self.stack.as_ref().map(|stack| stack.project.contents.clone()).unwrap_or_default()
        }
    }

    pub(crate) fn layout(&self) -> Option<Vec<NodeLayout>> {
        Some(self.stack.as_ref()?.networks.layout())
    }

    pub(crate) fn exemptions(&self) -> Vec<Exemption> {
        self.stack.as_ref().map(|stack| stack.exemptions.clone()).unwrap_or_default()
    }

    pub(crate) fn login(&self) -> Option<Login> {
        self.stack.as_ref()?.login.clone()
    }

    /// The driver of the server that a node of the stack is recognized as, and the login that its settings create.
    pub(crate) fn server_on(&self, node: &str) -> Option<(&'static str, Option<Login>)> {
        self.replicas().filter(|it| it.node.name == node).find_map(|Replica { process, .. }| {
            let image = self.images.locked().get(process.image.as_ref()?).cloned();
            let Service { entrypoint, command, .. } = service_of(process);
            let kind =
                servers::recognize(process, &argv(entrypoint.clone(), command.clone(), image.as_deref()))?;
            Some((kind.driver, kind.login(process)))
        })
    }

    pub(crate) fn no_client(&self) -> Option<String> {
        self.stack.as_ref()?.no_client.clone()
    }

    /// Whether this is a stack whose client, if it has one, the user has not chosen.
    pub(crate) fn is_guessed(&self) -> bool {
        self.stack.as_ref().is_some_and(|stack| stack.is_guessed)
    }

    /// Whether a label, a variable, an image or another setting of a service names Antithesis.
    pub(crate) fn mentions_antithesis(&self) -> bool {
        let mut services = self.stack.iter().flat_map(|stack| &stack.project.services);
        // Other keys hold paths of this machine.
        let keys = ["annotations", "command", "entrypoint", "environment", "image", "labels"];
        services.any(|(_, service)| {
            let mut values = keys.iter().filter_map(|key| service.get(*key));
            values.any(|value| value.to_string().to_lowercase().contains("antithesis"))
        })
    }

    /// Whether the node with this number gets clients, if the start of a stack has decided that.
    pub(crate) fn serves(&self, id: usize) -> Option<bool> {
        Some(self.serving.locked().as_ref()?.contains(&id))
    }

    /// For a stack that is still coming up: `Err` with the reason if this node is not up.
    pub(crate) fn progress(&self, node: &str) -> Option<Result<(), String>> {
        let is_coming_up = self.stack.is_some() && self.serving.locked().is_none();
        is_coming_up.then(|| self.pending.locked().get(node).cloned().map_or(Ok(()), Err))
    }

    fn replicas(&self) -> impl Iterator<Item = &Replica> {
        self.stack.iter().flat_map(|stack| &stack.replicas)
    }

    fn volumes_of(&self, process: &str, node: &str) -> Vec<Volume> {
        let at = self.replicas().position(|it| it.process.name == process && it.node.name == node);
        at.and_then(|at| self.volumes.locked().get(at).cloned()).unwrap_or_default()
    }

    /// The entries of `depends_on` that name this service.
    fn dependencies_on(&self, service: &str) -> impl Iterator<Item = &Dependency> {
        self.replicas()
            .flat_map(|replica| &replica.service().depends_on)
            .filter(move |it| it.service == service)
    }

    /// Notes a way in which the system does not run as its files describe it.
    pub(crate) fn doubt_setup(&self, which: &str, sentence: &str) {
        self.doubts.locked().insert(Doubt::new(Subject::Setup, which, sentence));
    }

    fn remark(&self, remark: Remark) {
        self.remarks.locked().insert(remark);
    }

    pub(crate) fn remarks(&self) -> Vec<Remark> {
        let mut remarks = Vec::from_iter(self.stack.iter().flat_map(|stack| stack.project.remarks.clone()));
        remarks.extend(self.remarks.locked().clone());
        remarks
    }

    pub(crate) fn doubts(&self) -> Vec<Doubt> {
        let mut doubts = self.unapplied_keys();
        doubts.extend(self.doubts.locked().clone());
        let checked = self.checked.locked().clone();
        for (process, doubt) in self.unhealthy.locked().iter() {
            if !checked.contains(process) {
                doubts.push(doubt.clone());
            }
        }
        for job in self.handles.locked().iter().flat_map(NodeHandle::late_jobs) {
            let sentence = format!(
                "{job} exited with 0 during the run; if it is a job, let another service depend on it with \
                 `service_completed_successfully`"
            );
            doubts.push(Doubt::new(Subject::Exit, &job, sentence));
        }
        doubts
    }

    /// A doubt about the keys of a stack that squall does not apply, and that `x-squall.ignore` does not list.
    fn unapplied_keys(&self) -> Vec<Doubt> {
        let Some(stack) = &self.stack else { return Vec::new() };
        let mut keys = Vec::new();
        for (key, services) in self.unmet.locked().iter().filter(|(key, _)| !stack.ignores(key)) {
            let services = Vec::from_iter(services.iter().cloned()).join(", ");
            keys.push(if services.is_empty() { key.clone() } else { format!("{key} ({services})") });
        }
        if keys.is_empty() {
            return Vec::new();
        }
        let sentence =
            format!("squall does not apply {}; x-squall.ignore lists what does not matter", text::list(keys));
        vec![Doubt::new(Subject::Setup, "keys", sentence)]
    }

    /// A doubt for each process whose data disk faults may miss.
    pub(crate) fn disk_doubts(&self) -> Vec<Doubt> {
        let mut doubts = Vec::new();
        for (name, why) in self.unprotected.locked().iter() {
            let sentence = format!(
                "{name} {why}, so power failures and disk faults may miss its data: give it a volume of its own"
            );
            doubts.push(Doubt::new(Subject::Setup, &format!("disk of {name}"), sentence));
        }
        doubts
    }

    /// A doubt for each further process with data that only power failures reach.
    pub(crate) fn sharing_doubts(&self) -> Vec<Doubt> {
        let unprotected = self.unprotected.locked().clone();
        let mut doubts = Vec::new();
        for (name, volume) in
            self.sharing.locked().iter().filter(|(name, _)| !unprotected.contains_key(*name))
        {
            let sentence = format!(
                "{name} shares {}, which no fault on disks but a power failure reaches: give it a volume of its own",
                volume.display()
            );
            doubts.push(Doubt::new(Subject::Setup, &format!("disk of {name}"), sentence));
        }
        doubts
    }
}

impl Composition {
    /// Whether `x-squall.ignore` lists this key, or a part of it.
    fn ignores(&self, key: &str) -> bool {
        self.ignored.iter().any(|listed| {
            key.starts_with(&format!("{listed}.")) || key.split([' ', ':']).any(|word| word == listed)
        })
    }
}

/// The command of a container. An entry point of its own also drops the image's arguments.
fn argv(entrypoint: Option<Vec<String>>, command: Option<Vec<String>>, image: Option<&Image>) -> Vec<String> {
    let config = image.map(|image| &image.config).filter(|_| entrypoint.is_none());
    let entrypoint = entrypoint.or_else(|| config?.entrypoint.clone());
    let command = command.filter(|words| !words.is_empty()).or_else(|| config?.cmd.clone());
    [entrypoint, command].map(Option::unwrap_or_default).concat()
}
