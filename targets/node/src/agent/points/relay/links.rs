//! All relayed connections of a node, and the thread that serves them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{io, thread};

use nix::sys::epoll::{Epoll, EpollCreateFlags, EpollEvent, EpollFlags, EpollTimeout};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use squall_history::Receipt;
use squall_history::parallel::Locked as _;
use squall_history::text::count;
use squall_wire::{Event, Quote, Servers, Side};

use super::forgotten::Forgotten;
use super::link::{Link, Origin, Turn};
use super::tls::Decryption;
use crate::agent::calls::Wait;
use crate::agent::points::holds::is_paused;
use crate::agent::points::request::Break;
use crate::wiring::Wiring;

/// The key in a healing's receipt for the longest time that a caller waited before it closed its connection.
pub const GAVE_UP_MS: &str = "gave_up_ms";
/// The evidence of a healing that has found no broken call.
pub(crate) const NOTHING_TO_MEND: &str = "nothing to undo";
/// How often to look at incomplete messages and at paused callers.
const CHECK_EVERY_MS: u8 = 5;
/// With this many links, the usual limit on open files is raised. Processes that start later inherit that.
const MANY: usize = 200;
/// A caller that has not timed out after this long gets a reset.
const TIMING_OUT: Duration = Duration::from_secs(3);
/// The longest wait for a callee's replies to the requests that make a call fail.
const CHECK_MAX: Duration = Duration::from_secs(5);

/// Sees the calls on the relayed connections.
pub(in crate::agent::points) trait Watcher: Send + Sync {
    /// Whether a call on this connection may have to be held.
    fn is_armed(&self, origin: &Origin) -> bool;

    /// A returned wait runs on a separate thread, and the request or the reply is held until it returns.
    fn see(&self, link: &Link, event: &Event) -> Option<Wait>;

    /// Sees the contents of calls.
    fn read(&self, origin: &Origin, quotes: &[Quote]);

    /// No more replies or messages reach the caller on this connection. It may be told so more than once.
    fn close(&self, origin: &Origin);

    /// Some calls of this caller to this callee are not read, for this reason.
    fn warn(&self, origin: &Origin, reason: &str);
}

pub(in crate::agent::points) struct Links {
    pub(in crate::agent::points) decryption: Decryption,
    watcher: Arc<dyn Watcher>,
    servers: Arc<Servers>,
    epoll: Epoll,
    last_number: AtomicU64,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    open: BTreeMap<u64, Box<Link>>,
    /// The links on which an incomplete message waits.
    waiting: BTreeSet<u64>,
    /// The longest time after which the caller of a silenced link gave up, among the links that have ended.
    gave_up: Option<Duration>,
    forgotten: Vec<Forgotten>,
    buffer: Vec<u8>,
}

fn interest(link: &Link, side: Side) -> EpollEvent {
    let events = EpollFlags::EPOLLIN | EpollFlags::EPOLLOUT | EpollFlags::EPOLLRDHUP | EpollFlags::EPOLLET;
    EpollEvent::new(events, 2 * link.origin.link + side as u64)
}

/// Runs something that waits. Returns whether a thread could be started for it.
fn in_background(work: impl FnOnce() + Send + 'static) -> bool {
    thread::Builder::new().name("link".into()).spawn(work).is_ok()
}

impl Links {
    pub(in crate::agent::points) fn start(
        watcher: Arc<dyn Watcher>,
        wiring: &Wiring,
    ) -> io::Result<Arc<Links>> {
        let links = Arc::new(Links {
            decryption: Decryption::new(wiring),
            watcher,
            servers: Arc::default(),
            epoll: Epoll::new(EpollCreateFlags::EPOLL_CLOEXEC)?,
            last_number: AtomicU64::new(0),
            state: Mutex::new(State { buffer: vec![0; 64 << 10], ..State::default() }),
        });
        let served = links.clone();
        thread::Builder::new().name("relay".into()).spawn(move || served.serve())?;
        Ok(links)
    }

    fn serve(self: Arc<Self>) {
        let (mut events, mut timeout) = ([EpollEvent::empty(); 64], EpollTimeout::NONE);
        loop {
            // Only a signal makes this fail.
            let count = self.epoll.wait(&mut events, timeout).unwrap_or(0);
            let state = &mut *self.state.locked();
            let mut due = std::mem::take(&mut state.waiting);
            for event in &events[..count] {
                let (number, side) = (event.data() / 2, Side::both()[event.data() as usize % 2]);
                state.open.entry(number).and_modify(|link| link.ends[side].notice(event.events()));
                due.remove(&number);
                self.turn(state, number);
            }
            due.into_iter().for_each(|number| self.turn(state, number));
            timeout = if state.waiting.is_empty() { EpollTimeout::NONE } else { CHECK_EVERY_MS.into() };
        }
    }

