//! Forwards the connections of listeners on loopback to the ports of nodes, as Docker does for published ports.
//!
//! A listener belongs to the network namespace in which it was made. So one for the machine's loopback is made before
//! the cell is entered, or by another process, which hands it over.

use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::{AsFd as _, AsRawFd as _};
use std::time::Duration;

use nix::sys::socket::{MsgFlags, recv};
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, Interest, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream, UnixStream};
use tokio::task::JoinSet;

use crate::cluster::{Cluster, TestCalls};
use crate::{sys, wiring};

/// The pause after a failure to accept, which mostly means that the process has too many open files.
const ACCEPT_AGAIN: Duration = Duration::from_millis(50);

/// Listeners with their connections. Dropping this closes them.
#[derive(Default)]
pub struct Forwards(JoinSet<()>);

impl Forwards {
    /// Publishes a port on `localhost` of the cell.
    pub fn publish_in_cell(&mut self, port: u16, replicas: &[SocketAddr]) -> io::Result<()> {
        let ipv4 = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, port))?;
        // The kernel may have no IPv6.
        let ipv6 = std::net::TcpListener::bind((Ipv6Addr::LOCALHOST, port));
        for listener in [ipv4].into_iter().chain(ipv6) {
            self.add(listener, replicas.to_vec(), None)?;
        }
        replicas.first().inspect(|first| wiring::note_published(port, **first));
        Ok(())
    }

    /// Serves a listener from [`on_loopback`]. Its calls count as those of the cluster's test.
    pub fn publish(
        &mut self,
        listener: std::net::TcpListener,
        replicas: Vec<SocketAddr>,
        cluster: &Cluster,
    ) -> io::Result<()> {
        self.add(listener, replicas, cluster.test_calls().cloned())
    }

    fn add(
        &mut self,
        listener: std::net::TcpListener,
        replicas: Vec<SocketAddr>,
        test_calls: Option<TestCalls>,
    ) -> io::Result<()> {
        self.serve(listener, move |mut client, turn| {
            let replicas = replicas.clone();
            let test_calls = test_calls.clone();
            async move {
                let joined = match (connect(&replicas, turn).await, test_calls) {
                    (Ok(server), Some(calls)) => return calls.relay(client.into_std()?, server.into_std()?),
                    (Ok(server), None) => join(&mut client, server).await,
                    (Err(error), _) => Err(error),
                };
                joined.or_else(|_| reset(&client))
            }
        })
    }

    /// Handles each connection of a listener, given with its number. An error ends only that connection.
    pub fn serve<F: Future<Output = io::Result<()>> + Send + 'static>(
        &mut self,
        listener: std::net::TcpListener,
        handle: impl Fn(TcpStream, usize) -> F + Send + 'static,
    ) -> io::Result<()> {
        listener.set_nonblocking(true)?;
        let listener = TcpListener::from_std(listener)?;
        let mut connections = JoinSet::new();
        self.0.spawn(async move {
            for turn in 0.. {
                match listener
                    .accept()
                    .await
                    .and_then(|(client, _)| client.set_nodelay(true).map(|()| client))
                {
                    Ok(client) => drop(connections.spawn(handle(client, turn))),
                    Err(_) => tokio::time::sleep(ACCEPT_AGAIN).await,
                }
                while connections.try_join_next().is_some() {}
            }
        });
        Ok(())
    }
}

/// Connects to the replica whose turn it is, or to the next that accepts.
pub async fn connect(replicas: &[SocketAddr], turn: usize) -> io::Result<TcpStream> {
    let (later, first) = replicas.split_at(turn % replicas.len().max(1));
    let server = TcpStream::connect(&[first, later].concat()[..]).await?;
    server.set_nodelay(true).map(|()| server)
}

/// Copies in both directions until both have ended. After an error, the server finds its connection reset.
pub async fn join(
    client: &mut (impl AsyncRead + AsyncWrite + Unpin),
    mut server: TcpStream,
) -> io::Result<()> {
    copy_bidirectional(client, &mut server).await.map(drop).or_else(|error| reset(&server).and(Err(error)))
}

fn reset(stream: &TcpStream) -> io::Result<()> {
    SockRef::from(stream).set_linger(Some(Duration::ZERO))
}

/// A listener on 127.0.0.1, which is the only address of the machine on which squall publishes. 0 is any free port.
pub fn on_loopback(port: u16) -> io::Result<std::net::TcpListener> {
    std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, port))
}

/// Hands a listener to the process at the other end, before any other data.
pub fn send_listener(stream: &UnixStream, listener: &std::net::TcpListener) -> io::Result<()> {
    sys::send_descriptor(&stream.as_fd().try_clone_to_owned()?, listener.as_raw_fd())
}

/// Takes the listener with which a stream begins, if it does.
pub async fn receive_listener(stream: &UnixStream) -> io::Result<Option<std::net::TcpListener>> {
    let mut first = [1];
    stream
        .async_io(Interest::READABLE, || Ok(recv(stream.as_raw_fd(), &mut first, MsgFlags::MSG_PEEK)?))
        .await?;
    // A descriptor comes with a zero byte.
    if first != [0] {
        return Ok(None);
    }
    Ok(Some(
        sys::receive_descriptor(&stream.as_fd().try_clone_to_owned()?)?.ok_or(ErrorKind::InvalidData)?.into(),
    ))
}
