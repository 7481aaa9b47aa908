//! The conditions under which a history from another tool can be judged in parts.
//!
//! The general reader and the checkers infer some conventions from a whole file, whereas the passes over a long history
//! take each event as it is written. So the file must follow no convention that has to be inferred.

use crate::history::OpRef;
use crate::judge::{division, recording};
use crate::{Division, History, Op, Type};

/// Whether a history with this beginning may be divided so. The passes for logs, balances and elements rely on the
/// operations being those of a run.
pub(super) fn allows(division: Division, beginning: &History) -> bool {
    let is_by_keys = matches!(division, Division::Keys | Division::Transactions);
    (is_by_keys || beginning.is_of_run() && beginning.initial().is_none())
        && is_plain(division, beginning, beginning)
}

/// Whether the event at this index is the same as the general reader has made of it, as far as that is known.
pub(super) fn is_read_alike(beginning: &History, index: usize, event: OpRef<'_>) -> bool {
    // The mark of a run that was cut off may have been appended to the beginning.
    index >= beginning.len()
        || beginning.get(index).marks_cut_off()
        || beginning.get(index).to_op() == Op { index, ..event.to_op() }
}

/// Whether a part means the same by itself as in its history. It has only the functions of the beginning, which chose
/// the checker, and each operation has the same function and keys in its invocation and in its result.
pub(super) fn is_plain(division: Division, beginning: &History, part: &History) -> bool {
    let keys = |event: OpRef<'_>| {
        let mut keys = Vec::new();
        division::keys_in(division, event.raw(), |key| keys.push(key));
        keys
    };
    let pairs = part.pairs();
    let is_plain_result = |result: OpRef<'_>| {
        let invocation = pairs.of(result.index()).map(|at| part.get(at));
        invocation.is_some_and(|it| it.f() == result.f() && keys(it) == keys(result))
    };
    let mut results = part.iter().filter(|event| event.is_client() && event.kind() == Type::Ok);
    part.event_counts().all(|events| beginning.labels().any(|label| label.f == events.f))
        && (part.is_of_run() || results.all(is_plain_result))
        && recording::doubt(part).is_none()
}
