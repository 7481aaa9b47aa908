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
mod protocols;
mod remote;
mod request;
mod site;
mod stack;

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Result;
use nix::libc;
use serde_json::{Value, json};
use squall_history::parallel::Locked;

pub use self::code::Code;
use self::holds::{Holds, Outgoing};
pub use self::key::current_key;
pub use self::pattern::Pattern;
use self::pattern::Selects;
use self::protocols::Request;
use self::remote::{Breaks, Connections, Log, Sent};
pub use self::remote::{CallPattern, GAVE_UP_MS, socket_address};
use self::request::Stage;
pub use self::request::{Arm, Break, LoggedCall, Peer, Peers, Point, PointCount, PointsRequest, Status};
use self::site::{Site, Sites};
use self::stack::{Stack, Stacks};
use super::calls::{Call, Observer, Wait, Watched};

/// The crash points that a run records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Recording {
    /// Only the calls to services. No stack is unwound, and fewer system calls are intercepted.
    Calls,
    /// All points.
    All,
}

impl Recording {
    /// The entry of [`Setup::prepare`](super::Setup) that makes an agent record these points.
    pub fn name(self) -> &'static str {
        match self {
            Recording::Calls => "calls",
            Recording::All => "points",
        }
    }

    pub(super) fn named(name: &str) -> Option<Recording> {
        [Recording::Calls, Recording::All].into_iter().find(|recording| recording.name() == name)
    }

    /// The system calls that an agent must see.
    pub fn watched(self) -> Vec<Watched> {
        let mut watched = site::watched();
        watched.retain(|call| self == Recording::All || remote::sends().contains(&call.number));
        watched.push(Watched::every(libc::SYS_connect));
        watched
    }
}

/// A node records at most this many points.
const POINTS_MAX: usize = 2000;

/// The most distinct stacks recorded for one call and file. Further stacks count as one point without a stack.
const STACKS_MAX: usize = 100;

/// The crash points of one node.
pub(super) struct Points {
    recording: Recording,
    /// The caches for decoding calls and unwinding stacks. Only the threads that answer calls take this lock, because
    /// they read the target's files while holding it, which can block.
    inspection: Mutex<(Sites, Stacks)>,
    connections: Mutex<Connections>,
    counts: Mutex<Counts>,
    holds: Arc<Holds>,
    breaks: Breaks,
}

#[derive(Default)]
struct Counts {
    stage: Stage,
    by_key: HashMap<String, PointCount>,
    /// The number of distinct stacks recorded for each pair of call and file.
    stacks: HashMap<String, usize>,
    remote: Log,
}

impl Points {
    /// The points of a node with this data directory.
    pub(super) fn new(data: &Path, recording: Recording) -> Points {
        let data: PathBuf = data.canonicalize().unwrap_or_else(|_| data.to_owned());
        let inspection = Mutex::new((Sites::new(data), Stacks::default()));
        let (connections, counts, holds, breaks) = Default::default();
        Points { recording, inspection, connections, counts, holds, breaks }
    }

    /// Records the paths at which a process in an image sees folders of the data directory.
    pub(super) fn add_volumes(&self, volumes: &[(PathBuf, PathBuf)]) {
        self.inspection.locked().0.volumes.extend(volumes.iter().cloned());
    }

    /// Notes that a process of the target is about to start.
    pub(super) fn starting(&self) {
        self.counts.locked().advance(Stage::Running, Stage::Restart);
    }

    /// Lets all held calls continue.
    pub(super) fn release_all(&self) {
        self.holds.release_all();
    }

