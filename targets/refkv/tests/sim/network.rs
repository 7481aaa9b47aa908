//! A simulated network that loses, duplicates, delays and reorders messages, and that can be partitioned.

use rand::Rng;
use rand::rngs::SmallRng;
use squall_refkv::designs::raft::{Message, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// The loss, duplication and delay settings of the network.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Weather {
    /// Chance that a message is lost.
    pub(crate) loss: f64,
    /// Chance that a message comes twice.
    pub(crate) duplication: f64,
    /// Most messages take 1 to this many milliseconds.
    pub(crate) delay_ms: u64,
    /// Chance that a message takes up to a hundred times as long.
    pub(crate) straggle: f64,
}

/// The messages in flight, and the links that are cut.
#[derive(Debug, Default)]
pub(crate) struct Network {
    under_way: BTreeMap<(u64, u64), Message>,
    sent: u64,
    cut: BTreeSet<(NodeId, NodeId)>,
}

impl Network {
    /// Queues a message for delivery, unless it is lost or its link is cut.
    pub(crate) fn send(&mut self, now: u64, weather: &Weather, rng: &mut SmallRng, message: Message) {
        if self.cut.contains(&(message.from.clone(), message.to.clone())) || rng.random_bool(weather.loss) {
            return;
        }
        if rng.random_bool(weather.duplication) {
            self.deliver_later(now, weather, rng, message.clone());
        }
        self.deliver_later(now, weather, rng, message);
    }

    fn deliver_later(&mut self, now: u64, weather: &Weather, rng: &mut SmallRng, message: Message) {
        let slow = if rng.random_bool(weather.straggle) { 100 } else { 1 };
        let at = now + rng.random_range(1..=weather.delay_ms * slow);
        self.sent += 1;
        self.under_way.insert((at, self.sent), message);
    }

    /// The messages that have arrived by `now`.
    pub(crate) fn arrived(&mut self, now: u64) -> Vec<Message> {
        let later = self.under_way.split_off(&(now + 1, 0));
        std::mem::replace(&mut self.under_way, later).into_values().collect()
    }

    /// Cuts every link from a node of `left` to a node of `right`, and the reverse links too unless `one_way`.
    pub(crate) fn cut(&mut self, left: &[NodeId], right: &[NodeId], one_way: bool) {
        for (a, b) in left.iter().flat_map(|a| right.iter().map(move |b| (a, b))) {
            self.cut.insert((a.clone(), b.clone()));
            if !one_way {
                self.cut.insert((b.clone(), a.clone()));
            }
        }
    }

    /// Restores all links that were cut.
    pub(crate) fn heal(&mut self) {
        self.cut.clear();
    }
}
