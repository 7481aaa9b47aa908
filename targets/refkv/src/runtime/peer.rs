//! Links between nodes: TCP, one connection in each direction, length-prefixed JSON frames.
//!
//! The first frame identifies the sender; each later frame is a message of the design. A link never blocks the node: a
//! message that does not fit into its queue is dropped, as a network may do, and the protocol resends it.

use crate::protocol::NodeId;
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use serde::{Deserialize, Serialize};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::rc::Rc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::sync::mpsc;

/// The maximum number of queued messages per peer.
const QUEUE_MESSAGES_MAX: usize = 4096;
/// The maximum number of messages that are batched into one write.
const WRITE_MESSAGES_MAX: usize = 64;
const FRAME_BYTES_MAX: usize = 256 << 20;
const BACKOFF_FIRST: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_millis(500);
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
/// `TCP_USER_TIMEOUT`: a connection is closed if its data stay unacknowledged this long. Nodes then reconnect promptly
/// after a partition, instead of waiting out TCP's own back-off of many seconds.
const UNACKNOWLEDGED_MAX_MS: u32 = 1000;

/// The first frame of a connection: the sender's name and address.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Hello {
    /// The sender's name.
    pub id: NodeId,
    /// The sender's address, `host:port`, if it knows it.
    pub addr: Option<String>,
}

/// Counts over all links.
#[derive(Debug, Default)]
pub struct LinkStats {
    /// Messages put into a queue.
    pub sent: Cell<u64>,
    /// Messages dropped because a queue was full or the peer's address is not known.
    pub dropped: Cell<u64>,
    /// Connections made.
    pub connects: Cell<u64>,
}

fn count(counter: &Cell<u64>) {
    counter.set(counter.get() + 1);
}

/// The outgoing links of a node. They end when this is dropped.
#[derive(Debug)]
pub struct Links {
    me: Hello,
    links: BTreeMap<NodeId, (String, mpsc::Sender<Vec<u8>>)>,
    stats: Rc<LinkStats>,
    /// Whether a link connects only when it has a message to send.
    on_demand: bool,
}

impl Links {
    /// An empty set of links, each of which will connect eagerly.
    pub fn new(me: Hello) -> Links {
        Links { me, links: BTreeMap::new(), stats: Rc::default(), on_demand: false }
    }

    /// An empty set of links that connect only when they have a message to send: most pairs in a large cluster never
    /// talk.
    pub(crate) fn on_demand(me: Hello) -> Links {
        Links { on_demand: true, ..Links::new(me) }
    }

    /// Creates a link to `id` at `addr`, or updates its address. Must be called inside a `LocalSet`.
    pub fn learn(&mut self, id: &str, addr: &str) {
        if id == self.me.id || self.links.get(id).is_some_and(|(known, _)| known == addr) {
            return;
        }
        let (sender, queue) = mpsc::channel(QUEUE_MESSAGES_MAX);
        let link = run_link(self.me.clone(), addr.to_owned(), queue, self.stats.clone(), self.on_demand);
        tokio::task::spawn_local(link);
        self.links.insert(id.to_owned(), (addr.to_owned(), sender));
    }

    /// Sends `message` to `to`, or drops it.
    pub fn send_to(&self, to: &str, message: Vec<u8>) {
        let queue = self.links.get(to).map(|(_, queue)| queue);
        match queue.is_some_and(|queue| queue.try_send(message).is_ok()) {
            true => count(&self.stats.sent),
            false => count(&self.stats.dropped),
        }
    }

    /// The counters over all links.
    pub fn stats(&self) -> &LinkStats {
        &self.stats
    }
}

