//! The `[maintenance.NAME]` tables of a target file: commands that an operator runs on a live system.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use serde::Deserialize;
use squall_history::Unknown;
use squall_history::parallel::Locked;
use squall_history::text::count;
use squall_workloads::Node;
use tokio::time::timeout;

use super::FileTarget;
use super::probe::{Probe, quote};
use crate::interface::{Maintenance, MaintenanceJob};
use crate::own::duration;
use crate::systems::drivers;

/// The time limit of an operation that has no `within`.
const DEFAULT_LIMIT: Duration = Duration::from_secs(30);

/// The schema of a maintenance operation.
#[derive(Deserialize)]
#[serde(expecting = "a table such as { run = [COMMAND] }")]
struct OperationSpec {
    /// An operation that squall implements, instead of a request: `etcd-compact`; and for the NATS driver's stream
    /// `nats-update-stream`, `nats-step-down`, `nats-purge` (of a subject that no workload uses) and `nats-snapshot`.
    builtin: Option<String>,
    /// Where the operation runs unless a schedule names nodes: `one` (the default), `primaries`, `followers`, `all` and
    /// so on.
    nodes: Option<String>,
    /// The time limit of the operation; 30 s by default.
    within: Option<String>,
    /// The keys of a probe.
    #[serde(flatten)]
    request: toml::Table,
}

/// One maintenance operation.
#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "OperationSpec")]
pub(super) struct Operation {
    action: Action,
    /// The default choice of nodes, such as `primaries`.
    nodes: Option<String>,
    limit: Duration,
}

#[derive(Clone, Debug)]
enum Action {
    /// An HTTP request, a command or a line over TCP, written like a probe.
    Request(Box<Probe>),
    /// The name of an operation that a driver implements.
    Builtin(String),
}

impl TryFrom<OperationSpec> for Operation {
    type Error = String;

    fn try_from(spec: OperationSpec) -> Result<Operation, String> {
        Operation::parse(spec).map_err(|error| format!("{error:#}"))
    }
}

impl Operation {
    fn parse(OperationSpec { builtin, nodes, within, request: table }: OperationSpec) -> Result<Operation> {
        let limit = within.map_or(Ok(DEFAULT_LIMIT), |text| duration(&text))?;
        let action = match builtin {
            Some(name) => {
                ensure!(table.is_empty(), "an operation with `builtin` takes only `nodes` and `within`");
                Action::Builtin(name)
            }
            None => {
                // The error for an unknown key lists only the keys of a probe.
                let request: Probe = table.try_into().map_err(|error: toml::de::Error| {
                    let text = error.to_string();
                    anyhow!(
                        text.trim_end().replace("expected one of ", "expected one of `builtin`, `nodes`, ")
                    )
                })?;
                ensure!(
                    request.has_answer(),
                    "an operation needs `run`, `url`, `builtin`, or `tcp` with `say`, `redis` or `mongodb`"
                );
                request.checked()?;
                Action::Request(Box::new(request))
            }
        };
        Ok(Operation { action, nodes, limit })
    }

    /// Validates the operation's name, and that a built-in operation exists.
    pub(super) fn check(&self, name: &str) -> Result<()> {
        // The name must not end with a digit, because `maintenance:n1`, like `maintenance:all`, selects nodes.
        let is_word = name.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
        ensure!(
            is_word && name.ends_with(|c: char| c.is_ascii_alphabetic()),
            "the name of an operation consists of letters, digits, - and _, and ends with a letter"
        );
        let Action::Builtin(builtin) = &self.action else { return Ok(()) };
        if !drivers::builtin_operations().any(|known| known == builtin) {
            bail!(Unknown::new("built-in operation", builtin, drivers::builtin_operations()));
        }
        Ok(())
    }
}

/// The outcomes of each operation so far in this run. Clones share the counts.
#[derive(Clone, Default)]
pub(super) struct Outcomes(Arc<Mutex<BTreeMap<String, Tally>>>);

#[derive(Default)]
struct Tally {
    started: u64,
    has_succeeded: bool,
    last_error: Option<String>,
}

impl Outcomes {
    fn update(&self, name: &str, change: impl FnOnce(&mut Tally)) {
        change(self.0.locked().entry(name.to_owned()).or_default());
    }

    /// A sentence for each operation that was started and never succeeded.
    pub(super) fn warnings(&self) -> Vec<String> {
        let all = self.0.locked();
        let warning = |(name, tally): (&String, &Tally)| {
            let reason = tally.last_error.as_deref().unwrap_or("it was still running at the end");
            let attempts = count(tally.started, "attempt");
            format!("The maintenance operation {name} never succeeded in {attempts}: {reason}.")
        };
        all.iter().filter(|(_, tally)| !tally.has_succeeded).map(warning).collect()
    }
}