    fn turn(self: &Arc<Self>, state: &mut State, number: u64) {
        let Some(link) = state.open.get_mut(&number) else { return };
        let is_armed = self.watcher.is_armed(&link.origin);
        let turn = link.turn(&mut state.buffer, is_armed, |link, events| {
            events.into_iter().for_each(|event| self.see(link, event));
            self.watcher.read(&link.origin, link.conversation.quotes());
        });
        self.decryption.judge(link).into_iter().for_each(|reason| self.warn(&link.origin, reason));
        let has_hung_up = Side::both().into_iter().any(|side| link.ends[side].has_hung_up);
        if has_hung_up || matches!(turn, Turn::Over | Turn::TimedOut) {
            self.watcher.close(&link.origin);
        }
        match turn {
            Turn::Idle => {
                return state.waiting.extend(
                    link.waits_until.client.or(link.waits_until.server).or(link.resets_by).map(|_| number),
                );
            }
            Turn::Busy => return self.wake(link),
            _ => {}
        }
        let Some(link) = self.remove(state, number) else { return };
        state.gave_up = state.gave_up.max(link.held.as_ref().and_then(|held| held.fault.and(held.gave_up)));
        let links = self.clone();
        match turn {
            Turn::Handshake(hello) => _ = in_background(move || links.shake_hands(*link, hello)),
            Turn::TimedOut => {
                link.ends.client.abort();
                if link.caller.time_out(&link.ends.client.socket).is_ok() {
                    in_background(move || drop((link, thread::sleep(TIMING_OUT))));
                }
            }
            _ => {}
        }
    }

    fn remove(&self, state: &mut State, number: u64) -> Option<Box<Link>> {
        let link = state.open.remove(&number)?;
        // A child between fork and exec may keep the sockets open for a moment.
        Side::both().into_iter().for_each(|side| _ = self.epoll.delete(&link.ends[side].socket));
        Some(link)
    }

    /// Makes the serving thread give a link a turn, if one of its sockets is ready for anything.
    fn wake(&self, link: &Link) {
        // This fails for no registered socket.
        Side::both()
            .into_iter()
            .for_each(|side| _ = self.epoll.modify(&link.ends[side].socket, &mut interest(link, side)));
    }

    fn see(self: &Arc<Self>, link: &mut Link, event: Event) {
        self.decryption.follow(link, &event).into_iter().for_each(|reason| self.warn(&link.origin, reason));
        let Some(wait) = self.watcher.see(link, &event) else { return };
        let (links, number, process, since) =
            (self.clone(), link.origin.link, link.caller.process, link.hold(event));
        let release = move || {
            wait();
            // A pause before a call must come before its request.
            if links.with(number, |link| link.holds_callers_bytes()) == Some(true) {
                while is_paused(process) {
                    thread::sleep(Duration::from_millis(CHECK_EVERY_MS.into()));
                }
            }
            links.with(number, |link| {
                if link.held.as_ref().is_some_and(|held| held.since == since && held.fault.is_none()) {
                    link.release();
                }
            });
        };
        if !in_background(release) {
            link.release();
        }
    }

    fn shake_hands(self: Arc<Self>, mut link: Link, hello: Vec<u8>) {
        let origin = link.origin;
        let events = self.decryption.shake_hands(&mut link, hello, |reason| self.warn(&origin, reason));
        link.copy_time_outs();
        // The lock keeps the link from being served before its events are seen.
        let state = &mut *self.state.locked();
        events.into_iter().for_each(|event| self.see(&mut link, event));
        self.insert(state, link).unwrap_or_else(|error| self.warn(&origin, &error.to_string()));
    }

    pub(super) fn next_number(&self) -> u64 {
        self.last_number.fetch_add(1, Ordering::Relaxed) + 1
    }

    pub(in crate::agent::points) fn last_number(&self) -> u64 {
        self.last_number.load(Ordering::Relaxed)
    }

    pub(super) fn add(&self, mut link: Link) -> io::Result<()> {
        link.conversation.share(self.servers.clone());
        self.insert(&mut self.state.locked(), link)
    }

