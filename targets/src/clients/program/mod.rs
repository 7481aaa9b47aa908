//! A client program or a test program, and the lines that it reads and writes.

mod complaints;
mod shared;

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use squall_history::{Op, Type};
use tokio::io::{AsyncWriteExt as _, BufReader};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};
use tokio::time::timeout;

use self::complaints::Complaints;
pub(crate) use self::shared::{Listener, Seat, SharedProgram, SharedPrograms};
use crate::clients::{big_integers, lines};
use crate::cluster::Unavailable;

/// How long to wait for a dying program's last error output, and then again for its exit.
const EXIT_GRACE: Duration = Duration::from_millis(200);

/// A running client program.
pub(crate) struct Program {
    pub(crate) child: Child,
    /// The word for it in messages.
    noun: &'static str,
    complaints: Complaints,
    pub(crate) input: ChildStdin,
    pub(crate) output: Output,
    asked: u64,
}

/// The standard output of a program.
pub(crate) struct Output(BufReader<ChildStdout>, Vec<u8>);

impl Output {
    /// The next line, or `None` at end of output. Cancel-safe.
    pub(crate) async fn next_line(&mut self) -> Result<Option<String>> {
        let line = lines::next_line(&mut self.0, &mut self.1).await.context("reading the client's answer")?;
        Ok((!line.is_empty()).then(|| line.trim_end().to_owned()))
    }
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

    /// Whether the program reports that its node refused the connection or did not answer. Most languages include the
    /// OS's wording for a refused connection in their error messages.
    pub(crate) fn lost_node(&self) -> bool {
        let refused = |error: &String| {
            let error = error.to_lowercase();
            error.contains("connection refused") || error.contains("econnrefused")
        };
        self.lost_node || self.error.as_ref().is_some_and(refused)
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
    pub(crate) fn start(
        argv: &[String],
        command: &mut Command,
        log: Option<std::path::PathBuf>,
    ) -> Result<Program> {
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .map_err(|error| {
                let folder = command.as_std().get_current_dir().map(|folder| folder.display().to_string());
                let what =
                    format!("starting the client {} in {}: {error}", argv[0], folder.unwrap_or_default());
                Unavailable::new(what, "install it here, or correct argv of [client] in the target file")
            })?;
        let input = child.stdin.take().context("the client has no input")?;
        let output =
            Output(BufReader::new(child.stdout.take().context("the client has no output")?), Vec::new());
        let complaints =
            Complaints::read(child.stderr.take().context("the client has no standard error")?, log);
        Ok(Program { child, noun: "client", complaints, input, output, asked: 0 })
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
        let _ = self.input.write_all(line.as_bytes()).await;
        loop {
            let Some(line) = self.output.next_line().await? else {
                return Err(self.ended().await);
            };
            let answer = Answer::parse(&line)?;
            if answer.id == self.asked {
                return Ok(answer);
            }
            if answer.id > self.asked {
                bail!("the client answered {}, which is not the id of any request", answer.id);
            }
        }
    }

    /// An error with the program's exit status and the last line of its standard error.
    pub(crate) async fn ended(&mut self) -> anyhow::Error {
        let last = self.complaints.last(EXIT_GRACE).await.unwrap_or_else(|| "no error output".to_owned());
        // A program closes its output shortly before it exits, and may also close it without exiting.
        let status = match timeout(EXIT_GRACE, self.child.wait()).await {
            Ok(Ok(status)) => status.to_string(),
            _ => "its output is closed".to_owned(),
        };
        anyhow!("the {} ended ({status}): {last}", self.noun)
    }
}
