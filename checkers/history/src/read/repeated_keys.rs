//! Removes keys that a recorder wrote twice: in a key field and inside the value.

use crate::meaning::keying::takes_no_argument;
use crate::{History, Kind, OpRef, Raw, Type};

/// Drops the second key from `[key, [key, value]]` if the invocations or the completions consistently repeat it.
/// Returns whether they do.
pub(crate) fn drop_repeated_keys(history: &mut History) -> bool {
    let (invocations, answers) = repeats(history);
    for at in (0..history.len()).take_while(|_| invocations || answers) {
        let event = history.get(at);
        let repeats = if event.kind() == Type::Invoke { invocations } else { answers };
        if let Some(value) = inner(event).filter(|_| repeats).map(Raw::to_value) {
            history.records[at].value = history.arena.encode(&value);
        }
    }
    invocations || answers
}

/// Whether invocations repeat their key, and whether completions do. Rows and sets may begin with the key by chance.
fn repeats(history: &History) -> (bool, bool) {
    let events = |kind| history.iter().filter(move |event| event.is_client() && event.kind() == kind);
    let fits = |event: OpRef<'_>| match (inner(event), beside_key(event).items()) {
        (None, Some(mut items)) => event.f() == "cas" && items.all(|item| item.items().is_none()),
        _ => true,
    };
    if history.any(|event| inner(event).is_some() && event.kind() == Type::Invoke) {
        let is_sure =
            events(Type::Invoke).any(|event| takes_no_argument(event.f()) && inner(event).is_some());
        let answers = events(Type::Ok).all(fits);
        let invocations = is_sure
            || answers && events(Type::Invoke).all(|event| takes_no_argument(event.f()) || fits(event));
        return (invocations, invocations && answers);
    }
    let mut results = events(Type::Ok)
        .filter(|ok| (takes_no_argument(ok.f()) || ok.f() == "txn") && beside_key(*ok) != Raw::Null)
        .peekable();
    let adds_key = |event: OpRef<'_>| {
        Kind::of(event.f()).is_none() && event.raw().pair().is_some_and(|(key, element)| key == element)
    };
    let in_updates = || events(Type::Ok).any(|ok| !takes_no_argument(ok.f()) && inner(ok).is_some());
    (
        false,
        results.peek().is_some()
            && results.all(|ok| inner(ok).is_some())
            && (in_updates() || !events(Type::Invoke).any(adds_key)),
    )
}

fn beside_key(event: OpRef<'_>) -> Raw<'_> {
    event.raw().pair().map_or(event.raw(), |(_, value)| value)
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
