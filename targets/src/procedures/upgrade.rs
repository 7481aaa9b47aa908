//! Performs the steps of an upgrade.

use anyhow::Result;
use async_trait::async_trait;

use super::Operator;
use super::steps::Procedure;
use crate::cluster::NodeHandle;
use crate::interface::{Moment, Versions, WayBack};
use crate::spec::procedures::{Place, UpgradeSpec};
use crate::spec::process::signal_number;

#[async_trait]
impl Versions for Operator {
    fn labels(&self) -> Vec<String> {
        self.deployment().labels()
    }

    fn way_back(&self) -> WayBack {
        self.spec().upgrade.back
    }

    fn upgrades(&self, node: &NodeHandle) -> bool {
        self.deployment().is_among(&self.spec().upgrade.services, node)
    }

    fn drain_signal(&self) -> Option<i32> {
        signal_number(self.spec().upgrade.signal.as_ref()?)
    }

    async fn act(&self, moment: Moment, node: &NodeHandle) -> Result<()> {
        let UpgradeSpec { services, before, after, finish, .. } = &self.spec().upgrade;
        let (name, steps, usual) = match moment {
            Moment::Before => ("upgrade.before", before, Place::Subject),
            Moment::After => ("upgrade.after", after, Place::Subject),
            Moment::Finish => ("upgrade.finish", finish, Place::One),
        };
        self.perform(&Procedure { usual, ..self.procedure(name, steps, services, node) }).await
    }
}
