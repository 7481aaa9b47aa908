//! Crash points: the places at which the target writes, syncs, renames, deletes or sends, and its calls to
//! services ([`remote`]).
//!
//! The agent sees each such system call before the kernel executes it ([`calls`](super::calls)), and counts how often
//! each point is reached. If the controller has *armed* a point, the agent *holds* the call: it leaves the calling
//! thread blocked, so that a fault can be injected at that exact place.

mod code;
mod elf;
mod golang;
mod holds;
mod key;
mod module;
mod pattern;
mod relay;
mod remote;
mod request;
mod site;
mod stack;
mod watching;

use std::collections::HashMap;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context as _, Result};
use serde_json::{Value, json};
use squall_history::Receipt;
use squall_history::exchanges::Exchanges;
use squall_history::parallel::Locked;

pub use self::code::Code;
use self::holds::{Listener, Subject};
pub use self::key::current_key;
pub use self::pattern::Pattern;
use self::pattern::Selects;
pub(crate) use self::relay::NOTHING_TO_MEND;
use self::relay::{Diversion, Links};
pub use self::relay::{GAVE_UP_MS, address_bytes, is_entrance, socket_address};
pub use self::remote::CallPattern;
use self::request::Stage;
pub use self::request::{Arm, Break, Peer, Peers, Point, PointCount, PointsRequest, Pulse, Rhythm, Status};
use self::site::{Site, Sites};
pub use self::stack::functions_of_stopped;
use self::stack::{Stack, Stacks};
use self::watching::Watching;
use super::calls::{Call, Observed, Observer, Watched};
use crate::wiring::Wiring;

/// The crash points that a run records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Recording {
    /// Only the calls to services. No stack is unwound, and no write is intercepted.
    Calls,
    /// The same, but each send is intercepted, so that calls are named by their exact positions.
    Sends,
    /// All points.
    All,
}

impl Recording {
    /// The entry of [`Setup::prepare`](super::Setup) that makes an agent record these points.
    pub fn name(self) -> &'static str {
        match self {
            Recording::Calls => "calls",
            Recording::Sends => "sends",
            Recording::All => "points",
        }
    }

    /// The most that nodes record which were prepared for these kinds.
    pub fn among(prepared: &[String]) -> Option<Recording> {
        prepared.iter().filter_map(|kind| Recording::named(kind)).max()
    }

    pub(crate) fn named(name: &str) -> Option<Recording> {
        [Recording::Calls, Recording::Sends, Recording::All]
            .into_iter()
            .find(|recording| recording.name() == name)
    }

    /// The system calls that an agent must see.
    pub fn watched(self) -> Vec<Watched> {
        let mut watched = site::watched();
        watched.retain(|call| self == Recording::All || self == Recording::Sends && site::sends(call.number));
        [watched, relay::watched()].concat()
    }
}

/// A node records at most this many points.
const POINTS_MAX: usize = 2000;

/// The most distinct stacks recorded for one call and file. Further stacks count as one point without a stack.
const STACKS_MAX: usize = 100;

/// The crash points of one node.
pub(crate) struct Points {
    recording: Recording,
    /// The caches for decoding calls and unwinding stacks. Only the threads that answer calls take this lock, because
    /// they read the target's files while holding it, which can block.
    inspection: Mutex<(Sites, Stacks)>,
    counts: Mutex<Counts>,
    watching: Arc<Watching>,
    diversion: Arc<Diversion>,
}

#[derive(Default)]
struct Counts {
    by_key: HashMap<String, PointCount>,
    /// The number of distinct stacks recorded for each pair of call and file.
    stacks: HashMap<String, usize>,
}

impl Points {
    /// The points of a node with this data directory.
    pub(crate) fn new(data: &Path, recording: Recording, wiring: &Wiring) -> Result<Arc<Points>> {
        let data: PathBuf = data.canonicalize().unwrap_or_else(|_| data.to_owned());
        let inspection = Mutex::new((Sites::new(data), Stacks::default()));
        let (counts, watching): (_, Arc<Watching>) = Default::default();
        let links = Links::start(watching.clone(), wiring).context("starting the relay")?;
        let diversion = Diversion::new(links);
        Ok(Arc::new(Points { recording, inspection, counts, watching, diversion }))
    }

