//! Follows a skipped field that may hold the times of the events.

use std::collections::{BTreeMap, HashMap};

use serde_json::Value;

use crate::read::fields::Stamp;
use crate::read::file_order::FileOrder;
use crate::{Process, Type};

/// A field that every event of a client has had so far, and that has never decreased for one client.
pub(super) struct Clock {
    pub(super) name: String,
    pub(super) events: usize,
    order: FileOrder,
    last: f64,
    clients: HashMap<u32, Client>,
    /// The events at which a new client began with an earlier time.
    joints: Vec<usize>,
    /// Whether its name or a date shows that it is a time.
    is_certain: bool,
    /// Whether it only numbers the events or the operations of each client.
    is_counter: bool,
    /// Whether it has grown during some operation, unlike an id.
    has_duration: bool,
}

struct Client {
    first_event: usize,
    last_event: usize,
    time: f64,
}

impl Clock {
    pub(super) fn new(name: &str) -> Clock {
        let lowercase = name.to_lowercase();
        Clock {
            name: name.to_owned(),
            events: 0,
            order: FileOrder::default(),
            last: 0.0,
            clients: HashMap::new(),
            joints: Vec::new(),
            is_certain: ["time", "stamp", "clock"].iter().any(|word| lowercase.contains(word)),
            is_counter: true,
            has_duration: false,
        }
    }

    /// Notes the next event. Returns whether the field may still be a time.
    pub(super) fn note(&mut self, client: u32, kind: Type, skipped: &BTreeMap<String, Value>) -> bool {
        let Some(Ok(Some(stamp))) = skipped.get(&self.name).map(Stamp::of) else { return false };
        let time = match stamp {
            Stamp::Number(whole) | Stamp::Decimal(whole) | Stamp::Date(whole) => whole as f64,
            Stamp::Fraction(number) => number,
        };
        self.is_certain |= matches!(stamp, Stamp::Date(_));
        match self.clients.get_mut(&client) {
            Some(known) if time < known.time => return false,
            Some(known) => {
                self.is_counter &= time == known.time || time == known.time + 1.0;
                self.has_duration |= kind != Type::Invoke && time > known.time;
                known.last_event = self.events;
                known.time = time;
            }
            None => {
                self.is_counter &= time <= 1.0;
                self.joints.extend((time < self.last).then_some(self.events));
                self.clients
                    .insert(client, Client { first_event: self.events, last_event: self.events, time });
            }
        }
        // The bits of numbers without a sign have the order of those numbers.
        self.order.note(time.to_bits(), Process::Client(client), kind);
        self.last = time;
        self.events += 1;
        true
    }

    /// Whether this looks like a time by which the events [would be sorted](crate::read::file_order).
    pub(super) fn contradicts_lines(&self) -> bool {
        let is_between_files = |&joint: &usize| {
            self.clients.values().all(|client| client.last_event < joint || client.first_event >= joint)
        };
        let is_time = self.is_certain || (self.has_duration && !self.is_counter);
        is_time && (self.order.is_by_end() || self.joints.iter().any(is_between_files))
    }
}
