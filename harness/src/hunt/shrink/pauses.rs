//! Narrows the pauses of a deterministic finding down to a few named points.
//!
//! Such a run has hundreds of pauses, and without any one of them all that follows is different. So instead of leaving
//! pauses out, this finds the moment at which the run was decided, and keeps the points of the pauses before it.

use std::time::Instant;

use anyhow::Result;
use squall_checkers::history::text::count;

use super::{SEEDS_MIN, Shrink};
use crate::hunt::candidate::Candidate;
use crate::hunt::trials::{Sought, Trials};
use crate::runner::ChildRun;

/// The numbers of points that are tried, counted back from the moment.
const POINTS: [usize; 4] = [1, 3, 12, 48];

impl Shrink<'_> {
    /// Replaces the files in `best`'s `--pauses` by points, or by nothing. `hit` is its invalid run. Returns the runs
    /// that show the violation then. `None` if no such test shows it.
    pub(super) async fn name_pauses(
        &mut self,
        best: &mut Candidate,
        hit: &ChildRun,
        sought: &Sought,
    ) -> Result<Option<Trials>> {
        let log = hit.run.as_ref().map(|run| run.pauses()).unwrap_or_default();
        if log.pauses.is_empty() || log.pauses.iter().all(|pause| best.spec.pauses.contains(&pause.point)) {
            return Ok(None);
        }
        if let Some(shown) = self.with_pauses(best, &[], sought).await? {
            return Ok(Some(shown));
        }
        if !self.goes_on() {
            return Ok(None);
        }
        (self.progress)("looking for the pause that decided the run");
        let now = Instant::now();
        let deadline = now + self.deadline.saturating_duration_since(now) * 2 / 3;
        let curve =
            self.futures(hit, &hit.spec.clone().time_limit(best.spec.time_limit), sought, deadline).await?;
        let points = log.points_before(curve.jump().map_or(u64::MAX, |[_, after]| after.time_ns));
        let mut sizes = Vec::from(POINTS.map(|size| size.min(points.len())));
        sizes.dedup();
        for size in sizes {
            if let Some(shown) = self.with_pauses(best, &points[..size], sought).await? {
                return Ok(Some(shown));
            }
        }
        Ok(None)
    }

    /// Gives `best` these points, if it shows the violation with them.
    async fn with_pauses(
        &mut self,
        best: &mut Candidate,
        points: &[&str],
        sought: &Sought,
    ) -> Result<Option<Trials>> {
        if !self.goes_on() {
            return Ok(None);
        }
        let (mut candidate, scratch) = (best.clone(), self.scratch.clone());
        candidate.spec.pauses = points.iter().map(ToString::to_string).collect();
        (self.progress)(&format!("trying {}", count(points.len(), "pause point")));
        let tried = self.trials(&candidate, sought, (1, SEEDS_MIN), &scratch).await?;
        if let Some(hit) = tried.hits.first() {
            candidate.spec.seed = hit.spec.seed;
            *best = candidate;
        }
        Ok(Some(tried).filter(|tried| !tried.hits.is_empty()))
    }
}
