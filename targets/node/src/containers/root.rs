//! Runs a process with a container image as its root file system. Writes go to an overlay, and volumes are stored in
//! the node's data directory.

use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, bail, ensure};
use nix::unistd::{Gid, Pid, Uid, getpid, sethostname};

use super::Container;
use super::paths::resolve;
use crate::isolation::mounts;
use crate::sys;

/// This folder has a subfolder for each process that runs in an image. It is in memory, and lasts as long as the node.
const CONTAINERS: &str = "/run/containers";

/// The folders that a process in an image shares with its node.
const SHARED: [&str; 3] = ["/proc", "/dev", "/sys"];

/// A file whose path contains one of these substrings need not survive a power failure.
const TRANSIENT: [&str; 7] = ["/run/", "/var/log/", ".pid", ".lock", ".log", "hsperfdata", "__pycache__"];

/// A prepared root file system, which a process can enter.
pub(crate) struct Root {
    path: PathBuf,
    /// The source and mount point of each bind, mounted in this order at each start.
    binds: Vec<(PathBuf, PathBuf)>,
    /// For each volume in the data directory: the path that the process sees, and the real path.
    pub(crate) data_volumes: Vec<(PathBuf, PathBuf)>,
    container: Container,
}

impl Root {
    /// Creates the overlay, volumes and mount points that do not exist yet. `data` is the node's data directory.
    pub(crate) fn prepare(mut container: Container, data: &Path) -> Result<Root> {
        ensure!(getpid() == Pid::from_raw(1), "images run on local nodes only");
        let own = Path::new(CONTAINERS).join(&container.name);
        let path = own.join("root");
        if !own.join("hosts").exists() {
            mounts::overlay(&container.image, &own)?;
            container.hostname.as_ref().map(sethostname).transpose().context("setting the host name")?;
            // As in Docker, let any user listen on any port. Errors are ignored: they only affect ports below 1024.
            let _ = fs::write("/proc/sys/net/ipv4/ip_unprivileged_port_start", "0");
            // A compose service may have the same name as a node, such as n1. The service's hosts entry then wins.
            let is_taken =
                |line: &&str| container.hosts.split_whitespace().any(|it| line.ends_with(&format!(" {it}")));
            let of_node = fs::read_to_string("/run/hosts")?;
            let kept =
                String::from_iter(of_node.lines().filter(|it| !is_taken(it)).flat_map(|it| [it, "\n"]));
            fs::write(own.join("hosts"), kept + &container.hosts)?;
        }
        let mut wanted = vec![(own.join("hosts"), PathBuf::from("/etc/hosts"))];
        let shared = SHARED.map(Path::new).into_iter().chain([data]);
        wanted.extend(shared.filter(|it| it.exists()).map(|it| (it.to_owned(), it.to_owned())));
        let mut data_volumes = Vec::new();
        container.volumes.sort_by(|one, other| one.target.cmp(&other.target));
        for volume in &container.volumes {
            let in_image = resolve(&path, &volume.target)?;
            let is_below = |folder: &str| in_image.starts_with(path.join(&folder[1..]));
            ensure!(
                is_below("/dev/shm") || !SHARED.into_iter().any(is_below),
                "a volume cannot be at {}: that folder belongs to the host",
                volume.target.display()
            );
            let name =
                volume.target.to_string_lossy().trim_matches('/').replace('+', "%2B").replace('/', "+");
            let is_data = volume.is_data && !volume.source.as_ref().is_some_and(|source| source.is_file());
            let place = if is_data { data.join(&container.name) } else { own.join("copies") }.join(name);
            if !place.try_exists()? {
                fill(&place, volume.source.as_ref().unwrap_or(&in_image))
                    .with_context(|| format!("filling the volume {}", volume.target.display()))?;
            }
            if is_data {
                data_volumes.push((Path::new("/").join(in_image.strip_prefix(&path)?), place.clone()));
            }
            wanted.push((place, volume.target.clone()));
        }
        fs::create_dir_all(resolve(&path, &container.workdir)?).context("making the working directory")?;
        let mut root = Root { path, binds: Vec::new(), data_volumes, container };
        for (source, target) in wanted {
            root.bind(source, &target)
                .with_context(|| format!("making {} in the image", target.display()))?;
        }
        Ok(root)
    }

    /// Registers a bind mount of `source` at `target`. Creates the mount point, which may be inside an earlier volume.
    fn bind(&mut self, source: PathBuf, target: &Path) -> Result<()> {
        let at = resolve(&self.path, target)?;
        let mut earlier = self.binds.iter().rev();
        let outer = earlier.find_map(|(source, outer)| Some((source, at.strip_prefix(outer).ok()?)));
        let point = outer.map_or(Ok(at.clone()), |(source, rest)| resolve(source, rest))?;
        if source.is_dir() {
            fs::create_dir_all(&point)?;
        } else if !point.exists() {
            point.parent().map(fs::create_dir_all).transpose()?;
            File::create(&point)?;
        }
        self.binds.push((source, at));
        Ok(())
    }

    /// Finds a file that the process has written outside its volumes. Disk faults cannot affect such a file.
    pub(crate) fn unprotected_file(&self) -> Option<PathBuf> {
        let upper = self.path.with_file_name("upper");
        let mut paths = vec![upper.clone()];
        while let Some(path) = paths.pop() {
            let (Ok(found), Ok(name)) = (fs::symlink_metadata(&path), path.strip_prefix(&upper)) else {
                continue;
            };
            let name = Path::new("/").join(name);
            if found.is_dir() {
                paths.extend(fs::read_dir(&path).into_iter().flatten().flatten().map(|entry| entry.path()));
            } else if found.is_file()
                && found.len() > 0
                && !TRANSIENT.iter().any(|part| name.to_string_lossy().contains(part))
            {
                return Some(name);
            }
        }
        None
    }

    /// A command with the image's environment. The program is looked up after the root was entered.
    pub(crate) fn command(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        command.env_clear().envs(&self.container.env);
        command
    }

    /// Makes the command run in this root, as the image's user.
    pub(crate) fn enter(&self, command: &mut Command) {
        let Container { uid, gid, workdir, .. } = &self.container;
        sys::enter_root(command, &self.path, &self.binds, workdir);
        if (*uid, *gid) != (0, 0) {
            sys::appear_as(command, Uid::from_raw(*uid), Gid::from_raw(*gid));
        }
    }
}

/// Creates a volume as a copy of `source`, or empty if that is missing. It is synced, so it survives a power failure.
fn fill(place: &Path, source: &Path) -> Result<()> {
    let folder = place.parent().context("the volume's path has no parent")?;
    fs::create_dir_all(folder)?;
    if source.exists() {
        copy(&source.canonicalize()?, place)?
    } else {
        fs::create_dir(place)?
    }
    for folder in folder.ancestors().take(2) {
        File::open(folder)?.sync_all()?;
    }
    Ok(())
}

fn copy(from: &Path, to: &Path) -> Result<()> {
    let found = fs::symlink_metadata(from)?;
    if found.is_symlink() {
        return Ok(symlink(fs::read_link(from)?, to)?);
    } else if found.is_file() {
        fs::copy(from, to).with_context(|| format!("copying {}", from.display()))?;
    } else if found.is_dir() {
        fs::create_dir(to)?;
        for entry in fs::read_dir(from)? {
            let name = entry?.file_name();
            copy(&from.join(&name), &to.join(&name))?;
        }
        fs::set_permissions(to, found.permissions())?;
    } else {
        bail!("{} is neither a file nor a folder", from.display());
    }
    Ok(File::open(to)?.sync_all()?)
}
