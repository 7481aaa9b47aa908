//! The TLS of a stand-in, which records whether its callers accept the certificate.

use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use squall_node::outside::Reception;
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncWrite, BufReader, ReadBuf};
use tokio_rustls::TlsAcceptor;

/// A caller that verifies after the handshake, as Node does, hangs up within this time. A later one was merely idle.
const VERIFIES_WITHIN: Duration = Duration::from_secs(2);

/// The first byte of a `ClientHello`.
const HANDSHAKE_RECORD: u8 = 22;

pub(super) trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}

/// A connection with or without TLS.
pub(super) type Connection = BufReader<Box<dyn Duplex>>;

pub(super) fn buffered(stream: impl Duplex + 'static) -> Connection {
    BufReader::new(Box::new(stream))
}

/// The means to encrypt one caller's connection to one outside name.
pub(super) struct Encryption {
    pub(super) acceptor: TlsAcceptor,
    pub(super) host: IpAddr,
    pub(super) caller: IpAddr,
}

impl Encryption {
    pub(super) async fn accept(self, mut client: Connection) -> io::Result<Connection> {
        // A probe of the port has not seen the certificate.
        if client.fill_buf().await?.first() != Some(&HANDSHAKE_RECORD) {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let encrypted = self.acceptor.accept(client).await.inspect_err(|error| self.note_end(Some(error)))?;
        let (reader, writer) = tokio::io::split(encrypted);
        let reader = FirstRead { reader, awaited: Some((self, Instant::now())) };
        Ok(buffered(tokio::io::join(reader, writer)))
    }

    /// Records that the connection has ended before the caller sent any data.
    fn note_end(&self, error: Option<&io::Error>) {
        error.and_then(Reception::of_error).unwrap_or(Reception::HungUp).note(self.host, self.caller);
    }
}

/// A reader that records the outcome of the first read after a handshake.
struct FirstRead<R> {
    reader: R,
    /// The connection and the end of its handshake, until that read.
    awaited: Option<(Encryption, Instant)>,
}

impl<R: AsyncRead + Unpin> AsyncRead for FirstRead<R> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let result = ready!(Pin::new(&mut self.reader).poll_read(context, buffer));
        if let Some((encryption, since)) = self.awaited.take() {
            if buffer.filled().len() > before {
                Reception::Accepted.note(encryption.host, encryption.caller);
            } else if since.elapsed() < VERIFIES_WITHIN {
                encryption.note_end(result.as_ref().err());
            }
        }
        Poll::Ready(result)
    }
}
