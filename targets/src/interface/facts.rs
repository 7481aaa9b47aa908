//! The facts that squall asks of a target from a file.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use super::procedures::FailedStep;
use crate::cluster::Cluster;
use crate::cluster::local::NodeLayout;
use serde::Deserialize;
use squall_history::{Doubt, Effects};

/// The state of a target at one moment. A wrapper passes it on as a whole.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Facts {
    /// The names and networks of local nodes, if the target's nodes differ from each other. Temporary nodes come last.
    pub layout: Option<Vec<NodeLayout>>,
    /// Whether the target is a compose stack that squall starts, whose names squall's resolver serves.
    pub is_stack: bool,
    /// Whether a correct system may do without any message between its nodes, so that a partition need not meet one.
    pub may_be_silent: bool,
    /// The longest time that a service may take to stop.
    pub stop_grace: Duration,
    /// The processes to which their file could give a restart policy, and does not.
    pub without_policy: Vec<String>,
    /// Whether some process runs in an image.
    pub has_images: bool,
    /// Whether a probe of readiness, leadership or settling is a command on a node.
    pub has_probes_on_nodes: bool,
    /// The compose project, the variables, and the images once they have been fetched.
    pub contents: Contents,
    /// For a target without op sets, how the user can give it a client.
    pub why_no_client: Option<String>,
    /// The required files that this machine lacks, and how to get each.
    pub missing_files: Vec<(String, String)>,
    /// The doubts that apply only to a run with faults on disks.
    pub disk_doubts: Vec<Doubt>,
    /// Further doubts for a run with faults on disks other than power failures.
    pub sharing_doubts: Vec<Doubt>,
    /// The nodes on which only some faults act.
    pub exemptions: Vec<Exemption>,
    /// The steps of procedures that were tried in this run and have never succeeded.
    pub failed_steps: Vec<FailedStep>,
    /// The published ports.
    pub ports: Vec<Published>,
}

/// A class of faults that must leave a node alone.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Exemption {
    /// The name of the node.
    pub node: String,
    pub(crate) class: FaultClass,
}

impl Exemption {
    /// The nodes that are exempt from a fault with these effects.
    pub fn nodes(all: &[Exemption], effects: Effects) -> Vec<String> {
        all.iter().filter(|it| it.class.includes(effects)).map(|it| it.node.clone()).collect()
    }
}

/// The classes of faults from which a node can be exempt, named as in the labels of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum FaultClass {
    Network,
    Kill,
    Stop,
    Pause,
}

impl FaultClass {
    pub(crate) const ALL: [FaultClass; 4] =
        [FaultClass::Network, FaultClass::Kill, FaultClass::Stop, FaultClass::Pause];

    fn includes(self, effects: Effects) -> bool {
        match self {
            // The user names the services of a procedure.
            _ if effects.intersects(Effects::UPGRADES | Effects::RESTORES) => false,
            FaultClass::Network => effects.is_on_network(),
            FaultClass::Kill => effects.kills() || effects.contains(Effects::LIMITS_MEMORY),
            FaultClass::Stop => effects.contains(Effects::GRACEFUL),
            FaultClass::Pause => effects.intersects(Effects::PAUSES | Effects::SLOWS),
        }
    }
}

/// A TCP port that a service publishes.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Published {
    /// The name of the service or the process.
    pub service: String,
    /// The numbers of its nodes. Empty for all.
    pub(crate) on: Vec<usize>,
    /// The port on the nodes.
    pub port: u16,
    /// The port on `localhost`, unless any will do.
    pub on_host: Option<u16>,
}

impl Published {
    /// The port on each replica.
    pub fn replicas(&self, cluster: &Cluster) -> Vec<SocketAddr> {
        let nodes =
            cluster.nodes.iter().zip(1..).filter(|(_, id)| self.on.is_empty() || self.on.contains(id));
        nodes.map(|(handle, _)| (handle.node.ip, self.port).into()).collect()
    }
}

/// The parts of a target that its file alone does not determine.
#[derive(Clone, Debug, Default)]
pub struct Contents {
    /// The name of the compose project.
    pub project: Option<String>,
    /// The digest of each image that has been loaded, by the image's name.
    pub images: BTreeMap<String, String>,
    /// The names of the services' images, which a run shows even if they come from variables.
    pub image_names: Vec<String>,
    /// The names of the variables that the compose files used.
    pub variables: Vec<String>,
    /// The names of the variables whose values differ from those of the run that is repeated.
    pub changed: Vec<String>,
    /// The options, each as `KEY=VALUE`, with which a repetition asks for the variables. They hold none of the values.
    pub options: Vec<String>,
    /// The names and values in the env files, which a run must not store.
    pub env_files: Vec<(String, String)>,
    /// The contents of the project's `secrets`, which a run must not store.
    pub secrets: Vec<String>,
}