async fn run_link(
    me: Hello,
    addr: String,
    mut queue: mpsc::Receiver<Vec<u8>>,
    stats: Rc<LinkStats>,
    on_demand: bool,
) {
    let mut rng = SmallRng::seed_from_u64(RandomState::new().hash_one(&addr));
    let mut backoff = BACKOFF_FIRST;
    // Triple the timeouts in a large cluster: its network is slow at times, and reconnecting would add to the load.
    let patience = if on_demand { 3 } else { 1 };
    while !queue.is_closed() {
        let mut first = None;
        if on_demand {
            let Some(message) = queue.recv().await else { return };
            first = Some(message);
        }
        if let Ok(Ok(stream)) =
            tokio::time::timeout(CONNECT_TIMEOUT * patience, TcpStream::connect(&addr)).await
        {
            count(&stats.connects);
            backoff = BACKOFF_FIRST;
            // When the connection breaks, what was written to it may be lost: the protocol sends it again.
            let _broken = feed(stream, &me, first, &mut queue, UNACKNOWLEDGED_MAX_MS * patience).await;
        }
        // An on-demand link keeps the messages that arrive during the back-off: they trigger the next attempt.
        let old = if on_demand { queue.len() } else { usize::MAX };
        // Jitter, so that nodes that lost a peer at the same moment do not all reconnect at the same moment.
        tokio::time::sleep(backoff.mul_f64(rng.random_range(0.5..=1.0))).await;
        backoff = (backoff * 2).min(BACKOFF_MAX);
        // Drop the messages that queued up while disconnected: they are stale, and newer ones supersede them.
        for _ in std::iter::from_fn(|| queue.try_recv().ok()).take(old) {
            count(&stats.dropped);
        }
    }
}

async fn feed(
    stream: TcpStream,
    me: &Hello,
    first: Option<Vec<u8>>,
    queue: &mut mpsc::Receiver<Vec<u8>>,
    unacknowledged_max_ms: u32,
) -> io::Result<()> {
    stream.set_nodelay(true)?;
    nix::sys::socket::setsockopt(&stream, nix::sys::socket::sockopt::TcpUserTimeout, &unacknowledged_max_ms)?;
    let (mut reader, mut writer) = stream.into_split();
    let opening: Vec<_> = [serde_json::to_vec(me)?].into_iter().chain(first).collect();
    write_frames(&mut writer, &opening).await?;
    let mut batch = Vec::new();
    let mut nothing = [0];
    loop {
        tokio::select! {
            count = queue.recv_many(&mut batch, WRITE_MESSAGES_MAX) => {
                if count == 0 {
                    return Ok(());
                }
                write_frames(&mut writer, &batch).await?;
                batch.clear();
            }
            // The peer never writes on this connection, so the read returns only when the connection closes.
            end = reader.read(&mut nothing) => return end.map(|_| ()),
        }
    }
}

/// Reads one incoming connection to its end: first the `Hello`, then each message.
///
/// # Errors
///
/// When the connection breaks or carries something that is not a frame, or `message` fails.
pub(crate) async fn read_frames(
    stream: TcpStream,
    mut hello: impl AsyncFnMut(Hello),
    mut message: impl AsyncFnMut(Vec<u8>) -> io::Result<()>,
) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let mut stream = BufReader::new(stream);
    let Some(who) = read_frame(&mut stream).await? else { return Ok(()) };
    hello(serde_json::from_slice(&who)?).await;
    while let Some(received) = read_frame(&mut stream).await? {
        message(received).await?;
    }
    Ok(())
}

async fn write_frames(stream: &mut (impl AsyncWrite + Unpin), frames: &[Vec<u8>]) -> io::Result<()> {
    let mut bytes = Vec::new();
    for frame in frames {
        bytes.extend(u32::try_from(frame.len()).map_err(io::Error::other)?.to_be_bytes());
        bytes.extend(frame);
    }
    stream.write_all(&bytes).await
}

/// Reads one length-prefixed frame. Returns `None` at the end of the stream.
async fn read_frame(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Option<Vec<u8>>> {
    let length = match stream.read_u32().await {
        Ok(length) => length as usize,
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
        Err(error) => return Err(error),
    };
    if length > FRAME_BYTES_MAX {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            format!("a frame of {length} bytes is too large"),
        ));
    }
    let mut bytes = vec![0; length];
    stream.read_exact(&mut bytes).await?;
    Ok(Some(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn frames_round_trip_and_end() {
        let mut bytes = Vec::new();
        write_frames(&mut bytes, &[b"one".to_vec(), b"two".to_vec()]).await.unwrap();
        let mut stream = bytes.as_slice();
        assert_eq!(read_frame(&mut stream).await.unwrap().as_deref(), Some(&b"one"[..]));
        assert_eq!(read_frame(&mut stream).await.unwrap().as_deref(), Some(&b"two"[..]));
        assert_eq!(read_frame(&mut stream).await.unwrap(), None);
    }

    #[tokio::test]
    async fn garbage_is_an_error() {
        assert!(read_frame(&mut [0xff; 8].as_slice()).await.is_err(), "too long");
        assert!(read_frame(&mut [0, 0, 0, 9, b'x'].as_slice()).await.is_err(), "cut short");
    }
}
