//! Counts the calls that the relay sees, and holds them at armed points.

use std::sync::{Arc, Mutex};

use squall_history::parallel::Locked as _;
use squall_wire::{Event, Quote, Stage};

use super::holds::{Holds, Subject};
use super::pattern::Pattern;
use super::relay::{Link, Origin, Watcher};
use super::remote::Log;
use crate::agent::calls::Wait;

#[derive(Default)]
pub(super) struct Watching {
    pub(super) log: Mutex<Log>,
    pub(super) holds: Arc<Holds>,
}

impl Watcher for Watching {
    fn is_armed(&self, origin: &Origin) -> bool {
        let peers = &self.log.locked().peers;
        let is_on_link = |pattern: &Pattern| {
            pattern.remote().is_some_and(|it| {
                [false, true].iter().any(|&is_pushed| it.is_on(peers, origin.route, is_pushed))
            })
        };
        self.holds.awaits(is_on_link)
    }

    fn see(&self, link: &Link, event: &Event) -> Option<Wait> {
        let (log, Origin { route, thread, .. }) = (&mut *self.log.locked(), link.origin);
        let number = (link.origin.link, event.id);
        match &event.stage {
            Stage::Request => log.add(route, (number, thread), &event.call),
            Stage::Reply(status) => log.add_reply(number, status),
            Stage::Unpaired => log.add_reply(number, ""),
        }
        let matches = |pattern: &Pattern| {
            let pattern = pattern
                .remote()
                .filter(|it| it.matches(&log.peers, route, &event.call, event.stage != Stage::Request))?;
            Some(link.can_hold(event, pattern.edit))
        };
        let point = |pattern: &Pattern| {
            let mut call = event.call.recorded();
            call.name = pattern.remote().and_then(|it| it.exact_name()).map_or(call.name, str::to_owned);
            let point = log.peers.point(route, call);
            if event.stage == Stage::Request { point } else { point.at_reply() }
        };
        self.holds.hold(Subject::Call(number), matches, || log.place_in_action(number), point)
    }

    fn read(&self, origin: &Origin, quotes: &[Quote]) {
        quotes.iter().for_each(|quote| self.log.locked().quote(origin.link, quote));
    }

    fn close(&self, origin: &Origin) {
        self.log.locked().pulses.close(origin.link);
    }

    fn warn(&self, origin: &Origin, reason: &str) {
        self.log.locked().warn(origin.route, reason);
    }
}
