//! Runs a process with a container image as its root file system. Writes go to an overlay, and volumes are stored in
//! the node's data directory.

use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

use anyhow::{Context as _, Result, ensure};
use nix::sys::stat::{Mode, umask};
use nix::unistd::{Pid, getpid, sethostname};
use serde::{Deserialize, Serialize};

use super::Container;
use super::memory::{self, MemoryWatch};
use super::owners::Owners;
use super::paths::{remove, resolve};
use super::pids::PidNamespace;
use super::process::ProcessSettings;
use super::volumes::{Access, Ownership, Storage, Volume, fill};
use crate::isolation::rights::MACHINE_SETTINGS;
use crate::isolation::{ids, mounts, routes};
use crate::supervision;
use crate::sys::container::{Bind, enter_root, under_init};

/// This folder has a subfolder for each process that runs in an image. It is in memory, and lasts as long as the node.
const CONTAINERS: &str = "/run/containers";

/// The folders that a process in an image shares with its node.
const OF_NODE: [&str; 2] = ["/dev", "/sys"];

/// A file whose path contains one of these substrings need not survive a power failure.
const TRANSIENT: [&str; 7] = ["/run/", "/var/log/", ".pid", ".lock", ".log", "hsperfdata", "__pycache__"];

/// The description of the node's first container, from which `squall exec` enters it.
const FIRST: &str = "/run/first-container.json";

/// A prepared root file system, which a process can enter.
#[derive(Serialize, Deserialize)]
pub(crate) struct Root {
    path: PathBuf,
    /// Mounted in this order at each start.
    binds: Vec<Bind>,
    /// For each volume in the data directory: the path that the process sees, and the real path.
    pub(crate) data_volumes: Vec<(PathBuf, PathBuf)>,
    /// The compose keys that cannot be applied in full.
    pub(crate) unmet: Vec<String>,
    /// Whether its users and the owners of its files are real. Otherwise they are [imitated](super::imitation).
    pub(crate) has_users: bool,
    pub(crate) container: Container,
    /// `None` unless a memory limit is applied.
    #[serde(skip)]
    pub(crate) memory: Option<MemoryWatch>,
}

impl Root {
    /// Creates the overlay, volumes and mount points that do not exist yet. `data` is the node's data directory.
    pub(crate) fn prepare(mut container: Container, data: &Path) -> Result<Root> {
        ensure!(getpid() == Pid::from_raw(1), "images run on local nodes only");
        let own = Path::new(CONTAINERS).join(&container.name);
        let has_users = container.is_service && ids::exist(container.uid, container.gid);
        if !Path::new(CONTAINERS).exists() {
            equip_node(data, has_users)?;
        }
        if !own.join("files").exists() {
            let image = if has_users { Owners::applied(&container.image)? } else { container.image.clone() };
            mounts::overlay(&image, &own)?;
            container.hostname.as_ref().map(sethostname).transpose().context("setting the host name")?;
            // The image may have anything at these paths, even a link that leads out of it.
            ["root/proc", "root/.dockerenv"]
                .iter()
                .try_for_each(|path| remove_unless_folder(&own.join(path)))?;
            fs::create_dir_all(own.join("root/proc"))?;
            File::create(own.join("root/.dockerenv"))?;
            for (path, source) in &container.patches {
                let written = fs::write(resolve(&own.join("root"), path)?, fs::read(source)?);
                written.with_context(|| format!("writing {} in the image", path.display()))?;
            }
            fs::create_dir(own.join("files"))?;
        }
        container.files.entry("/etc/hosts".into()).or_insert(fs::read_to_string("/run/hosts")?);
        if container.is_service
            && container.volumes.iter().all(|volume| volume.target != Path::new("/dev/shm"))
        {
            let storage = Storage::Temporary(Access::OF_TMPFS);
            container.volumes.push(Volume {
                target: "/dev/shm".into(),
                source: None,
                storage,
                is_read_only: false,
            });
        }
        container.volumes.sort_by(|one, other| one.target.cmp(&other.target));
        let unmet = container.process.settle();
        if !has_users {
            container.process.imitate(container.uid, container.gid)?;
        }
        let (path, binds, data_volumes) = (own.join("root"), Vec::new(), Vec::new());
        let mut root =
            Root { path, binds, data_volumes, unmet, has_users, container: container.clone(), memory: None };
        for name in MACHINE_SETTINGS {
            // The node's mounts of these are read-only.
            let (source, at) = (Path::new("/proc").join(name), root.path.join("proc").join(name));
            root.binds.extend(source.exists().then_some(Bind { source, at, is_read_only: false }));
        }
        for (target, text) in &container.files {
            let file = own.join("files").join(flat_name(target));
            if !file.exists() {
                fs::write(&file, text)?;
            }
            root.bind(file, target, false)?;
        }
        for folder in OF_NODE.map(Path::new).into_iter().chain([data]).filter(|it| it.exists()) {
            root.bind(folder.to_owned(), folder, false)?;
        }
        for volume in &container.volumes {
            let place = root.store(volume, data);
            let place = place.with_context(|| format!("making the volume {}", volume.target.display()))?;
            root.bind(place, &volume.target, volume.is_read_only)?;
        }
        root.limit_memory().context("limiting the memory")?;
        fs::create_dir_all(root.real_path(&container.workdir)?).context("making the working directory")?;
        if Root::first().is_none_or(|first| first.container.name == container.name) {
            fs::write(FIRST, serde_json::to_vec(&root)?)?;
        }
        Ok(root)
    }

