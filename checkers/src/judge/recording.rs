//! Detects history files that do not faithfully record what the clients saw, for which a valid verdict would be
//! meaningless.

use crate::history::text::list;
use crate::history::{Does, OpRef, Raw, Scan, split_output, stores};
use crate::{History, Type, Valid};

/// A reason to distrust an imported history, if there is one. Histories of squall runs are exempt, because a run
/// validates each answer as it records it.
pub(super) fn doubt(history: &History) -> Option<String> {
    if history.is_of_run() {
        return None;
    }
    let history = history.canonical();
    missing_values(history).or_else(|| (!history.has_derived_invocations()).then(|| other_steps(history))?)
}

/// The reason why a checker's result may be wrong, if it may depend on a field that the reader has skipped.
pub(super) fn misreading(history: &History, result: Valid, needs_real_time: bool) -> Option<String> {
    let likely = history.likely_fields();
    let (field, name, sign) = match (&likely.time, &likely.key, &likely.process) {
        (Some(name), ..) if needs_real_time => ("time", name, "times that contradict the order of the lines"),
        (_, Some(name), _) if result == Valid::False => ("key", name, "the keys of several objects"),
        (.., Some(name)) if result == Valid::True && !needs_real_time && likely.value.is_none() => {
            ("process", name, "the process of each event")
        }
        _ => return None,
    };
    let flag = likely.flag();
    Some(format!(
        "the skipped field \"{name}\" seems to hold {sign}; if so: {flag}; if not: --field {field}="
    ))
}

/// Reports a history in which no event has a value, although some operation stores one or the parser skipped a field.
fn missing_values(history: &History) -> Option<String> {
    let events =
        || history.iter().filter(|event| event.is_client() && !["acquire", "release"].contains(&event.f()));
    let is_null = |event: OpRef<'_>| split_output(true, None, event.raw()).1 == Raw::Null;
    if !is_null(events().next()?) || !events().all(is_null) {
        return None;
    }
    if let skipped @ [_, ..] = history.skipped_fields() {
        let names = list(skipped.iter().map(|name| format!("\"{name}\"")));
        let likely = history.likely_fields();
        let advice = match &likely.value {
            Some(name) => format!("if \"{name}\" holds the values: {}", likely.flag()),
            None => "say which holds the values: --field value=NAME, or input=NAME,output=NAME".to_owned(),
        };
        return Some(format!("no event has a value, and squall skipped {names}; {advice}"));
    }
    let f = events().map(OpRef::f).find(|f| stores(f))?;
    Some(format!("no event has a value, not even a {f}: the history has lost its values"))
}

/// Reports an acknowledged transaction whose completion lacks a step of its invocation.
fn other_steps(history: &History) -> Option<String> {
    let invocations = || history.iter().filter(|event| event.is_client() && event.kind() == Type::Invoke);
    invocations().take(1).find(|first| first.f() == "txn" || first.raw().is_transaction())?;
    let pairs = history.pairs();
    invocations().find_map(|invocation| {
        let ok = history.get(pairs.of(invocation.index())?);
        if ok.kind() != Type::Ok || only_fills_in_reads(invocation.raw(), ok.raw()) {
            return None;
        }
        let mut done: Vec<_> = steps(ok.raw()).collect();
        let is_missing =
            |step| done.iter().position(|other| *other == step).map(|at| done.swap_remove(at)).is_none();
        steps(invocation.raw()).any(is_missing).then(|| {
            format!(
                "{} completes a transaction as {}, which lacks a step of its invocation, {}",
                ok.name(),
                ok.value(),
                invocation.value()
            )
        })
    })
}

/// Whether the texts are equal except that `done` has values where `asked` has null. This is the usual case, and much
/// faster to test than comparing steps.
fn only_fills_in_reads(asked: Raw<'_>, done: Raw<'_>) -> bool {
    let (Raw::Text(asked), Raw::Text(done)) = (asked, done) else { return false };
    let (mut done, mut from) = (Scan::new(done), 0);
    for at in (0..asked.len()).filter(|&at| asked[at] == b'n' && asked[at..].starts_with(b"null]")) {
        if !done.eat_text(&asked[from..at]) || done.item().is_none() {
            return false;
        }
        from = at + "null".len();
    }
    done.eat_text(&asked[from..]) && done.is_done()
}

/// The kind and the key of each step on a register or a list.
fn steps(transaction: Raw<'_>) -> impl Iterator<Item = (Does, Raw<'_>)> {
    transaction.items().into_iter().flatten().filter_map(|step| {
        let Raw::Text(text) = step else { return None };
        let mut scan = Scan::new(text);
        scan.begin_mop().zip(scan.item())
    })
}
