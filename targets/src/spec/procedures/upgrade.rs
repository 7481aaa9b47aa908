//! The `[upgrade]` table of a target file.

use anyhow::{Result, bail};
use nix::sys::signal::Signal;
use serde::Deserialize;
use squall_history::Unknown;

use super::check_services;
use super::steps::Steps;
use crate::interface::{HuntHints, WayBack};
use crate::spec::process::signal_number;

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
    /// If `true`, versions whose first numbers differ are refused, because the system cannot start on such data.
    /// It needs a `version` command, and does not apply to images.
    pub(crate) same_major: bool,
    /// The faults, and the options of `hunt.vary`, that a hunt with several versions leaves out.
    without: Vec<String>,
    /// The signal that stops the processes of a node, such as `"USR2"`, if the system has one for draining it. They get
    /// a minute.
    pub(crate) signal: Option<String>,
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
        if let Some(name) = self
            .signal
            .as_ref()
            .filter(|name| signal_number(name).is_none_or(|it| Signal::try_from(it).is_err()))
        {
            bail!("there is no signal {name}: give a name such as USR2");
        }
        match self.option.as_ref().filter(|option| !options.contains(&option.as_str())) {
            Some(option) => bail!(Unknown::new("option", option, options.iter().copied())),
            None => Ok(()),
        }
    }

    /// Takes from a hunt what the system does not support during an upgrade.
    pub(crate) fn restrict(&self, mut hints: HuntHints) -> HuntHints {
        for name in self.without.iter().filter(|_| !self.versions.is_empty()) {
            match hints.vary.iter().position(|(option, _)| option == name) {
                Some(at) => drop(hints.vary.remove(at)),
                None => hints.without.push(name.clone()),
            }
        }
        hints
    }
}
