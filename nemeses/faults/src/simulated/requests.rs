//! The agent's side of the simulated faults.

use anyhow::{Context as _, Result};
use serde::Deserialize as _;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use squall_history::Receipt;
use squall_history::text::count;
use squall_node::agent::NodeFault;
use squall_node::supervision::{self, Request};

use super::{Change, ClockReading};
use crate::clock::ahead;
use crate::cut::{Filter, Pair};
use crate::packets::{BySender, Mechanism, Scope};
use crate::{CLOCK, Cut, CutOptions, Flow, Packets, Skew};

/// The name of the mechanism in receipts.
const NAME: &str = "simulation";

/// The faults that replace those of the same kinds in a deterministic run.
pub(crate) fn faults() -> [Box<dyn NodeFault>; 4] {
    let [packets, regions] = Packets::both_by(|| Box::new(Network));
    [Box::new(Cut::only(|| Box::new(Network))), Box::new(packets), Box::new(regions), Box::<Clock>::default()]
}

fn ask<T: DeserializeOwned>(change: Change) -> Result<T> {
    supervision::ask(&Request::Fault(json!(change)))
}

struct Network;

impl Filter for Network {
    fn program(&self) -> &'static str {
        NAME
    }

    fn set(&mut self, pairs: &[Pair], how: &CutOptions) -> Result<()> {
        ask(Change::SetCut { pairs: pairs.to_vec(), how: how.clone() })
    }

    fn engage(&mut self, on: bool) -> Result<()> {
        ask(Change::EngageCut(on))
    }

    fn read(&mut self) -> Result<Vec<(Pair, u64)>> {
        ask(Change::ReadCut)
    }

    fn reset_connections(&mut self, _pairs: &[Pair], _ports: &[u16]) -> Result<usize> {
        supervision::ask(&Request::ResetCutConnections)
    }
}

impl Mechanism for Network {
    fn name(&self) -> &'static str {
        NAME
    }

    fn can_corrupt(&self) -> bool {
        true
    }

    fn set(&mut self, flows: &[Flow], seed: u64) -> Result<BySender> {
        ask(Change::SetFlows { flows: flows.to_vec(), seed })
    }

    fn set_scope(&mut self, scope: &Scope) -> Result<()> {
        ask(Change::SetScope(scope.clone()))
    }

    fn read(&mut self) -> Result<BySender> {
        ask(Change::ReadFlows)
    }

    fn close(mut self: Box<Self>) -> Result<BySender> {
        Mechanism::set(&mut *self, &[], 0)
    }
}

#[derive(Default)]
struct Clock {
    /// The clock that the active skew changes: 0 for the real-time clock, 1 for the monotonic one.
    skewed: Option<usize>,
}

impl NodeFault for Clock {
    fn kind(&self) -> &'static str {
        CLOCK
    }

    fn inject(&mut self, args: &Value, _pids: &[i32]) -> Result<Receipt> {
        let skew = Skew::deserialize(args).context("the arguments of a clock fault")?;
        ask::<ClockReading>(Change::SetSkew(skew))?;
        let clock = *self.skewed.insert(usize::from(!skew.clocks.each()[0]));
        let error_ns = ask::<ClockReading>(Change::ReadSkew)?.errors_ns[clock];
        Ok(Receipt::pending(format!("the clock is {}", ahead(error_ns))).with("offset_ns", error_ns))
    }

    fn observe(&mut self, pids: &[i32]) -> Result<Value> {
        let [offset_ns, monotonic_ns] = ask::<ClockReading>(Change::ReadSkew)?.errors_ns;
        let seen = |pid| json!({ "pid": pid, "offset_ns": offset_ns, "monotonic_ns": monotonic_ns });
        Ok(pids.first().map_or(Value::Null, seen))
    }

    fn heal(&mut self, _pids: &[i32]) -> Result<Receipt> {
        let Some(clock) = self.skewed.take() else { return Ok(Receipt::unconfirmed("no clock was skewed")) };
        let ClockReading { errors_ns, wrong_reads } = ask(Change::SetSkew(Skew::default()))?;
        let evidence =
            format!("{} before healing, and read {}", ahead(errors_ns[clock]), count(wrong_reads, "time"));
        Ok(Receipt { confirmed: wrong_reads > 0, ..Receipt::confirmed(evidence) }
            .with("offset_ns", errors_ns[clock]))
    }
}
