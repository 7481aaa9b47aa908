//! Adds, replaces and removes the faults of a schedule.

use std::time::Duration;

use super::{Injections, Length, PhaseSpec, ScheduleSpec, StepSpec};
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
    pub call: Option<String>,
    /// The pattern of the system call for which it waits.
    pub point: Option<String>,
}

impl Mention {
    /// The mention of a fault in a list.
    pub fn of(fault: FaultSpec) -> Mention {
        let call = fault.calls().map(str::to_owned);
        Mention { waits: fault.is_at_call(), phase: 0, call, point: None, fault }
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

    /// Adds a first phase of this length without faults, unless the schedule has no phases.
    pub fn begin_after(&mut self, time: Duration) {
        if !self.phases.is_empty() {
            self.phases.insert(0, PhaseSpec { length: Length::For(time), ..PhaseSpec::default() });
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
        self.steps.retain_mut(|step| step.edit(phase, change));
        for faults in [&mut self.mix, &mut self.swarm] {
            let mentions = faults.drain(..).map(|fault| Mention { phase, ..Mention::of(fault) });
            *faults = mentions.filter_map(&mut *change).collect();
        }
    }
}

impl StepSpec {
    /// Returns whether anything is left of the step.
    fn edit(&mut self, phase: usize, change: &mut Change<'_>) -> bool {
        if self.faults.is_empty() {
            return change(self.mention(Hold::KIND.into(), phase)).is_some();
        }
        let faults = std::mem::take(&mut self.faults);
        self.faults = faults.into_iter().filter_map(|fault| change(self.mention(fault, phase))).collect();
        self.pick = self.pick.map(|pick| pick.min(self.faults.len() as u32));
        !self.faults.is_empty()
    }

    fn mention(&self, fault: FaultSpec, phase: usize) -> Mention {
        let mut mention = Mention { phase, ..Mention::of(fault) };
        if let Some(Trigger::Point(point)) = &self.when {
            mention.waits = true;
            let awaited = point.remote().map(|call| call.to_string().replacen("reply:", "", 1));
            mention.point = awaited.is_none().then(|| point.to_string());
            mention.call = mention.call.or(awaited);
        }
        mention
    }
}
