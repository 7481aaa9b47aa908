//! `[[rule]]`: rules without a program, as a step that must succeed or a query that must return no rows.

use std::future::pending;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context as _, Result, bail, ensure};
use serde::{Deserialize, Deserializer};
use squall_history::text::count;
use squall_history::{Evaluation, Rule, RuleKind, Truth};
use tokio::time::sleep;

use super::host::Task;
use super::polled::{Polled, Timing};
use super::sdk::Sdk;
use crate::step::{Outcome, Step, beside};
use crate::time::duration;

/// The number of rows that the details of a broken rule show.
const ROWS_SHOWN: usize = 5;

/// The exit codes with which a command says that it has no result: the usual one for a syntax error or a missing
/// file, `EX_TEMPFAIL`, and those of a shell that cannot start a program.
const NO_RESULT: [i32; 4] = [2, 75, 126, 127];

/// The schema of a rule in a target file.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct RuleSpec {
    /// The name of the rule in verdicts, such as `"nobody is charged twice"`.
    pub(crate) name: String,
    /// `always`, `eventually` or `sometimes`. By default `always`, or `eventually` if `within` is given. `within` is
    /// how long after the recovery such a rule may be false, by default `--eventually-within`.
    kind: Option<RuleKind>,
    /// The pause between two evaluations while the clients run; `1s` by default.
    every: Option<String>,
    /// Whether the rule is also evaluated between the first fault and the recovery. By default only a query is,
    /// because most other steps fail while a server is down.
    during_faults: Option<bool>,
    #[serde(flatten, deserialize_with = "step")]
    pub(super) step: Step,
}

fn step<'de, D: Deserializer<'de>>(rest: D) -> Result<Step, D::Error> {
    beside(rest, &["name", "kind", "every", "during-faults"])
}

impl RuleSpec {
    pub(crate) fn check(&self, processes: &[&str]) -> Result<()> {
        ensure!(!self.name.trim().is_empty(), "the name is empty");
        self.step.check(processes)?;
        self.timing().map(drop)
    }

    fn rule(&self) -> Rule {
        let usual = if self.step.within.is_some() { RuleKind::Eventually } else { RuleKind::Always };
        Rule::new(&self.name, self.kind.unwrap_or(usual))
    }

    pub(crate) fn timing(&self) -> Result<Timing> {
        let every = self.every.as_deref().map(duration).transpose().context("every")?;
        let timing = Timing::new(self.rule().kind, [every, self.step.within, self.step.timeout])?;
        let is_harmless = self.step.is_query() || self.rule().kind == RuleKind::Sometimes;
        Ok(Timing { during_faults: self.during_faults.unwrap_or(is_harmless), ..timing })
    }

    /// Prepares the evaluation of the rule. The tasks take turns.
    pub(super) fn polled(&self, tasks: Vec<Task>, sdk: &Sdk, logs: &Path) -> Result<Polled> {
        let (rule, timing, sdk, logs) = (self.rule(), self.timing()?, sdk.clone(), logs.to_owned());
        let replicas = tasks.iter().map(|task| vec![task.node.clone()]).collect();
        let is_about_node = self.step.is_on_node() || self.step.mentions("{ip}");
        let names_node = self.step.runs().is_none() || tasks.len() > 1 && is_about_node;
        let has_held = Arc::new(AtomicBool::new(false));
        Ok(Polled::new(rule.clone(), timing, replicas, move |number, replica| {
            let mut turns = (0..tasks.len()).map(|later| (number as usize + later) % tasks.len());
            let at = replica.or_else(|| turns.find(|&at| tasks[at].node.is_member()));
            let task = tasks[at.unwrap_or_default()].clone();
            let (rule, sdk, logs, has_held) = (rule.clone(), sdk.clone(), logs.clone(), has_held.clone());
            async move {
                let is_command = task.step.runs().is_some();
                // Stop before the evaluation as a whole is given up, so that there is time to kill a command.
                let stop =
                    async { if is_command { sleep(timing.timeout * 9 / 10).await } else { pending().await } };
                let outcome = task.run(&sdk, &logs, stop).await?;
                if let Some(printed) = outcome.cannot_run().filter(|_| !has_held.load(Ordering::Relaxed)) {
                    bail!("the command never held, and cannot run: {printed}");
                }
                let details = violation(&task, outcome)?;
                has_held.fetch_or(details.is_none(), Ordering::Relaxed);
                let mut evaluation =
                    Evaluation::new(rule, if details.is_some() { Truth::False } else { Truth::True });
                evaluation.details = details.into();
                evaluation.node = names_node.then(|| task.node.name().to_owned());
                Ok(evaluation)
            }
        }))
    }
}

/// The details of an outcome that makes the rule false. An error means that the rule could not be evaluated.
fn violation(Task { step, node, .. }: &Task, outcome: Outcome) -> Result<Option<String>> {
    match outcome {
        Outcome::Succeeded(rows) if step.is_query() && !step.has_conditions() => first_rows(&rows),
        Outcome::Succeeded(_) => Ok(None),
        Outcome::Unexpected(answer) => Ok(Some(answer)),
        Outcome::Failed(status, last) => match status.code().filter(|code| !NO_RESULT.contains(code)) {
            Some(code) => Ok(Some(if last.is_empty() { format!("exit code {code}") } else { last })),
            None => bail!("the command ended with {status}: {last}"),
        },
        Outcome::Unanswered(error) if step.only_connects() => Ok(Some(format!("{error:#}"))),
        Outcome::Unanswered(error) => Err(error),
        Outcome::Stopped => bail!("the command did not end in time"),
        Outcome::NodeIsDown | Outcome::KilledByFault => bail!("{} is down or paused", node.name()),
    }
}

/// The first rows of a query's response as text, if there are any.
fn first_rows(response: &str) -> Result<Option<String>> {
    let rows: Vec<Vec<serde_json::Value>> = serde_json::from_str(response)?;
    let text = |row: &Vec<serde_json::Value>| {
        let cells = row.iter().map(|cell| cell.as_str().unwrap_or("NULL")).collect::<Vec<_>>().join(", ");
        if row.len() == 1 { cells } else { format!("({cells})") }
    };
    let more = (rows.len() > ROWS_SHOWN).then(|| format!("{} in all", count(rows.len(), "row")));
    Ok((!rows.is_empty())
        .then(|| rows.iter().take(ROWS_SHOWN).map(text).chain(more).collect::<Vec<_>>().join("; ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_that_cannot_work_is_refused() {
        let error = |keys: &str| match toml::from_str::<RuleSpec>(&format!("name = 'a'\n{keys}")) {
            Ok(spec) => spec.check(&["db"]).err().map(|error| format!("{error:#}")).unwrap_or_default(),
            Err(error) => error.message().to_owned(),
        };
        assert_eq!(error("sql = 'SELECT 1'\nwithin = '1m'"), "");
        assert_eq!(error("run = ['true']\nkind = 'sometimes'\nevery = '100ms'"), "");
        assert_eq!(error(""), "a step needs run, exec, builtin, sql, url or tcp");
        assert!(error("run = 'true'\nin = 'bd'").starts_with("in: there is no service or process `bd`"));
        assert_eq!(error("run = []"), "run is empty");
        assert_eq!(error("run = 'true'\nport = 1"), "driver, port and database are for sql");
        assert_eq!(error("sql = 'a'\ndriver = 'redis'"), "the driver redis does not speak SQL");
        assert!(error("sql = 'a'\nkind = 'always'\nwithin = '1s'").starts_with("only a rule of the kind"));
        assert!(error("sql = 'a'\nevery = 'often'").starts_with("every: a time is written as"));
    }
}
