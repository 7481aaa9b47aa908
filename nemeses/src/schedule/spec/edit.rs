//! Adds, replaces and removes the faults of a schedule.

use std::time::Duration;

use super::{Injections, ScheduleSpec, StepSpec};
use crate::runner::at_point::Hold;
use crate::schedule::trigger::Trigger;
use crate::spec::FaultSpec;

/// One mention of a fault in a list or a schedule. A step that only delays a call mentions the fault `hold`.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Mention {
    /// The fault.
    pub fault: FaultSpec,
    /// The index of its phase; 0 outside of any.
    pub phase: usize,
    /// Whether it waits for a crash point or a call.
    pub waits: bool,
    /// The call for which it waits, as `FROM>TO NAME`.
    #[doc(hidden)]
    pub call: Option<String>,
}

impl Mention {
    /// The mention of a fault in a list.
    pub fn of(fault: FaultSpec) -> Mention {
        let call = fault.calls().map(str::to_owned);
        Mention { waits: fault.is_at_call(), phase: 0, call, fault }
    }
}

type Change<'a> = dyn FnMut(Mention) -> Option<FaultSpec> + 'a;

impl ScheduleSpec {
    /// Whether the schedule injects nothing.
    pub fn is_empty(&self) -> bool {
        self.top.is_empty() && self.phases.iter().all(|phase| phase.injections.is_empty())
    }

    /// Replaces or removes each mention of a fault. A step or a phase that loses all its faults is removed, and so is
    /// the wait for recovery after such a phase.
    pub fn edit(&mut self, mut change: impl FnMut(Mention) -> Option<FaultSpec>) {
        self.top.edit(0, &mut change);
        let mut is_removed = false;
        for (index, mut phase) in std::mem::take(&mut self.phases).into_iter().enumerate() {
            if !phase.is_recovery() {
                let had_faults = !phase.injections.is_empty();
                phase.injections.shares_swarm &= !self.top.swarm.is_empty();
                phase.injections.edit(index, &mut change);
                is_removed = had_faults && phase.injections.is_empty();
            }
            if !is_removed {
                self.phases.push(phase);
            }
        }
    }

    /// Adds a fault that comes and goes throughout the schedule, except during waits for recovery. `interval` is its
    /// mean interval where there is no mix yet.
    pub fn mix_in(&mut self, fault: &FaultSpec, interval: Duration) {
        let top = self.phases.is_empty().then_some(&mut self.top);
        let phases = self.phases.iter_mut().filter(|phase| !phase.is_recovery());
        for injections in phases.map(|phase| &mut phase.injections).chain(top) {
            if injections.mix.is_empty() {
                injections.interval = Some(interval);
            }
            injections.mix.push(fault.clone());
        }
    }
}

impl Injections {
    fn edit(&mut self, phase: usize, change: &mut Change<'_>) {
        let mut change = |mention| change(Mention { phase, ..mention });
        self.steps.retain_mut(|step| step.edit(&mut change));
        for faults in [&mut self.mix, &mut self.swarm] {
            *faults = faults.drain(..).map(Mention::of).filter_map(&mut change).collect();
        }
    }
}

impl StepSpec {
    /// Returns whether anything is left of the step.
    fn edit(&mut self, change: &mut Change<'_>) -> bool {
        let point = if let Some(Trigger::Point(pattern)) = &self.when { Some(pattern) } else { None };
        let call = point.and_then(|it| it.remote()).map(|it| it.to_string().replacen("reply:", "", 1));
        let mut change = |fault| {
            let mention = Mention::of(fault);
            change(Mention {
                waits: mention.waits || point.is_some(),
                call: mention.call.or(call.clone()),
                ..mention
            })
        };
        if self.faults.is_empty() {
            return change(Hold::KIND.into()).is_some();
        }
        self.faults = self.faults.drain(..).filter_map(change).collect();
        self.pick = self.pick.map(|pick| pick.min(self.faults.len() as u32));
        !self.faults.is_empty()
    }
}
