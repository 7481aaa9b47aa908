//! Decrypts relayed connections.
//!
//! The relay first shakes hands with the callee, and then shows the caller the same certificate, with the key from the
//! callee's files. Verification, pinning and channel binding therefore hold. A caller's certificate is treated alike.

mod handshake;
mod keys;

use std::collections::BTreeMap;
use std::io::{self, ErrorKind, Read as _};
use std::net::SocketAddr;
use std::sync::{Arc, LazyLock, Mutex};
use std::time::{Duration, Instant};

use nix::poll::PollFlags;
use rustls::crypto::ring::sign::any_supported_type;
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::sign::CertifiedKey;
use socket2::{Domain, Socket, Type};
use squall_history::parallel::Locked as _;
use squall_wire::{Event, Side, Sides, Stage};

use self::handshake::{Callee, OF_TLS, complete, patiently};
use self::keys::Keys;
use super::end::End;
use super::link::Link;
use crate::tls::is_self_signed;
use crate::wiring::Wiring;

const NO_KEY: &str = "squall found no key for the callee's TLS certificate. Name it as an unencrypted PEM file in the \
                      callee's arguments or variables";
const REFUSED: &str = "the caller refused squall's TLS certificate, so one connection failed. Name the callee's key as \
                       an unencrypted PEM file in its arguments or variables";
const NO_CALLERS_KEY: &str = "squall found no key for the caller's TLS certificate, so one connection failed. Name it \
                              as an unencrypted PEM file in the caller's arguments or variables";
const UNSUPPORTED: &str =
    "squall does not support their kind of TLS. Allow TLS 1.2 or 1.3 with AES-GCM and P-256";
const LATE_LOGIN: &str = "the callee did not serve the first decrypted connection. If it asks for the caller's \
                          certificate after the TLS handshake, let it ask during the handshake";
/// The extension of a `ClientHello` that allows this (RFC 8446, section 4.2.6). The relay cannot pass it on.
const POST_HANDSHAKE_AUTH: [u8; 4] = [0, 49, 0, 0];
const SEVERAL: &str = "the caller changed its TLS certificate, so one connection failed. Let it use only one";
const REDIAL_MAX: Duration = Duration::from_secs(5);

/// A certificate that nothing trusts, for callers that do not verify.
static STAND_IN: LazyLock<Option<Arc<CertifiedKey>>> = LazyLock::new(|| {
    let made = rcgen::generate_simple_self_signed(["squall.invalid".to_owned()]).ok()?;
    let key = any_supported_type(&PrivatePkcs8KeyDer::from(made.signing_key.serialize_der()).into()).ok()?;
    Some(Arc::new(CertifiedKey::new(vec![made.cert.der().clone()], key)))
});

pub(in crate::agent::points) struct Decryption {
    pub(in crate::agent::points) keys: Keys,
    /// The last time that a caller lost a connection to an attempt to decrypt it.
    pub(in crate::agent::points) spoilt: Mutex<Option<Instant>>,
    callees: Mutex<BTreeMap<SocketAddr, Experience>>,
}

/// The lessons of earlier connections to one callee.
#[derive(Clone, Default)]
struct Experience {
    is_unreadable: bool,
    /// Whether each side has passed a [trial](Link::is_on_trial).
    accepts: Sides<bool>,
    /// The certificate that a caller showed last.
    identity: Option<Arc<CertifiedKey>>,
}

