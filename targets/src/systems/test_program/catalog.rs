//! The actions and rules that a test program announces, before any node has started.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::process::Stdio;
use std::sync::Mutex;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use serde::Deserialize;
use serde_json::Value;
use squall_history::Rule;
use squall_history::parallel::Locked as _;
use squall_history::text::{printable, shortened};

use super::Launch;
use crate::own::Timing;
use crate::systems::program::{Answer, Outcome, Probe};

/// How long a program may take to load. That may include compiling it.
const LOAD_MAX: Duration = Duration::from_secs(60);

/// The maximum size of the description, and of the error output that is read.
const BYTES_MAX: u64 = 1 << 20;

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
        ensure!(!self.actions.is_empty() || !self.rules.is_empty(), "it has neither actions nor rules");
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

/// Starts the program, reads its description, and ends it. Sockets have time-outs, so this needs no thread, which the
/// caller must not have when it enters new namespaces.
fn describe(launch: &Launch) -> Result<Value> {
    let (argv, mut command) = launch.command()?;
    let ((output, to_output), (errors, to_errors)) = (UnixStream::pair()?, UnixStream::pair()?);
    command.stdin(Stdio::piped()).stdout(OwnedFd::from(to_output)).stderr(OwnedFd::from(to_errors));
    let mut child =
        command.process_group(0).spawn().with_context(|| format!("{} cannot be started", argv[0]))?;
    // The command holds the other ends of the sockets.
    drop(command);
    let request = Probe { id: 1, f: "describe", value: &Value::Null, client: None }.line()?;
    // Ignore a broken pipe: the program's last output makes a better error message.
    let _ = child.stdin.as_mut().context("it has no input")?.write_all(request.as_bytes());
    output.set_read_timeout(Some(LOAD_MAX))?;
    let mut line = Vec::new();
    let read = BufReader::new(output.take(BYTES_MAX)).read_until(b'\n', &mut line);
    // The program is not reaped yet, so its id still names its group.
    let _ = killpg(Pid::from_raw(child.id().cast_signed()), Signal::SIGKILL);
    child.wait()?;
    if line.is_empty() {
        let mut said = Vec::new();
        errors.set_nonblocking(true)?;
        let _ = errors.take(BYTES_MAX).read_to_end(&mut said);
        let said = String::from_utf8_lossy(&said);
        let lines = Vec::from_iter(said.lines().map(|line| format!("\n  {}", shortened(line, 200))));
        let last = printable(&lines[lines.len().saturating_sub(12)..].concat()).into_owned();
        ensure!(read.is_ok(), "it did not describe itself within {} s{last}", LOAD_MAX.as_secs());
        ensure!(!last.is_empty(), "it ended without an answer; a program in Python must end with run()");
        bail!("it ended without an answer:{last}");
    }
    let answer = Answer::parse(String::from_utf8_lossy(&line).trim_end())?;
    ensure!(matches!(answer.outcome, Outcome::Ok), "{}", printable(&answer.error.unwrap_or_default()));
    Ok(answer.value.unwrap_or_default())
}
