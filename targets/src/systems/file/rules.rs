//! `[[rule]]`: rules without a program, as an SQL query that must return no rows or a command that must succeed.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, Result, bail, ensure};
use serde::Deserialize;
use serde_json::Value;
use squall_history::text::count;
use squall_history::{Evaluation, Op, Rule, RuleKind, Truth, Type, node_names};
use squall_workloads::{Client, Node};
use tokio::time::sleep;

use super::FileTarget;
use super::load::{LoadSpec, Words, check_process};
use crate::cluster::Cluster;
use crate::interface::Target as _;
use crate::own::commands::{Command, Outcome};
use crate::own::{Polled, Sdk, Timing};
use crate::systems::drivers::{self, Purpose};
use crate::systems::login::Login;
use crate::systems::timeouts::Timeouts;

/// The number of rows that the details of a broken rule show.
const ROWS_SHOWN: usize = 5;

/// The exit codes with which a command says that it has no result: the usual one for a syntax error or a missing
/// file, `EX_TEMPFAIL`, and those of a shell that cannot start a program.
const NO_RESULT: [i32; 4] = [2, 75, 126, 127];

/// The schema of a rule in a target file.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct RuleSpec {
    /// The name of the rule in verdicts, such as `"nobody is charged twice"`.
    pub(super) name: String,
    /// A query for PostgreSQL or MySQL. The rule is true if it returns no rows; the rows are its details.
    #[serde(default)]
    sql: Option<String>,
    /// A command, in the form of a load's. The rule is true if it exits with 0; its last lines are the details.
    #[serde(default)]
    run: Option<Words>,
    /// The service or process beside which the command runs, in its image and as its user. By default it runs on the
    /// controller, in the folder of this file.
    #[serde(default)]
    r#in: Option<String>,
    /// `always`, `eventually` or `sometimes`. By default `always`, or `eventually` if `within` is given.
    #[serde(default)]
    kind: Option<RuleKind>,
    /// How long after the recovery a rule of the kind `eventually` may be false. By default `--eventually-within`.
    #[serde(default)]
    within: Option<String>,
    /// The pause between two evaluations while the clients run; `1s` by default.
    #[serde(default)]
    every: Option<String>,
    /// The time limit of one evaluation; `10s` by default.
    #[serde(default)]
    timeout: Option<String>,
    /// Whether the rule is also evaluated between the first fault and the recovery. By default a query is and a command
    /// is not, because most commands fail while a server is down.
    #[serde(default)]
    during_faults: Option<bool>,
    /// The service, role or node that gets the query, or for which `{ip}` stands in the command. By default the SQL
    /// servers of a compose file, and else the nodes that get clients. Several nodes take turns.
    #[serde(default)]
    on: Option<String>,
    /// The SQL driver, `postgres` or `mysql`, if squall recognizes no server and `[client]` has none.
    #[serde(default)]
    driver: Option<String>,
    /// The port of the SQL server, if it is not the usual one.
    #[serde(default)]
    port: Option<u16>,
    /// The database of the query. By default that of the clients, or the one that the server's variables create.
    #[serde(default)]
    database: Option<String>,
}

impl RuleSpec {
    pub(super) fn check(&self, processes: &[&str]) -> Result<()> {
        ensure!(!self.name.trim().is_empty(), "the name is empty");
        ensure!(self.sql.is_some() != self.run.is_some(), "a rule has either sql or run");
        ensure!(!self.run.as_ref().is_some_and(Words::is_empty), "run is empty");
        if let Some(inside) = &self.r#in {
            ensure!(self.run.is_some() && self.on.is_none(), "`in` needs run, and replaces `on`");
            check_process(processes, inside)?;
        }
        ensure!(
            self.sql.is_some() || (self.driver.is_none() && self.port.is_none() && self.database.is_none()),
            "driver, port and database are for sql"
        );
        if let Some(driver) = &self.driver {
            ensure!(drivers::find(driver)?.speaks_sql(), "the driver {driver} does not speak SQL");
        }
        self.timing().map(drop)
    }

    fn rule(&self) -> Rule {
        let usual = if self.within.is_some() { RuleKind::Eventually } else { RuleKind::Always };
        Rule::new(&self.name, self.kind.unwrap_or(usual))
    }

    pub(super) fn timing(&self) -> Result<Timing> {
        let timing = Timing::parse(self.rule().kind, [&self.every, &self.within, &self.timeout])?;
        let is_harmless = self.sql.is_some() || self.rule().kind == RuleKind::Sometimes;
        Ok(Timing { during_faults: self.during_faults.unwrap_or(is_harmless), ..timing })
    }
}

/// The means to evaluate a rule on one node.
enum Way {
    Query { client: Box<dyn Client>, node: Node, sql: String },
    Command { command: Box<Command>, sdk: Sdk, logs: PathBuf },
}

