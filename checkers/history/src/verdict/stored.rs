//! The JSON of a verdict. Its format is older than most fields of [`Verdict`], and keeps them among the `stats`.

use std::collections::{BTreeMap, BTreeSet};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{Anomaly, Count, Valid, Verdict};
use crate::sentence::Fragment;
use crate::{Doubt, Sentence, Subject};

const ALSO_AT: &str = "also_at";
const DOUBTS: &str = "doubts";
/// The subjects of the open doubts. Older verdicts have only these.
const LACKS: &str = "lacks";
const RULES: &str = "rules";
const SENTENCES: &str = "sentences";

#[derive(Serialize, Deserialize)]
pub(super) struct Stored {
    checker: String,
    valid: Valid,
    summary: Sentence,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    reason: Option<Sentence>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    anomalies: Vec<Anomaly>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    stats: BTreeMap<String, Value>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    parts: Vec<Verdict>,
}

impl Verdict {
    /// The statistics and the counts, under their stored names.
    pub fn figures(&self) -> BTreeMap<String, Value> {
        let mut figures = self.stats.clone();
        for (count, number) in &self.counts {
            figures.insert(count.name().to_owned(), json!(number));
        }
        figures
    }

    /// Whether the texts alone would lose something. The parts store the sentences that were copied from them.
    fn needs_fragments(&self) -> bool {
        let mut with_meanings = self.sentences().filter(|sentence| sentence.meanings().next().is_some());
        self.anomalies.iter().any(|anomaly| !anomaly.sentence.is_opaque())
            || with_meanings.any(|sentence| self.in_parts(sentence.as_str()) != Some(sentence))
    }

    /// The sentence with this text and known meanings in the verdict's parts.
    fn in_parts(&self, text: &str) -> Option<&Sentence> {
        self.parts.iter().find_map(|part| {
            let own = part.sentences().find(|sentence| !sentence.is_opaque() && sentence.as_str() == text);
            own.or_else(|| part.in_parts(text))
        })
    }
}

impl From<Verdict> for Stored {
    fn from(verdict: Verdict) -> Stored {
        let mut stats = verdict.figures();
        if !verdict.also_at.is_empty() {
            let events = Vec::from_iter(verdict.also_at.iter().map(usize::to_string));
            stats.insert(ALSO_AT.to_owned(), json!(events.join(" ")));
        }
        if !verdict.doubts.is_empty() {
            stats.insert(DOUBTS.to_owned(), json!(verdict.doubts));
        }
        let open = verdict.doubts.iter().filter(|doubt| !doubt.accepted);
        let lacks = BTreeSet::from_iter(open.map(|doubt| doubt.name.subject));
        if !lacks.is_empty() {
            stats.insert(LACKS.to_owned(), json!(lacks));
        }
        if !verdict.rules.is_empty() {
            stats.insert(RULES.to_owned(), json!(verdict.rules));
        }
        if verdict.needs_fragments() {
            let mut by_text = BTreeMap::new();
            for sentence in verdict.sentences() {
                by_text.entry(sentence.as_str()).or_insert_with(|| sentence.fragments());
            }
            stats.insert(SENTENCES.to_owned(), json!(Vec::from_iter(by_text.into_values())));
        }
        let Verdict { checker, valid, summary, reason, anomalies, parts, .. } = verdict;
        Stored { checker, valid, summary, reason, anomalies, stats, parts }
    }
}

impl From<Stored> for Verdict {
    fn from(stored: Stored) -> Verdict {
        let Stored { checker, valid, summary, reason, anomalies, mut stats, parts } = stored;
        let mut verdict = Verdict { valid, reason, anomalies, parts, ..Verdict::valid(checker, summary) };
        for count in Count::ALL {
            if let Some(number) = take(&mut stats, count.name()) {
                verdict.counts.insert(count, number);
            }
        }
        let events: String = take(&mut stats, ALSO_AT).unwrap_or_default();
        verdict.also_at = events.split(' ').flat_map(str::parse).collect();
        let lacks: Vec<Subject> = take(&mut stats, LACKS).unwrap_or_default();
        let unnamed = lacks.into_iter().map(|subject| Doubt::new(subject, "", verdict.summary.as_str()));
        verdict.doubts = take(&mut stats, DOUBTS).unwrap_or_else(|| unnamed.collect());
        verdict.rules = take(&mut stats, RULES).unwrap_or_default();
        let sentences: Vec<Vec<Fragment>> = take(&mut stats, SENTENCES).unwrap_or_default();
        verdict.stats = stats;

        let mut by_text = BTreeMap::new();
        for sentence in sentences.into_iter().map(Sentence::from_iter) {
            by_text.insert(sentence.as_str().to_owned(), sentence);
        }
        for text in verdict.sentences().map(Sentence::as_str) {
            if !by_text.contains_key(text)
                && let Some(copied) = verdict.in_parts(text)
            {
                by_text.insert(text.to_owned(), copied.clone());
            }
        }
        for sentence in verdict.sentences_mut() {
            if let Some(known) = by_text.get(sentence.as_str()) {
                *sentence = known.clone();
            }
        }
        verdict
    }
}

