//! The mounts of the cell (the namespaces that hold a local cluster) and of its nodes.

use std::fs;
use std::os::fd::AsRawFd;
use std::path::Path;

use anyhow::Context;
use nix::errno::Errno;
use nix::fcntl::{OFlag, open};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sys::stat::Mode;
use nix::sys::statvfs::{FsFlags, statvfs};

use crate::unavailable::Unavailable;

/// Folders that stay visible under the fresh `/run`, because the user's files may be there.
const KEPT: [&str; 2] = ["/run/user", "/run/media"];

/// This socket stays visible to the controller, which reads images from Docker's store. Nodes do not see it.
const DOCKER_SOCKET: &str = "/run/docker.sock";

/// A folder in the cell's memory that the controller and all nodes see, with all that the cell mounts in it.
pub const SHARED: &str = "/run/shared";

/// Keeps every later mount inside this mount namespace.
pub(crate) fn private() -> anyhow::Result<()> {
    let flags = MsFlags::MS_REC | MsFlags::MS_PRIVATE;
    mount(None::<&str>, "/", None::<&str>, flags, None::<&str>).context("making the mounts private")
}

/// Like [`private`], but the mounts that the cell makes in [`SHARED`] still arrive here.
pub(crate) fn follow_cell() -> anyhow::Result<()> {
    let flags = MsFlags::MS_REC | MsFlags::MS_SLAVE;
    mount(None::<&str>, "/", None::<&str>, flags, None::<&str>).context("separating the node's mounts")
}

/// Mounts a `/proc` for this pid namespace.
pub(crate) fn proc() -> anyhow::Result<()> {
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
    mount(Some("proc"), "/proc", Some("proc"), flags, None::<&str>).map_err(|errno| match errno {
        Errno::EPERM => Unavailable::new(
            "a fresh /proc cannot be mounted: the container hides parts of its own",
            "start the container with --privileged or --security-opt systempaths=unconfined, or run as root outside",
        )
        .into(),
        errno => anyhow::Error::from(errno).context("mounting /proc"),
    })
}

/// Mounts an empty tmpfs with these permissions (octal).
pub(crate) fn tmpfs(at: &str, mode: &str) -> anyhow::Result<()> {
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
    let options = format!("mode={mode}");
    // The folder may be missing in a container that holds only the binary.
    fs::create_dir_all(at).with_context(|| format!("making {at}"))?;
    mount(Some("squall"), at, Some("tmpfs"), flags, Some(options.as_str()))
        .with_context(|| format!("mounting a tmpfs on {at}"))
}

/// Mounts an empty tmpfs in place of the one that an earlier call has mounted there.
pub(crate) fn renew_tmpfs(at: &Path) -> anyhow::Result<()> {
    // This fails at the first call.
    let _ = umount2(at, MntFlags::MNT_DETACH);
    tmpfs(&at.to_string_lossy(), "755")
}

/// Mounts an empty `/run` in which [`KEPT`] stays visible. `iptables` needs to write its lock file in `/run`, and
/// without root the machine's `/run` is not writable.
pub(crate) fn run() -> anyhow::Result<()> {
    let kept: Vec<_> = KEPT.iter().filter_map(|path| Some((path, fs::File::open(path).ok()?))).collect();
    let docker = open(DOCKER_SOCKET, OFlag::O_PATH | OFlag::O_CLOEXEC, Mode::empty());
    tmpfs("/run", "755")?;
    if let Ok(socket) = docker {
        fs::File::create(DOCKER_SOCKET).context("making a mount point in /run")?;
        bind(Path::new(&format!("/proc/self/fd/{}", socket.as_raw_fd())), DOCKER_SOCKET)?;
    }
    fs::create_dir(SHARED).context("making the folder of shared volumes")?;
    bind(Path::new(SHARED), SHARED)?;
    mount(None::<&str>, SHARED, None::<&str>, MsFlags::MS_SHARED, None::<&str>)
        .context("sharing the folder of shared volumes")?;
    kept.iter().try_for_each(|(path, folder)| keep(folder, Path::new(path)))
}

/// Mounts the `/run` of a node, which is empty except for the cell's [`SHARED`].
pub(crate) fn run_of_node() -> anyhow::Result<()> {
    let shared = fs::File::open(SHARED);
    tmpfs("/run", "755")?;
    shared.map_or(Ok(()), |folder| keep(&folder, Path::new(SHARED)))
}

/// Mounts a folder, which a later mount has hidden, at this path.
pub(super) fn keep(folder: &fs::File, path: &Path) -> anyhow::Result<()> {
    fs::create_dir_all(path).with_context(|| format!("making {}", path.display()))?;
    bind(Path::new(&format!("/proc/self/fd/{}", folder.as_raw_fd())), &path.to_string_lossy())
}

/// Makes this text the `/etc/resolv.conf` of the cell.
pub(crate) fn resolver_configuration(text: &str) -> anyhow::Result<()> {
    const USUAL: &str = "/etc/resolv.conf";
    const OWN: &str = "/run/resolv.conf";
    // The file is often a link into the machine's `/run`, which the cell's hides.
    let link = fs::read_link(USUAL).unwrap_or_default();
    if let Some(hidden) = ["/run", "../run", "/var/run"].iter().find_map(|run| link.strip_prefix(run).ok()) {
        let hidden = Path::new("/run").join(hidden);
        fs::create_dir_all(hidden.with_file_name(""))?;
        return Ok(fs::write(hidden, text)?);
    }
    fs::write(OWN, text)?;
    bind(Path::new(OWN), USUAL)
}

