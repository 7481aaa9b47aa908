//! The user's own rules: the events that record their evaluations, and the totals of each rule.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{History, Op, OpRef, Process, Type};

/// The `f` of the nemesis event that records an [`Evaluation`].
const EVALUATION: &str = "rule";

/// The number of values in the details of an evaluation that are looked for elsewhere.
const VALUES_MAX: usize = 16;

/// The length from which a value is unlikely to be in a text by chance.
const LONG: usize = 3;

/// Splits a text so that numbers, decimals, UUIDs and ids such as `order-13` stay whole.
fn words(text: &str) -> impl Iterator<Item = &str> {
    let pieces = text.split(|c: char| !c.is_alphanumeric() && !matches!(c, '-' | '_' | '.'));
    pieces.map(|piece| piece.trim_matches(['-', '.']))
}

/// The length that one of these values needs to count. Beside a longer value, a short number is rare only by chance.
fn length_min<'a>(values: impl Iterator<Item = &'a String>) -> usize {
    values.map(String::len).max().unwrap_or(0).min(LONG)
}

fn mentions<T: Clone + Ord, S: AsRef<str>>(
    values: &[String],
    items: impl IntoIterator<Item = (T, S)>,
    most: usize,
) -> Vec<T> {
    let mut found = vec![Vec::new(); values.len()];
    for (item, text) in items.into_iter().take_while(|_| !values.is_empty()) {
        for (value, found) in values.iter().zip(&mut found).filter(|(_, found)| found.len() <= most) {
            let text = text.as_ref();
            if text.contains(value) && words(text).any(|word| word == value) {
                found.push(item.clone());
            }
        }
    }
    let rare = || values.iter().zip(&found).filter(|(_, found)| (1..=most).contains(&found.len()));
    let length_min = length_min(rare().map(|(value, _)| value));
    let chosen = rare().filter(|(value, _)| value.len() >= length_min).flat_map(|(_, found)| found);
    let mut items: Vec<T> = chosen.take(most).cloned().collect();
    items.sort();
    items.dedup();
    items
}

/// The demand that a rule makes of its evaluations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum RuleKind {
    /// No evaluation is false.
    #[default]
    Always,
    /// An evaluation is true within a time after the faults are healed.
    Eventually,
    /// Some evaluation is true, in some run. If none is, the test does not reach what it was meant to.
    Sometimes,
    /// The code is not reached. Reaching it counts as a false evaluation.
    Never,
}

impl RuleKind {
    /// The name in histories and reports.
    pub fn name(self) -> &'static str {
        ["always", "eventually", "sometimes", "never"][self as usize]
    }
}

/// A property that the user has stated. Its name and its kind identify it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Rule {
    /// The user's name for the rule, which may be a sentence.
    pub name: String,
    /// The demand that the rule makes.
    pub kind: RuleKind,
    /// Whether a test may leave the rule unevaluated without having a gap.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub optional: bool,
    /// The place in the user's source, such as `test.py:12`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
}

impl Rule {
    /// The advice for a test with very many rules.
    pub const ADVICE: &str = "Move ids and other values that change from a rule's name into its details.";

    /// A name in which each word with a digit is `N`.
    pub fn without_ids(name: &str) -> String {
        let general = |word| if str::contains(word, |c: char| c.is_ascii_digit()) { "N" } else { word };
        name.split(' ').map(general).collect::<Vec<_>>().join(" ")
    }

    /// A rule that is not optional and has no known source.
    pub fn new(name: impl Into<String>, kind: RuleKind) -> Rule {
        Rule { name: name.into(), kind, ..Rule::default() }
    }

    /// The fields that identify the rule.
    pub fn id(&self) -> (String, RuleKind) {
        (self.name.clone(), self.kind)
    }
}

/// The result of an [`Evaluation`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Truth {
    /// The rule exists. It was not evaluated.
    Declared,
    /// The condition was true.
    True,
    /// The condition was false.
    False,
    /// The condition could not be evaluated, for example because the database was down.
    Unknown,
}

/// One evaluation of a rule, or the last of several with the same result.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Evaluation {
    /// The rule.
    #[serde(flatten)]
    pub rule: Rule,
    /// The result.
    pub result: Truth,
    /// The number of evaluations for which this event stands.
    pub count: u64,
    /// Nanoseconds since the start of the run. The event may be recorded later.
    pub time_ns: u64,
    /// The node on which the rule was evaluated, if it was evaluated on one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// The user's evidence, or why the rule could not be evaluated.
    #[serde(default, skip_serializing_if = "Value::is_null")]
    pub details: Value,
    /// If a test program found the rule false: the text of the line of its source that did.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub assertion: String,
    /// For the last evaluation of a rule of the kind `eventually`: the time allowed, which has passed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deadline_s: Option<f64>,
}

impl Evaluation {
    /// One evaluation at time 0, without details.
    pub fn new(rule: Rule, result: Truth) -> Evaluation {
        let (time_ns, node, details, assertion, deadline_s) = Default::default();
        Evaluation { rule, result, count: 1, time_ns, node, details, assertion, deadline_s }
    }

    /// Whether this evaluation makes its run invalid.
    pub fn breaks_rule(&self) -> bool {
        self.result == Truth::False
            && match self.rule.kind {
                RuleKind::Always | RuleKind::Never => true,
                RuleKind::Eventually => self.deadline_s.is_some(),
                RuleKind::Sometimes => false,
            }
    }

    /// The details as text: a string as it is, and anything else as JSON. Empty if there are none.
    pub fn details_text(&self) -> String {
        match &self.details {
            Value::Null => String::new(),
            Value::Object(fields) if fields.is_empty() => String::new(),
            Value::String(text) => text.clone(),
            other => other.to_string(),
        }
    }

