//! Describes the violations of an invalid run by their causes: the anomaly, the faults before it, the crash point, and
//! the log line that a node printed as it crashed.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::Value;
use squall_history::{
    Anomaly, Crash, DeadLoop, Effects, Fault, FaultEvent, FinalRecovery, History, JournalEffects, Rule,
    RuleTotals, Type, Valid, Verdict, fault_names,
};

use super::signature::{Signature, codes, without_numbers};
use super::{Culprit, Need};
use crate::anomalies::{
    CRASH, DIVERGENCE, LOST_WRITE, NOT_RECOVERED, STALE_READ, dead_loop, family, may_follow_loss,
    without_edge,
};
use crate::calls::{SILENT, key_of_fault, most_suspect, only, parts};
use crate::intents::faults_from_intent;
use crate::report::{DESTROYS, Witnesses, dormant_damage, lost_data, with_parts};
use crate::{CallFault, CallStory, PointHit, RunData, Suspicion, broken_evaluation, one_line};

/// A fault that ended up to this long before an anomaly's first operation may still have contributed to it.
const FAULT_WINDOW_NS: u64 = 2_000_000_000;

/// The effects that rarely cause an anomaly alone. Their faults are blamed only if no other fault was active.
const RARELY_ALONE: Effects = Effects::LIMITS_MEMORY.union(Effects::FAILS_DISK).union(Effects::MAINTAINS);

/// The effects that only change the pace of a node.
const PASSING: Effects =
    Effects::PAUSES.union(Effects::SLOWS).union(Effects::LIMITS_MEMORY).union(Effects::SKEWS_CLOCKS);

/// One violation of a run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Cause {
    /// The best guess at the signature, based on this run alone.
    pub signature: Signature,
    /// The anomaly as the checker named it.
    pub kind: String,
    pub checker: String,
    pub sentence: String,
    /// The anomaly's number in the report, from 1.
    pub nth: usize,
    /// The classes of all faults that may have contributed.
    pub suspects: Vec<String>,
    /// The classes of the faults that are blamed for a crash or a broken rule, whose signatures name none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub blamed: Vec<String>,
    /// The fault that trials begin with, unless traces name one. Older hunts lack it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub culprit: Option<Culprit>,
    /// The classes of all faults that began before the violation was complete. Older hunts lack them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub earlier: Vec<Need>,
    /// The effects of the run's faults that are not built in, by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub effects: BTreeMap<String, Value>,
    /// The names of the operations that the run's clients invoked. Older hunts lack them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub operations: Vec<String>,
    /// The suspect fault classes that would explain the anomaly if other runs show that they lose writes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub losses: Vec<String>,
    /// The keys of the crash points at which the suspect faults were injected.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub points: Vec<String>,
    /// The crash point of the blamed fault, with its stack, unless it is a call to a service.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub point: Option<PointHit>,
    /// The faults at calls between services that came before the violation, in order of time.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub calls: Vec<CallFault>,
    /// The log line of a crash or a failed recovery, with its numbers. Older hunts have it only in the sentence.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub line: String,
    /// The first line that a crash quotes, if that is another. Known findings of earlier versions name it.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub quoted: String,
    /// Whether the line of a failed recovery is the one with which a process ended.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_ended: bool,
    /// Whether the anomaly is in the family of stale reads, although its witness has no read.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_no_read: bool,
    /// Whether data that seems gone may only have been missed by stale reads: the run ended before its final reads.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub may_be_stale: bool,
    /// The seconds until the run had recovered or was cut off, which faults may make more than its time limit.
    pub active_s: f64,
    /// A sentence on the age of the data that a power failure discarded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lost_data: Option<String>,
}

