//! The signs of life of a node's loops: the calls that come regularly, and those that listen.
//!
//! The clients of a run act at random times. A call whose gaps are too even for that is made by a timer.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};

use squall_history::RemoteCall;
use squall_wire::Listening;

use crate::agent::points::request::{CallNumber, Pulse, Rhythm};

/// A call belongs to the same *beat* as the one before it, unless this much time lies between them.
const BETWEEN_BEATS: Duration = Duration::from_millis(25);

/// The number of beats that are kept from the end of the start-up, and in all. Among more, some are even by chance.
const BEATS_OF_START_UP: usize = 8;
const BEATS_MAX: usize = 48;

/// The greatest probability with which random calls may be as even as those of a timer. A call that already came
/// before the clients began needs less evidence.
const CHANCE_MAX: f64 = 1e-5;
const CHANCE_MAX_IF_SELF_STARTED: f64 = 1e-3;

/// The gaps of a timer with jitter differ from their mean by at most this share of it.
const DEVIATION_MAX: f64 = 0.6;

/// Clients are started on a grid of this width, so smaller differences between gaps mean nothing.
const RESOLUTION: Duration = Duration::from_millis(1);

/// A listener that calls again within this time has not paused.
const PAUSE_MIN: Duration = Duration::from_millis(250);

/// The signs of life of each kind of call. They outlast the runs on a warm stack.
#[derive(Default)]
pub(in crate::agent::points) struct Pulses {
    /// By the index of their kind.
    kinds: BTreeMap<usize, Signs>,
    /// The calls that listen now, each with its kind.
    listeners: BTreeMap<CallNumber, (usize, Listening)>,
    clients_began: Option<Instant>,
    first_fault: Option<Instant>,
    last_start: Option<Instant>,
}

struct Signs {
    first: Instant,
    /// The time of the last call, or of the end of the last one that listened.
    last: Instant,
    beats: Vec<Instant>,
    listens: bool,
    /// The first time for which it did not listen, if it has listened again since.
    first_pause: Option<Range<Instant>>,
}

impl Signs {
    fn new(first: Instant) -> Signs {
        Signs { first, last: first, beats: vec![first], listens: false, first_pause: None }
    }
}

impl Pulses {
    pub(in crate::agent::points) fn start_process(&mut self) {
        self.last_start = Some(Instant::now());
    }

    pub(in crate::agent::points) fn begin_clients(&mut self) {
        self.clients_began.get_or_insert_with(Instant::now);
    }

    pub(in crate::agent::points) fn note_first_fault(&mut self, since: Duration) {
        self.first_fault = self.first_fault.or_else(|| Instant::now().checked_sub(since));
    }

    /// Begins another run on a warm stack. The loops that are known stay so, and other calls get a new chance.
    pub(super) fn renew(&mut self) {
        let others =
            self.kinds.keys().filter(|&&kind| self.rhythm(kind).is_none() && !self.is_listening(kind));
        for kind in Vec::from_iter(others.copied()) {
            self.kinds.remove(&kind);
        }
        self.first_fault = None;
    }

    pub(super) fn add(&mut self, kind: usize, number: CallNumber, listening: Option<Listening>) {
        let now = Instant::now();
        let was_quiet = |signs: &Signs| signs.listens && now - signs.last >= PAUSE_MIN;
        let has_paused = self.kinds.get(&kind).is_some_and(was_quiet) && !self.is_listening(kind);
        let signs = self.kinds.entry(kind).or_insert_with(|| Signs::new(now));
        if has_paused {
            signs.first_pause.get_or_insert(signs.last..now);
        }
        if now - signs.last >= BETWEEN_BEATS && signs.beats.len() < BEATS_MAX {
            signs.beats.push(now);
        }
        if self.clients_began.is_none() && signs.beats.len() > BEATS_OF_START_UP {
            signs.beats.remove(0);
        }
        signs.last = now;
        signs.listens = listening.is_some_and(|it| it != Listening::NoMore);
        match listening {
            // One entry for each connection and kind is enough, however often it subscribes.
            Some(Listening::Subscribed) if self.of_link(number.0).any(|(_, other)| other == kind) => {}
            Some(Listening::NoMore) => self.leave(number.0),
            Some(listening) => _ = self.listeners.insert(number, (kind, listening)),
            None => {}
        }
    }

