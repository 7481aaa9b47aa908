//! Reads the messages of a server, with a limit on their length.

use std::io;

use tokio::io::{AsyncRead, AsyncReadExt as _};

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
