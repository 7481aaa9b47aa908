//! Containers: images, the processes that run in them on a local node, and the containers of Docker or Podman.

mod archive;
mod build;
mod digests;
mod engine;
mod handover;
mod image;
pub mod imitation;
mod layers;
mod managed;
mod memory;
mod owners;
mod paths;
mod pids;
mod process;
mod root;
mod sources;
mod users;
mod volumes;

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

pub use self::archive::Download;
pub use self::build::Build;
pub use self::engine::{Engine, Replica};
pub use self::image::Image;
pub(crate) use self::managed::ManagedContainer;
pub use self::memory::MemoryLimit;
pub use self::paths::make_folders;
pub(crate) use self::paths::{remove, resolve};
pub(crate) use self::pids::PidNamespace;
pub use self::process::ProcessSettings;
pub(crate) use self::root::Root;
pub use self::volumes::{Access, Ownership, Storage, Volume, fill};
pub use crate::isolation::cache::cache_folder;
pub use crate::isolation::disk::save;
pub use crate::isolation::ids::probe as probe_users;
pub use crate::isolation::mounts::SHARED;

/// This machine's architecture, as images name it.
pub const ARCHITECTURE: &str = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };

/// The image in which a process runs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Container {
    /// The name of the process.
    pub name: String,
    /// Whether it is a service of a compose file. The process of a target file shares its process ids and its data
    /// directory with the others of its node, so its files have one owner.
    pub is_service: bool,
    /// The unpacked image.
    pub image: PathBuf,
    pub uid: u32,
    pub gid: u32,
    pub workdir: PathBuf,
    pub hostname: Option<String>,
    /// The texts of files such as `/etc/hosts`, by path. Without that file, the container has the node's.
    pub files: BTreeMap<PathBuf, String>,
    /// The files that count as part of the image, by path, each with the file that has its content. Unlike a mounted
    /// file, the process can replace them.
    pub patches: BTreeMap<PathBuf, PathBuf>,
    /// The whole environment.
    pub env: BTreeMap<String, String>,
    pub volumes: Vec<Volume>,
    /// Whether only the volumes are writable.
    pub is_read_only: bool,
    pub process: ProcessSettings,
}

/// An agent's findings from the preparation of a container.
#[derive(Debug, Serialize, Deserialize)]
pub struct Prepared {
    /// A file that the process has written outside its volumes.
    pub stray: Option<PathBuf>,
    /// The compose keys that cannot be applied in full on this machine.
    pub unmet: Vec<String>,
}
