//! Keeps a cluster up until a signal, and serves `squall shell`, `exec` and `fault` meanwhile.

mod control;
mod faults;
pub(crate) mod socket;

use std::sync::Arc;

use anyhow::{Result, anyhow};
use squall_base::shell::shell_quoted;
use squall_nemeses::Chaos;
use squall_nemeses::registry::Entry;
use squall_results::Run;
use squall_targets::{Cluster, Target};
use tokio::sync::watch;

pub(crate) use self::control::{Control, Stage};
pub(crate) use self::faults::ManualFaults;
use self::socket::{Listener, Reply, Request};
use crate::environment::{Environment, Feature};
use crate::exit::Exit;

/// A cluster to hold.
pub(crate) struct Held<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) target: &'a Arc<dyn Target>,
    pub(crate) environment: &'a Environment,
    /// The folder that holds the socket and the journals.
    pub(crate) run: &'a Run,
    pub(crate) nemeses: &'a [Entry],
    /// The kinds of faults that were prepared on the nodes.
    pub(crate) prepared: &'a [String],
    /// The faults of the run, if a test ran on this cluster.
    pub(crate) of_run: Option<&'a Chaos>,
}

impl Held<'_> {
    /// Serves requests until `stop` turns true, and then heals the faults that they injected. Returns whether a fault
    /// was injected or a command was run on a node.
    pub(crate) async fn hold(&self, stop: watch::Receiver<bool>) -> Result<bool> {
        let (mut faults, mut control) = (ManualFaults::new(self).await?, Control::open(self.run.dir())?);
        self.introduce(&faults.in_force().await);
        control.serve(&mut faults, Stage::AfterRun, stop).await;
        faults.finish().await;
        Ok(control.was_touched)
    }

    pub(crate) fn introduce(&self, in_force: &[String]) {
        let first = self.cluster.nodes[0].name();
        let in_force = if in_force.is_empty() { "no fault".to_owned() } else { in_force.join(", ") };
        let flag = cluster_flag(self.run);
        let on_node = [format!("shell {first}{flag}"), format!("exec {first}{flag} -- COMMAND")];
        let faults = [format!("fault pause:{first}{flag}"), format!("fault heal{flag}")];
        let commands = on_node.iter().filter(|_| self.environment.has(Feature::Shell)).chain(&faults);
        let commands = String::from_iter(commands.map(|command| format!("\n         squall {command}")));
        eprintln!(
            "holding  the cluster until Ctrl-C, with {in_force} in force. In another terminal:{commands}"
        );
    }
}

/// The flag with which `squall shell` finds the cluster of this run, if it needs one.
fn cluster_flag(run: &Run) -> String {
    match run.dir().starts_with(crate::output::summary::RESULTS) {
        true => String::new(),
        false => format!(" --cluster {}", shell_quoted(&run.dir().to_string_lossy())),
    }
}

/// The end of a run that was held by `--hold-at`. Its target cannot continue, so it has no verdict.
#[derive(Debug)]
pub(crate) struct Released;

impl std::fmt::Display for Released {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the held run was ended")
    }
}

impl std::error::Error for Released {}

/// Serves `squall shell` and `exec` for a deterministic run whose target is stopped, until `stop` turns true.
pub(crate) async fn hold_stopped(
    cluster: &Cluster,
    run: &Run,
    mut stop: watch::Receiver<bool>,
) -> Result<()> {
    let listener = Listener::bind(run.dir())?;
    eprintln!(
        "holding  the cluster until Ctrl-C. Its processes are stopped, and its logs are in {}",
        run.dir().display()
    );
    for node in &cluster.nodes {
        let commands = node.commands().await?;
        let process =
            |(pid, argv): &(i32, Vec<String>)| format!("pid {pid} ({})", argv.first().map_or("", |it| it));
        let processes = Vec::from_iter(commands.iter().map(process)).join(", ");
        eprintln!("{:<8} {}", node.name(), if commands.is_empty() { "no process" } else { &processes });
    }
    let (first, flag) = (cluster.nodes[0].name(), cluster_flag(run));
    eprintln!("next     squall shell {first}{flag}\n         squall exec {first}{flag} -- gdb -p PID");
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            _ = stop.wait_for(|&stop| stop) => return Ok(()),
        };
        let Some((request, connection)) = accepted else { continue };
        let done = match request {
            Request::Enter => Ok((Vec::new(), Exit::Valid)),
            _ => Err(anyhow!("the target is stopped by --hold-at, so faults cannot be listed or changed")),
        };
        connection.answer(&Reply::of(cluster, done)).await;
    }
}

/// Starts the switch of a local cluster that will be held, because the user may later request any network fault.
pub(crate) async fn prepare(cluster: &Cluster, environment: &Environment) {
    if environment.has(Feature::Switch) {
        // If the switch cannot run, network faults fall back to the kernel.
        let _ = squall_nemeses::network::use_switch(cluster).await;
    }
}
