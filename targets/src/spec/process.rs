//! The schema of a process in a target file.

use std::collections::BTreeMap;
use std::num::NonZeroU16;

use anyhow::{Result, ensure};
use nix::sys::signal::Signal;
use serde::Deserialize;
use squall_node::Rights;
use squall_node::restart::Restart;

use super::service::Service;
use crate::cluster::NodeHandle;
use crate::interface::Published;
use crate::step::Step;

/// The number of a signal such as `SIGINT`, `INT` or `2`.
pub(crate) fn signal_number(name: &str) -> Option<i32> {
    let named = || format!("SIG{}", name.to_uppercase().trim_start_matches("SIG")).parse::<Signal>().ok();
    name.parse().ok().or_else(|| named().map(|signal| signal as i32))
}

/// A process of a node.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Process {
    /// The name of the process and of its log, `nodes/NODE/NAME.log`.
    pub(crate) name: String,
    /// Program and arguments. With an image, they replace its entry point and its command.
    #[serde(default)]
    pub(crate) argv: Vec<String>,
    /// The numbers of the nodes that run the process, from 1. By default all.
    #[serde(default)]
    pub(crate) on: Vec<usize>,
    /// The container image in which the process runs.
    #[serde(default)]
    pub(crate) image: Option<String>,
    /// The arguments of the image's entry point.
    #[serde(default)]
    pub(crate) command: Vec<String>,
    /// `[SOURCE:]TARGET[:ro]`, as in a compose file: folders of the image that are stored in the data directory, or
    /// files of this machine.
    #[serde(default)]
    pub(crate) volumes: Vec<String>,
    /// The TCP ports that loads and test programs also [reach on localhost](../guide/LOAD.md#published-ports).
    #[serde(default)]
    pub(crate) ports: Vec<NonZeroU16>,
    /// The settings that only a compose file has.
    #[serde(skip)]
    pub(crate) service: Option<Service>,
    /// Environment variables.
    #[serde(default)]
    pub(crate) env: BTreeMap<String, String>,
    /// The user that the process appears to run as, for servers that refuse to run as root.
    #[serde(default)]
    pub(crate) user: Option<String>,
    /// The folders that are searched first for the programs, separated by `:`, such as `/usr/lib/postgresql/*/bin`. The
    /// entry `$PATH` means the folders of `PATH` other than `/usr/bin`, `/bin` and their `sbin`.
    #[serde(default)]
    pub(crate) path: String,
    /// A command that initializes the data. It runs once, before the first start.
    #[serde(default)]
    pub(crate) init: Vec<String>,
    /// Extra arguments for the first start on the first node.
    #[serde(default)]
    pub(crate) bootstrap: Vec<String>,
    /// Extra arguments for every start on all nodes except the first.
    #[serde(default)]
    pub(crate) others: Vec<String>,
    /// A probe that must succeed before the first start on a node.
    #[serde(default)]
    pub(crate) after: Option<Step>,
    /// The capabilities that the process gets on a local node in addition to those of a container, such as
    /// `["NET_ADMIN"]`.
    #[serde(default)]
    pub(crate) capabilities: Vec<String>,
    /// The devices of the machine that a local node gets in addition to those of a container, such as `["/dev/kvm"]`.
    #[serde(default)]
    pub(crate) devices: Vec<String>,
    /// When the process is started again after it has ended by itself: `no`, `always`, `on-failure` or `on-failure:N`.
    #[serde(default, deserialize_with = "policy")]
    pub(crate) restart: Restart,
    /// If `true`, faults do not affect this process; a kill ends only the others.
    #[serde(default)]
    pub(crate) spared: bool,
}

fn policy<'de, D: serde::Deserializer<'de>>(text: D) -> Result<Restart, D::Error> {
    String::deserialize(text)?.parse().map_err(serde::de::Error::custom)
}

/// Whether a list of node numbers, such as `on`, includes this one.
pub(crate) fn includes(on: &[usize], id: usize) -> bool {
    on.is_empty() || on.contains(&id)
}

impl Process {
    /// The name in the user's file.
    pub(crate) fn given_name(&self) -> &str {
        self.service.as_ref().map_or(&self.name, |service| &service.name)
    }

    pub(crate) fn published(&self) -> impl Iterator<Item = Published> {
        let of_service = self.service.iter().flat_map(|service| service.network.published.clone());
        // A file may publish a port on several addresses.
        let all = std::collections::BTreeSet::from_iter(
            self.ports.iter().map(|it| (it.get(), Some(it.get()))).chain(of_service),
        );
        all.into_iter().map(|(port, on_host)| Published {
            service: self.given_name().to_owned(),
            on: self.on.clone(),
            port,
            on_host,
        })
    }

    pub(crate) fn check(&self) -> Result<()> {
        if self.image.is_some() {
            ensure!(self.init.is_empty() && self.path.is_empty(), "an image takes no init and no path");
        } else {
            ensure!(!self.argv.is_empty(), "argv is empty");
            ensure!(self.command.is_empty() && self.volumes.is_empty(), "command and volumes need an image");
        }
        self.rights().map_or(Ok(()), |rights| rights.check())
    }

    /// Has a node's agent give the process the rights that it asks for.
    pub(crate) async fn grant_rights(&self, node: &NodeHandle) -> Result<()> {
        let Some(rights) = self.rights() else { return Ok(()) };
        node.grant(self.name.clone(), rights).await
    }

    /// The additional rights that the process asks for, if any.
    fn rights(&self) -> Option<Rights> {
        let devices = self.devices.iter().map(Into::into).collect();
        Some(Rights { capabilities: self.capabilities.clone(), devices })
            .filter(|rights| *rights != Rights::default())
    }

    /// Whether the agent must prepare the process before starting it.
    pub(crate) fn needs_preparation(&self) -> bool {
        self.user.is_some() || self.spared || !self.path.is_empty() || !self.init.is_empty()
    }
}