    /// Lets the other agents of the cell decrypt their calls to the node with this numbered name.
    pub(super) fn serve_keys(&self, node: &str) -> Result<()> {
        self.diversion.links.decryption.keys.serve(node).context("offering the node's TLS keys to the relays")
    }

    /// Whether a process of this session, or else any, has just lost a connection to the relay's attempt to decrypt it.
    pub(super) fn has_spoilt_connection(&self, session: Option<i32>) -> bool {
        self.diversion.links.decryption.has_just_spoilt(session)
    }

    /// Records the paths at which a process in an image sees folders of the data directory.
    pub(super) fn add_volumes(&self, volumes: &[(PathBuf, PathBuf)]) {
        self.inspection.locked().0.volumes.extend(volumes.iter().cloned());
    }

    /// Notes that a process of the target is about to start, with these arguments and variables.
    pub(super) fn starting(&self, words: impl IntoIterator<Item = String>) {
        self.diversion.links.decryption.keys.words.locked().extend(words);
        self.watching.log.locked().pulses.start_process();
        self.advance(Stage::Running, Stage::Restart);
        self.watching.holds.announce();
    }

    /// Calls the listener when the reply to [`PointsRequest::Await`] is due.
    pub(crate) fn listen(&self, listener: Listener) {
        self.watching.holds.listen(listener);
    }

    /// Notes that the processes of the target are about to be killed.
    pub(super) fn killing(&self) {
        self.diversion.links.kill();
    }

    /// Returns the stage from now on.
    fn advance(&self, from: Stage, to: Stage) -> Stage {
        let stage = &mut self.watching.log.locked().stage;
        if *stage == from {
            *stage = to;
        }
        *stage
    }

    /// Lets all held calls continue.
    pub(super) fn release_all(&self) {
        self.watching.holds.release_all();
    }

    pub(crate) fn perform(&self, request: PointsRequest) -> Result<Value> {
        let Watching { log, holds } = &*self.watching;
        match request {
            PointsRequest::Arm { arms } => {
                log.locked().pulses.begin_clients();
                let is_restarting = self.advance(Stage::Startup, Stage::Running) == Stage::Restart;
                return Ok(json!(Status { held: holds.arm(&arms)?, is_restarting }));
            }
            PointsRequest::Introduce(peers) => {
                log.locked().peers = peers;
                self.diversion.links.decryption.forget_retried_losses();
            }
            PointsRequest::Losses => {
                let losses = self.diversion.links.decryption.losses();
                let named = losses.into_iter().map(|(route, reason)| (log.locked().link(route), reason));
                return Ok(json!(Vec::from_iter(named)));
            }
            PointsRequest::Claim { arm, spared } => return Ok(json!(self.claim(arm, &spared))),
            PointsRequest::Break { how } => {
                return Ok(json!(
                    self.break_call(how).unwrap_or_else(|| Receipt::unconfirmed("the call had ended"))
                ));
            }
            PointsRequest::Mend => return Ok(json!(self.diversion.links.mend())),
            PointsRequest::Forgotten => return Ok(json!(self.diversion.links.forgotten())),
            PointsRequest::Pulses { since_first_fault } => {
                let log = &mut *log.locked();
                log.pulses.note_first_fault(since_first_fault);
                return Ok(json!(log.signs_of_life()));
            }
            PointsRequest::List => {
                let mut all = Vec::from_iter(self.counts.locked().by_key.values().cloned());
                all.extend(log.locked().counts());
                return Ok(json!(all));
            }
            PointsRequest::Unread => return Ok(json!(Vec::from_iter(log.locked().unread()))),
            PointsRequest::Calls { around, latest } => {
                let calls = log.locked().around(&around, latest);
                return Ok(json!([calls]));
            }
            PointsRequest::Await => {}
            PointsRequest::CountPerAction => log.locked().counts_per_action = true,
            PointsRequest::Release { arm, after_ms } => holds.release(arm, Duration::from_millis(after_ms)),
            PointsRequest::Ready => _ = self.advance(Stage::Restart, Stage::Running),
            PointsRequest::Disarm => holds.disarm(),
            PointsRequest::Renew => {
                log.locked().renew();
                holds.renew();
            }
        }
        Ok(Value::Null)
    }