    pub(super) fn add_reply(&mut self, number: CallNumber) {
        if self.listeners.get(&number).is_some_and(|(_, listening)| *listening == Listening::UntilReply) {
            self.end(number);
        }
    }

    /// The calls of this connection listen no more.
    pub(in crate::agent::points) fn close(&mut self, link: u64) {
        for (number, _) in Vec::from_iter(self.of_link(link)) {
            self.end(number);
        }
    }

    /// The caller ends a subscription of this connection on purpose. It is not known which, so none is owed any more.
    fn leave(&mut self, link: u64) {
        for (number, kind) in Vec::from_iter(self.of_link(link)) {
            self.listeners.remove(&number);
            self.kinds.entry(kind).and_modify(|signs| signs.listens = false);
        }
    }

    /// The calls that listen on a connection, each with its kind.
    fn of_link(&self, link: u64) -> impl Iterator<Item = (CallNumber, usize)> {
        self.listeners.range((link, 0)..=(link, u64::MAX)).map(|(number, (kind, _))| (*number, *kind))
    }

    fn end(&mut self, number: CallNumber) {
        if let Some((kind, _)) = self.listeners.remove(&number) {
            self.kinds.entry(kind).and_modify(|signs| signs.last = Instant::now());
        }
    }

    fn is_listening(&self, kind: usize) -> bool {
        self.listeners.values().any(|(other, _)| *other == kind)
    }

    fn is_after_fault(&self, time: Instant) -> bool {
        self.first_fault.is_some_and(|fault| time >= fault)
    }

    /// The evidence that a loop has made this kind of call since before the first fault.
    pub(super) fn rhythm(&self, kind: usize) -> Option<Rhythm> {
        let signs = self.kinds.get(&kind).filter(|signs| !self.is_after_fault(signs.first))?;
        if signs.listens {
            // A greeting waits once for its answers, and again only when a fault has made its caller reconnect.
            let had_ended = |pause: &Range<Instant>| {
                !self.is_after_fault(pause.start + PAUSE_MIN) && self.is_after_fault(pause.end)
            };
            return (!signs.first_pause.as_ref().is_some_and(had_ended)).then_some(Rhythm::Listener);
        }
        // Retries after a fault are regular too, so the even beats must begin before it.
        self.timer(signs, signs.beats.iter().take_while(|&&beat| !self.is_after_fault(beat)).count())
    }

    /// The timer whose even beats begin at one of this many first ones.
    fn timer(&self, signs: &Signs, starts: usize) -> Option<Rhythm> {
        let clients_began = self.clients_began?;
        (0..starts).find_map(|start| timer(&signs.beats[start..], clients_began))
    }

    /// `None` for a call that no loop of the node can be known by.
    pub(super) fn pulse(&self, kind: usize, call: RemoteCall) -> Option<Pulse> {
        let signs =
            self.kinds.get(&kind).filter(|signs| signs.listens || !call.is_setup && !call.is_pushed)?;
        Some(Pulse {
            call,
            rhythm: self.rhythm(kind),
            is_regular: signs.listens || self.timer(signs, signs.beats.len()).is_some(),
            is_new: self.is_after_fault(signs.first),
            age: signs.first.elapsed(),
            silence: if self.is_listening(kind) { Duration::ZERO } else { signs.last.elapsed() },
            is_restarted: self.last_start.is_some_and(|start| start > signs.last),
        })
    }
}

