//! Keys that a recorder wrote both beside and inside values.

use super::keying::takes_no_argument;
use super::{History, Kind, OpRef, Raw, Type};

/// Drops the second key from `[key, [key, value]]`, if every list in the history repeats its key. Returns whether it did.
pub(super) fn drop_repeated_keys(history: &mut History) -> bool {
    let of_registers = history.labels().all(|label| label.kind != Type::Ok || Kind::of(label.f).is_some());
    let fits = |event: OpRef<'_>| {
        let value = event.raw().pair().map_or(event.raw(), |(_, value)| value);
        let is_read = event.kind() == Type::Invoke && takes_no_argument(event.f());
        value.items().is_none() || is_read || event.f() == "cas" || inner(event).is_some()
    };
    // A set of two elements, or the old value of a cas, may begin with the key by chance.
    let repeats = |event: OpRef<'_>| {
        inner(event).is_some() && (event.kind() == Type::Invoke || of_registers && event.f() != "cas")
    };
    let clients = || history.iter().filter(|event| event.is_client());
    if !clients().any(repeats) || !clients().all(fits) {
        return false;
    }
    for at in 0..history.len() {
        if let Some(value) = inner(history.get(at)).map(Raw::to_value) {
            history.records[at].value = history.arena.encode(&value);
        }
    }
    true
}

/// The `[key, value]` in `[key, [key, value]]`. In a cas of `[key, [old, new]]`, `old` may equal the key by chance.
fn inner(event: OpRef<'_>) -> Option<Raw<'_>> {
    let Raw::Text([.., b']', b']']) = event.raw() else { return None };
    let (key, inner) = event.raw().pair().filter(|_| event.is_client())?;
    let (again, value) = inner.pair()?;
    let is_result = event.kind() != Type::Invoke && matches!(value, Raw::Bool(_));
    let is_change = event.f() == "cas" && !is_result;
    (again == key && (!is_change || value.pair().is_some())).then_some(inner)
}
