//! The crash points that the controller has armed, and the system calls that are held (kept blocked) at them.

use std::collections::BTreeMap;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};

use squall_history::parallel::Locked;

use anyhow::Result;
use nix::sys::signal::Signal;

use super::key::Pattern;
use super::request::{Arm, Point};
use super::site::Site;
use crate::agent::calls::Wait;
use crate::procfs::{Process, Stat};

/// A held call continues if the controller does not claim it within this time. The controller may be busy with another
/// fault that waits for this very node, which would otherwise deadlock.
const UNCLAIMED_MAX: Duration = Duration::from_secs(2);

/// A claimed call continues after this time if its release never comes.
const CLAIMED_MAX: Duration = Duration::from_secs(30);

/// The upper limit on how long a call is held. No run lasts this long, and adding it to an `Instant` cannot overflow.
const HOLD_MAX: Duration = Duration::from_secs(1 << 30);

/// How often to check whether the process of a held call has received a stop signal or has exited.
const CHECK_EVERY: Duration = Duration::from_millis(5);

#[derive(Default)]
pub(super) struct Holds {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    /// Keyed by arm id, like `held`.
    armed: BTreeMap<u64, Armed>,
    held: BTreeMap<u64, Held>,
    is_disarmed: bool,
}

struct Armed {
    pattern: Pattern,
    /// The number of matching calls so far.
    calls: u64,
    /// The key of the point at which a call was held.
    reached: Option<String>,
}

struct Held {
    point: Point,
    thread: i32,
    until: Instant,
    is_claimed: bool,
}

/// Removes a held call from the state when the call continues, also if no thread could be started for the wait.
struct Waiter {
    holds: Arc<Holds>,
    arm: u64,
    thread: i32,
}

impl Holds {
    /// Replaces the armed points, and returns those that were reached.
    pub(super) fn arm(&self, arms: &[Arm]) -> Result<Vec<(u64, String)>> {
        let state = &mut *self.state.locked();
        let arms = if state.is_disarmed { &[] } else { arms };
        state.armed.retain(|id, _| arms.iter().any(|arm| arm.id == *id));
        state.held.retain(|id, held| held.is_claimed || state.armed.contains_key(id));
        for arm in arms {
            if let std::collections::btree_map::Entry::Vacant(entry) = state.armed.entry(arm.id) {
                entry.insert(Armed { pattern: arm.pattern.parse()?, calls: 0, reached: None });
            }
        }
        self.changed.notify_all();
        Ok(state.armed.iter().filter_map(|(id, armed)| Some((*id, armed.reached.clone()?))).collect())
    }

    /// Counts a call for each armed point that it matches. If a point reaches its count, returns the wait that holds
    /// the call.
    pub(super) fn hold(
        self: &Arc<Self>,
        thread: i32,
        site: &Site,
        hash: Option<u32>,
        point: impl FnOnce() -> Point,
    ) -> Option<Wait> {
        let state = &mut *self.state.locked();
        let mut due = None;
        for (id, armed) in &mut state.armed {
            if armed.reached.is_none() && armed.pattern.matches(site.call, &site.file, hash) {
                armed.calls += 1;
                if due.is_none() && armed.calls >= armed.pattern.nth() {
                    due = Some((*id, armed));
                }
            }
        }
        let ((arm, armed), point) = (due?, point());
        armed.reached = Some(point.key.clone());
        let until = Instant::now() + UNCLAIMED_MAX;
        state.held.insert(arm, Held { point, thread, until, is_claimed: false });
        let waiter = Waiter { holds: self.clone(), arm, thread };
        Some(Box::new(move || waiter.wait()))
    }

    /// Keeps the call that is held for this arm id waiting, and returns its point. `None` if the call no longer waits.
    pub(super) fn claim(&self, arm: u64) -> Option<Point> {
        let mut state = self.state.locked();
        let held = state.held.get_mut(&arm).filter(|held| can_wait(held.thread))?;
        (held.until, held.is_claimed) = (Instant::now() + CLAIMED_MAX, true);
        Some(held.point.clone())
    }

    pub(super) fn release(&self, arm: u64, after: Duration) {
        if let Some(held) = self.state.locked().held.get_mut(&arm) {
            held.until = Instant::now() + after.min(HOLD_MAX);
        }
        self.changed.notify_all();
    }

    pub(super) fn release_all(&self) {
        self.state.locked().held.clear();
        self.changed.notify_all();
    }

    pub(super) fn disarm(&self) {
        *self.state.locked() = State { is_disarmed: true, ..State::default() };
        self.changed.notify_all();
    }
}

impl Waiter {
    fn wait(self) {
        while can_wait(self.thread) {
            let mut state = self.holds.state.locked();
            let left =
                state.held.get(&self.arm).and_then(|it| it.until.checked_duration_since(Instant::now()));
            let Some(left) = left else {
                // Removed under the same lock, so that no claim succeeds for a call that continues.
                state.held.remove(&self.arm);
                return;
            };
            let waited = self.holds.changed.wait_timeout(state, left.min(CHECK_EVERY));
            drop(waited.unwrap_or_else(PoisonError::into_inner));
        }
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        self.holds.state.locked().held.remove(&self.arm);
    }
}

/// Whether a thread is alive and its process is not being stopped. A thread cannot stop while its call is held, and the
/// faults that pause a process or skew its clock wait until every thread has stopped.
fn can_wait(thread: i32) -> bool {
    let process = Process::of(thread);
    let stat = |thread| process.thread(thread).stat();
    if stat(thread).is_none_or(Stat::is_zombie)
        || process.status().is_none_or(|status| status.has_signal("ShdPnd", Signal::SIGSTOP))
    {
        return false;
    }
    // SIGSTOP is no longer pending if another thread has received it. In that case all other threads are stopped.
    let other = process.threads().unwrap_or_default().into_iter().find(|other| *other != thread);
    other.and_then(stat).is_none_or(|other| other.state != 'T')
}
