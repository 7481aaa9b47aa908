//! The rule against vacuous passes: a history is valid only if it could have shown a violation.

use serde_json::Value;

use crate::final_phase::FinalPhase;
use crate::history::text::{count, thousands};
use crate::history::{CLIENT_MISTAKE, Does, DoubtName, Obligation, Omitted, Subject};
use crate::{History, Type, Verdict};

/// The minimum number of acknowledged operations for a run to be meaningful.
const OK_MIN: usize = 10;

/// If more than one in this many operations gets a malformed answer from the client, too much information is lost.
const MISTAKES_ONE_IN: usize = 10;

/// A period without successes at the end of a run casts doubt on the run only if it lasts at least this long.
const SILENCE_MIN_NS: u64 = 3_000_000_000;

/// An unknown verdict, with the reason, if the history holds too little to have shown a violation. A history that is
/// judged `by_rules` alone needs no minimum of operations: its load may be a single command, or part of the system.
pub(super) fn judge(history: &History, by_rules: bool) -> Option<Verdict> {
    let reason = Tally::of(history).shortfall(history, by_rules).or_else(|| super::recording::doubt(history));
    reason.map(|reason| Verdict::unknown("coverage", reason))
}

/// Counts of the operations of clients.
#[derive(Default)]
struct Tally<'a> {
    invoked: usize,
    ok: usize,
    /// Failures that prove something about the object, such as an empty queue.
    refusals: usize,
    /// The number of writing transactions invoked before the first one committed.
    writing: usize,
    has_committed_write: bool,
    mistakes: usize,
    first_mistake: Option<&'a str>,
    last_ok_ns: u64,
    /// The operations that were invoked after the last success.
    since_ok: usize,
    last_invoke_ns: u64,
}

impl<'a> Tally<'a> {
    fn of(history: &'a History) -> Tally<'a> {
        let mut tally = Tally::default();
        for event in history.iter().filter(|event| event.is_client()) {
            if !tally.has_committed_write && event.f() == "txn" && has_write(&event.value()) {
                tally.writing += usize::from(event.kind() == Type::Invoke);
                tally.has_committed_write = event.kind() == Type::Ok;
            }
            match event.kind() {
                Type::Invoke => {
                    tally.invoked += 1;
                    tally.since_ok += 1;
                    tally.last_invoke_ns = event.time_ns();
                }
                Type::Ok => (tally.ok, tally.since_ok, tally.last_ok_ns) = (tally.ok + 1, 0, event.time_ns()),
                Type::Fail if tally.ok == 0 => tally.refusals += usize::from(event.refusal().is_some()),
                Type::Fail => {}
                Type::Info => {
                    let mistake = event.error().and_then(|error| error.strip_prefix(CLIENT_MISTAKE));
                    tally.mistakes += usize::from(mistake.is_some());
                    tally.first_mistake = tally.first_mistake.or(mistake);
                }
            }
            // For an imported history one success is enough, so stop counting. Only squall's own runs need more.
            if tally.ok > 0 && !history.is_of_run() {
                break;
            }
        }
        for Omitted { kind, error, count, .. } in history.omitted() {
            let mistake = error.as_deref().and_then(|error| error.strip_prefix(CLIENT_MISTAKE));
            tally.invoked += count;
            tally.ok += if *kind == Type::Ok { *count } else { 0 };
            tally.mistakes += mistake.map_or(0, |_| *count);
            tally.first_mistake = tally.first_mistake.or(mistake);
        }
        tally
    }

    fn shortfall(&self, history: &History, by_rules: bool) -> Option<String> {
        let usual_error = || history.usual_error(|_| true).map(|(error, _)| format!("; most often: {error}"));
        if !history.is_of_run() {
            return (self.invoked > 0 && self.ok + self.refusals == 0)
                .then(|| format!("no operation was ok{}", usual_error().unwrap_or_default()));
        }
        if let Some(mistake) = self.first_mistake.filter(|_| self.mistakes * MISTAKES_ONE_IN > self.invoked) {
            let (mistakes, all) = (thousands(self.mistakes), count(self.invoked, "operation"));
            return Some(format!(
                "the client gave malformed answers to {mistakes} of {all}; the first: {mistake}"
            ));
        }
        if self.ok < OK_MIN && !by_rules {
            return Some(format!(
                "only {} took effect: too few to say anything",
                count(self.ok, "operation")
            ));
        }
        if self.writing > 0 && !self.has_committed_write {
            return Some(format!("no transaction that writes was ok{}", usual_error().unwrap_or_default()));
        }
        let silence_ns = self.last_invoke_ns.saturating_sub(self.last_ok_ns);
        let is_silent = silence_ns >= SILENCE_MIN_NS.max(self.last_ok_ns) && self.since_ok >= OK_MIN;
        // Once a final read has succeeded, those that keep failing are for nodes that did not recover.
        let has_final_read = || {
            let start = FinalPhase::of(history).start();
            start.is_some_and(|start| history.get(start as usize).time_ns() < self.last_ok_ns)
        };
        // A load that never ends has no success, however well it works.
        let is_endless = || {
            let all = Obligation::all(history);
            let doubts = Obligation::doubts(&all);
            let is_open = |name: &str| {
                doubts.iter().any(|it| !it.accepted && it.name == DoubtName::new(Subject::Load, name))
            };
            by_rules
                && self.ok == 0
                && all.iter().any(|owed| owed.subject == Subject::Load && !is_open(&owed.name))
        };
        (is_silent && !has_final_read() && !is_endless()).then(|| {
            let [silence, all] = [silence_ns, self.last_invoke_ns].map(|ns| ns as f64 / 1e9);
            let error = usual_error().unwrap_or_default();
            format!("no operation was ok in the last {silence:.0} of {all:.0} s{error}")
        })
    }
}

pub(super) fn has_write(transaction: &Value) -> bool {
    let names = transaction.as_array().into_iter().flatten().filter_map(|step| step[0].as_str());
    names.filter_map(|name| Does::of(name.as_bytes())).any(|does| does != Does::Read)
}
