//! RESP 2, the protocol of Redis and of compatible servers such as Valkey.

use std::io::{self, Write as _};
use std::net::SocketAddr;

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::Value;
use squall_node::lines::next_line;
use tokio::io::{AsyncWriteExt as _, BufReader};
#[cfg(test)]
use tokio::net::TcpStream;

use crate::clients::login::Login;
use crate::clients::messages::next_bytes;
use crate::clients::stream::{self, Stream};

/// The deepest nesting of lists that is read.
const DEPTH_MAX: usize = 64;

/// A connection to one server.
pub(super) struct Server(BufReader<Stream>);

impl Server {
    /// Connects and authenticates. With TLS, the server's certificate must be valid for `host`.
    pub(super) async fn connect(address: &str, host: &str, login: &Login) -> Result<Server> {
        let stream = login.secure(stream::connect(address).await?, host).await?;
        let mut server = Server(BufReader::new(stream));
        if let Some(password) = &login.password {
            let words = ["AUTH"].into_iter().chain(login.user.as_deref()).chain([password.as_str()]);
            let refused = server.ask(&[words.map(str::to_owned).collect()]).await?;
            // A server without a password accepts every client. A Sentinel may have none even if its servers do.
            if let Reply::Error(error) = refused
                && !error.contains("without any password")
            {
                bail!("{error}");
            }
        }
        Ok(server)
    }

    #[cfg(test)]
    pub(super) fn over(stream: TcpStream) -> Server {
        Server(BufReader::new(Stream::Plain(stream)))
    }

    /// Pipelines these commands and returns the reply to the last one. If that reply is `EXECABORT`, returns the
    /// earlier error that aborted the transaction instead.
    pub(super) async fn ask(&mut self, commands: &[Vec<String>]) -> Result<Reply> {
        self.0.write_all(&encoded(commands)).await?;
        let (mut last, mut refusal) = (Reply::Nothing, None);
        for words in commands {
            last = reply(&mut self.0, 0).await?;
            if let Reply::Error(error) = &last
                && words[0] == "MULTI"
            {
                bail!("MULTI was refused, so the commands after it ran one by one: {error}");
            }
            let is_error = matches!(last, Reply::Error(_));
            refusal = refusal.or_else(|| is_error.then(|| last.clone()));
        }
        let given_up = matches!(&last, Reply::Error(error) if error.starts_with("EXECABORT"));
        Ok(if given_up { refusal.unwrap_or(last) } else { last })
    }
}

/// A server's reply.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Reply {
    Nothing,
    Number(i64),
    Text(String),
    Error(String),
    List(Vec<Reply>),
}

impl Reply {
    /// The JSON that a key or an element holds.
    pub(super) fn value(&self) -> Result<Value> {
        match self {
            Reply::Nothing => Ok(Value::Null),
            Reply::Number(number) => Ok((*number).into()),
            Reply::Text(text) => Ok(serde_json::from_str(text)?),
            Reply::List(items) => items.iter().map(Reply::value).collect(),
            Reply::Error(error) => bail!("no value: {error}"),
        }
    }

    /// The reply itself as JSON, with its texts as strings.
    fn into_json(self) -> Value {
        match self {
            Reply::Nothing => Value::Null,
            Reply::Number(number) => number.into(),
            Reply::Text(text) | Reply::Error(text) => text.into(),
            Reply::List(items) => items.into_iter().map(Reply::into_json).collect(),
        }
    }
}

/// Sends a command of a target file. Returns whether it succeeded, and the reply in JSON or the error.
pub(crate) async fn probe(
    address: SocketAddr,
    host: &str,
    login: &Login,
    command: Vec<String>,
) -> Result<(bool, String)> {
    let mut server = Server::connect(&address.to_string(), host, login).await?;
    Ok(match server.ask(&[command]).await? {
        Reply::Error(error) => (false, error),
        reply => (true, reply.into_json().to_string()),
    })
}

fn encoded(commands: &[Vec<String>]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(256);
    for words in commands {
        write!(bytes, "*{}\r\n", words.len()).expect("writing to memory does not fail");
        for word in words {
            write!(bytes, "${}\r\n{word}\r\n", word.len()).expect("writing to memory does not fail");
        }
    }
    bytes
}

async fn line(connection: &mut BufReader<Stream>) -> Result<String> {
    let mut line = next_line(connection, &mut Vec::new()).await?;
    if line.is_empty() {
        return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
    }
    line.truncate(line.trim_end().len());
    Ok(line)
}

/// Reads one reply, which is inside `depth` lists.
async fn reply(connection: &mut BufReader<Stream>, depth: usize) -> Result<Reply> {
    ensure!(depth <= DEPTH_MAX, "the reply is nested too deeply");
    let head = line(connection).await?;
    let (kind, rest) = head.split_at_checked(1).context("an empty reply")?;
    Ok(match kind {
        "+" => Reply::Text(rest.to_owned()),
        "-" => Reply::Error(rest.to_owned()),
        ":" => Reply::Number(rest.parse()?),
        "$" | "*" if rest == "-1" => Reply::Nothing,
        "$" => {
            let mut text = next_bytes(connection, rest.parse::<usize>()?.saturating_add(2)).await?;
            text.truncate(text.len() - 2);
            Reply::Text(String::from_utf8(text)?)
        }
        "*" => {
            let mut items = Vec::new();
            for _ in 0..rest.parse::<usize>()? {
                items.push(Box::pin(reply(connection, depth + 1)).await?);
            }
            Reply::List(items)
        }
        _ => bail!("invalid Redis reply: {head:?}"),
    })
}

/// The host in an address with a port.
pub(super) fn host_of(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host.trim_matches(['[', ']']))
}

pub(super) fn words(words: &[&str]) -> Vec<String> {
    words.iter().map(ToString::to_string).collect()
}
