//! Parses an invocation and its completion into an operation: a key, an input and an outcome. All checkers of objects
//! use this module, and checkers of transactions use it for single operations.
//!
//! [`History::keying`](crate::History::keying) decides for the whole history whether operations have keys. If so, an
//! invocation names its key: `["x", 1]`, or just `"x"` if there is no argument. A completion may repeat or omit the
//! key, and a read may name its key only in the completion.

use crate::history::{OpRef, Raw, adds, split_input, split_output};
use crate::model::{Outcome, RawCall};
use crate::{Anomaly, History, Type, Valid, Verdict, sentence};

/// Whether the function stores its argument. Excludes `add`, which may increment a counter and return the sum.
#[inline]
fn puts(f: &str) -> bool {
    matches!(f, "write" | "put" | "enqueue" | "enq" | "push" | "offer" | "insert" | "send")
}

/// The operation that an invocation and its completion record, and its key.
#[inline(always)]
pub(crate) fn operation<'h>(
    keyed: bool,
    invocation: OpRef<'h>,
    completion: Option<OpRef<'h>>,
) -> (Option<Raw<'h>>, RawCall<'h>) {
    parse(keyed, invocation, completion, puts)
}

/// Like [`operation`], for objects other than counters. Here the server may also choose the element of an `add`.
pub(crate) fn operation_on_elements<'h>(
    keyed: bool,
    invocation: OpRef<'h>,
    completion: Option<OpRef<'h>>,
) -> (Option<Raw<'h>>, RawCall<'h>) {
    parse(keyed, invocation, completion, inserts)
}

pub(crate) fn inserts(f: &str) -> bool {
    puts(f) || adds(f)
}

#[inline(always)]
fn parse<'h>(
    keyed: bool,
    invocation: OpRef<'h>,
    completion: Option<OpRef<'h>>,
    puts: impl Fn(&str) -> bool,
) -> (Option<Raw<'h>>, RawCall<'h>) {
    let f = invocation.f();
    let (mut key, mut input) = split_input(keyed, f, invocation.raw());
    let outcome = match completion.map(|c| (c.kind(), c)) {
        Some((Type::Fail, c)) => Outcome::Fail(c.error()),
        Some((kind, c)) if kind == Type::Ok || matches!(input, Raw::Null) && puts(f) => {
            // If the invocation has an argument but no key, the completion has no key either.
            let (late, output) =
                split_output(keyed && (key.is_some() || matches!(input, Raw::Null)), key, c.raw());
            key = key.or(late);
            // A write without an argument that returns a value: the server chose the value to store.
            if matches!(input, Raw::Null) && !matches!(output, Raw::Null | Raw::Bool(_)) && puts(f) {
                input = output;
            }
            if kind == Type::Ok { Outcome::Ok(output) } else { Outcome::Unknown }
        }
        _ => Outcome::Unknown,
    };
    (key, RawCall { f, input, outcome })
}

/// Anomalies that say that a value was never written.
const PHANTOMS: [&str; 3] = ["phantom-read", "phantom-dequeue", "thin-air-read"];

/// Removes the phantoms that a write with an unrecorded value could explain. The verdict becomes unknown if no anomaly
/// is left.
pub(crate) fn excuse_phantoms(mut verdict: Verdict, history: &History) -> Verdict {
    if !verdict.all_anomalies().iter().any(|anomaly| PHANTOMS.contains(&anomaly.kind.as_str())) {
        return verdict;
    }
    let writes = unrecorded_writes(history);
    let Some(&(mut write, _)) = writes.first() else { return verdict };
    let excuse = |anomaly: &Anomaly| {
        let end = *anomaly.witness.iter().max().filter(|_| PHANTOMS.contains(&anomaly.kind.as_str()))?;
        let fits = |key: Option<Raw<'_>>| {
            key.zip(anomaly.key.as_ref()).is_none_or(|(key, read)| key.to_value() == *read)
        };
        writes.iter().find(|&&(write, key)| fits(key) && (write.index() < end || !history.has_real_time()))
    };
    verdict.anomalies.retain(|anomaly| excuse(anomaly).inspect(|found| write = found.0).is_none());
    verdict.parts = verdict.parts.into_iter().map(|part| excuse_phantoms(part, history)).collect();
    if !verdict.all_anomalies().is_empty() {
        return verdict;
    }
    let reason = sentence!(
        "a value was read that only the {} of {} can have written, whose value and outcome are not \
         recorded: record the value in its invocation or its info",
        write.f(),
        write.name()
    );
    Verdict { valid: Valid::Unknown, summary: reason.clone(), reason: Some(reason), ..verdict }
}

/// The writes with unknown outcomes whose values the server chose, with their keys. If clients supply their values and
/// no completion supplies one, a write of null is taken literally.
fn unrecorded_writes(history: &History) -> Vec<(OpRef<'_>, Option<Raw<'_>>)> {
    let (pairs, keyed) = (history.pairs(), history.is_keyed());
    let (mut writes, mut by_client, mut by_server) = (Vec::new(), false, false);
    for event in
        history.iter().filter(|event| event.is_client() && event.kind() == Type::Invoke && inserts(event.f()))
    {
        let (key, call) =
            operation_on_elements(keyed, event, pairs.of(event.index()).map(|at| history.get(at)));
        match (split_input(keyed, call.f, event.raw()).1, call.input, call.outcome) {
            (_, Raw::Null, Outcome::Unknown) => writes.push((event, key)),
            (_, Raw::Null, _) => {}
            (Raw::Null, ..) => by_server = true,
            _ => by_client = true,
        }
    }
    if by_client && !by_server { Vec::new() } else { writes }
}
