//! The summary printed at the end of a run.

use std::borrow::Cow;
use std::fmt::Write as _;
use std::path::Path;

use anyhow::Result;
use squall_checkers::history::RuleTotals;
use squall_checkers::{Sentence, Valid};

use squall_checkers::history::text::{count, printable, shortened, thousands};
use squall_results::hunt::Ordinary;
use squall_results::{Determinism, Run, RunData, one_line, standings};

use crate::explain;
use crate::outcome::{Document, TestOutcome};

/// The default folder for runs.
pub(crate) const RESULTS: &str = "results/runs";

/// The maximum number of faults listed in the summary; the report has them all.
const FAULTS_MAX: usize = 2;

/// The maximum numbers of crash points listed, and of stack frames shown for each.
const POINTS_MAX: usize = 2;
const FRAMES_MAX: usize = 8;

/// The maximum number of faults at calls that are listed.
pub(crate) const CALLS_MAX: usize = 15;

/// The maximum numbers of actions, and of log lines, that are listed for a broken rule, and the length of each.
const MENTIONS_MAX: usize = 4;
const MENTION_CHARS: usize = 200;

/// The maximum number of doubts that are named.
const DOUBTS_MAX: usize = 8;

/// The maximum number of gaps that are named.
const GAPS_MAX: usize = 3;

/// The summary of a judged run, as text or as one JSON document.
pub(crate) fn told(
    data: &RunData,
    report: Option<String>,
    after_healing: Option<String>,
    json: bool,
) -> Result<String> {
    let outcome = TestOutcome { after_healing, ..TestOutcome::of(data, report)? };
    if json { Document::Judged(Box::new(outcome)).text() } else { Ok(outcome.text()) }
}

/// Prints the text of [`told`].
pub(crate) fn tell(
    data: &RunData,
    report: Option<String>,
    after_healing: Option<String>,
    json: bool,
) -> Result<()> {
    told(data, report, after_healing, json).map(|text| print!("{text}"))
}

/// The name to use for a run in a suggested command: its id if it is in the default folder, otherwise its path.
pub(crate) fn name(folder: &Path) -> Cow<'_, str> {
    let folder = match folder.parent() {
        Some(store) if store == Path::new(RESULTS) => Path::new(folder.file_name().unwrap_or_default()),
        _ => folder,
    };
    folder.to_string_lossy()
}

/// The summary of a judged run, as text.
pub(crate) fn text(data: &RunData, report: Option<String>) -> Result<String> {
    Ok(TestOutcome::of(data, report)?.text())
}

/// The lines about the pauses of a deterministic run.
pub(crate) fn pause_lines(determinism: &Determinism) -> String {
    let labels = std::iter::once("paused").chain(std::iter::repeat(""));
    labels.zip(&determinism.pauses).map(|(label, line)| format!("{label:<9}{}\n", printable(line))).collect()
}

/// The lines about the pauses and the steps of a deterministic run, and whether a second run had the same.
pub(crate) fn steps_line(determinism: &Determinism) -> String {
    let steps = format!("{} steps, hash {}", thousands(determinism.steps), determinism.hash);
    pause_lines(determinism)
        + &match (determinism.repeats, &determinism.difference) {
            (_, Some(difference)) => {
                format!("warning  This run is not deterministic. In a second run, {difference}.\n")
            }
            (Some(true), None) => format!("exact    a second run was the same: {steps}\n"),
            _ => format!("recorded {steps}\n"),
        }
}

/// The line that says whether ordinary runs show the finding of the deterministic run in `folder`, and how to try that.
pub(crate) fn ordinary_line(ordinary: &Ordinary, folder: Option<&Path>) -> String {
    match folder {
        Some(folder) if !ordinary.is_seen() => {
            format!("real?    {ordinary}; to try: squall rerun {} --ordinary\n", name(folder))
        }
        _ => format!("real?    {ordinary}\n"),
    }
}

