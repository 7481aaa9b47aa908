//! The *trace* of an action: the calls that it caused, through services, queues and workers, with their replies.
//!
//! A run stores only the traces that explain its violations, and for each kind of call the actions that make it.

mod outage;
mod relate;
mod suspects;
#[cfg(test)]
mod tests;
mod usual;

use std::collections::{BTreeMap, BTreeSet, HashMap};

use anyhow::Result;
use squall_base::secrets::secret_in;
use squall_history::call_acts::CallError;
use squall_history::exchanges::{Exchange, Exchanges, numbers_in};
use squall_history::text::shortened;
use squall_history::{
    Anomaly, Evaluation, Fault, FaultEvent, History, JournalEffects, RemoteCall, RuleKind, Verdict,
};

use self::relate::Relation;
use crate::anomalies::{NOT_RECOVERED, broken_ns};
use crate::intents::faults_from_intent;
use crate::store::points::PointsFile;
use crate::store::traces::{Basis, Comparison, Step, Suspect, SuspectOutage, Suspicion, Trace};
use crate::{CallFault, Run, RunData, broken_evaluation};

/// The most broken rules that are traced, and the most actions of each in which suspects are sought.
const RULES_MAX: usize = 8;
const ACTIONS_MAX: usize = 3;
/// The most further actions that are suspected because they look unfinished.
const UNNAMED_MAX: usize = 8;
/// The most calls of a stored trace, and the length of each request and reply.
const STEPS_MAX: usize = 60;
const CONTENT_CHARS: usize = 300;

/// The least length of a value that identifies an action.
const TELLING_MIN: usize = 6;

/// Hides the secrets that a run knows of.
type Hide = fn(String) -> String;

impl Run {
    /// Adds the traces to `points.json`, and the suspect faults of each violation to `run.toml`.
    ///
    /// # Errors
    /// One of these files cannot be read or written.
    pub fn write_traces(
        &self,
        history: &History,
        journal: &[FaultEvent],
        verdict: &Verdict,
        calls: &Exchanges,
        hide: Hide,
    ) -> Result<()> {
        let relation = Relation::of(history, calls);
        let (mut file, mut config) = (self.points_file()?, self.config()?);
        let Traced { suspects, outages, wrong } = Traced::of(&relation, history, journal, verdict);
        for (actions, broken_ns) in wrong {
            file.traces.extend(relation.comparison(&actions, broken_ns, hide));
        }
        config.set_traced(&suspects, &outages, relation.note_actions(&mut file));
        self.write_config(&config).and_then(|()| self.write_points_file(&file))
    }
}

impl RunData {
    /// Notes the suspect faults of each violation, without writing a file.
    pub fn trace(&mut self, calls: &Exchanges) {
        if let Some(verdict) = self.verdict.as_ref().filter(|_| !calls.calls.is_empty()) {
            let traced =
                Traced::of(&Relation::of(&self.history, calls), &self.history, &self.faults, verdict);
            self.config.set_traced(&traced.suspects, &traced.outages, None);
        }
    }
}

/// The conclusions from the traces of a run.
struct Traced {
    suspects: Vec<Suspect>,
    /// For each broken rule that has no suspect among the faults at calls, the likeliest of the others.
    outages: Vec<SuspectOutage>,
    /// For each violation, the actions that went wrong, and its time.
    wrong: Vec<(Vec<usize>, u64)>,
}

