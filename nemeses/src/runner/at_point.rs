//! Faults that are injected while a system call is held at a crash point.

use anyhow::Result;
use async_trait::async_trait;
use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use squall_history::{FaultEvent, Receipt};
use squall_targets::agent::points::Point;

use crate::nemesis::{Nemesis, Plan, Scene};

/// The operation that [`Chaos`](crate::Chaos) answers by injecting faults and then releasing a held call.
pub(crate) const AT_POINT: &str = "at-point";

/// The key of an [`AT_POINT`] completion that says that the call had continued, so that nothing was injected.
pub(crate) const MISSED: &str = "missed";

/// The value of an [`AT_POINT`] operation.
#[derive(Serialize, Deserialize)]
pub(crate) struct AtPoint {
    #[serde(flatten)]
    pub(crate) call: HeldCall,
    /// The operation that injects the faults, and its value.
    pub(crate) f: String,
    pub(crate) value: Value,
}

/// A call that a step of the schedule holds.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct HeldCall {
    pub(crate) node: String,
    /// The id under which the point was armed. Faults at the same call share it.
    pub(crate) arm: u64,
    /// The step's pattern.
    pub(crate) pattern: String,
    /// When the point was armed, in nanoseconds since the start of the run.
    pub(crate) armed_ns: u64,
    /// How long the call stays held after the faults are in force.
    pub(crate) hold_ms: u64,
}

/// The journal's record of a point: `receipt.measured.point` of an `injected` line.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Hit {
    #[serde(flatten)]
    pub(crate) point: Point,
    #[serde(flatten)]
    pub(crate) call: HeldCall,
}

impl Hit {
    pub(crate) const NAME: &str = "point";

    pub(crate) fn of(event: &FaultEvent) -> Option<Hit> {
        Hit::deserialize(event.receipt.as_ref()?.measured.get(Hit::NAME)?).ok()
    }
}

/// Journals the delay of a step that has `hold` and no fault. [`Chaos`](crate::Chaos) claims and releases the call.
pub(crate) struct Hold;

impl Hold {
    pub(crate) const KIND: &str = "hold";
}

#[async_trait]
impl Nemesis for Hold {
    fn fault(&self) -> &str {
        Hold::KIND
    }

    fn stacks(&self) -> bool {
        true
    }

    /// The value is `200ms@n1`.
    async fn plan(&mut self, value: &Value, _: &Scene<'_>, _: &mut ChaCha8Rng) -> Result<Plan> {
        let (time, node) = value.as_str().and_then(|text| text.split_once('@')).unwrap_or_default();
        Ok(Plan { what: format!("{node} for {time}"), nodes: vec![node.to_owned()], args: json!(time) })
    }

    async fn inject(&mut self, _: &Plan, _: &Scene<'_>) -> Result<Receipt> {
        // The operation only gets here after the agent has confirmed that the call waits.
        Ok(Receipt::confirmed("the system call is held"))
    }

    async fn heal(&mut self, _: &Scene<'_>) -> Result<Receipt> {
        Ok(Receipt::confirmed("the call was released"))
    }
}