impl TestOutcome {
    /// The summary, in this order: the verdict, one sentence on the anomaly, the faults active at the time, the
    /// coverage, the report, the command that repeats the run, and a suggested next step.
    fn text(&self) -> String {
        let verdict = &self.verdict;
        let anomalies = verdict.all_anomalies();
        let mut text = format!("{}  {}: ", verdict.valid.word(), verdict.checker);
        match (verdict.valid, anomalies.first()) {
            (Valid::True, _) => text += &self.coverage,
            (Valid::False, Some(worst)) => self.invalid(&mut text, &worst.sentence, anomalies.len()),
            _ => {
                text += verdict.reason.as_deref().unwrap_or(&verdict.summary);
                let _ = write!(text, "\n  {}", self.coverage);
            }
        }
        text.push('\n');
        self.rules(&mut text);
        self.figures(&mut text);
        self.doubts(&mut text);
        for remark in &verdict.remarks {
            let _ = writeln!(text, "warning  {remark}");
        }
        if let Some(project) = &self.tested.project {
            let with = if self.tested.variables.is_empty() { "" } else { ", with " };
            let _ = writeln!(
                text,
                "project  {}",
                printable(&format!("{project}{with}{}", self.tested.assignments()))
            );
        }
        for image in self.tested.short_images() {
            let _ = writeln!(text, "image    {}", printable(&image));
        }
        if let Some(version) = &self.server_version {
            let _ = writeln!(text, "server   version {}", printable(version));
        }
        text.extend(self.determinism.as_ref().map(steps_line));
        if let Some(report) = &self.report {
            let anchor = if anomalies.is_empty() { "" } else { "#anomaly-1" };
            let _ = writeln!(text, "report   {report}{anchor}");
        }
        if let Some(again) = &self.again {
            let _ = writeln!(text, "again    {again}");
            if let Some(folder) = self.folder()
                && verdict.valid == Valid::False
            {
                let _ = writeln!(text, "why?     squall logs {} --around anomaly-1", name(folder));
                let repeats =
                    self.determinism.as_ref().is_some_and(|determinism| determinism.repeats == Some(true));
                let _ = match self.hold_at_s {
                    Some(at_s) if repeats => {
                        writeln!(text, "debug    squall rerun {} --hold-at {at_s:.3}s", name(folder))
                    }
                    // Only its script can repeat a scenario.
                    _ if verdict.checker == squall_checkers::history::Origin::SCENARIO => Ok(()),
                    _ => writeln!(text, "often?   squall rerun {}", name(folder)),
                };
                if self.determinism.is_some() {
                    text += &ordinary_line(&Ordinary::of_run(&Run::at(folder)), Some(folder));
                }
            }
        }
        if let Some(topic) = anomalies.first().and_then(|anomaly| explain::topic(&anomaly.kind)) {
            let _ = writeln!(text, "next     squall explain {}", topic.name);
        }
        text
    }

    /// Appends the names of the doubts, with the sentences that the first line lacks.
    fn doubts(&self, text: &mut String) {
        let reason = self.verdict.reason.as_deref().unwrap_or_default();
        let doubts = Vec::from_iter(self.verdict.all_doubts());
        for doubt in doubts.iter().take(DOUBTS_MAX) {
            let label = if doubt.accepted { "accepted" } else { "doubt" };
            let _ = write!(text, "{label:<9}{}", printable(&doubt.name.to_string()));
            if !reason.contains(&doubt.sentence) {
                let _ = write!(text, " ({})", printable(&doubt.sentence));
            }
            text.push('\n');
        }
        if doubts.len() > DOUBTS_MAX {
            let _ = writeln!(text, "{:9}and {} more, which --json lists", "", doubts.len() - DOUBTS_MAX);
        }
        if let Some(first) =
            self.verdict.open_doubts().next().filter(|_| self.verdict.valid == Valid::Unknown)
        {
            let name = first.name.to_string();
            let flag = squall_base::shell::shell_quoted(&name);
            let advice =
                format!("run it with --accept {flag}, or begin the target file with accept = [{name:?}]");
            let _ = writeln!(text, "meant?   {}", printable(&advice));
        }
    }

