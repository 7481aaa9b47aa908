//! The socket of a held cluster: `control.sock` in its folder, with one JSON request and one reply per connection.

use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result};
use serde::{Deserialize, Serialize};
use squall_checkers::history::DoubtName;
use squall_targets::Cluster;
use squall_targets::cluster::local::forward;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{UnixListener, UnixStream};
use tokio::time::timeout;

use crate::exit::Exit;
use crate::secrets::hidden;

const NAME: &str = "control.sock";

/// The time-out for reading a request or writing a reply. Connections are served one at a time, so a slow one blocks
/// the rest.
const TRANSFER_MAX: Duration = Duration::from_secs(5);
const REQUEST_BYTES_MAX: u64 = 1 << 16;

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Request {
    /// Lists the active faults.
    Describe,
    /// Like `Describe`, but also announces that a command will run on a node.
    Enter,
    /// Injects a fault given in the syntax of `-n`.
    Inject(String),
    Heal,
    /// Heals the fault that was injected with this text.
    HealOne(String),
    /// Publishes a port of a node or a service. A listener for it comes before the request.
    Port {
        node: String,
        port: u16,
    },
    /// Begins the scenario with this name.
    Begin(String),
    /// Ends the scenario, whose script may have `failed`, and asks for its verdict.
    End {
        failed: Option<String>,
        accepted: Vec<DoubtName>,
        json: bool,
    },
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Reply {
    pub(crate) nodes: Vec<String>,
    /// Lines for the user, or an error.
    pub(crate) done: Result<Vec<String>, String>,
    /// The exit code that goes with the lines.
    #[serde(default)]
    pub(crate) code: u8,
}

impl Reply {
    pub(crate) fn of(cluster: &Cluster, done: Result<(Vec<String>, Exit)>) -> Reply {
        let code = done.as_ref().map_or(0, |(_, exit)| *exit as u8);
        let done = match done {
            Ok((lines, _)) => Ok(lines.into_iter().map(hidden).collect()),
            Err(error) => Err(hidden(format!("{error:#}"))),
        };
        Reply { nodes: cluster.names(), done, code }
    }
}

/// A short path to the socket, valid while `folder` is open. The address of a socket holds only 107 bytes.
fn address(folder: &File) -> String {
    format!("/proc/self/fd/{}/{NAME}", folder.as_raw_fd())
}

/// The listening socket. Dropping it removes the socket file.
pub(super) struct Listener(UnixListener, PathBuf);

pub(crate) struct Connection {
    stream: UnixStream,
    /// The listener that has come with the request.
    pub(super) listener: Option<std::net::TcpListener>,
}

impl Listener {
    pub(super) fn bind(folder: &Path) -> Result<Listener> {
        // Bind under a temporary name: `connect` would take a socket that does not listen yet for a stale one, and
        // remove it.
        let bind = || {
            let open = File::open(folder)?;
            let (address, early) = (address(&open), address(&open) + ".new");
            let listener = UnixListener::bind(&early)?;
            fs::set_permissions(&early, Permissions::from_mode(0o600))?;
            fs::rename(&early, address).map(|()| Listener(listener, folder.join(NAME)))
        };
        bind().with_context(|| format!("cannot make the socket {}", folder.join(NAME).display()))
    }

    /// The next request. `None` for a connection that sent none.
    pub(super) async fn accept(&self) -> Option<(Request, Connection)> {
        let (mut stream, mut text) = (self.0.accept().await.ok()?.0, Vec::new());
        let listener = timeout(TRANSFER_MAX, forward::receive_listener(&stream)).await.ok()?.ok()?;
        timeout(TRANSFER_MAX, (&mut stream).take(REQUEST_BYTES_MAX).read_to_end(&mut text))
            .await
            .ok()?
            .ok()?;
        Some((serde_json::from_slice(&text).ok()?, Connection { stream, listener }))
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.1);
    }
}

impl Connection {
    pub(crate) async fn answer(mut self, reply: &Reply) {
        // The peer may have disconnected.
        let _ = timeout(TRANSFER_MAX, self.stream.write_all(&serde_json::to_vec(reply).unwrap_or_default()))
            .await;
    }
}

/// Connects to the cluster of this folder. `None` if it is not held. The socket of a killed controller is removed.
pub(crate) async fn connect(folder: &Path) -> io::Result<Option<UnixStream>> {
    if !folder.join(NAME).exists() {
        return Ok(None);
    }
    let open = File::open(folder)?;
    match UnixStream::connect(address(&open)).await {
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => {
            let _ = fs::remove_file(folder.join(NAME));
            Ok(None)
        }
        connected => connected.map(Some),
    }
}

/// Sends a request, and returns the reply with the pid of the controller.
pub(crate) async fn ask(mut stream: UnixStream, request: &Request) -> Result<(Reply, Option<i32>)> {
    let (pid, mut text) = (stream.peer_cred()?.pid(), Vec::new());
    if let Request::Port { .. } = request {
        forward::send_listener(&stream, &forward::on_loopback(0)?)?;
    }
    stream.write_all(&serde_json::to_vec(request)?).await?;
    stream.shutdown().await?;
    stream.read_to_end(&mut text).await?;
    Ok((serde_json::from_slice(&text).context("the cluster ended before it answered")?, pid))
}
