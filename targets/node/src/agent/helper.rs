//! Helper processes: extra instances of the agent's binary, each of which works for one fault.

use std::process::Command;
use std::{env, io};

use anyhow::{Context, Result};

use super::{COMMAND, NodeFault};

/// The environment variable that gives a helper the kind of its fault.
const KIND: &str = "SQUALL_HELPER";

/// A command that re-executes this binary to run [`help`](NodeFault::help) of the fault `kind`. Use it for work that
/// must not run in the agent's process, such as serving a file system that the agent accesses. The helper must exit
/// when its standard input closes, so that it never outlives the agent.
pub fn helper(kind: &str) -> Command {
    let mut command = Command::new("/proc/self/exe");
    std::os::unix::process::CommandExt::arg0(&mut command, "squall");
    command.arg(COMMAND).env(KIND, kind);
    command
}

/// Runs the fault's `help` if this process is a helper. Returns `None` otherwise.
pub(super) fn help(faults: &mut [Box<dyn NodeFault>]) -> Option<Result<()>> {
    let kind = env::var(KIND).ok()?;
    let fault = faults.iter_mut().find(|fault| fault.kind() == kind);
    let helped = fault.ok_or_else(|| io::Error::other("there is no such fault")).map_err(anyhow::Error::from);
    Some(helped.and_then(|fault| fault.help()).with_context(|| format!("the helper of the fault {kind}")))
}