    /// Appends the standing of the user's rules, and names the gaps.
    fn rules(&self, text: &mut String) {
        let mut rules = RuleTotals::in_verdict(&self.verdict);
        rules.sort_by_key(RuleTotals::standing);
        if !rules.is_empty() {
            let _ = writeln!(text, "rules    {}", standings(&rules));
        }
        let gaps = Vec::from_iter(rules.iter().filter(|rule| rule.is_gap()));
        let mut names = Vec::new();
        for gap in gaps.iter().take(GAPS_MAX) {
            names.push(format!("\"{}\" {}", one_line(&gap.rule.name), gap.standing().words()));
        }
        names.extend((gaps.len() > GAPS_MAX).then(|| format!("and {} more", gaps.len() - GAPS_MAX)));
        if !names.is_empty() {
            let _ = writeln!(text, "gaps     {}", names.join("; "));
        }
    }

    /// Appends the last actions and log lines that mention the values of a broken rule.
    fn mentions(&self, text: &mut String, actions: &[Sentence]) {
        let actions = Vec::from_iter(actions.iter().map(Sentence::as_str));
        let logged = Vec::from_iter(self.log_mentions.iter().map(String::as_str));
        for (label, lines) in [("action", actions), ("log   ", logged)] {
            for line in &lines[lines.len().saturating_sub(MENTIONS_MAX)..] {
                let _ = write!(text, "\n  {label} {}", one_line(&shortened(line, MENTION_CHARS)));
            }
        }
    }

    /// Appends the messages per operation and the stable latencies, if the run's target counts messages.
    fn figures(&self, text: &mut String) {
        let parts = &self.verdict.parts;
        let Some(messages) = parts.iter().find(|part| part.stats.contains_key("per_op")) else { return };
        let _ = writeln!(text, "messages {}", messages.summary.as_str());
        let latencies = parts.iter().find_map(|part| part.stats.get("visible_ms"));
        let ms = ["p50", "p95", "p99", "max"].map(|name| latencies?[name].as_f64());
        if let [Some(median), Some(p95), Some(p99), Some(max)] = ms {
            let _ = writeln!(
                text,
                "stable   latency: median {median:.0} ms, p95 {p95:.0} ms, p99 {p99:.0} ms, max {max:.0} ms"
            );
        }
    }

    fn folder(&self) -> Option<&Path> {
        Path::new(self.report.as_ref()?).parent().filter(|folder| folder.file_name().is_some())
    }

    fn invalid(&self, text: &mut String, worst: &Sentence, anomalies: usize) {
        let (what, how) = worst.halves();
        let rule = self
            .verdict
            .all_anomalies()
            .first()
            .copied()
            .filter(|anomaly| anomaly.kind == RuleTotals::ANOMALY);
        text.push_str(&if rule.is_some() { one_line(what) } else { what.to_owned() });
        let how = if how.is_empty() { self.calls.clause().unwrap_or_default() } else { self.calls.told(how) };
        if !how.is_empty() {
            let _ = write!(text, "\n  {how}");
        }
        text.extend(self.calls.lines(CALLS_MAX).iter().map(|line| format!("\n    {line}")));
        if let Some(rule) = rule {
            self.mentions(text, &rule.steps);
        }
        if let Some(near) = &self.near {
            let _ = write!(text, "\n  {near}");
        }
        for fault in self.during.iter().take(FAULTS_MAX) {
            let _ = write!(text, "\n  during {fault}");
        }
        let more = self.during.len().saturating_sub(FAULTS_MAX);
        if more > 0 {
            let _ = write!(text, "\n  and {}", count(more, "more fault"));
        }
        if let Some(sentence) = &self.lost_data {
            let _ = write!(text, "\n  {}", printable(sentence));
        }
        let points = Vec::from_iter(self.points.iter().filter(|point| point.remote.is_none()));
        for point in points.iter().take(POINTS_MAX) {
            let _ = write!(text, "\n  {}", printable(&format!("crash point {}: {point}", point.key)));
            for frame in point.stack.iter().take(FRAMES_MAX) {
                let _ = write!(text, "\n    {}", printable(frame));
            }
        }
        if let Some(more @ 1..) = points.len().checked_sub(POINTS_MAX) {
            let _ = write!(text, "\n  and {}", count(more, "earlier crash point"));
        }
        if let Some(sentence) = &self.after_healing {
            let _ = write!(text, "\n  after healing, {sentence}");
        }
        if anomalies > 1 {
            let _ = write!(text, "\n  and at least {}", count(anomalies - 1, "more anomaly"));
        }
        let _ = write!(text, "\n  {}", self.coverage);
    }
}

