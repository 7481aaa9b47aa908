//! Runs with rounds of patterns.
//!
//! A pattern is a scenario: a fixed order of faults that replicated systems are known to get wrong. A run includes as
//! many different patterns as fit, each with its own timing, so that the first seconds of a hunt try all of them.

use std::time::Duration;

use rand::Rng as _;
use squall_nemeses::{Length, PhaseSpec, Theme};

use super::{Strategy, Turn};
use crate::hunt::space::Space;
use crate::hunt::space::clients::SET_READS;
use crate::hunt::space::outline::{Faults, Outline};
use crate::hunt::space::script::{SETTLING, settling};

/// The chance that a run has the load and the number of nodes that its first pattern is made for.
const SUITED: f64 = 0.85;

/// A hunt begins with one pass through all patterns only if the system's fault interval is at most this long.
const FIRST_PASS_INTERVAL: Duration = Duration::from_millis(750);

/// The maximum number of attempts to generate a schedule that has only allowed faults.
pub(super) const TRIES: usize = 8;

/// The workloads, with their weights. Only `register` deletes and compares.
const WORKLOADS: [(&str, f64); 3] = [("register", 3.0), (SET_READS, 2.0), ("", 1.0)];

/// The dealer's group for the kinds of schedule.
const THEMES: &str = "themes";

pub(super) fn card(theme: &Theme) -> (String, f64) {
    (format!("{theme:?}"), 1.0)
}

pub(super) struct Scenarios;

impl Strategy for Scenarios {
    fn name(&self) -> &'static str {
        "scenarios"
    }

    fn share(&self, space: &Space<'_>) -> Option<f64> {
        space.is_replicated().then(|| 4.0 / space.calibration.slowness())
    }

    fn draw(&mut self, turn: &mut Turn<'_>) -> Option<Outline> {
        patterns(turn, self.is_urgent(turn))
    }

    fn is_ready(&self, turn: &Turn<'_>) -> bool {
        turn.space.can_time_faults()
    }

    /// Whether the hunt is still on its first pass through the patterns, and the system is so quick that the pass takes
    /// only seconds.
    fn is_urgent(&self, turn: &Turn<'_>) -> bool {
        let patterns = || Vec::from_iter(Theme::patterns().map(|theme| card(&theme).0));
        turn.space.calibration.interval() <= FIRST_PASS_INTERVAL
            && turn.is_first_pass(self.name(), THEMES, &patterns())
    }
}

/// The next run with rounds of patterns; `None` if none suits the target.
fn patterns(turn: &mut Turn<'_>, is_first_pass: bool) -> Option<Outline> {
    let suited = if is_first_pass { 1.0 } else { SUITED };
    let (first, outline, round) = Theme::patterns().find_map(|_| {
        let theme = turn.dealer.deal(THEMES, Theme::patterns(), card, turn.rng)?;
        let mut nodes = turn.any_size();
        if let Some(least) = theme.nodes().filter(|_| !turn.space.is_given("nodes")) {
            nodes = if turn.rng.random_bool(suited) { least } else { nodes.max(least) };
        }
        let outline = turn.outline(nodes);
        let round = round_of(turn, theme, &outline)?;
        Some((theme, outline, round))
    })?;
    let length = |round: &PhaseSpec| {
        let faults = if let Length::For(time) = round.length { time } else { Duration::ZERO };
        faults + outline.interval.mul_f64(SETTLING)
    };
    let (mut time_limit, mut rounds, mut symptom) = (length(&round), vec![round], first.symptom());
    // All rounds share the first pattern's load and cluster size, so look for patterns with the same needs.
    let fits =
        |theme: &Theme| *theme != first && (theme.load(), theme.nodes()) == (first.load(), first.nodes());
    let mut left: Vec<Theme> = Theme::patterns().filter(fits).collect();
    let room = turn.space.room(outline.time_limit);
    while time_limit + 2 * outline.interval < room {
        let Some(theme) = turn.dealer.deal(THEMES, left.iter().copied(), card, turn.rng) else { break };
        left.retain(|other| *other != theme);
        if let Some(round) = round_of(turn, theme, &outline) {
            (time_limit, symptom) = (time_limit + length(&round), symptom.or(theme.symptom()));
            rounds.push(round);
        }
    }
    // Round up to whole seconds. A cluster that does not settle gets no further round, which might hide that it was
    // stuck.
    let time_limit = Duration::from_secs(time_limit.as_secs() + 1);
    let faults = Faults::Written(settling(rounds, time_limit.as_secs_f64()));
    let load = first.load().filter(|_| turn.rng.random_bool(suited)).or(outline.load);
    let workload = match is_first_pass {
        true => turn.space.workloads.usable(SET_READS, &turn.space.coverage),
        false => turn.workload("workloads of rounds", &WORKLOADS),
    };
    Some(Outline { faults, time_limit, load, symptom, workload, ..outline })
}

/// The phase of one round of a pattern, if it suits this run.
fn round_of(turn: &mut Turn<'_>, theme: Theme, run: &Outline) -> Option<PhaseSpec> {
    theme.nodes().filter(|&least| least <= run.nodes)?;
    let setting = turn.space.setting(run.nodes, run.interval);
    (0..TRIES).find_map(|_| {
        let round =
            theme.round(turn.rng.random(), &setting, &turn.space.squall.nemeses, &turn.space.log_events())?;
        let is_allowed = round.injections.faults().all(|fault| turn.space.allows(run.nodes, fault));
        is_allowed.then_some(round)
    })
}
