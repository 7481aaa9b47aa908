//! The result of `squall shrink`, as text and as JSON.

use std::fmt::Write as _;
use std::path::PathBuf;

use serde_json::{Value, json};
use squall_checkers::Phase;
use squall_checkers::history::text::{count, list, printable};
use squall_results::Curve;

use super::branches::MS_NS;
use super::seen_ns;
use crate::hunt::candidate::Candidate;
use crate::hunt::reduce::series::{Hit, Others, Series};
use crate::output::summary;
use crate::spec::values::format_size;

/// The smallest test that was found.
pub(crate) struct Shrunk {
    pub(super) before: Candidate,
    pub(super) after: Candidate,
    /// How often the smallest test shows the violation.
    pub(crate) series: Series,
    /// The things that trials have shown to be needed, in words; `None` if they left the cause open.
    pub(super) needs: Option<Vec<String>>,
    /// The number of a hunt's trials that were continued.
    pub(super) earlier_trials: usize,
    pub(super) others: Others,
    /// The path of its schedule, if it has one.
    pub(super) schedule: Option<PathBuf>,
    /// The branches of a deterministic run.
    pub(super) curve: Option<Curve>,
}

/// The last fault before a violation.
struct LastFault {
    /// Its kind.
    fault: String,
    /// Its number among the faults of the run, from 1.
    nth: usize,
    /// The time from the start of the fault to the violation.
    earlier_s: f64,
}

/// The last fault before a run's violation; `None` if no fault preceded it.
fn last_fault(hit: &Hit) -> Option<LastFault> {
    let data = hit.child.run.as_ref()?.load().ok()?;
    let seen_ns = seen_ns(&data, &hit.cause)?;
    // A fault may act before its receipt is written.
    let begun = data.faults.iter().filter(|event| event.phase == Phase::Intent && event.time_ns <= seen_ns);
    let (before, last) = begun.enumerate().last()?;
    let earlier_s = (seen_ns - last.time_ns) as f64 / 1e9;
    Some(LastFault { fault: last.fault.clone(), nth: before + 1, earlier_s })
}

/// A sentence on the earliest fault after which the violation appeared; `None` if it also appeared without a fault.
fn likely_from(hits: &[Hit]) -> Option<String> {
    let causes: Vec<LastFault> = hits.iter().filter_map(last_fault).collect();
    let first = causes.iter().map(|cause| cause.nth).min().filter(|_| causes.len() == hits.len())?;
    let mut kinds: Vec<&str> = causes.iter().map(|cause| cause.fault.as_str()).collect();
    kinds.sort_unstable();
    kinds.dedup();
    let [least, most] = [f64::min, f64::max].map(|pick: fn(f64, f64) -> f64| {
        causes.iter().map(|cause| cause.earlier_s).reduce(pick).unwrap_or_default()
    });
    Some(format!(
        "likely caused by fault {first} or later: the violation came {least:.1} to {most:.1} s after a {}",
        kinds.join(" or ")
    ))
}

impl Candidate {
    /// The candidate's size in a few words.
    pub(super) fn described(&self) -> String {
        let faults = self.faults();
        let faults = if faults.is_empty() { "no fault".to_owned() } else { faults.join(", ") };
        let mut text = format!(
            "{faults}; {}, {}; keys: {}",
            count(self.nodes(), "node"),
            count(self.clients(), "client"),
            self.keys()
        );
        for option in self.spec.redacted(|_| false).options {
            let _ = write!(text, "; {option}");
        }
        if self.spec.value_size > 0 {
            text += "; large values";
        }
        if let Some(actions) = &self.spec.actions {
            let _ = write!(text, "; only {actions}");
        }
        if self.spec.has_pauses() {
            let _ = write!(text, "; {}", count(self.spec.pauses.len(), "pause point"));
        }
        text
    }
}