impl Cause {
    /// The violations of a run: each anomaly that clients saw, unless a worse one explains it; each broken rule; each
    /// distinct crash; and a failed recovery that no crash explains. They are separate so that a known one cannot hide
    /// the others.
    pub fn of_run(data: &RunData) -> Vec<Cause> {
        let Some(verdict) = &data.verdict else { return Vec::new() };
        let (witnesses, crashes) = (Witnesses::of(data), Crash::all(&data.history));
        let effects = &witnesses.effects;
        let mut injected = faults_from_intent(&data.faults, data.history.end_ns());
        // A fault that failed is not blamed, but it may have done part of its work.
        let begun =
            Vec::from_iter(injected.iter().map(|fault| (fault.start_ns, Need::of_fault(fault, effects))));
        let until = |time_ns: u64| {
            let earlier = begun.iter().filter(|(start_ns, _)| *start_ns <= time_ns);
            Vec::from_iter(BTreeSet::from_iter(earlier.map(|(_, need)| need.clone())))
        };
        injected.retain(|fault| !fault.failed);
        let parts = with_parts(verdict).into_iter();
        let anomalies = parts.flat_map(|part| part.anomalies.iter().map(|anomaly| (&part.checker, anomaly)));
        // A crash explains a failed recovery only if its node is still down at the end.
        let silent = FinalRecovery::last(&data.history).map(|last| last.recovery.silent);
        let is_down = |node: &String| silent.as_ref().is_none_or(|silent| silent.contains_key(node));
        let has_died =
            crashes.iter().any(|(_, it)| it.excused.is_none() && it.is_exit() && is_down(&it.node));
        let reports_crash = verdict.all_anomalies().iter().any(|anomaly| anomaly.kind == CRASH);
        // Each cause with the start of the first fault that is blamed for it.
        let mut causes: Vec<(Cause, u64)> = Vec::new();
        for (at, (checker, anomaly)) in anomalies.enumerate() {
            if anomaly.kind == RuleTotals::ANOMALY {
                // Very many rules that differ only in ids are also broken under one name, which stands for them.
                let general = Rule::without_ids(checker);
                if general == *checker || !with_parts(verdict).iter().any(|part| part.checker == general) {
                    let (time_ns, cause) = Cause::of_rule(checker, anomaly, data, &injected, effects);
                    causes.push((Cause { earlier: until(time_ns), nth: at + 1, ..cause }, u64::MAX));
                }
                continue;
            }
            let crash = crashes.iter().find(|(event, _)| anomaly.witness == [*event]).map(|(_, crash)| crash);
            let is_witnessed = crash.is_none() && family(&anomaly.kind) != NOT_RECOVERED;
            let end_ns = witnesses.extent(anomaly).map_or(u64::MAX, |(_, end_ns, _)| end_ns);
            // A fault cannot explain an anomaly that was complete before it began.
            let mut earlier = causes.iter().filter(|(_, since_ns)| is_witnessed && *since_ns <= end_ns);
            if earlier.clone().any(|(cause, _)| cause.is_loss_behind(anomaly)) {
                continue;
            }
            // The divergence of replicas includes an element that only some of them lack.
            if earlier.clone().any(|(cause, _)| cause.kind == DIVERGENCE)
                && witnesses.is_partial_loss(anomaly)
            {
                continue;
            }
            let blame = match crash {
                Some(crash) => Blame::of_crash(crash, &injected, effects),
                None if is_witnessed => Blame::of_witness(anomaly, &witnesses, &injected),
                None if let Some(dead) = dead_loop(&data.history, verdict, anomaly) => {
                    Blame::of_dead_loop(&dead, &injected, &data.faults)
                }
                None if has_died && reports_crash => continue,
                None => Blame::of_outage(&data.history, &injected, effects),
            };
            let since_ns = blame.blamed.iter().map(|fault| fault.start_ns).min().unwrap_or(0);
            let cause =
                Cause { checker: checker.clone(), nth: at + 1, ..blame.into_cause(anomaly, data, &injected) };
            let cause = cause.with_symptom(anomaly, crash, data);
            if !earlier.any(|(earlier, _)| earlier.explains(&cause))
                && !causes.iter().any(|(earlier, _)| earlier.is_same_as(&cause))
            {
                let earlier =
                    until(crash.map_or(if is_witnessed { end_ns } else { u64::MAX }, |it| it.time_ns));
                causes.push((Cause { lost_data: lost_data(data, anomaly), earlier, ..cause }, since_ns));
            }
        }
        let unexplained = with_parts(verdict).into_iter().filter_map(Cause::without_anomaly);
        let unexplained = unexplained.map(|cause| Cause { earlier: until(u64::MAX), ..cause });
        let of_clients = data.history.iter().filter(|op| op.is_client());
        let operations =
            Vec::from_iter(BTreeSet::from_iter(of_clients.map(|op| op.f())).into_iter().map(str::to_owned));
        let all = causes.into_iter().map(|(cause, _)| cause).chain(unexplained);
        let own = begun.iter().map(|(_, need)| need).filter(|need| !need.is_built_in());
        let effects: BTreeMap<_, _> =
            own.map(|need| (need.class().to_owned(), need.effects.into())).collect();
        let active_s = (active_ns(&data.history) / 1_000_000) as f64 / 1e3;
        all.map(|cause| Cause { operations: operations.clone(), effects: effects.clone(), active_s, ..cause })
            .collect()
    }