impl FileTarget {
    /// Prepares the evaluation of a rule.
    ///
    /// # Errors
    /// The rule names no node of the cluster, or there is no SQL server for its query.
    pub(super) fn polled(&self, spec: &RuleSpec, cluster: &Cluster, logs: &Path) -> Result<Polled> {
        let (rule, timing) = (spec.rule(), spec.timing()?);
        let all = Vec::from_iter(cluster.nodes.iter().map(|handle| &handle.node));
        let is_sql = |node: &Node| self.containers.server_on(&node.name).is_some_and(|it| speaks_sql(it.0));
        let chosen = match &spec.on {
            Some(name) => node_names::find(name, &Vec::from_iter(all.iter().map(|node| &node.name)))?,
            None if spec.sql.is_some() && all.iter().any(|node| is_sql(node)) => {
                (0..all.len()).filter(|&at| is_sql(all[at])).collect()
            }
            None => (0..all.len()).filter(|&at| self.serves_clients(at)).collect(),
        };
        let ways: Arc<[Way]> = match &spec.run {
            Some(run) => {
                let load = LoadSpec::plain(&spec.name, run, &spec.r#in);
                let way = |command| Way::Command {
                    command: Box::new(command),
                    sdk: self.sdk.clone(),
                    logs: logs.into(),
                };
                self.commands_of(&load, cluster, &|at| chosen.contains(&at))?.into_iter().map(way).collect()
            }
            None => chosen.iter().map(|&at| self.query_on(all[at], spec, timing)).collect::<Result<_>>()?,
        };
        ensure!(!ways.is_empty(), "no node serves clients");
        Ok(Polled::new(rule.clone(), timing, move |number| {
            let (ways, rule) = (ways.clone(), rule.clone());
            async move { ways[number as usize % ways.len()].evaluate(rule, timing).await }
        }))
    }

    fn query_on(&self, node: &Node, spec: &RuleSpec, timing: Timing) -> Result<Way> {
        let sql = self.places(node).fill_probe(spec.sql.as_deref().unwrap_or_default());
        let (of_server, login) = self.containers.server_on(&node.name).filter(|it| speaks_sql(it.0)).unzip();
        let of_client = self.driver().filter(|driver| speaks_sql(driver));
        let driver = spec.driver.as_deref().or(of_server).or(of_client).with_context(|| {
            format!("squall recognizes no SQL server on {}: give `on`, or `driver` and `port`", node.name)
        })?;
        let mut purpose = Purpose::default();
        if Some(driver) == of_client && self.serves_clients(self.id(node) - 1) {
            purpose = self.purpose("", "");
        }
        if let Some(login) = login.flatten().filter(|_| !purpose.login.is_given()) {
            purpose.login = Login { database: purpose.login.database.or(login.database), ..login };
        }
        purpose.login.database = spec.database.clone().or(purpose.login.database);
        purpose.timeouts = Timeouts::of_run(timing.timeout);
        let declared = Arc::make_mut(&mut purpose.declared);
        declared.port = spec.port.or(declared.port);
        let client = (drivers::find(driver)?.client)(purpose)?;
        Ok(Way::Query { client, node: node.clone(), sql })
    }
}

fn speaks_sql(driver: &str) -> bool {
    drivers::find(driver).is_ok_and(|driver| driver.speaks_sql())
}

impl Way {
    async fn evaluate(&self, rule: Rule, timing: Timing) -> Result<Evaluation> {
        let (fault, node) = match self {
            Way::Query { client, node, sql } => (query(client.as_ref(), node, sql).await?, Some(&node.name)),
            // Stop before the evaluation as a whole is given up, so that there is time to kill the command.
            Way::Command { command, sdk, logs } => {
                match command.run(sdk, logs, sleep(timing.timeout * 9 / 10)).await? {
                    Outcome::Ended(status, last) => match status.code() {
                        Some(0) => (None, None),
                        Some(code) if !NO_RESULT.contains(&code) => {
                            (Some(if last.is_empty() { format!("exit code {code}") } else { last }), None)
                        }
                        _ => bail!("the command ended with {status}: {last}"),
                    },
                    Outcome::Stopped => bail!("the command did not end in time"),
                    Outcome::NodeIsDown | Outcome::KilledByFault => {
                        bail!("{} is down or paused", command.node.name())
                    }
                }
            }
        };
        let mut evaluation = Evaluation::new(rule, if fault.is_some() { Truth::False } else { Truth::True });
        (evaluation.details, evaluation.node) = (fault.into(), node.cloned());
        Ok(evaluation)
    }
}

/// Runs a query on a connection of its own. Returns the first rows as text, if there are any.
async fn query(client: &dyn Client, node: &Node, sql: &str) -> Result<Option<String>> {
    let done = client.open(node).await?.invoke(&Op::new(drivers::QUERY).value(sql)).await?;
    ensure!(done.kind == Type::Ok, "{}: {}", node.name, done.error.unwrap_or_default());
    let rows: Vec<Vec<Value>> = serde_json::from_value(done.value.unwrap_or_default())?;
    let text = |row: &Vec<Value>| {
        let cells = Vec::from_iter(row.iter().map(|cell| cell.as_str().unwrap_or("NULL"))).join(", ");
        if row.len() == 1 { cells } else { format!("({cells})") }
    };
    let more = (rows.len() > ROWS_SHOWN).then(|| format!("{} in all", count(rows.len(), "row")));
    Ok((!rows.is_empty())
        .then(|| Vec::from_iter(rows.iter().take(ROWS_SHOWN).map(text).chain(more)).join("; ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_that_cannot_work_is_refused() {
        let error = |keys: &str| {
            let spec: RuleSpec = toml::from_str(&format!("name = 'a'\n{keys}")).unwrap();
            spec.check(&["db"]).err().map(|error| format!("{error:#}")).unwrap_or_default()
        };
        assert_eq!(error("sql = 'SELECT 1'\nwithin = '1m'"), "");
        assert_eq!(error("run = ['true']\nkind = 'sometimes'\nevery = '100ms'"), "");
        assert_eq!(error(""), "a rule has either sql or run");
        assert!(error("run = 'true'\nin = 'bd'").starts_with("there is no service or process `bd`"));
        assert_eq!(error("run = []"), "run is empty");
        assert_eq!(error("run = 'true'\nport = 1"), "driver, port and database are for sql");
        assert_eq!(error("sql = 'a'\ndriver = 'redis'"), "the driver redis does not speak SQL");
        assert!(error("sql = 'a'\nkind = 'always'\nwithin = '1s'").starts_with("only a rule of the kind"));
        assert!(error("sql = 'a'\nevery = 'often'").starts_with("every: a time is written as"));
    }
}
