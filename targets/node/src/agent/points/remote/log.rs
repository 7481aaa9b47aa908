//! The calls that a node has made to services: how many of each kind, and the latest in order.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use squall_history::RemoteCall;
use squall_wire::{Call, Vocabulary};

use crate::agent::logs::stamps::unix_ns;
use crate::agent::points::request::{CallNumber, LoggedCall, Peers, PointCount, Route, Stage};

/// The most kinds of call on a node.
const KINDS_MAX: usize = 10_000;

/// The most calls that are remembered.
const CALLS_MAX: usize = 200_000;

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

struct Entry {
    unix_ns: i64,
    kind: usize,
    number: CallNumber,
    thread: i32,
    arm: Option<u64>,
}

/// The calls are kept by address, because the agent learns the names of the nodes only after they have started.
#[derive(Default)]
pub(in crate::agent::points) struct Log {
    pub(in crate::agent::points) peers: Peers,
    pub(in crate::agent::points) stage: Stage,
    kinds: Vec<Kind>,
    /// The indices of the kinds.
    by_name: BTreeMap<(Route, String), usize>,
    vocabularies: BTreeMap<Route, Vocabulary>,
    calls: VecDeque<Entry>,
    /// The first reason for which calls on a route were not read.
    unread: BTreeMap<Route, String>,
}

impl Log {
    pub(in crate::agent::points) fn add(
        &mut self,
        route: Route,
        (number, thread): (CallNumber, i32),
        call: &Call,
    ) {
        let Some(kind) = self.kind(route, call) else { return };
        self.kinds[kind].count.add(self.stage);
        self.kinds[kind].call.merge(&call.traits());
        if self.calls.len() == CALLS_MAX {
            self.calls.pop_front();
        }
        self.calls.push_back(Entry { unix_ns: unix_ns(), kind, number, thread, arm: None });
    }

    /// Notes that a call has had a reply, although it need not have one.
    pub(in crate::agent::points) fn add_reply(&mut self, route: Route, call: &Call) {
        self.kind(route, call).into_iter().for_each(|kind| self.kinds[kind].call.has_reply = true);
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

    /// Notes that a call was claimed under this arm id.
    pub(in crate::agent::points) fn mark(&mut self, number: CallNumber, arm: u64) {
        self.calls
            .iter_mut()
            .rfind(|call| call.number == number)
            .into_iter()
            .for_each(|call| call.arm = Some(arm));
    }

    pub(in crate::agent::points) fn warn(&mut self, route: Route, reason: &str) {
        self.unread.entry(route).or_insert_with(|| reason.to_owned());
    }

    pub(in crate::agent::points) fn unread(&self) -> impl Iterator<Item = String> {
        self.unread.iter().map(|(&route, reason)| {
            let [(from, _), (to, _)] = self.peers.ends(route, false);
            format!("Calls on {from}>{to} were not read: {reason}.")
        })
    }

    pub(in crate::agent::points) fn counts(&self) -> impl Iterator<Item = PointCount> {
        self.kinds
            .iter()
            .map(|kind| PointCount { point: self.peers.point(kind.route, kind.call.clone()), ..kind.count })
    }

    /// The calls that are close to these times, or to a claimed call of the same thread.
    pub(in crate::agent::points) fn around(&self, times: &[i64]) -> Vec<LoggedCall> {
        let (calls, mut chosen) = (&self.calls, BTreeSet::new());
        let mut choose = |middle: usize, most: usize, is_meant: &dyn Fn(&Entry) -> bool| {
            chosen.extend((0..middle).rev().filter(|&at| is_meant(&calls[at])).take(most));
            chosen.extend((middle..calls.len()).filter(|&at| is_meant(&calls[at])).take(most + 1));
        };
        for &time in times {
            let middle = calls.partition_point(|call| call.unix_ns < time);
            choose(middle, AROUND, &|call| (call.unix_ns - time).abs() <= AROUND_NS);
        }
        for (middle, claimed) in calls.iter().enumerate().filter(|(_, call)| call.arm.is_some()) {
            choose(middle, OF_THREAD, &|call| call.thread == claimed.thread);
        }
        let logged = |at: usize| {
            let Entry { unix_ns, kind, thread, arm, .. } = calls[at];
            let Kind { route, call, .. } = &self.kinds[kind];
            let [(_, from), (_, to)] = self.peers.ends(*route, call.is_pushed);
            LoggedCall { unix_ns, from, to, name: call.name.clone(), thread, arm }
        };
        chosen.into_iter().map(logged).collect()
    }
}
