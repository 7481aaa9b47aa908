//! The live table of a search.

use std::collections::BTreeSet;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use squall_checkers::history::text::{count, printable, thousands};
use squall_results::hunt::{Finding, HuntRun};

use super::tally::Tally;

/// How often a search prints its progress when there is no terminal.
const PRINT_EVERY: Duration = Duration::from_secs(60);

/// The estimate of a hunt's length is rounded up to this many seconds.
const ESTIMATE_STEP_S: u64 = 10;

/// Shows the progress of a search: a table on a terminal, otherwise one line per symptom and one per minute.
pub(crate) struct Table {
    bar: ProgressBar,
    title: String,
    max: Option<Duration>,
    quiet: bool,
    /// The symptoms and the avoided things that were printed.
    told: BTreeSet<String>,
    /// The time of the last line.
    told_at: Duration,
    /// The number of runs when the findings were last compared with those.
    told_runs: usize,
    has_told_estimate: bool,
}

impl Table {
    /// Creates the table for a search that ends after `max`.
    pub(crate) fn new(title: String, max: Option<Duration>, quiet: bool) -> Table {
        let target = if quiet { ProgressDrawTarget::hidden() } else { ProgressDrawTarget::stderr_with_hz(5) };
        let bar = ProgressBar::with_draw_target(None, target);
        bar.set_style(ProgressStyle::with_template("{msg}").expect("a constant template"));
        let (told, told_at, told_runs, has_told_estimate) = Default::default();
        Table { bar, title, max, quiet, told, told_at, told_runs, has_told_estimate }
    }

    pub(crate) fn draw(&mut self, tally: &Tally, elapsed: Duration) {
        if self.bar.is_hidden() {
            self.tell(tally, elapsed);
            return;
        }
        let hunt = &tally.stored.hunt;
        let trials = hunt.runs.iter().filter(|run| run.trial).count();
        let of_trials = if trials > 0 { format!("  and {}", count(trials, "trial")) } else { String::new() };
        let of_max = self.max.map(|max| format!(" of {}", seconds(max))).unwrap_or_default();
        let mut lines = vec![
            format!("{}  {}{of_max}", self.title, seconds(elapsed)),
            format!("  runs        {:>10}{of_trials}", thousands(hunt.runs.len() - trials)),
            format!("  operations  {:>10}", thousands(hunt.ops())),
            format!("  faults      {:>10}  took effect", thousands(hunt.faults())),
            {
                let ago = seconds(elapsed.saturating_sub(tally.news));
                format!("  behaviour   {:>10}  kinds, the last new one {ago} ago", tally.behaviour.len())
            },
            format!("  findings    {:>10}", tally.seen().count()),
        ];
        lines.splice(4..4, tally.sweep.iter().map(|sweep| format!("  sweep       {sweep}")));
        let line = |finding: &Finding| {
            let runs = finding.counted(hunt);
            format!("    {:<5}  {} ({runs})", finding.status, finding.title(hunt))
        };
        lines.extend(tally.seen().map(line));
        lines.extend(hunt.avoided().iter().map(|what| format!("  avoiding    {what}")));
        lines.extend(self.estimate(tally).map(|estimate| format!("  {estimate}")));
        self.bar.set_message(printable(&lines.join("\n")).into_owned());
        self.bar.tick();
    }

    /// Removes the table.
    pub(crate) fn finish(&self) {
        self.bar.finish_and_clear();
    }

    fn estimate(&self, tally: &Tally) -> Option<String> {
        let time = tally.estimate?;
        let beyond = if self.max.is_some_and(|max| max < time) { ", which is more than --for" } else { "" };
        let rounded =
            Duration::from_secs(time.as_secs().next_multiple_of(ESTIMATE_STEP_S).max(ESTIMATE_STEP_S));
        Some(format!("a pass will take about {} in all{beyond}", seconds(rounded)))
    }

    fn tell(&mut self, tally: &Tally, elapsed: Duration) {
        let runs = tally.stored.hunt.runs.len();
        if !self.quiet
            && !self.has_told_estimate
            && let Some(estimate) = self.estimate(tally)
        {
            self.has_told_estimate = true;
            eprintln!("{:>5}  {estimate}", seconds(elapsed));
        }
        if elapsed - self.told_at >= PRINT_EVERY {
            self.told_at = elapsed;
            if !self.quiet {
                let (runs, findings) =
                    (HuntRun::counted(&tally.stored.hunt.runs), count(tally.seen().count(), "finding"));
                let sweep = String::from_iter(tally.sweep.iter().map(|sweep| format!("; swept {sweep}")));
                let estimate =
                    self.estimate(tally).map(|estimate| format!("; {estimate}")).unwrap_or_default();
                eprintln!("{:>5}  {runs}, {findings}{sweep}{estimate}", seconds(elapsed));
            }
        }
        if self.quiet || std::mem::replace(&mut self.told_runs, runs) == runs {
            return;
        }
        let hunt = &tally.stored.hunt;
        // The cause may change with each trial, and comes with the result.
        let findings =
            tally.seen().map(|it| it.symptom(hunt) + if it.reason.is_some() { " (known)" } else { "" });
        for line in findings.chain(hunt.header.avoided.keys().map(|what| format!("avoiding {what}"))) {
            if self.told.insert(line.clone()) {
                eprintln!("{:>5}  {}", seconds(elapsed), printable(&line));
            }
        }
    }
}

fn seconds(time: Duration) -> String {
    humantime::format_duration(Duration::from_secs(time.as_secs())).to_string()
}
