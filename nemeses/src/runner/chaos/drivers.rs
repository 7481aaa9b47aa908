//! Admits a nemesis to a run, and gives it its time-out and its random stream.

use std::time::Duration;

use anyhow::{Result, ensure};
use squall_history::node_names;

use super::{Attempts, Driver, State};
use crate::nemesis::Nemesis;
use crate::runner::wrappers::{Timeout, Validate};
use crate::streams::stream;

/// The time-out of a nemesis step in a small cluster. It is longer than the time-out of a call to an agent.
const STEP_MAX: Duration = Duration::from_secs(30);

impl State {
    pub(super) fn add(&mut self, nemesis: Box<dyn Nemesis>, seed: u64) -> Result<()> {
        let fault = nemesis.fault().to_owned();
        let ops = nemesis.ops();
        ensure!(ops.inject != ops.heal, "the nemesis {fault} injects and heals by the same operation");
        for other in &self.drivers {
            let name = other.nemesis.fault();
            ensure!(name != fault, "two nemeses are called {fault}");
            let taken = [&other.ops.inject, &other.ops.heal]
                .into_iter()
                .find(|op| **op == ops.inject || **op == ops.heal);
            ensure!(taken.is_none(), "{name} and {fault} both handle {}", taken.expect("some"));
        }
        // Scale the time-out with the cluster, because some faults handle the nodes one by one.
        let grace = self.target.facts().stop_grace;
        let nodes = self.cluster.nodes.len() + self.target.spared_nodes();
        let step_max = grace + STEP_MAX * nodes.div_ceil(node_names::FEW).max(1) as u32;
        let rng = stream(seed, &fault);
        let effects = nemesis.effects();
        // A procedure waits for each node, and may do so twice.
        let waits = if effects.is_procedure() { 2 * nodes as u32 } else { 0 };
        let nemesis = Box::new(Validate(Timeout::new(
            nemesis,
            step_max + waits * (self.target.ready_within() + grace),
        )));

        self.drivers.push(Driver {
            nemesis,
            ops,
            effects,
            rng,
            open: Vec::new(),
            lacks: None,
            injected: false,
            attempts: Attempts::default(),
        });
        Ok(())
    }
}
