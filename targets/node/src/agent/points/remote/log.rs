//! The calls that a node has made to services: how many of each kind, and the latest in order.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;

use squall_history::RemoteCall;

use crate::agent::logs::stamps::unix_ns;
use crate::agent::points::protocols::Request;
use crate::agent::points::request::{LoggedCall, Peers, PointCount, Stage};

/// The most kinds of call on a node.
const KINDS_MAX: usize = 2000;

/// The most names with the same first word that one callee gets. The others probably contain an id that was not
/// recognized, so they are all named by that word alone.
const NAMES_MAX: usize = 32;

/// The most calls that are remembered.
const CALLS_MAX: usize = 200_000;

/// The number of calls that are reported before and after a time, and how many seconds away they may be.
const AROUND: usize = 30;
const AROUND_NS: i64 = 3_000_000_000;

/// The number of calls of the same thread that are reported before and after a call with a fault, at any distance.
const OF_THREAD: usize = 8;

struct Kind {
    peer: SocketAddr,
    call: RemoteCall,
    count: PointCount,
}

struct Entry {
    unix_ns: i64,
    kind: usize,
    thread: i32,
    arm: Option<u64>,
}

/// The calls are kept by address, because the agent learns the names of the nodes only after they have started.
#[derive(Default)]
pub(in crate::agent::points) struct Log {
    pub(in crate::agent::points) peers: Peers,
    kinds: Vec<Kind>,
    /// The indices of the kinds.
    by_name: BTreeMap<(SocketAddr, String), usize>,
    calls: VecDeque<Entry>,
    /// The number of calls that were dropped from the front of `calls`.
    forgotten: usize,
}

impl Log {
    /// Counts a call, and returns its number. The name is shortened if there are too many like it.
    pub(in crate::agent::points) fn add(
        &mut self,
        (peer, thread): (SocketAddr, i32),
        request: &mut Request,
        stage: Stage,
    ) -> Option<usize> {
        let kind = self.kind(peer, request)?;
        let Kind { call, count, .. } = &mut self.kinds[kind];
        count.add(stage);
        call.merge(&request.call());
        if self.calls.len() == CALLS_MAX {
            self.calls.pop_front();
            self.forgotten += 1;
        }
        self.calls.push_back(Entry { unix_ns: unix_ns(), kind, thread, arm: None });
        Some(self.forgotten + self.calls.len() - 1)
    }

    fn kind(&mut self, peer: SocketAddr, request: &mut Request) -> Option<usize> {
        let key = (peer, request.name.clone());
        if let Some(&kind) = self.by_name.get(&key) {
            return Some(kind);
        }
        if let Some((verb, _)) = key.1.split_once(' ')
            && self.by_name.range((peer, format!("{verb} "))..(peer, format!("{verb}!"))).count() >= NAMES_MAX
        {
            request.name.truncate(verb.len());
            return self.kind(peer, request);
        }
        let kind = Some(self.kinds.len()).filter(|&kinds| kinds < KINDS_MAX)?;
        self.kinds.push(Kind { peer, call: request.call(), count: PointCount::default() });
        self.by_name.insert(key, kind);
        Some(kind)
    }

    /// Notes that the call with this number was claimed for faults.
    pub(in crate::agent::points) fn mark(&mut self, number: usize, arm: u64) {
        if let Some(call) = number.checked_sub(self.forgotten).and_then(|at| self.calls.get_mut(at)) {
            call.arm = Some(arm);
        }
    }

    /// The counts. A key occurs once for each address that was called.
    pub(in crate::agent::points) fn counts(&self) -> impl Iterator<Item = PointCount> {
        let named =
            |kind: &Kind| PointCount { point: self.peers.point(kind.peer, kind.call.clone()), ..kind.count };
        self.kinds.iter().map(named)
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
            let Entry { unix_ns, kind, thread, arm } = calls[at];
            let Kind { peer, call, .. } = &self.kinds[kind];
            LoggedCall { unix_ns, to: self.peers.callee(*peer).1, name: call.name.clone(), thread, arm }
        };
        chosen.into_iter().map(logged).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_never_recur_share_one_point() {
        let (mut log, peer) = (Log::default(), SocketAddr::from(([127, 0, 0, 1], 80)));
        for number in 0..1000 {
            let name = format!("GET /users/{}", "x".repeat(number));
            let mut request = Request { name, ..Request::default() };
            assert_eq!(log.add((peer, 1), &mut request, Stage::Running), Some(number));
        }
        let counts = Vec::from_iter(log.counts().map(|count| (count.point.key, count.while_running)));
        assert_eq!(counts[NAMES_MAX..], [("node>localhost:80 GET".to_owned(), 1000 - NAMES_MAX as u64)]);
    }
}
