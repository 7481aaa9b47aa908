//! The log lines that mention the values in the details of a broken rule.

use maud::{Markup, html};
use squall_history::Evaluation;
use squall_history::text::shortened;

use super::{AFTER_NS, moment};
use crate::anomalies::broken_evaluation;
use crate::store::evidence::logs::{Level, LogLine, Logs};
use crate::{Run, RunData};

/// The maximum number of lines, and the maximum length of each. A value that more lines mention identifies nothing.
const LINES_MAX: usize = 12;
const CHARS: usize = 300;

/// The lines in order of time. Those of the start-up count only for a rule that was broken then.
pub(in crate::report) fn lines<'a>(evaluation: &Evaluation, logs: &'a Logs) -> Vec<&'a LogLine> {
    let from_ns = if evaluation.time_ns == 0 { i64::MIN } else { 0 };
    let times = from_ns..=(evaluation.time_ns as i64).saturating_add(AFTER_NS);
    let earlier = logs.lines.iter().enumerate().filter(|(_, line)| times.contains(&line.time_ns));
    let found = evaluation.mentions_in_logs(earlier.map(|(at, line)| (at, line.text.as_str())), LINES_MAX);
    found.into_iter().map(|at| &logs.lines[at]).collect()
}

/// A line with its time and its node.
pub(in crate::report) fn text(line: &LogLine, nodes: &[String]) -> String {
    format!("{} {} {}", moment(line.time_ns), nodes[line.node], shortened(&line.text, CHARS))
}

pub(super) fn render(lines: &[&LogLine], nodes: &[String]) -> Markup {
    html! {
        @if !lines.is_empty() {
            h4 { "Log lines that mention its values" }
            ul.lines.mentions tabindex="0" {
                @for line in lines {
                    li.warn[line.level == Level::Warning].error[line.level == Level::Error] {
                        time { (moment(line.time_ns)) } " " b { (nodes[line.node]) } " "
                        span { code { (shortened(&line.text, CHARS)) } }
                    }
                }
            }
        }
    }
}

impl Run {
    /// If the worst anomaly is a broken rule: the log lines that mention its values, each with its time and node.
    pub fn log_mentions(&self, data: &RunData) -> Vec<String> {
        let worst = data.verdict.as_ref().and_then(|verdict| verdict.all_anomalies().first().copied());
        let evaluation = worst.and_then(|worst| broken_evaluation(&data.history, worst));
        let Some(evaluation) = evaluation.filter(|it| !it.values().is_empty()) else { return Vec::new() };
        let logs = self.logs_for_report(&data.config, &[evaluation.time_ns as i64]);
        lines(&evaluation, &logs).into_iter().map(|line| text(line, &data.config.nodes)).collect()
    }
}
