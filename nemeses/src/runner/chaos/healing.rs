//! Heals the faults of one kind: all of them, or only those whose time is over.

use anyhow::{Context as _, Result};
use serde_json::{Map, Value, json};
use squall_history::{Effects, Phase, Receipt};
use squall_targets::agent::points::PointsRequest;

use super::{Open, State, kills, noting};
use crate::nemesis::Scene;
use crate::runner::at_point::Hold;

/// The key, in the value of a healing, of the ids of the only faults that it ends.
const ONLY: &str = "only";

/// The value of a healing that ends only the faults of the injection that completed with this value.
pub(crate) fn heal_only(injected: &Value) -> Value {
    json!({ ONLY: ids_of(injected) })
}

/// The ids in the journal of the faults of the injection that completed with this value.
pub(crate) fn ids_of(injected: &Value) -> Vec<u64> {
    let faults = injected["faults"].as_array().into_iter().flatten().chain([injected]);
    faults.filter_map(|fault| fault["fault"].as_u64()).collect()
}

impl Open {
    /// Whether the fault has one of these ids. `None` stands for all.
    fn is_among(&self, ids: Option<&[u64]>) -> bool {
        ids.is_none_or(|ids| ids.contains(&self.intent.id))
    }
}

impl State {
    /// Performs the healing operation of one kind, and returns the value of its completion.
    pub(super) async fn heal_as_asked(&mut self, at: usize, value: &Value) -> Result<Value> {
        let only: Option<Vec<u64>> = serde_json::from_value(value[ONLY].clone())?;
        let ending = self.drivers[at].open.iter().filter(|open| open.is_among(only.as_deref()));
        let (ids, what): (Vec<_>, Vec<_>) =
            ending.map(|open| (open.intent.id, open.intent.what.clone())).unzip();
        if ids.is_empty() {
            return Ok(json!("nothing was in force"));
        }
        let receipt = self.heal_those(at, only.as_deref()).await?;
        Ok(json!({
            "healed": ids, "what": what.join("; "), "receipt": receipt.evidence, "confirmed": receipt.confirmed
        }))
    }

    /// Heals these faults of one kind before their time, to make way for another.
    pub(super) async fn replace(&mut self, at: usize, ids: Vec<u64>) -> Result<()> {
        if !ids.is_empty() {
            self.drivers[at].attempts.replaced += ids.len();
            self.heal_those(at, Some(&ids)).await.context("healing what was in force")?;
        }
        Ok(())
    }

    /// Heals faults of one kind and closes their intents: `only` these, if the nemesis can leave the others in force.
    /// If healing fails, the intents stay open.
    pub(super) async fn heal_those(&mut self, at: usize, only: Option<&[u64]>) -> Result<Receipt> {
        let driver = &self.drivers[at];
        let only = only.filter(|_| driver.nemesis.overlap().heals_alone());
        let staying = driver.open.iter().filter(|open| !open.is_among(only));
        self.context.staying = staying.map(|open| open.plan.clone()).collect();
        let paused = self.paused(&driver.ids(|open| open.is_among(only)));
        let on = Scene { cluster: &self.cluster, target: self.target.as_ref(), context: &self.context };
        let driver = &mut self.drivers[at];
        let began_ns = self.journal.now_ns();
        let kills_before = kills(on.cluster);
        if driver.nemesis.fault() == Hold::KIND {
            // Release the held system calls now, because a phase may end before their delay does.
            for (node, arm) in std::mem::take(&mut self.delayed) {
                node.points::<()>(PointsRequest::Release { arm, after_ms: 0 }).await?;
            }
        }
        let receipt =
            driver.nemesis.heal(&on).await.with_context(|| format!("healing {}", driver.nemesis.fault()))?;
        if kills(on.cluster) > kills_before {
            driver.note_restart();
        }
        // A fault at one call takes no node down, and the probe would delay the faults at the next calls.
        let is_at_call = driver.effects.contains(Effects::DELAYS_CALL);
        let down = if is_at_call { Map::new() } else { on.down(&paused).await };
        let receipt = noting(receipt, Receipt::DOWN_AFTER, down);
        let ended: Vec<Open> = driver.open.extract_if(.., |open| open.is_among(only)).collect();
        for Open { intent, failed, down, .. } in ended {
            let (phase, receipt) = match failed {
                None => (Phase::Healed, receipt.clone()),
                Some(error) => {
                    (Phase::Failed, noting(Receipt::unconfirmed(error), Receipt::DOWN_BEFORE, down))
                }
            };
            self.journal.over(&intent, phase, began_ns, receipt.with(Effects::KEY, driver.effects))?;
        }
        Ok(receipt)
    }
}