    pub(super) fn perform(&self, request: PointsRequest) -> Result<Value> {
        match request {
            PointsRequest::Arm { arms } => {
                let held = self.holds.arm(&arms)?;
                let mut counts = self.counts.locked();
                counts.advance(Stage::Startup, Stage::Running);
                return Ok(json!(Status { held, is_restarting: counts.stage == Stage::Restart }));
            }
            PointsRequest::Introduce(peers) => self.counts.locked().remote.peers = peers,
            PointsRequest::Claim { arm } => {
                let Some((point, number)) = self.holds.claim(arm) else { return Ok(Value::Null) };
                number.into_iter().for_each(|number| self.counts.locked().remote.mark(number, arm));
                return Ok(json!(point));
            }
            PointsRequest::Break { how } => return Ok(json!(self.holds.break_call(how, &self.breaks)?)),
            PointsRequest::Mend => return Ok(json!(self.breaks.mend())),
            PointsRequest::List => {
                let counts = self.counts.locked();
                let all = counts.by_key.values().cloned().chain(counts.remote.counts());
                return Ok(json!(Vec::from_iter(all)));
            }
            PointsRequest::Calls { around } => return Ok(json!(self.counts.locked().remote.around(&around))),
            PointsRequest::Release { arm, after_ms } => {
                self.holds.release(arm, Duration::from_millis(after_ms));
            }
            PointsRequest::Ready => self.counts.locked().advance(Stage::Restart, Stage::Running),
            PointsRequest::Disarm => self.holds.disarm(),
        }
        Ok(Value::Null)
    }

    /// Counts a call to a service, and holds it or its reply if that is armed.
    fn observe_request(&self, thread: i32, sent: Sent, mut request: Request) -> Option<Wait> {
        let Counts { stage, remote, .. } = &mut *self.counts.locked();
        let number = remote.add((sent.peer, thread), &mut request, *stage)?;
        let (peer, peers) = (sent.peer, &remote.peers);
        let matches =
            |pattern: &Pattern| pattern.remote().is_some_and(|it| it.matches(peers, peer, &request));
        self.holds.hold(
            thread,
            matches,
            || peers.point(peer, request.call()),
            Some(Outgoing { sent, number }),
        )
    }
}

impl Observer for Points {
    fn watched(&self) -> Vec<Watched> {
        self.recording.watched()
    }

    fn observe(&self, call: &Call<'_>) -> Option<Wait> {
        if call.number == libc::SYS_connect {
            self.connections.locked().connect(call);
            return None;
        }
        let (kind, path) = site::operand(call)?;
        let sent = self.connections.locked().send(call, &path);
        let at_call = match sent {
            Some((sent, _)) if sent.is_cut() => return Some(Box::new(move || sent.lost())),
            Some((sent, Some(request))) => self.observe_request(call.thread, sent, request),
            _ => None,
        };
        if at_call.is_some() || self.recording == Recording::Calls {
            return at_call;
        }
        let (site, stack) = {
            let (sites, stacks) = &mut *self.inspection.locked();
            (sites.of(call, kind, path)?, stacks.of(call.thread)?)
        };
        // The stack of a thread that was killed meanwhile may be incomplete.
        call.still_waits().ok()?;
        let key = key::key(site.call, &site.file, stack.hash());
        self.counts.locked().add(&key, &site, &stack);
        let matches = |pattern: &Pattern| match &pattern.selects {
            Selects::System(pattern) => pattern.matches(site.call, &site.file, stack.hash()),
            Selects::Remote(_) => false,
        };
        self.holds.hold(call.thread, matches, || point(&key, &site, &stack), None)
    }
}

impl Counts {
    fn advance(&mut self, from: Stage, to: Stage) {
        if self.stage == from {
            self.stage = to;
        }
    }

    fn add(&mut self, key: &str, site: &Site, stack: &Stack) {
        if let Some(count) = self.by_key.get_mut(key) {
            return count.add(self.stage);
        }
        if self.by_key.len() >= POINTS_MAX {
            return;
        }
        if stack.hash().is_some() {
            let without_stack = key::key(site.call, &site.file, None);
            let stacks = self.stacks.entry(without_stack.clone()).or_default();
            if *stacks >= STACKS_MAX {
                return self.add(&without_stack, site, &Stack::default());
            }
            *stacks += 1;
        }
        self.by_key
            .insert(key.to_owned(), PointCount { point: point(key, site, stack), ..Default::default() });
        self.add(key, site, stack);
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
