//! The rights of the processes of a local node. By default they are at most those of a container, even if root started
//! squall, so that a node cannot change the machine's clock, kernel or devices by accident.

use std::fs::{self, File};
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::fs::symlink;
use std::path::{Component, Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use nix::mount::{MsFlags, mount};
use serde::{Deserialize, Serialize};
use squall_history::Unknown;

use super::mounts;
use crate::procfs::Process;

/// The names of capabilities(7), in the order of their numbers.
const CAPABILITIES: &str = "CHOWN DAC_OVERRIDE DAC_READ_SEARCH FOWNER FSETID KILL SETGID SETUID SETPCAP \
    LINUX_IMMUTABLE NET_BIND_SERVICE NET_BROADCAST NET_ADMIN NET_RAW IPC_LOCK IPC_OWNER SYS_MODULE SYS_RAWIO \
    SYS_CHROOT SYS_PTRACE SYS_PACCT SYS_ADMIN SYS_BOOT SYS_NICE SYS_RESOURCE SYS_TIME SYS_TTY_CONFIG MKNOD LEASE \
    AUDIT_WRITE AUDIT_CONTROL SETFCAP MAC_OVERRIDE MAC_ADMIN SYSLOG WAKE_ALARM BLOCK_SUSPEND AUDIT_READ PERFMON BPF \
    CHECKPOINT_RESTORE";

/// Docker's default capabilities, except `MKNOD`: no control group would keep a node from using the devices that it
/// creates.
const DEFAULT: &str = "CHOWN DAC_OVERRIDE FOWNER FSETID KILL SETGID SETUID SETPCAP NET_BIND_SERVICE NET_RAW \
    SYS_CHROOT AUDIT_WRITE SETFCAP";

/// The devices that every node has. Its agent needs `fuse`.
const DEVICES: [&str; 7] = ["null", "zero", "full", "random", "urandom", "tty", "fuse"];

/// The entries of `/proc` through which root changes the machine without any capability.
pub(crate) const MACHINE_SETTINGS: [&str; 8] =
    ["sys", "sys/net/netfilter", "sysrq-trigger", "irq", "bus", "fs", "acpi", "scsi"];

/// The advice for a process that was denied something.
pub(crate) const HOW_TO_ASK: &str = "a local node has only the rights of a container; a [[process]] can ask for \
    more with `capabilities = [\"NET_ADMIN\"]` or `devices = [\"/dev/kvm\"]`, and a compose service \
    with `cap_add` or `devices`";

/// How to ask for more rights, if one of these log lines shows that the kernel has denied something.
pub fn advice_on_denial(lines: &[String]) -> Option<&'static str> {
    const DENIALS: [&str; 3] = ["operation not permitted", "read-only file system", "permission denied"];
    let is_denial = |line: String| {
        DENIALS.iter().any(|denial| line.contains(denial))
            || line.contains("/dev/") && line.contains("no such file")
    };
    lines.iter().map(|line| line.to_lowercase()).any(is_denial).then_some(HOW_TO_ASK)
}

/// Like [`advice_on_denial`], for a service. It has the rights that Docker would give it, but perhaps not its users.
pub fn advice_for_service(lines: &[String]) -> Option<&'static str> {
    advice_on_denial(lines).filter(|_| !super::ids::exist(0, 0)).and(Some(
        "this user has no subordinate ids, so squall only imitates the image's users; `squall doctor` says how to \
         get real ones",
    ))
}

/// The rights that a process asks for in addition to the default ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rights {
    /// Names such as `NET_ADMIN` or `CAP_NET_ADMIN`, or `ALL`.
    pub capabilities: Vec<String>,
    /// Paths below `/dev`.
    pub devices: Vec<PathBuf>,
}

impl Rights {
    /// Checks the names of the capabilities and devices.
    pub fn check(&self) -> Result<()> {
        self.devices.iter().try_for_each(|device| name_in_dev(device).map(drop))?;
        self.capability_mask().map(drop)
    }

    /// The default capabilities and the requested ones, with a bit for each.
    pub(crate) fn capability_mask(&self) -> Result<u64> {
        let mask = |name: &str| {
            let upper = name.to_uppercase();
            match CAPABILITIES.split(' ').position(|known| known == upper.trim_start_matches("CAP_")) {
                Some(number) => Ok(1 << number),
                None if upper == "ALL" => Ok(u64::MAX),
                None => Err(Unknown::new("capability", name, CAPABILITIES.split(' '))),
            }
        };
        let mut names = DEFAULT.split(' ').chain(self.capabilities.iter().map(String::as_str));
        names.try_fold(0, |all, name| Ok(all | mask(name)?))
    }
}

