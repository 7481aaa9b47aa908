//! The sentences and witnesses for elements that a read lacks.

use serde_json::Value;

use super::elements::Element;
use crate::domain::calls::Calls;
use crate::history::sentence::Mark::Detail;
use crate::{Sentence, sentence};

/// The result of the reads that began after one that lacks an element.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Later {
    NoRead,
    LacksIt,
    /// Another read of the last round of final reads has the element.
    HasIt,
}

/// Describes the read that lacks the element, and those after it.
fn without(calls: &Calls<'_>, read: u32, later: Later) -> Sentence {
    let later = match later {
        Later::NoRead => "",
        Later::LacksIt => ", as did all later reads",
        Later::HasIt => " in the last round of final reads, though another read of that round has it",
    };
    sentence!("{} read the set without it at {}{later}", calls.by(read), calls.end(read))
}

/// Describes how an element became known before `read` began, as in `process 0 added it and got ok at 1.000 s`. Also
/// returns the witness, including `read`.
fn known(calls: &Calls<'_>, element: &Element, read: u32) -> (Sentence, Vec<u32>) {
    if element.acknowledged < read {
        let add = element.add(calls);
        return (sentence!("{} added it and got ok at {}", calls.by(add), calls.end(add)), vec![add, read]);
    }
    let reader = element.reader(calls);
    let known = sentence!("{} read it at {}", calls.by(reader), calls.end(reader));
    (known, vec![element.tried, reader, read])
}

/// The sentence `7 is lost: …` and its witness. `read` is the first read from which the element stays missing, and
/// `seen` is the last read that contains it, if any.
pub(super) fn lost(
    calls: &Calls<'_>,
    element: &Element,
    value: &Value,
    read: u32,
    seen: Option<u32>,
    later: Later,
) -> (Sentence, Vec<u32>) {
    let (known, witness) = known(calls, element, read);
    let seen = match seen {
        Some(at) if later != Later::HasIt => {
            sentence!(", {} last read it at {}", calls.by(at), calls.end(at))
        }
        _ => Sentence::default(),
    };
    (sentence!("{value} is lost{Detail}{known}{seen}, and {}", without(calls, read, later)), witness)
}

/// The sentence and the witness for an element that was read, never acknowledged, and is missing from `read`.
pub(super) fn dirty(
    calls: &Calls<'_>,
    element: &Element,
    value: &Value,
    read: u32,
    later: Later,
) -> (Sentence, Vec<u32>) {
    let (known, witness) = known(calls, element, read);
    let by = calls.by(element.tried);
    let without = without(calls, read, later);
    let why = sentence!("its add by {by} was never acknowledged, {known}, and {without}");
    (sentence!("{value} was read and then vanished{Detail}{why}"), witness)
}

pub(super) fn stale(calls: &Calls<'_>, element: &Element, value: &Value, read: u32) -> (Sentence, Vec<u32>) {
    let (known, witness) = known(calls, element, read);
    let without = without(calls, read, Later::NoRead);
    (sentence!("{value} was missing from a later read{Detail}{known}, and {without}"), witness)
}
