//! Narrows the pauses of a deterministic finding down to a few named points.
//!
//! Such a run has hundreds of pauses, and without any one of them all that follows is different. So instead of leaving
//! pauses out, this finds the moment at which the run was decided, and keeps the points of the pauses before it.

use std::time::Instant;

use anyhow::Result;
use squall_checkers::history::pauses::Choice;
use squall_checkers::history::text::count;

use super::{Shown, Shrink};
use crate::hunt::candidate::Candidate;
use crate::hunt::reduce::experiments::SEEDS_MIN;
use crate::hunt::reduce::moment::last_paused_commits;

/// The numbers of points that are tried, counted back from the moment.
const POINTS: [usize; 4] = [1, 3, 12, 48];

impl Shrink<'_> {
    /// Replaces the files in a test's `--pauses` by points, or by nothing. `None` if no such test shows the violation.
    pub(super) async fn name_pauses(&mut self, whole: &Shown) -> Result<Option<Shown>> {
        let (best, hit) = (&whole.shortened(&whole.test), &whole.series.hits[0]);
        let log = hit.child.run.as_ref().map(|run| run.pauses()).unwrap_or_default();
        if log.pauses.iter().all(|pause| best.spec.pauses.iter().any(|item| item.ends_with(&pause.point))) {
            return Ok(None);
        }
        if Choice::follow_syncs(&best.spec.pauses)
            && let Some(last) =
                hit.child.run.as_ref().and_then(|run| last_paused_commits(&log, run, &hit.cause))
            && let Some(shown) =
                self.with_pauses(best, &Vec::from_iter(last.iter().map(String::as_str))).await?
        {
            return Ok(Some(shown));
        }
        if let Some(shown) = self.with_pauses(best, &[]).await? {
            return Ok(Some(shown));
        }
        if !self.goes_on() {
            return Ok(None);
        }
        (self.progress)("looking for the pause that decided the run");
        let now = Instant::now();
        let deadline = now + self.deadline.saturating_duration_since(now) * 2 / 3;
        let curve =
            self.branches(hit, &hit.child.spec.clone().time_limit(best.spec.time_limit), deadline).await?;
        let points = log.points_before(curve.jump().map_or(u64::MAX, |[_, after]| after.time_ns));
        let mut sizes = Vec::from(POINTS.map(|size| size.min(points.len())));
        sizes.dedup();
        for size in sizes {
            if let Some(shown) = self.with_pauses(best, &points[..size]).await? {
                return Ok(Some(shown));
            }
        }
        Ok(None)
    }

    /// The test with these points, if it shows the violation with them.
    async fn with_pauses(&mut self, best: &Candidate, points: &[&str]) -> Result<Option<Shown>> {
        if !self.goes_on() {
            return Ok(None);
        }
        let (mut test, schedule) = (best.clone(), self.scratch().join("pauses.toml"));
        test.spec.pause_only_at(points);
        (self.progress)(&format!("trying {}", count(points.len(), "pause point")));
        let series = self.repeat(&test, (1, SEEDS_MIN), &schedule).await?;
        Ok((!series.hits.is_empty()).then_some(Shown { test, series }))
    }
}