impl Shrunk {
    /// The final summary as text.
    pub(crate) fn text(&self) -> String {
        let width = self.rows().iter().map(|(_, [before, _])| before.len() + 2).max().unwrap_or(0);
        let mut text = format!("{:<10} {:<width$} after\n", "", "before");
        let said = |[before, after]: &[String; 2]| !before.is_empty() || !after.is_empty();
        for (name, [before, after]) in self.rows().into_iter().filter(|(_, sizes)| said(sizes)) {
            let _ = writeln!(text, "  {name:<8} {before:<width$} {after}");
        }
        let hits = &self.series.hits;
        let _ = match self.after.spec.deterministic {
            true => writeln!(text, "INVALID  in a deterministic run"),
            false => writeln!(text, "INVALID  in {} of {}", hits.len(), count(self.series.runs, "run")),
        };
        if let Some(shortest) = hits.iter().min_by_key(|hit| hit.child.totals.duration_ns) {
            let _ = writeln!(text, "  {}", shortest.cause.sentence);
            if let Some(likely) = likely_from(hits).filter(|_| self.curve.is_none()) {
                let _ = writeln!(text, "  {likely}");
            }
            if let Some(needs) = self.needs.as_ref().filter(|needs| !needs.is_empty()) {
                let _ = writeln!(text, "cause    it needs {}", list(needs));
            }
            if let Some(run) = &shortest.child.run {
                text.extend(
                    run.config()
                        .ok()
                        .and_then(|config| config.determinism())
                        .as_ref()
                        .map(summary::pause_lines),
                );
                if let Some(curve) = &self.curve {
                    let _ = writeln!(text, "when?    {}", curve.sentence());
                    if curve.jump().is_some_and(|[before, after]| after.time_ns - before.time_ns > MS_NS) {
                        text += "         the time was up: a longer --for narrows this down\n";
                    }
                    text.extend(curve.events.iter().map(|event| format!("         {}\n", printable(event))));
                    let hold = curve.hold_command(&summary::name(run.dir()));
                    text.extend(hold.map(|command| format!("debug    {command}\n")));
                }
                let _ = writeln!(text, "report   {}", run.report_path().display());
                let _ = writeln!(text, "again    squall rerun {}", summary::name(run.dir()));
            }
        }
        if let Some(schedule) = &self.schedule {
            let _ = writeln!(text, "faults   {}", schedule.display());
        }
        text + &self.others.text()
    }

    /// The final summary as JSON.
    pub(crate) fn document(&self) -> Value {
        let sizes = |at: usize| -> Value {
            self.rows()
                .into_iter()
                .map(|(name, values)| (name.to_owned(), Value::from(values[at].clone())))
                .collect()
        };
        let mut others = self.others.document();
        // The command of a trial names a schedule that is gone by now.
        for other in others.as_array_mut().into_iter().flatten().filter_map(Value::as_object_mut) {
            other.remove("again");
        }
        let mut document = json!({
            "before": sizes(0),
            "after": sizes(1),
            "trials": self.series.document(),
            "likely": likely_from(&self.series.hits),
            "schedule": self.schedule,
            "needs": self.needs,
            "earlier_trials": self.earlier_trials,
            "others": others,
        });
        if let Some(curve) = &self.curve {
            document["futures"] =
                json!({"moments": curve.moments, "jump": curve.jump(), "events": curve.events});
        }
        document
    }

    fn rows(&self) -> Vec<(&'static str, [String; 2])> {
        let of = |size: fn(&Candidate) -> String| [size(&self.before), size(&self.after)];
        let mut rows = vec![
            (
                "faults",
                of(
                    |test| {
                        if test.faults().is_empty() { "none".to_owned() } else { test.faults().join(", ") }
                    },
                ),
            ),
            ("time", of(|test| humantime::format_duration(test.spec.time_limit).to_string())),
            ("nodes", of(|test| test.nodes().to_string())),
            ("clients", of(|test| test.clients().to_string())),
            ("keys", of(Candidate::keys)),
            ("options", of(|test| test.spec.options.join(" "))),
        ];
        if self.before.spec.value_size > 0 {
            let size = |test: &Candidate| match test.spec.value_size {
                0 => "numbers".to_owned(),
                bytes => format_size(bytes),
            };
            rows.push(("values", of(size)));
        }
        if self.before.spec.has_pauses() {
            rows.push(("pauses", of(|test| test.spec.pauses.join(","))));
        }
        if self.before.spec.actions != self.after.spec.actions {
            rows.push(("actions", of(|test| test.spec.actions.clone().unwrap_or_else(|| "all".to_owned()))));
        }
        rows
    }
}
