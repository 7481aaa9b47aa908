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
use rustls::ProtocolVersion;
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
use super::socket::local_address;
use crate::agent::points::request::Route;
use crate::outside::Reception;
use crate::procfs::Process;
use crate::tls::is_self_signed;
use crate::wiring::{Wiring, is_outside};

const NO_KEY: &str = "squall found no key for the callee's TLS certificate. Name it as an unencrypted PEM file in the \
                      callee's arguments or variables";
const REFUSED: &str = "the caller refused squall's TLS certificate, so one connection failed. Name the callee's key as \
                       an unencrypted PEM file in its arguments or variables";
const NO_CALLERS_KEY: &str = "squall found no key for the caller's TLS certificate, so one connection failed. Name it \
                              as an unencrypted PEM file in the caller's arguments or variables";
const LOCKED_KEY: &str = "the callee asks for a TLS certificate, and the caller has an encrypted key or a key store. \
                          Give it an unencrypted PEM file instead";
const GREETED: &str = "the callee had greeted the caller before squall could show the caller's TLS certificate, so one \
                       connection failed";
const UNSUPPORTED: &str =
    "squall does not support their kind of TLS. Allow TLS 1.2 or 1.3 with AES-GCM and P-256";
const LATE_LOGIN: &str = "the callee did not serve the first decrypted connection. If it asks for the caller's \
                          certificate after the TLS handshake, let it ask during the handshake";
/// The extension of a `ClientHello` that allows this (RFC 8446, section 4.2.6). The relay cannot pass it on.
const POST_HANDSHAKE_AUTH: [u8; 4] = [0, 49, 0, 0];
const SEVERAL: &str = "the caller changed its TLS certificate, so one connection failed. Let it use only one";
/// A process that reacts to a failed connection does so within this time.
const AFTERMATH: Duration = Duration::from_secs(2);
const REDIAL_MAX: Duration = Duration::from_secs(5);

/// A certificate that nothing trusts, for callers that do not verify.
static STAND_IN: LazyLock<Option<Arc<CertifiedKey>>> = LazyLock::new(|| {
    let made = rcgen::generate_simple_self_signed(["squall.invalid".to_owned()]).ok()?;
    let key = any_supported_type(&PrivatePkcs8KeyDer::from(made.signing_key.serialize_der()).into()).ok()?;
    Some(Arc::new(CertifiedKey::new(vec![made.cert.der().clone()], key)))
});

pub(in crate::agent::points) struct Decryption {
    pub(in crate::agent::points) keys: Keys,
    callees: Mutex<BTreeMap<SocketAddr, Experience>>,
    /// The latest connection on each route that an attempt to decrypt it has broken, or may have.
    losses: Mutex<BTreeMap<Route, Loss>>,
    /// The last time that the processes of each session have certainly lost a connection in that way.
    spoilt: Mutex<BTreeMap<i32, Instant>>,
}

struct Loss {
    reason: &'static str,
    /// Whether the caller has connected again since.
    has_retried: bool,
}

/// The lessons of earlier connections to one callee.
#[derive(Clone, Default)]
struct Experience {
    is_unreadable: bool,
    /// Whether each side has passed a [trial](Link::is_on_trial).
    accepts: Sides<bool>,
    /// The certificate that a caller showed last.
    identity: Option<Arc<CertifiedKey>>,
    /// Whether the caller's files were searched for a key that the relay cannot read.
    has_sought_lock: bool,
    /// The sessions of the callers, by process. A caller that has exited cannot be asked for its own any more.
    sessions: BTreeMap<i32, i32>,
}

