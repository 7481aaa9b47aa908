//! A target file with its options, on the nodes of a run: the placeholders, the commands and the clients of each node.

mod adapter;
mod assertions;
mod installation;
mod nodes;
mod options;
mod versions;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::Duration;

use anyhow::{Result, bail};
use squall_history::Unknown;
use squall_history::parallel::Locked as _;
use squall_node::programs;
use squall_workloads::{Client, Node};

use self::adapter::Adapter;
pub use self::installation::version_number;
pub(crate) use self::nodes::Life;
use crate::agent::{Prepare, Spawn};
use crate::clients::drivers;
use crate::clients::drivers::Purpose;
use crate::clients::endpoints::Endpoints;
use crate::clients::login::Login;
use crate::clients::timeouts::Timeouts;
use crate::cluster::{Cluster, Unavailable};
use crate::interface::{READY_MAX, RunContext, TargetOptions};
use crate::spec::Spec;
use crate::spec::process::{Process, includes};
use crate::step::places::Places;
use crate::user_test::Sdk;

/// The state of a target file that its containers, its servers and its procedures share.
#[derive(Default)]
pub(crate) struct Deployment {
    pub(crate) spec: Spec,
    /// The value of each of its options.
    pub(crate) chosen: Vec<(String, String)>,
    pub(crate) op_sets: Vec<&'static str>,
    pub(crate) log_events: Vec<&'static str>,
    /// How the built-in client logs in.
    pub(crate) login: Login,
    /// The folder of the target file. Client programs are started there.
    pub(crate) folder: PathBuf,
    /// The nodes' client addresses, where they differ from the default port.
    pub(crate) endpoints: Endpoints,
    /// The nodes on which the target was last started.
    pub(crate) nodes: Mutex<Vec<Node>>,
    /// The password of the clients.
    pub(crate) secrets: Vec<String>,
    pub(crate) sdk: Sdk,
    run: Mutex<RunContext>,
    /// All nodes, once the target has been started.
    cluster: Mutex<Cluster>,
    lives: Mutex<BTreeMap<String, Life>>,
    /// The names that the versions gave themselves.
    labels: Mutex<Vec<String>>,
}

impl Deployment {
    pub(crate) fn new(spec: Spec, folder: PathBuf) -> Result<Deployment> {
        let known = spec.client.as_ref().map_or(Ok(Vec::new()), |client| client.known())?;
        // Op sets must be `&'static str`. Leaking is harmless, because a process only ever creates a handful.
        let op_sets = known.into_iter().map(|name| &*String::leak(name.to_owned())).collect();
        let log_events = spec.hunt.log_events.iter().map(|text| &*String::leak(text.clone())).collect();
        let chosen = spec.chosen(&TargetOptions::default())?;
        Ok(Deployment { spec, chosen, op_sets, log_events, folder, ..Deployment::default() })
    }

    pub(crate) fn configure(&self, run: &RunContext) {
        self.endpoints.set(&run.endpoints);
        // `start` never shows the nodes of a cluster that is already running to this target.
        if !run.endpoints.is_empty() {
            *self.nodes.locked() = run.endpoints.iter().map(|endpoint| endpoint.node.clone()).collect();
        }
        *self.run.locked() = run.clone();
    }

    /// The run in which the target takes part.
    pub(crate) fn run(&self) -> RunContext {
        self.run.locked().clone()
    }

    pub(crate) fn ready_within(&self) -> Duration {
        self.spec.ready.within.unwrap_or(READY_MAX)
    }

    /// The `path` of each process, with its placeholders replaced.
    pub(crate) fn program_folders(&self) -> Vec<String> {
        let places = self.common_places();
        self.spec.process.iter().map(|process| places.fill(&process.path)).collect()
    }

    /// A node with the address at which clients reach it.
    pub(crate) fn as_reached(&self, node: &Node) -> Node {
        Node::new(node.name.clone(), self.endpoints.given(node).map_or(node.ip, |address| address.ip()))
    }

    /// The words of a command on a node, with their placeholders replaced.
    pub(crate) fn command(&self, words: &[String], node: &Node) -> Vec<String> {
        let all = self.nodes.locked().clone();
        self.places(node).fill_each(words, [&all, &self.members_for(node, &all)])
    }

    /// A command with the name and the variables of a process. Those of an image are set with its container.
    pub(crate) fn spawn_of(&self, process: &Process, argv: Vec<String>, node: &Node) -> Spawn {
        let places = self.places(node);
        let env = match process.image {
            Some(_) => Default::default(),
            None => process.env.iter().map(|(name, value)| (name.clone(), places.fill(value))).collect(),
        };
        Spawn { name: process.name.clone(), argv, env }
    }

    pub(crate) fn make_client(
        &self,
        op_set: &str,
        run: &str,
        logs: Option<&Path>,
    ) -> Result<Box<dyn Client>> {
        let client = match &self.spec.client {
            Some(client) if self.op_sets.contains(&op_set) => client,
            _ => bail!(Unknown::new("op set of this target", op_set, self.op_sets.iter().copied())),
        };
        if let Some(driver) = &client.driver {
            return (drivers::find(driver)?.client)(self.purpose(op_set, run));
        }
        let places = self.common_places();
        let argv = client.argv.iter().map(|word| places.fill(word)).collect();
        let nodes = self.nodes.locked().clone();
        let by_node = nodes.iter().map(|node| (node.name.clone(), self.command(&client.argv, node)));
        let adapter = Adapter::new(argv, op_set, self.folder.clone())
            .with_argv_by_node(by_node.collect())
            .of_run(run)
            .at(self.endpoints.clone())
            .sharing(client.shared);
        Ok(Box::new(match logs {
            Some(logs) => adapter.logging(logs),
            None => adapter,
        }))
    }

