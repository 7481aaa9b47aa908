//! A client program or a test program, and the lines that it reads and writes.

mod exception;
mod log;
mod shared;

use std::fmt;
use std::os::unix::process::ExitStatusExt as _;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use nix::libc;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use squall_history::text::shortened;
use squall_history::{CLIENT_MISTAKE, Op, Type};
use squall_node::lines::{Intake, LineProgram};
use tokio::process::Command;
use tokio::sync::mpsc::UnboundedSender;

pub(crate) use self::exception::is_lost_connection;
use self::log::ErrorLog;
pub(crate) use self::shared::{Listener, Seat, SharedProgram, SharedPrograms};
use crate::agent::logs::error_line;
use crate::clients::big_integers;
use crate::cluster::Unavailable;

/// The length at which the last line of a program's standard error is cut.
const LINE_CHARS: usize = 4096;

/// The signals that a program gets for its own errors.
const CRASHES: [i32; 5] = [libc::SIGABRT, libc::SIGBUS, libc::SIGFPE, libc::SIGILL, libc::SIGSEGV];

/// The reason why a program answers no more.
#[derive(Clone, Debug)]
pub(crate) struct Broken {
    why: String,
    /// Whether it has died of its own exception, or has broken the protocol.
    pub(crate) is_mistake: bool,
}

impl Broken {
    fn mistake(why: impl fmt::Display) -> Broken {
        Broken { why: format!("{why:#}"), is_mistake: true }
    }
}

impl fmt::Display for Broken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.why)
    }
}

impl std::error::Error for Broken {}

/// A running client program. Dropping this kills it.
pub(crate) struct Program {
    process: LineProgram,
    input: UnboundedSender<String>,
    /// The word for it in messages.
    noun: &'static str,
    asked: u64,
}

/// A request to a client program. The field order is guaranteed, so that a shell script can extract the id easily.
#[derive(Serialize)]
pub(crate) struct Probe<'a> {
    pub(crate) id: u64,
    pub(crate) f: &'a str,
    pub(crate) value: &'a Value,
    /// The number of the requesting client, if several clients share the program.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) client: Option<u64>,
}

impl Probe<'_> {
    /// Serializes the request as one line.
    pub(crate) fn line(&self) -> Result<String> {
        Ok(big_integers::unquoted(&serde_json::to_string(self)?) + "\n")
    }
}

/// A client program's response.
#[derive(Deserialize)]
pub(crate) struct Answer {
    pub(crate) id: u64,
    #[serde(rename = "type")]
    pub(crate) outcome: Outcome,
    #[serde(default, deserialize_with = "given")]
    pub(crate) value: Option<Value>,
    #[serde(default)]
    pub(crate) error: Option<String>,
    #[serde(default)]
    lost_node: bool,
}

impl Answer {
    /// Parses a response line.
    ///
    /// # Errors
    /// If the line is not a valid response.
    pub(crate) fn parse(line: &str) -> Result<Answer> {
        serde_json::from_str(&big_integers::quoted(line)).with_context(|| {
            format!(
                "the program must answer with a line of JSON, not {:?}",
                String::from_iter(line.chars().take(500).chain(line.chars().nth(500).map(|_| '…')))
            )
        })
    }

    /// The returned value. A null counts as no value, except for `dequeue`, where it means that the queue is empty.
    pub(crate) fn value(&self, op: &Op) -> Option<Value> {
        self.value.clone().filter(|value| !value.is_null() || op.f == "dequeue")
    }

    /// The error, if the program reports an exception of its own.
    pub(crate) fn mistake(&self) -> Option<&str> {
        let error = self.error.as_deref().filter(|_| !matches!(self.outcome, Outcome::Ok))?;
        error.strip_prefix(CLIENT_MISTAKE).or(exception::is_mistake(error).then_some(error))
    }

