//! The places of the volumes that belong to no single node.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use squall_base::Node;
use squall_history::parallel::Locked as _;

use super::start::start_agent;
use super::{DISK, LocalCluster, SHARED_DISKS, SharedDisk};
use crate::agent::Setup;
use crate::isolation::disk;
use crate::isolation::mounts::{self, SHARED};
use crate::wiring::CONTROLLER_IP;

impl LocalCluster {
    /// A folder for volumes that all nodes see. It is on the machine's disk if the data directories are.
    pub fn volumes_folder(&self) -> Result<PathBuf> {
        let folder = Path::new(SHARED).join("volumes");
        fs::create_dir_all(&folder)?;
        if let Some(on_disk) = disk::empty_folder("volumes").context("making a folder on the disk")? {
            mounts::bind(&on_disk, &folder.to_string_lossy())?;
        }
        Ok(folder)
    }

    /// Mounts a simulated disk for a volume of these nodes, and returns the volume's place on it. `None` if the run
    /// does not simulate disks.
    pub async fn add_shared_disk(&self, name: &str, nodes: Vec<String>) -> Result<Option<PathBuf>> {
        if !self.simulates_disks {
            return Ok(None);
        }
        let folder = Path::new(SHARED_DISKS).join(self.shared_disks.locked().len().to_string());
        let setup = Setup {
            data: folder.clone(),
            logs: self.switch_logs(),
            prepare: vec![DISK.to_owned()],
            wiring: self.wiring.clone(),
            ..Setup::of(name)
        };
        let agent = start_agent(Node::new(name, CONTROLLER_IP), setup).await?;
        self.shared_disks.locked().push(SharedDisk { agent, nodes });
        Ok(Some(folder.join("volume")))
    }
}
