//! The keys with which a file writes a step.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use reqwest::Method;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use squall_history::Unknown;

use super::{Action, Conditions, Message, Query, Request, Runs, Step, Words};
use crate::clients::drivers;
use crate::clients::drivers::declared::check_headers;
use crate::time::duration;

/// The schema of a step.
#[derive(Default, PartialEq, Deserialize)]
#[serde(deny_unknown_fields, default, expecting = "a table such as { run = [COMMAND] }")]
pub(crate) struct Keys {
    /// A command that must exit with 0: a line for the shell, a source file, or a list of a program and its arguments.
    /// It runs on the controller. The response is its standard output; on a node, and in a rule or a load, also its
    /// standard error.
    run: Option<Words>,
    /// Like `run`, but on the node, with the folders, variables, user and image of its process. It may use `{data}`.
    /// Except in a rule or a load, it may take at most 24 s, during which faults on that node wait.
    exec: Option<Words>,
    /// The service or process beside which the command runs, as with `exec`. If the step's node does not have it, the
    /// command runs on the first node that does.
    r#in: Option<String>,
    /// Environment variables of the command.
    env: BTreeMap<String, String>,
    /// A URL to request. The status must be 2xx, and the response is the body.
    url: Option<String>,
    /// `GET`, `HEAD`, `POST`, `PUT`, `PATCH` or `DELETE`. By default `GET`, or `POST` if there is a body.
    method: Option<String>,
    /// HTTP headers, such as `{ Authorization = "Bearer {token}" }`.
    headers: BTreeMap<String, String>,
    /// The body of the request.
    body: Option<String>,
    /// A statement for PostgreSQL or MySQL, which must succeed. The response is its rows as JSON, such as
    /// `[["1",null]]`.
    sql: Option<String>,
    /// The SQL driver, `postgres` or `mysql`, if squall recognizes no server and `[client]` has none.
    driver: Option<String>,
    /// The port of the SQL server, if it is not the usual one.
    port: Option<u16>,
    /// The database of the query. By default that of the clients, or the one that the server's variables create.
    database: Option<String>,
    /// A port that must accept a connection.
    tcp: Option<u16>,
    /// A line to send to the `tcp` port. The response is the data received within a second.
    say: Option<String>,
    /// A MongoDB command in JSON for the `tcp` port, which must succeed. It runs in the database `admin` unless it has
    /// `$db`. The response is the reply as JSON without spaces.
    mongodb: Option<String>,
    /// A Redis command for the `tcp` port, such as `["INFO", "replication"]`, which must succeed. Unlike `say`, it is
    /// sent with the client's password and TLS settings. The response is the reply as JSON.
    redis: Option<Vec<String>>,
    /// An operation that squall implements, instead of a request: `etcd-compact`; `nats-is-replicated`, which
    /// fails until all replicas of the workload's stream are current; `nats-remove-server`, as the user
    /// `admin` with the password `squall`; and for the NATS driver's stream
    /// `nats-update-stream`, `nats-step-down`, `nats-purge` (of a subject that no workload uses) and `nats-snapshot`.
    builtin: Option<String>,
    /// A text that the response must contain, or a list of alternatives.
    contains: Option<Parts>,
    /// A JSON pointer such as `"/cluster/leader"`. `contains` then searches only that part of the response.
    at: Option<String>,
    /// Two JSON pointers, whose values in the response must be equal.
    equal: Option<[String; 2]>,
    /// For set-up, a rule or a load: the service, role or node that gets the step, and for which `{ip}` stands. By
    /// default the nodes that get clients, or for `sql` the SQL servers of a compose file.
    on: Option<String>,
    /// The time limit of one attempt, such as `5s`. [The role](TARGET-FILE.md#steps) decides the default.
    timeout: Option<String>,
    /// How long the step may take to succeed, such as `90s`, at most `24h`. [The role](TARGET-FILE.md#steps) decides
    /// whether it is repeated meanwhile. It may be the only key of `[ready]`.
    within: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(untagged, expecting = "expected a string or a list of strings")]
enum Parts {
    One(String),
    Any(Vec<String>),
}

impl Keys {
    /// The value of `within`, if it is valid and the only key.
    pub(crate) fn bare_time_limit(&self) -> Option<Duration> {
        let is_alone = *self == Keys { within: self.within.clone(), ..Keys::default() };
        duration(self.within.as_deref().filter(|_| is_alone)?).ok()
    }

