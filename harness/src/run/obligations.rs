//! Lists what a run owes before it begins, and gathers the evidence when it is over. The judge decides on the result.
//!
//! Everything that the user asked for is listed here, apart from the code that performs it. A part of a test that is
//! dropped on the way, or that reports nothing, therefore makes the verdict unknown.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Read as _;

use squall_checkers::history::text::count;
use squall_checkers::history::{Obligation, RemoteCall, Subject, faults};
use squall_checkers::{FaultEvent, Op, Phase};
use squall_nemeses::{Attempts, PARTIAL, Schedule, Trigger, Triggers};
use squall_results::target_logs;
use squall_targets::user_test::commands::COMMANDS;
use squall_targets::user_test::program::ACTIONS;

use super::{Context, Record, procedures};
use crate::controller::own_operations::OwnOperations;
use crate::controller::points::{NEAREST, nearest_of};
use crate::controller::readiness::NemesisClient;
use crate::spec::Faults;

/// The part of each log in which such names are sought.
const LOG_BYTES: u64 = 64 << 10;

/// The obligations of a run that is under way.
pub(super) struct Owed {
    pub(super) operations: OwnOperations,
    /// The kinds of fault that must each be in force. Of the faults that squall has chosen, any one suffices.
    required: BTreeSet<String>,
    /// The kinds of fault that do not only wait for events.
    timed: BTreeSet<String>,
    triggers: Triggers,
}

impl Owed {
    /// `actions` are the operations of the run, as `--actions` lists them.
    pub(super) fn list(run: &Context, schedule: &Schedule, actions: &[String]) -> Owed {
        let (obligations, mut subjects) = (run.ledger.obligations(), run.system.test.subjects());
        if run.op_set == ACTIONS {
            subjects.extend(actions.iter().map(|action| (Subject::Action, super::action_name(action))));
        }
        if run.is_scenario() {
            subjects.retain(|(subject, _)| *subject == Subject::Rule);
        }
        let timed = schedule.timed_kinds(run.config.seed);
        subjects.extend(timed.iter().map(|kind| (Subject::Fault, kind.as_str())));
        let performed = if run.op_set == COMMANDS { Subject::Load } else { Subject::Action };
        for &(subject, name) in &subjects {
            obligations.owe(subject, name);
            if matches!(subject, Subject::Load | Subject::Command) && performed != Subject::Load {
                let sentence = format!("the load {name} did not run, because loads need -w {COMMANDS}");
                obligations.waive(subject, name, &sentence);
            }
        }
        let names =
            subjects.iter().filter(|(subject, _)| *subject == performed).map(|(_, name)| (*name).to_owned());
        let operations = OwnOperations::new(performed, names);
        // A replay repeats the faults that had no effect, too.
        let is_replay = matches!(run.system.spec.faults, Faults::Replay(_));
        let required = if is_replay { BTreeSet::new() } else { schedule.required_kinds() };
        Owed { operations, required, timed, triggers: schedule.triggers() }
    }

    /// Gathers the evidence of a run that was not cut off. Returns the event that records it, if anything was owed.
    pub(super) async fn gather(
        &self,
        run: &Context,
        nemesis: &NemesisClient,
        record: &mut Record,
    ) -> Option<Op> {
        self.operations.show_successes(&run.ledger.obligations());
        if record.faults.is_empty() {
            record.notes.extend(self.operations.errors());
        }
        self.report_events(run);
        // The script of a scenario learns the effect of each fault, and decides whether it needs one.
        for (kind, attempts) in nemesis.chaos.attempts().await.into_iter().filter(|_| !run.is_scenario()) {
            self.report_kind(run, &kind, &attempts, &record.faults);
            if attempts.replaced > 0 && self.required.contains(&kind) {
                let faults = count(attempts.replaced, "fault");
                record
                    .notes
                    .push(format!("{faults} of the kind {kind} ended early, replaced by the next one."));
            }
        }
        procedures::report(run, &nemesis.recovery_wait.cluster, &record.faults);
        let mut all = run.ledger.obligations().all();
        // With `--calm-from`, the user asks for the faults to be left out.
        all.retain(|owed| owed.subject != Subject::Fault || run.system.spec.calm_from.is_none());
        (!all.is_empty()).then(|| Obligation::event(&all))
    }

    /// Reports the steps whose events never occurred.
    fn report_events(&self, run: &Context) {
        for (nth, (event, faults, has_waited)) in self.triggers.untriggered().into_iter().enumerate() {
            // A search may have hundreds of such steps, and has not misspelt them.
            let is_drawn = run.options.shortcuts.discarded && self.required.is_empty() && nth >= NEAREST;
            let seen = if has_waited && !is_drawn { nearest(run, event) } else { String::new() };
            let sentence = match has_waited {
                true => format!("the event `{event}` never occurred: {faults} was not injected{seen}"),
                false => too_short(faults),
            };
            let (name, is_waived) =
                (format!("step {} at {event}", nth + 1), !has_waited || self.required.is_empty());
            run.ledger.obligations().explain(Subject::Fault, &name, &sentence, is_waived);
        }
    }

    /// Reports whether a kind of fault was ever in force. It need not have met anything: a partition between nodes that
    /// exchange no messages is still a partition.
    fn report_kind(&self, run: &Context, kind: &str, attempts: &Attempts, journal: &[FaultEvent]) {
        let own: Vec<FaultEvent> = journal.iter().filter(|event| event.fault == kind).cloned().collect();
        let mut receipts =
            own.iter().filter(|event| event.phase == Phase::Injected).flat_map(|event| &event.receipt);
        let obligations = run.ledger.obligations();
        if receipts
            .any(|receipt| receipt.confirmed || receipt.pending || receipt.measured.contains_key(PARTIAL))
        {
            obligations.show(Subject::Fault, kind);
        } else if let Some(why) =
            faults(&own, 0).last().map(|last| last.evidence()).or(attempts.obstacle.clone())
        {
            let is_waived = !attempts.had_chance || !self.required.contains(kind);
            obligations.explain(
                Subject::Fault,
                kind,
                &format!("the fault {kind} never took effect: {why}"),
                is_waived,
            );
        } else if self.timed.contains(kind) || self.triggers.untriggered().is_empty() {
            obligations.waive(Subject::Fault, kind, &too_short(kind));
        }
    }
}

fn too_short(fault: &str) -> String {
    format!("the run was too short for the fault {fault}: raise --time-limit, or let the fault come sooner")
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
