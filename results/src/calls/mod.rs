//! Faults at calls between services: their wording, and the choice of the one that explains an anomaly.

#[cfg(test)]
pub(crate) mod tests;

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};
use squall_history::call_acts::{self, CallError, Deed, STATUS, acts};
use squall_history::text::{count, list, one_line, printable};
use squall_history::{Anomaly, FaultEvent, Phase};

use crate::anomalies::{broken_ns, dead_loop};
use crate::{PointHit, RunData, Suspicion};

/// The maximum length of a call's name in a sentence.
const NAME_CHARS: usize = 80;

/// The beginning of the key of a call whose connection has stayed silent for ever.
pub(crate) const SILENT: &str = "silent:";

/// The effect of a fault on a call, in the order in which tables list them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Act {
    LoseRequest,
    LoseReply,
    DelayReply,
    Error,
    ErrorAfter,
    Duplicate,
    Kill,
    Pause,
    /// Any other fault that a schedule injected at the call.
    Other,
}

impl Act {
    fn of(text: &str) -> Act {
        let Some(act) = in_table(text) else { return Act::Other };
        match (act.deed, act.is_at_reply) {
            (Deed::Reset | Deed::Silence | Deed::Forget, false) => Act::LoseRequest,
            (Deed::Reset | Deed::Silence | Deed::Forget, true) => Act::LoseReply,
            (Deed::Delay, _) => Act::DelayReply,
            (Deed::Error, false) => Act::Error,
            (Deed::Error, true) => Act::ErrorAfter,
            (Deed::Repeat, _) => Act::Duplicate,
            (Deed::Kill, _) => Act::Kill,
            (Deed::Pause, _) => Act::Pause,
        }
    }
}

/// Looks up an act with or without a value: `error`, `error=500`.
fn in_table(text: &str) -> Option<&'static call_acts::Act> {
    let name = text.split('=').next()?;
    acts().iter().find(|act| act.name == name)
}

/// The key by which tables sort the names of acts.
pub(crate) fn rank(name: &str) -> impl Ord + use<> {
    (Act::of(name), acts().iter().position(|act| act.name == name))
}

/// Splits `FROM>TO NAME` into its three parts.
pub fn parts(call: &str) -> Option<[&str; 3]> {
    let (link, name) = call.split_once(' ').unwrap_or((call, ""));
    link.split_once('>').map(|(from, to)| [from, to, name])
}

/// The key by which findings name the crash point or the call of the fault with this number. A silent connection has a
/// key of its own, because a missing time-out is another bug than a mishandled error.
pub(crate) fn key_of_fault(id: u64, journal: &[FaultEvent]) -> Option<String> {
    let mut entries = journal.iter().filter(|event| event.id == id);
    let (event, hit) = entries.find_map(|event| Some((event, PointHit::of(event)?)))?;
    let is_silence = CallFault::of(event, journal).is_some_and(|fault| fault.is_silence());
    Some(if is_silence { format!("{SILENT}{}", hit.key) } else { hit.key })
}

/// The name of a call on one line, shortened, and without the backquotes that would end a code span.
pub(crate) fn shown(name: &str) -> String {
    one_line(&name.replace('`', ""), NAME_CHARS)
}

/// A fault that was injected at a call between services.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct CallFault {
    /// As in a fault's short form: `lose-reply`, `error=500`. Other faults have `KIND-before` or `KIND-after`.
    pub act: String,
    /// The call, as `FROM>TO NAME`.
    pub call: String,
    /// The calling node.
    pub caller: String,
    /// The called node.
    pub callee: String,
    /// The kind of the fault in the journal.
    pub kind: String,
    /// The nodes of the fault.
    pub nodes: Vec<String>,
    /// When the request or its reply was held, in nanoseconds since the start of the run.
    pub time_ns: u64,
    /// Whether the call is a message that a broker pushes.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_pushed: bool,
    /// Its relation to the actions that the broken rule names.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub suspicion: Option<Suspicion>,
    /// The number of the action to which it has that relation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) action: Option<u64>,
    /// Of equal suspicions, the one with the lower rank is the likelier.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rank: Option<u32>,
    /// See [`Suspect::stage`](crate::store::traces::Suspect::stage).
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) stage: String,
    /// Its stage in an action that the rule does not name, if it has left that action unfinished.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) unfinished: Option<String>,
    /// The count after `#` in the pattern that selected the call.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub nth: Option<u64>,
    /// The fault's number in the journal.
    #[serde(skip)]
    pub(crate) id: u64,
    /// See [`PointHit::arm`].
    #[serde(skip)]
    pub arm: u64,
}