/// The reason for which a connection is not decrypted.
enum Failure {
    /// The caller has had no answer, so the connection can be passed through. Without a reason, the next is tried anew.
    Early(Option<&'static str>),
    /// The connection is lost because of the relay.
    Spoilt(&'static str),
    /// The caller has hung up at squall's certificate without a word, perhaps for a reason of its own.
    HungUp,
    /// The connection is lost because of the relay, but the next can be decrypted, because it begins with the
    /// caller's certificate.
    Greeted,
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
        let (callees, losses, spoilt) = Default::default();
        Decryption { keys: Keys::new(wiring), callees, losses, spoilt }
    }

    /// Whether the relay has just broken a connection of a process in this session, or else of any.
    pub(in crate::agent::points) fn has_just_spoilt(&self, session: Option<i32>) -> bool {
        let spoilt = self.spoilt.locked();
        spoilt.iter().any(|(&of, time)| session.is_none_or(|it| it == of) && time.elapsed() < AFTERMATH)
    }

    /// The routes on which the relay has broken a connection, or may have, each with the reason.
    pub(in crate::agent::points) fn losses(&self) -> Vec<(Route, &'static str)> {
        self.losses.locked().iter().map(|(&route, loss)| (route, loss.reason)).collect()
    }

    /// A run begins. The losses that their callers have made up for until now cannot explain its violations.
    pub(in crate::agent::points) fn forget_retried_losses(&self) {
        self.losses.locked().retain(|_, loss| !loss.has_retried);
    }

    fn note_loss(&self, link: &Link, reason: &'static str) {
        self.losses.locked().insert(link.origin.route, Loss { reason, has_retried: false });
    }

    /// Notes a loss of which the relay is certain, so that it excuses an exit of the caller.
    fn spoil(&self, link: &Link, reason: &'static str) {
        self.note_loss(link, reason);
        if let Some(session) = self.experience(link, |it| it.sessions.get(&link.caller.process).copied()) {
            self.spoilt.locked().insert(session, Instant::now());
        }
    }

    fn experience<T>(&self, link: &Link, act: impl FnOnce(&mut Experience) -> T) -> T {
        act(self.callees.locked().entry(link.origin.route.peer).or_default())
    }

    /// Decrypts a link, passes it through, or resets it. This waits for both sides.
    pub(super) fn shake_hands(&self, link: &mut Link, mut hello: Vec<u8>, warn: impl Fn(&str)) -> Vec<Event> {
        Side::both().into_iter().for_each(|side| link.ends[side].is_readable = true);
        self.losses.locked().entry(link.origin.route).and_modify(|loss| loss.has_retried = true);
        if !self.experience(link, |it| it.is_unreadable) {
            let session = Process::of(link.caller.process).stat().map(|stat| (stat.pid, stat.session));
            self.experience(link, |it| it.sessions.extend(session));
            let Err(failure) = self.decrypt(link, &mut hello) else { return link.conversation.decrypted() };
            link.is_reset = !matches!(failure, Failure::Early(_)) || redial(link).is_err();
            match failure {
                Failure::Early(Some(reason)) | Failure::Spoilt(reason) => {
                    self.experience(link, |it| it.is_unreadable = true);
                    warn(reason);
                    if link.is_reset {
                        self.spoil(link, reason);
                    }
                }
                Failure::HungUp => self.give_up(link, Side::Client).into_iter().for_each(warn),
                Failure::Greeted => self.spoil(link, GREETED),
                Failure::Early(None) | Failure::Genuine => {}
            }
        }
        link.conversation.stays_encrypted(&hello);
        Vec::new()
    }

    fn decrypt(&self, link: &mut Link, hello: &mut Vec<u8>) -> Result<(), Failure> {
        let (accepted, wishes) = handshake::accept(hello, &link.ends.client.socket)?;
        let is_to_outside = is_outside(link.origin.route.peer.ip());
        let may_ask_later = !is_to_outside && memchr::memmem::find(hello, &POST_HANDSHAKE_AUTH).is_some();
        let call = |link: &Link, identity| -> io::Result<_> {
            let callee = Arc::new(Callee { identity, may_ask_later, ..Callee::default() });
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
        if callee.authorities.get().is_some() && self.may_show_locked_key(link) {
            return Err(Failure::Early(Some(LOCKED_KEY)));
        }
        let own = self.keys.of(chain, Some(link.origin.route.peer.ip()), link.caller.process).map(Arc::new);
        let is_stand_in = own.is_none();
        let key = own.or_else(|| stand_in(link, &chain[0])).ok_or(Failure::Early(Some(NO_KEY)))?;
        let mut incoming = handshake::server(accepted, &outgoing, &callee, key)?;
        if let Err(error) = complete(&mut incoming, [&link.ends.client.socket; 2]) {
            if let Some(refusal) = Reception::of_error(&error) {
                note_reception(link, refusal);
            }
            return Err(match error.kind() {
                _ if !is_stand_in => Failure::Genuine,
                OF_TLS => Failure::Spoilt(REFUSED),
                _ => Failure::HungUp,
            });
        }
        let shown = incoming.peer_certificates().filter(|chain| !chain.is_empty());
        // Without a certificate, the caller could not have met a later request for one either.
        let may_miss_login = shown.is_some()
            && callee.authorities.get().is_none()
            && incoming.protocol_version() == Some(ProtocolVersion::TLSv1_3);
        if callee.authorities.get().is_some() && shown != callee.identity.as_ref().map(|it| &it.cert[..]) {
            let key =
                |chain| self.keys.of(chain, None, link.caller.process).ok_or(Failure::Spoilt(NO_CALLERS_KEY));
            let identity = shown.map(key).transpose()?.map(Arc::new);
            self.experience(link, |it| it.identity.clone_from(&identity));
            // The next connection begins with this identity, which helps unless the callers have several.
            let failure = match link.conversation.request_for_tls() {
                // The callee has gone away since the first handshake.
                Some(_) => Failure::Genuine,
                None if callee.identity.is_some() => Failure::Spoilt(SEVERAL),
                None => Failure::Greeted,
            };
            (_, outgoing, outcome) = redial(link).and_then(|()| call(link, identity)).or(Err(failure))?;
        }
        outcome.or(Err(Failure::Genuine))?;
        (link.ends.client.tls, link.ends.server.tls) = (Some(Box::new(incoming)), Some(Box::new(outgoing)));
        link.is_on_trial = Sides { client: is_stand_in, server: may_miss_login };
        Ok(())
    }

    /// Whether to pass the link through before the caller shows a certificate whose key the relay may not find. By
    /// then it would be too late.
    fn may_show_locked_key(&self, link: &Link) -> bool {
        if link.conversation.request_for_tls().is_none() || self.experience(link, |it| it.has_sought_lock) {
            return false;
        }
        let is_locked = self.keys.has_locked_key(link.caller.process);
        self.experience(link, |it| it.has_sought_lock = !is_locked);
        is_locked
    }

    /// A side passes its trial with its first message after the login. Some clients verify only then. A web server that
    /// misses a certificate answers 403. Returns the reason if the link is no longer decrypted.
    pub(super) fn follow(&self, link: &mut Link, event: &Event) -> Option<&'static str> {
        (!["handshake", "connect", "AUTH"].contains(&&*event.call.name)).then_some(())?;
        if !link.has_asked && event.side == Side::Client && link.ends.client.tls.is_some() {
            // A fault may keep this request from the stand-in, which then sees a caller that hangs up without a word.
            note_reception(link, Reception::Accepted);
        }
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
        // That side may have failed for a reason of its own, so this excuses no exit.
        let reason = if side == Side::Client { REFUSED } else { LATE_LOGIN };
        self.note_loss(link, reason);
        Some(reason)
    }
}

/// Records how a caller took the certificate, if the link leads to an outside service.
fn note_reception(link: &Link, reception: Reception) {
    let host = link.origin.route.peer.ip();
    if is_outside(host)
        && let Ok(caller) = local_address(&link.ends.server.socket)
    {
        reception.note(host, caller.ip().to_canonical());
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
