//! Lines between relays as UDP datagrams, for the open direction of a one-way partition, where TCP gets no
//! acknowledgements.
//!
//! A line may travel by both TCP and UDP, so each begins with `@STREAM NUMBER AGE `, by which the receiver drops
//! duplicates. A datagram holds an id, an offset, and either whole lines or a piece of one long line.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::hash::{BuildHasher as _, RandomState};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use nix::sys::socket::{setsockopt, sockopt};
use tokio::net::UdpSocket;
use tokio::time::{Instant, sleep};

/// How long a line is kept. A connection with an older unacknowledged line would have timed out.
const KEPT_FOR: Duration = Duration::from_secs(3);

/// The most bytes of lines in one datagram.
const PAYLOAD_MAX: usize = 32_000;

/// The pause between the datagrams of a burst, in which the receiver can empty its buffer.
const PACE: Duration = Duration::from_millis(2);

/// Opens a relay's socket, with as large a receive buffer as the kernel allows.
pub(super) async fn bind(address: SocketAddr) -> std::io::Result<Arc<UdpSocket>> {
    let socket = UdpSocket::bind(address).await?;
    let _ = setsockopt(&socket, sockopt::RcvBuf, &(4 << 20));
    Ok(Arc::new(socket))
}

/// The recent lines for one other node, which may not have arrived.
pub(super) struct Backlog {
    socket: Arc<UdpSocket>,
    to: SocketAddr,
    /// A random id, so that the numbers of a restarted relay are not mistaken for duplicates.
    stream: u64,
    last_number: u64,
    lines: VecDeque<(u64, Instant, String)>,
}

impl Backlog {
    pub(super) fn new(socket: Arc<UdpSocket>, to: SocketAddr) -> Backlog {
        Backlog {
            socket,
            to,
            stream: RandomState::new().hash_one(to),
            last_number: 0,
            lines: VecDeque::new(),
        }
    }

    /// Adds a line, and returns it as it is sent over TCP.
    pub(super) fn push(&mut self, line: String) -> String {
        self.last_number += 1;
        let numbered = format!("@{} {} 0 {line}", self.stream, self.last_number);
        self.lines.push_back((self.last_number, Instant::now(), line));
        numbered
    }

    /// Forgets the lines that are older than [`KEPT_FOR`].
    pub(super) fn trim(&mut self) {
        let old = self.lines.partition_point(|(_, since, _)| since.elapsed() > KEPT_FOR);
        self.lines.drain(..old);
    }

    pub(super) fn clear(&mut self) {
        self.lines.clear();
    }

    /// Sends all lines as datagrams, once, and forgets them.
    pub(super) async fn flush(&mut self) {
        let mut is_first = true;
        while let Some(&(id, ..)) = self.lines.front() {
            let mut batch = String::new();
            while let Some((number, since, line)) = self.lines.front() {
                let numbered = format!("@{} {number} {} {line}", self.stream, since.elapsed().as_micros());
                if !batch.is_empty() && batch.len() + numbered.len() > PAYLOAD_MAX {
                    break;
                }
                batch += &numbered;
                self.lines.pop_front();
            }
            for (at, piece) in batch.as_bytes().chunks(PAYLOAD_MAX).enumerate() {
                if !std::mem::take(&mut is_first) {
                    sleep(PACE).await;
                }
                let head = [id, (at * PAYLOAD_MAX) as u64].map(u64::to_be_bytes);
                let _ = self.socket.send_to(&[head.as_flattened(), piece].concat(), self.to).await;
            }
        }
    }
}

/// Passes each line that arrives to `deliver`. A long line is lost unless all its pieces arrive in order.
pub(super) async fn receive(socket: Arc<UdpSocket>, deliver: impl Fn(String)) {
    let mut buffer = vec![0; 2 * PAYLOAD_MAX];
    let mut partial: HashMap<SocketAddr, ([u8; 8], Vec<u8>)> = HashMap::new();
    loop {
        let Ok((length, from)) = socket.recv_from(&mut buffer).await else {
            sleep(PACE).await;
            continue;
        };
        let Some((id, rest)) = buffer[..length].split_first_chunk::<8>() else { continue };
        let Some((offset, piece)) = rest.split_first_chunk() else { continue };
        let (_, mut bytes) = partial.remove(&from).filter(|(earlier, _)| earlier == id).unwrap_or_default();
        if u64::from_be_bytes(*offset) != bytes.len() as u64 {
            continue;
        }
        bytes.extend(piece);
        if bytes.ends_with(b"\n") {
            String::from_utf8_lossy(&bytes).lines().for_each(|line| deliver(line.to_owned()));
        } else {
            partial.insert(from, (*id, bytes));
        }
    }
}

/// The numbers of the lines that a relay has received.
pub(super) struct Arrivals {
    started: Instant,
    /// For each stream, the first and the last number of each run of consecutive numbers.
    seen: HashMap<u64, BTreeMap<u64, u64>>,
}

impl Arrivals {
    pub(super) fn new() -> Arrivals {
        Arrivals { started: Instant::now(), seen: HashMap::new() }
    }

    /// The line without its prefix; `None` if it may have been delivered before. That includes a line that is older
    /// than this relay, because the node may have received it before a restart.
    pub(super) fn admit<'a>(&mut self, line: &'a str) -> Option<&'a str> {
        let Some(numbered) = line.strip_prefix('@') else { return Some(line) };
        let mut words = numbered.splitn(4, ' ');
        let mut integer = || words.next()?.parse::<u64>().ok();
        let (stream, number, age) = (integer()?, integer()?, Duration::from_micros(integer()?));
        if age > self.started.elapsed() {
            return None;
        }
        let runs = self.seen.entry(stream).or_default();
        match runs.range_mut(..=number).next_back() {
            Some((_, last)) if number <= *last => return None,
            Some((_, last)) if number - 1 == *last => *last = number,
            _ => drop(runs.insert(number, number)),
        }
        words.next()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_line_is_admitted_once_in_any_order_unless_it_is_older_than_the_relay() {
        let mut arrivals = Arrivals::new();
        sleep(Duration::from_secs(1)).await;
        let lines = [
            "@7 1 0 a b",
            "@7 4 0 d",
            "@7 1 9 a b",
            "@7 2 9 b",
            "@7 3 9 c",
            "@7 4 9 d",
            "@7 2 0 b",
            "@8 1 0 e",
            "@9 1 2000000 f",
            "{}",
        ];
        let admitted = Vec::from_iter(lines.into_iter().filter_map(|line| arrivals.admit(line)));
        assert_eq!(admitted, ["a b", "d", "b", "c", "e", "{}"]);
    }
}