impl CallFault {
    /// The fault of an `injected` entry of the journal, if its crash point is a call.
    fn of(event: &FaultEvent, journal: &[FaultEvent]) -> Option<CallFault> {
        let hit = PointHit::of(event)?;
        let remote = hit.remote?;
        let mut entries = journal.iter().filter(|entry| entry.id == event.id);
        let time_ns = entries.clone().map(|entry| entry.time_ns).min()?;
        let named = entries.find_map(|entry| entry.args.as_str().filter(|it| Act::of(it) != Act::Other));
        let side = if hit.call == PointHit::REPLY { "after" } else { "before" };
        let mut act = named.map_or_else(|| format!("{}-{side}", event.fault), str::to_owned);
        if let Some(error) = remote.errors.first().filter(|&&error| error != CallError::Status(STATUS))
            && matches!(Act::of(&act), Act::Error | Act::ErrorAfter)
            && !act.contains('=')
        {
            act += &format!("={error}");
        }
        let (own, peer, is_pushed) = (hit.node, hit.peer.unwrap_or(remote.to), remote.is_pushed);
        let (caller, callee) = if is_pushed { (peer, own) } else { (own, peer) };
        Some(CallFault {
            act,
            call: hit.file,
            caller,
            callee,
            is_pushed,
            kind: event.fault.clone(),
            nodes: event.nodes.clone(),
            time_ns,
            id: event.id,
            arm: hit.arm,
            nth: hit.pattern.rsplit_once('#').and_then(|(_, nth)| nth.parse().ok()),
            ..CallFault::default()
        })
    }

    /// The faults at calls in a journal.
    pub fn all(journal: &[FaultEvent]) -> Vec<CallFault> {
        journal.iter().filter_map(|event| CallFault::of(event, journal)).collect()
    }

    /// Whether it acts on other nodes than the one that has opened the connection.
    pub fn is_on_others(&self) -> bool {
        self.nodes.iter().any(|node| node != if self.is_pushed { &self.callee } else { &self.caller })
    }

    /// The service that has opened the connection, and so has to handle the fault.
    pub(crate) fn handler(&self) -> Option<&str> {
        parts(&self.call).map(|[from, to, _]| if self.is_pushed { to } else { from })
    }

    /// Whether it has hit a call of an action that the broken rule names.
    pub fn is_in_trace(&self) -> bool {
        self.suspicion == Some(Suspicion::InTrace)
    }

    /// Whether both have met the same mistake, if their traces tell.
    pub(crate) fn meets_same_mistake(&self, other: &CallFault) -> Option<bool> {
        let is_same_stage = self.stage == other.stage && self.is_on_others() == other.is_on_others();
        (!self.stage.is_empty() && !other.stage.is_empty())
            .then(|| is_same_stage || self.is_same_trigger(other))
    }

    /// Whether both are alike, or differ only in a call that does not matter.
    pub(crate) fn is_same_trigger(&self, other: &CallFault) -> bool {
        // A caller that does not retry after a conflict fails at every statement.
        let conflict = |it: &CallFault| {
            it.error().filter(|it| it.is_conflict()).and(parts(&it.call)).map(|[from, ..]| from.to_owned())
        };
        self.is_like(other)
            || conflict(self).is_some_and(|it| Some(it) == conflict(other))
            || self.is_on_others() && other.is_on_others() && self.nodes == other.nodes
    }

    fn error(&self) -> Option<CallError> {
        self.act.split_once('=')?.1.parse().ok()
    }

    pub(crate) fn effect(&self) -> Act {
        Act::of(&self.act)
    }

    /// The thing that it has done, if it is one of the acts at calls.
    fn deed(&self) -> Option<Deed> {
        in_table(&self.act).map(|act| act.deed)
    }

    /// Whether it has left its connection silent for ever.
    pub(crate) fn is_silence(&self) -> bool {
        self.deed() == Some(Deed::Forget)
    }

    /// The service that has opened its connection and the one at the other end, if it has left it silent for ever.
    pub(crate) fn silent_link(&self) -> Option<[&str; 2]> {
        let [from, to, _] = parts(&self.call).filter(|_| self.is_silence())?;
        Some(if self.is_pushed { [to, from] } else { [from, to] })
    }

    /// Whether the fault came after the called service had replied.
    pub fn is_at_reply(&self) -> bool {
        matches!(self.effect(), Act::LoseReply | Act::DelayReply | Act::ErrorAfter | Act::Duplicate)
            || self.act.ends_with("-after")
    }

    /// Whether both are the same act at the same call, on whichever nodes.
    pub(crate) fn is_like(&self, other: &CallFault) -> bool {
        self.act == other.act && self.call == other.call && self.is_on_others() == other.is_on_others()
    }

    /// The nodes of the fault, as a list in words.
    pub(crate) fn victims(&self) -> String {
        if self.nodes.is_empty() { self.caller.clone() } else { list(&self.nodes) }
    }