/// The reason for which a connection is not decrypted.
enum Failure {
    /// The caller has had no answer, so the connection can be passed through. Without a reason, the next is tried anew.
    Early(Option<&'static str>),
    /// The connection is lost because of the relay.
    Spoilt(Option<&'static str>),
    /// It would have failed without the relay too.
    Genuine,
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Failure {
        Failure::Early((error.kind() == OF_TLS).then_some(UNSUPPORTED))
    }
}

impl Decryption {
    pub(super) fn new(wiring: &Wiring) -> Decryption {
        Decryption { keys: Keys::new(wiring), spoilt: Mutex::default(), callees: Mutex::default() }
    }

    fn experience<T>(&self, link: &Link, act: impl FnOnce(&mut Experience) -> T) -> T {
        act(self.callees.locked().entry(link.origin.route.peer).or_default())
    }

    /// Decrypts a link, passes it through, or resets it. This waits for both sides.
    pub(super) fn shake_hands(&self, link: &mut Link, mut hello: Vec<u8>, warn: impl Fn(&str)) -> Vec<Event> {
        Side::both().into_iter().for_each(|side| link.ends[side].is_readable = true);
        if !self.experience(link, |it| it.is_unreadable) {
            let Err(failure) = self.decrypt(link, &mut hello) else { return link.conversation.decrypted() };
            if let Failure::Early(Some(reason)) | Failure::Spoilt(Some(reason)) = failure {
                self.experience(link, |it| it.is_unreadable = true);
                warn(reason);
            }
            link.is_reset = !matches!(failure, Failure::Early(_)) || redial(link).is_err();
            if link.is_reset && matches!(failure, Failure::Early(Some(_)) | Failure::Spoilt(_)) {
                *self.spoilt.locked() = Some(Instant::now());
            }
        }
        link.conversation.stays_encrypted(&hello);
        Vec::new()
    }

    fn decrypt(&self, link: &mut Link, hello: &mut Vec<u8>) -> Result<(), Failure> {
        let (accepted, wishes) = handshake::accept(hello, &link.ends.client.socket)?;
        let call = |link: &Link, identity| -> io::Result<_> {
            let callee = Arc::new(Callee { identity, ..Callee::default() });
            let mut outgoing = handshake::client(&wishes, &callee)?;
            let outcome = complete(&mut outgoing, [&link.ends.server.socket, &link.ends.client.socket]);
            Ok((callee, outgoing, outcome))
        };
        let (callee, mut outgoing, mut outcome) =
            call(link, self.experience(link, |it| it.identity.clone()))?;
        match outcome {
            // The caller has given up.
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Err(Failure::Genuine),
            // A callee that has asked for a certificate may accept the caller's.
            Err(error) if callee.authorities.get().is_none() => return Err(error.into()),
            _ => {}
        }
        let chain = callee.chain.get().ok_or(Failure::Early(None))?;
        let own = self.keys.of(chain, Some(link.origin.route.peer.ip()), link.caller.process).map(Arc::new);
        let is_stand_in = own.is_none();
        let key = own.or_else(|| stand_in(link, &chain[0])).ok_or(Failure::Early(Some(NO_KEY)))?;
        let mut incoming = handshake::server(accepted, &outgoing, &callee, key)?;
        if let Err(error) = complete(&mut incoming, [&link.ends.client.socket; 2]) {
            let is_refused =
                is_stand_in && (error.kind() == OF_TLS || !self.experience(link, |it| it.accepts.client));
            return Err(if is_refused { Failure::Spoilt(Some(REFUSED)) } else { Failure::Genuine });
        }
        let shown = incoming.peer_certificates().filter(|chain| !chain.is_empty());
        if callee.authorities.get().is_some() && shown != callee.identity.as_ref().map(|it| &it.cert[..]) {
            let key = |chain| {
                self.keys.of(chain, None, link.caller.process).ok_or(Failure::Spoilt(Some(NO_CALLERS_KEY)))
            };
            let identity = shown.map(key).transpose()?.map(Arc::new);
            self.experience(link, |it| it.identity.clone_from(&identity));
            // The next connection begins with this identity, which helps unless the callers have several.
            let failure = Failure::Spoilt(callee.identity.is_some().then_some(SEVERAL));
            (_, outgoing, outcome) = redial(link).and_then(|()| call(link, identity)).or(Err(failure))?;
        }
        outcome.or(Err(Failure::Genuine))?;
        (link.ends.client.tls, link.ends.server.tls) = (Some(Box::new(incoming)), Some(Box::new(outgoing)));
        let offers_late_login = memchr::memmem::find(hello, &POST_HANDSHAKE_AUTH).is_some();
        link.is_on_trial = Sides { client: is_stand_in, server: offers_late_login };
        Ok(())
    }

    /// A side passes its trial with its first message after the login. Some clients verify only then. A web server that
    /// misses a certificate answers 403. Returns the reason if the link is no longer decrypted.
    pub(super) fn follow(&self, link: &mut Link, event: &Event) -> Option<&'static str> {
        (!["handshake", "connect", "AUTH"].contains(&&*event.call.name)).then_some(())?;
        link.has_asked |= event.call.has_reply;
        std::mem::take(&mut link.is_on_trial[event.side]).then_some(())?;
        if matches!(&event.stage, Stage::Reply(status) if status == "403") {
            return self.give_up(link, event.side);
        }
        self.experience(link, |it| it.accepts[event.side] = true);
        None
    }

    /// A side fails its trial if it hangs up first, and a callee also if the caller gives up waiting for it. Returns
    /// the reason if the link is then no longer decrypted.
    pub(super) fn judge(&self, link: &mut Link) -> Option<&'static str> {
        let has_hung_up = |&side: &Side| link.ends[side].received.fin || link.ends[side].received.alert;
        let first = Side::both().into_iter().find(has_hung_up)?;
        let side = if link.has_asked { Side::Server } else { first };
        (std::mem::take(&mut link.is_on_trial)[side] && link.held.is_none() && !link.conversation.is_over())
            .then_some(())?;
        self.give_up(link, side)
    }

    fn give_up(&self, link: &Link, side: Side) -> Option<&'static str> {
        self.experience(link, |it| (!it.accepts[side]).then(|| it.is_unreadable = true))?;
        *self.spoilt.locked() = Some(Instant::now());
        Some(if side == Side::Client { REFUSED } else { LATE_LOGIN })
    }
}

/// The stand-in, unless the caller is likely to notice it: an authority has signed the real certificate, or the login
/// may be bound to it.
fn stand_in(link: &Link, real: &[u8]) -> Option<Arc<CertifiedKey>> {
    STAND_IN.clone().filter(|_| is_self_signed(real) && link.conversation.protocol() != Some("postgres"))
}

/// Replaces the connection to the callee with a new one that is ready for a handshake.
fn redial(link: &mut Link) -> io::Result<()> {
    let request = link.conversation.request_for_tls().ok_or(ErrorKind::Unsupported)?;
    let socket = Socket::new(Domain::for_address(link.origin.route.peer), Type::STREAM, None)?;
    socket.connect_timeout(&link.origin.route.peer.into(), REDIAL_MAX)?;
    link.ends.server = End { is_readable: true, ..End::new(socket)? };
    let mut socket = &link.ends.server.socket;
    if !request.is_empty() {
        socket.send(request)?;
        patiently([socket, &link.ends.client.socket], PollFlags::POLLIN, || socket.read(&mut [0]))?;
    }
    Ok(())
}