/// Removes a field from the statistics. A value of another type stays: another crate's checker may use the same name.
fn take<T: DeserializeOwned>(stats: &mut BTreeMap<String, Value>, name: &str) -> Option<T> {
    let field = T::deserialize(stats.get(name)?).ok()?;
    stats.remove(name);
    Some(field)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sentence::Mark::{AfterKey, Detail};
    use crate::{Process, RuleTotals, sentence};

    fn stored_and_loaded(verdict: &Verdict) -> (Value, Verdict) {
        let stored = json!(verdict);
        let loaded = Verdict::deserialize(&stored).unwrap();
        (stored, loaded)
    }

    #[test]
    fn sentences_are_stored_as_text_and_once_as_fragments() {
        let key = Sentence::key(&json!("a: b"));
        let process = Sentence::process(Process::Client(3));
        let lost = Anomaly::new("lost", sentence!("{key}{AfterKey}7 is lost{Detail}{process} added it"), [0]);
        let verdict = Verdict::compose("run", vec![Verdict::of("set", vec![lost])]);
        let text = r#"key "a: b": 7 is lost: process 3 added it"#;
        let fragments = json!([
            {"text": "key \"a: b\"", "key": "a: b"},
            {"text": ": ", "mark": "after_key"},
            {"text": "7 is lost"},
            {"text": ": ", "mark": "detail"},
            {"text": "process 3", "process": 3},
            {"text": " added it"},
        ]);
        let part = json!({
            "checker": "set", "valid": false, "summary": text, "stats": {"sentences": [fragments]},
            "anomalies": [{"kind": "lost", "sentence": text, "witness": [0]}],
        });
        let (stored, loaded) = stored_and_loaded(&verdict);
        assert_eq!(stored, json!({"checker": "run", "valid": false, "summary": text, "parts": [part]}));
        assert_eq!(loaded, verdict);
        assert_eq!(json!(verdict.without_meanings())["parts"][0].get("stats"), None);
    }

    #[test]
    fn only_a_sentence_that_was_a_string_is_loaded_as_opaque() {
        for sentence in [Sentence::from("process 3: gone"), sentence!("process 3: gone")] {
            let verdict = Verdict::of("own", vec![Anomaly::new("lost", sentence.clone(), [0])]);
            let (_, loaded) = stored_and_loaded(&verdict);
            assert_eq!(loaded.anomalies[0].sentence.is_opaque(), sentence.is_opaque());
        }
    }

    /// Regression: a checker that reported no operations in this way was not held to have judged nothing.
    #[test]
    fn a_statistic_with_the_name_of_a_count_is_that_count() {
        let verdict = Verdict::valid("own", "fine").stat("ops", 0);
        assert!(verdict.judged_nothing());
        assert_eq!(stored_and_loaded(&verdict).1, verdict);
    }

    #[test]
    fn the_other_fields_are_stored_among_the_statistics() {
        let mut verdict = Verdict::valid("set", "fine").count(Count::Ops, 9).also_at([4, 7]).stat("reads", 2);
        verdict.doubts.push(Doubt::new(Subject::Refusals, "pay", "it is refused"));
        verdict.rules.push(RuleTotals::default());
        let (stored, loaded) = stored_and_loaded(&verdict);
        let doubts = json!([{"name": "refusals:pay", "sentence": "it is refused", "accepted": false}]);
        let stats = json!({
            "ops": 9, "also_at": "4 7", "reads": 2, "lacks": ["acceptance"], "doubts": doubts, "rules": verdict.rules,
        });
        assert_eq!(stored["stats"], stats);
        assert_eq!(loaded, verdict);
    }

    #[test]
    fn a_verdict_from_before_doubts_had_names_keeps_their_subjects() {
        let stored =
            json!({"checker": "c", "valid": "unknown", "summary": "no kill", "stats": {"lacks": ["fault"]}});
        let verdict = Verdict::deserialize(&stored).unwrap();
        assert_eq!(verdict.doubts, [Doubt::new(Subject::Fault, "", "no kill")]);
    }

    #[test]
    fn a_statistic_that_only_shares_the_name_of_a_field_is_kept() {
        let verdict = Verdict::valid("own", "fine").stat("keys", json!(["a"])).stat("rules", 3);
        assert_eq!(stored_and_loaded(&verdict).1, verdict);
    }
}
