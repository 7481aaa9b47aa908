//! Performs a step on a node.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use squall_history::text::one_line;
use squall_history::{Op, Type};
use squall_workloads::Node;
use tokio::time::timeout;

use super::command::{Command, Place};
use super::http::Connections;
use super::logged::{self, Log, Outcome};
use super::tcp::over_tcp;
use super::{Action, Answer, Message, Query, Step, Words};
use crate::clients::drivers;
use crate::clients::drivers::{Purpose, mongodb, resp};
use crate::clients::timeouts::Timeouts;
use crate::cluster::TestCalls;

/// The most characters of a server's answer that an error quotes.
const QUOTE_MAX: usize = 200;

/// The time limit of a request for which neither the step nor its role has one.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The same for a command, which may have to load a runtime, and for a client that has to log in.
const SLOW_TIMEOUT: Duration = Duration::from_secs(5);

/// Everything about a node that a step needs.
pub(crate) struct Site {
    /// The node, with the address at which clients reach it.
    pub(crate) node: Node,
    pub(crate) place: Place,
    /// The variables of a command, besides its own.
    pub(crate) env: BTreeMap<String, String>,
    /// The login, the host names and the options of built-in clients.
    pub(crate) purpose: Purpose,
    pub(crate) connections: Connections,
    /// Watches the calls of a logged command on the controller.
    pub(crate) test_calls: Option<TestCalls>,
}

/// A step without placeholders, and its site. It borrows nothing, so that it can run beside other work.
pub(crate) struct Job {
    pub(crate) step: Step,
    pub(crate) site: Site,
}

impl Job {
    /// Finds the mistakes that show without performing the step.
    pub(crate) fn check(&self) -> Result<()> {
        match &self.step.action {
            Action::Command { words, env, .. } => self.command(words, env).map(drop),
            _ => Ok(()),
        }
    }

    /// Makes one attempt. `usual` is the role's time limit for a step without `timeout`.
    ///
    /// # Errors
    /// There was no answer, or a command or a query failed.
    pub(crate) async fn ask(&self, usual: Option<Duration>) -> Result<Answer> {
        let (Site { node, purpose, connections, .. }, action) = (&self.site, &self.step.action);
        let is_quick = matches!(action, Action::Http(_) | Action::Tcp(..));
        let limit = self.step.timeout.or(usual).unwrap_or(if is_quick { TIMEOUT } else { SLOW_TIMEOUT });
        let text = match action {
            Action::Command { words, env, .. } => self.command(words, env)?.output(limit).await?,
            Action::Http(request) => {
                let fetched = connections.fetch(request, node, purpose, limit).await;
                let (status, text) = fetched.with_context(|| request.url.clone())?;
                if !status.is_success() {
                    return Ok(Answer { is_yes: false, text: format!("{status} {text}") });
                }
                text
            }
            Action::Query(query) => limited(limit, self.query(query, limit)).await?,
            Action::Tcp(port, message) => {
                return self.send(*port, message, limit).await.with_context(|| format!("port {port}"));
            }
            Action::Builtin(name) => {
                limited(limit, drivers::run_builtin(name, purpose.clone(), node)).await?;
                String::new()
            }
        };
        Ok(self.answer(text))
    }

    /// Like [`ask`](Job::ask), for a step that must succeed. Returns the response.
    pub(crate) async fn require(&self, usual: Option<Duration>) -> Result<String> {
        let answer = self.ask(usual).await?;
        ensure!(answer.is_yes, self.complaint(answer));
        Ok(answer.text)
    }

    /// Describes an answer that is not the expected one.
    pub(crate) fn complaint(&self, answer: Answer) -> String {
        format!("unexpected answer: {}", quoted(&answer.text))
    }

