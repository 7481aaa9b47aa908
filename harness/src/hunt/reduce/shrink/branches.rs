//! Finds the moment from which the violation of a deterministic run was bound to happen.
//!
//! A *branch* repeats the run up to a moment, and goes on with another seed and without new faults or pauses. The share
//! of branches that fail jumps where the run's fate was decided.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::Result;
use squall_checkers::Phase;
use squall_checkers::history::text::shortened;
use squall_results::{Curve, Moment, Run};

use super::{Shrink, decided_ns};
use crate::TestSpec;
use crate::hunt::reduce::series::{Hit, Until};

/// The number of branches from each moment.
const BRANCHES: usize = 4;

/// The run is first divided into this many parts.
const PARTS: u64 = 4;

/// The most events that are named, and the greatest length of an operation's description.
const EVENTS_MAX: usize = 5;
const EVENT_CHARS: usize = 100;

pub(super) const MS_NS: u64 = 1_000_000;

impl Shrink<'_> {
    /// Measures the curve of a deterministic run in the time that is left, and adds it to the run's report.
    pub(super) async fn explain(&mut self, hit: &Hit) -> Result<Option<Curve>> {
        let run = hit.child.run.as_ref().filter(|_| hit.child.spec.deterministic && self.signalled.is_none());
        let Some(run) = run else { return Ok(None) };
        let curve = self.branches(hit, &hit.child.spec, self.deadline).await?;
        run.update_determinism(|determinism| determinism.futures = Some(curve.clone()))?;
        run.write_report()?;
        Ok(Some(curve))
    }

    /// Measures the curve of an invalid run until its jump is known to a millisecond, or the time is up. `spec` is the
    /// run's test, perhaps with a shorter time limit.
    pub(super) async fn branches(&mut self, hit: &Hit, spec: &TestSpec, deadline: Instant) -> Result<Curve> {
        // From its violation on, the run is its own branch.
        let end_ms = decided_ns(hit) / MS_NS + 1;
        let mut moments =
            BTreeMap::from([(end_ms, Moment { time_ns: end_ms * MS_NS, failed: 1, futures: 1 })]);
        let main_ms = end_ms.min(spec.time_limit.as_millis() as u64);
        let mut first = (0..PARTS).map(|part| main_ms * part / PARTS);
        while let Some(at_ms) =
            first.find(|at| !moments.contains_key(at)).or_else(|| middle_of_jump(&moments))
        {
            let from = Duration::from_millis(at_ms);
            let calm_from = Some(spec.calm_from.map_or(from, |earlier| earlier.min(from)));
            let spec = TestSpec { calm_from, ..spec.clone() };
            let until = Until {
                hits: BRANCHES,
                runs: BRANCHES,
                deadline: Some(deadline),
                jobs: self.jobs,
                first_seed: None,
                from: Some(from),
            };
            let tried = self.series(&spec, until).await?;
            tried.forget();
            if self.signalled.is_some() || Instant::now() >= deadline {
                break;
            }
            // A branch without a verdict has not failed either.
            let moment = Moment { time_ns: at_ms * MS_NS, failed: tried.hits.len(), futures: BRANCHES };
            (self.progress)(&format!("branches: {moment}"));
            moments.insert(at_ms, moment);
        }
        let mut curve = Curve { moments: moments.into_values().collect(), events: Vec::new() };
        if let Some((run, [before, after])) = hit.child.run.as_ref().zip(curve.jump()) {
            curve.events = events(run, before.time_ns..after.time_ns);
        }
        Ok(curve)
    }
}

/// The millisecond in the middle of the jump; `None` if there is none to measure.
fn middle_of_jump(moments: &BTreeMap<u64, Moment>) -> Option<u64> {
    let [before, after] =
        Curve { moments: moments.values().copied().collect(), events: Vec::new() }.jump()?;
    Some(before.time_ns.midpoint(after.time_ns) / MS_NS).filter(|middle| !moments.contains_key(middle))
}

/// The faults and the pauses that began in a period, in words. Without any, the clients' operations.
fn events(run: &Run, period: std::ops::Range<u64>) -> Vec<String> {
    let (Ok(data), log) = (run.load(), run.pauses()) else { return Vec::new() };
    let faults =
        data.faults.iter().filter(|event| event.phase == Phase::Intent && period.contains(&event.time_ns));
    let pauses = log.pauses.iter().filter(|pause| period.contains(&pause.time_ns)).map(|pause| {
        let (length_ms, place) = (pause.length_ns as f64 / 1e6, log.described(&pause.point));
        format!("a pause of {} for {length_ms:.2} ms at {place}", pause.thread)
    });
    let mut events: Vec<_> =
        faults.map(|event| format!("{} {}", event.fault, event.what)).chain(pauses).collect();
    if events.is_empty() {
        let ops = data.history.iter().filter(|event| period.contains(&event.time_ns()));
        events.extend(ops.map(|event| shortened(&event.to_op().to_string(), EVENT_CHARS)));
    }
    let more = events.len().saturating_sub(EVENTS_MAX);
    events.truncate(EVENTS_MAX);
    events.extend((more > 0).then(|| format!("and {more} more")));
    events
}