    /// Shows the service its memory limit, and prepares to enforce it.
    fn limit_memory(&mut self) -> Result<()> {
        let Some(limit) = self.container.process.memory.clone() else { return Ok(()) };
        let files = memory::limit_files();
        // A runtime that cannot see its limit may exceed it without any leak, and no seed decides the use of memory.
        if files.is_empty() || supervision::is_active() {
            self.unmet.push(limit.key);
            return Ok(());
        }
        let shown = self.path.with_file_name("memory-limit");
        fs::write(&shown, format!("{}\n", limit.bytes))?;
        for file in files {
            self.bind(shown.clone(), &file, true)?;
        }
        let volumes = self.container.volumes.iter().filter(|it| matches!(it.storage, Storage::Temporary(_)));
        let tmpfs = volumes.map(|volume| self.place_in_memory(volume)).collect();
        self.memory = Some(MemoryWatch::new(limit.bytes, tmpfs));
        Ok(())
    }

    /// The place of a volume that is stored in the node's memory.
    fn place_in_memory(&self, volume: &Volume) -> PathBuf {
        self.path.with_file_name("copies").join(flat_name(&volume.target))
    }

    pub(crate) fn has_image(&self, image: &Path) -> bool {
        self.container.image == image
    }

    /// Drops what the process has written outside of its volumes, as the removal of a container does. The next
    /// [`prepare`](Root::prepare) begins with the image again.
    pub(crate) fn discard(&self) -> Result<()> {
        let files = self.path.with_file_name("files");
        if files.exists() {
            mounts::remove_overlay(self.path.parent().unwrap_or(&self.path))?;
            remove(&files)?;
        }
        Ok(())
    }

    /// The first container that was prepared on the node in whose mount namespace the caller is.
    pub(crate) fn first() -> Option<Root> {
        serde_json::from_slice(&fs::read(FIRST).ok()?).ok()
    }

    /// The files and folders from which the volumes got their first content.
    pub(crate) fn sources(&self) -> impl Iterator<Item = PathBuf> {
        let volumes = self.container.volumes.iter();
        volumes.filter_map(|volume| volume.source.clone().or(resolve(&self.path, &volume.target).ok()))
    }

    /// Creates a volume unless it exists, and returns its place.
    fn store(&mut self, volume: &Volume, data: &Path) -> Result<PathBuf> {
        let in_image = resolve(&self.path, &volume.target)?;
        let is_below = |folder: &str| in_image.starts_with(self.path.join(&folder[1..]));
        ensure!(
            is_below("/dev/shm") || !OF_NODE.into_iter().chain(["/proc"]).any(is_below),
            "a volume cannot be at {}: that folder belongs to the host",
            volume.target.display()
        );
        let (source, name) = (volume.source.as_ref().unwrap_or(&in_image), flat_name(&volume.target));
        let in_memory = self.place_in_memory(volume);
        let place = match volume.storage {
            Storage::Shared => return Ok(source.clone()),
            Storage::Temporary(access) => {
                mounts::renew_tmpfs(&in_memory)?;
                let access = if self.has_users { access } else { Access { uid: 0, gid: 0, ..access } };
                access.apply(&in_memory)?;
                in_memory
            }
            Storage::Data if !source.is_file() => {
                let place = data.join(&self.container.name).join(name);
                self.data_volumes
                    .push((Path::new("/").join(in_image.strip_prefix(&self.path)?), place.clone()));
                place
            }
            Storage::Data | Storage::Private => in_memory,
        };
        if !place.try_exists()? {
            fill(&place, source, if self.has_users { Ownership::Kept } else { Ownership::Dropped }, None)?;
        }
        Ok(place)
    }

    /// The place on the node of a path that the process sees, which may be inside a volume.
    fn real_path(&self, path: &Path) -> Result<PathBuf> {
        let at = resolve(&self.path, path)?;
        let mut later_first = self.binds.iter().rev();
        let outer = later_first.find_map(|bind| Some((&bind.source, at.strip_prefix(&bind.at).ok()?)));
        Ok(match outer {
            Some((source, rest)) if rest.as_os_str().is_empty() => source.clone(),
            Some((source, rest)) => resolve(source, rest)?,
            None => at,
        })
    }

    /// Whether the process could start a program of this name.
    pub(crate) fn has_program(&self, program: &OsStr) -> bool {
        let search_path = self.container.env.get("PATH").map_or("", String::as_str);
        let folders = if program.as_encoded_bytes().contains(&b'/') { "" } else { search_path };
        let mut paths = folders.split(':').map(|folder| self.container.workdir.join(folder).join(program));
        paths.any(|path| self.real_path(&path).is_ok_and(|file| file.is_file()))
    }