    /// Makes one attempt that may last long, and gives it up when `stop` completes. A command writes to the log, and
    /// has no time limit but its own. `usual` is that of a request.
    ///
    /// # Errors
    /// A command cannot be started, or its agent does not answer.
    pub(crate) async fn follow(
        &self,
        log: &mut Log,
        usual: Duration,
        stop: impl Future<Output = ()>,
    ) -> Result<Outcome> {
        let outcome_of = |answer: Answer| {
            if answer.text.is_empty() && matches!(self.step.action, Action::Tcp(_, Message::Line(_))) {
                Outcome::Unanswered(anyhow!("{self}: the connection was closed without an answer"))
            } else if answer.is_yes {
                Outcome::Succeeded(answer.text)
            } else {
                Outcome::Unexpected(self.complaint(answer))
            }
        };
        let Action::Command { words, env, .. } = &self.step.action else {
            return Ok(tokio::select! {
                biased;
                answer = self.ask(Some(usual)) => answer.map_or_else(Outcome::Unanswered, outcome_of),
                () = stop => Outcome::Stopped,
            });
        };
        let mut passed = None;
        let stop = async {
            match self.step.timeout {
                Some(limit) => passed = timeout(limit, stop).await.is_err().then_some(limit),
                None => stop.await,
            }
        };
        let outcome =
            logged::run(self.command(words, env)?, self.site.test_calls.as_ref(), log, stop).await?;
        Ok(match (outcome, passed) {
            (Outcome::Stopped, Some(limit)) => Outcome::Unanswered(timed_out(limit)),
            (Outcome::Succeeded(text), _) => outcome_of(self.answer(text)),
            (outcome, _) => outcome,
        })
    }

    fn answer(&self, text: String) -> Answer {
        Answer { is_yes: self.step.conditions.hold(&text), text }
    }

    fn command(&self, words: &Words, own: &BTreeMap<String, String>) -> Result<Command<'_>> {
        Command::new(words, &self.site.place, self.site.env.clone().into_iter().chain(own.clone()).collect())
    }

    /// Runs a query on a connection of its own, and returns its rows as JSON.
    async fn query(&self, query: &Query, limit: Duration) -> Result<String> {
        let (node, mut purpose) = (&self.site.node, self.site.purpose.clone());
        purpose.timeouts = Timeouts::of_run(limit);
        purpose.login.database = query.database.clone().or(purpose.login.database);
        if query.port.is_some() {
            Arc::make_mut(&mut purpose.declared).port = query.port;
            purpose.endpoints = purpose.endpoints.only_host_of(node);
        }
        let driver = drivers::find(query.driver.as_deref().context("the query needs `driver`")?)?;
        let mut client = (driver.client)(purpose)?.open(node).await?;
        let done = client.invoke(&Op::new(drivers::QUERY).value(query.sql.as_str())).await?;
        ensure!(done.kind == Type::Ok, "{}: {}", node.name, done.error.unwrap_or_default());
        Ok(done.value.unwrap_or_default().to_string())
    }

    async fn send(&self, port: u16, message: &Message, limit: Duration) -> Result<Answer> {
        let Site { node, purpose: Purpose { endpoints, login, .. }, .. } = &self.site;
        let (address, name) = (SocketAddr::from((node.ip, port)), endpoints.host(node));
        let holds = |text: &str| self.step.conditions.hold(text);
        let (is_ok, text) = match message {
            Message::Nothing => return Ok(over_tcp(address, None, holds, limit).await?),
            Message::Line(line) => return Ok(over_tcp(address, Some(line), holds, limit).await?),
            Message::Redis(words) => {
                timeout(limit, resp::probe(address, &name, login, words.clone())).await??
            }
            Message::Mongodb(command) => {
                timeout(limit, mongodb::probe(address, &name, login, command)).await??
            }
        };
        Ok(Answer { is_yes: is_ok && holds(&text), text })
    }
}

/// The start of a server's answer as one line, without control characters.
pub(crate) fn quoted(answer: &str) -> String {
    one_line(&answer.replace(char::is_control, " "), QUOTE_MAX)
}

impl fmt::Display for Job {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.step)
    }
}

/// Gives up on `work` after `limit`.
pub(crate) async fn limited<T>(limit: Duration, work: impl Future<Output = Result<T>>) -> Result<T> {
    timeout(limit, work).await.map_err(|_| timed_out(limit))?
}

fn timed_out(limit: Duration) -> anyhow::Error {
    anyhow!("timed out after {} s", limit.as_secs_f64())
}
