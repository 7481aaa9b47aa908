//! The live table of a search.

use std::time::Duration;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use squall_checkers::history::text::{count, printable};

use super::tally::Tally;

/// How often a search says how far it is where there is no terminal.
const STILL: Duration = Duration::from_secs(60);

/// Shows how far a search is: on a terminal a table, elsewhere a line for each finding and for each minute.
pub(crate) struct Table {
    bar: ProgressBar,
    title: String,
    max: Duration,
    quiet: bool,
    /// The number of findings that were told.
    told: usize,
    /// The time of the last line.
    told_at: Duration,
}

impl Table {
    /// A table for a search in this target that lasts so long at most.
    pub(crate) fn new(title: String, max: Duration, quiet: bool) -> Table {
        let target = if quiet { ProgressDrawTarget::hidden() } else { ProgressDrawTarget::stderr_with_hz(5) };
        let bar = ProgressBar::with_draw_target(None, target);
        bar.set_style(ProgressStyle::with_template("{msg}").expect("a constant template"));
        Table { bar, title, max, quiet, told: 0, told_at: Duration::ZERO }
    }

    pub(crate) fn draw(&mut self, tally: &Tally, elapsed: Duration) {
        if self.bar.is_hidden() {
            self.tell(tally, elapsed);
            return;
        }
        let mut lines = vec![
            format!("{}  {} of {}", self.title, seconds(elapsed), seconds(self.max)),
            format!("  runs        {:>10}", tally.runs),
            format!("  operations  {:>10}", tally.ops),
            format!("  faults      {:>10}  took effect", tally.faults),
            {
                let ago = seconds(elapsed.saturating_sub(tally.news));
                format!("  behaviour   {:>10}  kinds, the last new one {ago} ago", tally.behaviour.len())
            },
            format!("  findings    {:>10}", tally.findings.0.len()),
        ];
        let line = |finding: &super::findings::Finding| {
            format!("    {} ({})", finding.title(), count(finding.runs(), "run"))
        };
        lines.extend(tally.findings.0.iter().map(line));
        self.bar.set_message(printable(&lines.join("\n")).into_owned());
        self.bar.tick();
    }

    /// Removes the table.
    pub(crate) fn finish(&self) {
        self.bar.finish_and_clear();
    }

    fn tell(&mut self, tally: &Tally, elapsed: Duration) {
        if elapsed - self.told_at >= STILL {
            self.told_at = elapsed;
            if !self.quiet {
                let (runs, findings) = (count(tally.runs, "run"), count(tally.findings.0.len(), "finding"));
                eprintln!("{:>5}  {runs}, {findings}", seconds(elapsed));
            }
        }
        for finding in tally.findings.0.iter().skip(self.told).filter(|_| !self.quiet) {
            eprintln!("{:>5}  run {}: {}", seconds(elapsed), tally.runs, finding.title());
        }
        self.told = tally.findings.0.len();
    }
}

fn seconds(time: Duration) -> String {
    humantime::format_duration(Duration::from_secs(time.as_secs())).to_string()
}