impl Traced {
    fn of(relation: &Relation<'_>, history: &History, journal: &[FaultEvent], verdict: &Verdict) -> Traced {
        let faults = CallFault::all(journal);
        let (mut suspects, mut outages, mut wrong) = (Vec::new(), Vec::new(), Vec::new());
        let spans = faults_from_intent(journal, history.end_ns());
        let healed_ns = spans.iter().map(|fault| (fault.id, fault.end_ns)).collect();
        let injected = squall_history::faults(journal, history.end_ns());
        let injected_ns = injected.iter().map(|fault| (fault.id, fault.start_ns)).collect();
        let effects = JournalEffects::new(journal);
        let is_outage = |span: &&Fault| {
            !span.failed && !effects.only_delays(span) && faults.iter().all(|it| it.id != span.id)
        };
        let all_outages = Vec::from_iter(spans.iter().filter(is_outage));
        let broken =
            verdict.all_anomalies().into_iter().filter_map(|it| Some((it, broken_evaluation(history, it)?)));
        for (anomaly, evaluation) in broken.take(RULES_MAX) {
            let ((named, most), broken_ns) =
                (relation.named_by(history, anomaly, &evaluation), evaluation.time_ns);
            let first = &named[..named.len().min(ACTIONS_MAX)];
            let at_calls =
                first.iter().flat_map(|&it| relation.suspects(it, &faults, &healed_ns, broken_ns, most));
            let at_calls = Vec::from_iter(at_calls);
            if at_calls.is_empty() {
                let outage = first
                    .iter()
                    .find_map(|&it| relation.outage_near(it, &all_outages, &injected_ns, broken_ns));
                outages.extend(outage.map(|fault| SuspectOutage { broken_ns, fault: fault.id }));
            }
            suspects.extend(at_calls);
            // Only such a rule has given all actions the time to finish.
            if evaluation.rule.kind == RuleKind::Eventually {
                let unfinished = relation.unfinished().into_iter().take(UNNAMED_MAX);
                let more =
                    unfinished.flat_map(|it| relation.suspects(it, &faults, &healed_ns, broken_ns, most));
                let more = more.filter(|it| it.suspicion == Suspicion::InTrace);
                suspects.extend(more.map(|it| Suspect { is_unnamed: true, ..it }));
            }
            wrong.push((named, broken_ns));
        }
        if let Some(anomaly) = verdict.all_anomalies().into_iter().find(|it| it.kind == NOT_RECOVERED)
            && let Some((outage, broken_ns)) = relation.outage().zip(broken_ns(history, anomaly))
        {
            suspects.extend(relation.suspects_of_outage(&outage, &faults, broken_ns));
            wrong.push((vec![outage.first_failure()], broken_ns));
        }
        Traced { suspects, outages, wrong }
    }
}

impl<'a> Relation<'a> {
    /// The actions that a broken rule names, in its order, and the strongest suspicion that this supports. A short
    /// number in its details may be a count, which equals the result of an action by chance. In an error it is a line
    /// or a status, and would point to whichever action has had a fault.
    fn named_by(
        &self,
        history: &History,
        anomaly: &Anomaly,
        evaluation: &Evaluation,
    ) -> (Vec<usize>, Suspicion) {
        let (mut named, mut doubtful) =
            (Vec::from_iter(self.named_in(&evaluation.details_text())), Vec::new());
        let most = if self.is_widespread(&named) { Suspicion::Near } else { Suspicion::InTrace };
        let (pairs, values) = (history.pairs(), evaluation.values());
        for &event in &anomaly.witness {
            let Ok(action) = self.actions.binary_search_by_key(&event, |action| action.event) else {
                continue;
            };
            let text = history.get(pairs.of(event).unwrap_or(event)).values_text(&pairs);
            if values.iter().any(|value| value.len() >= TELLING_MIN && text.contains(value)) {
                named.push(action);
            } else if self.actions[action].is_ok {
                doubtful.push(action);
            }
        }
        let mut seen = BTreeSet::new();
        named.retain(|&action| seen.insert(action));
        if named.is_empty() { (doubtful, Suspicion::Near) } else { (named, most) }
    }

    /// Whether more of these actions had no fault than there were faults. Such damage includes an action with a fault
    /// by chance.
    fn is_widespread(&self, named: &[usize]) -> bool {
        let is_spared =
            |action: &&usize| self.by_arm.values().all(|&at| !self.owners[at].actions.contains(action));
        BTreeSet::from_iter(named.iter().filter(is_spared)).len() > self.by_arm.len().max(1)
    }

    fn comparison(&self, wrong: &[usize], broken_ns: u64, hide: Hide) -> Option<Comparison> {
        let failed = self.stored(*wrong.first()?, hide);
        Some(Comparison {
            broken_ns,
            failed,
            good: self.good_like(wrong).map(|good| self.stored(good, hide)),
        })
    }

    /// An action of the same name as the first `named` that succeeded without a fault. It has as many of the same calls
    /// as possible, and comes early, since rules tend to name their first failure.
    fn good_like(&self, named: &[usize]) -> Option<usize> {
        let mut calls = vec![BTreeSet::new(); self.actions.len()];
        let mut bad = BTreeSet::from_iter(named.iter().copied());
        for (call, owners) in self.log.calls.iter().zip(&self.owners) {
            bad.extend(owners.actions.iter().filter(|_| call.arm.is_some()));
            for &action in owners.actions.iter().filter(|_| !self.kind(call).is_read_only) {
                calls[action].insert(&self.kind(call).name);
            }
        }
        let is_good = |(at, action): &(usize, &relate::Action<'_>)| {
            action.is_ok && action.name == self.actions[named[0]].name && !bad.contains(at)
        };
        let good = self.actions.iter().enumerate().filter(is_good).map(|(at, _)| at);
        good.min_by_key(|&at| calls[named[0]].difference(&calls[at]).count())
    }

