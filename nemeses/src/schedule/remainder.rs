//! The part of a schedule that a run did not reach, because the run ended early. A replay plays it after the journal.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use serde::Deserialize as _;

use super::builder::Builder;
use super::{ActKind, Schedule, Step};
use crate::injection::Place;
use crate::runner::values::{InjectValue, TOGETHER, Together};

/// An injection that the original schedule planned.
struct Planned {
    at: Duration,
    /// The nodes that its faults share.
    nodes: Option<Place>,
    /// Each kind of fault with the value of its injection.
    faults: Vec<(String, InjectValue)>,
    /// The duration; `None` means until the end of the run.
    lasts: Option<Duration>,
    waits_for_event: bool,
}

/// The injections of the schedule that a run was started with.
pub struct Remainder(Vec<Planned>);

impl Remainder {
    /// The plan of a run with this schedule, seed and time limit.
    pub fn of(schedule: &Schedule, seed: u64, limit: Duration) -> Remainder {
        let kinds = &schedule.plot.kinds;
        let acts = schedule.forecast(seed, limit).acts;
        let injections = acts.iter().enumerate().filter(|(_, act)| act.act == ActKind::Inject);
        let planned = injections.filter_map(|(place, act)| {
            let Together { nodes, faults, after } = if act.f == TOGETHER {
                Together::deserialize(&act.value).ok()?
            } else {
                let kind = kinds.iter().find(|kind| kind.ops.inject == act.f)?;
                let value = InjectValue::deserialize(&act.value).ok()?;
                Together { nodes: None, faults: vec![(kind.name.clone(), value)], after: None }
            };
            let kind = kinds.iter().find(|kind| faults.iter().any(|(name, _)| *name == kind.name))?;
            let healing = acts[place..].iter().find(|later| later.f == kind.ops.heal);
            Some(Planned {
                at: Duration::from_secs_f64(act.at_s),
                lasts: healing.map(|healing| Duration::from_secs_f64(healing.at_s - act.at_s)),
                waits_for_event: after.is_some() || faults.iter().any(|(_, value)| value.after().is_some()),
                nodes,
                faults,
            })
        });
        Remainder(planned.collect())
    }

    /// Extends the `steps` replayed from a journal with the rest of the plan. The n-th fault of a kind in the journal
    /// is matched with the n-th of that kind in the plan. Faults that the early end cut short get their planned length.
    /// Faults that the journal lacks are appended, delayed by as much as the journal's last fault was. Faults that wait
    /// for an event are not added.
    pub(super) fn complete(&self, steps: &mut Vec<Step>, builder: &mut Builder<'_>) -> Result<()> {
        let mut recorded: BTreeMap<String, Vec<usize>> = BTreeMap::new();
        for (place, step) in steps.iter().enumerate().rev() {
            for &fault in &step.faults {
                recorded.entry(builder.kind(fault).to_owned()).or_default().push(place);
            }
        }
        let last_start = steps.iter().map(|step| step.at).max().unwrap_or_default();
        let mut delay = Duration::ZERO;
        let mut missing = Vec::new();
        for planned in &self.0 {
            let places = planned.faults.iter().filter_map(|(kind, _)| recorded.get_mut(kind)?.pop());
            let Some(step) = places.min().map(|place| &mut steps[place]) else {
                if !planned.waits_for_event {
                    missing.push(planned);
                }
                continue;
            };
            delay = step.at.saturating_sub(planned.at);
            // A fault that was healed before the last one began had its full length. A killed run heals nothing.
            let is_cut_short = step.lasts.is_none_or(|lasts| step.at + step.took + lasts >= last_start);
            if step.when.is_some() || is_cut_short {
                let recorded = step.lasts.unwrap_or_default();
                step.lasts = planned.lasts.map(|planned| recorded.max(planned));
            }
        }
        for planned in missing.into_iter().filter(|planned| planned.at + delay >= last_start) {
            let faults = planned.faults.iter().map(|(kind, value)| builder.fault_with_value(kind, value));
            let faults = faults.collect::<Result<Vec<_>>>()?;
            let Some(&first) = faults.first() else { continue };
            steps.push(Step {
                at: planned.at + delay,
                lasts: planned.lasts,
                nodes: planned.nodes.clone(),
                pick: faults.len(),
                faults,
                ..Step::to_the_end(first)
            });
        }
        Ok(())
    }
}
