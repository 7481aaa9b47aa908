//! `squall up`: a cluster without a workload.

use std::path::Path;

use anyhow::Result;
use squall_nemeses::registry::Entry;
use tokio::sync::watch;

use super::hold::{self, Held};
use super::plan::System;
use super::readiness::start_target;
use super::secrets;

/// Starts the system with these kinds of faults prepared, and holds it until `stop` turns true.
pub(crate) async fn up(
    system: &System,
    prepared: &[String],
    nemeses: &[Entry],
    folder: &Path,
    mut stop: watch::Receiver<bool>,
) -> Result<()> {
    let System { target, environment, .. } = system;
    let (logs, name) = (folder.join("nodes"), folder.file_name().unwrap_or_default().to_string_lossy());
    secrets::register(&system.secrets());
    let _log_watch = secrets::LogWatch::start(&logs);
    let cluster = environment.start(&name, &logs, prepared).await?;
    hold::prepare(&cluster, environment).await;
    let held = Held { cluster: &cluster, target, environment, folder, nemeses, prepared, of_run: None };
    let started = tokio::select! {
        started = start_target(target.as_ref(), &cluster, &logs) => Some(started),
        _ = stop.wait_for(|&stop| stop) => None,
    };
    let ended = match started {
        Some(Ok(())) => {
            for handle in &cluster.nodes {
                println!("{:<8} {}", handle.name(), handle.node.ip);
            }
            println!("logs     {}", logs.display());
            held.hold(stop).await
        }
        failed => failed.unwrap_or(Ok(())),
    };
    cluster.close().await;
    ended
}
