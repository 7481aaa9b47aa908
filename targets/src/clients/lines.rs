//! Reads the lines and messages of a program or a server, with a limit on their length.

use std::io;

use tokio::io::{AsyncBufRead, AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _};

/// The maximum length of a line. It is large enough for a read of a set with five million elements.
const LINE_MAX: usize = 64 << 20;

/// The maximum length of a server's message.
pub(crate) const MESSAGE_MAX: usize = 256 << 20;

/// Reads a message whose length the server has announced. A damaged server may name any number, so memory is taken only
/// as the bytes arrive.
pub(crate) async fn next_bytes(input: &mut (impl AsyncRead + Unpin), length: usize) -> io::Result<Vec<u8>> {
    if length > MESSAGE_MAX {
        return Err(io::Error::other(format!(
            "a message of {length} bytes is longer than {} MiB",
            MESSAGE_MAX >> 20
        )));
    }
    let mut bytes = Vec::new();
    while bytes.len() < length {
        let start = bytes.len();
        bytes.resize(length.min(start + (1 << 16)), 0);
        input.read_exact(&mut bytes[start..]).await?;
    }
    Ok(bytes)
}

/// Reads a line, including its newline. Returns an empty string at end of input. `partial` holds the bytes read so far,
/// so a cancelled call loses nothing.
pub(crate) async fn next_line(
    input: &mut (impl AsyncBufRead + Unpin),
    partial: &mut Vec<u8>,
) -> io::Result<String> {
    let room = LINE_MAX.saturating_sub(partial.len());
    input.take(room as u64).read_until(b'\n', partial).await?;
    let line = std::mem::take(partial);
    if line.len() >= LINE_MAX && line.last() != Some(&b'\n') {
        return Err(io::Error::other(format!("a line is longer than {} MiB", LINE_MAX >> 20)));
    }
    Ok(String::from_utf8(line).unwrap_or_else(|error| String::from_utf8_lossy(error.as_bytes()).into_owned()))
}
