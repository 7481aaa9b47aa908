//! Runs a command inside a node of a local cluster that another process of the same user controls.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::stdin;
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::process::ExitStatusExt as _;
use std::process::Command;

use anyhow::{Context as _, Result};
use nix::sched::{CloneFlags, setns};
use nix::sys::signal::Signal;
use nix::sys::termios;

use super::start::{NODE_DATA, NODE_VARIABLE};
use crate::procfs::Process;
use crate::sys;

/// The namespaces of a node. The user namespace comes first, because it gives the right to enter the others.
const NAMESPACES: [&str; 6] = ["user", "ipc", "uts", "net", "pid", "mnt"];

/// Runs a command in the data directory of a node, and returns its exit code. `controller` is the pid of the cluster's
/// controller. The calling process must have one thread, and stays in the node's namespaces.
///
/// # Errors
/// If the node is gone or cannot be entered, or if the command cannot be started. In the last case the cause is an
/// [`std::io::Error`].
pub fn run_in_node(controller: i32, node: &str, program: &OsString, arguments: &[OsString]) -> Result<i32> {
    let init = find_init(controller, node).with_context(|| format!("the agent of {node} is gone"))?;
    let mut namespaces = Vec::new();
    for name in NAMESPACES {
        let theirs = File::open(init.path("ns").join(name))
            .map_err(|error| anyhow::anyhow!("opening the {name} namespace of {node}: {error}"))?;
        // A cell that root created has no separate user namespace.
        if theirs.metadata()?.ino() != fs::metadata(format!("/proc/self/ns/{name}"))?.ino() {
            namespaces.push((name, theirs));
        }
    }
    for (name, namespace) in namespaces {
        setns(namespace, CloneFlags::empty())
            .with_context(|| format!("entering the {name} namespace of {node}"))?;
    }
    let mut command = Command::new(program);
    command.args(arguments).current_dir(NODE_DATA).env("PWD", NODE_DATA).env("PATH", super::path_with_sbin());
    let terminal = termios::tcgetattr(stdin());
    let child = command.env(NODE_VARIABLE, node).env("SQUALL_DATA", NODE_DATA).spawn();
    let mut child = child.with_context(|| format!("starting {} on {node}", program.display()))?;
    // The terminal sends these signals to the command too, so leave it to the command to handle them.
    sys::ignore(Signal::SIGINT)?;
    sys::ignore(Signal::SIGQUIT)?;
    sys::ignore(Signal::SIGTTOU)?;
    let status = child.wait()?;
    // A program that is killed cannot restore the terminal itself.
    if let Some(settings) = terminal.ok().filter(|_| status.signal().is_some()) {
        let _ = termios::tcsetattr(stdin(), termios::SetArg::TCSANOW, &settings);
    }
    if status.signal() == Some(Signal::SIGKILL as i32) && init_is_ending() {
        eprintln!("\nthe cluster has ended");
    }
    Ok(status.code().unwrap_or_else(|| 128 + status.signal().unwrap_or_default()))
}

/// Whether the node's init has exited or has a SIGKILL pending. The init stays in `/proc` until the last process of its
/// pid namespace has been reaped.
fn init_is_ending() -> bool {
    let init = Process::of(1);
    init.status().is_some_and(|status| status.has_signal("ShdPnd", Signal::SIGKILL))
        || fs::read_link(init.path("exe")).is_err()
}

/// The node's init in the `/proc` of the cell.
fn find_init(controller: i32, node: &str) -> Option<Process> {
    let variable = format!("{NODE_VARIABLE}={node}");
    Process::of(controller).visible().ok()?.into_iter().find(|process| {
        process.status().is_some_and(|status| matches!(status.numbers("NSpid")[..], [_, 1]))
            && process.words("environ").is_some_and(|environment| environment.contains(&variable))
    })
}