/// Mounts an empty `/tmp`. If squall was started in a folder below `/tmp`, that folder stays visible, because the
/// user's programs may be there.
pub(crate) fn tmp() -> anyhow::Result<()> {
    let here =
        std::env::current_dir().ok().filter(|here| here.starts_with("/tmp") && here != Path::new("/tmp"));
    let kept = here.and_then(|path| Some((fs::File::open(&path).ok()?, path)));
    tmpfs("/tmp", "1777")?;
    kept.map_or(Ok(()), |(folder, path)| keep(&folder, &path))
}

/// Mounts a writable view of `lower` at `folder/root`. Changes go to `folder/upper`.
pub(crate) fn overlay(lower: &Path, folder: &Path) -> anyhow::Result<()> {
    for name in ["lower", "upper", "work", "root"] {
        fs::create_dir_all(folder.join(name))?;
    }
    let at = folder.display();
    // Bind-mount `lower` first, because the overlay options cannot name a path that has a colon or a comma.
    bind(lower, &format!("{at}/lower"))?;
    let options = format!("lowerdir={at}/lower,upperdir={at}/upper,workdir={at}/work");
    let root = folder.join("root");
    let overlay =
        |options: &str| mount(Some("overlay"), &root, Some("overlay"), MsFlags::empty(), Some(options));
    // Before Linux 6.6, a tmpfs has only the attributes that the machine's root may set.
    let attributes = if super::ids::maps()[0] == [[0, 0, u32::MAX]] { "" } else { ",userxattr" };
    overlay(&format!("{options}{attributes}")).or_else(|_| overlay(&options)).map_err(|errno| {
        let what = format!("an overlay file system cannot be mounted: {errno}");
        Unavailable::new(what, "load the module overlay; without root, images need Linux 5.11").into()
    })
}

/// Makes `/sys` list the links of this network namespace instead of the machine's.
pub(crate) fn own_links() -> anyhow::Result<()> {
    const OWN: &str = "/run/sys";
    fs::create_dir_all(OWN)?;
    let flags = MsFlags::MS_RDONLY | MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
    mount(Some("sysfs"), OWN, Some("sysfs"), flags, None::<&str>).context("mounting a sysfs")?;
    ["devices/virtual/net", "class/net"]
        .iter()
        .try_for_each(|it| bind(&Path::new(OWN).join(it), &format!("/sys/{it}")))
}

/// Mounts the POSIX message queues of this IPC namespace.
pub(crate) fn message_queues() -> anyhow::Result<()> {
    const AT: &str = "/dev/mqueue";
    fs::create_dir_all(AT)?;
    mount(Some("mqueue"), AT, Some("mqueue"), MsFlags::empty(), None::<&str>).context("mounting /dev/mqueue")
}

/// Undoes [`overlay`], and deletes what was written to it.
pub(crate) fn remove_overlay(folder: &Path) -> anyhow::Result<()> {
    for name in ["root", "lower"] {
        umount2(&folder.join(name), MntFlags::MNT_DETACH).context("unmounting an image")?;
    }
    Ok(["upper", "work"].iter().try_for_each(|name| fs::remove_dir_all(folder.join(name)))?)
}

/// Makes one mount read-only in this namespace. Does nothing if this user cannot reach it, or another mount hides it.
pub(crate) fn make_read_only(at: &Path) -> anyhow::Result<()> {
    // In a user namespace these flags are locked, so a new mount must repeat them.
    const KEPT_FLAGS: [(FsFlags, MsFlags); 3] = [
        (FsFlags::ST_NOSUID, MsFlags::MS_NOSUID),
        (FsFlags::ST_NODEV, MsFlags::MS_NODEV),
        (FsFlags::ST_NOEXEC, MsFlags::MS_NOEXEC),
    ];
    let remounted = statvfs(at).and_then(|old| {
        let kept = KEPT_FLAGS.into_iter().filter(|(flag, _)| old.flags().contains(*flag)).map(|it| it.1);
        let flags = MsFlags::from_iter(kept) | MsFlags::MS_REMOUNT | MsFlags::MS_BIND | MsFlags::MS_RDONLY;
        mount(None::<&str>, at, None::<&str>, flags, None::<&str>)
    });
    match remounted {
        Ok(()) | Err(Errno::EACCES | Errno::ENOENT | Errno::EINVAL) => Ok(()),
        Err(errno) => Err(errno).with_context(|| format!("making {} read-only", at.display())),
    }
}

/// Bind-mounts `source` at `at`.
pub(crate) fn bind(source: &Path, at: &str) -> anyhow::Result<()> {
    let flags = MsFlags::MS_BIND | MsFlags::MS_REC;
    mount(Some(source), at, None::<&str>, flags, None::<&str>)
        .with_context(|| format!("mounting {} on {at}", source.display()))
}
