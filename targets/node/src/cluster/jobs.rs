//! Jobs: processes that have done their work when they exit with 0, and are then not missed.

use anyhow::Result;
use squall_history::Crash;
use squall_history::parallel::Locked;

use super::NodeHandle;
use crate::agent::Request;

impl NodeHandle {
    /// How the process of this name has ended by itself since its last start, with the log lines that give the cause.
    pub async fn exit_of(&self, name: &str) -> Result<Option<Crash>> {
        self.observed("exit", Request::Exit { name: name.to_owned() }).await
    }

    /// The number of TCP connections that the node's processes have opened, if its kernel tells.
    pub async fn connections_opened(&self) -> Result<Option<u64>> {
        self.observed("connections", Request::Connections).await
    }

    /// Declares that the process of this name is a job.
    pub fn may_finish(&self, name: &str) {
        self.wanted.locked().jobs.insert(name.to_owned());
    }

    /// Whether the process of this name is a job that has exited with 0.
    pub async fn is_finished_job(&self, name: &str) -> Result<bool> {
        let is_job = self.wanted.locked().jobs.contains(name);
        Ok(is_job && self.exit_of(name).await?.is_some_and(|exit| exit.exit_code == Some(0)))
    }

    /// Whether the node ran only jobs, and all of them have finished.
    pub async fn has_finished(&self) -> Result<bool> {
        let names = self.wanted.locked().process_names();
        for name in &names {
            if !self.is_finished_job(name).await? {
                return Ok(false);
            }
        }
        Ok(!names.is_empty())
    }

    /// Whether no process runs on the node although one should, unless a fault holds it down. None is about to restart.
    pub async fn is_down(&self) -> Result<bool> {
        Ok(!self.has_processes().await? && !self.has_finished().await?)
    }

    /// The jobs that were running when the node was last healthy, and whose exit with 0 has been reported since.
    pub fn late_jobs(&self) -> Vec<String> {
        self.wanted.locked().late_jobs.clone()
    }
}
