//! Measures how often a violation reproduces, by repeating a run with fresh seeds.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::{Duration, Instant};

use anyhow::Result;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use rand::Rng as _;
use rand_chacha::ChaCha8Rng;
use serde_json::{Value, json};
use squall_checkers::history::RuleTotals;
use squall_checkers::history::text::{count, thousands};
use squall_checkers::{Anomaly, Valid, Verdict};
use squall_results::{Run, Store, one_line, seed_hex};

use crate::exit::Exit;
use crate::run::Shortcuts;
use crate::runner::{Caller, ChildRun, RunError, Runner};
use crate::spec::Branch;
use crate::{Squall, TestSpec};

/// The accepted probability that a series of runs is clean although the bug is still there.
const FALSE_CLEAN_PROBABILITY: f64 = 0.05;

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

/// A series of runs that differ in their seeds.
#[derive(Debug, Default)]
pub(crate) struct Trials {
    /// The number of runs that were valid or invalid.
    pub(crate) runs: usize,
    /// The runs that show the violation.
    pub(crate) hits: Vec<ChildRun>,
    /// The name of the rule that the hits break, if only that rule counts.
    pub(crate) rule: Option<String>,
    /// The worst anomaly and the command of each run that was invalid without breaking that rule.
    pub(crate) others: Vec<(String, String)>,
    /// Why runs came to no verdict.
    pub(crate) trouble: Vec<String>,
    /// The exit code of the signal that ended the series, if any.
    pub(crate) signalled: Option<Exit>,
    /// The number of steps, if the series is a single run that reproduced a deterministic run exactly.
    pub(crate) exact_steps: Option<u64>,
}

/// Repeats a run with fresh seeds. Counts the violations that are `sought`, or all if it is `None`.
///
/// Runs count in the order in which they began: an invalid run ends early, and would otherwise count more often than a
/// valid one that began with it.
pub(crate) async fn trials(
    spec: &TestSpec,
    sought: Option<&Sought>,
    until: Until,
    rng: &mut ChaCha8Rng,
    squall: &Squall,
    store: &Store,
    mut progress: impl FnMut(&Trials),
) -> Result<Trials> {
    let runner =
        &Runner::new(squall, store, Caller::Search(Shortcuts { discarded: true, ..Shortcuts::default() }))?;
    let (mut children, mut trials) = (FuturesUnordered::new(), Trials::default());
    let mut early: BTreeMap<usize, ChildRun> = BTreeMap::new();
    let (mut begun, mut counted) = (0, 0);
    loop {
        let left = until
            .deadline
            .map_or(Duration::MAX, |deadline| deadline.saturating_duration_since(Instant::now()));
        if trials.hits.len() >= until.hits || left.is_zero() {
            runner.stop.request();
        }
        while !runner.stop.is_requested() && children.len() < until.jobs && begun < until.runs {
            let seed = until.first_seed.filter(|_| begun == 0).unwrap_or_else(|| rng.random::<u32>().into());
            let child = runner.run_once(match until.from {
                Some(at) => spec.clone().branched(Branch { at, seed }),
                None => spec.clone().seed(seed),
            });
            children.push(async move { (begun, child.await) });
            begun += 1;
        }
        let ended = tokio::select! {
            ended = children.next() => ended,
            () = tokio::time::sleep(left), if !runner.stop.is_requested() => continue,
        };
        trials.signalled = runner.stop.signal();
        let Some((nth, child)) = ended else { return Ok(trials) };
        early.insert(nth, child?);
        while let Some(child) = early.remove(&counted) {
            counted += 1;
            let is_stopped = matches!(child.outcome, Err(RunError::Stopped));
            if trials.hits.len() < until.hits && trials.signalled.is_none() && !is_stopped {
                trials.add(child, sought);
                progress(&trials);
            } else {
                child.forget();
            }
        }
    }
}

impl Trials {
    /// Counts a run. It is a hit if it has the `sought` violation, or any violation if `sought` is `None`.
    pub(crate) fn add(&mut self, child: ChildRun, sought: Option<&Sought>) {
        if let Err(why) = &child.outcome {
            self.trouble.push(why.to_string());
            return;
        }
        if let Some(verdict) = child.verdict(Valid::Unknown) {
            self.trouble.push(format!("unknown: {}", verdict.summary));
            return child.forget();
        }
        self.runs += 1;
        self.rule = if let Some(Sought::Rule(name)) = sought { Some(name.clone()) } else { None };
        match child.verdict(Valid::False) {
            Some(verdict) if sought.is_none_or(|sought| sought.is_in(verdict)) => self.hits.push(child),
            Some(verdict) if self.rule.is_some() => {
                self.others.push((one_line(&verdict.summary), child.again().to_owned()));
                child.forget();
            }
            _ => child.forget(),
        }
    }