impl FileTarget {
    fn job(&self, operation: &Operation, node: &Node) -> MaintenanceJob {
        let (op_set, run) = self.workload.locked().clone();
        match operation.action.clone() {
            Action::Builtin(name) => {
                let (purpose, node) = (self.purpose(&op_set, &run), node.clone());
                Box::pin(async move { drivers::run_builtin(&name, purpose, &node).await })
            }
            Action::Request(request) => {
                let places = self.places(node).with("run.name", run).with("run.op-set", op_set);
                let (prober, ip, limit) = (self.prober.clone(), node.ip, operation.limit);
                Box::pin(async move {
                    let answer = prober.request(&request, ip, &places, Some(limit)).await?;
                    ensure!(answer.is_yes, "unexpected answer: {}", answer.text);
                    Ok(())
                })
            }
        }
    }
}

impl Maintenance for FileTarget {
    fn operations(&self) -> Vec<String> {
        self.spec.maintenance.keys().cloned().collect()
    }

    fn default_nodes(&self, operation: &str) -> Option<&str> {
        self.spec.maintenance.get(operation)?.nodes.as_deref()
    }

    fn run(&self, operation: &str, node: &Node) -> MaintenanceJob {
        let found = self.spec.maintenance.get(operation).map(|found| (self.job(found, node), found.limit));
        let (name, outcomes, secrets) = (operation.to_owned(), self.outcomes.clone(), self.secrets.clone());
        Box::pin(async move {
            let (job, limit) = found.with_context(|| format!("there is no maintenance operation {name}"))?;
            outcomes.update(&name, |tally| tally.started += 1);
            let error = match timeout(limit, job).await {
                Ok(Ok(())) => {
                    outcomes.update(&name, |tally| tally.has_succeeded = true);
                    return Ok(());
                }
                Ok(Err(error)) => quote(format!("{error:#}"), &secrets),
                Err(_) => format!("timed out after {} s", limit.as_secs_f64()),
            };
            outcomes.update(&name, |tally| tally.last_error = Some(error.clone()));
            bail!(error)
        })
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::*;
    use crate::interface::Target as _;

    fn target(operations: &str) -> Result<FileTarget> {
        let head = "process = [{ name = 'db', argv = ['db'] }]\nclient.driver = 'etcd'\n[maintenance]\n";
        FileTarget::parse(&format!("{head}{operations}"), PathBuf::new())
    }

    #[test]
    fn an_unknown_key_is_answered_with_the_keys_of_operations_and_of_probes() {
        let error = toml::from_str::<Operation>("node = 'all'").unwrap_err().to_string();
        assert!(["`builtin`", "`nodes`", "`url`"].iter().all(|key| error.contains(key)), "{error}");
    }

    #[test]
    fn mistakes_in_operations_are_explained() {
        for (operations, expected) in [
            ("a = { tcp = 1 }", "an operation needs"),
            ("a = { run = ['true'], node = 'all' }", "`within`; did you mean `nodes`?"),
            ("a = 'BGSAVE'", "expected a table such as"),
            ("a = { run = ['a'], contain = 'b' }", "did you mean `contains`?"),
            ("a = { run = ['{data}'] }", "{data} has no value"),
            ("a = { run = ['a'], within = 'soon' }", "a time is written as"),
            ("a = { builtin = 'etcd-compakt' }", "did you mean `etcd-compact`?"),
            ("a = { builtin = 'etcd-compact', run = ['a'] }", "takes only"),
            ("n1 = { run = ['a'] }", "ends with a letter"),
        ] {
            let error = format!("{:#}", target(operations).err().expect(operations));
            assert!(error.contains(expected), "{operations}: {error}");
        }
    }

    #[tokio::test]
    async fn an_error_quotes_no_secret() {
        let target = target(
            "poke = { run = ['echo', 'denied for {password}'], contains = 'ok' }\n[options]\npassword = ''",
        );
        let options = crate::interface::TargetOptions::parse(["password=sword  fish"]).unwrap();
        let target = target.unwrap().with_options(&options).unwrap();
        let error = target.run("poke", &Node::new("n1", [127, 0, 0, 1])).await.unwrap_err();
        assert_eq!(error.to_string(), "unexpected answer: denied for ***");
        assert!(target.warnings()[0].ends_with("denied for ***."));
    }

    #[tokio::test]
    async fn only_operations_that_never_succeeded_get_a_warning() {
        let target = target(
            r#"named = { run = ['test', '{node} {run.name} {run.op-set}', '=', 'n1 r7 set'] }
               noisy = { run = ['printf', 'no\n\033[2Jway'], contains = 'ok' }
               slow = { run = ['sleep', '3600'], within = '10ms' }"#,
        )
        .unwrap();
        target.client_of_run("set", "r7", &PathBuf::new()).unwrap();
        let run = async |name, node: &str| target.run(name, &Node::new(node, [127, 0, 0, 1])).await.is_ok();
        assert!(run("named", "n1").await && !run("named", "n2").await);
        assert!(!run("noisy", "n1").await && !run("slow", "n1").await);
        let [noisy, slow] = target.warnings().try_into().unwrap();
        assert!(
            noisy.ends_with("noisy never succeeded in 1 attempt: unexpected answer: no [2Jway."),
            "{noisy}"
        );
        assert!(slow.contains("slow never succeeded"), "{slow}");
    }
}
