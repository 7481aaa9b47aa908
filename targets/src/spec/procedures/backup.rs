//! The `[backup]` table of a target file.

use anyhow::{Result, ensure};
use serde::Deserialize;

use super::check_services;
use super::steps::Steps;

/// The schema of `[backup]`.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct BackupSpec {
    /// The steps that write a backup to the file `{backup.file}`. They ask the leader, if the file has `[primaries]`.
    pub(crate) take: Steps,
    /// The steps on each node that make its data from `{backup.file}`, after it was wiped and before it is started.
    #[serde(default)]
    pub(crate) restore: Steps,
    /// The steps that load `{backup.file}` into the cluster when it answers again. Without `restore`, that is a new
    /// cluster, which has been through `[[setup]]`.
    #[serde(default)]
    pub(crate) load: Steps,
    /// The services, or the processes, whose data is in the backup. By default all that faults reach.
    #[serde(default)]
    pub(crate) services: Vec<String>,
}

impl BackupSpec {
    pub(crate) fn check(&self, services: &[&str]) -> Result<()> {
        const FILE: &str = "{backup.file}";
        ensure!(self.take.mentions(FILE), "`take` must write the backup to {FILE}");
        ensure!(
            self.restore.mentions(FILE) || self.load.mentions(FILE),
            "`restore` or `load` must read {FILE}"
        );
        check_services(&self.services, services)
    }
}