    /// The values in the details that may also occur in operations and logs: the words that have a digit, except for
    /// exit codes.
    pub fn values(&self) -> Vec<String> {
        let mut values: Vec<String> = Vec::new();
        let mut before = ["", ""];
        for word in words(&self.details_text()) {
            let is_value = word.contains(|c: char| c.is_ascii_digit()) && before != ["exit", "code"];
            before = [before[1], word];
            if is_value && values.len() < VALUES_MAX && !values.iter().any(|value| value == word) {
                values.push(word.to_owned());
            }
        }
        values
    }

    /// Of some items with their texts, those that mention a rare one of the [`values`](Evaluation::values), in their
    /// order. A value that more than `most` items mention, such as a count or a status code, identifies nothing.
    pub fn mentions<T: Clone + Ord, S: AsRef<str>>(
        &self,
        items: impl IntoIterator<Item = (T, S)>,
        most: usize,
    ) -> Vec<T> {
        mentions(&self.values(), items, most)
    }

    /// Like [`mentions`](Evaluation::mentions), for log lines. Logs are full of small numbers, so these count only if
    /// the details have no longer value, even one that no line mentions.
    pub fn mentions_in_logs<'a>(
        &self,
        lines: impl Iterator<Item = (usize, &'a str)>,
        most: usize,
    ) -> Vec<usize> {
        let mut values = self.values();
        let length_min = length_min(values.iter());
        values.retain(|value| value.len() >= length_min);
        mentions(&values, lines, most)
    }

    /// The history event that records this evaluation.
    pub fn event(&self) -> Op {
        let value = serde_json::to_value(self).expect("it holds only text, numbers and JSON");
        Op::new(EVALUATION).process(Process::Nemesis).kind(Type::Info).value(value)
    }

    /// The evaluation that an event records, if it records one.
    pub fn of(event: OpRef<'_>) -> Option<Evaluation> {
        (!event.is_client() && event.f() == EVALUATION).then(|| serde_json::from_value(event.value()).ok())?
    }

    /// The evaluations that a history records, each with the index of its event.
    pub fn all(history: &History) -> Vec<(usize, Evaluation)> {
        if !history.labels().any(|label| label.f == EVALUATION) {
            return Vec::new();
        }
        history.iter().filter_map(|event| Some((event.index(), Evaluation::of(event)?))).collect()
    }
}

/// The conclusion from all evaluations of a rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Standing {
    /// An evaluation broke the rule.
    Broken,
    /// Every attempt to evaluate the rule failed.
    NotEvaluated,
    /// The rule was evaluated, but was never true.
    NeverTrue,
    /// The rule was only declared.
    NeverReached,
    /// The rule held.
    Held,
}

impl Standing {
    /// The words in tables.
    pub fn words(self) -> &'static str {
        ["broken", "could not be evaluated", "never true", "never reached", "held"][self as usize]
    }
}

/// The evaluations of one rule in a run, or in several runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RuleTotals {
    /// The rule.
    #[serde(flatten)]
    pub rule: Rule,
    /// The number of true evaluations.
    pub true_count: u64,
    /// The number of false evaluations.
    pub false_count: u64,
    /// The number of failed attempts to evaluate the rule.
    pub unknown_count: u64,
    /// Whether an evaluation broke the rule.
    pub broken: bool,
}

impl RuleTotals {
    /// The name of the part of a verdict that judges the rules. Each broken rule is a part of that part, with the
    /// rule's name as its `checker`.
    pub const PART: &str = "rules";

    /// The kind of anomaly of a broken rule. The first event of its witness is the evaluation.
    pub const ANOMALY: &str = "broken-rule";

    /// The totals of one event.
    pub fn of(evaluation: &Evaluation) -> RuleTotals {
        let count = |result| if evaluation.result == result { evaluation.count } else { 0 };
        RuleTotals {
            rule: evaluation.rule.clone(),
            true_count: count(Truth::True),
            false_count: count(Truth::False),
            unknown_count: count(Truth::Unknown),
            broken: evaluation.breaks_rule(),
        }
    }

    /// Adds up the totals of each rule. The result is ordered by name.
    pub fn merged(totals: impl IntoIterator<Item = RuleTotals>) -> Vec<RuleTotals> {
        let mut merged: BTreeMap<_, RuleTotals> = BTreeMap::new();
        for more in totals {
            let new = || RuleTotals { rule: more.rule.clone(), ..RuleTotals::default() };
            let sum = merged.entry(more.rule.id()).or_insert_with(new);
            sum.true_count = sum.true_count.saturating_add(more.true_count);
            sum.false_count = sum.false_count.saturating_add(more.false_count);
            sum.unknown_count = sum.unknown_count.saturating_add(more.unknown_count);
            sum.broken |= more.broken;
        }
        merged.into_values().collect()
    }

    /// The conclusion from the evaluations.
    pub fn standing(&self) -> Standing {
        match self {
            RuleTotals { broken: true, .. } => Standing::Broken,
            RuleTotals { true_count: 1.., .. } => Standing::Held,
            RuleTotals { false_count: 1.., .. } => Standing::NeverTrue,
            RuleTotals { unknown_count: 1.., .. } => Standing::NotEvaluated,
            _ if self.rule.kind == RuleKind::Never => Standing::Held,
            _ => Standing::NeverReached,
        }
    }

    /// Whether the test did not reach what the rule was written for.
    pub fn is_gap(&self) -> bool {
        match self.standing() {
            Standing::NotEvaluated | Standing::NeverTrue => true,
            Standing::NeverReached => !self.rule.optional,
            Standing::Broken | Standing::Held => false,
        }
    }
}
