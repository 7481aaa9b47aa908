//! Names a violation by its symptom: the log line with which a node failed, or the kind of operations in its witness.

use squall_history::text::shortened;
use squall_history::{Anomaly, Crash, FinalRecovery, Kind};

use super::signature::without_numbers;
use super::{Cause, Finding, Hunt, Signature};
use crate::RunData;
use crate::anomalies::{NONLINEARIZABLE, NOT_RECOVERED, STALE_READ, is_loss};

/// The greatest length of the line in a signature. It is cut after its numbers are replaced, since their widths vary.
const SIGNATURE_CHARS: usize = 240;

impl Cause {
    /// Adds the symptom of the anomaly, which may report a `crash`.
    pub(super) fn with_symptom(mut self, anomaly: &Anomaly, crash: Option<&Crash>, data: &RunData) -> Cause {
        if let Some(crash @ Crash { cause: Some(line), .. }) = crash {
            let quoted = if self.line.is_empty() { self.signature.log.clone() } else { self.line.clone() };
            self.quoted = if quoted == *line { String::new() } else { quoted };
            self.set_line(line, &crash.node, data);
            if line.is_empty() {
                self.signature.log = crash.signal.clone().unwrap_or_else(|| "no message".to_owned());
            }
        } else if anomaly.kind == NOT_RECOVERED {
            // Nodes without a line of their own are taken to wait for one that has.
            let lines = FinalRecovery::error_lines(&data.history);
            if let Some(told) = lines.iter().find(|it| anomaly.sentence.contains(&it.line)).or(lines.first())
            {
                self.set_line(&told.line, &told.node, data);
                self.has_ended = told.has_ended;
            }
        } else if is_loss(anomaly) {
            self.may_be_stale = data.history.is_cut_off();
        } else if self.signature.anomaly == STALE_READ {
            let events = anomaly.witness.iter().filter(|&&event| event < data.history.len());
            let kinds = Vec::from_iter(events.map(|&event| Kind::of(data.history.get(event).f())));
            // Unless the checker says only that the history is not linearizable, an unknown operation may be a read.
            let may_read =
                |kind: &Option<Kind>| kind.map_or(self.kind != NONLINEARIZABLE, |it| it == Kind::Read);
            self.has_no_read = !kinds.is_empty() && !kinds.iter().any(may_read);
        }
        self
    }

    /// Makes a node's log line the identity of the violation, whichever fault triggered it.
    fn set_line(&mut self, line: &str, node: &str, data: &RunData) {
        let log = shortened(&without_numbers(&without_names(line, node, data)), SIGNATURE_CHARS);
        self.blamed.append(&mut self.signature.faults);
        self.signature = Signature { anomaly: self.signature.anomaly.clone(), log, ..Signature::default() };
        line.clone_into(&mut self.line);
    }
}

impl Finding {
    /// Its title without any cause.
    pub fn symptom(&self, hunt: &Hunt) -> String {
        let signature = self.titled_signature(hunt);
        signature.name() + &signature.line_in_title()
    }

    /// The signature to describe in a title. Its family is not called a stale read if no witness has a read.
    pub(super) fn titled_signature(&self, hunt: &Hunt) -> Signature {
        let (runs, mut signature) = (self.runs(hunt), self.signature.clone());
        let has_no_read = !runs.is_empty() && runs.iter().all(|(_, cause)| cause.has_no_read);
        if has_no_read && signature.anomaly == STALE_READ {
            NONLINEARIZABLE.clone_into(&mut signature.anomaly);
        }
        signature
    }
}

