//! Steps: the commands, HTTP requests, queries and lines over TCP that a target file describes.
//!
//! Probes, set-up, procedures, maintenance, rules and loads are *roles* of the same [`Step`]. A role chooses the node,
//! the working folder and the default time limit, and decides what a failure means. A [`Job`] performs the step.

mod command;
mod command_line;
mod http;
mod job;
mod keys;
mod logged;
pub(crate) mod places;
pub(crate) mod tail;
mod tcp;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use reqwest::Method;
use serde::Deserialize;
use serde_json::Value;
use squall_history::Unknown;

pub(crate) use self::command::{COMMAND_MAX, Place};
pub use self::command_line::command_line;
pub(crate) use self::http::Connections;
pub(crate) use self::job::{Job, Site, limited, quoted};
pub(crate) use self::keys::{Keys, beside};
pub(crate) use self::logged::{Log, Outcome};

/// An action, with its place, its time limits and the conditions on its response. [`Keys`] documents the fields.
#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "Keys")]
pub(crate) struct Step {
    pub(crate) action: Action,
    conditions: Conditions,
    pub(crate) on: Option<String>,
    pub(crate) timeout: Option<Duration>,
    pub(crate) within: Option<Duration>,
}

#[derive(Clone, Debug)]
pub(crate) enum Action {
    Command {
        words: Words,
        runs: Runs,
        env: BTreeMap<String, String>,
    },
    Http(Request),
    Query(Query),
    Tcp(u16, Message),
    /// The name of an operation that a driver implements.
    Builtin(String),
}

#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(untagged, expecting = "a command, or a list of a program and its arguments")]
pub(crate) enum Words {
    Line(String),
    List(Vec<String>),
}

/// Where a file wants a command to run.
#[derive(Clone, Debug)]
pub(crate) enum Runs {
    OnController,
    /// On the step's node, beside the process that the role chooses.
    OnNode,
    /// Beside the service or process of this name.
    In(String),
}

#[derive(Clone, Debug)]
pub(crate) struct Request {
    method: Method,
    url: String,
    headers: BTreeMap<String, String>,
    body: Option<String>,
}

#[derive(Clone, Debug)]
pub(crate) struct Query {
    sql: String,
    pub(crate) driver: Option<String>,
    pub(crate) port: Option<u16>,
    pub(crate) database: Option<String>,
}

/// The data that is sent to a TCP port.
#[derive(Clone, Debug)]
pub(crate) enum Message {
    /// The port need only accept the connection.
    Nothing,
    Line(String),
    Redis(Vec<String>),
    Mongodb(String),
}

#[derive(Clone, Debug, Default, PartialEq)]
struct Conditions {
    contains: Option<Vec<String>>,
    at: Option<String>,
    equal: Option<[String; 2]>,
}

/// A node's answer.
pub(crate) struct Answer {
    /// Whether it is the expected answer.
    pub(crate) is_yes: bool,
    pub(crate) text: String,
}

impl Step {
    /// A program with its arguments, which must succeed.
    pub(crate) fn command(words: Vec<String>, runs: Runs) -> Step {
        let action = Action::Command { words: Words::List(words), runs, env: BTreeMap::new() };
        Step { action, conditions: Conditions::default(), on: None, timeout: None, within: None }
    }

    /// Checks that `in` names one of these services or processes. Without any, the environment refuses the step.
    pub(crate) fn check(&self, processes: &[&str]) -> Result<()> {
        match self.runs() {
            Some(Runs::In(name)) if !processes.is_empty() => check_process(processes, name).context("in"),
            _ => Ok(()),
        }
    }

    /// Where the step runs, if it is a command.
    pub(crate) fn runs(&self) -> Option<&Runs> {
        if let Action::Command { runs, .. } = &self.action { Some(runs) } else { None }
    }

    pub(crate) fn is_on_node(&self) -> bool {
        matches!(self.runs(), Some(Runs::OnNode | Runs::In(_)))
    }

    pub(crate) fn is_query(&self) -> bool {
        matches!(self.action, Action::Query(_))
    }

    pub(crate) fn only_connects(&self) -> bool {
        matches!(self.action, Action::Tcp(_, Message::Nothing))
    }

    pub(crate) fn has_conditions(&self) -> bool {
        self.conditions != Conditions::default()
    }

    /// Whether the step is known to be harmless if it takes effect twice: a GET, or a bare connection.
    pub(crate) fn is_idempotent(&self) -> bool {
        self.only_connects() || matches!(&self.action, Action::Http(request) if request.method == Method::GET)
    }

