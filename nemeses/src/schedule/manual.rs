//! A fault that a user injects and heals by hand, where no schedule plays.

use std::sync::Arc;

use anyhow::{Result, bail, ensure};
use serde_json::{Value, json};
use squall_history::{Fault, Op, faults};
use squall_targets::agent::points::Recording;

use super::fault::Occasion;
use super::trigger::{Armed, Seen};
use super::{Schedule, ScheduleData, Triggers};
use crate::nemesis::{Nemesis, Scene};
use crate::runner::at_point::{AT_POINT, AtPoint, HeldCall, MISSED};
use crate::runner::chaos::{Chaos, heal_only};
use crate::spec::FaultSpec;
use crate::streams::stream;

/// One fault in the syntax of `-n`. A fault at a call waits for the next such call, and hits only that one.
pub struct ManualFault {
    plot: Arc<ScheduleData>,
    seed: u64,
    armed: Option<Armed>,
    /// The value with which its injection has completed.
    injected: Option<Value>,
}

impl ManualFault {
    /// The fault of a list with one item, and its nemesis. The nodes were `prepared` for these kinds.
    ///
    /// # Errors
    /// It cannot be injected into this cluster.
    pub async fn new(
        mut list: Schedule,
        prepared: &[String],
        on: &Scene<'_>,
        seed: u64,
    ) -> Result<(ManualFault, Box<dyn Nemesis>)> {
        let [fault] = &list.plot.faults[..] else { bail!("name one fault, such as kill:n1") };
        let recorded = Recording::among(prepared);
        let is_prepared =
            list.plot.kind_of(0).prepare.iter().all(|kind| prepared.iter().any(|other| other == kind));
        let spec = &fault.spec;
        ensure!(
            list.recording() <= recorded && is_prepared,
            "{spec} must be prepared before the target starts: start the cluster again with -n {}",
            if list.recording() == Some(Recording::Calls) { "call".to_owned() } else { spec.to_string() }
        );
        list.probe(seed, on).await?;
        Ok((ManualFault { plot: list.plot, seed, armed: None, injected: None }, list.nemeses.remove(0)))
    }

    /// The fault as it was written.
    pub fn spec(&self) -> &FaultSpec {
        &self.plot.faults[0].spec
    }

    /// The name of its nemesis.
    pub fn kind(&self) -> &str {
        &self.plot.kind_of(0).name
    }

    /// Whether it waits for its call.
    pub fn is_armed(&self) -> bool {
        self.armed.is_some()
    }

    /// Injects the fault and returns its receipt, or arms it.
    ///
    /// # Errors
    /// The injection has failed.
    pub async fn begin(&mut self, chaos: &Chaos, triggers: &Triggers, now_ns: u64) -> Result<String> {
        if let Some(point) = &self.plot.faults[0].point {
            self.armed = Some(triggers.arm_manually(point, now_ns));
            return Ok(format!("armed {}", self.spec()));
        }
        let done = perform(chaos, &self.injection(None)).await?;
        ensure!(done.is_object(), "{} was not injected: {}", self.spec(), done.as_str().unwrap_or_default());
        let [what, receipt] =
            ["what", "receipt"].map(|field| done[field].as_str().unwrap_or_default().to_owned());
        self.injected = Some(done);
        Ok(format!("injected {} {what} (receipt: {receipt})", self.kind()))
    }

    /// Injects the fault if its call is being held.
    ///
    /// # Errors
    /// The injection has failed.
    pub async fn advance(&mut self, chaos: &Chaos, triggers: &Triggers, now_ns: u64) -> Result<()> {
        let Some(armed) = self.armed else { return Ok(()) };
        let Some((pattern, seen)) = triggers.held_manually(armed) else { return Ok(()) };
        let call = HeldCall {
            node: seen.node.clone(),
            arm: armed.id,
            pattern,
            armed_ns: armed.since_ns,
            hold_ms: 0,
        };
        let Op { f, value, .. } = self.injection(Some(&seen));
        let at_point = AtPoint { call, f: f.to_string(), value, once_per_action: false };
        let done = perform(chaos, &Op::new(AT_POINT).value(json!(at_point))).await;
        self.disarm(triggers);
        match done? {
            done if done.get(MISSED).is_some() => drop(self.begin(chaos, triggers, now_ns).await?),
            done => self.injected = Some(done),
        }
        Ok(())
    }

    /// Ends the wait for its call.
    pub fn disarm(&mut self, triggers: &Triggers) {
        if let Some(armed) = self.armed.take() {
            triggers.disarm_manually(armed);
        }
    }

    /// Heals the fault. A procedure lasts until the others of its kind end.
    ///
    /// # Errors
    /// The healing has failed.
    pub async fn heal(&self, chaos: &Chaos, is_last_of_kind: bool) -> Result<()> {
        let kind = self.plot.kind_of(0);
        let value = match &self.injected {
            _ if is_last_of_kind => Value::Null,
            Some(injected) if kind.overlap.heals_alone() => heal_only(injected),
            _ => return Ok(()),
        };
        perform(chaos, &Op::new(kind.ops.heal.clone()).value(value)).await.map(drop)
    }

    /// The fault as the journal has it, once it was injected.
    pub async fn journaled(&self, chaos: &Chaos) -> Option<Fault> {
        let id = self.injected.as_ref()?["fault"].as_u64()?;
        faults(&chaos.events().await, 0).into_iter().find(|fault| fault.id == id)
    }

    fn injection(&self, seen: Option<&Seen>) -> Op {
        let occasion = Occasion { seen, exchange: None, names: &self.plot.names };
        let value = self.plot.faults[0].value(occasion, &mut stream(self.seed, &self.spec().to_string()));
        Op::new(self.plot.kind_of(0).ops.inject.clone()).value(json!(value))
    }
}

async fn perform(chaos: &Chaos, op: &Op) -> Result<Value> {
    let done = chaos.perform(op).await;
    done.error.map_or(Ok(done.value.unwrap_or_default()), |error| Err(anyhow::Error::msg(error)))
}
