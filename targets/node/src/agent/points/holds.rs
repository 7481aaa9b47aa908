//! The crash points that the controller has armed, and the calls that are held at them: a system call is kept
//! blocked, and the relay keeps a request or a reply.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};

use squall_history::parallel::Locked;

use anyhow::Result;
use nix::sys::signal::Signal;

use super::pattern::Pattern;
use super::request::{Arm, CallNumber, Point};
use crate::agent::calls::{Release, Wait};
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
    /// The arm id of the call that was claimed last.
    claimed: Option<u64>,
    is_disarmed: bool,
    /// Whether the controller has yet to learn of a change, and the means to tell it if it waits for one.
    has_news: bool,
    listener: Option<Listener>,
}

pub(crate) type Listener = Box<dyn FnOnce() + Send>;

impl State {
    fn announce(&mut self) {
        self.has_news = true;
        self.listener.take().into_iter().for_each(|tell| tell());
    }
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
    subject: Subject,
    until: Instant,
    is_claimed: bool,
}

/// The thing that waits at an armed point.
#[derive(Clone, Copy)]
pub(super) enum Subject {
    /// A thread in a system call.
    Thread(i32),
    /// A request or a reply in the relay.
    Call(CallNumber),
}

/// Removes a held call from the state when the call continues, also if no thread could be started for the wait.
struct Waiter {
    holds: Arc<Holds>,
    arm: u64,
    subject: Subject,
}

impl Holds {
    /// Replaces the armed points, and returns those that were reached.
    pub(super) fn arm(&self, arms: &[Arm]) -> Result<Vec<(u64, String)>> {
        let state = &mut *self.state.locked();
        let arms = if state.is_disarmed { &[] } else { arms };
        state.has_news = false;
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

    /// Calls the listener as soon as there is news. An earlier one is called now.
    pub(super) fn listen(&self, listener: Listener) {
        let state = &mut *self.state.locked();
        state.listener.replace(listener).into_iter().for_each(|tell| tell());
        if state.has_news {
            state.announce();
        }
    }

    pub(super) fn announce(&self) {
        self.state.locked().announce();
    }

    /// Whether such a point is armed, and not reached yet.
    pub(super) fn awaits(&self, is_meant: impl Fn(&Pattern) -> bool) -> bool {
        self.state.locked().armed.values().any(|armed| armed.reached.is_none() && is_meant(&armed.pattern))
    }

    /// Counts a call for each armed point that it matches. If a point reaches its count, returns the wait that holds
    /// the call. For a pattern that selects the call, `matches` says whether it can be held now. A `place` replaces
    /// the count.
    pub(super) fn hold(
        self: &Arc<Self>,
        subject: Subject,
        matches: impl Fn(&Pattern) -> Option<bool>,
        place: impl FnOnce() -> Option<u64>,
        point: impl FnOnce(&Pattern) -> Point,
    ) -> Option<Wait> {
        let (state, place, mut due) = (&mut *self.state.locked(), LazyCell::new(place), None);
        for (id, armed) in state.armed.iter_mut().filter(|(_, armed)| armed.reached.is_none()) {
            let Some(can_hold) = matches(&armed.pattern) else { continue };
            armed.calls += 1;
            let nth = armed.pattern.nth();
            if can_hold
                && due.is_none()
                && (nth == 1 || place.map_or(armed.calls >= nth, |place| place == nth))
            {
                due = Some((*id, armed));
            }
        }
        let (arm, armed) = due?;
        let point = point(&armed.pattern);
        armed.reached = Some(point.key.clone());
        state
            .held
            .insert(arm, Held { point, subject, until: Instant::now() + UNCLAIMED_MAX, is_claimed: false });
        state.announce();
        let waiter = Waiter { holds: self.clone(), arm, subject };
        Some(Box::new(move || waiter.wait()))
    }

    pub(super) fn subject(&self, arm: u64) -> Option<Subject> {
        self.state.locked().held.get(&arm).map(|held| held.subject)
    }

    /// Keeps the call that is held for this arm id waiting. `None` if it no longer waits.
    pub(super) fn claim(&self, arm: u64) -> Option<(Point, Subject)> {
        let state = &mut *self.state.locked();
        let held = state.held.get_mut(&arm).filter(|held| held.subject.can_wait())?;
        (held.until, held.is_claimed, state.claimed) = (Instant::now() + CLAIMED_MAX, true, Some(arm));
        Some((held.point.clone(), held.subject))
    }

    /// The call that was claimed last, if it is still held.
    pub(super) fn claimed(&self) -> Option<(Point, Subject)> {
        let state = self.state.locked();
        state.held.get(&state.claimed?).map(|held| (held.point.clone(), held.subject))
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

    pub(super) fn renew(&self) {
        self.state.locked().is_disarmed = false;
    }

    pub(super) fn disarm(&self) {
        let state = &mut *self.state.locked();
        *state = State { is_disarmed: true, listener: state.listener.take(), ..State::default() };
        self.changed.notify_all();
    }
}

impl Subject {
    /// A thread cannot stop while its call is held, and the faults that pause a process or skew its clock wait until
    /// every thread has stopped.
    fn can_wait(self) -> bool {
        let Subject::Thread(thread) = self else { return true };
        !Process::of(thread).thread(thread).stat().is_none_or(Stat::is_zombie) && !is_paused(thread)
    }
}

impl Waiter {
    fn wait(self) -> Release {
        while self.subject.can_wait() {
            let mut state = self.holds.state.locked();
            let left =
                state.held.get(&self.arm).and_then(|it| it.until.checked_duration_since(Instant::now()));
            let Some(left) = left else {
                // Removed under the same lock, so that no claim succeeds for a call that continues.
                state.held.remove(&self.arm);
                break;
            };
            let waited = self.holds.changed.wait_timeout(state, left.min(CHECK_EVERY));
            drop(waited.unwrap_or_else(PoisonError::into_inner));
        }
        Release::Pass
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        self.holds.state.locked().held.remove(&self.arm);
    }
}

/// Whether the process of a thread is stopped, or is being stopped.
pub(super) fn is_paused(thread: i32) -> bool {
    let process = Process::of(thread);
    let is_stopped = |thread| process.thread(thread).stat().is_some_and(|stat| stat.state == 'T');
    // SIGSTOP is no longer pending once a thread has received it. All threads then stop, except one that is held.
    process.status().is_some_and(|status| status.has_signal("ShdPnd", Signal::SIGSTOP))
        || process.threads().unwrap_or_default().into_iter().take(2).any(is_stopped)
}