    /// Whether the program reports that its node refused the connection or did not answer. Most languages include the
    /// OS's wording for a refused connection in their error messages.
    pub(crate) fn lost_node(&self) -> bool {
        let error = self.error.as_deref().unwrap_or_default().to_lowercase();
        self.lost_node || error.contains("connection refused") || error.contains("econnrefused")
    }
}

/// Deserializes a present field as `Some`, even if its value is null.
fn given<'de, D: Deserializer<'de>>(value: D) -> Result<Option<Value>, D::Error> {
    Value::deserialize(value).map(Some)
}

/// How the operation ended.
#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Outcome {
    Ok,
    Fail,
    Info,
}

impl From<Outcome> for Type {
    fn from(outcome: Outcome) -> Type {
        match outcome {
            Outcome::Ok => Type::Ok,
            Outcome::Fail => Type::Fail,
            Outcome::Info => Type::Info,
        }
    }
}

impl Program {
    /// Starts the program. Its standard error is also written to `log`.
    pub(crate) fn start(argv: &[String], command: &mut Command, log: Option<PathBuf>) -> Result<Program> {
        let (process, input) = LineProgram::start(command, ErrorLog::new(log), error_line::OUTPUT_MAX)
            .map_err(|error| {
                let folder = command.as_std().get_current_dir().map(|folder| folder.display().to_string());
                let what =
                    format!("starting the client {} in {}: {error}", argv[0], folder.unwrap_or_default());
                Unavailable::new(what, "install it here, or correct argv of [client] in the target file")
            })?;
        Ok(Program { process, input, noun: "client", asked: 0 })
    }

    pub(crate) fn intake(&self) -> Intake {
        self.process.intake()
    }

    /// Sets the word for the program in messages.
    pub(crate) fn called(self, noun: &'static str) -> Program {
        Program { noun, ..self }
    }

    /// Sends an operation and waits for the response.
    pub(crate) async fn ask(&mut self, op: &Op) -> Result<Answer> {
        self.asked += 1;
        let line = Probe { id: self.asked, f: &op.f, value: &op.value, client: None }.line()?;
        // Ignore a broken pipe: the program's last output makes a better error message.
        let _ = self.input.send(line);
        loop {
            let answer = Answer::parse(&self.next_line().await?).map_err(Broken::mistake)?;
            if answer.id == self.asked {
                return Ok(answer);
            }
            if answer.id > self.asked {
                let why = format!("the client answered {}, which is not the id of any request", answer.id);
                return Err(Broken::mistake(why).into());
            }
        }
    }

    /// Kills the program, and waits until it has exited.
    pub(crate) async fn close(mut self) {
        // This fails only if it has exited already.
        let _ = self.process.kill().await;
    }

    /// The next line of the program.
    ///
    /// # Errors
    /// The line is too long, or the output has ended. The error then has the program's exit status, and its exception
    /// or the last line of its standard error.
    async fn next_line(&mut self) -> Result<String, Broken> {
        let line = self.process.next_line().await.context("reading the client's answer");
        if let Some(line) = line.map_err(Broken::mistake)? {
            return Ok(line);
        }
        let ending = self.process.ending().await;
        let errors = String::from_utf8_lossy(&ending.errors);
        let has_failed = ending.status.is_none_or(|status| !status.success());
        let cause = error_line::of_output(&ending.errors).filter(|_| has_failed);
        if let Some(cause) = cause.filter(|cause| exception::is_own_exception(&errors, cause)) {
            return Err(Broken::mistake(format!("the {} {ending}: {cause}", self.noun)));
        }
        let last = errors.lines().rfind(|line| !line.trim().is_empty()).unwrap_or("no error output");
        let signal = ending.status.and_then(|status| status.signal());
        Err(Broken {
            why: format!("the {} {ending}: {}", self.noun, shortened(last, LINE_CHARS)),
            is_mistake: signal.is_some_and(|signal| CRASHES.contains(&signal))
                && !is_lost_connection(&errors),
        })
    }
}
