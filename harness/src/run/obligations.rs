//! Lists what a run owes before it begins, and gathers the evidence when it is over. The judge decides on the result.
//!
//! Everything that the user asked for is listed here, apart from the code that performs it. A part of a test that is
//! dropped on the way, or that reports nothing, therefore makes the verdict unknown.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Read as _;

use anyhow::Result;
use squall_checkers::Op;
use squall_checkers::history::{Doubt, Obligation, Remark, RemoteCall, Subject};
use squall_nemeses::{Attempts, Effects, Fate, Part, Parts, Schedule, Trigger};
use squall_results::target_logs;
use squall_targets::user_test::Obligations;
use squall_targets::user_test::commands::COMMANDS;
use squall_targets::user_test::program::ACTIONS;

use super::{Context, Record, procedures};
use crate::controller::answers::Answers;
use crate::controller::crashes::Exits;
use crate::controller::own_operations::OwnOperations;
use crate::controller::points::{NEAREST, nearest_of};
use crate::controller::readiness::NemesisClient;
use crate::environment::supervised;
use crate::spec::Faults;

/// The part of each log in which such names are sought.
const LOG_BYTES: u64 = 64 << 10;

/// The effects of the faults that act on a node's data.
const ON_DISKS: Effects =
    Effects::LOSES_UNSYNCED.union(Effects::DAMAGES_FILES).union(Effects::WIPES).union(Effects::FAILS_DISK);

/// The obligations of a run that is under way.
pub(super) struct Owed {
    /// The actions or the loads that are the workload.
    pub(super) operations: OwnOperations,
    /// The loads beside another workload.
    pub(super) loads: OwnOperations,
    pub(super) answers: Answers,
    pub(super) faults: Parts,
}

impl Owed {
    /// `actions` are the operations of the run, as `--actions` lists them.
    pub(super) fn list(run: &Context, schedule: &Schedule, actions: &[String]) -> Owed {
        let mut subjects = run.system.test.subjects();
        if run.op_set == ACTIONS {
            subjects.extend(actions.iter().map(|action| (Subject::Action, super::action_name(action))));
        }
        if run.is_scenario() {
            subjects.retain(|(subject, _)| *subject == Subject::Rule);
        } else if run.system.spec.actions.is_some() {
            // The actions that were left out may be the only ones that lead to a handler.
            subjects.retain(|(subject, _)| *subject != Subject::Outside);
        }
        for &(subject, name) in &subjects {
            run.ledger.obligations().owe(subject, name);
            if subject == Subject::Outside {
                let sentence =
                    format!("the handler of {name} was never called: check the name that the system uses");
                run.ledger.obligations().lack(subject, name, &sentence);
            }
        }
        let own = |wanted, subjects: &[(Subject, &str)]| {
            let names = subjects.iter().filter(|(subject, _)| *subject == wanted).map(|(_, name)| *name);
            OwnOperations::new(wanted, &Vec::from_iter(names), run.system.spec.op_timeout)
        };
        let (operations, loads) = match run.op_set == COMMANDS {
            true => (own(Subject::Load, &subjects), own(Subject::Load, &[])),
            false => (own(Subject::Action, &subjects), own(Subject::Load, &subjects)),
        };
        Owed { operations, loads, answers: Answers::default(), faults: schedule.parts(run.config.seed) }
    }

    /// Gathers the evidence, and returns the event that records it, if anything was owed. A run that was cut off, so
    /// that it `is_whole` no more, owes nothing, but the doubts about its system may explain its end.
    pub(super) async fn gather(
        &self,
        run: &Context,
        nemesis: &NemesisClient,
        exits: &Exits,
        record: &mut Record,
        is_whole: bool,
    ) -> Result<Option<Op>> {
        let obligations = if is_whole { run.ledger.obligations() } else { Obligations::default() };
        let mut doubts = std::mem::take(&mut record.doubts);
        doubts.extend(of_system(run, nemesis)?);
        if is_whole {
            doubts.extend(self.answers.doubts());
            doubts.extend(exits.doubts());
            // The faults of an earlier run on this stack may explain any error.
            let first_fault = run.past.healing.as_ref().or(record.faults.first());
            let first_fault_ns = first_fault.map_or(u64::MAX, |first| first.time_ns);
            self.operations.report(first_fault_ns, &obligations);
            self.loads.report(first_fault_ns, &obligations);
            self.report_faults(run, &nemesis.chaos.attempts().await, record);
            procedures::report(run, &nemesis.recovery_wait.cluster, &record.faults);
        }
        doubts.into_iter().for_each(|doubt| obligations.raise(doubt));
        let mut all = obligations.all(&run.system.accepted());
        // With `--calm-from`, the user asks for the faults to be left out.
        all.retain(|owed| owed.subject != Subject::Fault || run.system.spec.calm_from.is_none());
        Ok((!all.is_empty()).then(|| Obligation::event(&all)))
    }