    /// The effect as a participle, which follows "was": `lost`, `killed`.
    pub(crate) fn participle(&self) -> String {
        let status = self.error().unwrap_or(CallError::Status(STATUS)).words();
        match self.effect() {
            Act::LoseRequest | Act::LoseReply if self.deed() == Some(Deed::Silence) => {
                "lost silently".to_owned()
            }
            Act::LoseRequest if self.is_silence() => {
                "lost on a connection that stayed silent for ever".to_owned()
            }
            Act::LoseRequest | Act::LoseReply => "lost".to_owned(),
            Act::DelayReply => "delayed".to_owned(),
            Act::Error => format!("answered with {status} without taking effect"),
            Act::ErrorAfter => format!("answered with {status} after it had taken effect"),
            Act::Duplicate => "delivered twice".to_owned(),
            Act::Kill => "killed".to_owned(),
            Act::Pause => "paused".to_owned(),
            Act::Other => format!("given the fault {}", self.kind),
        }
    }

    /// The fault in words, with these names for the caller and the callee.
    fn words(&self, caller: &str, callee: &str) -> String {
        let name = shown(parts(&self.call).map_or(self.call.as_str(), |[.., name]| name));
        let noun = if self.is_pushed { "message" } else { "call" };
        let request = format!("the {noun} `{name}` from {caller} to {callee}");
        let reply = format!("the reply to `{name}` from {callee} to {caller}");
        let (done, victims) = (self.participle(), self.victims());
        let verb = if self.nodes.len() > 1 { "were" } else { "was" };
        let text = match (self.effect(), victims == self.caller, self.is_at_reply()) {
            (Act::LoseRequest | Act::Error | Act::ErrorAfter | Act::Duplicate, ..) => {
                format!("{request} was {done}")
            }
            (Act::LoseReply | Act::DelayReply, ..) => format!("{reply} was {done}"),
            (_, false, true) if self.is_pushed => format!("{victims} {verb} {done} just before {reply}"),
            (_, true, false) => format!("{caller} was {done} just before its call `{name}` to {callee}"),
            (_, true, true) => format!("{caller} was {done} just after the reply to `{name}` from {callee}"),
            (_, false, false) => format!("{victims} {verb} {done} just before {request}"),
            (_, false, true) => format!("{victims} {verb} {done} just after {reply}"),
        };
        printable(&text).into_owned()
    }

    /// The fault in words, with the names of services instead of nodes.
    pub(crate) fn between_services(&self) -> String {
        parts(&self.call).map_or_else(|| self.to_string(), |[from, to, _]| self.words(from, to))
    }
}

/// Formats the fault as in ``the reply to `POST /charges` from payments to api-2 was lost``.
impl fmt::Display for CallFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.words(&self.caller, &self.callee))
    }
}

/// The faults at calls before an anomaly, and the one that explains it if the evidence singles one out.
///
/// The latest fault is not blamed for being the latest: a rule is often evaluated long after the damage was done.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct CallStory {
    /// The faults in order of time.
    pub faults: Vec<CallFault>,
    /// The fault that explains the anomaly.
    pub cause: Option<CallFault>,
    /// The kinds of the other faults before the anomaly.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    others: BTreeSet<String>,
}

impl CallStory {
    /// The story of an anomaly, from its run alone.
    pub fn before(anomaly: &Anomaly, data: &RunData) -> CallStory {
        let (mut faults, mut others) = (Vec::new(), BTreeSet::new());
        for event in PointHit::entries_before(anomaly, data).filter(|event| event.phase == Phase::Injected) {
            match CallFault::of(event, &data.faults) {
                Some(fault) => faults.push(fault),
                None => _ = others.insert(event.fault.clone()),
            }
        }
        faults.sort_by_key(|fault| (fault.time_ns, fault.id));
        let broken_ns = broken_ns(&data.history, anomaly);
        for suspect in data.config.suspects().into_iter().filter(|it| Some(it.broken_ns) == broken_ns) {
            for fault in faults.iter_mut().filter(|it| it.arm == suspect.arm) {
                if suspect.is_unnamed {
                    fault.unfinished = Some(suspect.stage.clone());
                } else if fault.suspicion < Some(suspect.suspicion) {
                    (fault.suspicion, fault.stage) = (Some(suspect.suspicion), suspect.stage.clone());
                    (fault.action, fault.rank) = (suspect.action, Some(suspect.rank));
                }
            }
        }
        if let Some(verdict) = &data.verdict
            && let Some(dead) = dead_loop(&data.history, verdict, anomaly)
            && let Some(fault) = faults.iter_mut().find(|fault| fault.id == dead.fault)
        {
            let is_own = [&fault.caller, &fault.callee].contains(&&dead.node);
            fault.suspicion = Some(if is_own { Suspicion::InTrace } else { Suspicion::Near });
        }
        CallStory { others, ..CallStory::of(faults, &[]) }
    }

