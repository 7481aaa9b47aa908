//! Decides whether a finding that a hunt has not seen is gone, or only untested.

use serde::{Deserialize, Serialize};
use squall_history::{Effects, FaultEvent, JournalEffects, faults};

use super::{Finding, Hunt, HuntRun, Need, Signature, Status, reports_successes};
use crate::calls::key_of_fault;

/// The clean runs with its trigger after which a finding is gone. A bug that shows in a quarter of such runs passes
/// them all with a probability of about 5 %.
const TRIED_MIN: usize = 10;

/// The same for a trigger at one call or crash point. A fault that is aimed so well rarely misses its bug.
const TRIED_AT_POINT_MIN: usize = 3;

/// The faults that took effect in a run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Injected {
    classes: Vec<Need>,
    /// The keys of the calls and crash points that they met.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    points: Vec<String>,
}

impl Injected {
    /// The confirmed faults of a journal.
    pub fn of(journal: &[FaultEvent]) -> Injected {
        let (effects, mut injected) = (JournalEffects::new(journal), Injected::default());
        for fault in faults(journal, 0).iter().filter(|fault| fault.confirmed) {
            injected.classes.push(Need::of_fault(fault, &effects));
            injected.points.extend(key_of_fault(fault.id, journal));
        }
        injected.classes.sort();
        injected.classes.dedup();
        injected.points.sort();
        injected.points.dedup();
        injected
    }

    /// Whether one of them has harmed the files of a node, which may then stay down without blame.
    pub fn has_damage(&self) -> bool {
        let harms = Effects::DAMAGES_FILES | Effects::FAILS_DISK;
        self.classes.iter().any(|need| need.effects.intersects(harms) && !need.only_delays())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.classes.is_empty()
    }
}

/// All that a run needs in order to show a finding, as far as that is known.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Trigger {
    /// Without any, the finding may need any fault, or none.
    faults: Vec<Need>,
    /// As in a signature.
    #[serde(skip_serializing_if = "String::is_empty")]
    point: String,
    /// The workloads whose checkers have seen it. Without any, each workload may.
    workloads: Vec<String>,
}

impl Trigger {
    /// The trigger of a finding that this hunt has seen.
    pub(super) fn of(finding: &Finding, hunt: &Hunt) -> Trigger {
        let mut workloads =
            Vec::from_iter(finding.runs(hunt).into_iter().map(|(run, _)| run.workload.clone()));
        workloads.sort();
        workloads.dedup();
        Trigger {
            faults: Need::essential(&finding.needs(hunt)),
            point: finding.needed_call(hunt).cloned().unwrap_or_default(),
            workloads,
        }
    }

    fn of_signature(signature: &Signature) -> Trigger {
        let faults = signature.faults.iter().map(|class| Need::named(class)).collect();
        Trigger { faults, point: signature.point.clone(), workloads: Vec::new() }
    }

    fn is_in(&self, run: &HuntRun) -> bool {
        let Injected { classes, points } = &run.injected;
        self.faults.iter().all(|need| need.is_met_by(classes))
            && Signature::is_point_among(&self.point, points)
            && (self.workloads.is_empty() || self.workloads.contains(&run.workload))
    }
}

impl Hunt {
    /// The status of a finding that no run has shown.
    pub(super) fn status_of_unseen(&self, signature: &Signature) -> Status {
        let recorded = self.header.triggers.get(&signature.key()).cloned();
        let trigger = recorded.unwrap_or_else(|| Trigger::of_signature(signature));
        let needed = if trigger.point.is_empty() { TRIED_MIN } else { TRIED_AT_POINT_MIN };
        let wants_faults = self.header.wants_faults();
        let tried = self
            .searched()
            .filter(|run| run.counts_as_valid() && (run.faults > 0 || !wants_faults) && trigger.is_in(run));
        let has_rule = signature.rule().is_none_or(|name| self.has_evaluated(name, needed));
        if has_rule && tried.count() >= needed { Status::Gone } else { Status::Untested }
    }

    fn has_evaluated(&self, name: &str, runs: usize) -> bool {
        !reports_successes(name)
            || self.header.rules.iter().any(|it| it.totals.rule.name == name && it.held_runs >= runs as u64)
    }
}
