//! Packet faults in user space, with a netfilter queue.

use anyhow::{Result, ensure};

use super::counts::BySender;
use super::engine::Engine;
use super::mechanism::Mechanism;
use super::rules::Rules;
use super::{Flow, Scope};

/// The netfilter queue number. Each network namespace has separate queues.
const QUEUE: u16 = 9218;

/// Shapes packets in user space. Incoming packets go to a netfilter queue (`iptables -j NFQUEUE`), and a thread of the
/// agent issues each verdict when the packet is due. If the agent dies, the queue disappears and packets pass freely.
///
/// Unlike netem's, the random decisions are determined by the seed that came with the profile.
pub(super) struct NfQueue {
    // The rules are dropped before the engine, so that no packets arrive after it has released those it holds.
    rules: Rules,
    engine: Engine,
}

impl NfQueue {
    pub(super) fn open() -> Result<NfQueue> {
        let engine = Engine::start(QUEUE)?;
        Ok(NfQueue { rules: Rules::open()?, engine })
    }
}

impl Mechanism for NfQueue {
    fn name(&self) -> &'static str {
        "NFQUEUE"
    }

    /// The kernel verifies the checksum of a modified packet, even if it has done so before.
    fn can_corrupt(&self) -> bool {
        true
    }

    fn set(&mut self, flows: &[Flow], seed: u64) -> Result<BySender> {
        let before = self.engine.set(flows, seed);
        self.rules.set(QUEUE, &flows.iter().map(|flow| flow.from).collect::<Vec<_>>())?;
        Ok(before)
    }

    fn set_scope(&mut self, scope: &Scope) -> Result<()> {
        self.engine.set_scope(scope);
        Ok(())
    }

    fn read(&mut self) -> Result<BySender> {
        ensure!(self.engine.is_alive(), "the packet engine has ended");
        let counts = self.engine.counts();
        let rules = self.rules.count()?;
        ensure!(rules == counts.len(), "the kernel has {rules} rules for {} senders", counts.len());
        Ok(counts)
    }

    fn close(self: Box<Self>) -> Result<BySender> {
        drop(self.rules);
        self.engine.stop()
    }
}
