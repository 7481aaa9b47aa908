//! The calls that a node has made to services: how many of each kind, and the latest in order.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use squall_history::RemoteCall;
use squall_history::exchanges::{Exchange, Exchanges, FIRST_NUMBER, numbers_in};
use squall_wire::{CONTENT_MAX, Call, Quote, Side, Vocabulary};

use super::pulses::Pulses;
use crate::agent::logs::stamps::unix_ns;
use crate::agent::points::request::{CallNumber, Peers, PointCount, Pulse, Route, Stage};

/// The most kinds of call on a node.
const KINDS_MAX: usize = 10_000;

/// The memory for the latest calls, in bytes.
const BYTES_MAX: usize = 32 << 20;

/// The reply and the content of a call are recorded until this many later calls have begun.
const RECENT: usize = 4096;

/// The calls of one action are sought among this many of their kind.
const ALIKE_MAX: usize = 128;

/// An agent recognizes this many actions. A greater number is more likely a time-out or a size.
const ACTIONS_MAX: u64 = 9999;

/// The number of calls that are reported before and after a time, and how many seconds away they may be.
const AROUND: usize = 30;
const AROUND_NS: i64 = 3_000_000_000;

/// The number of calls of the same thread that are reported before and after a call with a fault, at any distance.
const OF_THREAD: usize = 8;

struct Kind {
    route: Route,
    call: RemoteCall,
    count: PointCount,
}

fn size(call: &Exchange) -> usize {
    size_of::<(u64, Exchange)>() + call.request.len() + call.status.len() + call.reply.len()
}

/// The calls are kept by address, because the agent learns the names of the nodes only after they have started.
#[derive(Default)]
pub(in crate::agent::points) struct Log {
    pub(in crate::agent::points) peers: Peers,
    pub(in crate::agent::points) stage: Stage,
    pub(in crate::agent::points) counts_per_action: bool,
    pub(in crate::agent::points) pulses: Pulses,
    kinds: Vec<Kind>,
    /// The indices of the kinds.
    by_name: BTreeMap<(Route, String), usize>,
    vocabularies: BTreeMap<Route, Vocabulary>,
    /// Each call with its number on its connection.
    calls: VecDeque<(u64, Exchange)>,
    bytes: usize,
    /// The first reason for which calls on a route were not read.
    unread: BTreeMap<Route, String>,
}

impl Log {
    pub(in crate::agent::points) fn add(
        &mut self,
        route: Route,
        ((link, id), thread): (CallNumber, i32),
        call: &Call,
    ) {
        let Some(kind) = self.kind(route, call) else { return };
        self.kinds[kind].count.add(self.stage);
        self.pulses.add(kind, (link, id), call.listening());
        let traits = call.traits();
        self.kinds[kind].call.merge(&traits);
        while let Some((_, oldest)) = (self.bytes > BYTES_MAX).then(|| self.calls.pop_front()).flatten() {
            self.bytes -= size(&oldest);
        }
        let request = if self.kinds[kind].call.is_setup { String::new() } else { call.opening.clone() };
        let (start_ns, is_in_transaction, commits) =
            (unix_ns(), call.is_in_transaction, traits.commits() && call.has_reply);
        let call = Exchange {
            kind,
            start_ns,
            link,
            thread,
            is_in_transaction,
            commits,
            request,
            ..Exchange::default()
        };
        self.bytes += size(&call);
        self.calls.push_back((id, call));
    }

    /// Forgets the calls, and their numbers since the start-up. Their kinds keep their names.
    pub(in crate::agent::points) fn renew(&mut self) {
        (self.calls, self.bytes, self.counts_per_action) = Default::default();
        self.pulses.renew();
        self.kinds.iter_mut().for_each(|it| (it.count.while_running, it.count.at_restart) = (0, 0));
    }

    /// Changes a call and its kind, if it is among this many latest.
    fn change(
        &mut self,
        number: CallNumber,
        latest: usize,
        act: impl FnOnce(&mut Exchange, &mut RemoteCall),
    ) {
        let mut recent = self.calls.iter_mut().rev().take(latest);
        if let Some((_, call)) = recent.find(|(id, call)| (call.link, *id) == number) {
            self.bytes -= size(call);
            act(call, &mut self.kinds[call.kind].call);
            self.bytes += size(call);
        }
    }

