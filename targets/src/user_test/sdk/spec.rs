//! The `[sdk]` table of a target file.

use std::time::Duration;

use anyhow::{Context as _, Result};
use serde::Deserialize;

use crate::step::check_process;
use crate::time::duration;

/// The schema of `[sdk]`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub(crate) struct SdkSpec {
    /// The services or processes that do not get the library, for example because they are linked statically.
    pub(crate) without_library: Vec<String>,
    /// How long to wait for the signal that the set-up is complete, before the test commands start without it. By
    /// default as long as nodes may take to become ready.
    pub(crate) set_up_within: Option<String>,
    /// How long after the time limit a test command may take to end, if it has not ended before or a `finally_`
    /// command is to follow; `60s` by default. `0s` says that the drivers are meant to run for ever.
    finish_within: Option<String>,
    /// The test templates among which a run chooses; all by default. For a compose file, `-o template=NAME` replaces
    /// the list.
    pub(crate) templates: Vec<String>,
}

impl SdkSpec {
    pub(crate) fn check(&self, processes: &[&str]) -> Result<()> {
        self.set_up_within().context("sdk.set-up-within")?;
        self.finish_within().context("sdk.finish-within")?;
        let mut names = self.without_library.iter().filter(|_| !processes.is_empty());
        names.try_for_each(|name| check_process(processes, name)).context("sdk.without-library")
    }

    pub(crate) fn set_up_within(&self) -> Result<Option<Duration>> {
        self.set_up_within.as_deref().map(duration).transpose()
    }

    pub(crate) fn finish_within(&self) -> Result<Duration> {
        duration(self.finish_within.as_deref().unwrap_or("60s"))
    }

    pub(crate) fn has_library(&self, process: &str) -> bool {
        !self.without_library.iter().any(|name| name == process)
    }
}
