//! The NATS JetStream client, using the text protocol. A stream holds the last value of each key, all elements of a
//! set, or logs.

mod log;
pub(super) mod maintenance;

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use async_trait::async_trait;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde_json::{Value, json};
use squall_history::CAS_MISMATCH;
use squall_node::lines::next_line;
use squall_workloads::{Client, Completion, Node, Op};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep};

use self::log::Reader;
use super::Purpose;
use super::connecting::{CHANGED, Connecting, Protocol};
use crate::clients::attempts;
use crate::clients::login::Login;
use crate::clients::messages::next_bytes;
use crate::clients::stream::{self, Stream};
use crate::clients::timeouts::Timeouts;

pub(super) const PORT: u16 = 4222;
pub(super) const OP_SETS: &[&str] = &["register", "register-delete", "set", "log"];

/// The number of set elements that are requested in one batch.
const AT_ONCE: u64 = 500;

/// JetStream error codes that operations expect.
const NO_MESSAGE: i64 = 10037;
const NO_STREAM: i64 = 10059;
/// The server is not clustered, so a stream cannot have replicas.
const ONE_SERVER: i64 = 10074;
/// The codes for a publish whose expected last sequence number is wrong. 10164 means that a competing message came
/// first but is not stored yet.
const WRONG_LAST_SEQUENCE: [i64; 2] = [10071, 10164];

pub(super) fn client(purpose: Purpose) -> Result<Box<dyn Client>> {
    Ok(Box::new(Connecting::new(Nats(purpose))))
}

struct Nats(Purpose);

struct Connection {
    stream: BufReader<Stream>,
    /// The prefix of reply subjects. Each request appends its number.
    inbox: String,
    asked: u64,
    /// The client's read positions in the logs.
    reader: Reader,
}

impl Connection {
    async fn open(mut stream: TcpStream, host: &str, run: &str, login: &Login) -> Result<Connection> {
        static OPENED: AtomicU64 = AtomicU64::new(0);
        // The server's INFO line is always in plain text. No byte after it may be consumed before the TLS handshake.
        while stream.read_u8().await? != b'\n' {}
        let stream = login.secure(stream, host).await?;
        let number = OPENED.fetch_add(1, Ordering::Relaxed);
        let inbox = format!("_INBOX.squall-{run}-{}-{number}", std::process::id());
        let mut connection =
            Connection { stream: BufReader::new(stream), inbox, asked: 0, reader: Reader::default() };
        let mut options =
            json!({"verbose": false, "pedantic": false, "headers": true, "no_responders": true});
        match (&login.user, &login.password) {
            (Some(user), _) => {
                options["user"] = json!(user);
                options["pass"] = json!(login.password());
            }
            (None, Some(token)) => options["auth_token"] = json!(token),
            (None, None) => {}
        }
        let hello = format!("CONNECT {options}\r\nSUB {}.* 1\r\nPING\r\n", connection.inbox);
        connection.stream.write_all(hello.as_bytes()).await?;
        while connection.line().await? != "PONG" {}
        Ok(connection)
    }

    /// Reads a protocol line. An `-ERR` line becomes an error, which ends the connection.
    async fn line(&mut self) -> Result<String> {
        let line = next_line(&mut self.stream, &mut Vec::new()).await?;
        if line.is_empty() {
            return Err(std::io::Error::from(std::io::ErrorKind::UnexpectedEof).into());
        }
        match line.trim_end() {
            error if error.starts_with("-ERR") => bail!("{error}"),
            line => Ok(line.to_owned()),
        }
    }

    /// Sends several requests to one subject and returns the replies in order. A request without responders yields
    /// `null`.
    async fn ask_all(&mut self, subject: &str, header: &str, payloads: &[String]) -> Result<Vec<Value>> {
        let first = self.asked + 1;
        let mut requests = Vec::new();
        for payload in payloads {
            self.asked += 1;
            let (reply, length) = (format!("{}.{}", self.inbox, self.asked), payload.len());
            let head = match header {
                "" => format!("PUB {subject} {reply} {length}\r\n"),
                header => {
                    let header = format!("NATS/1.0\r\n{header}\r\n\r\n");
                    format!("HPUB {subject} {reply} {} {}\r\n{header}", header.len(), header.len() + length)
                }
            };
            requests.extend(head.bytes().chain(payload.bytes()).chain(*b"\r\n"));
        }
        self.stream.write_all(&requests).await?;
        let mut answers = vec![None; payloads.len()];
        while answers.iter().any(Option::is_none) {
            let line = self.line().await?;
            let words: Vec<&str> = line.split_ascii_whitespace().collect();
            let (subject, total, header) = match words[..] {
                ["MSG", subject, _, total] => (subject, total, "0"),
                ["HMSG", subject, _, header, total] => (subject, total, header),
                ["PING"] => {
                    self.stream.write_all(b"PONG\r\n").await?;
                    continue;
                }
                _ => continue,
            };
            let body = next_bytes(&mut self.stream, total.parse::<usize>()?.saturating_add(2)).await?;
            let text = body.get(header.parse()?..).unwrap_or_default().trim_ascii_end();
            let answer = if text.is_empty() { Value::Null } else { serde_json::from_slice(text)? };
            let number: u64 = subject.rsplit('.').next().unwrap_or_default().parse()?;
            // Other numbers belong to late replies to abandoned requests.
            let slot = number.checked_sub(first).and_then(|at| answers.get_mut(at as usize));
            slot.into_iter().for_each(|slot| *slot = Some(answer.clone()));
        }
        Ok(answers.into_iter().flatten().collect())
    }

