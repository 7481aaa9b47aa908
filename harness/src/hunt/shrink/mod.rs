//! `squall shrink`: the fewest faults, pauses, nodes, clients and keys that still show a violation.

mod futures;
mod pauses;

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use rand_chacha::ChaCha8Rng;
use serde_json::{Value, json};
use squall_checkers::Phase;
use squall_checkers::history::Crash;
use squall_checkers::history::text::{count, printable};
use squall_results::{Curve, Run, RunData, Store};

use self::futures::MS_NS;
use super::candidate::{Candidate, Part};
use super::trials::{Sought, Trials, Until, trials};
use crate::exit::{NothingRan, Signalled};
use crate::output::summary;
use crate::runner::ChildRun;
use crate::spec::Faults;
use crate::{Squall, TestSpec};

/// The number of invalid runs used to estimate how often a candidate reproduces the violation.
const HITS: usize = 3;

/// The violation must reproduce within this many runs, or there is nothing to shrink.
const FIRST_RUNS: usize = 40;

/// The number of invalid runs needed to accept a smaller candidate. If one were enough, a candidate that reproduces the
/// violation ten times less often would often be accepted.
const HITS_TO_KEEP: usize = 2;

/// The minimum number of seeds to try for a smaller deterministic test. Shrinking changes the history, so the original
/// seed is the most likely to show the violation, but is not certain to.
const SEEDS_MIN: usize = 8;

/// The maximum number of runs for a smaller candidate.
const RUNS_MAX: usize = 30;

/// The accepted probability of rejecting a smaller candidate that reproduces the violation just as often.
const FALSE_REJECTION_PROBABILITY: f64 = 0.1;

/// The time limit of a smaller run, as a multiple of the time that the violation took to appear.
const SLACK: f64 = 2.0;

/// The last fifth of the time, but at most this long, is reserved for measuring how often the smallest run reproduces
/// the violation.
const COUNTING_MAX: Duration = Duration::from_secs(15);

/// For a deterministic run, the last third is reserved instead, for its futures.
const SHARE_OF_FUTURES: u32 = 3;

/// The parameters of `squall shrink`.
pub(crate) struct Shrink<'a> {
    pub(crate) squall: &'a Squall,
    pub(crate) store: &'a Store,
    /// Whether a candidate can be run at all.
    pub(crate) is_possible: &'a dyn Fn(&Candidate) -> bool,
    /// Where the schedule of the smallest candidate is written.
    pub(crate) schedule: PathBuf,
    /// The temporary file for the schedules of the other candidates.
    pub(crate) scratch: PathBuf,
    pub(crate) jobs: usize,
    pub(crate) deadline: Instant,
    pub(crate) rng: ChaCha8Rng,
    /// Called with a description of each step.
    pub(crate) progress: &'a dyn Fn(&str),
    /// Whether a signal has ended the search.
    pub(crate) is_stopped: bool,
}

/// The smallest run that was found.
pub(crate) struct Shrunk {
    pub(crate) before: Candidate,
    pub(crate) after: Candidate,
    /// How often the smallest run reproduces the violation.
    pub(crate) trials: Trials,
    /// The path of its schedule, if it has one.
    pub(crate) schedule: Option<PathBuf>,
    /// The futures of a deterministic run.
    curve: Option<Curve>,
}

