//! Verdicts and their anomalies.

mod remark;
mod run;
mod stored;

use std::collections::{BTreeMap, HashSet};
use std::fmt;
use std::hash::Hash;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use self::Relation::{Causal, Conflict, ReadsFrom, RealTime, Rw, Session, Wr, Ww};
pub use self::remark::Remark;
use self::stored::Stored;
use crate::{Doubt, RuleTotals, Sentence};

/// The most events that [`Verdict::also_at`] keeps.
const ALSO_AT_MAX: usize = 1000;

/// Whether a history satisfies a property. Ordered by severity, so that the verdict of several checkers is the maximum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Valid {
    /// The history satisfies the property. JSON: `true`.
    True,
    /// Not decided, for a reason that the verdict gives. JSON: `"unknown"`.
    Unknown,
    /// The history violates the property, and the verdict holds a witness. JSON: `false`.
    False,
}

impl Valid {
    /// The verdict word: `VALID`, `INVALID` or `UNKNOWN`.
    pub fn word(self) -> &'static str {
        match self {
            Valid::True => "VALID",
            Valid::Unknown => "UNKNOWN",
            Valid::False => "INVALID",
        }
    }
}

impl Serialize for Valid {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Valid::True => serializer.serialize_bool(true),
            Valid::Unknown => serializer.serialize_str("unknown"),
            Valid::False => serializer.serialize_bool(false),
        }
    }
}

impl<'de> Deserialize<'de> for Valid {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Valid, D::Error> {
        match Value::deserialize(deserializer)? {
            Value::Bool(true) => Ok(Valid::True),
            Value::Bool(false) => Ok(Valid::False),
            Value::String(s) if s == "unknown" => Ok(Valid::Unknown),
            other => {
                Err(serde::de::Error::custom(format!("expected true, false or \"unknown\", got {other}")))
            }
        }
    }
}

/// The result of a checker on a history.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(from = "Stored", into = "Stored")]
pub struct Verdict {
    /// The checker's name.
    pub checker: String,
    /// Whether the history satisfies the property.
    pub valid: Valid,
    /// A one-line summary of what was checked and of the result.
    pub summary: Sentence,
    /// Why the answer is unknown, and what would resolve it.
    pub reason: Option<Sentence>,
    /// The anomalies found, worst first. Never empty in an invalid verdict.
    pub anomalies: Vec<Anomaly>,
    /// Some of the events at which the checker counted further anomalies without explaining them.
    pub also_at: Vec<usize>,
    /// How much the checker has judged and found.
    pub counts: BTreeMap<Count, u64>,
    /// The doubts of the run, if this is the verdict on them. [`all_doubts`](Verdict::all_doubts) finds them.
    pub doubts: Vec<Doubt>,
    /// The totals of the user's rules, if this is the verdict on them.
    pub rules: Vec<RuleTotals>,
    /// The remarks on a run, in the verdict of its outcome. They are not in the JSON of a verdict: a run's folder has
    /// their sources, and `--json` prints them beside the verdict, as `warnings`.
    pub remarks: Vec<Remark>,
    /// Further statistics, by name. They are only shown, and never change a verdict.
    pub stats: BTreeMap<String, Value>,
    /// The verdicts of which this one is composed.
    pub parts: Vec<Verdict>,
}

/// A number in a verdict that squall acts on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Count {
    /// The operations that were judged.
    Ops,
    /// The transactions that were judged.
    Transactions,
    /// The keys that were judged.
    Keys,
    /// The anomalies that were found, whether the verdict explains them or not.
    Anomalies,
    /// A lower bound of that number.
    AnomaliesAtLeast,
    /// The same number, as the checkers of collections store it.
    Violations,
    /// The keys with an anomaly.
    KeysInvalid,
}

impl Count {
    const ALL: [Count; 7] = [
        Count::Ops,
        Count::Transactions,
        Count::Keys,
        Count::Anomalies,
        Count::AnomaliesAtLeast,
        Count::Violations,
        Count::KeysInvalid,
    ];

    /// The name, which is part of the format of `verdict.json`.
    fn name(self) -> &'static str {
        match self {
            Count::Ops => "ops",
            Count::Transactions => "transactions",
            Count::Keys => "keys",
            Count::Anomalies => "anomalies",
            Count::AnomaliesAtLeast => "anomalies_at_least",
            Count::Violations => "violations",
            Count::KeysInvalid => "keys_invalid",
        }
    }
}

