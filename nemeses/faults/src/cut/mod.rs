//! Cuts (network partitions): packets between some nodes are dropped, or answered with a TCP reset.

mod connections;
mod flapper;
mod iptables;
mod nft;
mod options;
mod placed;
#[cfg(test)]
mod tests;

use std::collections::HashSet;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};

use anyhow::{Context as _, Result, bail, ensure};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use squall_history::Receipt;
use squall_history::parallel::Locked;
use squall_history::text::{count, thousands};
use squall_node::Unavailable;
use squall_node::agent::{Network, NodeFault};
use squall_node::wiring::Wiring;

use self::flapper::Flapper;
use self::iptables::Iptables;
use self::nft::Nft;
pub use self::options::{CutOptions, Flap};
use self::placed::{Placed, open_within};

/// Where packets are dropped. Never at the sender: its programs would see `EPERM` at once, and recover unrealistically
/// fast.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum At {
    /// Between local nodes. The user-space switch can send resets here; netfilter on the bridge cannot.
    Switch,
    /// On the receiving node.
    Node,
}

/// The arguments of a cut. JSON: `{"at": "switch", "pairs": [["10.0.0.1", "10.0.0.2"], …], "how": {"ports": [2380]}}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CutArgs {
    /// Where the packets are dropped.
    pub at: At,
    /// Packets from the first to the second address are dropped. Both addresses must have the same IP version.
    pub pairs: Vec<Pair>,
    /// Which of those packets are affected, and how.
    #[serde(default, skip_serializing_if = "CutOptions::is_plain")]
    pub how: CutOptions,
}

/// The key in `measured` for the number of directions whose rules vanished before healing. Absent if none did.
pub const LOST: &str = "directions_lost";

/// The key in `measured` of a cut that has replaced another: the pairs of that one that have dropped packets, each with
/// their number.
pub const DROPPED_BEFORE: &str = "dropped_before";

/// A direction: from the first address to the second.
pub(super) type Pair = (IpAddr, IpAddr);

/// A packet filter that drops by source and destination. Dropping the filter removes all its rules.
pub(super) trait Filter: Send {
    /// The name of the program that does the filtering.
    fn program(&self) -> &'static str;

    /// Replaces the set of cut pairs, in at most one transaction per IP version.
    fn set(&mut self, pairs: &[Pair], how: &CutOptions) -> Result<()>;

    /// Suspends the filter (`false`), or resumes dropping the pairs that were set (`true`).
    fn engage(&mut self, on: bool) -> Result<()>;

    /// The pairs that are set, each with the packets dropped since [`set`](Filter::set).
    fn read(&mut self) -> Result<Vec<(Pair, u64)>>;

    /// Whether this filter can send TCP resets when it is placed between the nodes ([`At::Switch`]).
    fn can_reset_between_nodes(&self) -> bool {
        false
    }

    /// Resets the open connections of the pairs that were set, and returns their number.
    fn reset_connections(&mut self, pairs: &[Pair], ports: &[u16]) -> Result<usize> {
        let reset = || connections::reset(pairs, ports);
        match Network::of_target() {
            Some(network) => network.within(reset)?,
            None => reset(),
        }
    }
}

/// A filter that a thread may turn on and off.
pub(super) type Shared = Arc<Mutex<Box<dyn Filter>>>;

/// Network partitions: drops the packets from one address to another, pair by pair, for IPv4 and IPv6.
///
/// Between local nodes, the agent's cut uses the switch in user space. Elsewhere it uses netfilter.
///
/// With `nft`, the rules are in a table that the kernel removes when the owning process dies. Without a usable `nft`,
/// `iptables` does the same job in a custom chain. If the agent is killed, a later sweep removes that chain, or the
/// table of an `nft` older than 1.0.
#[derive(Default)]
pub struct Cut {
    /// Declared before `filter`, so that the flapper's thread stops before the filter is dropped.
    flapper: Option<Flapper>,
    filter: Option<Placed>,
    asked: Vec<Pair>,
    /// Opens a filter that is tried before netfilter.
    preferred: Option<Box<Opener>>,
    wiring: Wiring,
}

type Opener = dyn Fn(At, &Wiring) -> Option<Box<dyn Filter>> + Send + Sync;

