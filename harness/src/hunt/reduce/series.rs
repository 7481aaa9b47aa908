//! Measures how often a violation reproduces, by repeating a run with fresh seeds.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::time::{Duration, Instant};

use anyhow::Result;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use rand::Rng as _;
use rand_chacha::ChaCha8Rng;
use serde_json::{Value, json};
use squall_checkers::Valid;
use squall_checkers::history::text::{count, list, thousands};
use squall_checkers::history::{DoubtName, RuleTotals, Subject};
use squall_results::hunt::{Cause, NeededFaults, Symptom};
use squall_results::{Run, Store, one_line, seed_hex};
use squall_workloads::interpreter::Branch;

use crate::chance::{clean_runs_needed, rate_ruled_out};
use crate::exit::Exit;
use crate::hunt::tally::record;
use crate::output::summary;
use crate::run::Shortcuts;
use crate::runner::{Caller, ChildRun, RunError, Runner, Terms};

use crate::{Squall, TestSpec};

/// The limits of a series of runs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Until {
    /// Stop after this many runs have shown the violation.
    pub(crate) hits: usize,
    /// Stop after this many runs in total.
    pub(crate) runs: usize,
    /// The time after which no run is started, and active runs are stopped.
    pub(crate) deadline: Option<Instant>,
    /// The number of concurrent runs.
    pub(crate) jobs: usize,
    /// The seed of the first run, instead of a fresh one.
    pub(crate) first_seed: Option<u64>,
    /// The time up to which the runs keep the history of the test's own seed.
    pub(crate) from: Option<Duration>,
}

/// A run that shows the violation which is sought.
#[derive(Debug)]
pub(crate) struct Hit {
    pub(crate) child: ChildRun,
    pub(super) cause: Cause,
}

/// The runs that were invalid without the violation which is sought, grouped by their worst symptom. Only the first run
/// of each group keeps its folder.
#[derive(Debug, Default)]
pub(crate) struct Others(Vec<Vec<(ChildRun, Cause)>>);

impl Others {
    pub(super) fn add(&mut self, child: ChildRun, cause: Cause) {
        match self.0.iter_mut().find(|group| Symptom::of(&group[0].1).is_shown_by(&cause)) {
            Some(group) => {
                child.forget();
                group.push((child, cause));
            }
            None => self.0.push(vec![(child, cause)]),
        }
    }

    pub(super) fn append(&mut self, more: &mut Others) {
        for (child, cause) in more.0.drain(..).flatten() {
            self.add(child, cause);
        }
    }

    fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Two lines for each symptom.
    pub(super) fn text(&self) -> String {
        let mut text = String::new();
        for group in &self.0 {
            let ((child, cause), runs) = (&group[0], count(group.len(), "run"));
            let _ = writeln!(
                text,
                "other    {runs} with another violation, {}: {}",
                cause.kind,
                one_line(&cause.sentence)
            );
            if let Some(run) = &child.run {
                let _ = writeln!(text, "  squall rerun {}", summary::name(run.dir()));
            }
        }
        text
    }

    /// An object for each run.
    pub(super) fn document(&self) -> Value {
        let described = |(nth, (child, cause)): (usize, &(ChildRun, Cause))| {
            let run = child.run.as_ref().filter(|_| nth == 0).map(Run::id);
            json!({"kind": cause.kind, "sentence": one_line(&cause.sentence), "again": child.again(), "run": run})
        };
        self.0.iter().flat_map(|group| group.iter().enumerate()).map(described).collect()
    }
}

/// A series of runs that differ in their seeds.
#[derive(Debug, Default)]
pub(crate) struct Series {
    /// The number of runs that were invalid, or valid with the needed faults.
    pub(crate) runs: usize,
    /// The runs that show the violation.
    pub(crate) hits: Vec<Hit>,
    pub(crate) others: Others,
    /// Why runs came to no verdict.
    pub(crate) trouble: Vec<String>,
    /// The faults that a clean run must have had in order to count. `None` if the rate of the whole test is wanted.
    pub(crate) needed: Option<NeededFaults>,
    /// The faults that took effect in the clean runs that count.
    pub(crate) shown: BTreeSet<String>,
    /// Why clean runs do not count.
    pub(crate) untested: Vec<String>,
    /// The open doubts of the clean runs that count, by their names.
    pub(crate) doubts: BTreeMap<DoubtName, String>,
    /// The exit code of the signal that ended the series, if any.
    pub(crate) signalled: Option<Exit>,
    /// The number of steps, if the series is a single run that reproduced a deterministic run exactly.
    pub(crate) exact_steps: Option<u64>,
}

/// A runner whose valid runs are not kept.
pub(super) fn runner<'a>(squall: &'a Squall, store: &'a Store) -> Result<Runner<'a>> {
    Ok(Runner::new(squall, store, Caller::Search(Shortcuts { discarded: true, ..Shortcuts::default() }))?)
}

