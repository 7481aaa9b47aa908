//! The delayed packets of one receiver. Used by both the netfilter queue and the switch to apply packet faults.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use super::counts::BySender;
use super::lines::{Entry, Line, Lines};
use super::shaper::{Fate, Shaper};
use super::{Flow, Packet, Profile, Scope, Selector};

/// Decides the fate of each sender's packets, and holds the delayed ones. `P` is the packet type.
pub(crate) struct Backlog<P> {
    lines: Lines,
    selector: Selector,
    /// Ordered by due time and then by arrival. Times are relative to the creation of `lines`.
    held: BTreeMap<(Duration, u64), Held<P>>,
    serial: u64,
}

struct Held<P> {
    entry: Entry,
    /// The packet size, including the IP header.
    bytes: usize,
    packet: P,
}

/// The decision about one packet.
pub(crate) enum Decision {
    Lost,
    Arrives {
        /// Whether a bit was flipped.
        corrupted: bool,
        /// Whether the caller must deliver a copy now, and then call [`Backlog::count_copy`].
        twice: bool,
        /// If present, the caller must pass the packet to [`Backlog::hold`] instead of delivering it.
        delay: Option<Delay>,
    },
}

/// The time for which a packet is to be held.
pub(crate) struct Delay {
    from: IpAddr,
    bytes: usize,
    came: Duration,
    due: Duration,
}

impl Delay {
    pub(crate) fn duration(&self) -> Duration {
        self.due - self.came
    }
}

impl<P> Backlog<P> {
    pub(crate) fn new() -> Backlog<P> {
        Backlog { lines: Lines::new(), selector: Selector::default(), held: BTreeMap::new(), serial: 0 }
    }

    fn now(&self) -> Duration {
        self.lines.start().elapsed()
    }

    /// Replaces the set of shaped flows, and returns the counts so far. A flow whose profile is unchanged keeps its
    /// state. If a flow's delay shrinks, its held packets become due sooner, in the same order.
    pub(crate) fn set(&mut self, flows: &[Flow], seed: u64) -> BySender {
        let before = self.lines.set(Shaper::of_flows(flows, seed));
        let (changed, now) = (self.lines.changed(), self.now());
        for ((mut due, _), held) in std::mem::take(&mut self.held) {
            if changed.contains(&held.entry.from) {
                due = self.lines.get_mut(held.entry.from).map_or(now, |line| {
                    Duration::from_nanos(line.shaper.sooner(nanos(due), nanos(now), held.bytes))
                });
            }
            self.insert(due, held);
        }
        before
    }

    /// Selects the packets to which the flows apply.
    pub(crate) fn set_scope(&mut self, scope: &Scope) {
        self.selector = Selector::new(scope);
    }

    pub(crate) fn counts(&self) -> BySender {
        self.lines.counts(self.now())
    }

    /// The profile of a sender, if its packets are shaped.
    pub(crate) fn profile(&mut self, from: IpAddr) -> Option<&Profile> {
        Some(self.lines.get_mut(from)?.shaper.profile())
    }

    /// Decides the fate of an IP packet with a header of `header` bytes. If it is to be corrupted, flips a bit in
    /// place.
    pub(crate) fn decide(&mut self, from: IpAddr, packet: &mut [u8], header: usize) -> Decision {
        let (came, bytes) = (self.now(), packet.len());
        let ports = Packet::parse(packet).and_then(|ip| ip.ports(packet));
        let selected = self.lines.get_mut(from).and_then(|Line { shaper, counts, .. }| {
            Some((self.selector.shaper(from, ports, shaper)?, counts))
        });
        let Some((shaper, counts)) = selected else {
            return Decision::Arrives { corrupted: false, twice: false, delay: None };
        };
        counts.seen += 1;
        let Fate::Arrives { at_ns, flipped, twice } = shaper.fate(nanos(came), bytes, bytes - header) else {
            counts.lost += 1;
            return Decision::Lost;
        };
        if let Some(bit) = flipped {
            counts.corrupted += 1;
            packet[header + bit as usize / 8] ^= 1 << (bit % 8);
        }
        let due = Duration::from_nanos(at_ns);
        let delay = (due > came).then_some(Delay { from, bytes, came, due });
        Decision::Arrives { corrupted: flipped.is_some(), twice, delay }
    }

    pub(crate) fn count_copy(&mut self, from: IpAddr) {
        if let Some(line) = self.lines.get_mut(from) {
            line.counts.doubled += 1;
        }
    }

    pub(crate) fn hold(&mut self, packet: P, Delay { from, bytes, came, due }: Delay) {
        let entry = self.lines.hold(from, came);
        self.insert(due, Held { entry, bytes, packet });
    }

    fn insert(&mut self, due: Duration, held: Held<P>) {
        self.serial += 1;
        self.held.insert((due, self.serial), held);
    }

    /// The number of packets that are held.
    pub(crate) fn len(&self) -> usize {
        self.held.len()
    }

    /// The time at which the next packet is due.
    pub(crate) fn next_due(&self) -> Option<Instant> {
        self.held.first_key_value().map(|((due, _), _)| self.lines.start() + *due)
    }

    /// Releases the next packet if it is due at this time.
    pub(crate) fn release_due(&mut self, now: Instant) -> Option<P> {
        if self.next_due()? <= now { self.release() } else { None }
    }

    /// Releases the next packet, due or not.
    pub(crate) fn release(&mut self) -> Option<P> {
        let (_, held) = self.held.pop_first()?;
        self.lines.release(held.entry, self.now());
        Some(held.packet)
    }
}

fn nanos(time: Duration) -> u64 {
    time.as_nanos() as u64
}
