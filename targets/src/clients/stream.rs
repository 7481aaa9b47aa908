//! Connections, plain or encrypted.

use std::io::ErrorKind;
use std::pin::Pin;
use std::task::{Context as Waker, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpStream, ToSocketAddrs};
use tokio_rustls::client::TlsStream;

/// A connection to a server.
pub(crate) enum Stream {
    Plain(TcpStream),
    Encrypted(Box<TlsStream<TcpStream>>),
}

/// Connects to a server.
pub(crate) async fn connect(address: impl ToSocketAddrs) -> std::io::Result<TcpStream> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        waker: &mut Waker<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<std::io::Result<()>> {
        match self.get_mut() {
            Stream::Plain(stream) => Pin::new(stream).poll_read(waker, buffer),
            Stream::Encrypted(stream) => {
                // Flush before reading: clients never flush, and rustls buffers the rest of a request
                // while the socket is full.
                let _ = Pin::new(&mut *stream).poll_flush(waker);
                match Pin::new(stream).poll_read(waker, buffer) {
                    // Treat a missing `close_notify` as a normal end of input, because a killed server sends none.
                    // Truncation is still detected, since every protocol here frames its own messages.
                    Poll::Ready(Err(error)) if error.kind() == ErrorKind::UnexpectedEof => {
                        Poll::Ready(Ok(()))
                    }
                    other => other,
                }
            }
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, waker: &mut Waker<'_>, bytes: &[u8]) -> Poll<std::io::Result<usize>> {
        match self.get_mut() {
            Stream::Plain(stream) => Pin::new(stream).poll_write(waker, bytes),
            Stream::Encrypted(stream) => Pin::new(stream).poll_write(waker, bytes),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, waker: &mut Waker<'_>) -> Poll<std::io::Result<()>> {
        match self.get_mut() {
            Stream::Plain(stream) => Pin::new(stream).poll_flush(waker),
            Stream::Encrypted(stream) => Pin::new(stream).poll_flush(waker),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, waker: &mut Waker<'_>) -> Poll<std::io::Result<()>> {
        match self.get_mut() {
            Stream::Plain(stream) => Pin::new(stream).poll_shutdown(waker),
            Stream::Encrypted(stream) => Pin::new(stream).poll_shutdown(waker),
        }
    }
}