/// Repeats a run with fresh seeds. Counts the violations that are `sought`, or all if it is `None`.
///
/// Runs count in the order in which they began: an invalid run ends early, and would otherwise count more often than a
/// valid one that began with it.
pub(crate) async fn series(
    spec: &TestSpec,
    (sought, needed): (Option<&Symptom>, Option<NeededFaults>),
    until: Until,
    rng: &mut ChaCha8Rng,
    squall: &Squall,
    store: &Store,
    mut progress: impl FnMut(&Series),
) -> Result<Series> {
    let runner = &runner(squall, store)?;
    let (mut children, mut series) = (FuturesUnordered::new(), Series { needed, ..Series::default() });
    let mut early: BTreeMap<usize, ChildRun> = BTreeMap::new();
    let (mut begun, mut counted) = (0, 0);
    loop {
        let left = until
            .deadline
            .map_or(Duration::MAX, |deadline| deadline.saturating_duration_since(Instant::now()));
        if series.hits.len() >= until.hits || left.is_zero() {
            runner.stop.request();
        }
        while !runner.stop.is_requested() && children.len() < until.jobs && begun < until.runs {
            let seed = until.first_seed.filter(|_| begun == 0).unwrap_or_else(|| rng.random::<u32>().into());
            let spec = match until.from {
                Some(at) => spec.clone().branched(Branch { at, seed }),
                None => spec.clone().seed(seed),
            };
            children.push(async move { (begun, runner.run_once(spec, &Terms::default()).await) });
            begun += 1;
        }
        let ended = tokio::select! {
            ended = children.next() => ended,
            () = tokio::time::sleep(left), if !runner.stop.is_requested() => continue,
        };
        series.signalled = runner.stop.signal();
        let Some((nth, child)) = ended else { return Ok(series) };
        early.insert(nth, child?);
        while let Some(child) = early.remove(&counted) {
            counted += 1;
            let is_stopped = matches!(child.outcome, Err(RunError::Stopped));
            if series.hits.len() < until.hits && series.signalled.is_none() && !is_stopped {
                series.add(child, sought);
                progress(&series);
            } else {
                child.forget();
            }
        }
    }
}

/// A sentence on the needed faults that were not shown, if there are any.
fn lacking(needed: &BTreeSet<String>, shown: &BTreeSet<String>) -> Option<String> {
    (!needed.is_subset(shown)).then(|| format!("{} did not take effect", list(needed.difference(shown))))
}

impl Series {
    /// Counts a run. It is a hit if it has the `sought` violation, or any violation if `sought` is `None`.
    pub(crate) fn add(&mut self, child: ChildRun, sought: Option<&Symptom>) {
        if let Err(why) = &child.outcome {
            self.trouble.push(why.to_string());
            return;
        }
        if let Some(verdict) = child.verdict(Valid::Unknown).filter(|_| !child.has_worked()) {
            self.trouble.push(format!("unknown: {}", verdict.summary.as_str()));
            return child.forget();
        }
        if let Some(needed) = self.needed.as_ref().filter(|_| child.verdict(Valid::False).is_none()) {
            let journal =
                child.run.as_ref().and_then(|run| run.load_without_history().ok()).unwrap_or_default().faults;
            let shown = NeededFaults::shown_by(&journal);
            // Of a violation whose faults are known, only those are demanded.
            let missed = child.verdict(Valid::Unknown).filter(|verdict| {
                verdict.lacks(Subject::Fault) && (needed.in_each_run.is_empty() || shown.is_empty())
            });
            let unknown = missed.map(|verdict| verdict.summary.to_string());
            let rules = child
                .outcome
                .as_ref()
                .map(|outcome| RuleTotals::in_verdict(&outcome.verdict))
                .unwrap_or_default();
            let is_idle =
                |name: &&String| !rules.iter().any(|it| it.rule.name == **name && it.true_count > 0);
            let idle = needed
                .rule
                .as_ref()
                .filter(is_idle)
                .map(|name| format!("the rule {name:?} was never evaluated"));
            if let Some(why) = unknown.or(idle).or_else(|| lacking(&needed.in_each_run, &shown)) {
                self.untested.push(why);
                return child.forget();
            }
            self.shown.extend(shown);
        }
        self.runs += 1;
        let doubts = child.verdict(Valid::Unknown).into_iter().flat_map(|verdict| verdict.open_doubts());
        for doubt in doubts.filter(|doubt| doubt.name.subject != Subject::Fault) {
            self.doubts.insert(doubt.name.clone(), doubt.sentence.clone());
        }
        let mut causes = record(&child, Duration::ZERO).causes;
        match sought.map_or(Some(0), |sought| sought.position_in(&causes)) {
            _ if causes.is_empty() => child.forget(),
            Some(at) => self.hits.push(Hit { child, cause: causes.swap_remove(at) }),
            None => self.others.add(child, causes.swap_remove(0)),
        }
    }

    /// Names the possible causes that no clean run has had, if there are any.
    fn untried(&self) -> Option<String> {
        lacking(&self.needed.as_ref()?.in_some_run, &self.shown)
            .filter(|_| self.runs > 0 && self.hits.is_empty())
    }

    /// The lowest rate of the violation that a valid series rules out.
    fn rate_ruled_out(&self) -> Option<f64> {
        (self.valid() == Valid::True && self.exact_steps.is_none()).then(|| rate_ruled_out(self.runs))
    }

