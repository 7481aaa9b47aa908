//! The results as tables in Markdown.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use squall_results::hunt::HuntRun;

use crate::sets::Bug;

/// The head of the table whose rows are attempts.
pub(crate) const ATTEMPTS: &str =
    "| bug | way | seed | CPU seconds | found after | by | anomaly |\n|---|---|---|---|---|---|---|";

/// One hunt for one bug.
pub(crate) struct Attempt<'a> {
    pub(crate) bug: &'a Bug,
    pub(crate) way: &'a str,
    pub(crate) seed: u32,
    /// Whether the last of the runs shows the bug.
    pub(crate) is_found: bool,
    pub(crate) runs: Vec<HuntRun>,
    pub(crate) cpu_s: f64,
}

impl Attempt<'_> {
    fn find(&self) -> Option<&HuntRun> {
        self.runs.last().filter(|_| self.is_found)
    }
}

impl fmt::Display for Attempt<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "| {} | {} | {} | {:.0} |", self.bug.name, self.way, self.seed, self.cpu_s)?;
        match self.find() {
            Some(run) => write!(f, " {:.0} s | {} | {} |", run.after_s, run.strategy, run.causes[0].kind),
            None => write!(f, " | | |"),
        }
    }
}

/// The hunts that found their bug, and the CPU time of all.
#[derive(Default)]
struct Yield {
    finds: usize,
    cpu_s: f64,
}

impl fmt::Display for Yield {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let minutes = self.cpu_s / 60.0;
        write!(f, "{} | {minutes:.1} | {:.2}", self.finds, self.finds as f64 / minutes)
    }
}

pub(crate) fn print_ways(attempts: &[Attempt<'_>]) {
    println!(
        "\n| bugs | way | hunts | finds | CPU minutes | finds per CPU minute |\n|---|---|---|---|---|---|"
    );
    for (set, way) in BTreeSet::from_iter(attempts.iter().map(|it| (&it.bug.set, it.way))) {
        let own = || attempts.iter().filter(|it| (&it.bug.set, it.way) == (set, way));
        let sum =
            Yield { finds: own().filter(|it| it.is_found).count(), cpu_s: own().map(|it| it.cpu_s).sum() };
        println!("| {set} | {way} | {} | {sum} |", own().count());
    }
}

/// Strategies compete: a find goes to the first that shows the bug, and each pays for its runs until then.
pub(crate) fn print_strategies(attempts: &[Attempt<'_>]) {
    let mut yields = BTreeMap::<(&str, &str), Yield>::new();
    let mut finders = BTreeMap::<(&str, &str), BTreeSet<&str>>::new();
    for attempt in attempts {
        for run in &attempt.runs {
            yields.entry((attempt.way, &run.strategy)).or_default().cpu_s += run.cpu_s.unwrap_or_default();
        }
        if let Some(run) = attempt.find() {
            yields.entry((attempt.way, &run.strategy)).or_default().finds += 1;
            finders.entry((attempt.way, &attempt.bug.name)).or_default().insert(&run.strategy);
        }
    }
    println!(
        "\n| way | strategy | finds | CPU minutes | finds per CPU minute | bugs that no other found first |"
    );
    println!("|---|---|---|---|---|---|");
    for ((way, strategy), sum) in yields {
        let own =
            finders.iter().filter(|((other, _), all)| *other == way && **all == BTreeSet::from([strategy]));
        println!("| {way} | {strategy} | {sum} | {} |", own.count());
    }
}
