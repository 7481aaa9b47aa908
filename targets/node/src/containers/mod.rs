//! Containers: images, the processes that run in them on a local node, and the containers of Docker or Podman.

mod archive;
mod digests;
mod engine;
mod image;
mod layers;
mod managed;
mod paths;
mod root;
mod users;

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

pub use self::archive::Download;
pub use self::engine::{Engine, Replica};
pub use self::image::Image;
pub(crate) use self::managed::ManagedContainer;
pub(crate) use self::paths::remove;
pub(crate) use self::root::Root;

/// This machine's architecture, as images name it.
const ARCHITECTURE: &str = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };

/// The image in which a process runs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Container {
    /// The name of the process.
    pub name: String,
    /// The unpacked image.
    pub image: PathBuf,
    pub uid: u32,
    pub gid: u32,
    pub workdir: PathBuf,
    pub hostname: Option<String>,
    /// Lines for `/etc/hosts`, in addition to the node's.
    pub hosts: String,
    /// The whole environment.
    pub env: BTreeMap<String, String>,
    pub volumes: Vec<Volume>,
}

/// A folder or file that is mounted in a container.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Volume {
    /// The mount point in the image.
    pub target: PathBuf,
    /// A file or folder on the host that is copied as the initial content. By default the image's content is copied.
    pub source: Option<PathBuf>,
    /// Whether the volume is stored in the node's data directory, where disk faults act.
    pub is_data: bool,
}
