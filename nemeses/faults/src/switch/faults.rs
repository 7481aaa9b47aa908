//! The faults that the switch injects. It replaces netfilter for cuts, and netem for packet faults.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};

use anyhow::{Context as _, Result, ensure};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use squall_history::Receipt;
use squall_history::parallel::Locked;
use squall_history::text::count;
use squall_node::agent::NodeFault;
use squall_node::wiring::Wiring;

use super::forwarding::Cuts;
use super::thread::Running;
use super::trace::Trace;
use super::{SWITCH, Switch};
use crate::cut::{Filter, Pair};
use crate::packets::{BySender, Mechanism, Scope};
use crate::{Cut, CutOptions, Flow, Packets};

impl Switch {
    /// A cut that uses this switch where it can run, and netfilter elsewhere.
    pub(crate) fn cut(&self) -> Cut {
        let switch = self.clone();
        Cut::preferring(move |wiring| {
            Some(Box::new(SwitchFilter { switch: switch.running().ok()?, wiring: wiring.clone() }))
        })
    }

    /// `packets` and `regions` for the node of this name.
    pub(crate) fn packets_of(&self, node: &str) -> Result<[Packets; 2]> {
        let switch = self.running()?;
        let to = switch.ports.iter().position(|port| port.name == node);
        let to = to.with_context(|| format!("the switch has no port {node}"))?;
        Ok(Packets::both_by(move || Box::new(SwitchPort { switch: switch.clone(), to })))
    }
}

struct SwitchFilter {
    switch: Arc<Running>,
    wiring: Wiring,
}

impl SwitchFilter {
    fn has_port_for(&self, ip: IpAddr) -> bool {
        self.wiring.owner(ip).is_some_and(|number| (1..=self.switch.ports.len()).contains(&number.into()))
    }
}

impl Filter for SwitchFilter {
    fn program(&self) -> &'static str {
        SWITCH
    }

    fn set(&mut self, pairs: &[Pair], how: &CutOptions) -> Result<()> {
        // Leave out pairs whose addresses are not on this switch, so that the receipt is not confirmed.
        let pairs = pairs.iter().filter(|(from, to)| self.has_port_for(*from) && self.has_port_for(*to));
        let cuts =
            Cuts { dropped: pairs.map(|&pair| (pair, 0)).collect(), how: how.clone(), is_suspended: false };
        self.switch.with(|state| state.cuts = cuts)
    }

    fn engage(&mut self, on: bool) -> Result<()> {
        self.switch.with(|state| state.cuts.is_suspended = !on)
    }

    fn read(&mut self) -> Result<Vec<(Pair, u64)>> {
        self.switch.with(|state| state.cuts.dropped.iter().map(|(&pair, &dropped)| (pair, dropped)).collect())
    }

    fn can_reset_between_nodes(&self) -> bool {
        true
    }

    fn reset_connections(&mut self, _pairs: &[Pair], _ports: &[u16]) -> Result<usize> {
        self.switch.with(|state| state.reset_connections())
    }
}

impl Drop for SwitchFilter {
    fn drop(&mut self) {
        let _ = self.set(&[], &CutOptions::default());
    }
}

/// The packets that the switch sends to one node.
struct SwitchPort {
    switch: Arc<Running>,
    to: usize,
}

impl Mechanism for SwitchPort {
    fn name(&self) -> &'static str {
        SWITCH
    }

    fn can_corrupt(&self) -> bool {
        true
    }

    fn set(&mut self, flows: &[Flow], seed: u64) -> Result<BySender> {
        self.switch.with(|state| state.shape(self.to, flows, seed))
    }

    fn set_scope(&mut self, scope: &Scope) -> Result<()> {
        self.switch.with(|state| state.set_scope(self.to, scope))
    }

    fn read(&mut self) -> Result<BySender> {
        self.switch.with(|state| state.counts(self.to))
    }

    fn close(mut self: Box<Self>) -> Result<BySender> {
        self.set(&[], 0)
    }
}

impl Drop for SwitchPort {
    fn drop(&mut self) {
        let _ = self.set(&[], 0);
    }
}

/// `packets` and `regions` for all nodes at once, as the kinds `switch-packets` and `switch-regions`.
///
/// The arguments map each receiver to its [`PacketArgs`](crate::PacketArgs). The receipt's `measured` maps each
/// node to the receipt that the same fault would give on the node itself.
pub struct SwitchPackets {
    switch: Switch,
    /// 0 for `packets`, 1 for `regions`.
    layer: usize,
    nodes: Arc<Mutex<BTreeMap<String, [Packets; 2]>>>,
    wiring: Wiring,
}

