//! `[[load]]`: steps that put load on the system for as long as the run lasts.

use anyhow::{Context as _, Result, ensure};
use serde::{Deserialize, Deserializer};
use squall_history::{Rule, RuleKind};

use super::commands::{Command, Role};
use super::host::Task;
use crate::step::{Step, beside};

/// The most copies of all loads together.
const COPIES_MAX: usize = 200;

/// The schema of a load.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct LoadSpec {
    /// The name of its operations in the history.
    pub(super) name: String,
    /// The number of copies that run at a time; 1 by default.
    copies: Option<usize>,
    /// If `true`, a failure such as an exit code other than 0 makes the run invalid, also during a fault.
    #[serde(default)]
    must_succeed: bool,
    /// If `true`, the command is an [existing test suite](../guide/LOAD.md#existing-tests): each of its tests that
    /// passes before the faults must pass again after them.
    #[serde(default)]
    pub(super) suite: bool,
    #[serde(flatten, deserialize_with = "step")]
    pub(super) step: Step,
}

fn step<'de, D: Deserializer<'de>>(rest: D) -> Result<Step, D::Error> {
    beside(rest, &["name", "copies", "must-succeed", "suite"])
}

impl LoadSpec {
    /// The number of threads that these loads occupy.
    pub(crate) fn copies(loads: &[LoadSpec]) -> usize {
        loads.iter().fold(0, |sum, load| load.copies.unwrap_or(1).saturating_add(sum))
    }

    pub(crate) fn check(loads: &[LoadSpec], processes: &[&str]) -> Result<()> {
        ensure!(LoadSpec::copies(loads) <= COPIES_MAX, "the loads have more than {COPIES_MAX} copies");
        for (at, LoadSpec { name, step, copies, suite, must_succeed }) in loads.iter().enumerate() {
            let is_plain = |c: char| c.is_alphanumeric() || "-_.".contains(c);
            ensure!(
                !name.is_empty() && name.chars().all(is_plain),
                "a load's name has only letters, digits and . _ -"
            );
            ensure!(loads[..at].iter().all(|other| other.name != *name), "two loads are called {name}");
            ensure!(step.within.is_none() || *suite, "load {name}: a load takes `timeout`, not `within`");
            ensure!(
                !(*suite && *must_succeed),
                "load {name}: a suite may fail during faults, so leave out must-succeed"
            );
            ensure!(*copies != Some(0), "load {name}: copies is at least 1");
            step.check(processes).with_context(|| format!("load {name}"))?;
        }
        Ok(())
    }

    pub(super) fn command(&self, task: Task) -> Command {
        let only_exits = self.step.runs().is_some() && !self.step.has_conditions();
        let name = format!("{} {}", self.name, if only_exits { "exits with 0" } else { "succeeds" });
        let rule = self.must_succeed.then(|| Rule::new(name, RuleKind::Always));
        Command { task, role: Role::Load(self.copies.unwrap_or(1)), rule, is_suite: self.suite }
    }
}
