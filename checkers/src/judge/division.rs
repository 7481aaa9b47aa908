//! Derives the [`Division`] of a judge from those of its checkers, and finds the keys by which it divides a history.

use std::hash::{DefaultHasher, Hasher as _};

use super::Judge;
use crate::history::{Does, OpRef, Raw, Scan};
use crate::operations::inserts;
use crate::registry::Facts;
use crate::{Division, History, Properties, Type, models};

impl Judge {
    /// The division for a history with operations like these. With `is_live`, a violation that the live checker finds
    /// in a part is one of the whole history. Otherwise, the history is valid if and only if every part is.
    pub(super) fn division(&self, sample: &History, is_live: bool) -> Division {
        let promised = self.promise.as_ref().and_then(|model| {
            let facts = Facts::of(sample);
            Some((model.checker(&facts).ok()?.build)(&facts))
        });
        let all =
            promised.iter().chain(&self.checkers[usize::from(self.promise.is_some())..]).map(Box::as_ref);
        let checkers = all.filter(|&it| !models::only_counts(it) && (!is_live || it.judges_live_prefixes()));
        // If a local checker accepts every part, it accepts the whole, and so do the checkers that it implies.
        let local = checkers.clone().filter(|it| !it.properties().spans_parts);
        let implied = Vec::from_iter(local.flat_map(|it| it.implies().iter().copied()));
        let divisions = checkers.map(|checker| {
            let Properties { division, spans_parts, .. } = checker.properties();
            if is_live || !spans_parts || implied.contains(&checker.name()) {
                division
            } else {
                Division::Whole
            }
        });
        divisions.reduce(|one, other| if one == other { one } else { Division::Whole }).unwrap_or_default()
    }
}

/// The number that stands for a key. Keys with the same number stay in the same part, which is always sound.
fn number(key: Raw<'_>) -> Option<i64> {
    match key {
        Raw::Int(key) => Some(key),
        // A checker may take "1" and 1 for the same key, since the names in a JSON object are strings.
        Raw::Text([b'"', text @ .., b'"']) => {
            str::from_utf8(text).ok().and_then(|text| text.parse().ok()).or_else(|| {
                let mut hasher = DefaultHasher::new();
                hasher.write(text);
                Some(hasher.finish() as i64)
            })
        }
        _ => None,
    }
}

pub(super) fn steps(transaction: Raw<'_>) -> impl Iterator<Item = Raw<'_>> {
    transaction.items().into_iter().flatten()
}

pub(super) fn key_of_step(step: Raw<'_>) -> Option<i64> {
    number(step.items()?.nth(1)?)
}

/// Calls `each` with the keys in a value, if the division is by keys or transactions.
pub(super) fn keys_in(division: Division, value: Raw<'_>, each: impl FnMut(i64)) {
    match division {
        Division::Keys => value.pair().and_then(|(key, _)| number(key)).into_iter().for_each(each),
        Division::Transactions => steps(value).filter_map(key_of_step).for_each(each),
        _ => {}
    }
}

/// Calls `each` with the keys that an event of a client adds to its operation.
pub(super) fn keys_of(division: Division, event: OpRef<'_>, each: impl FnMut(i64)) {
    match (division, event.kind()) {
        (Division::Logs, _) if event.f() == "poll" => {
            let logs = steps(event.raw()).filter_map(|step| step.pair()?.1.entries()).flatten();
            logs.filter(|(_, messages)| *messages != Raw::Text(b"[]"))
                .filter_map(|it| number(it.0))
                .for_each(each);
        }
        (Division::Logs, Type::Invoke) if event.f() == "send" => {
            keys_in(Division::Transactions, event.raw(), each)
        }
        (_, Type::Invoke) => keys_in(division, event.raw(), each),
        _ => {}
    }
}

/// Whether an invocation has the form that the division needs. It names all its keys, and does not leave the value that
/// it writes to its completion: checkers infer that convention from the whole history.
pub(super) fn fits(division: Division, invocation: OpRef<'_>) -> bool {
    let (f, value) = (invocation.f(), invocation.raw());
    let has_keys = || value.items().is_some() && steps(value).all(|step| key_of_step(step).is_some());
    match division {
        Division::Keys => value.pair().is_some_and(|(key, value)| {
            let written = value.pair().filter(|_| f == "cas").map_or(value, |(_, new)| new);
            let writes = || inserts(f) || f == "cas" || Does::of(f.as_bytes()) == Some(Does::Append);
            number(key).is_some() && !(written == Raw::Null && writes())
        }),
        Division::Transactions => has_keys() && !steps(value).any(writes_null),
        Division::Logs => match f {
            "send" => has_keys(),
            "poll" => steps(value).all(|step| key_of_step(step).is_none()),
            _ => f == "assign",
        },
        _ => true,
    }
}

fn writes_null(step: Raw<'_>) -> bool {
    let is_write = |text| Scan::new(text).begin_mop().is_some_and(|does| does != Does::Read);
    matches!(step, Raw::Text(text) if text.ends_with(b",null]") && is_write(text))
}
