//! The crash points that the controller has armed, and the calls that are held at them: a system call is kept
//! blocked, and a reply is withheld.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use squall_history::parallel::Locked;

use anyhow::{Context as _, Result};
use nix::sys::signal::Signal;
use squall_history::Receipt;

use super::pattern::Pattern;
use super::remote::{Breaks, Sent};
use super::request::{Arm, Break, Point};
use crate::agent::calls::{Release, Wait};
use crate::procfs::{Process, Stat};
use crate::supervision;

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
}

struct Armed {
    pattern: Pattern,
    /// The number of matching calls so far.
    calls: u64,
    /// The key of the point at which a call was held.
    reached: Option<String>,
    /// Whether a matching request has been sent, and its reply has yet to arrive.
    awaits_reply: bool,
}

/// A call to a service.
#[derive(Clone)]
pub(super) struct Outgoing {
    pub(super) sent: Sent,
    /// Its number in the node's log of calls.
    pub(super) number: usize,
}

struct Held {
    point: Point,
    subject: Subject,
    until: Instant,
}

/// A call at an armed point. Its [`Held`] entry and its [`Waiter`] share it.
#[derive(Clone)]
struct Subject {
    /// The blocked thread. `None` at a reply, where bytes are withheld instead.
    thread: Option<i32>,
    outgoing: Option<Outgoing>,
    since: Instant,
    is_claimed: Arc<AtomicBool>,
    /// Whether a fault has broken the call, and has taken over its connection.
    is_broken: Arc<AtomicBool>,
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
        state.armed.retain(|id, _| arms.iter().any(|arm| arm.id == *id));
        state.held.retain(|id, held| held.subject.is_claimed.load(SeqCst) || state.armed.contains_key(id));
        for arm in arms {
            if let std::collections::btree_map::Entry::Vacant(entry) = state.armed.entry(arm.id) {
                entry.insert(Armed {
                    pattern: arm.pattern.parse()?,
                    calls: 0,
                    reached: None,
                    awaits_reply: false,
                });
            }
        }
        self.changed.notify_all();
        Ok(state.armed.iter().filter_map(|(id, armed)| Some((*id, armed.reached.clone()?))).collect())
    }

    /// Counts a call for each armed point that it matches. If a point reaches its count, returns the wait that holds
    /// the call, or lets the call go and holds its reply.
    pub(super) fn hold(
        self: &Arc<Self>,
        thread: i32,
        matches: impl Fn(&Pattern) -> bool,
        point: impl FnOnce() -> Point,
        outgoing: Option<Outgoing>,
    ) -> Option<Wait> {
        let mut state = self.state.locked();
        let mut due = None;
        for (id, armed) in &mut state.armed {
            if armed.reached.is_none() && !armed.awaits_reply && matches(&armed.pattern) {
                armed.calls += 1;
                if due.is_none() && armed.calls >= armed.pattern.nth() {
                    due = Some((*id, armed));
                }
            }
        }
        let (arm, armed) = due.filter(|_| outgoing.as_ref().is_none_or(|call| call.sent.take()))?;
        armed.awaits_reply = armed.pattern.remote().is_some_and(|pattern| pattern.is_reply);
        let (thread, (is_claimed, is_broken)) = ((!armed.awaits_reply).then_some(thread), Default::default());
        let subject = Subject { thread, outgoing, since: Instant::now(), is_claimed, is_broken };
        let waiter = Waiter { holds: self.clone(), arm, subject };
        if thread.is_some() {
            state.reach(&waiter, point());
            return Some(Box::new(move || waiter.wait()));
        }
        // The waiter takes the lock when it is dropped.
        drop(state);
        let (before, point) = (waiter.subject.outgoing.as_ref()?.sent.withhold()?, point().at_reply());
        // Without a thread, the point waits for the next call.
        let _ = thread::Builder::new().name("reply".into()).spawn(move || waiter.await_reply(before, point));
        None
    }

    /// Keeps the call that is held for this arm id waiting. Returns its point, and its number if it goes to a service.
    /// `None` if the call no longer waits.
    pub(super) fn claim(&self, arm: u64) -> Option<(Point, Option<usize>)> {
        let state = &mut *self.state.locked();
        let held = state.held.get_mut(&arm).filter(|held| held.subject.can_wait())?;
        held.subject.is_claimed.store(true, SeqCst);
        (held.until, state.claimed) = (Instant::now() + CLAIMED_MAX, Some(arm));
        Some((held.point.clone(), held.subject.outgoing.as_ref().map(|call| call.number)))
    }

    /// Breaks the call to a service that was claimed last.
    pub(super) fn break_call(&self, how: Break, breaks: &Breaks) -> Result<Receipt> {
        let state = self.state.locked();
        let Some(Held { point, subject, .. }) = state.claimed.and_then(|arm| state.held.get(&arm)) else {
            return Ok(Receipt::unconfirmed("the call had ended"));
        };
        let call = subject.outgoing.as_ref().context("the held call goes to no service")?;
        let receipt = breaks.inject(how, (point, &call.sent), subject.since)?;
        subject.is_broken.store(receipt.confirmed, SeqCst);
        Ok(receipt)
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

impl State {
    /// Records that a call has reached its point, and is held there.
    fn reach(&mut self, waiter: &Waiter, point: Point) {
        if let Some(armed) = self.armed.get_mut(&waiter.arm) {
            armed.reached = Some(point.key.clone());
            let (subject, until) = (waiter.subject.clone(), Instant::now() + UNCLAIMED_MAX);
            self.held.insert(waiter.arm, Held { point, subject, until });
        }
    }
}

impl Subject {
    fn can_wait(&self) -> bool {
        match self.thread {
            Some(thread) => can_wait(thread),
            None => self.outgoing.as_ref().is_some_and(|call| call.sent.withheld().is_some()),
        }
    }
}

impl Waiter {
    /// Holds a reply once the connection has withheld more than `before`.
    fn await_reply(self, before: u64, point: Point) -> Option<Release> {
        while self.subject.outgoing.as_ref()?.sent.withheld()? == before {
            self.holds.state.locked().armed.get(&self.arm)?;
            // Most replies come at once, but that of a blocking call may take minutes.
            thread::sleep((self.subject.since.elapsed() / 4).clamp(CHECK_EVERY / 10, CHECK_EVERY));
        }
        self.holds.state.locked().reach(&self, point);
        Some(self.wait())
    }

    fn wait(self) -> Release {
        let is_interrupted = loop {
            if !self.subject.can_wait() {
                break true;
            }
            let mut state = self.holds.state.locked();
            let left =
                state.held.get(&self.arm).and_then(|it| it.until.checked_duration_since(Instant::now()));
            let Some(left) = left else {
                // Removed under the same lock, so that no claim succeeds for a call that continues.
                state.held.remove(&self.arm);
                break false;
            };
            let waited = self.holds.changed.wait_timeout(state, left.min(CHECK_EVERY));
            drop(waited.unwrap_or_else(PoisonError::into_inner));
        };
        let Subject { thread, outgoing, is_claimed, is_broken, .. } = &self.subject;
        match outgoing.as_ref().filter(|_| thread.is_some()) {
            Some(call) if is_broken.load(SeqCst) => call.sent.lost(),
            // A pause before a call must come before its request.
            Some(call) if is_interrupted && is_claimed.load(SeqCst) && !supervision::is_active() => {
                call.sent.restart()
            }
            _ => Release::Pass,
        }
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        let mut state = self.holds.state.locked();
        state.held.remove(&self.arm);
        state.armed.entry(self.arm).and_modify(|armed| armed.awaits_reply = false);
        if let Some(call) = self.subject.outgoing.as_ref().filter(|_| !self.subject.is_broken.load(SeqCst)) {
            call.sent.give_back();
        }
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
