//! Judges a stored history that is too long for memory, in three passes over its file.
//!
//! The [`survey`] finds out what can be forgotten when. The second pass divides the history into [`parts`]
//! that the checkers judge one at a time: the history is valid if and only if every part is. The third pass collects an
//! [`excerpt`], for the rules of the judge and for the report.

mod events;
mod excerpt;
mod import;
mod parts;
mod queue;
mod set;
mod survey;

use std::ops::ControlFlow;
use std::path::Path;

use self::survey::Survey;
use super::{Judge, run};
use crate::history::{Origin, ReadError, visit_events};
use crate::{Budget, Division, History, Valid, Verdict, models};

/// The number of events at the start of a run whose operations choose the checker of a promised model.
const SAMPLE_EVENTS: usize = 1000;

/// The program that recorded a stored history.
#[derive(Clone, Debug)]
pub enum RecordedBy<'a> {
    Squall(Origin),
    /// Any tool, with the beginning of its file as the general reader has read it.
    Other(&'a History),
}

/// The stored history of a run.
#[derive(Clone, Debug)]
pub struct StoredRun<'a> {
    pub path: &'a Path,
    pub recorded_by: RecordedBy<'a>,
    /// Whether the run was cut off, even if its file does not say so.
    pub is_cut_off: bool,
    /// A history that takes more memory than this is long.
    pub bytes_max: usize,
}

impl StoredRun<'_> {
    /// The size at which the events in memory are divided into a part and a remainder.
    fn part_bytes(&self) -> usize {
        self.bytes_max / 8
    }

    fn excerpt_bytes(&self) -> usize {
        self.bytes_max / 4
    }

    fn first_events(&self) -> Option<History> {
        let mut first = History::new();
        let visited = visit_events(self.path, &mut |index, event| {
            first.push_event(event);
            if index < SAMPLE_EVENTS { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        });
        visited.ok().map(|_| first)
    }
}