impl Cut {
    /// Tries this filter before netfilter for cuts [`At::Switch`].
    pub(super) fn preferring(
        open: impl Fn(&Wiring) -> Option<Box<dyn Filter>> + Send + Sync + 'static,
    ) -> Cut {
        let opener: Box<Opener> =
            Box::new(move |at, wiring| if at == At::Switch { open(wiring) } else { None });
        Cut { preferred: Some(opener), ..Cut::default() }
    }

    /// Uses this filter for all cuts.
    pub(super) fn only(open: fn() -> Box<dyn Filter>) -> Cut {
        Cut { preferred: Some(Box::new(move |_, _| Some(open()))), ..Cut::default() }
    }

    fn preferred(&self, at: At) -> Option<Box<dyn Filter>> {
        self.preferred.as_ref()?(at, &self.wiring)
    }

    /// The pairs that have dropped packets, each with their number. A filter that has died has lost its counts.
    fn dropped_so_far(&self) -> Vec<(Pair, u64)> {
        let placed = self.filter.as_ref().filter(|_| !self.asked.is_empty());
        let mut counts = placed.and_then(|placed| placed.filter.locked().read().ok()).unwrap_or_default();
        counts.retain(|&(_, packets)| packets > 0);
        counts
    }

    fn filter(&mut self, at: At) -> Result<&Shared> {
        let network = Network::of_target();
        if self.filter.as_ref().is_none_or(|placed| !placed.is(at, network.as_ref())) {
            let filter = match &network {
                Some(network) => open_within(network, at)?,
                None => self.preferred(at).map_or_else(|| open(at), Ok)?,
            };
            self.filter = Some(Placed { at, network, filter: Arc::new(Mutex::new(filter)) });
        }
        Ok(&self.filter.as_ref().expect("opened above").filter)
    }
}

fn open(at: At) -> Result<Box<dyn Filter>> {
    let nft = match Nft::open(at) {
        Ok(nft) => return Ok(Box::new(nft)),
        Err(error) => error,
    };
    match Iptables::open(at) {
        Ok(iptables) => Ok(Box::new(iptables)),
        Err(error) => Err(Unavailable::new(
            format!("packets cannot be dropped here (nft: {nft:#}; iptables: {error:#})"),
            "install nftables, and run as root or where user namespaces are allowed",
        )
        .into()),
    }
}

fn directions<'a>(wiring: &Wiring, pairs: impl IntoIterator<Item = &'a Pair>) -> usize {
    super::addresses::count_nodes(wiring, pairs.into_iter().map(|(from, _)| from))
}

