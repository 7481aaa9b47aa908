//! Packet faults: delay, jitter, loss, duplication, reordering, corruption and a limited rate.

mod backlog;
mod copies;
mod counts;
mod engine;
mod lines;
mod mechanism;
mod netem;
mod nfqueue;
mod packet;
mod profile;
mod queue;
mod rules;
mod scope;
mod shaper;
#[cfg(test)]
mod tests;
mod wire;

use std::net::IpAddr;
use std::sync::{Arc, Mutex};

use anyhow::{Context as _, Result, ensure};
pub(super) use backlog::{Backlog, Decision};
pub(super) use counts::{BySender, Counts};
pub(super) use mechanism::Mechanism;
use netem::Netem;
pub(super) use packet::{Packet, TCP, UDP, be16};
pub use profile::{Gilbert, Profile, Spread};
use rules::Rules;
pub(super) use scope::{Scope, Selector};
use serde::{Deserialize, Serialize};
use serde_json::Value;
pub(super) use shaper::{Fate, Shaper};
use squall_history::Receipt;
use squall_history::parallel::Locked;
use squall_history::text::{count, thousands};
use squall_node::agent::NodeFault;
use squall_node::wiring::Wiring;
use wire::{Layer, Wire};

/// The probe argument that requires support for bit flips and for ports. Without it, any mechanism is accepted.
pub const CORRUPT: &str = "corrupt";

/// The key, beside those of [`PacketArgs`], for the list of ports to which a fault is limited.
pub const PORTS: &str = "ports";

/// The arguments of [`Packets`]. JSON: `{"seed": 7, "flows": [{"from": "10.0.0.1", "profile": {"delay_ms": 50}}]}`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PacketArgs {
    /// Seeds the random decisions about packets, except with netem, where the kernel makes them.
    pub seed: u64,
    /// One flow per sender.
    pub flows: Vec<Flow>,
}

/// The packets that a node receives from one address.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Flow {
    /// The sender.
    pub from: IpAddr,
    /// The faults applied to the sender's packets.
    pub profile: Profile,
}

/// Delays, drops, duplicates, reorders, corrupts or rate-limits the packets that a node receives. Uses `tc netem` if
/// the kernel has it. Otherwise, and always for corruption or ports, uses a netfilter queue.
///
/// A node has two instances, which can be active at once: `packets`, and `regions` for latencies that last a whole run.
pub struct Packets {
    kind: &'static str,
    wire: Arc<Mutex<Wire>>,
    /// The counters of our flows at the first injection since the last healing.
    before: Option<BySender>,
    wiring: Wiring,
}

impl Packets {
    /// The `packets` and `regions` faults of a node.
    pub fn both() -> [Packets; 2] {
        Packets::on(Wire::default())
    }

    /// Like `both`, but uses only the mechanism that `open` returns.
    pub(super) fn both_by(open: impl Fn() -> Box<dyn Mechanism> + Send + 'static) -> [Packets; 2] {
        Packets::on(Wire::by(Box::new(open)))
    }

    fn on(wire: Wire) -> [Packets; 2] {
        let wire = Arc::new(Mutex::new(wire));
        ["packets", "regions"].map(|kind| Packets {
            kind,
            wire: wire.clone(),
            before: None,
            wiring: Wiring::default(),
        })
    }
}

