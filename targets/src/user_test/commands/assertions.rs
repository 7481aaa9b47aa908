//! Decides whether the system is to blame for a test of a suite that fails while faults may act. It is if the test's
//! assertion failed although all requests of that pass had succeeded.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use squall_history::exchanges::{Exchange, Exchanges};

use crate::clients::program::is_lost_connection;

/// A test may take this much longer than usual, plus a quarter, and still counts as prompt.
const MARGIN: Duration = Duration::from_millis(100);

/// A test that spends this long outside of requests may be waiting for work that a fault can delay.
const WAITING: Duration = Duration::from_millis(250);

/// Parts of the messages of failed assertions, in lower case.
const ASSERTIONS: [&str; 5] = ["assert", "expect", "failed:", "should", "want"];

/// The HTTP statuses with which a system refuses a request during a fault.
const REFUSALS: [&str; 9] = ["202", "408", "409", "424", "429", "500", "502", "503", "504"];

/// The result of one test in one pass.
#[derive(Default)]
pub(super) struct Test {
    pub(super) failure: Option<Failure>,
    pub(super) took: Duration,
}

pub(super) struct Failure {
    pub(super) message: String,
    pub(super) is_assertion: bool,
}

impl Failure {
    /// A failure that is no assertion.
    pub(super) fn error(message: impl Into<String>) -> Failure {
        Failure { message: message.into(), is_assertion: false }
    }

    /// A failure that is an assertion if its message or the name of its class sounds like one.
    pub(super) fn of_class(class: &str, message: String) -> Failure {
        let text = format!("{class} {message}").to_lowercase();
        Failure { message, is_assertion: ASSERTIONS.iter().any(|word| text.contains(word)) }
    }

    fn mentions_failed_request(&self) -> bool {
        let mut words = self.message.split(|c: char| !c.is_alphanumeric());
        is_lost_connection(&self.message) || words.any(|word| REFUSALS.contains(&word))
    }
}

/// Each test that was not skipped. The command as a whole is one more, with an empty name.
pub(super) type Tests = BTreeMap<String, Test>;

/// One run of a suite.
pub(super) struct Pass {
    pub(super) tests: Tests,
    /// `None` if squall could not read them, or could not separate them from those of other loads.
    pub(super) requests: Option<Requests>,
}

/// The requests of one pass.
pub(super) struct Requests {
    /// The number of calls with each status that is not plainly a success. No reply has the empty status.
    statuses: BTreeMap<String, usize>,
    /// The number of connections without any call, such as refused ones.
    unused: u64,
    has_fault: bool,
    /// The time spent waiting for replies.
    took: Duration,
}

impl Requests {
    /// Summarizes the calls on this many connections. `None` if some cannot be read.
    pub(super) fn of(exchanges: &Exchanges, connections: u64) -> Option<Requests> {
        let mut statuses = BTreeMap::new();
        for call in &exchanges.calls {
            let status = match (exchanges.kinds[call.kind].0.protocol.as_str(), call.status.as_str()) {
                ("tls" | "unknown", _) => return None,
                ("http" | "http2", status) if status.starts_with(['2', '3']) && status != "202" => continue,
                ("http" | "http2", status) => status,
                // The number of rows may follow.
                (_, status) => status.split(' ').next().unwrap_or_default(),
            };
            *statuses.entry(status.to_owned()).or_default() += 1;
        }
        let used = BTreeSet::from_iter(exchanges.calls.iter().map(|call| call.link));
        Some(Requests {
            statuses,
            unused: connections.saturating_sub(used.len() as u64),
            has_fault: exchanges.calls.iter().any(|call| call.arm.is_some()),
            took: exchanges.calls.iter().map(duration).sum(),
        })
    }

    /// Whether a request has failed. Tests also ask for errors, so each status may be as frequent as `usual`.
    fn has_failure(&self, usual: &Requests) -> bool {
        let has_more = self.statuses.iter().any(|(status, count)| Some(count) > usual.statuses.get(status));
        self.has_fault || self.unused > usual.unused || has_more
    }
}

fn duration(call: &Exchange) -> Duration {
    let ns = call.end_ns.map_or(0, |end_ns| end_ns - call.start_ns);
    Duration::from_nanos(ns.max(0) as u64)
}

/// A failed assertion that no failed request explains.
pub(super) struct Unexplained<'a> {
    pub(super) test: &'a str,
    pub(super) message: &'a str,
    /// Why the system may still be correct, and how to settle that. `None` if it is to blame.
    pub(super) doubt: Option<&'static str>,
}

/// The judge of the passes of one suite.
pub(super) struct Assertions {
    /// A pass without faults, with only the tests that are judged.
    usual: Pass,
    /// Whether the previous pass had no failure, and so has left nothing behind.
    is_tidy: bool,
}

impl Assertions {
    pub(super) fn new(mut usual: Pass) -> Assertions {
        if usual.tests.len() > 1 {
            // The command as a whole fails with any of its tests.
            usual.tests.remove("");
        }
        usual.tests.retain(|_, test| test.failure.is_none());
        // Without any request, the tests reach the system in a way that squall does not see.
        usual.requests.take_if(|requests| requests.took.is_zero());
        Assertions { usual, is_tidy: true }
    }

