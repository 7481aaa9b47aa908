//! The two handshakes of a relayed connection. The relay verifies nothing: each side judges the other's certificate.

use std::io::{self, ErrorKind, Read as _};
use std::os::fd::AsFd as _;
use std::sync::{Arc, OnceLock};

use nix::libc;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{ResolvesClientCert, Resumption};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{Accepted, Acceptor, NoServerSessionStorage};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{
    ClientConfig, ClientConnection, Connection, DigitallySignedStruct, DistinguishedName, Error,
    ServerConfig, SignatureScheme,
};
use socket2::Socket;

use crate::tls::{PROVIDER, accept_signatures};

/// An error of TLS itself, as opposed to one of the connection.
pub(super) const OF_TLS: ErrorKind = ErrorKind::InvalidData;

fn invalid(error: Error) -> io::Error {
    io::Error::new(OF_TLS, error)
}

/// The parts of the caller's `ClientHello` that the callee must see.
pub(super) struct Wishes {
    name: Option<ServerName<'static>>,
    protocols: Vec<Vec<u8>>,
    versions: Vec<&'static rustls::SupportedProtocolVersion>,
}

/// The callee's part in a handshake, and the certificate with which the relay answers its request for one.
#[derive(Debug, Default)]
pub(super) struct Callee {
    pub(super) chain: OnceLock<Vec<CertificateDer<'static>>>,
    /// The authorities that it names, if it asks for a certificate.
    pub(super) authorities: OnceLock<Vec<DistinguishedName>>,
    pub(super) identity: Option<Arc<CertifiedKey>>,
    /// Whether the caller allows it to ask for a certificate after the handshake. The relay cannot pass that offer on,
    /// so it asks the caller at once, to learn whether there is a certificate to miss.
    pub(super) may_ask_later: bool,
}

/// Repeats something on a socket until it no longer would block. Fails if the caller hangs up meanwhile.
pub(super) fn patiently<T>(
    [socket, caller]: [&Socket; 2],
    events: PollFlags,
    mut act: impl FnMut() -> io::Result<T>,
) -> io::Result<T> {
    let mut has_hung_up = false;
    loop {
        match act() {
            Err(error) if error.kind() == ErrorKind::WouldBlock && !has_hung_up => {}
            result => return result,
        }
        let hang_up = PollFlags::from_bits_retain(libc::POLLRDHUP);
        let mut sockets = [PollFd::new(socket.as_fd(), events), PollFd::new(caller.as_fd(), hang_up)];
        has_hung_up = poll(&mut sockets, PollTimeout::NONE).is_ok() && sockets[1].any() != Some(false);
    }
}

/// Completes a handshake on the first socket. The second is the caller's.
pub(super) fn complete(tls: &mut Connection, sockets: [&Socket; 2]) -> io::Result<()> {
    let mut socket = sockets[0];
    tls.set_buffer_limit(None);
    loop {
        let processed = tls.process_new_packets();
        while tls.wants_write() {
            patiently(sockets, PollFlags::POLLOUT, || tls.write_tls(&mut socket))?;
        }
        if !tls.is_handshaking() {
            return Ok(());
        }
        processed.map_err(invalid)?;
        if patiently(sockets, PollFlags::POLLIN, || tls.read_tls(&mut socket))? == 0 {
            return Err(ErrorKind::UnexpectedEof.into());
        }
    }
}

/// Parses the `ClientHello` that begins with `hello`, and appends its rest there.
pub(super) fn accept(hello: &mut Vec<u8>, mut caller: &Socket) -> io::Result<(Accepted, Wishes)> {
    let (mut acceptor, mut at, mut buffer) = (Acceptor::default(), 0, [0; 4096]);
    let accepted = loop {
        if at == hello.len() {
            match patiently([caller; 2], PollFlags::POLLIN, || caller.read(&mut buffer))? {
                0 => return Err(ErrorKind::UnexpectedEof.into()),
                length => hello.extend(&buffer[..length]),
            }
        }
        at += acceptor.read_tls(&mut &hello[at..])?;
        if let Some(accepted) = acceptor.accept().map_err(|(error, _)| invalid(error))? {
            break accepted;
        }
    };
    let hello = accepted.client_hello();
    let common = PROVIDER.cipher_suites.iter().filter(|suite| hello.cipher_suites().contains(&suite.suite()));
    let wishes = Wishes {
        name: hello.server_name().and_then(|name| name.to_owned().try_into().ok()),
        protocols: hello.alpn().into_iter().flatten().map(<[u8]>::to_vec).collect(),
        versions: common.map(|suite| suite.version()).collect(),
    };
    Ok((accepted, wishes))
}

/// The relay's side of a connection to the callee.
pub(super) fn client(wishes: &Wishes, callee: &Arc<Callee>) -> io::Result<Connection> {
    let builder =
        ClientConfig::builder_with_provider(PROVIDER.clone()).with_protocol_versions(&wishes.versions);
    let builder = builder.map_err(invalid)?.dangerous().with_custom_certificate_verifier(callee.clone());
    let mut config = builder.with_client_cert_resolver(callee.clone());
    (config.alpn_protocols, config.resumption) = (wishes.protocols.clone(), Resumption::disabled());
    // No name is sent for an address.
    let name = wishes.name.clone().unwrap_or(std::net::Ipv4Addr::LOCALHOST.into());
    Ok(ClientConnection::new(Arc::new(config), name).map_err(invalid)?.into())
}

/// The relay's side of the connection to the caller, which makes the choices that the callee has made on `outgoing`.
pub(super) fn server(
    accepted: Accepted,
    outgoing: &Connection,
    callee: &Arc<Callee>,
    key: Arc<CertifiedKey>,
) -> io::Result<Connection> {
    let versions = Vec::from_iter(outgoing.negotiated_cipher_suite().map(|suite| suite.version()));
    let builder = ServerConfig::builder_with_provider(PROVIDER.clone()).with_protocol_versions(&versions);
    let builder = builder.map_err(invalid)?.with_client_cert_verifier(callee.clone());
    let mut config = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(key)));
    config.alpn_protocols = outgoing.alpn_protocol().into_iter().map(<[u8]>::to_vec).collect();
    (config.send_tls13_tickets, config.session_storage) = (0, Arc::new(NoServerSessionStorage {}));
    Ok(accepted.into_connection(Arc::new(config)).map_err(|(error, _)| invalid(error))?.into())
}

impl ServerCertVerifier for Callee {
    accept_signatures!();

    fn verify_server_cert(
        &self,
        first: &CertificateDer<'_>,
        rest: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.chain
            .get_or_init(|| [first].into_iter().chain(rest).map(|it| it.clone().into_owned()).collect());
        Ok(ServerCertVerified::assertion())
    }
}

impl ResolvesClientCert for Callee {
    fn resolve(&self, authorities: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.authorities.get_or_init(|| authorities.iter().map(|name| name.to_vec().into()).collect());
        self.identity.clone()
    }

    fn has_certs(&self) -> bool {
        true
    }
}

impl ClientCertVerifier for Callee {
    accept_signatures!();

    fn offer_client_auth(&self) -> bool {
        self.authorities.get().is_some() || self.may_ask_later
    }

    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.authorities.get().map_or(&[], Vec::as_slice)
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        Ok(ClientCertVerified::assertion())
    }
}
