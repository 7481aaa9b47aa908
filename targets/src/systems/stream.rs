//! Connections, plain or encrypted. openssl(1) does the encryption, one process for each connection: a library for it
//! would add a tenth to the time in which squall is built, for clusters that few test.

use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;
use std::pin::Pin;
use std::process::Stdio;
use std::task::{Context as Waker, Poll};

use anyhow::{Context as _, Result, bail};
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncWrite, BufReader, Lines, ReadBuf, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream, ToSocketAddrs};
use tokio::process::{Child, ChildStderr, ChildStdin, ChildStdout, Command};
use tokio::task::JoinSet;

use crate::cluster::Unavailable;

/// Whom to trust, and who the client is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Tls {
    /// The certificate that vouches for those of the servers, if not one of the machine's own.
    pub(super) ca: Option<PathBuf>,
    /// The client's own.
    pub(super) cert: Option<PathBuf>,
    pub(super) key: Option<PathBuf>,
}

/// A connection to a server.
pub(super) enum Stream {
    Plain(TcpStream),
    Encrypted(Box<Encrypted>),
}

/// Encrypted by a process, which takes and gives what is said.
pub(super) struct Encrypted {
    input: ChildStdin,
    output: ChildStdout,
    _process: Child,
    _errors: Lines<BufReader<ChildStderr>>,
    /// Passes on to the server what the process has encrypted.
    _relay: JoinSet<()>,
}

/// Connects to a server.
pub(super) async fn connect(address: impl ToSocketAddrs) -> std::io::Result<TcpStream> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// What openssl says when it has begun to encrypt.
const ESTABLISHED: &str = "CONNECTION ESTABLISHED";

impl Tls {
    /// Encrypts a connection to a server whose certificate must be for this host.
    pub(super) async fn encrypt(&self, mut stream: TcpStream, host: &str) -> Result<Stream> {
        let relay = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let mut command = Command::new("openssl");
        command.args(["s_client", "-quiet", "-brief", "-verify_return_error", "-connect"]);
        command.arg(relay.local_addr()?.to_string());
        match host.parse::<IpAddr>() {
            Ok(ip) => command.args(["-noservername", "-verify_ip", &ip.to_string()]),
            Err(_) => command.args(["-servername", host, "-verify_hostname", host]),
        };
        for (flag, file) in [("-CAfile", &self.ca), ("-cert", &self.cert), ("-key", &self.key)] {
            if let Some(file) = file {
                command.arg(flag).arg(file);
            }
        }
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
        let mut process = command.spawn().map_err(|error| {
            Unavailable::new(
                format!("openssl, which encrypts, cannot be started: {error}"),
                "apt-get install openssl",
            )
        })?;
        let mut errors = BufReader::new(process.stderr.take().context("no standard error")?).lines();
        let mut passing = JoinSet::new();
        passing.spawn(async move {
            if let Ok((mut encrypted, _)) = relay.accept().await {
                drop(relay);
                let _ = encrypted.set_nodelay(true);
                let _ = copy_bidirectional(&mut encrypted, &mut stream).await;
            }
        });
        let mut said = Vec::new();
        loop {
            match errors.next_line().await? {
                Some(line) if line.starts_with(ESTABLISHED) => break,
                Some(line) => said.push(line),
                None => bail!("TLS with {host}: {}", refusal(&said)),
            }
        }
        Ok(Stream::Encrypted(Box::new(Encrypted {
            input: process.stdin.take().context("no standard input")?,
            output: process.stdout.take().context("no standard output")?,
            _process: process,
            _errors: errors,
            _relay: passing,
        })))
    }
}

/// What went wrong, from the lines that openssl has said.
fn refusal(said: &[String]) -> String {
    // `verify error:num=18:self-signed certificate`
    let verified = said.iter().find_map(|line| line.strip_prefix("verify error:num=")?.split_once(':'));
    if let Some((_, why)) = verified {
        return format!("{why} (option ca names the file of the authority that the servers trust)");
    }
    // `40B7…:error:0A00010B:SSL routines:ssl3_get_record:wrong version number:…`
    let failed = said.iter().find_map(|line| line.split_once(":error:")?.1.split(':').nth(3));
    failed.unwrap_or("the server does not answer it").to_owned()
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        waker: &mut Waker<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<std::io::Result<()>> {
        match self.get_mut() {
            Stream::Plain(stream) => Pin::new(stream).poll_read(waker, buffer),
            Stream::Encrypted(stream) => Pin::new(&mut stream.output).poll_read(waker, buffer),
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, waker: &mut Waker<'_>, bytes: &[u8]) -> Poll<std::io::Result<usize>> {
        match self.get_mut() {
            Stream::Plain(stream) => Pin::new(stream).poll_write(waker, bytes),
            Stream::Encrypted(stream) => Pin::new(&mut stream.input).poll_write(waker, bytes),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, waker: &mut Waker<'_>) -> Poll<std::io::Result<()>> {
        match self.get_mut() {
            Stream::Plain(stream) => Pin::new(stream).poll_flush(waker),
            Stream::Encrypted(stream) => Pin::new(&mut stream.input).poll_flush(waker),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, waker: &mut Waker<'_>) -> Poll<std::io::Result<()>> {
        match self.get_mut() {
            Stream::Plain(stream) => Pin::new(stream).poll_shutdown(waker),
            Stream::Encrypted(stream) => Pin::new(&mut stream.input).poll_shutdown(waker),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reason_is_found_in_what_openssl_says() {
        let said = |lines: &[&str]| refusal(&lines.iter().map(ToString::to_string).collect::<Vec<_>>());
        let verified =
            ["depth=1 CN = ca", "verify error:num=19:self-signed certificate in certificate chain"];
        assert!(said(&verified).starts_with("self-signed certificate in certificate chain ("));
        let record = "40E7:error:0A00010B:SSL routines:ssl3_get_record:wrong version number:../record.c:354:";
        assert_eq!(said(&["Can't use SSL_get_servername", record]), "wrong version number");
        assert_eq!(said(&[]), "the server does not answer it");
    }
}