    /// Explains why a program could not be started, and how to install it if it is missing.
    pub(crate) fn cannot_start(&self, node: &str, argv: &[String], error: anyhow::Error) -> anyhow::Error {
        let program = argv.first().map_or("", String::as_str);
        let Some(Unavailable { what, .. }) = error.downcast_ref() else {
            return error.context(format!("starting {program}"));
        };
        let folders = self.program_folders();
        let paths = folders.iter().filter_map(|folder| programs::find_in(folder, program));
        let is_hidden = paths.chain([program.into()]).any(|path| path.starts_with("/tmp") && path.exists());
        let remedy = match self.spec.needs.get(program) {
            _ if is_hidden => {
                "local nodes have a /tmp of their own: put it into this folder, or outside of /tmp".to_owned()
            }
            Some(how) => format!("install it there: {how}"),
            None => "install it there, or correct argv in the target file".to_owned(),
        };
        Unavailable::new(format!("{program} cannot be started: {node}: {what}"), remedy).into()
    }

    /// The placeholders that are the same on all nodes.
    pub(crate) fn common_places(&self) -> Places {
        Places::plain(&self.chosen).with("folder", self.folder.display().to_string())
    }

    /// The placeholders on a node.
    pub(crate) fn places(&self, node: &Node) -> Places {
        let all = self.nodes.locked().clone();
        self.places_among(node, &self.members_for(node, &all))
    }

    /// The placeholders on a node of a cluster with these members.
    pub(crate) fn places_among(&self, node: &Node, members: &[Node]) -> Places {
        let known = self.nodes.locked().clone();
        let alone = std::slice::from_ref(node);
        // The target may not have been started on this node yet.
        let lists = if known.contains(node) { [&known[..], members] } else { [alone; 2] };
        // Probes use the same addresses as clients.
        let [all, members] =
            lists.map(|nodes| nodes.iter().map(|node| self.as_reached(node)).collect::<Vec<_>>());
        let places =
            Places::of(&self.as_reached(node), [&all, &members], &self.spec.cluster, &self.options_on(node));
        self.with_state(places, node).with("folder", self.folder.display().to_string())
    }

    /// The number of a node, from 1.
    pub(crate) fn id(&self, node: &Node) -> usize {
        let all = self.nodes.locked();
        all.iter().position(|other| other.name == node.name).map_or(1, |at| at + 1)
    }

    /// The processes that run on a node.
    pub(crate) fn processes(&self, node: &Node) -> impl Iterator<Item = &Process> + use<'_> {
        let id = self.id(node);
        self.spec.process.iter().filter(move |process| includes(&process.on, id))
    }

    /// The name of the built-in client, if the target uses one.
    pub(crate) fn driver(&self) -> Option<&str> {
        self.spec.client.as_ref()?.driver.as_deref()
    }

    /// The default client port. In probes, it is replaced by the port that the user gave for a node.
    pub(crate) fn usual_port(&self) -> Option<u16> {
        if let Some(driver) = self.driver() {
            return self.spec.client.as_ref()?.port.or(drivers::find(driver).ok().map(|driver| driver.port));
        }
        // If the file lists the client addresses itself, the ports in its probes are meant literally.
        let ready = if self.spec.running.is_none() { self.spec.ready.probe.as_ref() } else { None };
        self.spec.client.as_ref().and_then(|client| client.port).or_else(|| ready?.port())
    }

    /// Whether to query Sentinel instead of using the file's probes, whose ports only fit servers that squall starts.
    pub(crate) fn asks_sentinel(&self) -> bool {
        self.driver() == Some("redis-sentinel") && self.endpoints.are_given() && self.spec.running.is_none()
    }

    pub(crate) fn purpose(&self, op_set: &str, run: &str) -> Purpose {
        Purpose {
            op_set: op_set.to_owned(),
            run: run.to_owned(),
            options: self.chosen.clone(),
            endpoints: self.endpoints.clone(),
            login: self.login.clone(),
            timeouts: Timeouts::of_run(self.run.locked().op_timeout),
            declared: self.spec.client.as_ref().map(|client| client.declared()).unwrap_or_default().into(),
        }
    }

    /// The preparation that a process needs before it starts, if any. The node's files are created with its first
    /// process.
    pub(crate) fn preparation(&self, process: &Process, is_first: bool, node: &Node) -> Option<Prepare> {
        let places = self.places(node);
        let mut files = Default::default();
        if self.processes(node).next().is_some_and(|first| first.name == process.name) {
            files = self.spec.files_of(is_first);
        }
        (process.needs_preparation() || !files.is_empty()).then(|| Prepare {
            name: process.name.clone(),
            files: files.into_iter().map(|(name, text)| (places.fill(&name), places.fill(&text))).collect(),
            user: match &process.user {
                Some(user) if process.image.is_none() => Some(places.fill(user)),
                _ => None,
            },
            path: places.fill(&process.path),
            init: self.command(&process.init, node),
            env: process.env.iter().map(|(name, value)| (name.clone(), places.fill(value))).collect(),
            spared: process.spared,
        })
    }

    pub(crate) fn missing_files(&self) -> Vec<(String, String)> {
        let places = self.common_places();
        let needs = self.spec.needs.iter().map(|(name, how)| (places.fill(name), how.clone()));
        needs.filter(|(name, _)| name.starts_with('/') && !Path::new(name).exists()).collect()
    }
}