    fn insert(&self, state: &mut State, link: Link) -> io::Result<()> {
        Side::both()
            .into_iter()
            .try_for_each(|side| self.epoll.add(&link.ends[side].socket, interest(&link, side)))?;
        // Each link takes two descriptors.
        if state.open.len() == MANY {
            let (_, most) = getrlimit(Resource::RLIMIT_NOFILE)?;
            setrlimit(Resource::RLIMIT_NOFILE, most, most)?;
        }
        state.open.insert(link.origin.link, Box::new(link));
        Ok(())
    }

    pub(super) fn has(&self, number: u64) -> bool {
        self.state.locked().open.contains_key(&number)
    }

    pub(super) fn warn(&self, origin: &Origin, reason: &str) {
        self.watcher.warn(origin, reason);
    }

    /// Changes a link, if it is open, in a way that moves no bytes.
    pub(super) fn change(&self, number: u64, act: impl FnOnce(&mut Link)) {
        self.state.locked().open.entry(number).and_modify(|link| act(link));
    }

    /// Acts on a link if it is open, and gives it a turn.
    pub(super) fn with<T>(self: &Arc<Self>, number: u64, act: impl FnOnce(&mut Link) -> T) -> Option<T> {
        let state = &mut *self.state.locked();
        let result = act(state.open.get_mut(&number)?);
        self.turn(state, number);
        state.open.get(&number).filter(|_| state.waiting.contains(&number)).inspect(|link| self.wake(link));
        Some(result)
    }

    /// Notes that a fault is about to be injected at the call that a link holds. `None` if it holds none any more.
    pub(in crate::agent::points) fn claim(self: &Arc<Self>, number: u64) -> Option<()> {
        self.with(number, |link| link.held.as_mut().map(|held| held.is_claimed = true))?
    }

    /// Breaks the call to `callee` that a link holds.
    pub(in crate::agent::points) fn inject(
        self: &Arc<Self>,
        number: u64,
        how: Break,
        callee: &str,
    ) -> Option<Receipt> {
        let (receipt, check) =
            self.with(number, |link| (link.inject(how, callee), link.conversation.take_check()))?;
        match check.map(|check| check.wait(CHECK_MAX)) {
            Some(Err(reason)) => Some(Receipt::unconfirmed(format!("{callee} gave no such error: {reason}"))),
            _ => receipt,
        }
    }

    /// The node's processes are being killed.
    pub(in crate::agent::points) fn kill(&self) {
        for link in self.state.locked().open.values_mut() {
            link.is_on_trial = Default::default();
            if link.holds_callers_bytes() {
                link.retract();
            }
        }
    }

    /// The number of forgotten connections that their callers may yet give up.
    pub(in crate::agent::points) fn forgotten(&self) -> usize {
        self.state.locked().forgotten.iter().filter(|it| it.may_time_out()).count()
    }

    fn forget(&self, state: &mut State, number: u64) {
        let Some(link) = self.remove(state, number) else { return };
        let origin = link.origin;
        self.watcher.close(&origin);
        match Forgotten::new(*link) {
            Ok(forgotten) => state.forgotten.push(forgotten),
            Err(error) => self.warn(&origin, &format!("a connection could not be kept silent: {error}")),
        }
    }

    /// Delivers the delayed replies, resets the silenced connections, and leaves the forgotten ones half open.
    pub(in crate::agent::points) fn mend(self: &Arc<Self>) -> Receipt {
        let state = &mut *self.state.locked();
        let (mut waited, mut longest) = (0, state.gave_up.take());
        state.forgotten.retain(Forgotten::has_caller);
        for number in Vec::from_iter(state.open.keys().copied()) {
            let Some(link) = state.open.get_mut(&number) else { continue };
            let Some(held) = link.held.take_if(|held| held.fault.is_some()) else { continue };
            (waited, longest) = (waited + u64::from(held.gave_up.is_none()), longest.max(held.gave_up));
            if held.fault == Some(Break::Forget) && held.gave_up.is_none() {
                self.forget(state, number);
                continue;
            }
            link.is_reset = held.fault != Some(Break::Delay);
            link.release();
            self.wake(link);
            self.turn(state, number);
        }
        let gave_up = longest.map(|time| format!("a caller gave up after {:.1} s", time.as_secs_f64()));
        let waited = (waited > 0).then(|| format!("{} had stayed open", count(waited, "connection")));
        let evidence = Vec::from_iter(gave_up.into_iter().chain(waited)).join("; ");
        let receipt = Receipt::confirmed(if evidence.is_empty() { NOTHING_TO_MEND } else { &evidence });
        match longest {
            Some(time) => receipt.with(GAVE_UP_MS, time.as_millis() as u64),
            None => receipt,
        }
    }
}