    /// The anomaly for which a hit was counted.
    pub(crate) fn anomaly<'a>(&self, hit: &'a ChildRun) -> &'a Anomaly {
        let of_rule = self.rule.as_ref().and_then(|name| broken_rule(hit.verdict(Valid::False)?, name));
        of_rule.or(hit.anomaly()).expect("an invalid run")
    }

    /// The verdict on all runs together. It is unknown if there was none, or if one had no verdict or ended at
    /// another violation.
    pub(crate) fn valid(&self) -> Valid {
        match self.hits.is_empty() {
            false => Valid::False,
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
        match self.hits.iter().min_by_key(|child| child.totals.duration_ns) {
            Some(shortest) => {
                let anomaly = self.anomaly(shortest);
                let _ = writeln!(text, "INVALID  {again}in {hits} of {runs}: {}", anomaly.kind);
                let _ = writeln!(text, "  {}", anomaly.sentence);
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
            None => {
                let what = if self.others.is_empty() { "not invalid" } else { "the rule was not broken" };
                let _ = writeln!(text, "{}  {what} {again}in {runs}", self.valid().word());
                text.extend(
                    exactly
                        .is_some()
                        .then(|| format!("more?    squall rerun {run} --seed 1 tries fresh seeds\n")),
                );
            }
        }
        text.extend(exactly);
        if let Some((sentence, again)) = self.others.first() {
            let runs = count(self.others.len(), "run");
            let _ =
                writeln!(text, "other    {runs} with another violation; the first: {sentence}\n  {again}");
        }
        for why in &self.trouble {
            let _ = writeln!(text, "error    a run without a verdict: {why}");
        }
        text
    }

    /// The final summary as JSON.
    pub(crate) fn document(&self) -> Value {
        let hit = |child: &ChildRun| {
            let anomaly = self.anomaly(child);
            json!({
                "run": child.run.as_ref().map(Run::id),
                "seed": child.spec.seed.map(seed_hex),
                "kind": anomaly.kind,
                "sentence": anomaly.sentence,
            })
        };
        let mut document = json!({
            "runs": self.runs,
            "hits": self.hits.iter().map(hit).collect::<Vec<_>>(),
            "clean_runs_needed": (!self.hits.is_empty()).then(|| clean_runs_needed(self.hits.len(), self.runs)),
            "trouble": self.trouble,
        });
        if !self.others.is_empty() {
            let others =
                self.others.iter().map(|(sentence, again)| json!({"sentence": sentence, "again": again}));
            document["others"] = others.collect();
        }
        if let Some(steps) = self.exact_steps {
            (document["exact_steps"], document["clean_runs_needed"]) = (steps.into(), Value::Null);
        }
        document
    }
}

/// The violation that a series of runs looks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Sought {
    /// A worst anomaly that the checker with this name finds.
    Checker(String),
    /// The user's rule with this name, whatever else is broken.
    Rule(String),
}

impl Sought {
    /// The worst violation of an invalid run.
    pub(crate) fn of(verdict: &Verdict) -> Option<Sought> {
        let has_anomaly = |part: &&Verdict| !part.all_anomalies().is_empty();
        let worst = verdict.parts.iter().find(has_anomaly).unwrap_or(verdict);
        let rule = worst.parts.iter().find(has_anomaly).filter(|_| worst.checker == RuleTotals::PART);
        (verdict.valid == Valid::False).then(|| match rule {
            Some(rule) => Sought::Rule(rule.checker.clone()),
            None => Sought::Checker(worst.checker.clone()),
        })
    }

    pub(super) fn is_in(&self, verdict: &Verdict) -> bool {
        match self {
            Sought::Checker(_) => Sought::of(verdict).as_ref() == Some(self),
            Sought::Rule(name) => broken_rule(verdict, name).is_some(),
        }
    }
}

/// The anomaly of the rule with this name, if the verdict says that it is broken.
fn broken_rule<'v>(verdict: &'v Verdict, name: &str) -> Option<&'v Anomaly> {
    let rules = verdict.parts.iter().filter(|part| part.checker == RuleTotals::PART).flat_map(|it| &it.parts);
    rules.filter(|rule| rule.checker == name).find_map(|rule| rule.anomalies.first())
}

/// The number of clean runs needed to conclude, with 95 % confidence, that a violation seen in `hits` of `runs` is
/// gone.
///
/// The violation's probability is estimated as Beta(hits + 1, runs - hits + 1), from a uniform prior. So the fewer runs
/// the estimate is based on, the more clean runs are needed.
pub(crate) fn clean_runs_needed(hits: usize, runs: usize) -> usize {
    let clean = (runs - hits) as f64;
    let (mut doubt, mut needed) = (1.0, 0);
    while doubt > FALSE_CLEAN_PROBABILITY {
        doubt *= (clean + 1.0 + needed as f64) / (runs as f64 + 2.0 + needed as f64);
        needed += 1;
    }
    needed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_summary_of_a_run_that_was_valid_omits_the_word_again() {
        let trials = Trials { runs: 3, ..Trials::default() };
        assert_eq!(trials.text("latest", false), "VALID  not invalid in 3 runs\n");
        assert_eq!(trials.text("latest", true), "VALID  not invalid again in 3 runs\n");
        assert_eq!(Trials::default().text("latest", false), "UNKNOWN  not invalid in 0 runs\n");
    }

    #[test]
    fn rare_violations_and_few_runs_ask_for_more_clean_runs() {
        assert_eq!(clean_runs_needed(3, 3), 3);
        assert_eq!(clean_runs_needed(3, 12), 13);
        assert_eq!(clean_runs_needed(30, 120), 11, "with certainty it is ln 0.05 / ln 0.75");
        assert!(clean_runs_needed(1, 12) > 40);
    }
}
