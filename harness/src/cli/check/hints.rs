//! Warnings for cases where another interpretation of an external history could change the verdict.

use squall_checkers::history::{FileFormat, Kind, OpRef, Raw, adds, split_input};
use squall_checkers::{History, Judge, Type, Valid, Verdict};

/// The warnings that go with this verdict.
pub(super) fn hints(history: &History, format: FileFormat, judge: &Judge, verdict: &Verdict) -> Vec<String> {
    let hints = [
        guessed_keys(history),
        names(history, verdict),
        nil_read(history, format, judge, verdict),
        equal_times(history, verdict),
        changed_write(history, verdict),
        overdraft(verdict),
        unknown_function(history, verdict),
        unjudged_mismatches(history, judge, verdict),
    ];
    hints.into_iter().flatten().map(str::to_owned).collect()
}

/// The completion of a write may hold a status, the previous value or the stored one. Only the user can tell which.
fn changed_write(history: &History, verdict: &Verdict) -> Option<&'static str> {
    let history = history.canonical();
    let is_ok = |event: &OpRef<'_>, kind| event.kind() == Type::Ok && Kind::of(event.f()) == Some(kind);
    let witness = verdict.all_anomalies().first()?.witness.iter().map(|&at| history.get(at));
    let read = witness.filter(|event| is_ok(event, Kind::Read) && event.raw() != Raw::Null).last()?.raw();
    let holding =
        || history.iter().filter(|event| event.raw() == read && Kind::of(event.f()) == Some(Kind::Write));
    let end = holding().find(|event| is_ok(event, Kind::Write))?;
    let asked = history.get(history.pairs().of(end.index())?);
    let has_argument = split_input(history.is_keyed(), asked.f(), asked.raw()).1 != Raw::Null;
    (has_argument && holding().all(|event| event.kind() != Type::Invoke)).then_some(
        "a value was read that a write completed with, but was not invoked with; if the server chooses what is \
         stored, invoke writes with null",
    )
}

fn overdraft(verdict: &Verdict) -> Option<&'static str> {
    let is_negative = verdict.all_anomalies().iter().any(|anomaly| anomaly.kind == "negative-balance");
    is_negative.then_some("if this bank allows balances below 0: -c bank-overdrafts")
}

fn unknown_function(history: &History, verdict: &Verdict) -> Option<&'static str> {
    let is_named = || history.labels().any(|label| verdict.summary.contains(&format!("`{}`", label.f)));
    (verdict.valid == Valid::Unknown && is_named())
        .then_some("to rename a function: --function NAME=read, and so on")
}

fn unjudged_mismatches(history: &History, judge: &Judge, verdict: &Verdict) -> Option<&'static str> {
    let is_weak = !judge.needs_real_time() && history.labels().any(|label| label.f == "cas");
    (verdict.valid == Valid::True && is_weak && history.iter().any(|event| event.is_mismatch())).then_some(
        "a failed cas does not report the value it found, so only linearizability checks every mismatch",
    )
}

fn guessed_keys(history: &History) -> Option<&'static str> {
    history.keying().is_guess().then(|| match history.is_keyed() {
        true => {
            "no read names a key, so pairs were read as [key, value]; if one register holds pairs: --key no"
        }
        false if history.labels().any(|label| adds(label.f)) => {
            "pairs were read as elements of one set, as Jepsen does; if they are [key, element]: --key yes"
        }
        false => {
            "no read names a key, so pairs were read as values of one register; if they are [key, \
            value]: --key yes"
        }
    })
}

/// The `"a"` of `acquire "a"` or `dequeue "a"` may name the object or the client.
fn names(history: &History, verdict: &Verdict) -> Option<&'static str> {
    let is_named = |event: OpRef<'_>| {
        event.kind() == Type::Invoke
            && Kind::of(event.f()).is_none()
            && split_input(true, event.f(), event.raw()).0 == Some(event.raw())
    };
    let witness = &verdict.all_anomalies().first()?.witness;
    witness.iter().any(|&at| is_named(history.get(at))).then(|| match history.is_keyed() {
        true => "a single argument was read as a key; if there is only one object: --key no",
        false => {
            "all operations were assumed to be on one object; if their arguments name objects: --key yes"
        }
    })
}

fn nil_read(history: &History, format: FileFormat, judge: &Judge, verdict: &Verdict) -> Option<&'static str> {
    let reads_nil = |event: OpRef<'_>| {
        let value = event.raw().pair().filter(|_| history.is_keyed()).map_or(event.raw(), |pair| pair.1);
        event.kind() == Type::Ok && Kind::of(event.f()) == Some(Kind::Read) && value == Raw::Null
    };
    let of_jepsen = matches!(
        format,
        FileFormat::Edn
            | FileFormat::KvEdn
            | FileFormat::JepsenLog
            | FileFormat::JepsenTest
            | FileFormat::JsonArray
    );
    let parts = judge.checkers().iter().zip(&verdict.parts);
    let parts =
        parts.filter(|(checker, _)| checker.properties().model.is_some_and(|model| model == "register"));
    let mut witnesses = parts.flat_map(|(_, part)| &part.anomalies).flat_map(|anomaly| &anomaly.witness);
    (of_jepsen && witnesses.any(|&at| reads_nil(history.get(at)))).then_some(
        "Knossos takes a read of nil as unknown and always allows it, so Jepsen may call this history valid",
    )
}

/// In a file without overlapping operations, the lines may be in their true order, or each pair of lines may have been
/// written when its operation ended. The two interpretations differ when timestamps are equal.
fn equal_times(history: &History, verdict: &Verdict) -> Option<&'static str> {
    let anomalies = verdict.all_anomalies();
    let witness = &anomalies.first().filter(|_| history.is_timed() && history.has_real_time())?.witness;
    let clients = || history.iter().filter(|event| event.is_client());
    let mut neighbours = clients().zip(clients().skip(1));
    let alternates =
        clients().zip(0_usize..).all(|(event, at)| (event.kind() == Type::Invoke) == (at % 2 == 0));
    let touches = |(end, next): (OpRef<'_>, OpRef<'_>)| {
        end.time_ns() == next.time_ns() && end.process() != next.process() && witness.contains(&end.index())
    };
    (alternates && neighbours.any(touches)).then_some(
        "an operation of the witness ends exactly when the next begins, so line order decided which came \
         first; if the two may overlap, write that invocation before the completion",
    )
}
