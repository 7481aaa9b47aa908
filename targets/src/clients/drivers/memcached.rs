//! The memcached client, using the text protocol.

use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use async_trait::async_trait;
use serde_json::{Value, json};
use squall_history::CAS_MISMATCH;
use squall_node::lines::next_line;
use squall_workloads::{Client, Completion, Node, Op};
use tokio::io::{AsyncWriteExt as _, BufReader};
use tokio::time::sleep;

use super::Purpose;
use super::connecting::{CHANGED, Connecting, Protocol};
use crate::clients::messages::next_bytes;
use crate::clients::stream::Stream;
use crate::clients::timeouts::Timeouts;

pub(super) const PORT: u16 = 11211;
pub(super) const OP_SETS: &[&str] = &["register", "register-delete", "counter", "unique-ids", "monotonic"];

/// The maximum number of times that the clean-up lists the keys.
const LISTS_MAX: usize = 10;

pub(super) fn client(purpose: Purpose) -> Result<Box<dyn Client>> {
    Ok(Box::new(Connecting::new(Memcached(purpose))))
}

struct Memcached(Purpose);

struct Connection(BufReader<Stream>);

impl Connection {
    async fn line(&mut self) -> Result<String> {
        let line = next_line(&mut self.0, &mut Vec::new()).await?;
        if line.is_empty() {
            return Err(std::io::Error::from(std::io::ErrorKind::UnexpectedEof).into());
        }
        Ok(line.trim_end().to_owned())
    }

    async fn say(&mut self, command: &str) -> Result<String> {
        self.0.write_all(command.as_bytes()).await?;
        self.line().await
    }

    /// The value of a key and its version.
    async fn get(&mut self, key: &str) -> Result<Option<(Value, String)>> {
        let head = self.say(&format!("gets {key}\r\n")).await?;
        if head == "END" {
            return Ok(None);
        }
        // VALUE key flags bytes version
        let words: Vec<&str> = head.split(' ').collect();
        let ["VALUE", _, _, length, version] = words[..] else { bail!("memcached says {head}") };
        let data = next_bytes(&mut self.0, length.parse::<usize>()?.saturating_add(2)).await?;
        self.line().await?;
        let value = serde_json::from_slice(data.trim_ascii_end()).context("the value is not JSON")?;
        Ok(Some((value, version.to_owned())))
    }

    /// Increments a counter, creating it at 0 if it is missing.
    async fn increase(&mut self, key: &str, by: &Value) -> Result<Value> {
        let increase = format!("incr {key} {by}\r\n");
        let mut said = self.say(&increase).await?;
        if said == "NOT_FOUND" {
            self.say(&format!("add {key} 0 0 1\r\n0\r\n")).await?;
            said = self.say(&increase).await?;
        }
        serde_json::from_str(&said).with_context(|| format!("memcached says {said}"))
    }
}

/// The percent-decoded key in a line of `lru_crawler metadump`, such as `key=squall%2F1 exp=-1 …`.
fn listed(line: &str) -> Option<String> {
    let encoded = line.strip_prefix("key=")?.split(' ').next()?;
    String::from_utf8(percent_encoding::percent_decode_str(encoded).collect()).ok()
}

#[async_trait]
impl Protocol for Memcached {
    type Connection = Connection;

    fn timeouts(&self) -> Timeouts {
        self.0.timeouts
    }

    async fn connect(&self, node: &Node) -> Result<Connection> {
        let mut connection = Connection(BufReader::new(self.0.connect(node, PORT).await?));
        let login = &self.0.login;
        // Log in only if the server rejects `version`. A login is a `set` command, so a server without authentication
        // would store the password as data.
        if login.password.is_some() && connection.say("version\r\n").await?.starts_with("CLIENT_ERROR") {
            let who = format!("{} {}", login.user_or("squall"), login.password());
            let said = connection.say(&format!("set login 0 0 {}\r\n{who}\r\n", who.len())).await?;
            ensure!(said == "STORED", "memcached says {said}");
        }
        Ok(connection)
    }

    /// Deletes the run's keys. The server's listing may miss keys that move during the scan, so this repeats until no
    /// key of the run is left.
    async fn clean_up(&self, connection: &mut Connection) -> Result<bool> {
        for _ in 0..LISTS_MAX {
            let mut line = connection.say("lru_crawler metadump all\r\n").await?;
            if line.starts_with("BUSY") {
                sleep(Duration::from_millis(100)).await;
                continue;
            }
            if line.starts_with("ERROR") || line.starts_with("CLIENT_ERROR") {
                return Ok(false);
            }
            let mut own = Vec::new();
            while line != "END" {
                own.extend(listed(&line).filter(|key| key.starts_with(&self.0.prefix())));
                line = connection.line().await?;
            }
            if own.is_empty() {
                return Ok(true);
            }
            for key in own {
                connection.say(&format!("delete {key}\r\n")).await?;
            }
        }
        Ok(false)
    }

    async fn perform(&self, connection: &mut Connection, op: &Op) -> Result<Completion> {
        let own = self.0.key(&self.0.op_set);
        let pair = match (&*op.f, &op.value) {
            ("read", Value::Null) => {
                let found = connection.get(&own).await?;
                return Ok(Completion::value(found.map_or_else(|| json!(0), |(value, _)| value)));
            }
            ("add", number) => return connection.increase(&own, number).await.map(|_| Completion::ok()),
            ("inc" | "generate", _) => {
                return connection.increase(&own, &json!(1)).await.map(Completion::value);
            }
            (_, Value::Array(pair)) if pair.len() == 2 => pair,
            _ => bail!("memcached's client does not support {op}"),
        };
        let key = self.0.key_of(&pair[0]);
        let store = |command: &str, value: &Value, version: &str| {
            let data = value.to_string();
            format!("{command} {key} 0 0 {}{version}\r\n{data}\r\n", data.len())
        };
        let said = match (&*op.f, &pair[1]) {
            ("read", _) => {
                let found = connection.get(&key).await?;
                return Ok(Completion::value(json!([pair[0], found.map(|(value, _)| value)])));
            }
            ("write", value) => connection.say(&store("set", value, "")).await?,
            ("delete", _) => connection.say(&format!("delete {key}\r\n")).await?,
            ("cas", Value::Array(values)) if values.len() == 2 => match connection.get(&key).await? {
                None if values[0].is_null() => connection.say(&store("add", &values[1], "")).await?,
                Some((value, version)) if value == values[0] => {
                    connection.say(&store("cas", &values[1], &format!(" {version}"))).await?
                }
                _ => return Ok(Completion::fail(CAS_MISMATCH)),
            },
            _ => bail!("memcached's client does not support {op}"),
        };
        Ok(match said.as_str() {
            "STORED" | "DELETED" => Completion::ok(),
            "NOT_FOUND" if op.f == "delete" => Completion::ok(),
            "EXISTS" | "NOT_STORED" | "NOT_FOUND" => Completion::fail(CHANGED),
            _ => Completion::info(said),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_listed_by_the_crawler_are_percent_decoded() {
        let line = "key=squall%2Frun-1%2F%E2%82%AC7 exp=-1 la=1 cas=2 fetch=no cls=1 size=69";
        assert_eq!(listed(line).as_deref(), Some("squall/run-1/€7"));
        assert_eq!(listed("key=a%FF"), None);
        assert_eq!(listed("END"), None);
    }
}