    async fn ask(&mut self, subject: &str, header: &str, payload: &str) -> Result<Value> {
        Ok(self.ask_all(subject, header, &[payload.to_owned()]).await?.remove(0))
    }
}

/// The value of the option `replicas`; 1 for a target file without that option.
fn replicas(option: &str) -> Result<u64> {
    match option.parse() {
        Ok(replicas @ 1..=5) => Ok(replicas),
        _ if option.is_empty() => Ok(1),
        _ => bail!("option replicas is a number from 1 to 5, not {option:?}"),
    }
}

/// The JetStream error code in a reply; 0 if there is none.
fn error(answer: &Value) -> i64 {
    answer["error"]["err_code"].as_i64().unwrap_or(0)
}

/// The message in a reply to `MSG.GET`; `None` if the stream has no such message.
fn message_in(answer: &Value) -> Result<Option<&Value>> {
    match &answer["message"] {
        Value::Null if error(answer) == NO_MESSAGE => Ok(None),
        Value::Null => bail!("unexpected JetStream reply: {answer}"),
        message => Ok(Some(message)),
    }
}

/// The JSON payload of a message; null for the empty message that marks a deleted key.
fn data(message: &Value) -> Result<Value> {
    match message["data"].as_str() {
        None | Some("") => Ok(Value::Null),
        Some(text) => Ok(serde_json::from_slice(&BASE64.decode(text)?)?),
    }
}

/// The completion of a publish, according to the stream's acknowledgement.
fn stored(answer: &Value) -> Completion {
    match answer {
        Value::Null => Completion::fail("no stream responded"),
        answer if WRONG_LAST_SEQUENCE.contains(&error(answer)) => Completion::fail(CHANGED),
        answer if answer["error"].is_null() && answer["seq"].is_u64() => Completion::ok(),
        answer => Completion::info(answer["error"]["description"].as_str().unwrap_or("no acknowledgement")),
    }
}

impl Nats {
    fn stream(&self) -> String {
        self.0.key(&self.0.op_set).replace('/', "-")
    }

    fn subject(&self, name: &str) -> String {
        format!("{}.{name}", self.stream())
    }

    /// Queries the stream that the set-up has created. `None` if the stream has vanished: reads then return no data, so
    /// that the checkers report the loss.
    async fn ask_stream(
        &self,
        connection: &mut Connection,
        method: &str,
        body: &str,
    ) -> Result<Option<Value>> {
        // A cluster may answer "stream not found" for a moment while it elects a leader.
        let deadline = Instant::now() + self.0.timeouts.answer / 2;
        loop {
            let answer =
                connection.ask(&format!("$JS.API.STREAM.{method}.{}", self.stream()), "", body).await?;
            if error(&answer) != NO_STREAM {
                return Ok(Some(answer));
            }
            if Instant::now() > deadline {
                return Ok(None);
            }
            sleep(Duration::from_millis(200)).await;
        }
    }

    /// The last value of a key and its sequence number, which is 0 if the key was never written.
    async fn last(&self, connection: &mut Connection, subject: &str) -> Result<(Value, u64)> {
        let request = json!({"last_by_subj": subject}).to_string();
        let Some(answer) = self.ask_stream(connection, "MSG.GET", &request).await? else {
            return Ok((Value::Null, 0));
        };
        let Some(message) = message_in(&answer)? else { return Ok((Value::Null, 0)) };
        Ok((data(message)?, message["seq"].as_u64().context("missing sequence number")?))
    }

    /// Publishes a message. With `after`, it is stored only if the subject's last sequence number equals `after`.
    async fn store(
        &self,
        connection: &mut Connection,
        subject: &str,
        value: &str,
        after: Option<u64>,
    ) -> Result<Completion> {
        let header =
            after.map_or_else(String::new, |last| format!("Nats-Expected-Last-Subject-Sequence: {last}"));
        Ok(stored(&connection.ask(subject, &header, value).await?))
    }