/// The timer that has made the first of these beats, if they are even and go on after the clients began. Probes for
/// readiness are regular too, but end before that.
///
/// All of `n` random gaps lie within a share `d` of their mean with a probability of about `n * d^(n-1)`. Another
/// factor `n` allows for the many stretches that are tried.
fn timer(beats: &[Instant], clients_began: Instant) -> Option<Rhythm> {
    let first = *beats.first()?;
    let is_self_started = first < clients_began;
    let chance_max = if is_self_started { CHANCE_MAX_IF_SELF_STARTED } else { CHANCE_MAX };
    let (mut shortest, mut longest) = (Duration::MAX, Duration::ZERO);
    for (pair, gaps) in beats.windows(2).zip(1_u16..) {
        let gap = pair[1] - pair[0];
        shortest = shortest.min(gap);
        longest = longest.max(gap);
        let period = (pair[1] - first) / u32::from(gaps);
        let deviation = (longest - period).max(period - shortest).max(RESOLUTION).div_duration_f64(period);
        let chance = f64::from(gaps).powi(2) * deviation.powi(i32::from(gaps) - 1);
        if pair[1] > clients_began && deviation <= DEVIATION_MAX && chance < chance_max {
            return Some(Rhythm::Timer { period, is_self_started });
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The period of calls at these milliseconds, if the clients begin at 10 s and the first fault comes at 12 s.
    fn period_ms(times: impl IntoIterator<Item = u64>) -> Option<u128> {
        let zero = Instant::now();
        let at = |ms| zero + Duration::from_millis(ms);
        let beats = Vec::from_iter(times.into_iter().map(at));
        let signs = Signs { last: beats[beats.len() - 1], beats: beats.clone(), ..Signs::new(beats[0]) };
        let pulses = Pulses {
            kinds: [(0, signs)].into(),
            clients_began: Some(at(10_000)),
            first_fault: Some(at(12_000)),
            ..Pulses::default()
        };
        pulses.rhythm(0).and_then(Rhythm::period).map(|period| period.as_millis())
    }

    #[test]
    fn a_timer_is_known_by_few_beats_and_one_with_jitter_by_more() {
        assert_eq!(period_ms([9_500, 10_502, 11_507, 12_509]), Some(1_003));
        assert_eq!(period_ms([9_500, 10_400, 11_500, 12_450]), None);
        assert!(period_ms((0..14).map(|nth| 9_500 + nth * 1_000 + nth % 2 * 300)).is_some());
    }

    #[test]
    fn probes_of_the_start_up_and_retries_after_a_fault_are_no_timers() {
        assert_eq!(period_ms((0..8).map(|nth| 9_000 + nth * 100)), None);
        assert_eq!(period_ms([9_000].into_iter().chain((0..30).map(|nth| 12_100 + nth * 100))), None);
    }

    #[test]
    fn a_subscription_is_owed_after_its_connection_has_ended_unless_it_was_given_up() {
        let mut pulses = Pulses::default();
        pulses.add(0, (1, 0), Some(Listening::Subscribed));
        pulses.add(1, (2, 0), Some(Listening::Subscribed));
        pulses.add(2, (2, 1), Some(Listening::NoMore));
        pulses.close(1);
        assert_eq!([0, 1, 2].map(|kind| pulses.rhythm(kind)), [Some(Rhythm::Listener), None, None]);
    }

    #[test]
    fn a_listener_is_no_loop_if_it_had_ended_before_the_fault_and_never_returned_by_itself() {
        let zero = Instant::now();
        let at = |ms| zero + Duration::from_millis(ms);
        let is_loop = |pause: Range<u64>| {
            let first_pause = Some(at(pause.start)..at(pause.end));
            let signs = Signs { listens: true, first_pause, ..Signs::new(zero) };
            let pulses =
                Pulses { kinds: [(0, signs)].into(), first_fault: Some(at(5_000)), ..Pulses::default() };
            pulses.rhythm(0).is_some()
        };
        assert_eq!(
            [1_000..6_000, 1_000..3_000, 4_900..6_000, 5_500..7_000].map(is_loop),
            [false, true, true, true]
        );
    }

    #[test]
    fn calls_at_random_times_are_hardly_ever_taken_for_a_timer() {
        let mut state = 1_u64;
        let mut gap_ms = || {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            1 + (state >> 33) % 400
        };
        let mut mistakes = 0;
        for _ in 0..2_000 {
            let times = std::iter::successors(Some(10_001), |time| Some(time + gap_ms())).take(BEATS_MAX);
            mistakes += usize::from(period_ms(times).is_some());
        }
        assert!(mistakes <= 6, "{mistakes}");
    }
}