    /// The time at which a rule was broken, and the violation.
    fn of_rule(
        name: &str,
        anomaly: &Anomaly,
        data: &RunData,
        faults: &[Fault],
        effects: &JournalEffects,
    ) -> (u64, Cause) {
        let evaluation = broken_evaluation(&data.history, anomaly);
        let (time_ns, assertion) =
            evaluation.map_or((u64::MAX, String::new()), |broken| (broken.time_ns, broken.assertion));
        let mut blame = Blame::of_state(time_ns, faults, effects);
        let outage = data.config.suspect_outages().into_iter().find(|it| it.broken_ns == time_ns);
        let outage = outage.and_then(|outage| faults.iter().find(|fault| fault.id == outage.fault));
        if let Some(outage) = outage {
            blame.blamed.retain(|fault| is_destructive(fault, effects));
            blame.blamed.push(outage);
            blame.has_suspect_outage = true;
        }
        let cause = blame.into_cause(anomaly, data, faults);
        let cause = Cause {
            signature: Signature { assertion, ..Signature::of_rule(name) },
            blamed: cause.signature.faults.clone(),
            checker: RuleTotals::PART.to_owned(),
            sentence: one_line(&anomaly.sentence),
            lost_data: lost_data(data, anomaly),
            ..cause
        };
        (time_ns, cause)
    }

    /// The key of the crash point of one of its faults at calls.
    pub(super) fn key_of(&self, fault: &CallFault) -> Option<&String> {
        let is_at_call = |key: &&String| {
            let key = key.strip_prefix(SILENT).unwrap_or(key);
            key.ends_with(&fault.call) && (key != fault.call) == fault.is_at_reply()
        };
        self.points.iter().filter(is_at_call).min_by_key(|key| key.starts_with(SILENT) != fault.is_silence())
    }

    /// The need for a class of faults, with the effects that it had in this run.
    pub fn need(&self, class: &str) -> Need {
        self.with_effects(Need::named(class))
    }

    /// Gives the need for a user's nemesis the effects that this run records.
    pub fn with_effects(&self, mut need: Need) -> Need {
        need.effects = self.effects.get(need.class()).and_then(Effects::of_list).unwrap_or(need.effects);
        need
    }

    /// The violation of a checker that says invalid, and names no anomaly.
    fn without_anomaly(part: &Verdict) -> Option<Cause> {
        let is_invalid = |verdict: &Verdict| verdict.valid == Valid::False;
        (is_invalid(part) && part.anomalies.is_empty() && !part.parts.iter().any(is_invalid)).then(|| Cause {
            signature: Signature { anomaly: part.checker.clone(), ..Signature::default() },
            kind: part.checker.clone(),
            checker: part.checker.clone(),
            sentence: part.summary.to_string(),
            nth: 1,
            ..Cause::default()
        })
    }

    /// Whether it may be a stale read, and no fault had lost data.
    pub(super) fn is_likely_stale(&self) -> bool {
        self.may_be_stale && self.losses.is_empty()
    }

    /// Whether this violation is a loss of data that would also show as the anomaly.
    fn is_loss_behind(&self, anomaly: &Anomaly) -> bool {
        self.signature.anomaly == LOST_WRITE && may_follow_loss(&anomaly.kind)
    }