/// Whether a mask of capabilities has `SYS_ADMIN`.
pub(crate) fn may_mount(capabilities: u64) -> bool {
    const SYS_ADMIN: u64 = 1 << 21;
    capabilities & SYS_ADMIN != 0
}

fn name_in_dev(device: &Path) -> Result<&Path> {
    let is_plain = |name: &&Path| matches!(name.components().next_back(), Some(Component::Normal(_)));
    let name = device.strip_prefix("/dev").ok().filter(is_plain);
    name.filter(|name| name.components().all(|part| part != Component::ParentDir))
        .with_context(|| format!("a device is a path such as /dev/kvm, not {}", device.display()))
}

/// The machine's `/dev`, which a node's own covers.
pub(crate) struct MachineDevices(OwnedFd);

impl MachineDevices {
    /// Makes a device of the machine available on the node.
    pub(crate) fn share(&self, device: &Path) -> Result<()> {
        let source = self.path(name_in_dev(device)?);
        ensure!(source.exists(), "this machine has no device {}", device.display());
        if device.exists() {
            return Ok(());
        }
        fs::create_dir_all(if source.is_dir() { device } else { device.parent().unwrap_or(device) })?;
        if !source.is_dir() {
            File::create(device)?;
        }
        mounts::bind(&source, &device.to_string_lossy())
    }

    fn path(&self, name: &Path) -> PathBuf {
        Path::new(&format!("/proc/self/fd/{}", self.0.as_raw_fd())).join(name)
    }
}

/// Gives this mount namespace a `/dev` of its own, and makes the settings of the machine read-only in it.
pub(super) fn protect_machine() -> Result<MachineDevices> {
    // The settings of the network belong to the node's own namespace, so a mount keeps them writable.
    let network = "/proc/sys/net";
    mounts::bind(Path::new(network), network)?;
    for name in MACHINE_SETTINGS {
        let path = Path::new("/proc").join(name);
        if path.exists() {
            mounts::bind(&path, &path.to_string_lossy())?;
            mounts::make_read_only(&path)?;
        }
    }
    let mount_points = Process::own().mount_points().context("listing the mounts")?;
    mount_points.iter().filter(|at| at.starts_with("/sys")).try_for_each(|at| mounts::make_read_only(at))?;
    own_devices().context("making the node's /dev")
}

fn own_devices() -> Result<MachineDevices> {
    let machine = MachineDevices(File::open("/dev")?.into());
    mounts::tmpfs("/dev", "755")?;
    for name in DEVICES.map(Path::new).into_iter().filter(|name| machine.path(name).exists()) {
        machine.share(&Path::new("/dev").join(name))?;
    }
    mounts::tmpfs("/dev/shm", "1777")?;
    fs::create_dir("/dev/pts")?;
    let (flags, options) = (MsFlags::MS_NOSUID | MsFlags::MS_NOEXEC, Some("newinstance,ptmxmode=0666"));
    if let Err(errno) = mount(Some("devpts"), "/dev/pts", Some("devpts"), flags, options) {
        eprintln!("the node has no pseudo-terminals: mounting /dev/pts: {errno}");
    }
    symlink("pts/ptmx", "/dev/ptmx")?;
    symlink("/proc/self/fd/", "/dev/fd")?;
    for (number, name) in ["stdin", "stdout", "stderr"].into_iter().enumerate() {
        symlink(format!("/proc/self/fd/{number}"), Path::new("/dev").join(name))?;
    }
    Ok(machine)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn asking(capability: &str) -> Result<u64> {
        Rights { capabilities: vec![capability.to_owned()], ..Rights::default() }.capability_mask()
    }

    #[test]
    fn capabilities_have_the_kernels_numbers() {
        // `CapEff` of a Docker container, without bit 27.
        let default = 0xa804_25fb & !(1 << 27);
        assert_eq!(Rights::default().capability_mask().unwrap(), default);
        assert_eq!(asking("cap_net_admin").unwrap(), default | 1 << 12);
        assert_eq!(asking("CHECKPOINT_RESTORE").unwrap(), default | 1 << 40);
        assert!(asking("NET_ADMN").unwrap_err().to_string().contains("NET_ADMIN"));
    }

    #[test]
    fn a_device_is_below_dev() {
        assert_eq!(name_in_dev(Path::new("/dev/net/tun")).unwrap(), Path::new("net/tun"));
        for wrong in ["/dev", "kvm", "/etc/passwd", "/dev/../etc/passwd"] {
            assert!(name_in_dev(Path::new(wrong)).is_err(), "{wrong}");
        }
    }
}
