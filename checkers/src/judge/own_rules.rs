//! Judges the user's own rules, by the evaluations that a history records.

use std::collections::BTreeMap;

use crate::history::sentence::Mark::Detail;
use crate::history::text::{count, one_line, printable};
use crate::history::{Evaluation, RuleKind, RuleTotals, Standing, Truth};
use crate::{Anomaly, History, Sentence, Type, Valid, Verdict, sentence};

/// The `f` of the event that records a failure of the test itself, and the name of the verdict on it.
pub(super) const TEST_ERROR: &str = "test-error";

/// The number of operations that a witness shows for the values in a rule's details.
const MENTIONS_MAX: usize = 6;

/// The number of broken rules for which the history is searched for such operations.
const EXPLAINED_MAX: usize = 10;

/// The length at which details are cut in a sentence. The event has all of them.
const DETAILS_CHARS: usize = 400;

/// The verdict on the rules; `None` if the history records none.
pub(super) fn judge(history: &History) -> Option<Verdict> {
    let evaluations = Evaluation::all(history);
    evaluations.first()?;
    let totals = RuleTotals::merged(evaluations.iter().map(|(_, evaluation)| RuleTotals::of(evaluation)));
    let mut parts = Vec::new();
    let mut by_rule = BTreeMap::<_, Vec<_>>::new();
    for (event, evaluation) in &evaluations {
        let earlier: &mut Vec<&Evaluation> = by_rule.entry(evaluation.rule.id()).or_default();
        if evaluation.breaks_rule()
            && !earlier.iter().any(|other| other.breaks_rule() && other.assertion == evaluation.assertion)
        {
            let mut anomaly = anomaly(history, *event, evaluation, parts.len() < EXPLAINED_MAX);
            // A rule from a file may be a command that cannot succeed at all.
            let is_of_file = evaluation.rule.source.is_none() && !earlier.is_empty();
            if is_of_file && totals.iter().any(|of| of.rule == evaluation.rule && of.true_count == 0) {
                anomaly.sentence.push("; it never held in this run, so check the rule too");
            }
            parts.push(Verdict::of(&evaluation.rule.name, vec![anomaly]));
        }
        earlier.push(evaluation);
    }
    for ((name, _), results) in by_rule {
        parts.extend(doubt(&results, history.is_cut_off()).map(|why| Verdict::unknown(name, why)));
    }
    if history.is_cut_off() && evaluations.iter().all(|(_, evaluation)| evaluation.result == Truth::Declared)
    {
        parts.push(Verdict::unknown(RuleTotals::PART, "the run was cut off before any rule was evaluated"));
    }
    let mut verdict = Verdict::compose(RuleTotals::PART, parts);
    if verdict.valid == Valid::True {
        verdict.summary = summary(&totals).into();
    }
    verdict.rules = totals;
    Some(verdict)
}

/// An unknown verdict if the test itself failed.
pub(super) fn judge_test(history: &History) -> Option<Verdict> {
    let error = super::recorded(history, TEST_ERROR, "error")?;
    Some(Verdict::unknown(TEST_ERROR, printable(error.as_str()?)))
}

/// Whether this is the verdict on the rules, and at least one of them was evaluated. A rule of the kind `never` reports
/// only its violation, so its declaration is all that a system shows whose workload is one of its own services.
pub(super) fn has_evaluated(part: &Verdict, history: &History) -> bool {
    let has_no_clients = || history.iter().all(|event| !event.is_client());
    part.rules.iter().any(|rule| rule.true_count > 0 || rule.false_count > 0)
        || part.rules.iter().any(|totals| totals.rule.kind == RuleKind::Never) && has_no_clients()
}

/// Why the events of one rule leave open whether it holds, if they do.
fn doubt(results: &[&Evaluation], is_cut_off: bool) -> Option<String> {
    let last = results.iter().rfind(|evaluation| evaluation.result != Truth::Declared).or(results.last())?;
    let name = printable(&last.rule.name);
    let error = details(last);
    if last.result == Truth::Unknown
        && results.iter().all(|evaluation| matches!(evaluation.result, Truth::Declared | Truth::Unknown))
    {
        return Some(format!("the rule \"{name}\" could not be evaluated even once: {error}"));
    }
    if let Some(end) = results.iter().find(|end| end.result == Truth::Unknown && end.deadline_s.is_some()) {
        let when =
            if end.rule.kind == RuleKind::Eventually { "at its deadline" } else { "after the recovery" };
        let place = end.node.as_ref().map(|node| format!(" on {}", printable(node))).unwrap_or_default();
        return Some(format!("the rule \"{name}\" could not be evaluated{place} {when}: {}", details(end)));
    }
    match (last.rule.kind, last.result, last.deadline_s) {
        (RuleKind::Eventually, Truth::Declared | Truth::False | Truth::Unknown, None) if is_cut_off => {
            Some(format!("the run was cut off before the rule \"{name}\" held"))
        }
        _ => None,
    }
}

fn summary(totals: &[RuleTotals]) -> String {
    let held = totals.iter().filter(|rule| rule.standing() == Standing::Held).count();
    let evaluations = totals
        .iter()
        .fold(0, |sum: u64, rule| sum.saturating_add(rule.true_count).saturating_add(rule.false_count));
    let mut summary = format!("{} held in {}", count(held, "rule"), count(evaluations, "evaluation"));
    for standing in [Standing::NeverTrue, Standing::NeverReached] {
        match totals.iter().filter(|rule| rule.is_gap() && rule.standing() == standing).count() {
            0 => {}
            gaps => summary += &format!(", {gaps} {}", standing.words()),
        }
    }
    summary
}

/// The details on one line.
fn details(evaluation: &Evaluation) -> String {
    one_line(&evaluation.details_text(), DETAILS_CHARS)
}

fn anomaly(history: &History, event: usize, evaluation: &Evaluation, with_mentions: bool) -> Anomaly {
    let Evaluation { rule, time_ns, node, .. } = evaluation;
    let time = Sentence::time(*time_ns);
    let happened = match (rule.kind, evaluation.deadline_s) {
        (RuleKind::Eventually, Some(within_s)) => {
            sentence!("was still false at {time}, {within_s} s after healing")
        }
        (RuleKind::Never, _) => sentence!("must never be reached, and was at {time}"),
        _ => sentence!("was broken at {time}"),
    };
    let mut sentence = sentence!("the rule \"{}\" {happened}", printable(&rule.name));
    if let Some(node) = node {
        sentence.push(format!(" on {}", printable(node)));
    }
    if let Some(source) = &rule.source {
        sentence.push(format!(" ({})", printable(source)));
    }
    let details = details(evaluation);
    if !details.is_empty() {
        sentence.push(sentence!("{Detail}{details}"));
    }
    let pairs = history.pairs();
    // The last event of each operation that began before the rule was broken.
    let operations = history
        .iter()
        .filter(|event| event.is_client())
        .filter(|event| event.kind() != Type::Invoke || pairs.of(event.index()).is_none())
        .filter(|last| pairs.of(last.index()).unwrap_or(last.index()) < event);
    let texts = operations.map(|last| (last.index(), last.values_text(&pairs)));
    let mentions = if with_mentions { evaluation.mentions(texts, MENTIONS_MAX) } else { Vec::new() };
    let events = mentions.iter().flat_map(|&last| pairs.of(last).into_iter().chain([last]));
    let mut anomaly = Anomaly::new(RuleTotals::ANOMALY, sentence, [event].into_iter().chain(events));
    anomaly.steps = mentions.iter().map(|&last| history.get(last).proof_step(&pairs)).collect();
    anomaly
}