    /// Checks that the step has one form, and no key of another.
    fn check_form(&self) -> Result<()> {
        let forms = [
            ("builtin", self.builtin.is_some()),
            ("exec", self.exec.is_some()),
            ("run", self.run.is_some()),
            ("sql", self.sql.is_some()),
            ("url", self.url.is_some()),
            ("tcp", self.tcp.is_some()),
        ];
        let mut given = forms.into_iter().filter_map(|(key, is_given)| is_given.then_some(key));
        let all = "a step takes only one of run, exec, builtin, sql, url or tcp";
        let form = given.next().context("a step needs run, exec, builtin, sql, url or tcp")?;
        if let Some(other) = given.next() {
            bail!("`{form}` takes no `{other}`: {all}");
        }
        ensure!(
            matches!(form, "run" | "exec") || (self.r#in.is_none() && self.env.is_empty()),
            "`in` and env are for run and exec"
        );
        ensure!(self.r#in.is_none() || self.on.is_none(), "`in` replaces `on`: give only one");
        ensure!(
            form == "url" || (self.method.is_none() && self.headers.is_empty() && self.body.is_none()),
            "method, headers and body are for url"
        );
        ensure!(
            form == "sql" || (self.driver.is_none() && self.port.is_none() && self.database.is_none()),
            "driver, port and database are for sql"
        );
        ensure!(
            form == "tcp" || (self.say.is_none() && self.redis.is_none() && self.mongodb.is_none()),
            "say, redis and mongodb need tcp = PORT"
        );
        Ok(())
    }

    fn action(self) -> Result<Action> {
        self.check_form()?;
        let (key, usual) =
            if self.exec.is_some() { ("exec", Runs::OnNode) } else { ("run", Runs::OnController) };
        if let Some(words) = self.run.or(self.exec) {
            ensure!(words.texts().iter().any(|word| !word.trim().is_empty()), "{key} is empty");
            return Ok(Action::Command { words, runs: self.r#in.map_or(usual, Runs::In), env: self.env });
        }
        if let Some(url) = self.url {
            check_headers(&self.headers)?;
            let usual = if self.body.is_some() { Method::POST } else { Method::GET };
            let method = self.method.as_deref().map_or(Ok(usual), method)?;
            return Ok(Action::Http(Request { method, url, headers: self.headers, body: self.body }));
        }
        if let Some(sql) = self.sql {
            if let Some(driver) = &self.driver {
                ensure!(drivers::find(driver)?.speaks_sql(), "the driver {driver} does not speak SQL");
            }
            return Ok(Action::Query(Query {
                sql,
                driver: self.driver,
                port: self.port,
                database: self.database,
            }));
        }
        if let Some(port) = self.tcp {
            let message = match (self.say, self.redis, self.mongodb) {
                (None, None, None) => Message::Nothing,
                (Some(line), None, None) => Message::Line(line),
                (None, Some(words), None) if words.is_empty() => bail!("redis has no command"),
                (None, Some(words), None) => Message::Redis(words),
                (None, None, Some(command)) => Message::Mongodb(command),
                _ => bail!("tcp takes only one of say, redis and mongodb"),
            };
            return Ok(Action::Tcp(port, message));
        }
        let (name, known) = (self.builtin.unwrap_or_default(), drivers::builtin_operations());
        ensure!(known.clone().any(|known| known == name), Unknown::new("built-in operation", &name, known));
        Ok(Action::Builtin(name))
    }

    fn step(mut self) -> Result<Step> {
        let timeout = self.timeout.as_deref().map(duration).transpose().context("timeout")?;
        let within = self.within.as_deref().map(duration).transpose().context("within")?;
        ensure!(timeout != Some(Duration::ZERO), "timeout must be above 0");
        ensure!(
            self.at.as_ref().is_none_or(|at| at.starts_with('/') && self.contains.is_some()),
            "`at` is a JSON pointer such as /cluster/leader, and needs `contains`"
        );
        ensure!(
            self.equal.iter().flatten().all(|pointer| pointer.is_empty() || pointer.starts_with('/')),
            "`equal` takes two JSON pointers, such as /cluster/leader"
        );
        ensure!(
            self.contains != Some(Parts::Any(Vec::new())),
            "`contains` is empty, so no answer would match"
        );
        let contains = self.contains.take().map(|parts| match parts {
            Parts::One(part) => vec![part],
            Parts::Any(parts) => parts,
        });
        let conditions = Conditions { contains, at: self.at.take(), equal: self.equal.take() };
        let step = Step { on: self.on.clone(), action: self.action()?, conditions, timeout, within };
        if step.has_conditions() {
            ensure!(
                !step.only_connects(),
                "a bare tcp probe has no answer: contains and equal need say, redis or mongodb"
            );
            ensure!(
                !matches!(step.action, Action::Builtin(_)),
                "builtin has no answer: leave out contains and equal"
            );
        }
        Ok(step)
    }
}

fn method(name: &str) -> Result<Method> {
    const METHODS: [&str; 6] = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE"];
    let name = name.to_uppercase();
    ensure!(METHODS.contains(&name.as_str()), Unknown::new("method", &name, METHODS));
    Ok(name.parse()?)
}

impl TryFrom<Keys> for Step {
    type Error = String;

    fn try_from(keys: Keys) -> Result<Step, String> {
        keys.step().map_err(|error| format!("{error:#}"))
    }
}

/// Reads a step from the rest of a table that also has the `own` keys of a role. With `flatten` alone, serde would
/// ignore unknown keys.
pub(crate) fn beside<'de, D: Deserializer<'de>>(rest: D, own: &[&str]) -> Result<Step, D::Error> {
    const LIST: &str = "expected one of ";
    // YAML may give a key without a value.
    let rest = BTreeMap::<String, Option<toml::Value>>::deserialize(rest)?;
    let table: toml::Table = rest.into_iter().filter_map(|(key, value)| Some((key, value?))).collect();
    table.try_into().map_err(|error: toml::de::Error| {
        D::Error::custom(
            error.to_string().trim_end().replace(LIST, &format!("{LIST}`{}`, ", own.join("`, `"))),
        )
    })
}