    pub(in crate::agent::points) fn add_reply(&mut self, number: CallNumber, status: &str) {
        self.pulses.add_reply(number);
        self.change(number, RECENT, |call, kind| {
            (call.end_ns, call.status, kind.has_reply) = (Some(unix_ns()), status.to_owned(), true);
        });
    }

    pub(in crate::agent::points) fn quote(&mut self, link: u64, Quote { id, side, text }: &Quote) {
        self.change((link, *id), RECENT, |call, kind| {
            let content =
                if kind.is_pushed == (*side == Side::Server) { &mut call.request } else { &mut call.reply };
            if !kind.is_setup && content.len() < CONTENT_MAX {
                content.extend([if content.is_empty() { "" } else { " " }, text]);
            }
        });
    }

    fn kind(&mut self, route: Route, call: &Call) -> Option<usize> {
        if let Some(&kind) = self.by_name.get(&(route, call.name.clone())) {
            return Some(kind);
        }
        let key = (route, self.vocabularies.entry(route).or_default().name(call));
        if !self.by_name.contains_key(&key) {
            if self.kinds.len() == KINDS_MAX {
                self.warn(
                    route,
                    &format!(
                        "a node lists at most {KINDS_MAX} different calls. Patterns still select the others"
                    ),
                );
                return None;
            }
            let mut call = call.recorded();
            call.name.clone_from(&key.1);
            self.by_name.insert(key.clone(), self.kinds.len());
            self.kinds.push(Kind { route, call, count: PointCount::default() });
        }
        self.by_name.get(&key).copied()
    }

    /// The numbers of the actions that a call or its transaction names.
    pub(in crate::agent::points) fn actions_of(&self, number: CallNumber) -> Vec<u64> {
        self.actions_among(self.calls.len(), number)
    }

    /// The same, for a call among this many first ones.
    fn actions_among(&self, first: usize, (link, id): CallNumber) -> Vec<u64> {
        let earlier = self
            .calls
            .range(..first)
            .rev()
            .take(RECENT)
            .filter(|(other, call)| call.link == link && *other <= id);
        let own = earlier.take_while(|(other, call)| *other == id || call.is_in_transaction);
        let numbers =
            own.flat_map(|(_, call)| call.telling(&self.kinds[call.kind].call)).flat_map(numbers_in);
        numbers.filter(|&number| number < FIRST_NUMBER + ACTIONS_MAX).collect()
    }

    /// How many calls of its kind the action of a call has made so far, if they are counted and it names only one.
    pub(in crate::agent::points) fn place_in_action(&self, number: CallNumber) -> Option<u64> {
        let actions = self.counts_per_action.then(|| self.actions_of(number))?;
        let action = actions.first().filter(|&first| actions.iter().all(|it| it == first))?;
        let mut earlier = self.calls.iter().enumerate().rev().take(RECENT);
        let (_, (_, own)) = earlier.find(|(_, (id, call))| (call.link, *id) == number)?;
        let alike = earlier.filter(|(_, (_, call))| call.kind == own.kind).take(ALIKE_MAX);
        let of_action =
            alike.filter(|(at, (id, call))| self.actions_among(at + 1, (call.link, *id)).contains(action));
        Some(1 + of_action.count() as u64)
    }

    /// Notes that a call was claimed under this arm id.
    pub(in crate::agent::points) fn mark(&mut self, number: CallNumber, arm: u64) {
        self.change(number, usize::MAX, |call, _| call.arm = Some(arm));
    }

    pub(in crate::agent::points) fn warn(&mut self, route: Route, reason: &str) {
        self.unread.entry(route).or_insert_with(|| reason.to_owned());
    }

    pub(in crate::agent::points) fn unread(&self) -> impl Iterator<Item = [String; 2]> {
        self.unread.iter().map(|(&route, reason)| [self.link(route), reason.clone()])
    }

    /// The name of a route, as `api>db`.
    pub(in crate::agent::points) fn link(&self, route: Route) -> String {
        let [(from, _), (to, _)] = self.peers.ends(route, false);
        format!("{from}>{to}")
    }