#[cfg(test)]
mod tests {
    use squall_checkers::history::sentence::Mark::Finding;
    use squall_checkers::{Anomaly, Verdict};

    use super::*;

    fn outcome(verdict: &Verdict) -> TestOutcome {
        let data = RunData { verdict: Some(verdict.clone()), ..RunData::default() };
        TestOutcome {
            coverage: "9 ops in 1.00 s: 9 ok, 0 fail, 0 info; 1 partition, all confirmed".into(),
            verdict: Verdict {
                remarks: vec![squall_checkers::Remark::Stored("Torn.".into())],
                ..verdict.clone()
            },
            during: vec!["partition {n1} | {n2,n3} (receipt: 1,204 packets dropped)".into()],
            ..TestOutcome::of(&data, None).unwrap()
        }
    }

    #[test]
    fn an_anomaly_is_reported_with_its_fault_and_the_next_steps() {
        let sentence =
            squall_checkers::sentence!("key 4 is not linearizable{Finding}read by process 7 returned 12");
        let anomalies = ["stale-read", "lost-write"].map(|kind| Anomaly::new(kind, sentence.clone(), [0]));
        let part = Verdict::invalid("linearizable", "bad", anomalies.into());
        let verdict = &Verdict::compose("register", vec![part]);
        let (report, again) = (Some("r.html".into()), Some("squall test --seed 1".into()));
        let expected = "INVALID  register: key 4 is not linearizable
  read by process 7 returned 12
  during partition {n1} | {n2,n3} (receipt: 1,204 packets dropped)
  and at least 1 more anomaly
  9 ops in 1.00 s: 9 ok, 0 fail, 0 info; 1 partition, all confirmed
warning  Torn.
report   r.html#anomaly-1
again    squall test --seed 1
next     squall explain stale-read
";
        let text = TestOutcome { report, again, ..outcome(verdict) }.text();
        assert_eq!(text, expected);
    }

    #[test]
    fn a_fault_that_had_just_ended_is_reported_as_ended() {
        let verdict = &Verdict::invalid("set", "bad", vec![Anomaly::new("lost-write", "7 is lost", [0])]);
        let near = Some("200 ms after kill n1 was healed (receipt: n1: pid 2 gone)".into());
        let lost_data = Some("the lost write was 9 ms old".into());
        let outcome = TestOutcome { near, lost_data, during: Vec::new(), ..outcome(verdict) };
        let text = outcome.text();
        assert!(text.contains("gone)\n  the lost write was 9 ms old\n"), "{text}");
        assert!(text.contains("is lost\n  200 ms after kill n1 was healed (receipt"), "{text}");
    }

    #[test]
    fn a_valid_verdict_reports_its_coverage_and_an_unknown_one_its_reason() {
        let say = |verdict: &Verdict| outcome(verdict).text();
        assert!(say(&Verdict::valid("set", "fine")).starts_with("VALID  set: 9 ops in 1.00 s"));
        assert!(
            say(&Verdict::unknown("set", "too few ops")).starts_with("UNKNOWN  set: too few ops\n  9 ops")
        );
    }
}
