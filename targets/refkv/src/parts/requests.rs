//! Requests of clients that wait for an answer, with their deadlines.

use super::Core;
use crate::error;
use std::collections::BTreeMap;

/// Requests under way, each with the design's own work on it.
///
/// They have numbers that no earlier life of the node gave, so that an answer to that one is not taken for one to this.
#[derive(Debug)]
pub struct Requests<W> {
    last: u64,
    open: BTreeMap<u64, Open<W>>,
}

#[derive(Debug)]
struct Open<W> {
    ticket: u64,
    since_ms: u64,
    /// When its messages were last sent.
    sent_ms: u64,
    work: W,
}

impl<W> Requests<W> {
    /// None yet.
    pub fn new(core: &Core) -> Requests<W> {
        Requests { last: core.setup.boot, open: BTreeMap::new() }
    }

    /// A number for work that no client waits for.
    pub fn number(&mut self) -> u64 {
        self.last += 1;
        self.last
    }

    /// Takes a request in and gives its number.
    pub fn open(&mut self, core: &Core, ticket: u64, work: W) -> u64 {
        let (id, since_ms, sent_ms) = (self.number(), core.now.ms, core.now.ms);
        self.open.insert(id, Open { ticket, since_ms, sent_ms, work });
        id
    }

    /// The number that the next request will have.
    pub fn next_id(&self) -> u64 {
        self.last + 1
    }

    /// The lowest number that is open.
    pub fn lowest(&self) -> Option<u64> {
        self.open.keys().next().copied()
    }

    /// The work on a request that is still open.
    pub fn get(&mut self, id: u64) -> Option<&mut W> {
        self.open.get_mut(&id).map(|open| &mut open.work)
    }

    /// Ends a request. Gives the ticket to answer, and the work.
    pub fn close(&mut self, id: u64) -> Option<(u64, W)> {
        self.open.remove(&id).map(|open| (open.ticket, open.work))
    }

    /// The work on those whose time is up, which [`tend`](Requests::tend) is about to end.
    pub fn late(&self, core: &Core) -> impl Iterator<Item = &W> {
        let (now, limit) = (core.now.ms, core.setup.request_timeout_ms);
        self.open.values().filter(move |open| now >= open.since_ms + limit).map(|open| &open.work)
    }

    /// Answers those whose time is up, which may have had an effect, and gives the numbers of those whose messages are
    /// to be sent again because nothing came of them for a while.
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