    /// The files in the subfolders of a folder that the process sees: the subfolder, the name, and whether the file is
    /// executable. They are sorted.
    pub(crate) fn list(&self, folder: &Path) -> Vec<(String, String, bool)> {
        let names = |folder: &Path| {
            let entries = self.real_path(folder).ok().and_then(|folder| fs::read_dir(folder).ok());
            entries.into_iter().flatten().flatten().filter_map(|entry| entry.file_name().into_string().ok())
        };
        let mut files = Vec::new();
        for subfolder in names(folder) {
            let path = folder.join(&subfolder);
            for name in names(&path) {
                let found = self.real_path(&path.join(&name)).ok().and_then(|file| fs::metadata(file).ok());
                let mode = found.filter(|found| found.is_file()).map(|found| found.permissions().mode());
                files.extend(mode.map(|mode| (subfolder.clone(), name, mode & 0o111 != 0)));
            }
        }
        files.sort();
        files
    }

    pub(crate) fn process(&self) -> &ProcessSettings {
        &self.container.process
    }

    /// Registers a bind mount of `source` at `target`. Creates the mount point, which may be inside an earlier volume.
    fn bind(&mut self, source: PathBuf, target: &Path, is_read_only: bool) -> Result<()> {
        let point = self.real_path(target)?;
        let create = || match source.is_dir() {
            true => fs::create_dir_all(&point),
            false if point.exists() => Ok(()),
            false => point
                .parent()
                .map_or(Ok(()), fs::create_dir_all)
                .and_then(|()| File::create(&point).map(drop)),
        };
        create().with_context(|| format!("making {} in the image", target.display()))?;
        self.binds.push(Bind { source, at: resolve(&self.path, target)?, is_read_only });
        Ok(())
    }

    /// Finds a file that the process has written outside its volumes. Disk faults cannot affect such a file. One
    /// below `/tmp` is chosen last, since it may be a scratch file.
    pub(crate) fn unprotected_file(&self) -> Option<PathBuf> {
        let upper = self.path.with_file_name("upper");
        let mut paths = vec![upper.clone()];
        let mut scratch = None;
        while let Some(path) = paths.pop() {
            let (Ok(found), Ok(name)) = (fs::symlink_metadata(&path), path.strip_prefix(&upper)) else {
                continue;
            };
            let name = Path::new("/").join(name);
            if found.is_dir() {
                paths.extend(fs::read_dir(&path).into_iter().flatten().flatten().map(|entry| entry.path()));
            } else if found.is_file()
                && found.len() > 0
                && !self.container.patches.contains_key(&name)
                && !TRANSIENT.iter().any(|part| name.to_string_lossy().contains(part))
            {
                if !name.starts_with("/tmp") {
                    return Some(name);
                }
                scratch = Some(name);
            }
        }
        scratch
    }

    /// A command with the image's environment. The program is looked up after the root was entered.
    pub(crate) fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new(program);
        command.env_clear().envs(&self.container.env);
        command
    }

    /// Makes the command run in this root, as the image's user. `workdir` replaces the working directory.
    pub(crate) fn enter(&self, command: &mut Command, workdir: Option<&Path>) {
        let Container { uid, gid, is_read_only, process, .. } = &self.container;
        let workdir = workdir.unwrap_or(&self.container.workdir);
        enter_root(command, (&self.path, *is_read_only), &self.binds, workdir);
        process.apply(command, *uid, *gid, self.has_users);
    }

    /// `None` unless it is a service.
    pub(crate) fn pids(&self) -> Option<PidNamespace> {
        self.container.is_service.then(|| PidNamespace(self.path.with_file_name("pid")))
    }

    /// Starts a command that has [entered](Self::enter) this root: the main process, or one beside it.
    pub(crate) fn spawn(&self, command: &mut Command, is_main: bool) -> std::io::Result<Child> {
        if is_main && self.container.process.has_init {
            under_init(command, self.container.uid == 0);
        }
        match self.pids() {
            Some(pids) if is_main => pids.create(command),
            Some(pids) => pids.join(command),
            None => command.spawn(),
        }
    }
}

/// Gives a node what every container has under Docker.
fn equip_node(data: &Path, has_users: bool) -> Result<()> {
    umask(Mode::from_bits_truncate(0o022));
    let any_port =
        fs::write("/proc/sys/net/ipv4/ip_unprivileged_port_start", "0").context("opening the low ports");
    let route = routes::default_to_nowhere().context("adding the default route");
    // Few programs need these, and some kernels and containers refuse them.
    for error in
        [any_port, route, mounts::own_links(), mounts::message_queues()].into_iter().filter_map(Result::err)
    {
        eprintln!("{error:#}");
    }
    if has_users {
        fs::set_permissions(data, Permissions::from_mode(0o777))?;
    }
    Ok(())
}

fn remove_unless_folder(path: &Path) -> std::io::Result<()> {
    if fs::symlink_metadata(path).is_ok_and(|found| found.is_dir()) { Ok(()) } else { remove(path) }
}

/// A file name that stands for a path.
fn flat_name(path: &Path) -> String {
    path.to_string_lossy().trim_matches('/').replace('+', "%2B").replace('/', "+")
}
