//! Sends the line of a step over TCP.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout_at};

use super::Answer;

/// How long the rest of an answer may take once it has begun.
const REST_MAX: Duration = Duration::from_secs(1);

/// Sends a line and reads until the answer satisfies `holds`, since the server may keep the connection open. Without a
/// line, it only connects.
pub(super) async fn over_tcp(
    address: SocketAddr,
    say: Option<&str>,
    holds: impl Fn(&str) -> bool,
    limit: Duration,
) -> std::io::Result<Answer> {
    let mut deadline = Instant::now() + limit;
    let mut stream = timeout_at(deadline, TcpStream::connect(address)).await??;
    let Some(line) = say else { return Ok(Answer { is_yes: true, text: String::new() }) };
    timeout_at(deadline, stream.write_all(format!("{line}\n").as_bytes())).await??;
    let mut answer = Vec::new();
    loop {
        let length = match timeout_at(deadline, stream.read_buf(&mut answer)).await {
            Err(_) if !answer.is_empty() => 0,
            read => read??,
        };
        deadline = deadline.min(Instant::now() + REST_MAX);
        let text = String::from_utf8_lossy(&answer).into_owned();
        let is_yes = holds(&text);
        if is_yes || length == 0 || Instant::now() > deadline {
            return Ok(Answer { is_yes, text });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The answer was read to the end of the connection, which most servers keep.
    #[tokio::test]
    async fn a_probe_finishes_while_the_server_keeps_the_connection_open() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        for (wanted, is_yes) in [("PONG", true), ("other", false)] {
            let serve = async {
                let (mut stream, _) = listener.accept().await.unwrap();
                stream.write_all(b"+PONG\n").await.unwrap();
                stream
            };
            let ask = over_tcp(
                listener.local_addr().unwrap(),
                Some("ping"),
                |text| text.contains(wanted),
                REST_MAX,
            );
            let (_kept, answer) = tokio::join!(serve, ask);
            assert_eq!(answer.unwrap().is_yes, is_yes);
        }
    }
}
