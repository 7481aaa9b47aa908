//! The check that a cluster came back once all faults were healed.

use serde::Deserialize as _;
use serde_json::Value;

use crate::history::sentence::Mark::Detail;
use crate::history::text::list;
use crate::history::{DeadLoop, ErrorLine, Expected, FinalRecovery, Silence, node_names};
use crate::{Anomaly, Budget, Checker, History, Recovery, Verdict, sentence};

/// Checks that the cluster recovered after the last fault was healed. Invalid if, within the time limit, a node does
/// not answer clients, no data can be written, or an action or a load that worked before does not succeed, or
/// fails far more often. Also invalid if a [loop has died](DeadLoop).
///
/// Only the nemesis's last `recover` event is checked, and only if it states what was [`Expected`]. An excuse, such as
/// damaged data, covers one node. The other nodes need not serve if so many excused nodes do not that the rest is no
/// majority. If fewer stay down and the others run but do not serve, the verdict is unknown, because a system without
/// replicas needs every node. It is also unknown if a cluster with an excused node serves but does not settle.
#[derive(Clone, Copy, Debug, Default)]
pub struct Recovered;

impl Recovered {
    /// Whether the history records an expected recovery for this checker to judge.
    pub fn applies(history: &History) -> bool {
        FinalRecovery::last(history).is_some_and(|recovery| recovery.expected.is_some())
    }
}

impl Checker for Recovered {
    fn name(&self) -> &str {
        "recovered"
    }

    fn check_within(&self, history: &History, _budget: &Budget) -> Verdict {
        let last = FinalRecovery::last_event(history);
        let Some((event, FinalRecovery { recovery, expected: Some(expected) })) = last else {
            return Verdict::valid("recovered", "no recovery was expected");
        };
        let Recovery { took_s, nodes, silent } = recovery;
        let lines = FinalRecovery::error_lines(history);
        let line_of = |node: &str| lines.iter().find(|it| it.node == node);
        let with_line = |failure: String, line: Option<&ErrorLine>| match line {
            Some(ErrorLine { node, line, .. }) => format!("{failure}; the log of {node} says: {line}"),
            None => failure,
        };
        let of_any = lines.first().filter(|first| !silent.contains_key(&first.node));
        // A cluster that has not settled is recorded under its first node, but says nothing about that node.
        let is_unsettled = |said: &String| matches!(Silence::decode(said), Silence::Unsettled(_));
        let (down, others): (Vec<_>, Vec<_>) = silent
            .iter()
            .partition(|(node, said)| expected.excused.contains_key(*node) && !is_unsettled(said));
        let mut failures: Vec<(&str, String)> = others
            .iter()
            .map(|(node, said)| {
                (node.as_str(), with_line(silence(node, said, &expected), line_of(node).or(of_any)))
            })
            .collect();
        failures.sort_by_cached_key(|(node, _)| (line_of(node).is_none(), node_names::order(node)));
        let mut summary =
            node_names::first_texts(failures.clone(), |rest| format!("also not recovered: {rest}"));
        let mut failures: Vec<String> = failures.into_iter().map(|(_, failure)| failure).collect();
        if let Some(error) = &expected.write_error {
            let lack = lack(&history.get(event).value(), expected.within_s);
            let failure = format!("{lack}; the last error was: {error}");
            failures.push(with_line(failure, of_any));
            summary.extend(failures.last().cloned());
        }
        let down = down.first().map(|(node, _)| (node, &expected.excused[*node]));
        let dead_loops = DeadLoop::all(history);
        if failures.is_empty() && !dead_loops.is_empty() && !expected.allowed {
            let mut anomalies = Vec::new();
            for dead in &dead_loops {
                let (node, story) = (&dead.node, story(dead));
                let sentence = sentence!("a loop of {node} has died{Detail}{story}");
                anomalies.push(Anomaly::new(DeadLoop::ANOMALY, sentence, [event]));
            }
            let calls = list(dead_loops.iter().map(|dead| format!("`{}`", dead.call)));
            return Verdict::invalid(
                "recovered",
                format!("not recovered: {calls} never came again"),
                anomalies,
            );
        }
        if failures.is_empty() {
            let except = down.map(|(node, why)| format!("; {node} is down because {why}"));
            let summary = format!("the cluster recovered in {took_s:.2} s{}", except.unwrap_or_default());
            return Verdict::valid("recovered", summary);
        }
        // A node that answers may still refuse work, but only if the cluster as a whole does not work.
        let is_stuck = expected.write_error.is_some() || silent.values().any(is_unsettled);
        let impaired = expected.excused.keys().filter(|node| is_stuck || silent.contains_key(*node)).count();
        let has_majority = 2 * impaired < nodes.len() + silent.len();
        let has_ended = others.iter().any(|(_, said)| Silence::decode(said) == Silence::Ended);
        if expected.allowed || !has_majority && !has_ended {
            let why = if expected.allowed { "allowed" } else { "faults have disabled half of the nodes" };
            return Verdict::valid("recovered", format!("not recovered ({why}): {}", summary.join("; ")));
        }
        let summary = format!("not recovered: {}", summary.join("; "));
        if let Some((node, why)) = down.filter(|_| !has_ended || !has_majority) {
            let reason = format!("{summary}; the system may need {node}, which is down because {why}");
            return Verdict::unknown("recovered", reason);
        }
        let serves = expected.write_error.is_none() && silent.values().all(is_unsettled);
        if let Some((node, why)) = expected.excused.iter().next().filter(|_| serves) {
            return Verdict::unknown(
                "recovered",
                format!("{summary}; {node} may be the reason, because {why}"),
            );
        }
        let anomaly = |failure| {
            Anomaly::new(FinalRecovery::ANOMALY, sentence!("not recovered{Detail}{failure}"), [event])
        };
        Verdict::invalid("recovered", summary, failures.into_iter().map(anomaly).collect())
    }
}

