//! The actions and rules that a test program announces, before any node has started.

use std::process::Stdio;
use std::sync::Mutex;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use serde::Deserialize;
use serde_json::Value;
use squall_history::parallel::Locked as _;
use squall_history::text::printable;
use squall_history::{Budget, Rule};

use super::Launch;
use crate::clients::program::{Answer, Outcome, Probe};
use crate::user_test::Timing;
use crate::user_test::process::{Failure, Process, Wait};

/// How long a program may take to load. That may include compiling it.
const LOAD_MAX: Duration = Duration::from_secs(60);

/// The maximum number of actions, and of rules.
const ENTRIES_MAX: usize = 1000;

/// The greatest weight of an action.
pub(super) const WEIGHT_MAX: u32 = 1_000_000;

/// The answer to the request `describe`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Catalog {
    pub(super) actions: Vec<Action>,
    pub(super) rules: Vec<Announced>,
    /// The outside names for which it has handlers.
    pub(super) outside: Vec<String>,
}

#[derive(Clone, Debug, Deserialize)]
pub(super) struct Action {
    pub(super) name: String,
    pub(super) weight: Option<u32>,
}

#[derive(Clone, Debug, Deserialize)]
pub(super) struct Announced {
    #[serde(flatten)]
    pub(super) rule: Rule,
    every: Option<String>,
    within: Option<String>,
    timeout: Option<String>,
}

impl Announced {
    pub(super) fn timing(&self) -> Result<Timing> {
        Timing::parse(self.rule.kind, [&self.every, &self.within, &self.timeout])
    }
}

impl Catalog {
    /// The catalog of a program. A hunt plans many runs, so each program is asked only once.
    pub(super) fn of(launch: &Launch) -> Result<Catalog> {
        static KNOWN: Mutex<Vec<(Launch, Catalog)>> = Mutex::new(Vec::new());
        let mut known = KNOWN.locked();
        if let Some((_, catalog)) = known.iter().find(|(other, _)| other == launch) {
            return Ok(catalog.clone());
        }
        let catalog: Catalog = serde_json::from_value(describe(launch)?).context("its description")?;
        catalog.check()?;
        known.push((launch.clone(), catalog.clone()));
        Ok(catalog)
    }

    fn check(&self) -> Result<()> {
        ensure!(
            !self.actions.is_empty() || !self.rules.is_empty() || !self.outside.is_empty(),
            "it has neither actions nor rules"
        );
        ensure!(
            self.actions.len().max(self.rules.len()) <= ENTRIES_MAX,
            "it has more than {ENTRIES_MAX} actions or rules"
        );
        for (at, Action { name, weight }) in self.actions.iter().enumerate() {
            let is_word = name.chars().all(|c| c.is_alphanumeric() || "_-./".contains(c));
            ensure!(
                is_word && (1..=64).contains(&name.len()),
                "the name of an action is one short word, not {name:?}"
            );
            ensure!(
                self.actions[..at].iter().all(|other| other.name != *name),
                "two actions are called {name}"
            );
            ensure!(
                weight.is_none_or(|it| (1..=WEIGHT_MAX).contains(&it)),
                "the weight of {name} is not 1 to {WEIGHT_MAX}"
            );
        }
        for (at, announced) in self.rules.iter().enumerate() {
            let name = &announced.rule.name;
            ensure!(
                self.rules[..at].iter().all(|other| other.rule.name != *name),
                "two rules are called {name:?}"
            );
            announced.timing().with_context(|| format!("the rule {name:?}"))?;
        }
        Ok(())
    }
}

/// Starts the program, reads its description, and ends it. This needs no thread, which the caller must not have when it
/// enters new namespaces.
fn describe(launch: &Launch) -> Result<Value> {
    let (argv, command) = launch.command()?;
    let mut process =
        Process::start(command, Stdio::piped()).with_context(|| format!("{} cannot be started", argv[0]))?;
    let request = Probe { id: 1, f: "describe", value: &Value::Null, client: None }.line()?;
    let line = process.line(request.as_bytes(), &Wait::new(LOAD_MAX, &Budget::default(), "flush each line"));
    let Ok(Some(line)) = line else {
        let has_ended = line.is_ok();
        let Failure { what, errors, .. } =
            process.failure(line.err().as_deref().unwrap_or("ended without an answer"));
        ensure!(errors.is_empty(), "it {what}:\n  {}", printable(&errors.join("\n  ")));
        bail!("it {what}{}", if has_ended { "; a program in Python must end with run()" } else { "" });
    };
    let answer = Answer::parse(String::from_utf8_lossy(&line).trim_end())?;
    ensure!(matches!(answer.outcome, Outcome::Ok), "{}", printable(&answer.error.unwrap_or_default()));
    Ok(answer.value.unwrap_or_default())
}