/// Replaces the folder of the run with `N`, and also the names of a node and its replicas, such as `db-a` and `db-b`.
/// The names of other services stay, because they tell bugs apart.
fn without_names(line: &str, node: &str, data: &RunData) -> String {
    let stem = |name: &'_ str| name.rsplit_once(['-', '_']).map(|(stem, _)| stem.to_owned());
    let is_replica = |name: &str| name == node || stem(name).is_some_and(|it| Some(it) == stem(node));
    let is_name = |word: &str| is_replica(word) && data.config.nodes.iter().any(|name| name == word);
    let paths =
        line.split_inclusive([' ', '"', '\'', '=', '(']).map(|word| match word.rsplit_once(&data.id) {
            Some((_, rest)) if !data.id.is_empty() => format!("N{rest}"),
            _ => word.to_owned(),
        });
    let is_separator = |c: char| !c.is_alphanumeric() && !"-_".contains(c);
    let line = String::from_iter(paths);
    String::from_iter(line.split_inclusive(is_separator).flat_map(|piece| {
        let word = piece.trim_end_matches(is_separator);
        [if is_name(word) { "N" } else { word }, &piece[word.len()..]]
    }))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use squall_checkers::{Checker as _, Recovered};
    use squall_history::{Op, Process, Type, Verdict};

    use super::super::tests::{data, findings, run};
    use super::*;
    use crate::anomalies::CRASH;

    /// A run in which `node` exits after a power failure, and does not recover. `quoted` is the line that earlier
    /// versions chose. With an excuse, the exit is not reported as a crash.
    fn died(node: &str, quoted: &str, cause: &str, excused: Option<&str>) -> RunData {
        let mut data = data("", &[("power", 12, 13)]);
        let mut crash = Crash::default();
        (crash.node, crash.process, crash.exit_code) = (node.into(), "db".into(), Some(1));
        (crash.log, crash.cause) = (vec![quoted.into()], Some(cause.into()));
        (crash.time_ns, crash.excused) = (data.history.end_ns(), excused.map(Into::into));
        let reported = excused.is_none().then(|| Anomaly::new(CRASH, "died", [data.history.len()]));
        data.history.push(&crash.event().at(crash.time_ns));
        let mut data = unrecovered(data, json!({node: "it has ended", "a": "no leader"}), json!({}));
        data.verdict.as_mut().unwrap().anomalies.extend(reported);
        data
    }

    fn unrecovered(mut data: RunData, silent: Value, logged: Value) -> RunData {
        let expected = json!({"within_s": 1.0});
        let value =
            json!({"took_s": 1.0, "nodes": {}, "silent": silent, "expected": expected, "logged": logged});
        let event = Op::new("recover").process(Process::Nemesis).kind(Type::Info).value(value);
        data.history.push(&event.at(data.history.end_ns()));
        RunData { verdict: Some(Recovered.check(&data.history)), ..data }
    }

    const EXITING: &str = "10:01 ERROR Exiting JVM with code 1";

    #[test]
    fn crashes_differ_by_their_causes_and_entries_for_the_former_line_match() {
        let runs =
            ["bad epoch 7", "bad epoch 9", "torn page", ""].map(|cause| died("n1", EXITING, cause, None));
        let expected = ["new 2: crash: bad epoch N", "new 1: crash: torn page", "new 1: crash: no message"];
        assert_eq!(findings(&runs, ""), expected);
        for log in ["N ERROR Exiting JVM with code N", "Exiting JVM"] {
            assert_eq!(
                findings(&runs, &format!("anomaly='crash';log='{log}'")),
                [format!("known 4: crash: {log}")]
            );
        }
        assert_eq!(findings(&runs, "anomaly='crash';log='torn'").len(), 3);
    }

    #[test]
    fn failed_recoveries_are_grouped_by_their_line_and_entries_without_one_match() {
        let stuck =
            |logged| unrecovered(data("", &[("power", 12, 13)]), json!({"n1": "503", "n2": "503"}), logged);
        let runs = [
            stuck(json!({})),
            died("n1", EXITING, "bad epoch 7", Some("under the fault disk")),
            died("n2", EXITING, "bad epoch 9", Some("under the fault disk")),
            stuck(json!({"n2": "cannot apply 7"})),
        ];
        let expected = [
            "new 1: not-recovered after a power failure",
            "new 2: not-recovered: bad epoch N",
            "new 1: not-recovered: cannot apply N",
        ];
        assert_eq!(findings(&runs, ""), expected);
        let causes = Cause::of_run(&runs[1]);
        assert!(
            causes.len() == 1 && causes[0].sentence.ends_with("the log of n1 says: bad epoch 7"),
            "{causes:?}"
        );
        let known = findings(&runs, "anomaly='not-recovered';faults=['power']");
        assert_eq!(known, ["known 4: not-recovered after a power failure"]);
        // The node has survived this line, so it is not the known crash.
        assert_eq!(findings(&runs[3..], "anomaly='crash';log='cannot apply'")[0], expected[2]);
    }

    #[test]
    fn one_death_is_one_finding_whether_or_not_a_fault_excuses_it() {
        let runs =
            [None, Some("under the fault disk")].map(|excused| died("n1", EXITING, "bad epoch 7", excused));
        assert_eq!(findings(&runs, ""), ["new 2: crash: bad epoch N"]);
        for anomaly in [CRASH, NOT_RECOVERED] {
            let known = findings(&runs, &format!("anomaly='{anomaly}';log='bad epoch N'"));
            assert_eq!(known, [format!("known 2: {anomaly}: bad epoch N")]);
        }
    }

    #[test]
    fn identifiers_folders_and_names_of_nodes_are_not_part_of_a_signature() {
        let of = |id: &str, node: &str, line: &str| {
            let mut data = RunData { id: id.into(), ..died(node, line, line, None) };
            data.config.nodes = ["db-a", "db-b", "cache"].map(String::from).into();
            data
        };
        let runs = [
            of(
                "1-set",
                "db-a",
                "db-a: cache lacks 0f8fad5b-d9cb-469f-adfe-70867728950e of db-b, 9f3c in /x/1-set/a",
            ),
            of(
                "2-txn",
                "db-b",
                "db-b: cache lacks deadbeef-face-4bad-a165-abcdefabcdef of db-a, cafebabe in /2-txn/a",
            ),
        ];
        assert_eq!(findings(&runs, ""), ["new 2: crash: N: cache lacks N of N in N/a"]);
        for former in ["db-a: cache lacks N-adfe-N of db-b", "lacks N-adfe-N of"] {
            assert!(findings(&runs[..1], &format!("anomaly='crash';log='{former}'"))[0].starts_with("known"));
        }
    }

    #[test]
    fn a_witness_without_a_read_is_not_titled_a_stale_read() {
        for kind in ["stale-read", NONLINEARIZABLE] {
            let mut twice = data(kind, &[]);
            twice.history = (0..2).flat_map(|_| [Op::new("cas"), Op::new("cas").kind(Type::Ok)]).collect();
            twice.verdict = Some(Verdict::of("checker", vec![Anomaly::new(kind, "", [0, 1, 2, 3])]));
            let title = |runs: &[&RunData]| {
                let runs = runs.iter().map(|data| run(data)).collect();
                let hunt = Hunt { dir: Default::default(), header: Default::default(), runs };
                Vec::from_iter(hunt.findings().iter().map(|finding| finding.title(&hunt)))
            };
            assert_eq!(title(&[&twice]), ["nonlinearizable with or without faults"]);
            assert_eq!(title(&[&twice, &data(kind, &[])]), ["stale-read with or without faults"]);
            assert!(findings(&[twice], "anomaly='stale-read'")[0].starts_with("known"));
        }
    }
}