/// One violation, with the smallest set of operations that shows it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Anomaly {
    /// The standard name of the anomaly, such as `stale-read` or `lost-write`.
    pub kind: String,
    /// The key on which the anomaly occurred, in a history with independent keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<Value>,
    /// The anomaly, in one plain sentence with operations and times.
    pub sentence: Sentence,
    /// The indices of the events that show the anomaly. These events alone form a history that fails the check.
    pub witness: Vec<usize>,
    /// The proof, step by step.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<Sentence>,
    /// The edges of the cycle, if the proof is a cycle.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub edges: Vec<Edge>,
}

/// An ordering between two operations in the proof of an [`Anomaly`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Edge {
    /// Index of the earlier operation's event.
    pub from: usize,
    /// Index of the later operation's event.
    pub to: usize,
    /// Why `from` precedes `to`: `session order`, `reads from`, `real time`, `conflict` …
    pub kind: String,
}

/// The orderings that built-in checkers store in [`Edge::kind`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Relation {
    /// The later one overwrote what the earlier one wrote.
    Ww,
    /// The later transaction read what the earlier one wrote.
    Wr,
    /// The later one overwrote what the earlier one read.
    Rw,
    /// The earlier one completed before the later one began.
    RealTime,
    /// One process performed both, in this order.
    Session,
    /// The later operation read what the earlier one wrote.
    ReadsFrom,
    /// A third operation shows the order of the two writes.
    Conflict,
    /// A chain of other orderings leads from one to the other.
    Causal,
}

impl Relation {
    const ALL: [Relation; 8] = [Ww, Wr, Rw, RealTime, Session, ReadsFrom, Conflict, Causal];

    /// The name, which is part of the format of `verdict.json`.
    pub fn name(self) -> &'static str {
        ["ww", "wr", "rw", "real time", "session order", "reads from", "conflict", "causal"][self as usize]
    }

    /// The text for [`Edge::kind`] that also names the object that the ordering concerns: `reads from, key 2`.
    pub fn on(self, object: &str) -> String {
        format!("{}, {object}", self.name())
    }

    /// An edge of this kind between two events.
    pub fn edge(self, from: usize, to: usize) -> Edge {
        Edge { from, to, kind: self.name().to_owned() }
    }
}

impl Edge {
    /// Decodes the kind into the relation and its object, which may be empty.
    pub fn relation(&self) -> Option<(Relation, &str)> {
        let (name, object) = self.kind.split_once(", ").unwrap_or((&self.kind, ""));
        Some((Relation::ALL.into_iter().find(|relation| relation.name() == name)?, object))
    }
}

/// Limits the anomalies that a checker explains. The first of each kind is admitted beyond the limit, because a hunt
/// would otherwise miss a new kind behind many known ones.
#[derive(Debug)]
pub struct Quota<Kind> {
    left: usize,
    seen: HashSet<Kind>,
}

impl<Kind: Eq + Hash> Quota<Kind> {
    /// A quota for this many anomalies.
    pub fn new(limit: usize) -> Quota<Kind> {
        Quota { left: limit, seen: HashSet::new() }
    }

    /// Whether to keep the next anomaly, which has this kind.
    pub fn admits(&mut self, kind: Kind) -> bool {
        let is_admitted = self.seen.insert(kind) || self.left > 0;
        self.left = self.left.saturating_sub(1);
        is_admitted
    }
}

impl Anomaly {
    /// Creates an anomaly with these events as its witness.
    pub fn new(
        kind: impl Into<String>,
        sentence: impl Into<Sentence>,
        witness: impl IntoIterator<Item = usize>,
    ) -> Anomaly {
        Anomaly {
            kind: kind.into(),
            key: None,
            sentence: sentence.into(),
            witness: witness.into_iter().collect(),
            steps: Vec::new(),
            edges: Vec::new(),
        }
    }
}