    /// The story of a run with these faults. `others` holds the faults of other runs with the same violation.
    ///
    /// The cause is the only fault that all runs have in common, or else the only one that some run had alone, or else
    /// the only one in the traces of the actions that the rule names.
    pub(crate) fn of(faults: Vec<CallFault>, others: &[&[CallFault]]) -> CallStory {
        let is_common = |it: &&CallFault| others.iter().all(|run| run.iter().any(|other| other.is_like(it)));
        let suffices =
            |it: &&CallFault| others.iter().any(|run| only(*run).is_some_and(|one| one.is_like(it)));
        let cause = only(&faults)
            .or_else(|| only(faults.iter().filter(is_common)))
            .or_else(|| only(faults.iter().filter(suffices)))
            .or_else(|| only(faults.iter().filter(|it| it.is_in_trace())));
        CallStory { cause: cause.cloned(), faults, others: BTreeSet::new() }
    }

    /// Whether no fault at a call came before the anomaly.
    pub fn is_empty(&self) -> bool {
        self.faults.is_empty()
    }

    /// The faults that are to be listed, because none of them is known to be the cause.
    pub fn candidates(&self) -> &[CallFault] {
        if self.cause.is_some() { &[] } else { &self.faults }
    }

    /// Whether the fault with this number needs no further mention: it is one of the [`candidates`](Self::candidates),
    /// or a trace shows the cause.
    pub(crate) fn lists(&self, id: u64) -> bool {
        (self.cause.is_none() || self.is_traced()) && self.faults.iter().any(|fault| fault.id == id)
    }

    fn is_traced(&self) -> bool {
        self.cause.as_ref().is_some_and(CallFault::is_in_trace)
    }

    /// `after` and the cause in these `words`, or the two faults in a trace, or else `after 7 faults at calls`.
    pub(crate) fn clause_with(&self, words: fn(&CallFault) -> String) -> Option<String> {
        let all = || match Vec::from_iter(self.faults.iter().filter(|it| it.is_in_trace()))[..] {
            [first, second] if first.action == second.action => {
                format!("{} and then {}", words(first), words(second))
            }
            _ => format!("{} at calls", count(self.faults.len(), "fault")),
        };
        (!self.is_empty()).then(|| format!("after {}", self.cause.as_ref().map_or_else(all, words)))
    }

    /// For example ``after api-1 was killed just before its call `COMMIT` to db``. `None` without faults.
    pub fn clause(&self) -> Option<String> {
        let clause = self.clause_with(CallFault::to_string)?;
        Some(match self.faults.len() {
            _ if self.is_traced() && self.others.is_empty() => clause,
            _ if !self.others.is_empty() => {
                format!("{clause}, and after other faults ({})", list(&self.others))
            }
            all @ 2.. if self.cause.is_some() => {
                format!("{clause} (one of {all} faults at calls in this run)")
            }
            _ => clause,
        })
    }

    /// The sentence of an anomaly, continued with the [`clause`](Self::clause).
    pub fn told(&self, sentence: &str) -> String {
        let continued = |clause| format!("{}, {clause}", sentence.trim_end_matches(['.', ' ']));
        self.clause().map_or_else(|| sentence.to_owned(), continued)
    }

    /// One line for each of the first `max` most suspect [`candidates`](Self::candidates), and one that counts the
    /// rest.
    pub fn lines(&self, max: usize) -> Vec<String> {
        let line = |fault: &CallFault| format!("at {:.3} s, {fault}", fault.time_ns as f64 / 1e9);
        let mut lines = Vec::from_iter(most_suspect(self.candidates()).take(max).map(line));
        let more = self.candidates().len() - lines.len();
        lines.extend((more > 0).then(|| format!("and {more} more")));
        lines
    }
}

/// The faults with the strongest suspicion. That is all of them if none has any.
pub(crate) fn most_suspect(faults: &[CallFault]) -> impl Iterator<Item = &CallFault> {
    let most = faults.iter().filter_map(|fault| fault.suspicion).max();
    faults.iter().filter(move |fault| fault.suspicion == most)
}

/// The last of the most suspect of these faults, if all are alike.
pub(crate) fn only<'a>(faults: impl IntoIterator<Item = &'a CallFault>) -> Option<&'a CallFault> {
    let mut faults = faults.into_iter();
    let first = faults.next()?;
    faults.try_fold(first, |earlier, fault| {
        fault.is_like(earlier).then(|| std::cmp::max_by_key(earlier, fault, |it| it.suspicion))
    })
}