impl Shrink<'_> {
    /// Shrinks a run in which this checker found a violation.
    ///
    /// # Errors
    /// If the violation does not reproduce.
    pub(crate) async fn run(mut self, before: Candidate, judge: &Sought) -> Result<Shrunk> {
        let (end, scratch) = (self.deadline, self.scratch.clone());
        let mut shrunk = self.smallest(before, judge).await;
        if let Ok(Shrunk { trials, curve, .. }) = &mut shrunk
            && let Some(hit) = trials.hits.first().filter(|hit| hit.spec.deterministic && !self.is_stopped)
            && let Some(run) = &hit.run
        {
            let measured = curve.insert(self.futures(hit, &hit.spec, judge, end).await?);
            run.update_determinism(|determinism| determinism.futures = Some(measured.clone()))?;
            run.write_report()?;
        }
        // The file exists only if there was a schedule.
        let _ = std::fs::remove_file(scratch);
        shrunk
    }

    async fn smallest(&mut self, before: Candidate, judge: &Sought) -> Result<Shrunk> {
        (self.progress)("repeating the run");
        let scratch = self.scratch.clone();
        let end = self.deadline;
        // One invalid deterministic run is proof, since its seed repeats it.
        let is_exact = before.spec.deterministic;
        let left = end.saturating_duration_since(Instant::now());
        let counting = if is_exact { left / SHARE_OF_FUTURES } else { COUNTING_MAX.min(left / 5) };
        let (hits, hits_to_keep) = if is_exact { (1, 1) } else { (HITS, HITS_TO_KEEP) };
        let first = self.trials(&before, judge, (hits, FIRST_RUNS), &scratch).await?;
        if first.hits.is_empty() {
            let runs = count(first.runs, "run");
            if let Some(signalled) = first.signalled {
                bail!(Signalled(signalled));
            }
            if self.is_late() {
                bail!(NothingRan(format!(
                    "the time was up after {runs}, none of them invalid: give it more with --for"
                )));
            }
            bail!("the violation did not reproduce in {runs}: there is nothing to shrink");
        }
        self.deadline = end - counting;
        let allowed = runs_allowed(first.hits.len(), first.runs).max(if is_exact { SEEDS_MIN } else { 0 });
        let mut best = before.for_time(self.time_for(&first, &before));
        best.spec.seed = first.hits[0].spec.seed;
        let mut proof = self.name_pauses(&mut best, &first.hits[0], judge).await?;
        self.reduce(&mut best, judge, (hits_to_keep, allowed), &mut proof).await?;
        let Some(proof) = proof else {
            (self.progress)(if self.is_late() {
                "the time is up, and nothing could be left out"
            } else {
                "nothing can be left out"
            });
            return Ok(Shrunk { before, after: best, trials: first, schedule: None, curve: None });
        };
        first.hits.iter().for_each(ChildRun::forget);
        if is_exact {
            best = best.for_time(self.time_for(&proof, &best));
        }
        let last_step = if is_exact { "repeating" } else { "counting how often" };
        (self.progress)(&format!(
            "{last_step} {}{}",
            best.described(),
            if is_exact { "" } else { " shows it" }
        ));
        self.deadline = end;
        let schedule = self.schedule.clone();
        let last = self.trials(&best, judge, (hits, FIRST_RUNS), &schedule).await?;
        // A rare violation may not appear in the final trials. In that case, also count the runs that got the candidate
        // accepted.
        let last = if last.hits.is_empty() {
            Trials { runs: proof.runs + last.runs, signalled: last.signalled, ..proof }
        } else {
            proof.hits.iter().for_each(ChildRun::forget);
            last
        };
        let schedule = matches!(best.spec.faults, Faults::File(_)).then_some(schedule);
        Ok(Shrunk { before, after: best, trials: last, schedule, curve: None })
    }

    /// Makes `best` smaller for as long as it shows the violation `hits` times in `runs` runs. Keeps the runs that
    /// showed it with the last accepted candidate in `proof`.
    async fn reduce(
        &mut self,
        best: &mut Candidate,
        judge: &Sought,
        (hits, runs): (usize, usize),
        proof: &mut Option<Trials>,
    ) -> Result<()> {
        let scratch = self.scratch.clone();
        for part in Part::ALL {
            let mut at = 0;
            while let Some(smaller) = best.smaller(part, at).filter(|_| self.goes_on()) {
                at += 1;
                if !(self.is_possible)(&smaller) {
                    continue;
                }
                let detail = match part {
                    Part::Keys => format!("; keys: {}", smaller.keys()),
                    Part::Pauses => format!("; {}", count(smaller.spec.pauses.len(), "pause point")),
                    Part::Options => format!("; options: [{}]", smaller.spec.options.join(" ")),
                    _ => String::new(),
                };
                (self.progress)(&format!("trying {}{detail}", smaller.described()));
                let tried = self.trials(&smaller, judge, (hits, runs), &scratch).await?;
                if tried.hits.len() == hits {
                    (*best, at) = (smaller, 0);
                    best.spec.seed = tried.hits[0].spec.seed;
                    proof.replace(tried).iter().flat_map(|older| &older.hits).for_each(ChildRun::forget);
                } else {
                    tried.hits.iter().for_each(ChildRun::forget);
                }
            }
        }
        Ok(())
    }

    fn goes_on(&self) -> bool {
        !self.is_stopped && !self.is_late()
    }

    fn is_late(&self) -> bool {
        Instant::now() >= self.deadline
    }

    async fn trials(
        &mut self,
        candidate: &Candidate,
        judge: &Sought,
        (hits, runs): (usize, usize),
        schedule: &Path,
    ) -> Result<Trials> {
        let spec = candidate.written_to(schedule)?;
        let first_seed = spec.seed.filter(|_| spec.deterministic);
        let until =
            Until { hits, runs, deadline: Some(self.deadline), jobs: self.jobs, first_seed, from: None };
        self.series(&spec, judge, until).await
    }

    async fn series(&mut self, spec: &TestSpec, judge: &Sought, until: Until) -> Result<Trials> {
        let tried = trials(spec, Some(judge), until, &mut self.rng, self.squall, self.store, |_| {}).await?;
        self.is_stopped |= tried.signalled.is_some();
        Ok(tried)
    }

    /// How long the clients of smaller runs need to run.
    fn time_for(&self, trials: &Trials, before: &Candidate) -> Duration {
        let longest = trials.hits.iter().map(decided_ns).max().unwrap_or_default();
        let seconds = (longest as f64 / 1e9 * SLACK).ceil().max(1.0);
        Duration::from_secs_f64(seconds).min(before.spec.time_limit)
    }
}

