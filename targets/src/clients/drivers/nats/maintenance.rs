//! Maintenance operations on the workload's stream, and the removal of a server. None of them removes a message of the
//! workload.

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::{Value, json};
use squall_node::lines::next_line;
use squall_workloads::Node;
use tokio::io::{AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;

use super::super::Purpose;
use super::super::connecting::Protocol as _;
use super::{Connection, Nats, PORT};
use crate::clients::messages::next_bytes;

pub(in crate::clients::drivers) const OPERATIONS: &[&str] = &[
    "nats-update-stream",
    "nats-step-down",
    "nats-purge",
    "nats-snapshot",
    "nats-remove-server",
    "nats-is-replicated",
];

/// The last token of the subject that `nats-purge` fills and empties. No workload uses it.
pub(super) const SCRATCH: &str = "scratch";

/// Runs one of [`OPERATIONS`] through a connection to this node.
pub(in crate::clients::drivers) async fn run(name: &str, purpose: Purpose, node: &Node) -> Result<()> {
    if name == "nats-remove-server" {
        return remove_server(purpose, node).await;
    }
    let nats = Nats(purpose);
    let connection = &mut nats.connect(node).await?;
    match name {
        "nats-update-stream" => {
            let mut config = nats.api(connection, "INFO", Value::Null).await?["config"].take();
            ensure!(config.is_object(), "the stream has no configuration");
            // The description must change, or the server may have nothing to store.
            let previous = config["description"].as_str().and_then(|text| text.parse::<u64>().ok());
            config["description"] = json!(previous.unwrap_or(0).wrapping_add(1).to_string());
            nats.api(connection, "UPDATE", config).await.map(drop)
        }
        "nats-step-down" => nats.api(connection, "LEADER.STEPDOWN", Value::Null).await.map(drop),
        "nats-purge" => {
            let subject = nats.subject(SCRATCH);
            connection.ask_all(&subject, "", &vec![json!("x".repeat(1000)).to_string(); 10]).await?;
            nats.api(connection, "PURGE", json!({"filter": subject})).await.map(drop)
        }
        "nats-is-replicated" => {
            let info = nats.api(connection, "INFO", Value::Null).await?;
            let followers = info["cluster"]["replicas"].as_array().into_iter().flatten();
            let current = followers.filter(|it| it["current"] == true).count() as u64 + 1;
            let wanted = info["config"]["num_replicas"].as_u64().unwrap_or(1);
            ensure!(current >= wanted, "{current} of the stream's {wanted} replicas are current");
            Ok(())
        }
        "nats-snapshot" => nats.snapshot(connection).await,
        _ => bail!("NATS has no built-in operation {name}"),
    }
}

/// Removes the server on this node from JetStream. That needs the system account, as the built-in target defines it.
async fn remove_server(mut purpose: Purpose, node: &Node) -> Result<()> {
    let info =
        next_line(&mut BufReader::new(TcpStream::connect((node.ip, PORT)).await?), &mut Vec::new()).await?;
    let info: Value = serde_json::from_str(info.trim_start_matches("INFO")).context("the server's INFO")?;
    (purpose.login.user, purpose.login.password) = (Some("admin".to_owned()), Some("squall".to_owned()));
    let request = json!({"peer": info["server_name"]}).to_string();
    let mut connection = Nats(purpose).connect(node).await?;
    // If 2.12.1 removes the leader of the metadata, no other server gets its replicas.
    let leader = connection.ask("$SYS.REQ.SERVER.PING.JSZ", "", r#"{"leader_only":true}"#).await?;
    if leader["server"]["name"] == info["server_name"] {
        connection.ask("$JS.API.META.LEADER.STEPDOWN", "", "").await?;
        bail!("the server leads the metadata, and was asked to step down");
    }
    let answer = connection.ask("$JS.API.SERVER.REMOVE", "", &request).await?;
    ensure!(
        answer["success"] == true,
        "{}",
        answer["error"]["description"].as_str().unwrap_or("no server answers")
    );
    Ok(())
}

impl Nats {
    /// Calls `$JS.API.STREAM.<method>` on the workload's stream, and turns a refusal into an error.
    async fn api(&self, connection: &mut Connection, method: &str, body: Value) -> Result<Value> {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let answer = connection.ask(&format!("$JS.API.STREAM.{method}.{}", self.stream()), "", &body).await?;
        ensure!(answer.is_object(), "no server answers for JetStream");
        match answer["error"]["description"].as_str() {
            Some(description) => bail!("{description}"),
            None => Ok(answer),
        }
    }

    /// Downloads a backup of the stream and discards it.
    async fn snapshot(&self, connection: &mut Connection) -> Result<()> {
        // The chunks are binary and must be acknowledged, so the messages are read here and not by `ask`.
        let (reply, chunks) =
            (format!("{}.reply", connection.inbox), format!("{}.backup.chunks", connection.inbox));
        let body = json!({"deliver_subject": chunks}).to_string();
        let request =
            format!("PUB $JS.API.STREAM.SNAPSHOT.{} {reply} {}\r\n{body}\r\n", self.stream(), body.len());
        // The server waits for two seconds unless the chunks have a subscription without wildcards.
        connection.stream.write_all(format!("SUB {chunks} 2\r\n{request}").as_bytes()).await?;
        loop {
            let line = connection.line().await?;
            let words: Vec<&str> = line.split_ascii_whitespace().collect();
            let (subject, ack, header, total) = match words[..] {
                ["MSG", subject, _, total] => (subject, None, "0", total),
                ["MSG", subject, _, ack, total] => (subject, Some(ack), "0", total),
                ["HMSG", subject, .., header, total] => (subject, None, header, total),
                ["PING"] => {
                    connection.stream.write_all(b"PONG\r\n").await?;
                    continue;
                }
                _ => continue,
            };
            let total: usize = total.parse()?;
            let message = next_bytes(&mut connection.stream, total.saturating_add(2)).await?;
            let (header, payload) =
                message[..total].split_at_checked(header.parse()?).context("a bad header")?;
            if subject == reply {
                let answer: Value =
                    serde_json::from_slice(payload).context("no server answers for JetStream")?;
                ensure!(answer["error"].is_null(), "{}", answer["error"]["description"]);
            } else if payload.is_empty() {
                // An empty message ends the backup. Newer servers add a status, which is 204 on success.
                let status = String::from_utf8_lossy(header);
                ensure!(header.is_empty() || status.contains(" 204"), "the backup ended with {status}");
                return Ok(());
            } else if let Some(ack) = ack {
                connection.stream.write_all(format!("PUB {ack} 0\r\n\r\n").as_bytes()).await?;
            }
        }
    }
}