    /// The number of connections that have been attempted. They are numbered from 1.
    pub(crate) fn connections(&self) -> u64 {
        self.diversion.links.last_number()
    }

    /// The calls on the connections after the one with this number.
    pub(crate) fn calls_after(&self, connection: u64) -> Exchanges {
        self.watching.log.locked().after(connection)
    }

    /// Relays between two sockets of this process, as a connection of the test.
    pub(crate) fn relay(&self, client: TcpStream, server: TcpStream) -> std::io::Result<()> {
        self.diversion
            .adopt(server.peer_addr()?, squall_wire::Sides { client: client.into(), server: server.into() })
    }

    fn claim(&self, arm: u64, spared: &[u64]) -> Option<Point> {
        let actions = match self.watching.holds.subject(arm)? {
            Subject::Call(number) => self.watching.log.locked().actions_of(number),
            Subject::Thread(_) => Vec::new(),
        };
        actions.iter().all(|action| !spared.contains(action)).then_some(())?;
        let (point, subject) = self.watching.holds.claim(arm)?;
        if let Subject::Call(number @ (link, _)) = subject {
            self.diversion.links.claim(link)?;
            self.watching.log.locked().mark(number, arm);
        }
        Some(Point { actions, ..point })
    }

    /// Breaks the call to a service that was claimed last.
    fn break_call(&self, how: Break) -> Option<Receipt> {
        let (Point { remote, peer, .. }, Subject::Call((link, _))) = self.watching.holds.claimed()? else {
            return None;
        };
        self.diversion.links.inject(
            link,
            how,
            &remote.filter(|call| call.is_pushed).map(|call| call.to).or(peer)?,
        )
    }
}

impl Observer for Points {
    fn watched(&self, is_test: bool) -> Vec<Watched> {
        if is_test { Recording::Calls } else { self.recording }.watched()
    }

    fn observe(&self, call: &Call<'_>) -> Option<Observed> {
        let Some((kind, path)) = site::operand(call) else { return self.diversion.observe(call) };
        let peer = self.diversion.before_send(call.thread, &path);
        if self.recording != Recording::All || call.is_test {
            return None;
        }
        let (site, stack) = {
            let (sites, stacks) = &mut *self.inspection.locked();
            (sites.of(call, kind, path, peer)?, stacks.of(call.thread)?)
        };
        // The stack of a thread that was killed meanwhile may be incomplete.
        call.still_waits().ok()?;
        let stack =
            if site.is_first_write && stack.hash().is_none() { Stack::of_first_write() } else { stack };
        let key = key::key(site.call, &site.file, stack.hash());
        let stage = self.watching.log.locked().stage;
        self.counts.locked().add(&key, &site, &stack, stage);
        let matches = |pattern: &Pattern| match &pattern.selects {
            Selects::System(pattern) => pattern.matches(site.call, &site.file, stack.hash()).then_some(true),
            Selects::Remote(_) => None,
        };
        self.watching
            .holds
            .hold(Subject::Thread(call.thread), matches, || None, |_| point(&key, &site, &stack))
            .map(Observed::Later)
    }
}

impl Counts {
    fn add(&mut self, key: &str, site: &Site, stack: &Stack, stage: Stage) {
        if let Some(count) = self.by_key.get_mut(key) {
            return count.add(stage);
        }
        if self.by_key.len() >= POINTS_MAX {
            return;
        }
        if stack.hash().is_some() {
            let without_stack = key::key(site.call, &site.file, None);
            let stacks = self.stacks.entry(without_stack.clone()).or_default();
            if *stacks >= STACKS_MAX {
                return self.add(&without_stack, site, &Stack::default(), stage);
            }
            *stacks += 1;
        }
        self.by_key
            .insert(key.to_owned(), PointCount { point: point(key, site, stack), ..Default::default() });
        self.add(key, site, stack, stage);
    }
}

fn point(key: &str, site: &Site, stack: &Stack) -> Point {
    Point {
        key: key.to_owned(),
        call: site.call.to_owned(),
        file: site.file.to_string(),
        stack: stack.names(),
        ..Point::default()
    }
}
