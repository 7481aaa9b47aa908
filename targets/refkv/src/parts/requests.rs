//! Requests of clients that wait for an answer, with their deadlines.

use super::Core;
use crate::error;
use std::collections::BTreeMap;

/// The pending client requests, each with design-specific state `W`.
///
/// Request ids are never reused across restarts, so a late reply to an old request cannot be mistaken for a new one.
#[derive(Debug)]
pub struct Requests<W> {
    last: u64,
    open: BTreeMap<u64, Open<W>>,
}

#[derive(Debug)]
struct Open<W> {
    ticket: u64,
    since_ms: u64,
    /// When the request's messages were last sent.
    sent_ms: u64,
    work: W,
}

impl<W> Requests<W> {
    /// An empty table.
    pub fn new(core: &Core) -> Requests<W> {
        Requests { last: core.setup.boot, open: BTreeMap::new() }
    }

    /// Allocates an id for work that no client waits for.
    pub fn number(&mut self) -> u64 {
        self.last += 1;
        self.last
    }

    /// Registers a request and returns its id.
    pub fn open(&mut self, core: &Core, ticket: u64, work: W) -> u64 {
        let (id, since_ms, sent_ms) = (self.number(), core.now.ms, core.now.ms);
        self.open.insert(id, Open { ticket, since_ms, sent_ms, work });
        id
    }

    /// The id that the next request will get.
    pub fn next_id(&self) -> u64 {
        self.last + 1
    }

    /// The lowest id of a pending request.
    pub fn lowest(&self) -> Option<u64> {
        self.lowest_where(|_| true)
    }

    /// The lowest id of a pending request whose state meets a condition.
    pub(crate) fn lowest_where(&self, condition: impl Fn(&W) -> bool) -> Option<u64> {
        self.open.iter().find(|(_, open)| condition(&open.work)).map(|(&id, _)| id)
    }

    /// The state of a request, if it is still pending.
    pub fn get(&mut self, id: u64) -> Option<&mut W> {
        self.open.get_mut(&id).map(|open| &mut open.work)
    }

    /// Removes a request. Returns the ticket to answer, and the request's state.
    pub fn close(&mut self, id: u64) -> Option<(u64, W)> {
        self.open.remove(&id).map(|open| (open.ticket, open.work))
    }

    /// The state of each timed-out request, which [`tend`](Requests::tend) is about to remove.
    pub fn late(&self, core: &Core) -> impl Iterator<Item = &W> {
        let (now, limit) = (core.now.ms, core.setup.request_timeout_ms);
        self.open.values().filter(move |open| now >= open.since_ms + limit).map(|open| &open.work)
    }

    /// Answers timed-out requests with an indefinite error. Returns the ids of the requests whose messages should be
    /// resent, because they are still pending two heartbeats after the last send.
    pub fn tend(&mut self, core: &mut Core) -> Vec<u64> {
        let (now, patience) = (core.now.ms, 2 * core.setup.heartbeat_ms);
        let limit = core.setup.request_timeout_ms;
        self.open.retain(|_, open| {
            let expired = now >= open.since_ms + limit;
            if expired {
                core.refuse(open.ticket, error::TIMEOUT);
            }
            !expired
        });
        let stale = self.open.iter_mut().filter(|(_, open)| now >= open.sent_ms + patience);
        stale
            .map(|(id, open)| {
                open.sent_ms = now;
                *id
            })
            .collect()
    }
}
