//! The runs that measure the system. They come first, and belong to no strategy.

use std::time::Duration;

use squall_nemeses::{FaultSpec, Load, NodeChoice, Place};
use squall_results::Coverage;

use crate::hunt::space::outline::{Faults, Measurement, Outline, RUN_MIN};
use crate::hunt::space::script::{Script, Step};
use crate::hunt::space::{Shape, Space, Support};
use crate::hunt::strategies::Turn;

/// The length of the run that measures latency and rate.
const SPEED_TIME: Duration = Duration::from_secs(3);

/// The length of a run that shows whether the system works with one node, or with large values.
const TRY_OUT_TIME: Duration = Duration::from_secs(1);

/// Large values are tried after this many runs, since those without them are cheaper.
const RUNS_BEFORE_LARGE_VALUES: u64 = 20;

/// If the leader is unknown, an attempt to see a failover stops this many nodes in turn.
const STOPPED_MAX: usize = 3;

/// The next such run, if one is due. The test of a single node waits while a strategy `is_urgent`.
pub(super) fn next(turn: &mut Turn<'_>, is_urgent: bool) -> Option<Outline> {
    let space = turn.space;
    let nodes = space.usual_size();
    let under_way: Vec<Measurement> = turn.active.values().filter_map(|run| run.outline.measures).collect();
    let is_surveyed = under_way.contains(&Measurement::Survey);
    let (measurement, outline) = if space.shape == Shape::Unknown && space.has_actions() {
        if is_surveyed {
            return None;
        }
        let survey = turn.outline(nodes).at_calls(Vec::new(), SPEED_TIME, false);
        (
            Measurement::Survey,
            Outline { rate_max: space.pace.survey_rate(), time_limit: SPEED_TIME, ..survey },
        )
    } else if space.awaits_speed && !under_way.contains(&Measurement::Speed) {
        (Measurement::Speed, Outline { load: None, time_limit: SPEED_TIME, ..turn.outline(nodes) })
    } else if space.shape == Shape::Unknown {
        if is_surveyed {
            return None;
        }
        (Measurement::Survey, turn.outline(nodes).at_calls(Vec::new(), RUN_MIN, false))
    } else if let Some(cut) = space.calibration.next_cut()
        && !under_way.contains(&Measurement::Failover)
    {
        (Measurement::Failover, failover(turn, cut.as_secs_f64())?)
    } else if space.single_node == Support::Untried
        && !is_urgent
        && !under_way.contains(&Measurement::OneNode)
    {
        (
            Measurement::OneNode,
            Outline { load: Some(Load::Light), time_limit: TRY_OUT_TIME, ..turn.outline(1) },
        )
    } else if are_large_values_due(space) && !under_way.contains(&Measurement::LargeValues) {
        let workload = space.workload_for_large_values().map(str::to_owned);
        let outline = turn.outline(nodes);
        (
            Measurement::LargeValues,
            Outline { load: Some(Load::Light), time_limit: TRY_OUT_TIME, workload, ..outline },
        )
    } else {
        return None;
    };
    Some(Outline { measures: Some(measurement), is_plain: true, ..outline })
}

fn are_large_values_due(space: &Space<'_>) -> bool {
    let runs: u64 = space.coverage.items(Coverage::RUNS).map(|(_, reach)| reach.tried).sum();
    space.large_values == Support::Untried && runs >= RUNS_BEFORE_LARGE_VALUES
}

/// A run that takes the leader away for `cut` seconds.
fn failover(turn: &mut Turn<'_>, cut: f64) -> Option<Outline> {
    let space = turn.space;
    let nodes = space.usual_size();
    let fault = space.fault_for_failover()?;
    let targets = match space.calibration.needed_node() {
        _ if space.has_leader() => vec![NodeChoice::Primaries.into()],
        Some(node) => vec![Place::named(node)],
        None => (0..nodes.min(STOPPED_MAX)).map(Place::numbered).collect(),
    };
    let mut steps = Vec::new();
    for (nth, target) in targets.into_iter().enumerate() {
        steps.push(Step::new(1.0 + nth as f64 * (cut + 1.0), cut, FaultSpec::plain(fault, target)));
    }
    let time_limit = Duration::from_secs_f64(steps.last()?.end() + 1.0);
    let script = Script { name: "failover".to_owned(), steps, ..Script::default() };
    let faults = Faults::Written(script.schedule());
    Some(Outline { faults, time_limit, load: Some(Load::Light), ..turn.outline(nodes) })
}
