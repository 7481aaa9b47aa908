//! Connects a target's processes to the receiver of assertions.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::Result;
use squall_history::parallel::Locked as _;
use squall_node::containers::{Container, Storage, Volume};
use squall_node::sdk::LIBRARY;

use super::Deployment;
use crate::cluster::NodeHandle;
use crate::spec::process::Process;

impl Deployment {
    /// Whether the nodes are in the controller's cell.
    fn is_local(&self) -> bool {
        self.cluster.locked().local().is_some()
    }

    /// Lets a process without an image report its assertions. Returns its variables.
    pub(crate) async fn connect_process(
        &self,
        process: &Process,
        node: &NodeHandle,
        is_new: bool,
    ) -> Result<BTreeMap<String, String>> {
        if !self.is_local() {
            return Ok(BTreeMap::new());
        }
        let connection = self.sdk.connect_process(node.name(), &process.name)?;
        // These processes share one file system.
        let is_wanted = self
            .processes(&node.node)
            .all(|other| other.image.is_some() || self.spec.sdk.has_library(other.given_name()));
        let is_first = self
            .processes(&node.node)
            .find(|other| other.image.is_none())
            .is_some_and(|first| first.name == process.name);
        if let Some(library) = connection.library.filter(|_| is_wanted && is_first && is_new) {
            // Where the kernel refuses the overlay, the SDKs use the variables.
            let _ = node.install_library(library).await;
        }
        Ok(connection.env)
    }

    /// Lets the processes of a container report their assertions.
    pub(crate) fn connect_container(
        &self,
        process: &Process,
        node: &NodeHandle,
        container: &mut Container,
    ) -> Result<()> {
        if !self.is_local() {
            return Ok(());
        }
        let connection = self.sdk.connect_process(node.name(), &process.name)?;
        let shared = |source, target| Volume {
            target,
            source: Some(source),
            storage: Storage::Shared,
            is_read_only: false,
        };
        container.env.extend(connection.env);
        container.volumes.push(shared(connection.folder.clone(), connection.folder));
        // The mount point must not be created in a volume of the user.
        let is_in_volume =
            |volume: &Volume| Path::new(LIBRARY).parent().is_some_and(|at| at.starts_with(&volume.target));
        if let Some(library) = connection.library.filter(|_| self.spec.sdk.has_library(process.given_name()))
            && !container.volumes.iter().any(is_in_volume)
        {
            container.volumes.retain(|volume| volume.target != Path::new(LIBRARY));
            container.volumes.push(shared(library, LIBRARY.into()));
        }
        Ok(())
    }
}
