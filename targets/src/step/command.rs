//! The command of a step, on the controller or on a node.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use squall_node::programs;
use tokio::time::timeout;

use super::Words;
use super::command_line::command_line;
use crate::agent::Spawn;
use crate::cluster::NodeHandle;

/// The time limit of a command on a node, below the 30 s for which the controller waits for an agent.
pub(crate) const COMMAND_MAX: Duration = Duration::from_secs(24);

/// Where a command runs.
#[derive(Clone)]
pub(crate) enum Place {
    /// On this node, beside the process of this name.
    Beside(NodeHandle, String),
    Controller {
        /// The working folder; by default the one in which squall was started.
        folder: Option<PathBuf>,
        /// The folders that are searched first for the program.
        programs: Vec<String>,
    },
}

/// A command that is ready to start.
pub(super) struct Command<'a> {
    pub(super) place: &'a Place,
    argv: Vec<String>,
    pub(super) env: BTreeMap<String, String>,
    is_line: bool,
}

/// A process group on the controller. Dropping it kills the group.
pub(super) struct Group(pub(super) Pid);

impl Group {
    pub(super) fn of(leader: &tokio::process::Child) -> Result<Group> {
        Ok(Group(Pid::from_raw(leader.id().context("it has no pid")?.cast_signed())))
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        // The group is usually empty by now.
        let _ = killpg(self.0, Signal::SIGKILL);
    }
}

impl<'a> Command<'a> {
    /// # Errors
    /// The words name a source file that does not exist.
    pub(super) fn new(
        words: &Words,
        place: &'a Place,
        mut env: BTreeMap<String, String>,
    ) -> Result<Command<'a>> {
        let argv = match (words, place) {
            (Words::List(words), _) => words.clone(),
            (Words::Line(line), Place::Beside(..)) => vec!["sh".into(), "-c".into(), line.clone()],
            (Words::Line(line), Place::Controller { folder, .. }) => {
                let program = line.split_whitespace().next().and_then(|word| place.find(word));
                if let Some(found) = program.as_deref().and_then(Path::parent) {
                    let usual = std::env::var("PATH").unwrap_or_default();
                    env.entry("PATH".to_owned()).or_insert(format!("{}:{usual}", found.display()));
                }
                command_line(line, folder.as_deref().unwrap_or(Path::new(".")))?
            }
        };
        ensure!(!argv.is_empty(), "the command is empty");
        Ok(Command { place, argv, env, is_line: matches!(words, Words::Line(_)) })
    }

    pub(super) fn program(&self) -> &str {
        &self.argv[0]
    }

    pub(super) fn beside(&self, process: &str) -> Spawn {
        Spawn { name: process.to_owned(), argv: self.argv.clone(), env: self.env.clone() }
    }

    pub(super) fn on_controller(&self) -> tokio::process::Command {
        let program = self.place.find(self.program()).unwrap_or_else(|| self.program().into());
        let mut command = tokio::process::Command::new(program);
        command.args(&self.argv[1..]).envs(&self.env).stdin(Stdio::null());
        if let Place::Controller { folder: Some(folder), .. } = self.place {
            command.current_dir(folder);
        }
        command
    }

    /// Runs the command, which must succeed, and returns its output.
    pub(super) async fn output(&self, limit: Duration) -> Result<String> {
        if let Place::Beside(node, process) = self.place {
            return node.output(self.beside(process), limit.min(COMMAND_MAX)).await;
        }
        let (program, mut command) = (self.program(), self.on_controller());
        command.stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
        // Killing only a shell would leave its children behind.
        if self.is_line {
            command.process_group(0);
        }
        let child = command.spawn().with_context(|| format!("{program} cannot be started"))?;
        let _group = self.is_line.then(|| Group::of(&child)).transpose()?;
        let late = || format!("{program} took more than {} s", limit.as_secs_f64());
        let output = timeout(limit, child.wait_with_output()).await.with_context(late)??;
        let last = |text: &[u8]| {
            let text = String::from_utf8_lossy(text);
            text.lines().rev().find(|line| !line.trim().is_empty()).map(str::to_owned)
        };
        let said = last(&output.stderr)
            .or_else(|| last(&output.stdout))
            .unwrap_or_else(|| "no error output".to_owned());
        ensure!(output.status.success(), "{program} failed ({}): {said}", output.status);
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }
}

impl Place {
    fn find(&self, program: &str) -> Option<PathBuf> {
        let Place::Controller { programs: folders, .. } = self else { return None };
        folders.iter().find_map(|folder| programs::find_in(folder, program))
    }
}
