//! The `[upgrade]` table of a target file.

use anyhow::{Result, bail};
use serde::Deserialize;
use squall_history::Unknown;

use super::check_services;
use super::steps::Steps;
use crate::interface::WayBack;

/// The option that replaces the file's list of versions.
pub(crate) const VERSIONS: &str = "versions";

/// The schema of `[upgrade]`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub(crate) struct UpgradeSpec {
    /// Two or more versions, the oldest first: images if the processes run in images, and else the folders of the
    /// programs. `--versions` replaces them.
    pub(crate) versions: Vec<String>,
    /// An option of the file that takes each version as its value instead, such as the path of a jar.
    pub(crate) option: Option<String>,
    /// The services, or the processes, that are upgraded. By default all; of images, those whose image has the name
    /// of a version.
    pub(crate) services: Vec<String>,
    /// Until when the system supports a return to the previous version: `never` (the default), `while-mixed` or
    /// `until-finished`.
    pub(crate) back: WayBack,
    /// The steps on each node before it is stopped.
    pub(crate) before: Steps,
    /// The steps on each node when it answers again.
    pub(crate) after: Steps,
    /// The steps that finish an upgrade, when all nodes run the new version.
    pub(crate) finish: Steps,
}

impl UpgradeSpec {
    pub(crate) fn check(&self, services: &[&str], options: &[&str]) -> Result<()> {
        check_services(&self.services, services)?;
        match self.option.as_ref().filter(|option| !options.contains(&option.as_str())) {
            Some(option) => bail!(Unknown::new("option", option, options.iter().copied())),
            None => Ok(()),
        }
    }
}