impl NodeFault for Cut {
    fn kind(&self) -> &'static str {
        "cut"
    }

    fn wire(&mut self, wiring: &Wiring) {
        self.wiring = wiring.clone();
    }

    fn inject(&mut self, args: &Value, _pids: &[i32]) -> Result<Receipt> {
        let CutArgs { at, pairs: mut asked, how } =
            CutArgs::deserialize(args).context("the arguments of a cut")?;
        if let Some((from, to)) = asked.iter().find(|(from, to)| from.is_ipv4() != to.is_ipv4()) {
            bail!("{from} and {to} are of different IP versions");
        }
        if how.reset && at == At::Switch {
            let can_reset = self.filter(at)?.locked().can_reset_between_nodes();
            ensure!(can_reset, "with netfilter, connections are reset on the nodes and not on the bridge");
        }
        asked.sort_unstable();
        asked.dedup();
        self.flapper = None;
        let dropped_before = self.dropped_so_far();
        self.asked.clone_from(&asked);
        let set = self.filter(at)?.locked().set(&asked, &how);
        if set.is_err() {
            // The filter's state is unknown, so start over with a new one.
            self.filter = None;
            set?;
        }
        let filter = self.filter(at)?.clone();
        let (by, there) = {
            let mut filter = filter.locked();
            let mut there: Vec<Pair> = filter.read()?.into_iter().map(|(pair, _)| pair).collect();
            there.sort_unstable();
            (filter.program(), there)
        };
        let mut receipt = if there == asked && !asked.is_empty() {
            Receipt::confirmed(format!("{} cut", count(directions(&self.wiring, &asked) as u64, "direction")))
        } else {
            Receipt::unconfirmed(format!("{} of {} pairs of addresses cut", there.len(), asked.len()))
        }
        .with("directions", directions(&self.wiring, &there))
        .with("by", by);
        if !dropped_before.is_empty() {
            receipt = receipt.with(DROPPED_BEFORE, serde_json::to_value(dropped_before)?);
        }
        if how.reset {
            // Busy connections hit the rule; idle ones are reset here. If that fails, they stay open until they send.
            match filter.locked().reset_connections(&asked, &how.ports) {
                Ok(ended) => {
                    receipt.evidence += &format!(", {} reset", count(ended as u64, "connection"));
                    receipt = receipt.with("connections_reset", ended);
                }
                Err(error) => receipt = receipt.with("connections_left", format!("{error:#}")),
            }
        }
        if let Some(flap) = how.flap {
            self.flapper = Some(Flapper::start(filter, flap)?);
        }
        Ok(receipt)
    }

    fn heal(&mut self, _pids: &[i32]) -> Result<Receipt> {
        let flapped = self.flapper.take().map(Flapper::stop);
        let Some(Placed { filter, .. }) = &self.filter else {
            return Ok(Receipt::unconfirmed("nothing was cut"));
        };
        // If the `nft` process died, its rules are gone: the cut is healed, but the counters are lost.
        let healed = {
            let mut filter = filter.locked();
            filter.read().and_then(|counts| filter.set(&[], &CutOptions::default()).map(|()| counts))
        };
        let asked = std::mem::take(&mut self.asked);
        let mut receipt = match healed {
            Ok(counts) if counts.len() == asked.len() => dropped(&self.wiring, &counts),
            Ok(counts) => partly_lost(&self.wiring, &asked, &counts),
            Err(error) => {
                self.filter = None;
                return Ok(Receipt::unconfirmed(format!("the rules were gone: {error:#}"))
                    .with(LOST, directions(&self.wiring, &asked)));
            }
        };
        if let Some(flapped) = flapped {
            let cuts = flapped.context("cutting and healing in turns")?;
            receipt.evidence += &format!(" in {}", count(cuts, "cut"));
            receipt = receipt.with("cuts", cuts);
        }
        Ok(receipt)
    }

    fn sweep(&mut self) -> Result<Vec<String>> {
        let left = [("nft", Nft::sweep()), ("iptables", Iptables::sweep())];
        let left = left.into_iter().filter(|(_, was_there)| *was_there);
        Ok(left.map(|(program, _)| format!("{program} rules of a partition")).collect())
    }

    fn probe(&mut self, args: &Value) -> Result<()> {
        let CutArgs { at, .. } = CutArgs::deserialize(args).context("the arguments of a cut")?;
        self.filter(at).map(drop)
    }
}

/// The receipt for a cut of which only the pairs in `counts` were left at healing.
fn partly_lost(wiring: &Wiring, asked: &[Pair], counts: &[(Pair, u64)]) -> Receipt {
    let left: HashSet<&Pair> = counts.iter().map(|(pair, _)| pair).collect();
    let lost = asked.iter().filter(|pair| !left.contains(pair));
    let evidence = format!("only {} of {} pairs of addresses were still cut", counts.len(), asked.len());
    Receipt { confirmed: false, evidence, ..dropped(wiring, counts).with(LOST, directions(wiring, lost)) }
}

fn dropped(wiring: &Wiring, counts: &[(Pair, u64)]) -> Receipt {
    let total: u64 = counts.iter().map(|(_, packets)| packets).sum();
    let hit = directions(wiring, counts.iter().filter(|(_, packets)| *packets > 0).map(|(pair, _)| pair));
    match (counts.len(), total) {
        (0, _) => Receipt::unconfirmed("nothing was cut"),
        (_, 0) => Receipt::unconfirmed("no packet was dropped"),
        (_, 1) => Receipt::confirmed("1 packet dropped"),
        _ => Receipt::confirmed(format!("{} packets dropped", thousands(total))),
    }
    .with("dropped", total)
    .with("directions", directions(wiring, counts.iter().map(|(pair, _)| pair)))
    .with("directions_hit", hit)
}