    /// Notes a pass that did not come to its end.
    pub(super) fn note_unfinished(&mut self) {
        self.is_tidy = false;
    }

    /// The failures of the next pass, unless a fault explains any: a failed test can make others fail.
    pub(super) fn judge<'a>(&mut self, pass: &'a Pass) -> Vec<Unexplained<'a>> {
        let requests = pass.requests.as_ref().zip(self.usual.requests.as_ref());
        let delay = requests.map(|(now, usual)| now.took.saturating_sub(usual.took)).unwrap_or_default();
        let mut is_explained = requests.is_some_and(|(now, usual)| now.has_failure(usual));
        let mut failed = Vec::new();
        for (name, test) in &pass.tests {
            let (Some(failure), Some(usual)) = (&test.failure, self.usual.tests.get(name)) else { continue };
            let prompt = usual.took + usual.took / 4 + MARGIN;
            let has_polled_in_vain = test.took > prompt + delay;
            is_explained |= !failure.is_assertion || has_polled_in_vain;
            is_explained |= requests.is_none() && failure.mentions_failed_request();
            let doubt = match requests {
                None => Some("squall cannot see its requests: run it alone on this machine, with one copy"),
                Some(_) if test.took > prompt => {
                    Some("its requests succeeded, but slowly: see if that explains it")
                }
                Some((_, all)) if usual.took > all.took + WAITING => {
                    Some("its requests succeeded, but it may wait for work that a fault delays: let it poll")
                }
                Some(_) if !self.is_tidy => Some(
                    "its requests succeeded, but a failed pass may have left data: give each test its own",
                ),
                Some(_) => None,
            };
            failed.push(Unexplained { test: name, message: &failure.message, doubt });
        }
        self.is_tidy = failed.is_empty() && !is_explained;
        if is_explained { Vec::new() } else { failed }
    }
}

#[cfg(test)]
mod tests {
    use squall_history::RemoteCall;

    use super::*;

    /// A pass of one test. Each call has a status, which is empty without a reply, and its milliseconds.
    fn pass(failure: Option<&str>, took_ms: u64, calls: &[(&str, i64)], connections: u64) -> Pass {
        let mut kind = RemoteCall::default();
        kind.protocol = "http".to_owned();
        let mut exchanges = Exchanges { kinds: vec![(kind, Default::default())], calls: Vec::new() };
        for (&(status, ms), link) in calls.iter().zip(1..) {
            let end_ns = Some(ms * 1_000_000);
            exchanges.calls.push(Exchange { link, end_ns, status: status.to_owned(), ..Exchange::default() });
        }
        let failure = failure.map(|message| Failure::of_class("", message.to_owned()));
        let tests = Tests::from([("a".to_owned(), Test { failure, took: Duration::from_millis(took_ms) })]);
        Pass { tests, requests: Requests::of(&exchanges, connections).filter(|_| connections > 0) }
    }

    fn last_verdict(usual_ms: u64, passes: &[Pass]) -> &'static str {
        let mut assertions = Assertions::new(pass(None, usual_ms, &[("201", 5), ("404", 5)], 2));
        let judged = Vec::from_iter(passes.iter().map(|pass| assertions.judge(pass)));
        match judged.last().unwrap().first() {
            None => "excused",
            Some(Unexplained { doubt: Some(_), .. }) => "doubt",
            Some(_) => "finding",
        }
    }

    #[test]
    fn only_a_prompt_assertion_after_successful_requests_is_a_finding() {
        let (twice, usual) = (Some("assert 2 == 1"), [("201", 5), ("404", 5)]);
        let cases = [
            ("finding", pass(twice, 20, &usual, 2)),
            ("excused", pass(Some("OSError: no space"), 20, &usual, 2)),
            ("excused", pass(twice, 20, &[("503", 5), ("404", 5)], 2)),
            ("excused", pass(twice, 20, &[("404", 5), ("404", 5)], 2)),
            ("excused", pass(twice, 20, &[("", 0)], 1)),
            ("excused", pass(twice, 20, &[("201", 5)], 2)),
            ("excused", pass(twice, 2000, &usual, 2)),
            ("doubt", pass(twice, 2000, &[("201", 1990), ("404", 5)], 2)),
            ("doubt", pass(twice, 20, &[], 0)),
            ("excused", pass(Some("assert 503 == 201"), 20, &[], 0)),
        ];
        for (nth, (expected, pass)) in cases.into_iter().enumerate() {
            assert_eq!(last_verdict(20, &[pass]), expected, "case {nth}");
        }
        assert_eq!(last_verdict(1000, &[pass(twice, 1000, &usual, 2)]), "doubt");
        assert_eq!(
            last_verdict(20, &[pass(None, 20, &[("503", 5)], 1), pass(twice, 20, &usual, 2)]),
            "doubt"
        );
    }
}
