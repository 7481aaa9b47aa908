//! Gives a mock of a mail server what providers have, and their clients demand: STARTTLS (RFC 3207) and a login
//! (RFC 4954). Only the opening of an SMTP session is read. Its rest, and any other protocol, is forwarded as it is.

use std::io::{self, ErrorKind};
use std::net::Ipv4Addr;
use std::sync::Arc;

use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, copy_bidirectional};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::tls::{Connection, Encryption, buffered};
use crate::cluster::local::forward;

/// The most bytes of a line that are read at once.
const LINE_MAX: u64 = 16 << 10;

/// The reply code of a greeting, and of the consent to STARTTLS.
const READY: &[u8] = b"220";

/// Joins a client and the service that stands in. `starttls` is `None` if the client's connection is encrypted already.
pub(super) async fn join(
    mut client: Connection,
    server: TcpStream,
    mut starttls: Option<Encryption>,
) -> io::Result<()> {
    let mut start = [0; READY.len()];
    let has_spoken = tokio::select! {
        biased;
        sent = client.fill_buf() => sent.map(|_| false)?,
        greeted = server.peek(&mut start) => greeted.map(|_| true)?,
    };
    if !has_spoken || start != READY {
        return forward::join(&mut client, server).await;
    }
    let mut server = buffered(server);
    send(&mut client, &read_reply(&mut server).await?.concat()).await?;
    let mut extensions = Extensions::default();
    loop {
        // A server speaks out of turn only to end the session.
        tokio::select! {
            biased;
            sent = client.fill_buf() => drop(sent?),
            _ = server.fill_buf() => break,
        }
        let line = read_line(&mut client).await?;
        let command = String::from_utf8_lossy(&line).to_uppercase();
        let words = Vec::from_iter(command.split_whitespace());
        match words[..] {
            ["EHLO", ..] => {
                let reply = ask(&mut server, &line).await?;
                extensions = Extensions::of(&reply);
                send(&mut client, &extensions.completed(reply, starttls.is_some())).await?;
            }
            ["HELO" | "NOOP" | "RSET", ..] => {
                send(&mut client, &ask(&mut server, &line).await?.concat()).await?
            }
            ["STARTTLS"] if starttls.is_some() => {
                // A mock with TLS of its own may allow a login only then.
                if extensions.has_starttls && ask(&mut server, &line).await?.concat().starts_with(READY) {
                    server = encrypt(server).await?;
                }
                send(&mut client, b"220 2.0.0 Ready to start TLS\r\n").await?;
                if let Some(encryption) = starttls.take() {
                    client = encryption.accept(client).await?;
                }
            }
            ["AUTH", mechanism @ ("PLAIN" | "LOGIN"), ref given @ ..] if !extensions.has_login => {
                accept_login(&mut client, mechanism, given.len()).await?;
            }
            _ => {
                send(&mut server, &line).await?;
                break;
            }
        }
    }
    copy_bidirectional(&mut client, &mut server).await.map(drop)
}

/// The extensions that the mock has itself.
#[derive(Default)]
struct Extensions {
    has_starttls: bool,
    has_login: bool,
}

/// Whether a line of the reply to `EHLO` names this extension.
fn names(line: &[u8], extension: &str) -> bool {
    let text = String::from_utf8_lossy(line.get(4..).unwrap_or_default());
    text.split([' ', '=', '\r', '\n']).next().is_some_and(|word| word.eq_ignore_ascii_case(extension))
}

impl Extensions {
    fn of(reply: &[Vec<u8>]) -> Extensions {
        let has = |extension| reply.iter().skip(1).any(|line| names(line, extension));
        Extensions { has_starttls: has("STARTTLS"), has_login: has("AUTH") }
    }

    /// The mock's reply to `EHLO`, with a login, and with STARTTLS exactly if the client `may_encrypt`.
    fn completed(&self, reply: Vec<Vec<u8>>, may_encrypt: bool) -> Vec<u8> {
        let own = reply.iter().filter(|line| line.starts_with(b"250") && !names(line, "STARTTLS"));
        let mut lines = Vec::from_iter(own.map(|line| line.get(4..).unwrap_or_default().trim_ascii_end()));
        // The mock has refused the command.
        if lines.is_empty() {
            return reply.concat();
        }
        lines.extend(may_encrypt.then_some(&b"STARTTLS"[..]));
        lines.extend((!self.has_login).then_some(&b"AUTH PLAIN LOGIN"[..]));
        let mut text = Vec::new();
        for (index, line) in lines.iter().enumerate() {
            let code = if index + 1 == lines.len() { b"250 " } else { b"250-" };
            text.extend([code, *line, b"\r\n"].concat());
        }
        text
    }
}

/// Accepts any credentials. The client has sent this many answers with its command.
async fn accept_login(client: &mut Connection, mechanism: &str, given: usize) -> io::Result<()> {
    // "Username:" and "Password:", in base64.
    let challenges: &[&str] = if mechanism == "LOGIN" { &["VXNlcm5hbWU6", "UGFzc3dvcmQ6"] } else { &[""] };
    for challenge in challenges.iter().skip(given) {
        send(client, format!("334 {challenge}\r\n").as_bytes()).await?;
        read_line(client).await?;
    }
    send(client, b"235 2.7.0 Authentication successful\r\n").await
}

async fn encrypt(server: Connection) -> io::Result<Connection> {
    let config = squall_node::outside::client_of_stand_ins().map_err(io::Error::other)?;
    let connector = TlsConnector::from(Arc::new(config));
    Ok(buffered(connector.connect(Ipv4Addr::LOCALHOST.into(), server).await?))
}

async fn send(to: &mut Connection, bytes: &[u8]) -> io::Result<()> {
    to.write_all(bytes).await?;
    to.flush().await
}

async fn ask(server: &mut Connection, command: &[u8]) -> io::Result<Vec<Vec<u8>>> {
    send(server, command).await?;
    read_reply(server).await
}

/// The lines of a reply. All but the last have a hyphen after the code.
async fn read_reply(server: &mut Connection) -> io::Result<Vec<Vec<u8>>> {
    let mut lines = vec![read_line(server).await?];
    while lines.last().is_some_and(|line| line.get(3) == Some(&b'-')) {
        lines.push(read_line(server).await?);
    }
    Ok(lines)
}

async fn read_line(from: &mut Connection) -> io::Result<Vec<u8>> {
    let mut line = Vec::new();
    match from.take(LINE_MAX).read_until(b'\n', &mut line).await? {
        0 => Err(ErrorKind::UnexpectedEof.into()),
        _ => Ok(line),
    }
}
