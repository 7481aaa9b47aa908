//! Merges the packet faults of a node and hands them to one mechanism.

use std::collections::BTreeMap;

use anyhow::Result;
use squall_node::Unavailable;
use squall_node::agent::Network;

use super::counts::BySender;
use super::mechanism::Mechanism;
use super::netem::Netem;
use super::nfqueue::NfQueue;
use super::{Flow, Scope};

/// The flows of one fault.
pub(super) struct Layer {
    pub(super) flows: Vec<Flow>,
    /// The ports to which the fault is limited, if any.
    pub(super) ports: Vec<u16>,
}

/// The path of a node's incoming packets: the merged flows of several faults, and the mechanism that shapes them.
#[derive(Default)]
pub(super) struct Wire {
    layers: BTreeMap<&'static str, Layer>,
    /// Whether the last scope that was set has ports.
    has_scope: bool,
    acting: Option<Box<dyn Mechanism>>,
    /// Whether netem is available. `None` until it has been probed.
    has_netem: Option<bool>,
    /// The counters of earlier mechanisms.
    earlier: BySender,
    /// Opens the only mechanism to use, if the kernel's are not to be tried.
    only: Option<Opener>,
    /// The network namespace of the target's container; `None` for the agent's own.
    network: Option<Network>,
}

type Opener = Box<dyn Fn() -> Box<dyn Mechanism> + Send>;

impl Wire {
    pub(super) fn by(open: Opener) -> Wire {
        let mut wire = Wire::default();
        wire.only = Some(open);
        wire
    }

    /// A wire with a fixed mechanism.
    #[cfg(test)]
    pub(super) fn of(mechanism: Box<dyn Mechanism>) -> Wire {
        let mut wire = Wire::default();
        wire.acting = Some(mechanism);
        wire
    }

    /// Runs `act` in the target's network namespace. A container gets a new namespace at each start, and the mechanism
    /// in the old one is then closed. While the container is down, the old namespace is used, never the host's.
    pub(super) fn at_target<T: Send>(
        &mut self,
        act: impl FnOnce(&mut Wire) -> Result<T> + Send,
    ) -> Result<T> {
        if let Some(present) = Network::of_target().filter(|it| self.network.as_ref() != Some(it))
            && let Some(old) = self.network.replace(present)
            && let Some(mechanism) = self.acting.take()
            // The counts of netem are lost with the container's device.
            && let Ok(counts) = old.within(|| mechanism.close())?
        {
            self.earlier = self.in_all(counts);
        }
        match self.network.clone() {
            Some(network) => network.within(|| act(self))?,
            None => act(self),
        }
    }

    /// Checks that a mechanism is available, which must support bit flips and ports if `corrupts` is set.
    pub(super) fn probe(&mut self, corrupts: bool) -> Result<()> {
        match &self.acting {
            Some(acting) if acting.can_corrupt() || !corrupts => Ok(()),
            _ => self.open(corrupts).map(drop),
        }
    }

    /// netem if the kernel has it and neither bit flips nor ports are needed, else a netfilter queue.
    fn open(&mut self, corrupts: bool) -> Result<Box<dyn Mechanism>> {
        if let Some(open) = &self.only {
            return Ok(open());
        }
        let mut no_netem = String::new();
        if self.has_netem.is_none() && !corrupts {
            let probed = Netem::probe();
            self.has_netem = Some(probed.is_ok());
            no_netem = probed.err().map(|error| format!("netem: {error:#}; ")).unwrap_or_default();
        }
        if self.has_netem == Some(true) && !corrupts {
            return Ok(Box::new(Netem::new()?));
        }
        match NfQueue::open() {
            Ok(queue) => Ok(Box::new(queue)),
            Err(error) => {
                self.has_netem = None;
                let (what, install) = match corrupts {
                    true => ("corrupted or selected by port", "iptables"),
                    false => ("held", "iptables or iproute2"),
                };
                Err(Unavailable::new(
                    format!("packets cannot be {what} here ({no_netem}NFQUEUE: {error:#})"),
                    format!("install {install}, and run as root or where user namespaces are allowed"),
                )
                .into())
            }
        }
    }