    /// Whether another violation of the run is of the same family, and had the faults that are blamed for this one.
    fn explains(&self, other: &Cause) -> bool {
        // The `-realtime` and `-process` variants of a cycle count as the same anomaly.
        let [own, others] = [self, other].map(|it| without_edge(family(&it.kind)));
        let are_two_loops = self.kind == DeadLoop::ANOMALY && self.line != other.line;
        own == others
            && !are_two_loops
            && self.signature.faults.iter().all(|class| other.suspects.contains(class))
    }

    /// Whether no known finding can tell two violations apart.
    fn is_same_as(&self, other: &Cause) -> bool {
        self.signature == other.signature && codes(&self.line) == codes(&other.line)
    }

    /// Whether this violation came after a fault at the crash point or the only call of another, if that has one.
    pub fn has_place_of(&self, other: &Cause) -> bool {
        let has_call = |needed: &CallFault| {
            self.meets_mistake_of(needed).unwrap_or_else(|| {
                self.calls.iter().any(|it| it.call == needed.call && it.kind == needed.kind)
            })
        };
        let point = &other.signature.point;
        only(&other.calls).is_none_or(has_call) && (point.is_empty() || *point == self.signature.point)
    }

    /// Its faults at calls with the strongest suspicion; all of them if the traces tell nothing.
    pub fn chief_suspects(&self) -> impl Iterator<Item = &CallFault> {
        most_suspect(&self.calls)
    }

    /// Whether a fault has hit a call of an action that its rule names.
    pub fn is_traced(&self) -> bool {
        self.calls.iter().any(CallFault::is_in_trace)
    }

    /// Whether its trace points to a mistake to which that of the other violation does not.
    pub fn is_traced_apart_from(&self, other: &Cause) -> bool {
        // The trace of a dead loop has no stages, but the same fault still points to the same mistake.
        let is_alike = |fault: &CallFault| {
            let is_same_trigger = || self.chief_suspects().any(|own| own.is_same_trigger(fault));
            self.meets_mistake_of(fault).unwrap_or_else(is_same_trigger)
        };
        self.is_traced() && !other.chief_suspects().any(is_alike)
    }

    /// Whether it is a dead loop, or a failed recovery without a log line.
    pub(super) fn is_stuck(&self) -> bool {
        self.kind == DeadLoop::ANOMALY || self.kind == FinalRecovery::ANOMALY && self.signature.log.is_empty()
    }

    /// Whether it may be no more than a consequence of another violation of its run, after which the system was stuck.
    pub fn may_follow_from(&self, other: &Cause) -> bool {
        other.is_stuck()
            && (self.is_stuck() || self.signature.rule().is_some())
            && !self.is_traced_apart_from(other)
    }

    /// The violation as if only one fault had come before it: one for the likeliest fault of each action that the rule
    /// names, and one for each fault that has left another action unfinished.
    pub fn leads(&self) -> impl Iterator<Item = Cause> {
        self.calls.iter().filter_map(|fault| {
            let is_likelier =
                |it: &CallFault| it.is_in_trace() && it.action == fault.action && it.rank < fault.rank;
            let stage = match fault.is_in_trace() {
                true => (!self.calls.iter().any(is_likelier)).then(|| fault.stage.clone())?,
                false => fault.unfinished.clone()?,
            };
            let calls = vec![CallFault { stage, suspicion: Some(Suspicion::InTrace), ..fault.clone() }];
            let earlier = self.earlier.iter().filter(|need| need.class() == fault_names::class(&fault.kind));
            let points = Vec::from_iter(self.key_of(fault).cloned());
            Some(Cause { calls, points, earlier: earlier.cloned().collect(), ..self.clone() })
        })
    }

    /// Whether the fault of one of its [leads](Self::leads) is the same trigger as its fault at a signature's point.
    pub fn has_like_fault_at(&self, point: &str, lead: &Cause) -> bool {
        let is_at_point = |fault: &&CallFault| {
            self.key_of(fault).is_some_and(|key| Signature::is_point_among(point, std::slice::from_ref(key)))
        };
        let mut at_point = self.calls.iter().filter(is_at_point);
        at_point.any(|fault| lead.calls.iter().any(|other| other.is_same_trigger(fault)))
    }

