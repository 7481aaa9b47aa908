//! A checker of one object, applied to each key of a history.

use std::collections::BTreeMap;

use crate::history::Quota;
use crate::history::{OpRef, Raw, split_input};
use crate::{
    Anomaly, Budget, Checker, Count, History, Properties, Sentence, Spent, Type, Valid, Value, Verdict,
    sentence,
};

/// The maximum number of anomalies that a verdict describes.
const SHOWN: usize = 10;

/// Checks each key separately if keys were declared, or if some invocation has only a key. Otherwise pairs are treated
/// as values of a single object.
pub(super) struct ByKey<C>(pub(super) C);

impl<C: Checker> Checker for ByKey<C> {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn properties(&self) -> Properties {
        self.0.properties()
    }

    fn judges_prefixes(&self) -> bool {
        self.0.judges_prefixes()
    }

    fn judges_live_prefixes(&self) -> bool {
        self.0.judges_live_prefixes()
    }

    fn check_within(&self, history: &History, budget: &Budget) -> Verdict {
        let history = history.canonical();
        if !history.is_keyed() || !(names_key(history) || are_keys_told(history)) {
            return self.0.check_within(history, budget);
        }
        if let Some((event, _)) = inputs(history).find(|(_, (key, _))| key.is_none()) {
            let reason = format!(
                "{}: {} has no key, but other operations have one; for a single object, use --key no",
                event.name(),
                event.f()
            );
            return Verdict::unknown(self.name(), reason);
        }
        each_key(&self.0, history, budget)
            .unwrap_or_else(|spent| Verdict::unknown(self.name(), spent.to_string()))
    }
}

/// The invocations of clients, each with its input split into a key and the rest.
fn inputs(history: &History) -> impl Iterator<Item = (OpRef<'_>, (Option<Raw<'_>>, Raw<'_>))> {
    let invocations = history.iter().filter(|event| event.is_client() && event.kind() == Type::Invoke);
    invocations.map(|event| (event, split_input(true, event.f(), event.raw())))
}

/// Whether some invocation other than a `delete` has only a key.
fn names_key(history: &History) -> bool {
    inputs(history).any(|(event, input)| event.f() != "delete" && matches!(input, (Some(_), Raw::Null)))
}

/// Whether keys were declared, and every invocation has one.
fn are_keys_told(history: &History) -> bool {
    history.keys_are_stated() && inputs(history).all(|(_, (key, _))| key.is_some())
}

/// The worst verdict of all keys, with their counts added up.
fn each_key(checker: &dyn Checker, history: &History, budget: &Budget) -> Result<Verdict, Spent> {
    let _parts = budget.lease(2 * history.memory_bytes() + 4 * history.len() * size_of::<usize>())?;
    let keys = history.by_key();
    let mut all = Verdict::valid(checker.name(), format!("no anomaly; keys judged: {}", keys.len()));
    let mut sums = BTreeMap::<String, u64>::new();
    let mut quota = Quota::new(SHOWN);
    for (key, events) in &keys {
        match budget.ask() {
            Err(_) if all.valid == Valid::False => break,
            asked => asked?,
        }
        let key = key.to_value();
        let verdict = checker.check_within(&history.object_of(events, true), budget);
        let verdict = verdict.renumbered(|at| Some(events[at]));
        if verdict.valid > all.valid {
            all.valid = verdict.valid;
            all.summary = on_key(&key, &verdict.summary);
            all.reason = verdict.reason.map(|reason| on_key(&key, &reason));
        }
        for anomaly in verdict.anomalies {
            if quota.admits(anomaly.kind.clone()) {
                let sentence = on_key(&key, &anomaly.sentence);
                all.anomalies.push(Anomaly { key: Some(key.clone()), sentence, ..anomaly });
            }
        }
        for (count, number) in verdict.counts {
            let sum = all.counts.entry(count).or_default();
            *sum = sum.saturating_add(number);
        }
        for (name, stat) in verdict.stats {
            if let Some(number) = stat.as_u64() {
                let sum = sums.entry(name).or_default();
                *sum = sum.saturating_add(number);
            }
        }
    }
    all.stats.extend(sums.into_iter().map(|(name, sum)| (name, sum.into())));
    Ok(all.count(Count::Keys, keys.len()))
}

fn on_key(key: &Value, sentence: &Sentence) -> Sentence {
    sentence!("on {}, {sentence}", Sentence::key(key))
}