/// The number of runs in which a candidate must reproduce the violation [`HITS_TO_KEEP`] times, given that the original
/// did so in `hits` of `runs`.
fn runs_allowed(hits: usize, runs: usize) -> usize {
    let rate = hits as f64 / runs as f64;
    let enough = |&allowed: &usize| {
        let misses = (1.0 - rate).powi(allowed as i32 - 1);
        misses * (1.0 - rate + allowed as f64 * rate) <= FALSE_REJECTION_PROBABILITY
    };
    (HITS_TO_KEEP..RUNS_MAX).find(enough).unwrap_or(RUNS_MAX)
}

/// The time of the last event of a run's worst anomaly.
fn seen_ns(data: &RunData) -> Option<u64> {
    let witness = &data.verdict.as_ref()?.all_anomalies().first()?.witness;
    // The event of a crash is recorded some time after it.
    let crash = Crash::all(&data.history).into_iter().find(|(event, _)| *witness == [*event]);
    let events = witness.iter().filter(|&&at| at < data.history.len());
    crash.map(|(_, crash)| crash.time_ns).or_else(|| events.map(|&at| data.history.get(at).time_ns()).max())
}

/// The time by which an invalid run had shown its violation. Only a deterministic run may go on after that.
fn decided_ns(hit: &ChildRun) -> u64 {
    let seen = || seen_ns(&hit.run.as_ref()?.load().ok()?);
    hit.spec.deterministic.then(seen).flatten().unwrap_or(hit.totals.duration_ns)
}

/// The last fault before a violation.
struct Cause {
    /// Its kind.
    fault: String,
    /// Its number among the faults of the run, from 1.
    nth: usize,
    /// The time from the start of the fault to the violation.
    earlier_s: f64,
}

/// The last fault before a run's violation; `None` if no fault preceded it.
fn cause(run: &Run) -> Option<Cause> {
    let data = run.load().ok()?;
    let seen_ns = seen_ns(&data)?;
    // A fault may act before its receipt is written.
    let begun = data.faults.iter().filter(|event| event.phase == Phase::Intent && event.time_ns <= seen_ns);
    let (before, last) = begun.enumerate().last()?;
    let earlier_s = (seen_ns - last.time_ns) as f64 / 1e9;
    Some(Cause { fault: last.fault.clone(), nth: before + 1, earlier_s })
}

/// A sentence on the earliest fault after which the violation appeared; `None` if it also appeared without a fault.
fn likely_from(hits: &[ChildRun]) -> Option<String> {
    let causes: Vec<Cause> = hits.iter().filter_map(|hit| cause(hit.run.as_ref()?)).collect();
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
    fn described(&self) -> String {
        let faults = self.faults();
        let faults = if faults.is_empty() { "no fault".to_owned() } else { faults.join(", ") };
        format!("{faults}; {}, {}", count(self.nodes(), "node"), count(self.clients(), "client"))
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
        let hits = &self.trials.hits;
        let _ = match self.after.spec.deterministic {
            true => writeln!(text, "INVALID  in a deterministic run"),
            false => writeln!(text, "INVALID  in {} of {}", hits.len(), count(self.trials.runs, "run")),
        };
        if let Some(shortest) = hits.iter().min_by_key(|hit| hit.totals.duration_ns) {
            let _ = writeln!(text, "  {}", self.trials.anomaly(shortest).sentence);
            if let Some(likely) = likely_from(hits).filter(|_| self.curve.is_none()) {
                let _ = writeln!(text, "  {likely}");
            }
            if let Some(run) = &shortest.run {
                text.extend(
                    run.config().ok().and_then(|it| it.determinism()).as_ref().map(summary::pause_lines),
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
        text
    }

    /// The final summary as JSON.
    pub(crate) fn document(&self) -> Value {
        let sizes = |at: usize| -> Value {
            self.rows()
                .into_iter()
                .map(|(name, values)| (name.to_owned(), Value::from(values[at].clone())))
                .collect()
        };
        let mut document = json!({
            "before": sizes(0),
            "after": sizes(1),
            "trials": self.trials.document(),
            "likely": likely_from(&self.trials.hits),
            "schedule": self.schedule,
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
                of(|it| if it.faults().is_empty() { "none".to_owned() } else { it.faults().join(", ") }),
            ),
            ("time", of(|it| humantime::format_duration(it.spec.time_limit).to_string())),
            ("nodes", of(|it| it.nodes().to_string())),
            ("clients", of(|it| it.clients().to_string())),
            ("keys", of(Candidate::keys)),
            ("options", of(|it| it.spec.options.join(" "))),
        ];
        rows.extend(self.before.spec.has_pauses().then(|| ("pauses", of(|it| it.spec.pauses.join(",")))));
        rows
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rare_violation_gets_more_chances() {
        assert_eq!(runs_allowed(3, 3), 2);
        assert_eq!(runs_allowed(3, 6), 7);
        assert_eq!(runs_allowed(1, 40), RUNS_MAX);
    }
}