    /// Whether one of its most suspect faults has met the same mistake as this fault, if their traces tell.
    pub(super) fn meets_mistake_of(&self, fault: &CallFault) -> Option<bool> {
        self.chief_suspects().filter_map(|own| own.meets_same_mistake(fault)).max()
    }

    /// The classes of the faults that this run alone suggests.
    pub fn guess(&self) -> &[String] {
        if self.blamed.is_empty() { &self.signature.faults } else { &self.blamed }
    }
}

/// The time until a run had recovered or was cut off. The wait for a recovery or a loop that never came does not
/// count.
fn active_ns(history: &History) -> u64 {
    let Some((event, last)) = FinalRecovery::last_event(history) else {
        return if history.is_cut_off() { history.end_ns() } else { 0 };
    };
    let for_recovery = last.expected.as_ref().filter(|_| !last.is_complete()).map(|it| it.within_s);
    let for_loops = DeadLoop::all(history).first().map(|dead| dead.waited_s);
    let waited_s = for_recovery.or(for_loops).unwrap_or_default();
    history.get(event).time_ns().saturating_sub((waited_s * 1e9) as u64)
}

/// The faults related to a violation.
#[derive(Default)]
struct Blame<'a> {
    blamed: Vec<&'a Fault>,
    /// The likeliest of them, if that is known. Otherwise it is the last.
    likeliest: Option<&'a Fault>,
    /// Whether the likeliest is near the trace of an action that a broken rule names.
    has_suspect_outage: bool,
    /// Other faults that may have contributed.
    others: Vec<&'a Fault>,
    /// The faults after which the lost data was still read.
    survived: Vec<&'a Fault>,
    /// The faults that would explain the anomaly if they lost data.
    losses: Vec<&'a Fault>,
    /// Whether a loss of data explains the anomaly, whatever the checker calls it.
    is_loss: bool,
    log: String,
    /// The log line of a crash, with its numbers.
    line: String,
}

