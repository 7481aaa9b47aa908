//! Faults at a crash point: a chosen system call of the target, which the agent holds while the faults are injected.

use anyhow::{Result, bail};
use async_trait::async_trait;
use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use squall_history::{Effects, FaultEvent, Receipt};
use squall_targets::agent::points::Point;

use crate::injection::Injection;
use crate::nemesis::{Nemesis, Overlap, Plan, Scene};

/// The operation that [`Chaos`](crate::Chaos) answers by injecting faults and then releasing a held call.
pub(crate) const AT_POINT: &str = "at-point";

/// The key that marks an [`AT_POINT`] completion as missed: the call was no longer held, so nothing was injected.
pub(crate) const MISSED: &str = "missed";

/// The value of an [`AT_POINT`] operation.
#[derive(Serialize, Deserialize)]
pub(crate) struct AtPoint {
    #[serde(flatten)]
    pub(crate) call: HeldCall,
    /// The operation that injects the faults, and its value.
    pub(crate) f: String,
    pub(crate) value: Value,
    /// Whether the call is passed over if its action has had a fault.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) once_per_action: bool,
}

/// A system call of the target that is held at a crash point for a step of the schedule.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct HeldCall {
    pub(crate) node: String,
    /// The id under which the point was armed. Faults at the same call share it.
    pub(crate) arm: u64,
    /// The step's pattern, which selects the system calls to hold.
    pub(crate) pattern: String,
    /// When the point was armed, in nanoseconds since the start of the run.
    pub(crate) armed_ns: u64,
    /// How long the call stays held after the faults are in force.
    pub(crate) hold_ms: u64,
}

/// The record of a reached crash point, stored in `receipt.measured.point` of the journal's `injected` line.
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

/// The settings of a fault at a held call, and the node that holds the call. That may be the test itself.
pub(crate) fn at_held_call<'a>(asked: &'a Injection, on: &Scene<'_>) -> Result<(&'a str, String)> {
    let (Some(settings), Some(place)) = (asked.settings(), asked.nodes()) else {
        bail!("a call can be broken only by a step that waits for it");
    };
    let word = place.to_string();
    let node = on.names().resolve(&word).and_then(|mut nodes| nodes.pop());
    Ok((settings, node.unwrap_or(word)))
}

/// A pseudo-fault that records in the journal the delay of a step with `hold` and no fault. [`Chaos`](crate::Chaos)
/// itself keeps the system call held and releases it.
pub(crate) struct Hold;

impl Hold {
    pub(crate) const KIND: &str = "hold";
}

#[async_trait]
impl Nemesis for Hold {
    fn fault(&self) -> &str {
        Hold::KIND
    }

    fn effects(&self) -> Effects {
        Effects::DELAYS_CALL
    }

    fn overlap(&self) -> Overlap {
        Overlap::EndsWithLast
    }

    /// The injection has the delay and the node, as in `200ms@n1`.
    async fn plan(&mut self, asked: &Injection, on: &Scene<'_>, _: &mut ChaCha8Rng) -> Result<Plan> {
        let (time, node) = at_held_call(asked, on)?;
        Ok(Plan { what: format!("{node} for {time}"), nodes: vec![node], args: json!(time) })
    }

    async fn inject(&mut self, _: &Plan, _: &Scene<'_>) -> Result<Receipt> {
        // This runs only after the agent has confirmed that it is holding the call.
        Ok(Receipt::confirmed("the system call is held"))
    }

    async fn heal(&mut self, _: &Scene<'_>) -> Result<Receipt> {
        Ok(Receipt::confirmed("the call was released"))
    }
}
