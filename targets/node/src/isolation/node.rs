//! Sets up a local node from the inside: the agent creates the node's namespaces and becomes their init.

use std::fs::{self, File};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::Path;
use std::process::exit;

use anyhow::Context;
use nix::errno::Errno;
use nix::sched::{CloneFlags, unshare};
use nix::sys::prctl;
use nix::sys::signal::Signal;
use nix::sys::wait::{WaitStatus, waitpid};
use nix::unistd::{ForkResult, Pid, chdir, sethostname};
use serde::{Deserialize, Serialize};

use super::rights::{self, MachineDevices};
use super::rtnl::Rtnl;
use super::{disk, mounts, namespaces, neighbours, routes};
use crate::unavailable::Unavailable;
use crate::wiring::Wiring;
use crate::{supervision, sys};

/// The settings from which an agent creates the namespaces of a local node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalNode {
    /// Host name, and the name of the node's port on the bridge.
    pub name: String,
    /// The address of `eth0`, in a /24.
    pub ip: Ipv4Addr,
    /// The IPv6 address of `eth0`, in a /64.
    pub ip6: Ipv6Addr,
    /// The bridge, in the namespace in which the agent starts.
    pub bridge: String,
    /// The text of `/etc/hosts`.
    pub hosts: String,
}

impl LocalNode {
    /// Moves this single-threaded process into new network, mount, UTS, IPC and pid namespaces. The call forks and
    /// returns in the child, as PID 1. The original process stays behind as the parent, and exits when the child does.
    pub(crate) fn enter(&self, data: &Path, wiring: &Wiring) -> anyhow::Result<MachineDevices> {
        let mut outside = Rtnl::open().context("opening a netlink socket")?;
        let node = CloneFlags::CLONE_NEWNET
            | CloneFlags::CLONE_NEWNS
            | CloneFlags::CLONE_NEWUTS
            | CloneFlags::CLONE_NEWIPC
            | CloneFlags::CLONE_NEWPID;
        unshare(node).map_err(namespaces::forbidden)?;
        let number = self.ip.octets()[3];
        supervision::tell(&supervision::Request::Join { node: number })?;
        sethostname(&self.name).context("setting the host name")?;
        self.connect(&mut outside)?;
        drop(outside);
        if wiring.has_networks() {
            routes::of_node(wiring, number).context("setting up the networks")?;
        }
        if let ForkResult::Parent { child } = sys::fork_single_threaded()? {
            exit(exit_code(child));
        }
        prctl::set_pdeathsig(Signal::SIGKILL)?;
        self.mount(data)?;
        chdir("/").context("changing to /")?;
        rights::protect_machine()
    }

    fn connect(&self, outside: &mut Rtnl) -> anyhow::Result<()> {
        let here = File::open("/proc/self/ns/net").context("opening the network namespace")?;
        // Turn off duplicate address detection and router solicitation: their packets would flood all other nodes.
        for key in ["accept_dad", "router_solicitations"] {
            neighbours::set_ipv6_default(key, "0");
        }
        let mac = neighbours::mac(self.ip.into());
        outside.add_veth(&self.name, &self.bridge, ("eth0", mac), &here).map_err(no_virtual_network)?;
        let mut inside = Rtnl::open().context("opening a netlink socket")?;
        let mut set_up = || {
            inside.up("lo")?;
            inside.add_address("eth0", IpAddr::V4(self.ip), 24)?;
            super::tolerate_no_ipv6(inside.add_address("eth0", IpAddr::V6(self.ip6), 64))?;
            inside.up("eth0")?;
            neighbours::add_all(&mut inside, "eth0", mac, &self.hosts)
        };
        set_up().with_context(|| format!("setting up eth0 of {}", self.name))?;
        super::recover_fast()
    }

    fn mount(&self, data: &Path) -> anyhow::Result<()> {
        mounts::follow_cell()?;
        mounts::proc()?;
        mounts::tmp()?;
        let on_disk = disk::empty_folder(&format!("of-{}", self.name))
            .context("making the data directory on the disk")?;
        let on_disk = on_disk.map(File::open).transpose()?;
        mounts::run_of_node()?;
        let hosts = Path::new("/run/hosts");
        fs::write(hosts, &self.hosts).context("writing the node's hosts file")?;
        // A container that holds only the binary has no `/etc/hosts`, and no library that would read it.
        if Path::new("/etc/hosts").exists() {
            mounts::bind(hosts, "/etc/hosts")?;
        }
        match on_disk {
            Some(folder) => mounts::keep(&folder, data),
            None => mounts::tmpfs(&data.to_string_lossy(), "755"),
        }
    }
}

/// Explains why a bridge or a veth pair could not be created.
pub(crate) fn no_virtual_network(error: std::io::Error) -> anyhow::Error {
    if error.raw_os_error() == Some(Errno::EOPNOTSUPP as i32) {
        Unavailable::new(
            "the kernel cannot make bridges or veth pairs",
            "load the modules (sudo modprobe bridge veth), or use a kernel that has them",
        )
        .into()
    } else {
        anyhow::Error::from(error).context("connecting the node to the bridge")
    }
}

/// Waits for the node's init and converts its exit status into an exit code.
fn exit_code(child: Pid) -> i32 {
    loop {
        match waitpid(child, None) {
            Ok(WaitStatus::Exited(_, code)) => return code,
            Ok(WaitStatus::Signaled(_, signal, _)) => return 128 + signal as i32,
            Ok(_) | Err(Errno::EINTR) => {}
            Err(_) => return 255,
        }
    }
}
