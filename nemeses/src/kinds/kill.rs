//! The kill fault: kills the processes of a node with SIGKILL, and restarts them later.

use std::collections::BTreeSet;

use anyhow::Result;
use async_trait::async_trait;
use squall_history::{Effects, Receipt};

use crate::entry::{self, Entry, Package, Setting};
use crate::injection::Injection;
use crate::nemesis::{Nemesis, Ops, Overlap, Plan, Scene};
use crate::nodes::{self, CHOICES};
use crate::start::{hold_down, start_again};
use crate::variants::{Aim, Variants};

/// The entry in the registry.
pub(crate) const ENTRY: Entry = Entry {
    name: "kill",
    about: "Kills every process of the target on some nodes with SIGKILL, and starts it again there.",
    ops: ("kill", "start"),
    parameters: &nodes::SPECS,
    receipt: "the pids that are gone, and how they ended; after restarting, the pids that run",
    mechanism: "SIGKILL to all of the target's processes",
    heals: "the target is started again",
    build,
};

fn build(asked: &Injection, setting: &Setting) -> Result<Option<Package>> {
    let draw = entry::nodes(asked, &CHOICES, setting)?;
    Ok(Some(Package::new(Kill::default(), setting.interval, draw)))
}

/// `kill` takes a [`NodeChoice`](crate::NodeChoice) as text (random by default) and kills all of the target's processes
/// on those nodes with SIGKILL. `start` restarts the target on them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Kill {
    killed: BTreeSet<String>,
}

#[async_trait]
impl Nemesis for Kill {
    fn fault(&self) -> &str {
        "kill"
    }

    fn effects(&self) -> Effects {
        Effects::KILL
    }

    fn variants(&self) -> Variants {
        Variants::on(Aim::ANY)
    }

    fn ops(&self) -> Ops {
        Ops::new("kill", "start")
    }

    fn overlap(&self) -> Overlap {
        Overlap::Adds
    }

    async fn inject(&mut self, plan: &Plan, on: &Scene<'_>) -> Result<Receipt> {
        hold_down("kill", &plan.nodes, &mut self.killed, on);
        on.each_live(&plan.nodes, &mut self.killed, |node| node.kill_processes()).await
    }

    async fn heal(&mut self, on: &Scene<'_>) -> Result<Receipt> {
        start_again("kill", &mut self.killed, on).await
    }
}
