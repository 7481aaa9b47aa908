//! Looks up a design by name, and starts a node of it from the state on disk.

pub mod cache;
pub mod causal;
pub mod crdt;
pub mod multi_leader;
pub mod paxos;
pub mod primary;
pub mod quorum;
pub mod raft;
pub mod saga;
pub mod sloppy;
pub mod two_phase;

use self::cache::Cache;
use self::causal::Causal;
use self::crdt::Crdt;
use self::multi_leader::MultiLeader;
use self::paxos::Paxos;
use self::primary::Primary;
use self::quorum::Quorum;
use self::raft::driven::{self, Driven};
use self::raft::{Config, Durable, Leases};
use self::saga::Sagas;
use self::sloppy::Sloppy;
use self::two_phase::TwoPhase;
use crate::catalog::LEASE;
use crate::parts::{Kept, Node, Rules};
use crate::protocol::{Protocol, Record, Setup};
use anyhow::Result;

/// Starts a node of a design that implements the `Rules` trait.
pub type Start = fn(Setup, Kept) -> Box<dyn Protocol>;

fn node<R: Rules + 'static>(setup: Setup, kept: Kept) -> Box<dyn Protocol> {
    Box::new(Node::<R>::new(setup, kept))
}

/// The disk of a node, read back record by record.
#[derive(Debug)]
pub enum Disk {
    /// The disk of a Raft node.
    Raft {
        /// Whether leaders have leases.
        leases: bool,
        /// The log, the vote and the snapshot.
        durable: Durable,
    },
    /// The disk of a design that implements the `Rules` trait.
    Rules {
        /// Starts a node of the design.
        start: Start,
        /// The named values that the node has persisted.
        kept: Kept,
    },
}

impl Disk {
    /// The empty disk of a design. Designs that are not listed here, such as `queue` and `lock`, use Raft's log.
    pub fn new(design: &str) -> Disk {
        let start: Start = match design {
            "paxos" => node::<Paxos>,
            "primary-sync" => node::<Primary<false>>,
            "primary-async" => node::<Primary<true>>,
            "quorum" => node::<Quorum<false>>,
            "quorum-lww" => node::<Quorum<true>>,
            "quorum-sloppy" => node::<Sloppy>,
            "cache" => node::<Cache<0>>,
            "cache-aside" => node::<Cache<1>>,
            "cache-behind" => node::<Cache<2>>,
            "saga" => node::<Sagas>,
            "txn-2pc" => node::<TwoPhase<false>>,
            "txn-3pc" => node::<TwoPhase<true>>,
            "multi-leader" => node::<MultiLeader>,
            "causal" => node::<Causal>,
            "crdt" => node::<Crdt>,
            _ => return Disk::Raft { leases: design == LEASE, durable: Durable::default() },
        };
        Disk::Rules { start, kept: Kept::default() }
    }

    /// Replays the next record.
    ///
    /// # Errors
    ///
    /// Fails if the record does not belong to this design, or does not follow from the previous records.
    pub fn replay(&mut self, json: &[u8]) -> Result<()> {
        match self {
            Disk::Raft { durable, .. } => driven::replay(durable, json),
            Disk::Rules { kept, .. } => kept.replay(json),
        }
    }

    /// A single record that replaces all records so far. `None` for Raft, which writes its own checkpoints.
    pub fn compact(&self) -> Option<Record> {
        match self {
            Disk::Raft { .. } => None,
            Disk::Rules { kept, .. } => Some(kept.compact()),
        }
    }

    /// Starts a node from the replayed state.
    pub fn start(self, setup: Setup) -> Box<dyn Protocol> {
        let (leases, durable) = match self {
            Disk::Raft { leases, durable } => (leases, durable),
            Disk::Rules { start, kept } => return start(setup, kept),
        };
        let config = Config {
            id: setup.id,
            members: setup.members,
            election_timeout_ms: setup.election_timeout_ms,
            heartbeat_ms: setup.heartbeat_ms,
            snapshot_every: setup.snapshot_every,
            request_timeout_ms: setup.request_timeout_ms,
            seed: setup.seed,
            boot: setup.boot,
            leases: leases.then_some(Leases { drift_ppm_max: setup.lease_drift_ppm }),
            bugs: setup.bugs,
        };
        Box::new(Driven::new(config, durable))
    }
}