    /// Removes the folders of the hits.
    pub(super) fn forget(&self) {
        for hit in &self.hits {
            hit.child.forget();
        }
    }

    /// The verdict on all runs together. It is unknown if none counts, if one had no verdict, left a doubt or
    /// ended at another violation, or if a possible cause was never tried.
    pub(crate) fn valid(&self) -> Valid {
        match self.hits.is_empty() {
            false => Valid::False,
            true if self.untried().is_some() || !self.doubts.is_empty() => Valid::Unknown,
            true if self.trouble.is_empty() && self.others.is_empty() && self.runs > 0 => Valid::True,
            true => Valid::Unknown,
        }
    }

    /// The final summary as text, for the run with this [name](crate::output::summary::name).
    pub(crate) fn text(&self, run: &str, was_invalid: bool) -> String {
        let again = if was_invalid { "again " } else { "" };
        let mut text = String::new();
        let (hits, runs) = (self.hits.len(), count(self.runs, "run"));
        let exactly = self
            .exact_steps
            .map(|steps| format!("exact    the same {} steps and the same history\n", thousands(steps)));
        match self.hits.iter().min_by_key(|hit| hit.child.totals.duration_ns) {
            Some(Hit { child: shortest, cause }) => {
                let _ = writeln!(text, "INVALID  {again}in {hits} of {runs}: {}", cause.kind);
                let _ = writeln!(text, "  {}", cause.sentence);
                if let Some(run) = &shortest.run {
                    let _ = writeln!(text, "report   {}", run.report_path().display());
                }
                let clean = clean_runs_needed(hits, self.runs);
                let _ = match exactly {
                    Some(_) => writeln!(
                        text,
                        "fixed?   rerun after your fix: if the steps differ, fresh seeds are tried"
                    ),
                    None => writeln!(
                        text,
                        "fixed?   after {clean} clean runs in a row: squall rerun {run} --runs {clean}"
                    ),
                };
            }
            None if self.runs == 0 && !self.untested.is_empty() => {
                text += "UNKNOWN  no run had the needed faults and rules\n"
            }
            None => {
                let what =
                    if self.others.is_empty() { "not invalid" } else { "the violation did not appear" };
                let _ = writeln!(text, "{}  {what} {again}in {runs}", self.valid().word());
                text.extend(
                    exactly
                        .is_some()
                        .then(|| format!("more?    squall rerun {run} --seed 1 tries fresh seeds\n")),
                );
            }
        }
        text.extend(exactly);
        if let Some(percent) = self.rate_ruled_out().map(|rate| (100.0 * rate).ceil()) {
            let _ =
                writeln!(text, "sure?    with 95 % confidence, fewer than {percent} % of runs are invalid");
            let _ = writeln!(
                text,
                "  to rule out a rarer violation: squall rerun {run} --runs {}",
                (3 * self.runs).max(10)
            );
        }
        text.extend(self.untried().map(|why| format!("untried  in all runs, {why}\n")));
        if let Some(why) = self.untested.last() {
            let _ = writeln!(text, "skipped  {} did not count: {why}", count(self.untested.len(), "run"));
        }
        for (name, sentence) in &self.doubts {
            let _ = writeln!(text, "doubt    {name}: {sentence}");
        }
        text += &self.others.text();
        for why in &self.trouble {
            let _ = writeln!(text, "error    a run without a verdict: {why}");
        }
        text
    }

    /// The final summary as JSON.
    pub(crate) fn document(&self) -> Value {
        let hit = |Hit { child, cause }: &Hit| {
            json!({
                "run": child.run.as_ref().map(Run::id),
                "seed": child.spec.seed.map(seed_hex),
                "kind": cause.kind,
                "sentence": cause.sentence,
            })
        };
        let mut document = json!({
            "runs": self.runs,
            "hits": self.hits.iter().map(hit).collect::<Vec<_>>(),
            "clean_runs_needed": (!self.hits.is_empty()).then(|| clean_runs_needed(self.hits.len(), self.runs)),
            "trouble": self.trouble,
            "untested": self.untested.iter().cloned().chain(self.untried()).collect::<Vec<_>>(),
            "rate_ruled_out": self.rate_ruled_out(),
        });
        if !self.others.is_empty() {
            document["others"] = self.others.document();
        }
        if !self.doubts.is_empty() {
            let doubt = |(name, sentence): (&DoubtName, &String)| json!({"name": name, "sentence": sentence});
            document["doubts"] = self.doubts.iter().map(doubt).collect();
        }
        if let Some(steps) = self.exact_steps {
            (document["exact_steps"], document["clean_runs_needed"]) = (steps.into(), Value::Null);
        }
        document
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_summary_of_a_run_that_was_valid_omits_the_word_again() {
        let series = Series { runs: 3, ..Series::default() };
        assert!(series.text("latest", false).starts_with("VALID  not invalid in 3 runs\n"));
        assert!(series.text("latest", true).starts_with("VALID  not invalid again in 3 runs\n"));
        assert_eq!(Series::default().text("latest", false), "UNKNOWN  not invalid in 0 runs\n");
    }
}
