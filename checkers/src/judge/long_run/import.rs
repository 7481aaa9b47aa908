//! The conditions under which a history from another tool can be judged in parts.
//!
//! The general reader and the checkers infer some conventions from a whole file, whereas the passes over a long history
//! take each event as it is written. So the file must follow no convention that has to be inferred.

use super::division::Division;
use crate::history::{Does, Kind, OpRef, Raw, Scan};
use crate::judge::live::window::Scope;
use crate::judge::{Judge, recording};
use crate::{History, Op, Type};

/// The division for a history with this beginning; `None` if this judge needs all of it at once.
pub(super) fn division(judge: &Judge, beginning: &History) -> Option<Division> {
    let [checker] = judge.checkers() else { return None };
    let scope = match checker.name() {
        "linearizable-registers" | "linearizable-kv" if beginning.is_keyed() => Scope::Keys,
        "append" | "rw-register" => Scope::StepsOnKeys,
        _ => return None,
    };
    Some(Division::Keys(scope)).filter(|&division| is_plain(division, beginning, beginning))
}

/// Whether the event at this index is the same as the general reader has made of it, as far as that is known.
pub(super) fn is_read_alike(beginning: &History, index: usize, event: OpRef<'_>) -> bool {
    index >= beginning.len() || beginning.get(index).to_op() == Op { index, ..event.to_op() }
}

/// Whether a part means the same by itself as in its history. It has only the functions of the beginning, which chose
/// the checker, and each operation has the same function and integer keys in its invocation and in its result.
pub(super) fn is_plain(division: Division, beginning: &History, part: &History) -> bool {
    let Division::Keys(scope) = division else { return false };
    let keys = |event: OpRef<'_>| {
        let mut keys = Vec::new();
        scope.keys_of(event, |key| keys.push(key));
        keys
    };
    let pairs = part.pairs();
    let is_plain_operation = |invocation: OpRef<'_>| {
        let named = keys(invocation);
        let result = pairs.of(invocation.index()).map(|at| part.get(at)).filter(|end| end.kind() == Type::Ok);
        is_complete(scope, invocation, named.len())
            && result.is_none_or(|result| result.f() == invocation.f() && keys(result) == named)
    };
    let is_known = |f: &str| beginning.labels().any(|label| label.f == f);
    part.event_counts().all(|events| is_known(events.f))
        && part
            .iter()
            .filter(|event| event.is_client() && event.kind() == Type::Invoke)
            .all(is_plain_operation)
        && part.habits().is_empty()
        && recording::doubt(part).is_none()
}

/// Whether an invocation with this many integer keys has no other keys, and does not leave the value that it writes to
/// its completion.
fn is_complete(scope: Scope, invocation: OpRef<'_>, keys: usize) -> bool {
    match (scope, invocation.raw().pair()) {
        (Scope::Keys, Some((Raw::Int(_), value))) => {
            let written = value.pair().map_or(value, |(_, new)| new);
            written != Raw::Null || matches!(Kind::of(invocation.f()), Some(Kind::Read | Kind::Delete))
        }
        (Scope::Keys, _) => false,
        _ => {
            let steps = || invocation.raw().items().into_iter().flatten();
            steps().count() == keys && !steps().any(writes_null)
        }
    }
}

fn writes_null(step: Raw<'_>) -> bool {
    matches!(step, Raw::Text(text) if text.ends_with(b",null]") && Scan::new(text).begin_mop() != Some(Does::Read))
}