impl NodeFault for Packets {
    fn kind(&self) -> &'static str {
        self.kind
    }

    fn wire(&mut self, wiring: &Wiring) {
        self.wiring = wiring.clone();
    }

    fn sweep(&mut self) -> Result<Vec<String>> {
        let swept = [
            (Netem::sweep(), "filters and devices of packet faults"),
            (Rules::sweep(), "iptables rules of packet faults"),
        ];
        Ok(swept.into_iter().filter(|(was_there, _)| *was_there).map(|(_, what)| what.to_owned()).collect())
    }

    fn probe(&mut self, args: &Value) -> Result<()> {
        self.wire.locked().at_target(|wire| wire.probe(args == CORRUPT))
    }

    fn inject(&mut self, args: &Value, _pids: &[i32]) -> Result<Receipt> {
        let PacketArgs { seed, flows } =
            PacketArgs::deserialize(args).context("the arguments of a packet fault")?;
        ensure!(!flows.is_empty(), "no flow was given");
        let sources: Vec<IpAddr> = flows.iter().map(|flow| flow.from).collect();
        let ports = Option::deserialize(&args[PORTS]).context("the ports of a packet fault")?;
        let (kind, layer) = (self.kind, Layer { flows, ports: ports.unwrap_or_default() });
        let (before, by, there) = self
            .wire
            .locked()
            .at_target(|wire| Ok((wire.set(kind, layer, seed)?, wire.name(), wire.read()?)))?;
        self.before.get_or_insert(before);
        let asked = sources.len();
        let there = there.keys().filter(|from| sources.contains(from)).count();
        let receipt = if there == asked {
            let senders = super::addresses::count_nodes(&self.wiring, &sources);
            Receipt::confirmed(format!("packets from {} held by {by}", count(senders as u64, "sender")))
        } else {
            Receipt::unconfirmed(format!("packets from {there} of {asked} addresses held by {by}"))
        };
        Ok(receipt.with("flows", there).with("by", by))
    }

    fn heal(&mut self, _pids: &[i32]) -> Result<Receipt> {
        let before = self.before.take().unwrap_or_default();
        let mut wire = self.wire.locked();
        let (by, kind) = (wire.name(), self.kind);
        let Some((flows, after)) = wire.at_target(|wire| wire.remove(kind))? else {
            return Ok(Receipt::unconfirmed("no packet was touched"));
        };
        let of = |counts: &BySender, flow: &Flow| counts.get(&flow.from).cloned().unwrap_or_default();
        let done: Vec<(Profile, Counts)> =
            flows.iter().map(|flow| (flow.profile, of(&after, flow) - of(&before, flow))).collect();
        Ok(told(&done).with("by", by))
    }
}

/// An effect that a fault has on packets.
struct Effect {
    word: &'static str,
    is_asked: fn(&Profile) -> bool,
    /// A lower bound on the share of packets that are affected.
    share: fn(&Profile) -> f64,
    number: fn(&Counts) -> u64,
}

const EFFECTS: [Effect; 4] = [
    Effect {
        word: "lost",
        is_asked: Profile::loses,
        share: Profile::losses_begin,
        number: |counts| counts.lost,
    },
    Effect {
        word: "delayed",
        is_asked: |profile| profile.delay_ms > 0.0 || profile.rate_kbit > 0.0,
        share: |profile| {
            if profile.delay_ms > 0.0 { profile.arrives() * (1.0 - profile.reorder) } else { 0.0 }
        },
        number: |counts| counts.delayed,
    },
    Effect {
        word: "doubled",
        is_asked: |profile| profile.duplicate > 0.0,
        share: |profile| profile.arrives() * profile.duplicate,
        number: |counts| counts.doubled,
    },
    Effect {
        word: "corrupted",
        is_asked: |profile| profile.corrupt > 0.0,
        share: |profile| profile.arrives() * profile.corrupt,
        number: |counts| counts.corrupted,
    },
];

/// Builds the receipt of a packet fault. It is confirmed if at least one requested effect occurred, and none is missing
/// that was almost certain to occur. (A rare effect may not occur among few packets.)
fn told(done: &[(Profile, Counts)]) -> Receipt {
    let mut counts = Counts::default();
    done.iter().for_each(|(_, flow)| counts += flow.clone());
    let held_us: u64 = counts.held_us.iter().sum();
    let mean_ms = held_us as f64 / 1e3 / counts.delayed.max(1) as f64;
    let (mut words, mut happened, mut failed) = (Vec::new(), false, false);
    for effect in EFFECTS.iter().filter(|effect| done.iter().any(|(profile, _)| (effect.is_asked)(profile))) {
        let number = (effect.number)(&counts);
        let expected: f64 =
            done.iter().map(|(profile, flow)| (effect.share)(profile) * flow.seen as f64).sum();
        happened |= number > 0;
        failed |= number == 0 && expected >= super::EXPECTED_EFFECTS_MIN;
        words.push(match effect.word {
            "delayed" if held_us > 0 => {
                format!("{} delayed by {mean_ms:.1} ms on average", thousands(number))
            }
            word => format!("{} {word}", thousands(number)),
        });
    }
    let evidence = format!("of {} packets {}", thousands(counts.seen), words.join(", "));
    let confirmed = happened && !failed;
    let receipt = Receipt { confirmed, ..Receipt::confirmed(evidence) }
        .with("packets", counts.seen)
        .with("lost", counts.lost)
        .with("delayed", counts.delayed)
        .with("doubled", counts.doubled)
        .with("corrupted", counts.corrupted);
    match held_us {
        0 => receipt,
        _ => receipt.with("delay_ms_mean", (mean_ms * 1000.0).round() / 1000.0),
    }
}
