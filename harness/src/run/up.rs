//! `squall up`: a cluster without a workload. Its folder is laid out like that of a run, but has no history.

use std::time::SystemTime;

use anyhow::Result;
use squall_nemeses::registry::Entry;
use squall_results::{Run, RunConfig, Timestamp};
use tokio::sync::watch;

use super::System;
use crate::controller::hold::{self, Held};
use crate::controller::readiness::{print_warnings, start_target};
use crate::controller::secrets;

/// The subfolder of the results folder that holds the logs of these clusters.
pub(crate) const FOLDER: &str = "up";

/// Starts the system with these kinds of faults prepared, and holds it until `stop` turns true.
pub(crate) async fn up(
    system: &System,
    prepared: &[String],
    nemeses: &[Entry],
    run: &Run,
    mut stop: watch::Receiver<bool>,
) -> Result<()> {
    let System { name, target, environment, .. } = system;
    let (started, version) = (Timestamp::now(), env!("CARGO_PKG_VERSION").to_owned());
    let mut config = RunConfig {
        version,
        started,
        target: name.clone(),
        target_options: system.stored_options(),
        nodes: environment.names(),
        ..RunConfig::default()
    };
    let lock = std::fs::File::open(run.dir())?;
    lock.lock()?;
    config.set_tested(&system.tested());
    config.set_zero(SystemTime::now());
    run.write_config(&config)?;
    let logs = run.dir().join("nodes");
    secrets::register(system.secrets());
    let _log_watch = secrets::LogWatch::start(&logs);
    let cluster = environment.start(run.id(), &logs, prepared).await?;
    hold::prepare(&cluster, environment).await;
    let stamps = environment.stamp_logs(&cluster, run).await;
    let _stamps = stamps.inspect_err(|error| eprintln!("warning  the log lines have no times: {error:#}"));
    let held = Held { cluster: &cluster, target, environment, run, nemeses, prepared, of_run: None };
    target.without_workload();
    let started = tokio::select! {
        started = start_target(target.as_ref(), &cluster, &logs) => Some(started),
        _ = stop.wait_for(|&stop| stop) => None,
    };
    print_warnings(&target.warnings());
    let ended = match started {
        Some(Ok(())) => {
            let width = cluster.nodes.iter().map(|handle| handle.name().len()).fold(8, usize::max);
            for handle in &cluster.nodes {
                println!("{:<width$} {}", handle.name(), handle.node.ip);
            }
            println!("folder   {}", run.dir().display());
            held.hold(stop).await.map(drop)
        }
        failed => failed.unwrap_or(Ok(())),
    };
    cluster.close().await;
    ended
}