    async fn elements(&self, connection: &mut Connection) -> Result<Vec<Value>> {
        let Some(answer) = self.ask_stream(connection, "INFO", "").await? else { return Ok(Vec::new()) };
        let number = |name: &str| answer["state"][name].as_u64();
        let (Some(first), Some(last)) = (number("first_seq"), number("last_seq")) else {
            bail!("unexpected JetStream reply: {answer}")
        };
        let get = format!("$JS.API.STREAM.MSG.GET.{}", self.stream());
        let scratch = self.subject(maintenance::SCRATCH);
        let (mut elements, mut next) = (Vec::new(), Some(first.max(1)));
        while let Some(from) = next.filter(|&from| from <= last) {
            let to = from.saturating_add(AT_ONCE - 1).min(last);
            let asked = Vec::from_iter((from..=to).map(|seq| json!({"seq": seq}).to_string()));
            let answers = connection.ask_all(&get, "", &asked).await?;
            for answer in &answers {
                if let Some(message) = message_in(answer)?.filter(|message| message["subject"] != scratch) {
                    elements.push(data(message)?);
                }
            }
            next = to.checked_add(1);
            // Skip a gap in one step: a damaged server may name a last sequence number that is far beyond its messages.
            if to < last && answers.iter().all(|answer| answer["message"].is_null()) {
                let request = json!({"seq": to + 1, "next_by_subj": self.subject("all")}).to_string();
                let answer = connection.ask(&get, "", &request).await?;
                let Some(message) = message_in(&answer)? else { break };
                next = next.max(message["seq"].as_u64());
            }
        }
        Ok(elements)
    }
}

#[async_trait]
impl Protocol for Nats {
    type Connection = Connection;

    fn timeouts(&self) -> Timeouts {
        self.0.timeouts
    }

    async fn connect(&self, node: &Node) -> Result<Connection> {
        let stream = stream::connect(self.0.address(node, PORT)).await?;
        Connection::open(stream, &self.0.endpoints.host(node), &self.0.run, &self.0.login).await
    }

    async fn set_up(&self, connection: &mut Connection) -> Result<(), attempts::Failure> {
        let stream = self.stream();
        let mut replicas = replicas(self.0.option("replicas"))?;
        let kept = if ["set", "log"].contains(&self.0.op_set.as_str()) { -1 } else { 1 };
        loop {
            let config = json!({
                "name": stream, "subjects": [self.subject(">")], "num_replicas": replicas, "storage": "file",
                "retention": "limits", "discard": "old", "max_msgs_per_subject": kept, "max_msgs": -1, "max_bytes": -1,
            });
            let create = format!("$JS.API.STREAM.CREATE.{stream}");
            let answer = connection.ask(&create, "", &config.to_string()).await?;
            if answer["config"].is_object() {
                return Ok(());
            }
            if error(&answer) != ONE_SERVER || replicas == 1 {
                return Err(attempts::not_yet(anyhow!("the stream cannot be created: {answer}")));
            }
            replicas = 1;
        }
    }

    async fn clean_up(&self, connection: &mut Connection) -> Result<bool> {
        let answer = connection.ask(&format!("$JS.API.STREAM.DELETE.{}", self.stream()), "", "").await?;
        Ok(answer["success"] == true || error(&answer) == NO_STREAM)
    }

    async fn perform(&self, connection: &mut Connection, op: &Op) -> Result<Completion> {
        if self.0.op_set == "log" {
            return self.perform_on_log(connection, op).await;
        }
        let pair = match (&*op.f, &op.value) {
            ("add", element) => {
                return self.store(connection, &self.subject("all"), &element.to_string(), None).await;
            }
            ("read", Value::Null) => return Ok(Completion::value(self.elements(connection).await?)),
            (_, Value::Array(pair)) if pair.len() == 2 => pair,
            _ => bail!("the NATS client does not support {op}"),
        };
        let subject = self.subject(&pair[0].to_string());
        match (&*op.f, &pair[1]) {
            ("read", _) => {
                let (value, _) = self.last(connection, &subject).await?;
                Ok(Completion::value(json!([pair[0], value])))
            }
            ("write", value) => self.store(connection, &subject, &value.to_string(), None).await,
            ("delete", _) => self.store(connection, &subject, "", None).await,
            ("cas", Value::Array(values)) if values.len() == 2 => {
                let (value, number) = self.last(connection, &subject).await?;
                if value != values[0] {
                    return Ok(Completion::fail(CAS_MISMATCH));
                }
                self.store(connection, &subject, &values[1].to_string(), Some(number)).await
            }
            _ => bail!("the NATS client does not support {op}"),
        }
    }
}