impl Verdict {
    /// A valid verdict.
    pub fn valid(checker: impl Into<String>, summary: impl Into<Sentence>) -> Verdict {
        Verdict {
            checker: checker.into(),
            valid: Valid::True,
            summary: summary.into(),
            reason: None,
            anomalies: Vec::new(),
            also_at: Vec::new(),
            counts: BTreeMap::new(),
            doubts: Vec::new(),
            rules: Vec::new(),
            remarks: Vec::new(),
            stats: BTreeMap::new(),
            parts: Vec::new(),
        }
    }

    /// An undecided verdict and why it is undecided.
    pub fn unknown(checker: impl Into<String>, reason: impl Into<Sentence>) -> Verdict {
        let reason = reason.into();
        Verdict { valid: Valid::Unknown, reason: Some(reason.clone()), ..Verdict::valid(checker, reason) }
    }

    /// An invalid verdict with these anomalies, worst first. There must be at least one.
    pub fn invalid(
        checker: impl Into<String>,
        summary: impl Into<Sentence>,
        anomalies: Vec<Anomaly>,
    ) -> Verdict {
        assert!(!anomalies.is_empty(), "an invalid verdict needs a witness");
        Verdict { valid: Valid::False, anomalies, ..Verdict::valid(checker, summary) }
    }

    /// Invalid with these anomalies, worst first, or valid if there is none.
    pub fn of(checker: impl Into<String>, anomalies: Vec<Anomaly>) -> Verdict {
        match anomalies.first() {
            None => Verdict::valid(checker, "no anomaly"),
            Some(worst) => Verdict::invalid(checker, worst.sentence.clone(), anomalies),
        }
    }

    /// Adds a statistic to the verdict. A number with the name of a [`Count`] sets that count, as it does on disk.
    pub fn stat(mut self, name: impl Into<String>, value: impl Into<Value>) -> Verdict {
        let name = name.into();
        let value = value.into();
        let count = Count::ALL.into_iter().find(|count| count.name() == name);
        if let Some(count) = count
            && let Some(number) = value.as_u64()
        {
            self.counts.insert(count, number);
        } else {
            self.stats.insert(name, value);
        }
        self
    }

    /// Sets a count.
    pub fn count(mut self, count: Count, number: usize) -> Verdict {
        self.counts.insert(count, number as u64);
        self
    }

    /// Whether the counts show that zero operations, transactions or keys were judged.
    pub fn judged_nothing(&self) -> bool {
        let judged =
            [Count::Ops, Count::Transactions].iter().filter_map(|count| self.counts.get(count)).max();
        judged.is_some_and(|&most| most == 0 || self.counts.get(&Count::Keys) == Some(&0))
    }

    /// The number of anomalies that this checker has found, which is at least the number that it explains.
    pub fn anomalies_found(&self) -> u64 {
        let best_first = [Count::Anomalies, Count::AnomaliesAtLeast, Count::Violations, Count::KeysInvalid];
        let counted = best_first.iter().find_map(|count| self.counts.get(count));
        counted.copied().unwrap_or(0).max(self.anomalies.len() as u64)
    }

    /// Records events with further anomalies that the verdict does not explain. Keeps only the first thousand.
    pub fn also_at(mut self, events: impl IntoIterator<Item = usize>) -> Verdict {
        self.also_at = events.into_iter().take(ALSO_AT_MAX).collect();
        self
    }

    /// Maps the event indices in this verdict and its parts to those of another history. Events without one are
    /// dropped.
    pub fn renumbered(mut self, index: impl Fn(usize) -> Option<usize>) -> Verdict {
        let index: &dyn Fn(usize) -> Option<usize> = &index;
        self.parts = self.parts.into_iter().map(|part| part.renumbered(index)).collect();
        for anomaly in &mut self.anomalies {
            anomaly.witness = anomaly.witness.iter().filter_map(|&at| index(at)).collect();
            anomaly.edges = std::mem::take(&mut anomaly.edges)
                .into_iter()
                .filter_map(|edge| Some(Edge { from: index(edge.from)?, to: index(edge.to)?, ..edge }))
                .collect();
        }
        self.also_at = self.also_at.into_iter().filter_map(index).collect();
        self
    }

    /// Each anomaly's steps and sentence, the reason and the summary. Excludes those of the parts.
    pub fn sentences(&self) -> impl Iterator<Item = &Sentence> {
        let anomalies =
            self.anomalies.iter().flat_map(|anomaly| anomaly.steps.iter().chain([&anomaly.sentence]));
        anomalies.chain(&self.reason).chain([&self.summary])
    }

