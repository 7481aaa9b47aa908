//! Runs a command inside a node of a local cluster that another process of the same user controls.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{IsTerminal as _, stdin};
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::process::ExitStatusExt as _;
use std::process::Command;

use anyhow::{Context as _, Result};
use nix::sched::{CloneFlags, setns};
use nix::sys::signal::Signal;
use nix::sys::termios;

use super::start::{NODE_DATA, NODE_VARIABLE};
use crate::agent::calls::one_user_filter;
use crate::containers::Root;
use crate::isolation::rights::Rights;
use crate::procfs::Process;
use crate::sys;

/// The namespaces of a node. The user namespace comes first, because it gives the right to enter the others.
const NAMESPACES: [&str; 6] = ["user", "ipc", "uts", "net", "pid", "mnt"];

/// The shells that are tried in an image.
const SHELLS: [&str; 3] = ["bash", "sh", "/bin/sh"];

/// Runs a command on the node with this numbered name (`n1`), and returns its exit code. An empty command is a shell.
/// `controller` is the pid of the cluster's controller. The calling process must have one thread, and stays in the
/// node's namespaces.
///
/// If the node runs an image that has the program, the command runs there like the image's own process. Otherwise, or
/// with `host_tools`, a program of the machine runs in the node's data directory.
///
/// # Errors
/// If the node is gone or cannot be entered, or if the command cannot be started. In the last case the cause is an
/// [`std::io::Error`].
pub fn visit(controller: i32, node: &str, words: &[OsString], host_tools: bool) -> Result<i32> {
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
    let root = Root::first().filter(|_| !host_tools);
    let in_image = root.as_ref().map(|root| command_in(root, words.first())).transpose()?.flatten();
    let root = root.filter(|_| in_image.is_some());
    let mut command = in_image.unwrap_or_else(|| command_of_machine(words.first()));
    let terminal = termios::tcgetattr(stdin());
    command.args(words.iter().skip(1)).env(NODE_VARIABLE, node).env("SQUALL_DATA", NODE_DATA);
    let child = match root {
        Some(root) => root.spawn(&mut command, false),
        None => command.spawn(),
    };
    let mut child =
        child.with_context(|| format!("starting {} on {node}", command.get_program().display()))?;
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

/// A command that runs a program, or else a shell, in an image. `None` if the image lacks it.
fn command_in(root: &Root, program: Option<&OsString>) -> Result<Option<Command>> {
    let wanted = program.map_or(Vec::from(SHELLS.map(OsString::from)), |program| vec![program.clone()]);
    let Some(found) = wanted.iter().find(|program| root.has_program(program)) else {
        let missing = program.map_or("shell".into(), |program| program.to_string_lossy());
        eprintln!("note     the image has no {missing}, so this machine's runs in the node's data directory");
        return Ok(None);
    };
    let mut command = root.command(found);
    command.envs(std::env::var_os("TERM").filter(|_| stdin().is_terminal()).map(|name| ("TERM", name)));
    sys::limit_capabilities(&mut command, Rights::default().capability_mask()?);
    if !root.has_users {
        sys::container::filter_child(&mut command, one_user_filter(true));
    }
    root.enter(&mut command, None);
    Ok(Some(command))
}

/// A command that runs a program of the machine, or else the user's shell, in the data directory.
fn command_of_machine(program: Option<&OsString>) -> Command {
    let shell = || std::env::var_os("SHELL").filter(|shell| !shell.is_empty());
    let mut command = Command::new(program.cloned().or_else(shell).unwrap_or("/bin/sh".into()));
    command.current_dir(NODE_DATA).env("PWD", NODE_DATA).env("PATH", super::path_with_sbin());
    command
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