    /// The name of the active mechanism.
    pub(super) fn name(&self) -> &'static str {
        self.acting.as_ref().map_or("nothing", |mechanism| mechanism.name())
    }

    /// Replaces the flows of one fault, and returns each flow's counters so far. After an error, no fault is active.
    pub(super) fn set(&mut self, kind: &'static str, layer: Layer, seed: u64) -> Result<BySender> {
        self.layers.insert(kind, layer);
        let needs_queue = |layer: &Layer| {
            !layer.ports.is_empty() || layer.flows.iter().any(|flow| flow.profile.corrupt > 0.0)
        };
        let corrupts = self.layers.values().any(needs_queue);
        let mut mechanism = match self.acting.take() {
            Some(acting) if acting.can_corrupt() || !corrupts => acting,
            acting => {
                let next = self.open(corrupts)?;
                if let Some(acting) = acting {
                    self.earlier = self.in_all(acting.close()?);
                }
                next
            }
        };
        let before = self.configure(mechanism.as_mut(), seed)?;
        self.acting = Some(mechanism);
        Ok(self.in_all(before))
    }

    /// Hands the flows of all faults to a mechanism, and returns its counters from before.
    fn configure(&mut self, mechanism: &mut dyn Mechanism, seed: u64) -> Result<BySender> {
        let ports = Vec::from_iter(self.layers.values().flat_map(|layer| &layer.ports).copied());
        if self.has_scope || !ports.is_empty() {
            let others = merged(self.layers.values().filter(|layer| layer.ports.is_empty()));
            let has_scope = !ports.is_empty();
            mechanism.set_scope(&Scope { ports, others, seed })?;
            self.has_scope = has_scope;
        }
        mechanism.set(&merged(self.layers.values()), seed)
    }

    /// Adds the counters of earlier mechanisms.
    fn in_all(&self, counts: BySender) -> BySender {
        let mut all = self.earlier.clone();
        counts.into_iter().for_each(|(from, counts)| *all.entry(from).or_default() += counts);
        all
    }

    /// Counts of the present mechanism, by flow.
    pub(super) fn read(&mut self) -> Result<BySender> {
        self.acting.as_mut().map_or_else(|| Ok(BTreeMap::new()), |mechanism| mechanism.read())
    }

    /// Removes the flows of one fault, and returns them with each flow's counters. `None` if the fault had no flows.
    pub(super) fn remove(&mut self, layer: &'static str) -> Result<Option<(Vec<Flow>, BySender)>> {
        let Some(Layer { flows, .. }) = self.layers.remove(layer) else { return Ok(None) };
        let Some(mut mechanism) = self.acting.take() else {
            let counts =
                if self.layers.is_empty() { std::mem::take(&mut self.earlier) } else { self.earlier.clone() };
            return Ok((!counts.is_empty()).then_some((flows, counts)));
        };
        if self.layers.is_empty() {
            let counts = self.in_all(mechanism.close()?);
            self.earlier.clear();
            return Ok(Some((flows, counts)));
        }
        let counts = self.in_all(mechanism.read()?);
        self.configure(mechanism.as_mut(), 0)?;
        self.acting = Some(mechanism);
        Ok(Some((flows, counts)))
    }
}

/// The flows of these faults, one for each sender.
fn merged<'a>(layers: impl Iterator<Item = &'a Layer>) -> Vec<Flow> {
    let mut merged: Vec<Flow> = Vec::new();
    for flow in layers.flat_map(|layer| &layer.flows) {
        match merged.iter_mut().find(|other| other.from == flow.from) {
            Some(other) => other.profile = other.profile.and(flow.profile),
            None => merged.push(*flow),
        }
    }
    merged
}

impl Drop for Wire {
    /// Drops the mechanism inside the target's network namespace, because it removes its rules from the current one.
    fn drop(&mut self) {
        if let Some((network, mechanism)) =
            self.network.as_ref().and_then(|it| Some((it, self.acting.take()?)))
        {
            let _ = network.within(|| drop(mechanism));
        }
    }
}
