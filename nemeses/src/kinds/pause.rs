//! Pauses: the processes of a node stop for a while, as in a long garbage collection or a suspended machine.

use std::collections::BTreeSet;

use anyhow::Result;
use async_trait::async_trait;
use serde_json::Value;
use squall_history::{Effects, Receipt};

use crate::entry::{self, Entry, Package, Setting};
use crate::injection::Injection;
use crate::nemesis::{GOES_ON, Nemesis, Ops, Overlap, Plan, Scene};
use crate::nodes::{self, CHOICES};
use crate::variants::{Aim, Variants};

/// The entry in the registry.
pub(crate) const ENTRY: Entry = Entry {
    name: "pause",
    about: "Stops every process of the target on some nodes with SIGSTOP, and lets them go on.",
    ops: ("pause", "resume"),
    parameters: &nodes::SPECS,
    receipt: "every process in state T in /proc; after resuming, none",
    mechanism: "SIGSTOP to all of the target's processes and their children",
    heals: "SIGCONT, also when the agent ends",
    build,
};

fn build(asked: &Injection, setting: &Setting) -> Result<Option<Package>> {
    let draw = entry::nodes(asked, &CHOICES, setting)?;
    Ok(Some(Package::new(Pause::default(), setting.interval, draw)))
}

/// `pause` takes a [`NodeChoice`](crate::NodeChoice) as text (random by default) and stops all of the target's
/// processes on those nodes with SIGSTOP. `resume` continues them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Pause {
    paused: BTreeSet<String>,
}

#[async_trait]
impl Nemesis for Pause {
    fn fault(&self) -> &str {
        "pause"
    }

    fn effects(&self) -> Effects {
        Effects::PAUSES
    }

    fn variants(&self) -> Variants {
        Variants::on(Aim::ANY)
    }

    fn ops(&self) -> Ops {
        Ops::new("pause", "resume")
    }

    fn overlap(&self) -> Overlap {
        Overlap::Adds
    }

    fn pauses(&self) -> bool {
        true
    }

    async fn probe(&mut self, on: &Scene<'_>) -> Result<()> {
        on.probe("signal", &Value::Null).await
    }

    async fn inject(&mut self, plan: &Plan, on: &Scene<'_>) -> Result<Receipt> {
        on.each_live(&plan.nodes, &mut self.paused, |node| node.inject("signal", Value::Null)).await
    }

    async fn heal(&mut self, on: &Scene<'_>) -> Result<Receipt> {
        let ending = on.ending(&self.paused);
        if ending.is_empty() && !self.paused.is_empty() {
            return Ok(Receipt::confirmed(GOES_ON));
        }
        let receipt = on.each(&ending, |node| node.heal("signal")).await?;
        self.paused.retain(|node| on.stays_on(node));
        Ok(receipt)
    }
}
