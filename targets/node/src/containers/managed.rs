//! An adopted (already running) system that is a container. Docker or Podman kills it and provides its log.

use std::fs::File;
use std::process::{Child, Command, Stdio};
use std::time::UNIX_EPOCH;

use anyhow::{Context as _, Result};

use super::engine::Engine;

/// A script that runs a command until the script's stdin closes, so the command ends with the agent however it dies.
const WHILE_INPUT_IS_OPEN: &str = r#""$@" & read -r _; kill $! 2> /dev/null; wait"#;

pub(crate) struct ManagedContainer {
    engine: Engine,
    name: String,
    log: File,
    /// The child process that copies the container's output to `log` until the container exits.
    follower: Option<Child>,
}

impl ManagedContainer {
    pub(crate) fn new(name: String, log: File) -> Result<ManagedContainer> {
        let mut container = ManagedContainer { engine: Engine::of(&name)?, name, log, follower: None };
        let now = UNIX_EPOCH.elapsed().unwrap_or_default();
        container.follow(&format!("{}.{:09}", now.as_secs(), now.subsec_nanos()))?;
        Ok(container)
    }

    /// Resumes copying the container's output to the log after a restart, from the time of that restart.
    pub(crate) fn follow_restart(&mut self) -> Result<()> {
        let format = "{{json .State.StartedAt}}";
        let started = self.engine.run(&["container", "inspect", "--format", format, "--", &self.name])?;
        self.follow(started.trim().trim_matches('"'))
    }

    fn follow(&mut self, since: &str) -> Result<()> {
        self.stop_following();
        let mut command = Command::new("sh");
        command.args(["-c", WHILE_INPUT_IS_OPEN, "sh", self.engine.0]);
        command.args(["logs", "--follow", "--since", since, "--", &self.name]);
        command.stdin(Stdio::piped()).stdout(self.log.try_clone()?).stderr(self.log.try_clone()?);
        self.follower = Some(command.spawn().context("starting sh")?);
        Ok(())
    }

    /// Whether the engine may restart the container when it has ended by itself.
    pub(crate) fn has_policy(&self) -> bool {
        let format = "{{.HostConfig.RestartPolicy.Name}}";
        let policy = self.engine.run(&["container", "inspect", "--format", format, "--", &self.name]);
        policy.is_ok_and(|policy| !["", "no"].contains(&policy.trim()))
    }

    /// Kills the container through its engine, which then does not apply the container's restart policy.
    pub(crate) fn kill(&self) -> Result<()> {
        self.engine.run(&["kill", "--", &self.name]).map(drop)
    }

    fn stop_following(&mut self) {
        // `wait` closes the follower's stdin first, which makes it exit.
        let _ = self.follower.take().map(|mut follower| follower.wait());
    }
}

impl Drop for ManagedContainer {
    fn drop(&mut self) {
        self.stop_following();
    }
}