    /// Like `sentences`, to change them.
    pub fn sentences_mut(&mut self) -> impl Iterator<Item = &mut Sentence> {
        let anomalies = self
            .anomalies
            .iter_mut()
            .flat_map(|anomaly| anomaly.steps.iter_mut().chain([&mut anomaly.sentence]));
        anomalies.chain(&mut self.reason).chain([&mut self.summary])
    }

    /// The verdict as `--json` shows it: without the fragments of its sentences, which only repeat their texts.
    pub fn without_meanings(mut self) -> Verdict {
        for sentence in self.sentences_mut() {
            *sentence = sentence.as_str().into();
        }
        self.parts = self.parts.into_iter().map(Verdict::without_meanings).collect();
        self
    }

    /// Combines several verdicts. The result is as severe as the worst of them.
    pub fn compose(checker: impl Into<String>, parts: Vec<Verdict>) -> Verdict {
        let valid = parts.iter().map(|p| p.valid).max().unwrap_or(Valid::True);
        let worst = parts.iter().find(|p| p.valid == valid);
        Verdict {
            valid,
            reason: worst.and_then(|p| p.reason.clone()),
            summary: worst.map_or_else(Sentence::default, |p| p.summary.clone()),
            parts,
            ..Verdict::valid(checker, "")
        }
    }

    /// Every anomaly of this verdict and its parts, in order.
    pub fn all_anomalies(&self) -> Vec<&Anomaly> {
        let mut all: Vec<&Anomaly> = self.anomalies.iter().collect();
        all.extend(self.parts.iter().flat_map(Verdict::all_anomalies));
        all
    }
}

impl fmt::Display for Verdict {
    /// Prints `INVALID  register: key 4 is not linearizable …`, then each further anomaly on its own line.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut anomalies = self.anomalies.iter().map(|anomaly| anomaly.sentence.as_str());
        let first = anomalies.next().unwrap_or(self.reason.as_ref().unwrap_or(&self.summary).as_str());
        write!(f, "{}  {}: {first}", self.valid.word(), self.checker)?;
        anomalies.try_for_each(|sentence| write!(f, "\n  {sentence}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_beats_unknown_beats_valid() {
        let ok = Verdict::valid("a", "fine");
        let unknown = Verdict::unknown("b", "too few ops");
        let bad = Verdict::invalid("c", "bad", vec![Anomaly::new("lost-write", "gone", [0])]);
        assert_eq!(Verdict::compose("x", vec![]).valid, Valid::True);
        assert_eq!(Verdict::compose("x", vec![ok.clone(), unknown.clone()]).valid, Valid::Unknown);
        let all = Verdict::compose("x", vec![unknown, bad, ok]);
        assert_eq!((all.valid, all.summary.as_str(), all.all_anomalies().len()), (Valid::False, "bad", 1));
    }

    #[test]
    fn json_says_true_unknown_false() {
        for (valid, text) in [(Valid::True, "true"), (Valid::Unknown, "\"unknown\""), (Valid::False, "false")]
        {
            assert_eq!(serde_json::to_string(&valid).unwrap(), text);
            assert_eq!(serde_json::from_str::<Valid>(text).unwrap(), valid);
        }
        assert!(serde_json::from_str::<Valid>("\"maybe\"").is_err());
    }

    #[test]
    fn the_kinds_of_edges_keep_their_stored_names() {
        let names = [
            (Ww, "ww"),
            (Wr, "wr"),
            (Rw, "rw"),
            (RealTime, "real time"),
            (Session, "session order"),
            (ReadsFrom, "reads from"),
            (Conflict, "conflict"),
            (Causal, "causal"),
        ];
        for (relation, name) in names {
            let edge = relation.edge(0, 1);
            assert_eq!((edge.kind.as_str(), edge.relation()), (name, Some((relation, ""))));
        }
        let edge = |kind: &str| Edge { from: 0, to: 1, kind: kind.into() };
        assert_eq!(edge(&ReadsFrom.on("key 2")).relation(), Some((ReadsFrom, "key 2")));
        assert_eq!(edge("happens before").relation(), None);
    }
}
