//! The connection to another node. Delivery is best-effort: as in Maelstrom, the network may lose messages.

use std::net::SocketAddr;
use std::os::fd::AsRawFd as _;
use std::time::Duration;

use nix::errno::Errno;
use nix::sys::socket::{MsgFlags, recv, setsockopt, sockopt};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::timeout;

/// The timeout for connecting to the other node and for unacknowledged data. Messages sent in that time are dropped;
/// otherwise TCP would deliver them after a partition has healed.
const SILENCE_MAX: Duration = Duration::from_secs(1);

/// Sends lines to the relay of another node, over a connection that is made when it is needed.
pub(super) async fn send_all(to: SocketAddr, mut lines: UnboundedReceiver<String>) {
    let mut connection: Option<TcpStream> = None;
    while let Some(line) = lines.recv().await {
        if let Some(stream) = connection.as_mut().filter(|stream| is_open(stream))
            && stream.write_all(line.as_bytes()).await.is_ok()
        {
            continue;
        }
        let waiting = lines.len();
        connection = connect(to).await;
        match &mut connection {
            Some(stream) => drop(stream.write_all(line.as_bytes()).await),
            // Drop the messages that were queued before this attempt. Later ones get a new attempt.
            None => (0..waiting).for_each(|_| drop(lines.try_recv())),
        }
    }
}

async fn connect(to: SocketAddr) -> Option<TcpStream> {
    let stream = timeout(SILENCE_MAX, TcpStream::connect(to)).await.ok()?.ok()?;
    stream.set_nodelay(true).ok()?;
    setsockopt(&stream, sockopt::TcpUserTimeout, &(SILENCE_MAX.as_millis() as u32)).ok()?;
    Some(stream)
}

/// Whether the peer still has the connection open. Otherwise a write could go to a dead process without an error. The
/// peer never sends data, so a readable socket means that it has closed.
fn is_open(stream: &TcpStream) -> bool {
    let flags = MsgFlags::MSG_PEEK | MsgFlags::MSG_DONTWAIT;
    recv(stream.as_raw_fd(), &mut [0], flags) == Err(Errno::EAGAIN)
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncBufReadExt as _, BufReader};
    use tokio::net::TcpListener;
    use tokio::sync::mpsc::unbounded_channel;

    use super::*;

    /// After the receiver closes its connection, as in a restart, the next message must arrive over a new connection.
    #[tokio::test]
    async fn each_line_reaches_whoever_listens_then() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (lines, queue) = unbounded_channel();
        tokio::spawn(send_all(listener.local_addr().unwrap(), queue));
        for round in 0..3 {
            let sent = format!("round {round}\n");
            lines.send(sent.clone()).unwrap();
            let (mut stream, mut line) = (BufReader::new(listener.accept().await.unwrap().0), String::new());
            stream.read_line(&mut line).await.unwrap();
            assert_eq!(line, sent);
        }
    }
}
