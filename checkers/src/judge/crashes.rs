//! The rule that a crash is a violation, unless a fault explains it.

use crate::history::Crash;
use crate::history::sentence::Mark::Detail;
use crate::history::text::count;
use crate::{Anomaly, History, Sentence, Verdict, sentence};

const NAME: &str = "crashes";

/// The verdict on the crashes that a history records; `None` if it records none.
pub(super) fn judge(history: &History) -> Option<Verdict> {
    let crashes = Crash::all(history);
    let (_, first) = crashes.first()?;
    // A panic is recorded twice: first from the log, then when the process exits.
    let is_repeated = |logged: &Crash| {
        let quotes = |exit: &Crash| {
            exit.is_exit() && exit.node == logged.node && exit.log.first() == logged.log.first()
        };
        !logged.is_exit() && crashes.iter().any(|(_, other)| other.excused.is_none() && quotes(other))
    };
    let findings = crashes.iter().filter(|(_, crash)| crash.excused.is_none() && !is_repeated(crash));
    let anomalies: Vec<Anomaly> =
        findings.map(|(event, crash)| Anomaly::new("crash", sentence(crash), [*event])).collect();
    if anomalies.is_empty() {
        let (stops, why) =
            (count(crashes.len(), "expected stop"), first.excused.as_deref().unwrap_or_default());
        return Some(Verdict::valid(NAME, format!("{stops}, the first on {} {why}", first.node)));
    }
    Some(Verdict::of(NAME, anomalies))
}

fn sentence(crash: &Crash) -> Sentence {
    let Crash { node, process, time_ns, .. } = crash;
    let time = Sentence::time(*time_ns);
    let what = match (&crash.signal, crash.exit_code) {
        (Some(signal), _) => format!("died of {signal}"),
        (None, Some(code)) => format!("exited with code {code}"),
        (None, None) if crash.has_vanished => "ended by itself".to_owned(),
        (None, None) => "logged a crash".to_owned(),
    };
    let cause = match crash.quoted().as_slice() {
        [] if crash.has_vanished => "squall did not start it, so only its own log says why".to_owned(),
        [] => "its log is empty".to_owned(),
        lines => format!("{process}.log says: {}", lines.join(" | ")),
    };
    let despite =
        if crash.restart.is_some() && crash.is_ordinary_exit() { ", which no fault explains" } else { "" };
    sentence!("{process} on {node} {what} at {time}{despite}{Detail}{cause}")
}
