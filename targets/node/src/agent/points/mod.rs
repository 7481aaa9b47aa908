//! Crash points: the places at which the target writes, syncs, renames, deletes or sends.
//!
//! The agent sees each such system call before the kernel executes it ([`calls`](super::calls)), and counts how often
//! each point is reached. If the controller has *armed* a point, the agent *holds* the call: it leaves the calling
//! thread blocked, so that a fault can be injected at that exact place.

mod elf;
mod golang;
mod holds;
mod key;
mod module;
mod protocols;
mod request;
mod site;
mod stack;

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Result;
use serde_json::{Value, json};
use squall_history::parallel::Locked;

use self::holds::Holds;
pub use self::key::Pattern;
pub use self::request::{Arm, Point, PointCount, PointsRequest, Status};
pub use self::site::watched;
use self::site::{Site, Sites};
use self::stack::{Stack, Stacks};
use super::calls::{Call, Observer, Wait, Watched};

/// The entry of [`Setup::prepare`](super::Setup) that makes an agent record points.
pub const POINTS: &str = "points";

/// A node records at most this many points.
const POINTS_MAX: usize = 2000;

/// The most distinct stacks recorded for one call and file. Further stacks count as one point without a stack.
const STACKS_MAX: usize = 100;

/// The crash points of one node.
pub(super) struct Points {
    /// The caches for decoding calls and unwinding stacks. Only the threads that answer calls take this lock, because
    /// they read the target's files while holding it, which can block.
    inspection: Mutex<(Sites, Stacks)>,
    counts: Mutex<Counts>,
    holds: Arc<Holds>,
}

#[derive(Default)]
struct Counts {
    stage: Stage,
    by_key: HashMap<String, PointCount>,
    /// The number of distinct stacks recorded for each pair of call and file.
    stacks: HashMap<String, usize>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    Startup,
    Running,
    Restart,
}

impl Points {
    /// The points of a node with this data directory.
    pub(super) fn new(data: &Path) -> Points {
        let data: PathBuf = data.canonicalize().unwrap_or_else(|_| data.to_owned());
        let inspection = Mutex::new((Sites::new(data), Stacks::default()));
        Points { inspection, counts: Mutex::default(), holds: Arc::default() }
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
            PointsRequest::Claim { arm } => return Ok(json!(self.holds.claim(arm))),
            PointsRequest::List => {
                return Ok(json!(self.counts.locked().by_key.values().collect::<Vec<_>>()));
            }
            PointsRequest::Release { arm, after_ms } => {
                self.holds.release(arm, Duration::from_millis(after_ms));
            }
            PointsRequest::Ready => self.counts.locked().advance(Stage::Restart, Stage::Running),
            PointsRequest::Disarm => self.holds.disarm(),
        }
        Ok(Value::Null)
    }
}

impl Observer for Points {
    fn watched(&self) -> Vec<Watched> {
        site::watched()
    }

    fn observe(&self, call: &Call<'_>) -> Option<Wait> {
        let (site, stack) = {
            let (sites, stacks) = &mut *self.inspection.locked();
            (sites.of(call)?, stacks.of(call.thread)?)
        };
        // The stack of a thread that was killed meanwhile may be incomplete.
        call.still_waits().ok()?;
        let key = key::key(site.call, &site.file, stack.hash());
        self.counts.locked().add(&key, &site, &stack);
        self.holds.hold(call.thread, &site, stack.hash(), || point(&key, &site, &stack))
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
            *match self.stage {
                Stage::Startup => &mut count.at_startup,
                Stage::Running => &mut count.while_running,
                Stage::Restart => &mut count.at_restart,
            } += 1;
            return;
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
    }
}