impl Judge {
    /// Judges a long run without loading its history. Returns the verdict and an excerpt of the history, to whose
    /// positions the verdict refers. The check ends with the first part that has a violation.
    ///
    /// Returns `None` if the history is not long, if its checkers need all of it at once, if the budget is spent before
    /// the first pass is over, or if it has a form that only the general reader and a whole check understand.
    ///
    /// # Errors
    /// If the file cannot be read again after the first pass.
    pub fn judge_long_run(
        &self,
        stored: &StoredRun<'_>,
        budget: &Budget,
    ) -> Result<Option<(Verdict, History)>, ReadError> {
        if self.only_counts() && matches!(stored.recorded_by, RecordedBy::Squall(_)) {
            return self.count_long_run(stored, budget);
        }
        let division = match stored.recorded_by {
            RecordedBy::Squall(_) => stored.first_events().map(|first| self.division(&first, false)),
            RecordedBy::Other(beginning) => {
                Some(self.division(beginning, false)).filter(|&division| import::allows(division, beginning))
            }
        };
        let Some(division) = division.filter(|&division| division != Division::Whole) else {
            return Ok(None);
        };
        let Some(mut survey) = Survey::of(stored, division, budget) else { return Ok(None) };
        if survey.bytes <= stored.bytes_max {
            return Ok(None);
        }
        let stored = &StoredRun { is_cut_off: stored.is_cut_off || survey.is_cut_off, ..stored.clone() };
        let (mut sum, mut is_plain) = (Sum::default(), true);
        let final_reads = std::mem::take(&mut survey.final_reads);
        parts::visit(stored, division, &survey, final_reads, &mut |part| {
            let can_show_violation = parts::can_show_violation(division, part);
            // Conventions are inferred from the whole history, and other operations may choose another checker.
            is_plain =
                part.habits().is_empty() && (!can_show_violation || self.division(part, false) == division);
            if let RecordedBy::Other(beginning) = stored.recorded_by {
                is_plain &= import::is_plain(division, beginning, part);
            }
            if !is_plain {
                return ControlFlow::Break(());
            }
            sum.add(run(&self.checkers, part, budget), part, can_show_violation);
            let is_over = !sum.witnesses.is_empty() || budget.ask().is_err();
            if is_over { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        let is_complete = budget.ask().is_ok();
        // The checker of an import was chosen for its beginning, and another one may be able to judge the whole.
        let is_misjudged = matches!(stored.recorded_by, RecordedBy::Other(_))
            && sum.worst.iter().any(|verdict| verdict.valid == Valid::Unknown);
        if !is_plain || is_misjudged && is_complete {
            return Ok(None);
        }
        let excerpt = excerpt::read(stored, &survey, &sum.witnesses)?;
        let verdicts = self.checkers.iter().zip(sum.verdicts(is_complete)).map(|(checker, verdict)| {
            match models::only_counts(checker.as_ref()) {
                true => checker.check(&excerpt),
                false => excerpt.with_positions(verdict),
            }
        });
        Ok(Some((self.with_rules(verdicts.collect(), &excerpt), excerpt)))
    }

    /// Judges a long run by its excerpt alone, which has all evaluations of rules and counts the operations.
    fn count_long_run(
        &self,
        stored: &StoredRun<'_>,
        budget: &Budget,
    ) -> Result<Option<(Verdict, History)>, ReadError> {
        let survey = Survey::of(stored, Division::Whole, budget).filter(|it| it.bytes > stored.bytes_max);
        let Some(survey) = survey else { return Ok(None) };
        let stored = &StoredRun { is_cut_off: stored.is_cut_off || survey.is_cut_off, ..stored.clone() };
        let excerpt = excerpt::read(stored, &survey, &[])?;
        let counts = self.checkers.iter().map(|checker| checker.check(&excerpt)).collect();
        Ok(Some((self.with_rules(counts, &excerpt), excerpt)))
    }
}

/// The verdicts on the parts so far.
#[derive(Default)]
struct Sum {
    /// For each checker its first worst verdict, which refers to indices in the run.
    worst: Vec<Verdict>,
    /// Whether `worst` is from parts that could have shown a violation. Such parts take precedence over the others, on
    /// which checkers have no opinion.
    is_meaningful: bool,
    parts: usize,
    /// The invocations of the operations in all witnesses. The last operation of the worst anomaly comes first.
    witnesses: Vec<usize>,
}

impl Sum {
    fn add(&mut self, verdicts: Vec<Verdict>, part: &History, can_show_violation: bool) {
        self.parts += 1;
        let anomalies = || verdicts.iter().flat_map(Verdict::all_anomalies);
        let is_meaningful = can_show_violation || verdicts.iter().any(|it| it.valid == Valid::False);
        if anomalies().next().is_some() {
            let pairs = part.pairs();
            let ends = anomalies().flat_map(|it| &it.edges).flat_map(|edge| [edge.from, edge.to]);
            let last = anomalies().next().and_then(|worst| worst.witness.iter().copied().max());
            let events =
                last.into_iter().chain(anomalies().flat_map(|it| it.witness.iter().copied())).chain(ends);
            self.witnesses.extend(events.map(|at| part.index_in_run(pairs.of(at).unwrap_or(at).min(at))));
        }
        let verdicts = verdicts.into_iter().map(|verdict| part.with_indices_in_run(verdict));
        if !self.is_meaningful {
            (self.worst, self.is_meaningful) = (verdicts.collect(), is_meaningful);
        } else if is_meaningful {
            for (worst, verdict) in
                self.worst.iter_mut().zip(verdicts).filter(|(old, new)| new.valid > old.valid)
            {
                *worst = verdict;
            }
        }
    }

    /// The verdict of each checker. Counts that hold for one part only are left out.
    fn verdicts(self, is_complete: bool) -> impl Iterator<Item = Verdict> {
        let (parts, is_violated) = (self.parts, !self.witnesses.is_empty());
        self.worst.into_iter().map(move |mut verdict| match verdict.valid {
            Valid::True if is_violated => {
                Verdict::unknown(verdict.checker, "the check of this long run ended at its first violation")
            }
            Valid::True if !is_complete => {
                Verdict::unknown(verdict.checker, format!("the check was stopped after {parts} parts"))
            }
            Valid::True => {
                Verdict::valid(verdict.checker, "holds in every part of the history").stat("parts", parts)
            }
            Valid::False | Valid::Unknown => {
                let worst = verdict.all_anomalies().first().map(|worst| worst.sentence.clone());
                let finding = worst.or_else(|| verdict.reason.clone()).unwrap_or_default();
                if !verdict.summary.as_str().contains(finding.as_str()) {
                    verdict.summary = finding;
                }
                verdict.counts.clear();
                verdict.stats.retain(|_, stat| !stat.is_number());
                verdict
            }
        })
    }
}
