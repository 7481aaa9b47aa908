//! A two-process target on a real node: which faults keep it down, and which actions restart it.

use std::path::Path;

use anyhow::{Result, bail, ensure};
use async_trait::async_trait;
use squall_targets::cluster::local::LocalCluster;
use squall_targets::{BroughtUp, Client, Cluster, Flags, NodeHandle, Target, bring_up};

use crate::inside::{sh, wait_for_pids};

struct Pair;

#[async_trait]
impl Target for Pair {
    fn op_sets(&self) -> &[&str] {
        &[]
    }

    async fn start(&self, cluster: &Cluster, node: &NodeHandle) -> Result<()> {
        self.start_with(cluster, node, &[]).await
    }

    async fn ready(&self, _: &NodeHandle) -> Result<()> {
        Ok(())
    }

    fn client(&self, op_set: &str) -> Result<Box<dyn Client>> {
        bail!("no client for {op_set}")
    }

    fn flags(&self) -> Option<&dyn Flags> {
        Some(self)
    }
}

#[async_trait]
impl Flags for Pair {
    fn choices(&self) -> &[&[&str]] {
        &[]
    }

    /// Starts `db`, which keeps running, `proxy`, which exits once the file `enough` exists, and `setup`,
    /// which exits at once.
    async fn start_with(&self, _: &Cluster, node: &NodeHandle, flags: &[String]) -> Result<()> {
        node.spawn(sh("db", &format!("exec sleep 1000{}", flags.concat()))).await?;
        node.spawn(sh("proxy", "until [ -e enough ]; do sleep 0.05; done; rm enough")).await?;
        node.spawn(sh("setup", "true")).await?;
        Ok(())
    }
}

pub(crate) async fn scenario(logs: &Path) -> Result<()> {
    let cluster = LocalCluster::start(1, logs, &[]).await?;
    let node = &cluster.nodes[0];
    let up = || bring_up(&Pair, &cluster, node);
    ensure!(up().await? == BroughtUp::Started);
    // The database, the proxy's shell, and its sleep.
    wait_for_pids(node, 3).await?;
    node.is_well().await?;
    ensure!(up().await? == BroughtUp::Runs);

    // If only the proxy exits, `bring_up` must restart the target even though the database is still running.
    node.spawn(sh("end", "touch enough")).await?;
    wait_for_pids(node, 1).await?;
    ensure!(up().await? == BroughtUp::Started);
    wait_for_pids(node, 3).await?;

    node.hold_down("kill");
    node.hold_down("term");
    node.set_flags(&["1".to_owned()]);
    node.kill_processes().await?;
    ensure!(up().await? == BroughtUp::HeldDown(vec!["kill".into(), "term".into()]));
    node.let_run("kill");
    ensure!(up().await? == BroughtUp::HeldDown(vec!["term".into()]) && node.pids().await?.is_empty());
    node.let_run("term");
    ensure!(up().await? == BroughtUp::Started);
    let commands = node.commands().await?;
    ensure!(commands.iter().any(|(_, argv)| argv.last().is_some_and(|last| last == "10001")), "{commands:?}");
    Ok(())
}