    /// The texts that may hold placeholders.
    fn texts(&mut self) -> Vec<&mut String> {
        let mut texts: Vec<_> = self.conditions.contains.iter_mut().flatten().collect();
        match &mut self.action {
            Action::Command { words: Words::Line(line), env, .. } => {
                texts.extend(env.values_mut().chain([line]))
            }
            Action::Command { words: Words::List(words), env, .. } => {
                texts.extend(env.values_mut().chain(words))
            }
            Action::Http(Request { url, headers, body, .. }) => {
                texts.extend(headers.values_mut().chain(body).chain([url]))
            }
            Action::Query(query) => texts.push(&mut query.sql),
            Action::Tcp(_, Message::Line(text) | Message::Mongodb(text)) => texts.push(text),
            Action::Tcp(_, Message::Redis(words)) => texts.extend(words),
            Action::Tcp(_, Message::Nothing) | Action::Builtin(_) => {}
        }
        texts
    }

    /// Whether the step has this text, such as a placeholder.
    pub(crate) fn mentions(&self, part: &str) -> bool {
        self.clone().texts().iter().any(|text| text.contains(part))
    }

    /// Replaces the placeholders.
    pub(crate) fn filled(mut self, fill: impl Fn(&str) -> String) -> Step {
        for text in self.texts() {
            *text = fill(text);
        }
        self
    }

    /// The node's port that the step connects to, if it can be determined.
    pub(crate) fn port(&self) -> Option<u16> {
        match &self.action {
            Action::Command { words, .. } => words.texts().iter().find_map(|word| port_in(word)),
            Action::Http(request) => port_in(&request.url),
            Action::Query(query) => query.port,
            Action::Tcp(port, _) => Some(*port),
            Action::Builtin(_) => None,
        }
    }

    /// Replaces the port `usual` with `port`.
    pub(crate) fn moved(mut self, usual: u16, port: u16) -> Step {
        let moved = |word: &str| moved(word, usual, port);
        match &mut self.action {
            Action::Command { words: Words::Line(line), .. } => {
                *line = line.split(' ').map(moved).collect::<Vec<_>>().join(" ")
            }
            Action::Command { words: Words::List(words), .. } => {
                *words = words.iter().map(|word| moved(word)).collect()
            }
            Action::Http(request) => request.url = moved(&request.url),
            Action::Tcp(asked, _) | Action::Query(Query { port: Some(asked), .. }) if *asked == usual => {
                *asked = port
            }
            Action::Tcp(..) | Action::Query(_) | Action::Builtin(_) => {}
        }
        self
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.action {
            Action::Command { words, .. } => f.write_str(&words.texts().join(" ")),
            Action::Http(request) => f.write_str(&request.url),
            Action::Query(query) => f.write_str(&query.sql),
            Action::Tcp(port, Message::Nothing | Message::Line(_)) => write!(f, "port {port}"),
            Action::Tcp(port, Message::Redis(words)) => write!(f, "{} at port {port}", words.join(" ")),
            Action::Tcp(port, Message::Mongodb(command)) => write!(f, "{command} at port {port}"),
            Action::Builtin(name) => f.write_str(name),
        }
    }
}

impl Words {
    fn texts(&self) -> &[String] {
        match self {
            Words::Line(line) => std::slice::from_ref(line),
            Words::List(words) => words,
        }
    }
}

impl Conditions {
    fn hold(&self, response: &str) -> bool {
        let json = || serde_json::from_str::<Value>(response).unwrap_or_default();
        let selected =
            self.at.as_ref().map(|at| json().pointer(at).map(Value::to_string).unwrap_or_default());
        let searched = selected.as_deref().unwrap_or(response);
        let are_equal = |[one, other]: &[String; 2]| {
            let json = json();
            json.pointer(one).is_some_and(|value| json.pointer(other) == Some(value))
        };
        self.contains.as_ref().is_none_or(|parts| parts.iter().any(|part| searched.contains(part)))
            && self.equal.as_ref().is_none_or(are_equal)
    }
}

/// Checks that one of the processes has this name.
pub(crate) fn check_process(processes: &[&str], name: &str) -> Result<()> {
    ensure!(processes.contains(&name), Unknown::new("service or process", name, processes.iter().copied()));
    Ok(())
}

/// Replaces the port `usual` with `port` in a command argument or a URL.
fn moved(word: &str, usual: u16, port: u16) -> String {
    match word.parse() == Ok(usual) {
        true => port.to_string(),
        false if port_in(word) == Some(usual) => {
            word.replace(&format!("{{ip}}:{usual}"), &format!("{{ip}}:{port}"))
        }
        false => word.to_owned(),
    }
}

/// The port in `…{ip}:7000…`.
fn port_in(word: &str) -> Option<u16> {
    word.split_once("{ip}:")?.1.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()
}