/// Says which call has stopped, and after which fault.
fn story(DeadLoop { call, period_s, last_ns, waited_s, after, .. }: &DeadLoop) -> String {
    let life =
        period_s.map_or_else(|| "listened".to_owned(), |period_s| format!("came every {period_s:.2} s"));
    let last_s = *last_ns as f64 / 1e9;
    let after = after.as_ref().map(|fault| format!(", after {fault}")).unwrap_or_default();
    format!("`{call}` {life} until {last_s:.3} s, and not in {waited_s:.0} s since the recovery{after}")
}

/// Describes the operations that did not recover, from the value of the event.
fn lack(recover: &Value, within_s: f64) -> String {
    let since = format!("for {within_s} s since the last fault was healed");
    if let Ok(failing) = Vec::<String>::deserialize(&recover[FinalRecovery::FAILING]) {
        format!("{} worked before, but did not succeed {since}", list(failing))
    } else if let Some(degraded) = recover[FinalRecovery::DEGRADED].as_str() {
        degraded.to_owned()
    } else {
        format!("no operation that changes data has succeeded {since}")
    }
}

/// Describes a node that did not recover: what it reported, for how long, and since which event.
fn silence(node: &str, said: &str, expected: &Expected) -> String {
    let since = expected.since.get(node).map_or("the last fault was healed", String::as_str);
    let within_s = expected.within_s;
    match Silence::decode(said) {
        Silence::Ended => format!("{node} ended by itself after {since}"),
        Silence::Unsettled(why) => {
            format!("the cluster has not settled within {within_s} s after {since}: {why}")
        }
        Silence::Unwell(why) => format!("{node} is not well since {since}: {why}"),
        Silence::Error(said) => {
            format!("{node} has not answered clients for {within_s} s since {since}; last error: {said}")
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{Op, Process, Type, Valid};

    fn check(values: impl IntoIterator<Item = Value>) -> Verdict {
        let event = |value| Op::new("recover").process(Process::Nemesis).kind(Type::Info).value(value);
        Recovered.check(&values.into_iter().map(event).collect())
    }

    fn recovery(silent: Value, expected: Value) -> Value {
        json!({"took_s": 30.0, "nodes": {"n1": 0.1, "n2": 0.1}, "silent": silent, "expected": expected})
    }

    #[test]
    fn a_failed_recovery_reports_the_node_the_duration_and_the_last_error() {
        let since = json!({"n3": "it rejoined"});
        let verdict =
            check([recovery(json!({"n3": "503: no leader"}), json!({"within_s": 30.0, "since": since}))]);
        assert_eq!(verdict.valid, Valid::False);
        assert_eq!(
            verdict.anomalies[0].sentence,
            "not recovered: n3 has not answered clients for 30 s since it rejoined; last error: 503: no \
             leader"
        );
        let unsettled = json!({"n1": format!("{}n1, n3 believe to lead", Recovery::UNSETTLED)});
        let verdict = check([recovery(unsettled, json!({"within_s": 30.0}))]);
        assert_eq!(
            verdict.summary,
            "not recovered: the cluster has not settled within 30 s after the last fault was healed: n1, n3 \
             believe to lead"
        );
        let verdict = check([recovery(json!({"n3": "it has ended"}), json!({"within_s": 30.0}))]);
        assert_eq!(verdict.summary, "not recovered: n3 ended by itself after the last fault was healed");
    }

    #[test]
    fn a_cluster_in_which_nothing_can_be_written_has_not_recovered() {
        let expected = json!({"within_s": 30.0, "write_error": "no quorum"});
        let verdict = check([recovery(json!({}), expected)]);
        assert_eq!(verdict.valid, Valid::False);
        assert!(
            verdict.summary.ends_with("healed; the last error was: no quorum"),
            "{}",
            verdict.summary.as_str()
        );
    }

    #[test]
    fn damaged_nodes_are_excused_and_the_cluster_if_they_leave_no_majority() {
        let silent = json!({"n3": "it has ended"});
        let expected = |excused, error| json!({"within_s": 30.0, "excused": excused, "write_error": error});
        let one = json!({"n3": "damaged"});
        let two = json!({"n2": "damaged", "n3": "damaged"});
        for (excused, error, valid) in [
            (one.clone(), Value::Null, Valid::True),
            (one, json!("no quorum"), Valid::Unknown),
            (json!({"n2": "damaged"}), json!("no quorum"), Valid::False),
            (two, json!("no quorum"), Valid::True),
            (json!({"n2": "damaged"}), Value::Null, Valid::False),
        ] {
            let verdict = check([recovery(silent.clone(), expected(excused.clone(), error))]);
            assert_eq!(verdict.valid, valid, "{excused}: {}", verdict.summary.as_str());
        }
    }

    #[test]
    fn the_verdict_on_an_unsettled_cluster_does_not_depend_on_which_node_is_excused() {
        for (error, valid) in [(Value::Null, Valid::Unknown), (json!("no quorum"), Valid::False)] {
            for node in ["n1", "n2"] {
                let verdict = check([json!({
                    "took_s": 30.0,
                    "nodes": {"n2": 0.1, "n3": 0.1},
                    "silent": {"n1": format!("{}a replica lags", Recovery::UNSETTLED)},
                    "expected": {"within_s": 30.0, "excused": {node: "damaged"}, "write_error": error},
                })]);
                assert_eq!(verdict.valid, valid, "{}", verdict.summary.as_str());
                assert!(verdict.summary.contains("a replica lags"), "{}", verdict.summary.as_str());
            }
        }
    }

    /// Regression: two nodes that had once met a disk error, and served, excused a third that never came back.
    #[test]
    fn excused_nodes_that_serve_excuse_no_other_node() {
        let expected = json!({"within_s": 30.0, "excused": {"n1": "disk", "n2": "disk"}});
        for said in ["503", "it has ended"] {
            assert_eq!(check([recovery(json!({"n3": said}), expected.clone())]).valid, Valid::False);
        }
        let without_majority = |said| {
            let silent = json!({"n1": "it has ended", "n2": "it has ended", "n3": said});
            check([json!({"took_s": 30.0, "nodes": {}, "silent": silent, "expected": expected})]).valid
        };
        assert_eq!(
            [without_majority("503"), without_majority("it has ended")],
            [Valid::True, Valid::Unknown]
        );
    }

    #[test]
    fn a_damaged_node_that_is_down_does_not_excuse_the_exit_of_another() {
        let silent = json!({"n3": "it has ended", "n4": "it has ended"});
        let expected = json!({"within_s": 30.0, "excused": {"n3": "its files were damaged"}});
        assert_eq!(check([recovery(silent, expected)]).valid, Valid::False);
    }

    /// A `recover` event without expectations is not judged. Older histories and waits between faults have such events.
    #[test]
    fn only_the_last_recovery_event_with_expectations_is_judged() {
        let silent = json!({"n3": "503"});
        let old = json!({"took_s": 30.0, "nodes": {"n1": 0.1}, "silent": silent});
        assert_eq!(check([old.clone()]).valid, Valid::True);
        let bad = recovery(silent.clone(), json!({"within_s": 30.0}));
        assert_eq!(check([old.clone(), bad.clone()]).valid, Valid::False);
        assert_eq!(check([bad, recovery(json!({}), json!({"within_s": 30.0}))]).valid, Valid::True);
        let allowed = check([recovery(silent, json!({"within_s": 30.0, "allowed": true}))]);
        assert!(
            allowed.valid == Valid::True && allowed.summary.starts_with("not recovered (allowed): n3 has")
        );
        assert_eq!(check([]).valid, Valid::True);
    }
}