impl<'a> Blame<'a> {
    /// Assigns blame for an anomaly that clients observed: to the destructive faults between the operations of the
    /// witness; else, for a lost write, to earlier damage that a restart between them has exposed; else to the fault
    /// that the report names first; else to the last fault. Faults that a lost write survived are not blamed.
    fn of_witness(anomaly: &Anomaly, witnesses: &Witnesses<'_>, faults: &'a [Fault]) -> Blame<'a> {
        let effects = &witnesses.effects;
        let Some((from_ns, to_ns, operations)) = witnesses.extent(anomaly) else {
            return Blame::of_state(u64::MAX, faults, effects);
        };
        // If the witness is a single operation, the damage that it shows may have been done at any earlier time.
        let from_ns = if operations == 1 { 0 } else { from_ns };
        let destroys = |fault: &&Fault| is_destructive(fault, effects) && fault.overlaps(from_ns, to_ns);
        // A node loses its data at the moment it goes down, whereas a disk fails for the whole duration of its fault.
        let survived = witnesses.survived(anomaly, faults);
        let is_between = |fault: &&Fault| {
            (fault.start_ns >= from_ns || effects.of(fault).contains(Effects::FAILS_DISK))
                && !survived.contains(fault)
        };
        let mut blamed: Vec<&Fault> = faults.iter().filter(destroys).filter(is_between).collect();
        let is_destroyed = blamed.iter().any(|fault| effects.of(fault).intersects(DESTROYS));
        let dormant = dormant_damage(effects, faults, from_ns, to_ns)
            .filter(|it| !is_destroyed && family(&anomaly.kind) == LOST_WRITE && !survived.contains(it));
        blamed.extend(dormant);
        let is_loss = is_destroyed || dormant.is_some();
        let named = witnesses.blamed(anomaly, faults);
        if !is_loss {
            let last = || faults.iter().rfind(|fault| fault.start_ns <= to_ns && !survived.contains(fault));
            let likeliest = named.iter().copied().min_by_key(|fault| {
                let loses = effects.of(fault).may_lose_data() && is_between(fault);
                let is_unlikely = effects.of(fault).intersects(RARELY_ALONE) || only_delays(fault, effects);
                (!(loses && family(&anomaly.kind) == LOST_WRITE), is_unlikely)
            });
            let likeliest = likeliest.or_else(last);
            let loses = |fault: &&Fault| {
                effects.of(fault).may_lose_data()
                    && fault.overlaps(from_ns, to_ns)
                    && !survived.contains(fault)
            };
            let instead =
                likeliest.filter(|it| is_passing(it, effects)).and_then(|_| faults.iter().rfind(loses));
            // A disk error explains a loss together with the crash that shows it.
            blamed.retain(|_| family(&anomaly.kind) == LOST_WRITE);
            blamed.extend(instead.or(likeliest));
        }
        let likeliest = named.into_iter().find(|fault| blamed.contains(fault));
        let is_near = |fault: &&Fault| fault.overlaps(from_ns.saturating_sub(FAULT_WINDOW_NS), to_ns);
        let others: Vec<&Fault> = faults.iter().filter(is_near).collect();
        let family = family(&anomaly.kind);
        if !may_follow_loss(family) {
            return Blame { blamed, likeliest, others, ..Blame::default() };
        }
        // The witness of a stale read has the write that was missed, so a loss must have come after that write.
        let may_explain =
            |fault: &&Fault| effects.of(fault).may_lose_data() && (family != STALE_READ || is_between(fault));
        let losses = others.iter().copied().filter(may_explain).chain(dormant).collect();
        Blame { blamed, likeliest, others, survived, losses, is_loss, ..Blame::default() }
    }

    /// Assigns blame for a bad state seen at `time_ns`: to the earlier destructive faults, or else to the last fault
    /// that did more than delay.
    fn of_state(time_ns: u64, faults: &'a [Fault], effects: &JournalEffects) -> Blame<'a> {
        let others: Vec<&Fault> = faults.iter().filter(|fault| fault.start_ns <= time_ns).collect();
        let mut blamed: Vec<&Fault> =
            others.iter().copied().filter(|fault| is_destructive(fault, effects)).collect();
        if blamed.is_empty() {
            blamed.extend(others.iter().rfind(|fault| !only_delays(fault, effects)).or(others.last()));
        }
        Blame { blamed, others, ..Blame::default() }
    }

    /// Assigns blame for a cluster that did not recover: to the fault during which writes stopped, if they did. Faults
    /// that follow it without a break may have hit before the cluster could recover, so one of them is blamed instead
    /// if it does more lasting harm. Later faults hit a cluster that was already down.
    fn of_outage(history: &History, faults: &'a [Fault], effects: &JournalEffects) -> Blame<'a> {
        let writes = history.iter().filter(|op| op.is_client() && op.kind() == Type::Ok && op.f() != "read");
        let last_write_ns = writes.map(|op| op.time_ns()).max().unwrap_or(0);
        let can_stop = |fault: &&Fault| effects.of(fault).may_disrupt();
        let first = faults.iter().filter(can_stop).find(|fault| fault.end_ns >= last_write_ns);
        let Some(first) = first.or_else(|| faults.iter().rfind(can_stop)) else {
            return Blame::of_state(u64::MAX, faults, effects);
        };
        let (mut culprit, mut end_ns) = (first, first.end_ns);
        for later in faults.iter().filter(|fault| fault.start_ns >= first.start_ns) {
            if later.start_ns > end_ns.saturating_add(FAULT_WINDOW_NS) {
                break;
            }
            end_ns = end_ns.max(later.end_ns);
            let harm = effects.of(later);
            if harm.intersects(DESTROYS) || harm.may_lose_data() && is_passing(culprit, effects) {
                culprit = later;
            }
        }
        Blame::of_state(culprit.start_ns, faults, effects)
    }

    /// A listener is identified by its call, as a crash is by its log line. A timer has only its link, since it makes
    /// several calls, and runs differ in which of them they know to be regular. A missing time-out is another
    /// bug than an error that ends the loop, so a loop that stops at a silent connection has another line.
    fn of_dead_loop(dead: &DeadLoop, faults: &'a [Fault], journal: &[FaultEvent]) -> Blame<'a> {
        let blamed = Vec::from_iter(faults.iter().filter(|fault| fault.id == dead.fault));
        let others = Vec::from_iter(faults.iter().filter(|fault| fault.id < dead.fault));
        let is_silent = CallFault::all(journal).iter().any(|it| it.id == dead.fault && it.is_silence());
        let line = match (dead.period_s, parts(&dead.call)) {
            (Some(_), Some([from, to, _])) if is_silent => {
                format!("a timer of {from} stopped calling {to} at a silent connection")
            }
            (Some(_), Some([from, to, _])) => format!("a timer of {from} no longer calls {to}"),
            _ if is_silent => format!("{} stopped at a silent connection", dead.call),
            _ => format!("{} never came again", dead.call),
        };
        Blame { blamed, others, log: without_numbers(&line), line, ..Blame::default() }
    }

    fn of_crash(crash: &Crash, faults: &'a [Fault], effects: &JournalEffects) -> Blame<'a> {
        // A Rust panic has its source location on the first line and its message on the second.
        let lines = if crash.log.first().is_some_and(|line| line.ends_with(':')) { 2 } else { 1 };
        let line = Vec::from_iter(crash.log.iter().take(lines).map(|line| line.trim())).join(" ");
        let log = match &crash.signal {
            Some(signal) if line.is_empty() => signal.clone(),
            None if line.is_empty() => "no message".to_owned(),
            _ => without_numbers(&line),
        };
        Blame { log, line, ..Blame::of_state(crash.time_ns, faults, effects) }
    }

    fn into_cause(self, anomaly: &Anomaly, data: &RunData, faults: &'a [Fault]) -> Cause {
        let classes = |faults: &[&Fault]| {
            let classes = faults.iter().map(|fault| fault_names::class(&fault.fault).to_owned());
            Vec::from_iter(classes.collect::<BTreeSet<_>>())
        };
        let point_of =
            |fault: &&Fault| data.faults.iter().filter(|event| event.id == fault.id).find_map(PointHit::of);
        // The damage of a fault at a call may show at any later time. So all of them are suspects, and only the runs
        // of a finding together can single one out.
        let calls = CallStory::before(anomaly, data).faults;
        let at_calls = Vec::from_iter(faults.iter().filter(|fault| calls.iter().any(|it| it.id == fault.id)));
        let suspects = [self.blamed.as_slice(), &self.others, &at_calls].concat();
        let point = self.blamed.iter().rev().filter_map(point_of).find(|point| point.remote.is_none());
        let family = if self.is_loss { LOST_WRITE } else { family(&anomaly.kind) };
        let mut signature = Signature { anomaly: family.to_owned(), log: self.log, ..Signature::default() };
        // A crash's log line identifies the defect, whichever fault triggered it.
        let mut blamed = classes(&self.blamed);
        if signature.log.is_empty() {
            signature.faults = std::mem::take(&mut blamed);
            signature.point = point.iter().map(|point| format!("{}:{}", point.call, point.file)).collect();
        }
        let points = suspects
            .iter()
            .filter(|it| !self.survived.contains(it))
            .filter_map(|fault| key_of_fault(fault.id, &data.faults));
        let culprit = self.likeliest.or(self.blamed.last().copied()).map(|fault| Culprit {
            traced_nodes: if self.has_suspect_outage { fault.nodes.clone() } else { Vec::new() },
            ..Culprit::of(fault, point_of(&fault), &data.history)
        });
        Cause {
            signature,
            kind: anomaly.kind.clone(),
            sentence: anomaly.sentence.to_string(),
            suspects: classes(&suspects),
            blamed,
            culprit,
            losses: classes(&self.losses),
            points: Vec::from_iter(points.collect::<BTreeSet<_>>()),
            point,
            calls,
            line: self.line,
            ..Cause::default()
        }
    }
}

/// Whether a fault may destroy data on disk.
fn is_destructive(fault: &Fault, effects: &JournalEffects) -> bool {
    effects.of(fault).intersects(DESTROYS | Effects::FAILS_DISK) && !only_delays(fault, effects)
}

/// Whether a fault leaves no trace in a node's data, and so is not blamed beside one that may lose some.
fn is_passing(fault: &Fault, effects: &JournalEffects) -> bool {
    only_delays(fault, effects) || effects.of(fault).intersects(PASSING)
}

fn only_delays(fault: &Fault, effects: &JournalEffects) -> bool {
    Need::of_fault(fault, effects).only_delays()
}
