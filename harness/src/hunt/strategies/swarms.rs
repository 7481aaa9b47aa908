//! Runs with a schedule of `-n swarm`, for a hunt that was given that flag.

use std::time::Duration;

use squall_nemeses::{ScheduleSpec, Theme};

use super::scenarios::{TRIES, card};
use super::{Strategy, Turn};
use crate::hunt::space::Space;
use crate::hunt::space::outline::{Faults, Outline};

pub(super) struct Swarms;

impl Strategy for Swarms {
    fn name(&self) -> &'static str {
        "swarms"
    }

    fn share(&self, _: &Space<'_>) -> Option<f64> {
        Some(1.0)
    }

    fn draw(&mut self, turn: &mut Turn<'_>) -> Option<Outline> {
        for _ in Theme::all() {
            let theme = turn.dealer.deal(self.name(), Theme::all(), card, turn.rng)?;
            let least = theme.nodes().filter(|_| !turn.space.is_given("nodes"));
            let nodes = turn.any_size().max(least.unwrap_or(1));
            let mut outline = turn.outline(nodes);
            if !turn.space.is_given("interval") {
                // A fault in a random mixture may last only half an interval, so lengthen the interval to leave time
                // for a failover.
                outline.interval = Duration::from_millis((outline.interval * 4 / 3).as_millis() as u64);
            }
            for _ in 0..TRIES {
                let (seed, setting) =
                    (turn.space.seed(theme, turn.rng), turn.space.setting(nodes, outline.interval));
                let schedule =
                    ScheduleSpec::drawn(seed, &setting, &turn.space.squall.nemeses, &turn.space.log_events());
                if schedule.faults().all(|fault| turn.space.allows(nodes, fault)) {
                    // `-n swarm` supports only the log events defined in the target's code, and is rejected on a
                    // running cluster.
                    let is_swarm = turn.space.hints.log_events.is_empty() && !turn.space.is_running;
                    let faults = if is_swarm { Faults::Swarm(schedule) } else { Faults::Written(schedule) };
                    return Some(Outline {
                        seed,
                        faults,
                        load: theme.load().or(outline.load),
                        symptom: theme.symptom(),
                        ..outline
                    });
                }
            }
        }
        None
    }

    fn is_ready(&self, turn: &Turn<'_>) -> bool {
        turn.space.can_time_faults()
    }
}