    /// Each fault that the user has named must take effect. Of those that squall has chosen, any one suffices.
    fn report_faults(&self, run: &Context, attempts: &[(String, Attempts)], record: &mut Record) {
        // A replay repeats the faults that had no effect, too.
        let is_replay = matches!(run.system.spec.faults, Faults::Replay(_));
        let mut fates = self.faults.fates(&record.faults);
        for (_, fate) in fates.iter_mut().filter(|_| run.system.target.facts().may_be_silent) {
            if matches!(fate, Fate::NoEffect { effects, .. } if effects.contains(Effects::CUTS_NETWORK)) {
                *fate = Fate::TookEffect;
            }
        }
        let has_effect = fates.iter().any(|(_, fate)| *fate == Fate::TookEffect);
        // A search may have hundreds of steps, and a few explain enough.
        let mut examples = if has_effect { 0 } else { NEAREST };
        for (part, fate) in &fates {
            let is_named = part.is_named && !is_replay;
            if *fate == Fate::TookEffect {
                run.ledger.obligations().show(Subject::Fault, &part.name);
            } else if is_named || examples > 0 {
                examples -= usize::from(!is_named);
                run.ledger.obligations().lack(Subject::Fault, &part.name, &missed(run, part, fate, attempts));
            }
        }
        if !is_replay && fates.iter().any(|(part, _)| part.is_named) {
            for (kind, attempts) in attempts.iter().filter(|(_, attempts)| attempts.replaced > 0) {
                record.remarks.push(Remark::FaultsReplaced { kind: kind.clone(), faults: attempts.replaced });
            }
        }
    }
}

/// The doubts about the system and about squall's hold on it.
fn of_system(run: &Context, nemesis: &NemesisClient) -> Result<Vec<Doubt>> {
    let mut doubts = run.system.doubts();
    if run.faults.iter().any(|(_, effects)| effects.intersects(ON_DISKS)) {
        doubts.extend(run.system.target.facts().disk_doubts);
    }
    if run.faults.iter().any(|(_, effects)| effects.intersects(ON_DISKS - Effects::LOSES_UNSYNCED)) {
        doubts.extend(run.system.target.facts().sharing_doubts);
    }
    doubts.extend(supervised::doubts(run.faults.iter().any(|(_, effects)| effects.is_on_network()))?);
    doubts.extend(procedures::failed_restore(run));
    doubts.extend(nemesis.recovery_wait.doubts.iter().cloned());
    Ok(doubts)
}

/// The sentence on a part of the schedule that did not take effect.
fn missed(run: &Context, part: &Part, fate: &Fate<'_>, attempts: &[(String, Attempts)]) -> String {
    let fault = &part.name;
    match fate {
        Fate::NoEffect { receipts, .. } => {
            format!(
                "the fault {fault} never took effect: {receipts}; aim it at what the test uses, or let it last longer"
            )
        }
        Fate::NotBegun(kind) => {
            let obstacle =
                attempts.iter().find(|(of, _)| of == kind).and_then(|(_, it)| it.obstacle.as_deref());
            format!("the fault {fault} never took effect: {}", obstacle.unwrap_or("squall.log says why"))
        }
        Fate::NoEvent(event) => {
            format!("the event `{event}` never occurred: {fault} was not injected{}", nearest(run, event))
        }
        Fate::NotDue | Fate::TookEffect => {
            format!(
                "the run was too short for the fault {fault}: raise --time-limit, or let the fault come sooner"
            )
        }
    }
}

/// A clause with the calls, crash points or phrases of the logs that resemble an event.
fn nearest(run: &Context, event: &Trigger) -> String {
    let (noun, wanted, seen) = match event {
        Trigger::Point(pattern) => {
            let points = run.folder.points().unwrap_or_default().into_iter();
            let alike = points.filter(|point| point.remote.is_some() == pattern.remote().is_some());
            if let Some((calls, edit)) = pattern.remote().and_then(|calls| Some((calls, calls.edit?))) {
                let suits = |call: &RemoteCall| call.resolve(edit, calls.is_reply).is_some();
                let keys =
                    alike.filter(|point| point.remote.as_ref().is_some_and(suits)).map(|point| point.key);
                return nearest_of(
                    &format!("calls suitable for {edit}"),
                    &pattern.to_string(),
                    &keys.collect(),
                );
            }
            let noun = if pattern.remote().is_some() { "calls" } else { "crash points" };
            (noun, pattern.to_string(), alike.map(|point| point.key).collect())
        }
        Trigger::Log(text) if run.local_logs().is_some() => {
            ("log texts", text.clone(), phrases(run, text.split_whitespace().count()))
        }
        _ => return String::new(),
    };
    nearest_of(noun, &wanted, &seen)
}

/// The sequences of this many words at the beginning of the nodes' logs.
fn phrases(run: &Context, length: usize) -> BTreeSet<String> {
    let mut phrases = BTreeSet::new();
    for log in run.config.nodes.iter().flat_map(|node| target_logs(&run.logs().join(node))) {
        let mut bytes = Vec::new();
        // A log that cannot be read only yields no suggestion.
        let _ = File::open(log).and_then(|file| file.take(LOG_BYTES).read_to_end(&mut bytes));
        for line in String::from_utf8_lossy(&bytes).lines() {
            let words: Vec<&str> = line.split_whitespace().collect();
            phrases.extend(words.windows(length.min(words.len()).max(1)).map(|words| words.join(" ")));
        }
    }
    phrases
}
