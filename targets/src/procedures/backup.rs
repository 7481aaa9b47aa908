//! Takes a backup, and rebuilds the cluster from it.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use async_trait::async_trait;
use futures_util::future::try_join_all;
use tokio::time::{Instant, sleep};

use super::Operator;
use super::steps::Procedure;
use crate::cluster::{Cluster, NodeHandle};
use crate::deployment::Life;
use crate::interface::{Backups, Gate, Passage, TRY_EVERY};
use crate::spec::procedures::{BackupSpec, Place, Steps};

/// How long the nodes may take to shut down. Their data is deleted anyway.
const GRACE: Duration = Duration::from_secs(1);

/// How long a step is repeated, since a cluster that has just answered may still lack a leader.
const STEP_WITHIN: Duration = Duration::from_secs(5);

impl Operator {
    /// Runs the steps that ask the cluster to write the file, or to read it.
    async fn use_backup(
        &self,
        name: &'static str,
        steps: &Steps,
        spec: &BackupSpec,
        file: (&Path, bool),
    ) -> Result<()> {
        let members = self.deployment().members_among(&spec.services);
        let procedure =
            self.procedure(name, steps, &spec.services, members.nodes.first().context("no member")?);
        let usual = if self.spec().primaries.is_some() { Place::Leader } else { Place::One };
        let procedure = Procedure { usual, backup: Some(file), ..procedure };
        self.abandon(&procedure);
        let deadline = Instant::now() + STEP_WITHIN;
        loop {
            match self.perform(&procedure).await {
                Err(_) if Instant::now() < deadline => sleep(TRY_EVERY).await,
                ended => return ended,
            }
        }
    }

    async fn wipe(&self, members: &Cluster) -> Result<()> {
        let nodes = || members.nodes.iter();
        try_join_all(nodes().map(|node| node.end_processes(GRACE))).await?;
        for (at, node) in nodes().enumerate() {
            node.wipe().await?;
            self.deployment().change_life(&node.node, |life| {
                *life = Life { is_new: true, is_first: at == 0, ..Life::default() }
            });
        }
        Ok(())
    }

    async fn start_all(&self, members: &Cluster) -> Result<()> {
        let cluster = self.deployment().cluster();
        try_join_all(members.nodes.iter().map(|node| self.servers.start(&cluster, node))).await.map(drop)
    }

    async fn await_all(&self, members: &Cluster) -> Result<()> {
        try_join_all(members.nodes.iter().map(|node| self.await_answer(node))).await.map(drop)
    }

    async fn rebuild(&self, spec: &BackupSpec, file: &Path, passage: &Passage<'_>) -> Result<()> {
        let (members, sample) = (&self.deployment().members_among(&spec.services), passage.sample().await);
        if spec.restore.is_empty() || sample.is_some() {
            self.wipe(members).await?;
            self.start_all(members).await?;
            self.servers.create_cluster(members).await?;
            self.await_all(members).await.context("the new cluster does not answer")?;
        }
        if spec.restore.is_empty() {
            self.servers.run_setup(&self.deployment().cluster()).await?;
        }
        if let Some(sample) = &sample {
            passage.confirm_wipe(sample).await?;
        }
        if !spec.restore.is_empty() {
            self.wipe(members).await?;
            for node in &members.nodes {
                for process in self.deployment().processes(&node.node).collect::<Vec<_>>() {
                    self.servers.prepare(process, node).await?;
                }
                let procedure = self.procedure("backup.restore", &spec.restore, &spec.services, node);
                self.perform(&Procedure { backup: Some((file, false)), ..procedure }).await?;
            }
            self.start_all(members).await?;
            // A node that cannot run on restored data is a finding, which the recovery reports.
            let _ = self.await_all(members).await;
        }
        self.use_backup("backup.load", &spec.load, spec, (file, false)).await
    }

    /// Waits until a node answers, unless it has exited.
    async fn await_answer(&self, node: &NodeHandle) -> Result<()> {
        let deadline = Instant::now() + self.deployment().ready_within();
        loop {
            match self.servers.ready(node).await {
                Err(_) if Instant::now() < deadline && !node.is_down().await? => sleep(TRY_EVERY).await,
                ended => return ended,
            }
        }
    }
}

#[async_trait]
impl Backups for Operator {
    fn restores(&self, node: &NodeHandle) -> bool {
        self.spec().backup.as_ref().is_some_and(|spec| self.deployment().is_among(&spec.services, node))
    }

    async fn back_up_and_restore(&self) -> Result<u64> {
        let spec = self.spec().backup.as_ref().context("the file has no [backup]")?;
        ensure!(!self.is_changing(), "a change of members is under way");
        let folder = tempfile::tempdir().context("making a folder for the backup")?;
        let (file, passage) = (folder.path().join("backup"), self.gate().begin_backup().await);
        self.use_backup("backup.take", &spec.take, spec, (&file, true)).await?;
        passage.begin_restore();
        let restored = async {
            let bytes = file.metadata().context("backup.take has not written {backup.file}")?.len();
            self.rebuild(spec, &file, &passage).await.map(|()| bytes)
        };
        let restored = restored.await.context("the backup could not be restored");
        passage.end(&restored);
        restored
    }

    fn gate(&self) -> &Gate {
        &self.gate
    }
}