impl SwitchPackets {
    pub(crate) fn both(switch: &Switch) -> [SwitchPackets; 2] {
        let nodes = Arc::default();
        [0, 1].map(|layer| SwitchPackets {
            switch: switch.clone(),
            layer,
            nodes: Arc::clone(&nodes),
            wiring: Wiring::default(),
        })
    }

    /// The kind of the switch fault that corresponds to the node fault `kind`.
    pub fn kind_for(kind: &str) -> String {
        format!("{SWITCH}-{kind}")
    }

    /// Splits a receipt of this fault into one receipt per node, in the order of `names`.
    pub fn by_node(receipt: &Receipt, names: &[String]) -> Result<Vec<(String, Receipt)>> {
        let mut receipts = Vec::new();
        for name in names {
            let own = receipt
                .measured
                .get(name)
                .with_context(|| format!("the switch gave no receipt for {name}"))?;
            receipts.push((name.clone(), Receipt::deserialize(own)?));
        }
        Ok(receipts)
    }

    fn on_each<'a>(
        &self,
        names: impl Iterator<Item = &'a String>,
        act: impl Fn(&str, &mut Packets) -> Result<Receipt>,
    ) -> Result<Receipt> {
        let mut nodes = self.nodes.locked();
        let mut measured = Map::new();
        let mut confirmed = 0_usize;
        for name in names {
            if !nodes.contains_key(name) {
                let mut layers = self.switch.packets_of(name)?;
                for layer in &mut layers {
                    layer.wire(&self.wiring);
                }
                nodes.insert(name.clone(), layers);
            }
            let receipt = act(name, &mut nodes.get_mut(name).expect("inserted above")[self.layer])?;
            confirmed += usize::from(receipt.confirmed);
            measured.insert(name.clone(), json!(receipt));
        }
        let receipt = Receipt::confirmed(format!("confirmed for {}", count(confirmed, "node")));
        Ok(Receipt { confirmed: confirmed > 0, measured, ..receipt })
    }
}

impl NodeFault for SwitchPackets {
    fn kind(&self) -> &'static str {
        ["switch-packets", "switch-regions"][self.layer]
    }

    fn wire(&mut self, wiring: &Wiring) {
        self.wiring = wiring.clone();
    }

    fn probe(&mut self, args: &Value) -> Result<()> {
        self.switch.probe(args)
    }

    fn inject(&mut self, args: &Value, pids: &[i32]) -> Result<Receipt> {
        let receivers = args.as_object().context("the arguments must map each receiver to its flows")?;
        let switch = self.switch.running()?;
        switch
            .batch(|| self.on_each(receivers.keys(), |name, packets| packets.inject(&receivers[name], pids)))
    }

    fn heal(&mut self, pids: &[i32]) -> Result<Receipt> {
        // An exiting agent heals every kind of fault, even unused ones. That must not start the switch.
        let Some(switch) = self.switch.if_running() else {
            return Ok(Receipt::unconfirmed("no packet was touched"));
        };
        switch.batch(|| {
            self.on_each(switch.ports.iter().map(|port| &port.name), |_, packets| packets.heal(pids))
        })
    }
}

/// The pseudo-fault `switch-trace`: injecting starts recording packets, `observe` returns the records, and healing
/// stops the recording.
pub(crate) struct Tracing(pub(crate) Switch);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TraceArgs {
    /// The maximum number of records kept between two calls of `observe`.
    packets: usize,
}

impl NodeFault for Tracing {
    fn kind(&self) -> &'static str {
        "switch-trace"
    }

    fn probe(&mut self, args: &Value) -> Result<()> {
        self.0.probe(args)
    }

    fn inject(&mut self, args: &Value, _pids: &[i32]) -> Result<Receipt> {
        let TraceArgs { packets } = TraceArgs::deserialize(args).context("the arguments of a trace")?;
        ensure!(packets > 0, "a trace must keep at least one packet");
        self.0.running()?.with(|state| state.trace = Some(Trace::new(packets)))?;
        Ok(Receipt::confirmed(format!("keeping the last {}", count(packets, "packet"))))
    }

    fn observe(&mut self, _pids: &[i32]) -> Result<Value> {
        let Some(switch) = self.0.if_running() else { return Ok(Value::Null) };
        let trace = switch.with(|state| state.trace.as_mut().map(Trace::take))?;
        Ok(trace.map_or(Value::Null, |trace| trace.to_json(&switch.ports)))
    }

    fn heal(&mut self, _pids: &[i32]) -> Result<Receipt> {
        let trace = self.0.if_running().map(|switch| switch.with(|state| state.trace.take())).transpose()?;
        Ok(match trace.flatten() {
            Some(trace) => Receipt::confirmed(format!("{} recorded", count(trace.total, "packet"))),
            None => Receipt::unconfirmed("no packet was recorded"),
        })
    }
}