    pub(in crate::agent::points) fn counts(&self) -> impl Iterator<Item = PointCount> {
        let all = self.kinds.iter().enumerate().map(|(at, kind)| PointCount {
            point: self.peers.point(kind.route, kind.call.clone()),
            rhythm: self.pulses.rhythm(at),
            ..kind.count
        });
        all.filter(|count| count.at_startup + count.while_running + count.at_restart > 0)
    }

    pub(in crate::agent::points) fn signs_of_life(&self) -> Vec<Pulse> {
        let calls = self.kinds.iter().map(|kind| self.peers.placed(kind.route, kind.call.clone()));
        calls.enumerate().filter_map(|(at, call)| self.pulses.pulse(at, call)).collect()
    }

    /// The calls on the connections after the one with this number.
    pub(in crate::agent::points) fn after(&self, link: u64) -> Exchanges {
        let calls = self.calls.iter().map(|(_, call)| call).filter(|call| call.link > link);
        Exchanges { calls: calls.cloned().collect(), ..self.around(&[], 0) }
    }

    /// This many latest calls, and those that are close to these times or to a claimed call of the same thread.
    pub(in crate::agent::points) fn around(&self, times: &[i64], latest: usize) -> Exchanges {
        let calls = Vec::from_iter(self.calls.iter().map(|(_, call)| call));
        let mut chosen = BTreeSet::from_iter(calls.len().saturating_sub(latest)..calls.len());
        let mut choose = |middle: usize, most: usize, is_meant: &dyn Fn(&Exchange) -> bool| {
            chosen.extend((0..middle).rev().filter(|&at| is_meant(calls[at])).take(most));
            chosen.extend((middle..calls.len()).filter(|&at| is_meant(calls[at])).take(most + 1));
        };
        for &time in times {
            let middle = calls.partition_point(|call| call.start_ns < time);
            choose(middle, AROUND, &|call| (call.start_ns - time).abs() <= AROUND_NS);
        }
        for (middle, claimed) in calls.iter().enumerate().filter(|(_, call)| call.arm.is_some()) {
            choose(middle, OF_THREAD, &|call| call.thread == claimed.thread);
        }
        let kind = |Kind { route, call, .. }: &Kind| {
            (
                self.peers.placed(*route, call.clone()),
                self.peers.ends(*route, call.is_pushed).map(|(_, node)| node),
            )
        };
        Exchanges {
            kinds: self.kinds.iter().map(kind).collect(),
            calls: chosen.into_iter().map(|at| calls[at].clone()).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_of_interleaved_actions_are_counted_apart() {
        let (mut log, mut call) = (Log { counts_per_action: true, ..Log::default() }, Call::default());
        let route = Route { peer: ([10, 0, 0, 1], 80).into(), is_test: false };
        let contents = ["100001", "100002", "100001", "none", "100001 100002", "100002"];
        let places = contents.into_iter().zip(0..).map(|(content, link)| {
            (call.effect, call.opening) = (squall_wire::Effect::Write, content.to_owned());
            log.add(route, ((link, 0), 0), &call);
            log.place_in_action((link, 0))
        });
        assert_eq!(Vec::from_iter(places), [Some(1), Some(1), Some(2), None, None, Some(3)]);
    }

    #[test]
    fn the_oldest_calls_make_room_and_still_count() {
        let (mut log, mut call) = (Log::default(), Call::default());
        let route = Route { peer: ([10, 0, 0, 1], 80).into(), is_test: false };
        (call.effect, call.opening) = (squall_wire::Effect::Write, "x".repeat(CONTENT_MAX));
        for id in 0..20_000 {
            log.add(route, ((1, id), 0), &call);
            (0..3).for_each(|_| log.quote(1, &Quote { id, side: Side::Server, text: call.opening.clone() }));
        }
        assert!((7000..=BYTES_MAX / CONTENT_MAX / 2).contains(&log.calls.len()));
        assert_eq!(log.counts().map(|count| count.at_startup).sum::<u64>(), 20_000);
        assert_eq!(log.around(&[], 5).calls[4].reply, call.opening);
    }
}