    fn stored(&self, action: usize, hide: Hide) -> Trace {
        let mut calls = self.trace(action);
        calls.retain(|(call, basis)| {
            call.arm.is_some() || !self.kind(call).is_setup && *basis > Basis::Overlap
        });
        let left_out = calls.len().saturating_sub(STEPS_MAX);
        calls.sort_by_key(|(call, _)| (call.arm.is_none(), !call.commits, self.kind(call).is_read_only));
        calls.truncate(STEPS_MAX);
        calls.sort_by_key(|(call, _)| call.start_ns);
        let relate::Action { name, number, start_ns, .. } = self.actions[action];
        let step = |(call, basis): (&Exchange, Basis)| {
            let [request, reply] = without_secrets(call, self.kind(call), number, hide)
                .map(|text| shortened(&text, CONTENT_CHARS));
            let ([from, to], name) = (self.nodes(call).clone(), self.kind(call).name.clone());
            let (after_ns, status) = ((call.start_ns - start_ns).max(0) as u64, hide(call.status.clone()));
            Step { after_ns, from, to, name, request, status, reply, basis, arm: call.arm }
        };
        Trace { action: name.to_owned(), number, steps: calls.into_iter().map(step).collect(), left_out }
    }

    /// Gives each point, and each call with a fault, the names of its actions. Returns the service that the actions
    /// call, if there is only one.
    fn note_actions(&self, file: &mut PointsFile) -> Option<&'a str> {
        let (mut by_kind, mut by_arm) = (BTreeMap::<usize, BTreeSet<&str>>::new(), HashMap::new());
        for (call, owners) in self.log.calls.iter().zip(&self.owners).filter(|(_, it)| !it.actions.is_empty())
        {
            let names = || owners.actions.iter().map(|&action| self.actions[action].name);
            by_kind.entry(call.kind).or_default().extend(names());
            by_arm.extend(call.arm.map(|arm| (arm, BTreeSet::from_iter(names().map(str::to_owned)))));
        }
        let mut called = BTreeSet::new();
        for (kind, names) in by_kind {
            let (kind, _) = &self.log.kinds[kind];
            if let Ok(at) = file.points.binary_search_by_key(&&kind.key(), |point| &point.key) {
                file.points[at].actions.extend(names.into_iter().map(str::to_owned));
            }
            called.extend(kind.is_of_test.then_some(kind.link()[1].as_str()));
        }
        for call in &mut file.calls {
            call.actions = call.arm.and_then(|arm| by_arm.remove(&arm)).unwrap_or_default();
        }
        called.pop_first().filter(|_| called.is_empty())
    }
}

/// The request and the reply, up to the first word in either that suggests a secret.
fn without_secrets(call: &Exchange, kind: &RemoteCall, number: u64, hide: Hide) -> [String; 2] {
    let is_grpc = kind.errors.contains(&CallError::Unavailable);
    let mut is_cut = false;
    [&call.request, &call.reply].map(|whole| {
        // A known secret may itself contain such a word, or be one.
        let text = hide(whole.clone());
        let text = match (secret_in(whole), is_cut && !text.is_empty()) {
            (_, true) => "***".to_owned(),
            (Some(word), _) => {
                is_cut = true;
                let start = hide(whole[..word.end].to_owned());
                let kept = start.chars().zip(text.chars()).map_while(|(a, b)| (a == b).then_some(a));
                format!("{} ***", String::from_iter(kept))
            }
            (None, _) => text,
        };
        if is_grpc { without_strings(&text, number) } else { text }
    })
}

/// The fields of gRPC have no names on the wire, so any string may be a secret. Integers and the action's number stay.
fn without_strings(values: &str, action: u64) -> String {
    let shown = |value: &str| match numbers_in(value).find(|&number| number == action) {
        _ if value.bytes().all(|byte| byte.is_ascii_digit()) => value.to_owned(),
        Some(number) => format!("*{number}*"),
        None => "***".to_owned(),
    };
    Vec::from_iter(values.split(", ").map(shown)).join(", ")
}
